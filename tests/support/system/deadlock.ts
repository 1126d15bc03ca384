/**
 * Simulates a deadlock by stopping only a process's main thread with ptrace. Its other threads keep running, and only
 * SIGKILL terminates it.
 *
 * @module
 */

import { until } from "../until.ts";

/**
 * Python script that calls PTRACE_SEIZE and PTRACE_INTERRUPT. It then waits for the process, because the parent cannot
 * reap a traced process until the tracer has done so.
 */
const TRACER = `
import ctypes, os, sys
pid, libc = int(sys.argv[1]), ctypes.CDLL(None, use_errno=True)
for request in 0x4206, 0x4207:
    if libc.ptrace(request, pid, None, None) != 0:
        sys.exit(f"trace {pid}: {os.strerror(ctypes.get_errno())}")
while os.WIFSTOPPED(os.waitpid(pid, 0)[1]):
    pass
`;

/** Stops the main thread of `pid` and resolves once it has stopped. Disposing the result resumes the thread. */
export async function freezeMainThread(pid: number): Promise<AsyncDisposable> {
  const tracer = new Deno.Command("python3", { args: ["-c", TRACER, `${pid}`], stdin: "null" }).spawn();
  await until(
    `the main thread of process ${pid} is stopped`,
    () => /^State:\tt/m.test(Deno.readTextFileSync(`/proc/${pid}/status`)),
  );
  return tracer;
}
