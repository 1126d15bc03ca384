/**
 * `epochd doctor` checks of /dev/shm and of Envoy's hot restart shared memory segment.
 *
 * @module
 */

import { SharedMemory } from "../adapters/envoy/shared_memory.ts";
import { type CheckedService, type CheckResult, fail, ok, tryReadText, unknown, warn } from "./check.ts";
import { describeError } from "../base/errors.ts";

/** Checks that /dev/shm is a writable tmpfs. */
export async function checkShmDir({ root, config: { baseId } }: CheckedService): Promise<CheckResult> {
  const path = `${root}/dev/shm`;
  const obstacle = await new SharedMemory(baseId, { shmDir: path }).checkShmWritable();
  if (obstacle !== undefined) {
    const todo =
      "mount a tmpfs there (Kubernetes: an emptyDir with medium Memory), writable by the user of Envoy and epochd";
    return fail(obstacle.detail, todo);
  }
  const type = readShmFileSystemType(root);
  if (type !== undefined && type !== "tmpfs") {
    return warn(
      `${path} is writable, on ${type}`,
      "mount a tmpfs there, as Envoy expects: shared memory on a disk survives a reboot",
    );
  }
  return ok(`${path} is writable${type === undefined ? "" : `, a ${type}`}`);
}

/** Returns the file system type of the mount that contains /dev/shm. */
function readShmFileSystemType(root: string): string | undefined {
  const lines = tryReadText(`${root}/proc/self/mountinfo`)?.split("\n") ?? [];
  let best: { readonly point: string; readonly type: string } | undefined;
  for (const line of lines) {
    const [left, right] = line.split(" - ");
    const point = left?.split(" ")[4];
    const type = right?.split(" ")[0];
    if (point === undefined || type === undefined) continue;
    const covers = point === "/" || point === "/dev/shm" || point === "/dev";
    if (covers && point.length >= (best?.point.length ?? 0)) best = { point, type };
  }
  return best?.type;
}

/** Checks that the next epoch can use the shared memory segment: its owner, its layout and its INITIALIZING flag. */
export async function checkSharedMemorySegment(service: CheckedService): Promise<CheckResult> {
  const { root, config: { baseId }, supervisor, serving } = service;
  const memory = new SharedMemory(baseId, { shmDir: `${root}/dev/shm`, procDir: `${root}/proc` });
  const { path } = memory;
  const segment = await memory.inspect();
  if (segment.kind === "absent") {
    if (serving === undefined) return ok(`${path} does not exist; epoch 0 will create it`);
    return fail(
      `${path} does not exist although epoch ${serving.epoch} is serving: a hot restart is no longer possible`,
      "find out what removes files from /dev/shm or mounts over it, then restart the supervisor",
    );
  }
  const layout = segment.kind === "present" ? `${segment.header?.layout}.${segment.sizeBytes}` : undefined;
  // An unknown layout is only a warning here, because the preflight compares it with the binary's.
  const obstacle = await memory.checkSegmentReplaceable(segment, () => Promise.resolve(layout));
  if (obstacle !== undefined || segment.kind !== "present") {
    return fail(obstacle!.detail, "check which program owns it");
  }
  if (!segment.ours) {
    const found = `${path} belongs to uid ${segment.uid}`;
    return serving === undefined ? ok(`${found}; epoch 0 will replace it, as root`) : warn(found, "run as that user");
  }
  if (segment.initializing === undefined) {
    return warn(
      `${path} has layout ${layout}, which this epochd does not know: it cannot repair the segment after a failed successor`,
      "upgrade epochd before you use this Envoy",
    );
  }
  const elsewhere = await checkSameSegmentAsEnvoy(service, path);
  if (elsewhere !== undefined) return elsewhere;
  const summary = `${path} belongs to uid ${segment.uid}, layout ${layout}`;
  if (!segment.initializing) return ok(`${summary}, no epoch is initializing`);
  if (supervisor?.epochs.some(({ role }) => role === "child") === true) {
    return ok(`${summary}, an epoch is initializing now`);
  }
  if (supervisor !== undefined) {
    return warn(
      `${summary}; its INITIALIZING flag was left set by a successor that died`,
      "no action is needed: epochd clears the flag before its next handoff; `epochd restart` does it now",
    );
  }
  if ((await memory.listSockets()).length === 0) {
    return ok(`${summary}; its INITIALIZING flag was left set by a successor that died, but epoch 0 will recreate it`);
  }
  return fail(
    `${summary}; its INITIALIZING flag is set, so every new epoch exits immediately`,
    "let `epochd run` supervise that Envoy, or stop it and start it again",
  );
}

/**
 * Returns a finding if the serving Envoy sees a different segment than doctor does, as when it runs in another
 * container.
 */
async function checkSameSegmentAsEnvoy(
  { root, serving }: CheckedService,
  path: string,
): Promise<CheckResult | undefined> {
  if (serving === undefined) return undefined;
  const theirs = `${root}/proc/${serving.pid}/root${path.slice(root.length)}`;
  try {
    const [own, other] = await Promise.all([Deno.stat(path), Deno.stat(theirs)]);
    if (own.ino === other.ino && own.dev === other.dev) return undefined;
    return fail(
      `${path} is not the file that epoch ${serving.epoch} (pid ${serving.pid}) uses`,
      "run the supervisor, Envoy and doctor with the same /dev/shm",
    );
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) {
      return fail(
        `epoch ${serving.epoch} (pid ${serving.pid}) does not see ${path}`,
        "share /dev/shm between both containers",
      );
    }
    return unknown(
      `${path} exists, but doctor cannot tell whether epoch ${serving.epoch} uses the same file: ${
        describeError(error)
      }`,
    );
  }
}
