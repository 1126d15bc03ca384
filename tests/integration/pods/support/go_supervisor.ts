/**
 * Simulates a Go supervisor that shares epochd's heartbeat format. It runs a plain Envoy and writes a heartbeat every
 * second under flock(1), but does not use owner.json or handoff.lock.
 *
 * @module
 */

import { type BareEnvoy, type EnvoyOptions, spawnEnvoy } from "../../../support/envoy/envoys.ts";
import { within } from "../../../support/until.ts";

export interface GoSupervisor extends AsyncDisposable {
  readonly envoy: BareEnvoy;
  /** Number of heartbeats skipped because another process held epoch.lock for more than a second. */
  readonly missedHeartbeats: number;
}

export async function startGoSupervisor(
  options: EnvoyOptions & { readonly stateDir: string; readonly adminPort: number },
): Promise<GoSupervisor> {
  const { stateDir, adminPort, epoch = 0 } = options;
  Deno.mkdirSync(stateDir, { recursive: true, mode: 0o700 });
  const envoy = spawnEnvoy(options);
  await envoy.untilLive({ port: adminPort });
  const [missedFile, stopFile] = [`${stateDir}/.missed-${epoch}`, `${stateDir}/.stop-${epoch}`];
  Deno.writeTextFileSync(missedFile, "");
  const script = `
    cd "$1"
    while [ ! -e "$3" ]; do
      flock -w 1 epoch.lock sh -c 'printf "%s %s\\n" "$1" "$(date +%s%3N)" > epoch.go && mv epoch.go epoch' - "$2" || echo . >> "$4"
      sleep 1
    done`;
  const loop = new Deno.Command("sh", { args: ["-c", script, "-", stateDir, String(epoch), stopFile, missedFile] })
    .spawn();
  // Stop the heartbeat loop when Envoy exits.
  const over = envoy.exit.then(() => Deno.writeTextFileSync(stopFile, ""));
  return {
    envoy,
    get missedHeartbeats() {
      return Deno.readTextFileSync(missedFile).length / 2;
    },
    async [Symbol.asyncDispose]() {
      await envoy[Symbol.asyncDispose]();
      await over;
      await within("the heartbeat loop's exit", loop.status);
    },
  };
}
