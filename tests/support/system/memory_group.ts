/**
 * Creates a temporary cgroup (v1 or v2) with a memory limit.
 *
 * @module
 */
import { until } from "../until.ts";

export interface MemoryCgroup extends AsyncDisposable {
  /** Command prefix that runs a program inside the cgroup. */
  readonly commandPrefix: readonly [string, ...string[]];
  /** Sets the cgroup's memory limit to its current usage plus `bytes`. */
  limitAboveUsage(bytes: number): void;
  /** Returns the number of OOM kills in the cgroup. */
  oomKills(): number;
}

const CGROUP_VERSIONS = [
  {
    root: "/sys/fs/cgroup/memory",
    limit: "memory.limit_in_bytes",
    events: "memory.oom_control",
    noSwap: ["memory.swappiness", "0"],
  },
  { root: "/sys/fs/cgroup", limit: "memory.max", events: "memory.events", noSwap: ["memory.swap.max", "0"] },
] as const;

/** Creates the cgroup. Returns undefined if this user cannot write to a cgroup file system with a memory controller. */
export function createMemoryCgroup(): MemoryCgroup | undefined {
  for (const { root, limit, events, noSwap } of CGROUP_VERSIONS) {
    const dir = `${root}/epochd-test-${crypto.randomUUID().slice(0, 8)}`;
    try {
      Deno.mkdirSync(dir);
    } catch {
      continue;
    }
    const read = (file: string) => Deno.readTextFileSync(`${dir}/${file}`);
    try {
      read(limit);
    } catch {
      // This is cgroup v2, and the root does not enable the memory controller for its children.
      Deno.removeSync(dir);
      continue;
    }
    const number = (file: string, field: string) => Number(new RegExp(`^${field} (\\d+)$`, "m").exec(read(file))![1]);
    return {
      commandPrefix: ["sh", "-c", `echo $$ > ${dir}/cgroup.procs && exec "$@"`, "sh"],
      limitAboveUsage(bytes) {
        // Disable swap for the cgroup, or its processes would be swapped out instead of being OOM-killed.
        try {
          Deno.writeTextFileSync(`${dir}/${noSwap[0]}`, noSwap[1]);
        } catch {
          // The kernel has no swap support.
        }
        const used = number("memory.stat", limit === "memory.max" ? "anon" : "rss");
        Deno.writeTextFileSync(`${dir}/${limit}`, String(used + bytes));
      },
      oomKills: () => number(events, "oom_kill"),
      async [Symbol.asyncDispose]() {
        await until("the cgroup has no processes", () => read("cgroup.procs") === "");
        Deno.removeSync(dir);
      },
    };
  }
  return undefined;
}
