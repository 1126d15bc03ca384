/**
 * Parses the command line of the drop meter.
 *
 * @module
 */
import { parseArgs } from "node:util";
import { resolveParentShutdownTimes } from "../../lib/settings/service_config.ts";
import { serviceSchema } from "../../lib/settings/service_schema.ts";
import { ENVOY_VERSIONS, type EnvoyVersion, NEWEST_ENVOY } from "../../tests/support/envoy/envoys.ts";
import type { Scenario } from "./results/meter_report.ts";
import { PLACEHOLDERS, validateOtherSupervisorCommand } from "./peer_command.ts";

export const SCENARIOS: readonly Scenario[] = ["restart", "upgrade", "roll", "stop"];

export interface MeterOptions {
  readonly scenarios: readonly Scenario[];
  readonly envoy: EnvoyVersion;
  readonly peer?: string;
  /** Measure only the supervisor given by `--peer`, and not epochd. */
  readonly peerOnly: boolean;
  readonly handoffs: number;
  readonly rolls: number;
  readonly requestsPerSecond: number;
  readonly drainTimeMs: number;
  readonly parentShutdownTimeMs: number;
  /** Set with the values of {@link EPOCHD_DEFAULT_TIMES}. */
  readonly usesDefaultTimes?: boolean;
  readonly program: "dist" | "source";
}

export interface CommandLine extends MeterOptions {
  readonly json?: string;
  readonly out?: string;
}

export const DEFAULTS: MeterOptions = {
  scenarios: SCENARIOS,
  envoy: NEWEST_ENVOY,
  peerOnly: false,
  handoffs: 20,
  rolls: 5,
  requestsPerSecond: 2_000,
  drainTimeMs: 3_000,
  parentShutdownTimeMs: 5_000,
  program: "dist",
};

const defaultFields = serviceSchema.parse({ envoy_config: "envoy.yaml" });

/** Runs epochd without flags for its times. The meter has UDP listeners, which shortens the parent shutdown time. */
export const EPOCHD_DEFAULT_TIMES = {
  drainTimeMs: defaultFields.drain_time,
  parentShutdownTimeMs: resolveParentShutdownTimes(defaultFields).udpParentShutdownTimeMs,
  usesDefaultTimes: true,
} as const;

export const USAGE = `epochd-bench [SCENARIO]... [FLAG]...

Keeps twelve kinds of client connected while a supervisor restarts Envoy, and counts dropped requests.

scenarios (default: all): ${SCENARIOS.join(", ")}; roll is not run for --peer
  --envoy VERSION          ${ENVOY_VERSIONS.join(", ")} (default ${DEFAULTS.envoy}; upgrade uses all versions)
  --handoffs NUMBER        number of hot restarts in the restart scenario (default ${DEFAULTS.handoffs})
  --rolls NUMBER           number of cross-pod handoffs in the roll scenario (default ${DEFAULTS.rolls})
  --rate NUMBER            background load in requests per second (default ${DEFAULTS.requestsPerSecond})
  --drain SECONDS          Envoy's drain time (default ${DEFAULTS.drainTimeMs / 1000})
  --parent-shutdown SECONDS  Envoy's parent shutdown time; must exceed the drain time (default ${
  DEFAULTS.parentShutdownTimeMs / 1000
})
  --default-times          use epochd's default drain time and parent shutdown time instead
  --peer COMMAND           also measure another supervisor that hot restarts on SIGHUP. COMMAND is a simple shell
                           command and may use {${PLACEHOLDERS.join("}, {")}}, also exported as
                           METER_ENVOY, METER_BOOTSTRAP, ...
  --peer-only              measure only the --peer supervisor
  --program dist|source    run epochd compiled or from source (default dist, which is built first)
  --out DIRECTORY          directory for report.md, report.json and the plots (default: bench/meter if all scenarios run)
  --json FILE              also write the JSON report to FILE
`;

/** Parses the arguments. An error is one line that names the flag, its value and the expected values. */
export function parseCommandLine(args: readonly string[]): CommandLine | { readonly error: string } | "help" {
  const text = { type: "string" } as const;
  const flags = {
    "envoy": text,
    "handoffs": text,
    "rolls": text,
    "rate": text,
    "drain": text,
    "parent-shutdown": text,
    "default-times": { type: "boolean" },
    "peer": text,
    "peer-only": { type: "boolean" },
    "program": text,
    "out": text,
    "json": text,
    "help": { type: "boolean", short: "h" },
  } as const;
  let parsed;
  try {
    parsed = parseArgs({ args: [...args], options: flags, allowPositionals: true, strict: true });
  } catch (error) {
    const name = /'(-[^' ]*)/.exec((error as Error).message)?.[1] ?? args.join(" ");
    const isKnown = Object.hasOwn(flags, name.replace(/^--/, "").split("=")[0]!);
    return {
      error: isKnown ? `${name}: a value is missing or unexpected` : `${name}: unknown flag (--help lists them)`,
    };
  }
  const { values, positionals } = parsed;
  if (values.help) return "help";
  const unknown = positionals.find((name) => !(SCENARIOS as readonly string[]).includes(name));
  if (unknown !== undefined) return { error: `${unknown}: unknown scenario, expected ${SCENARIOS.join(", ")}` };
  const { envoy = DEFAULTS.envoy, program = DEFAULTS.program, peer, out, json } = values;
  if (!isVersion(envoy)) return { error: `--envoy ${envoy}: expected ${ENVOY_VERSIONS.join(", ")}` };
  if (program !== "dist" && program !== "source") return { error: `--program ${program}: expected dist or source` };
  const problem = peer === undefined ? undefined : validateOtherSupervisorCommand(peer);
  if (problem !== undefined) return { error: `--peer '${peer}': ${problem}, known are {${PLACEHOLDERS.join("}, {")}}` };
  const peerOnly = values["peer-only"] ?? false;
  if (peerOnly && peer === undefined) return { error: "--peer-only: requires --peer" };
  if (values["default-times"] && (values.drain ?? values["parent-shutdown"]) !== undefined) {
    return { error: "--default-times: cannot be combined with --drain or --parent-shutdown" };
  }
  const numbers = {
    handoffs: parseIntegerFlag("handoffs", values.handoffs, DEFAULTS.handoffs, 1, 10_000),
    rolls: parseIntegerFlag("rolls", values.rolls, DEFAULTS.rolls, 1, 1_000),
    requestsPerSecond: parseIntegerFlag("rate", values.rate, DEFAULTS.requestsPerSecond, 50, 5_000),
    drainS: parseIntegerFlag("drain", values.drain, DEFAULTS.drainTimeMs / 1000, 1, 3_600),
    parentShutdownS: parseIntegerFlag(
      "parent-shutdown",
      values["parent-shutdown"],
      DEFAULTS.parentShutdownTimeMs / 1000,
      2,
      7_200,
    ),
  };
  const wrong = Object.values(numbers).find((number) => typeof number === "string");
  if (typeof wrong === "string") return { error: wrong };
  const { handoffs, rolls, requestsPerSecond, drainS, parentShutdownS } = numbers as Record<
    keyof typeof numbers,
    number
  >;
  if (parentShutdownS <= drainS) {
    return { error: `--parent-shutdown ${parentShutdownS}: expected more than the drain time, ${drainS}` };
  }
  return {
    scenarios: positionals.length === 0 ? SCENARIOS : SCENARIOS.filter((name) => positionals.includes(name)),
    envoy,
    peerOnly,
    program,
    handoffs,
    rolls,
    requestsPerSecond,
    drainTimeMs: 1000 * drainS,
    parentShutdownTimeMs: 1000 * parentShutdownS,
    ...(values["default-times"] ? EPOCHD_DEFAULT_TIMES : {}),
    peer,
    out,
    json,
  };
}

function isVersion(text: string): text is EnvoyVersion {
  return (ENVOY_VERSIONS as readonly string[]).includes(text);
}

function parseIntegerFlag(
  flag: string,
  text: string | undefined,
  fallback: number,
  min: number,
  max: number,
): number | string {
  if (text === undefined) return fallback;
  const value = /^\d+$/.test(text) ? Number(text) : NaN;
  return value >= min && value <= max ? value : `--${flag} ${text}: expected a whole number from ${min} to ${max}`;
}
