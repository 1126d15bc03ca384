/**
 * Runs epochd-stand-in, the helper process that responds to hot restart RPCs in place of a dead parent Envoy. Use this
 * module only from the main isolate: the helper exits with the thread that spawned it.
 *
 * @module
 */

import type { StandInEnd } from "../../core/model/event.ts";
import type { StandIn, StandIns } from "../../runtime/service/ports.ts";
import { exitCodes, readyLine, upLine } from "../../native/stand_in/exit_codes.ts";
import { describeError } from "../../base/errors.ts";

/** The longest timeout that the epochd-stand-in helper accepts: 24 hours. */
const MAX_TIMEOUT_MS = 86_400_000;

/** Starts helper processes (stand-ins) that respond to hot restart RPCs in place of a dead parent Envoy. */
export class NativeStandIns implements StandIns {
  constructor(
    private readonly baseId: number,
    private readonly program: () => string,
    /** Returns the `--socket-path` of this epoch's successor, or undefined if it uses abstract sockets. */
    private readonly socketPathOf: (epoch: number) => string | undefined,
    /**
     * Whether Envoy processes survive this supervisor's death. If so, the helper process that responds in place of a
     * dead parent Envoy must survive it too.
     */
    private readonly outlives: () => boolean = () => false,
  ) {}

  begin({ epoch, timeoutMs, isPrecaution, awaits }: Parameters<StandIns["begin"]>[0], ready?: () => void): StandIn {
    const outlives = isPrecaution !== true && this.outlives();
    let path = "epochd-stand-in";
    try {
      path = this.program();
      const socketPath = this.socketPathOf(epoch);
      const how = awaits ? ["await"] : outlives ? ["outlive"] : [];
      const more = [...how, ...(socketPath === undefined ? [] : [socketPath])];
      const child = new Deno.Command(path, {
        args: [this.baseId, epoch, Math.min(MAX_TIMEOUT_MS, Math.ceil(timeoutMs)), ...more].map(String),
        cwd: "/",
        // Start the helper process in its own session, so that Ctrl-C in the terminal does not reach it.
        detached: true,
        stdin: "null",
        stdout: "piped",
        stderr: "piped",
      }).spawn();
      return {
        began: waitUntilHelperBindsSocket(child, ready),
        end: waitForHelperExit(child, path),
        stop: () => {
          try {
            child.kill("SIGKILL");
          } catch {
            // The helper process has already exited.
          }
        },
      };
    } catch (error) {
      const problem = error instanceof Deno.errors.NotFound
        ? `run ${path}: no such file, expected it beside epochd (epochd install brings both)`
        : `run ${path}: ${describeError(error)}`;
      return { began: Promise.resolve(undefined), end: Promise.resolve({ kind: "failed", problem }), stop: () => {} };
    }
  }
}

/**
 * Returns the helper process's pid once it has bound the dead Envoy's hot restart socket, or undefined if it exits
 * before that.
 */
async function waitUntilHelperBindsSocket(
  { stdout, pid }: Deno.ChildProcess,
  ready?: () => void,
): Promise<number | undefined> {
  let [text, isReady] = ["", false];
  try {
    for await (const part of stdout.pipeThrough(new TextDecoderStream())) {
      text += part;
      if (!isReady && text.includes(readyLine)) {
        isReady = true;
        ready?.();
      }
      if (text.includes(upLine)) return pid;
    }
  } catch {
    // Reading the helper process's stdout failed before it reported that it had bound the socket.
  }
  return undefined;
}

async function waitForHelperExit(child: Deno.ChildProcess, path: string): Promise<StandInEnd> {
  const stderrText = new Response(child.stderr).text().catch(() => "");
  const { code, signal } = await child.status;
  switch (signal === null ? code : undefined) {
    case exitCodes.terminated:
      await stderrText;
      return { kind: "terminated" };
    case exitCodes.boundOver:
      await stderrText;
      return { kind: "bound_over" };
    default: {
      const line = (await stderrText).trim().split("\n").at(-1)?.replace(/^error: /, "");
      const how = signal === null ? `exit code ${code}` : `signal ${signal}`;
      const kind = code === exitCodes.nameTaken && signal === null ? "name_taken" : "failed";
      return { kind, problem: `${path} ended with ${how}${line ? `: ${line}` : ""}` };
    }
  }
}
