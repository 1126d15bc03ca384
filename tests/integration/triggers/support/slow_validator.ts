import { processFacts } from "../../../support/system/procfs.ts";
import type { TempDir } from "../../../support/tempdir.ts";
import { until } from "../../../support/until.ts";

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
        return processFacts(pid) !== undefined && pid;
      }),
  };
}
