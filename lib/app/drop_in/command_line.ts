/**
 * Translates Envoy's command line into flags of `epochd run`, without reading files or the environment.
 *
 * @module
 */

import { formatDuration } from "../../base/duration.ts";
import type { FlagValues } from "../../config/fields/flags.ts";
import { groupArgsIntoFlags } from "../../config/rules/envoy_args.ts";
import { ENVOY_FLAGS } from "../../config/rules/envoy_flags.ts";
import { formatProblemValue, type Problem } from "../../config/rules/problem.ts";

export type TranslatedArgs =
  /** Run Envoy directly, unsupervised. `why` is a notice for cases in which the user may have expected supervision. */
  | { readonly kind: "envoy_alone"; readonly why?: string }
  | { readonly kind: "refused"; readonly problem: Problem }
  | ({ readonly kind: "supervised" } & SupervisedArgs);

export interface SupervisedArgs {
  readonly flags: Readonly<Record<string, string>>;
  /** The arguments that are passed to Envoy unchanged. */
  readonly passed: readonly string[];
  /** Maps each epochd flag to the Envoy flag that set it, for error messages: `drain-time` to `--drain-time-s`. */
  readonly names: Readonly<Record<string, string>>;
  /** Defaults for settings that neither epochd.yaml nor an environment variable sets. */
  readonly defaults: FlagValues;
  readonly configYaml?: string;
}

/** Maps command-line flags to the `epochd run` flags that have the same meaning and value syntax. */
const EQUIVALENT_FLAGS: Readonly<Record<string, string>> = {
  "--config": "config",
  "--config-path": "envoy-config",
  "--base-id": "base-id",
};

/**
 * Envoy flags that epochd consumes in addition to the reserved ones. epochd already counts CPUs as --cpuset-threads
 * does.
 */
const CONSUMED_FLAGS = ["--config-yaml", "--cpuset-threads"];

/**
 * Decides whether to supervise Envoy, run it directly or reject its command line, and translates the flags.
 *
 * @param hasBaseId Whether EPOCHD_BASE_ID is set, which overrides the launcher's `--disable-hot-restart`.
 */
export function translateEnvoyArgs(args: readonly string[], hasBaseId = false): TranslatedArgs {
  const given = new Map<string, string | undefined>();
  const passed: string[] = [];
  for (const { flag, value, items } of groupArgsIntoFlags(args)) {
    if (flag === "--" || flag === "--ignore_rest") break;
    // Envoy's parser acts on these flags immediately and ignores the remaining arguments.
    if (flag === "--version" || flag === "--help" || flag === "-h") return { kind: "envoy_alone" };
    const name = flag === "-c" ? "--config-path" : ENVOY_FLAGS[flag]?.alias ?? flag;
    const known = ENVOY_FLAGS[name];
    const wrong = !flag.startsWith("-")
      ? "a flag of Envoy, or the value after one that takes a value"
      : flag.includes("=")
      ? "flag and value as two arguments, as Envoy reads them"
      : (known?.takesValue === true || name in EQUIVALENT_FLAGS) && value === undefined
      ? "a value after it"
      : given.has(name) && known?.repeatable !== true
      ? "it once: Envoy refuses a repeated flag"
      : undefined;
    if (wrong !== undefined) return buildInvalidFlagResult(flag, undefined, wrong);
    given.set(name, value);
    if (!(name in EQUIVALENT_FLAGS || CONSUMED_FLAGS.includes(name) || known?.reserved !== undefined)) {
      passed.push(...items);
    }
  }
  if (given.has("--hot-restart-version")) return { kind: "envoy_alone" };
  const mode = given.get("--mode") ?? "serve";
  if (mode !== "serve") return { kind: "envoy_alone" };
  if (given.has("--disable-hot-restart") && !hasBaseId) {
    const why =
      "--disable-hot-restart: running Envoy without epochd, so hot restart is unavailable; set EPOCHD_BASE_ID=auto to override";
    return { kind: "envoy_alone", why };
  }
  return translateToRunFlags(given, passed);
}

function translateToRunFlags(
  envoyFlags: ReadonlyMap<string, string | undefined>,
  passThroughArgs: readonly string[],
): TranslatedArgs {
  const epoch = envoyFlags.get("--restart-epoch") ?? "0";
  if (epoch !== "0") return buildInvalidFlagResult("--restart-epoch", epoch, "0: epochd numbers the epochs");
  const socketPath = envoyFlags.get("--socket-path");
  if (socketPath !== undefined) {
    return buildInvalidFlagResult(
      "--socket-path",
      socketPath,
      "none: epochd chooses the hot restart sockets",
    );
  }
  const times = deriveDrainTimes(envoyFlags.get("--drain-time-s"), envoyFlags.get("--parent-shutdown-time-s"));
  if ("kind" in times) return times;
  const flags: Record<string, string> = {};
  const names: Record<string, string> = {};
  const take = (flag: string, value: string | undefined, name: string) => {
    if (value === undefined) return;
    flags[flag] = value;
    names[flag] = name;
  };
  for (const [name, flag] of Object.entries(EQUIVALENT_FLAGS)) take(flag, envoyFlags.get(name), name);
  const concurrency = envoyFlags.get("--concurrency");
  // Envoy treats a concurrency of 0 as 1.
  take("concurrency", concurrency === "0" ? "1" : concurrency, "--concurrency");
  take("drain-time", times.drain, "--drain-time-s");
  take("parent-shutdown-time", times.parent, "--parent-shutdown-time-s");
  if (envoyFlags.has("--use-dynamic-base-id")) take("base-id", "auto", "--use-dynamic-base-id");
  return {
    kind: "supervised",
    flags,
    // Keep Envoy's default, which `epochd run` lowers.
    passed: envoyFlags.has("--log-level") ? passThroughArgs : [...passThroughArgs, "--log-level", "info"],
    names,
    // Do not drain on SIGTERM: a launcher drains Envoy itself, and kills it if it does not exit promptly.
    defaults: {
      "on-stop": "end",
      "on-quit": "stop",
      "api-optional": true,
      "log-level": toEpochdLogLevel(envoyFlags.get("--log-level")),
    },
    configYaml: envoyFlags.get("--config-yaml"),
  };
}

/** The default of `drain_time`. With a longer one, Envoy 1.40 resets WebSocket and CONNECT streams. */
const DEFAULT_DRAIN_TIME_S = 15;

interface Times {
  readonly drain?: string;
  readonly parent?: string;
}

/**
 * Converts Envoy's drain and parent shutdown times into epochd's. A missing one keeps epochd's default, unless the drain
 * would then take more than two thirds of the parent shutdown time. Envoy accepts a drain time that is not the shorter
 * of the two, so such a value is clamped instead of rejected.
 */
function deriveDrainTimes(drainText: string | undefined, parentText: string | undefined): Times | Refused {
  const [drain, parent] = [drainText, parentText].map((text) => text === undefined ? undefined : parseSeconds(text));
  if (Number.isNaN(drain)) return buildInvalidFlagResult("--drain-time-s", drainText, "whole seconds");
  if (Number.isNaN(parent)) return buildInvalidFlagResult("--parent-shutdown-time-s", parentText, "whole seconds");
  const format = (seconds: number) => formatDuration(Math.max(1, seconds) * 1000);
  if (parent === undefined) return drain === undefined ? {} : { drain: format(drain) };
  const parentS = Math.max(2, parent);
  const drainS = Math.min(parentS - 1, drain ?? Math.floor(parentS * 2 / 3));
  const keepsDefault = drain === undefined && drainS >= DEFAULT_DRAIN_TIME_S;
  return { drain: keepsDefault ? undefined : format(drainS), parent: format(parentS) };
}

function parseSeconds(text: string): number {
  return /^\d{1,10}$/.test(text) ? Number(text) : NaN;
}

/** Maps Envoy's log level to epochd's, so that a launcher that silences Envoy also silences epochd. */
function toEpochdLogLevel(envoyLevel = "info"): string {
  if (envoyLevel === "warn" || envoyLevel === "warning") return "warn";
  return envoyLevel === "error" || envoyLevel === "critical" || envoyLevel === "off" ? "error" : "info";
}

type Refused = Extract<TranslatedArgs, { kind: "refused" }>;

function buildInvalidFlagResult(flag: string, value: string | undefined, expected: string): Refused {
  const problem = {
    where: flag,
    expected: `expected ${expected}`,
    ...(value === undefined ? {} : { value: formatProblemValue(value) }),
  };
  return { kind: "refused", problem };
}
