import { until } from "../../../support/until.ts";

/** Holds a file lock from a separate flock(1) process until the result is disposed of. */
export async function holdLock(path: string): Promise<AsyncDisposable> {
  const ready = `${path}.held`;
  const child = new Deno.Command("flock", { args: [path, "sh", "-c", `: > ${ready}; exec sleep 600`] }).spawn();
  await until(`${path} is locked`, () => Deno.statSync(ready).isFile);
  return {
    async [Symbol.asyncDispose]() {
      // The lock is released only when flock(1) and its child have both exited.
      for (const pid of new TextDecoder().decode((await runPsForChildPids(child.pid)).stdout).trim().split("\n")) {
        if (pid !== "") Deno.kill(Number(pid), "SIGKILL");
      }
      await child.status;
      Deno.removeSync(ready);
    },
  };
}

function runPsForChildPids(pid: number): Promise<Deno.CommandOutput> {
  return new Deno.Command("ps", { args: ["-o", "pid=", "--ppid", String(pid)], stdout: "piped" }).output();
}
