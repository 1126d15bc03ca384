import assert from "node:assert/strict";
import { hasMemoryForCopyOf } from "../../../../lib/adapters/system/memory.ts";
import { tempDir } from "../../../support/tempdir.ts";

const V2 = { "proc/self/cgroup": "0::/a/b\n", "proc/self/mountinfo": "1 0 0:1 / /cg rw - cgroup2 cgroup2 rw\n" };
const V1 = {
  "proc/self/cgroup": "3:cpu:/other\n2:memory:/a\n",
  "proc/self/mountinfo": "1 0 0:1 / /cpu rw - cgroup cgroup rw,cpu\n2 0 0:2 / /cg rw - cgroup cgroup rw,memory\n",
};

/** Checks for a process with 1,024 bytes of anonymous memory. */
async function hasMemory(files: Readonly<Record<string, string>>, pid = 7): Promise<boolean | undefined> {
  await using dir = tempDir();
  dir.write("proc/7/status", "VmRSS:\t  999 kB\nRssAnon:\t    1 kB\n");
  for (const [path, text] of Object.entries(files)) dir.write(path, text);
  return hasMemoryForCopyOf(pid, dir.path);
}

Deno.test("without a memory limit there is room, and for an unreadable process it is unknown", async () => {
  assert.equal(await hasMemory({}), true);
  assert.equal(await hasMemory({ ...V2, "cg/a/b/memory.max": "max\n", "cg/a/b/memory.current": "9999\n" }), true);
  assert.equal(await hasMemory(V2, 8), undefined);
});

Deno.test("cgroup v2: the limit of an ancestor counts too, and the page cache is free", async () => {
  const files = { ...V2, "cg/a/b/memory.max": "max\n", "cg/a/memory.max": "5024\n" };
  assert.equal(await hasMemory({ ...files, "cg/a/memory.current": "4000\n" }), true);
  assert.equal(await hasMemory({ ...files, "cg/a/memory.current": "4001\n" }), false);
  const cached = { ...files, "cg/a/memory.stat": "file 900\ninactive_file 100\nactive_file 200\n" };
  assert.equal(await hasMemory({ ...cached, "cg/a/memory.current": "4300\n" }), true);
  assert.equal(await hasMemory({ ...cached, "cg/a/memory.current": "4301\n" }), false);
});

Deno.test("cgroup v1: the memory controller's own hierarchy is read", async () => {
  const stat = "inactive_file 900\ntotal_inactive_file 100\n";
  const files = { ...V1, "cg/a/memory.limit_in_bytes": "5024\n", "cg/a/memory.stat": stat };
  assert.equal(await hasMemory({ ...files, "cg/a/memory.usage_in_bytes": "4100\n" }), true);
  assert.equal(await hasMemory({ ...files, "cg/a/memory.usage_in_bytes": "4101\n" }), false);
});
