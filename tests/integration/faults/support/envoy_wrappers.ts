/**
 * Shell scripts that wrap the real Envoy to count, delay or hang its invocations.
 *
 * @module
 */
import { readProcessInfo } from "../../../support/system/procfs.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";
import { until } from "../../../support/until.ts";
import type { ScenarioContext } from "./context.ts";

export interface CountingEnvoy {
  readonly path: string;
  countValidations(): number;
  /** Returns how often Envoy was started to serve, as opposed to validating. */
  countStarts(): number;
}

/** Creates a wrapper script around Envoy that records each invocation's arguments. */
export function createInvocationCountingEnvoyWrapper(context: ScenarioContext, envoyPath: string): CountingEnvoy {
  const directory = context.use(tempDir());
  const calls = directory.write("calls", "");
  const path = directory.write("envoy", `#!/bin/sh\necho "$*" >> '${calls}'\nexec '${envoyPath}' "$@"\n`);
  Deno.chmodSync(path, 0o755);
  const count = (flag: string) =>
    Deno.readTextFileSync(calls).split("\n").filter((line) => ` ${line} `.includes(` ${flag} `)).length;
  return { path, countValidations: () => count("--mode validate"), countStarts: () => count("--restart-epoch") };
}

export interface BlockingEnvoy {
  readonly path: string;
  /** Lets one Envoy start: the one that is blocked now, or else the next one. */
  releaseOne(): void;
  releaseAll(): void;
}

/**
 * Creates a wrapper script that blocks each Envoy start until the scenario releases it, so that a fault cannot be
 * injected too late. Epoch 0 starts immediately unless `holdsEpoch0` is set.
 */
export function createBlockingEnvoy(
  context: Pick<ScenarioContext, "use">,
  envoyPath: string,
  { holdsEpoch0 = false } = {},
): BlockingEnvoy {
  const directory = context.use(tempDir());
  const [one, all] = [directory.at("one"), directory.at("all")];
  const wait = `until rm '${one}' 2>/dev/null || [ -e '${all}' ]; do sleep 0.02; done`;
  const exempt = holdsEpoch0 ? "" : "*' --restart-epoch 0 '*) ;;\n";
  const path = directory.write(
    "envoy",
    `#!/bin/sh\ncase " $* " in\n${exempt}*' --restart-epoch '*) ${wait} ;;\nesac\nexec '${envoyPath}' "$@"\n`,
  );
  Deno.chmodSync(path, 0o755);
  return {
    path,
    releaseOne: () => Deno.writeTextFileSync(one, ""),
    releaseAll: () => Deno.writeTextFileSync(all, ""),
  };
}

export interface HangingValidator {
  readonly envoy: string;
  /** Waits until a validation has started and returns its pid. */
  waitForValidation(): Promise<number>;
}

/** Creates a wrapper script around Envoy whose `--mode validate` never finishes. */
export function createHangingValidator(directory: TempDir, envoyPath: string): HangingValidator {
  const pidFile = directory.at("validator.pid");
  const envoy = directory.write(
    "envoy-slow",
    [
      "#!/bin/sh",
      `case " $* " in *" --mode validate "*) echo $$ > '${pidFile}.new'; mv '${pidFile}.new' '${pidFile}'; exec sleep 1000;; esac`,
      `exec '${envoyPath}' "$@"`,
      "",
    ].join("\n"),
  );
  Deno.chmodSync(envoy, 0o755);
  return {
    envoy,
    waitForValidation: () =>
      until("the validator is running", () => {
        const pid = Number(Deno.readTextFileSync(pidFile));
        return readProcessInfo(pid) !== undefined && pid;
      }),
  };
}
