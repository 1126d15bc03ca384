/**
 * Watches the file that selects which of a pod's two epochd containers (slot `a` or `b`) should serve. kubelet fills it
 * from a pod annotation.
 *
 * @module
 */

import type { PodSlot } from "../../core/model/pod_slot.ts";
import { readAndHashFile } from "../../base/content.ts";
import { ContentWatch } from "../files/file_watch.ts";
import { TaskQueue } from "../../base/task_queue.ts";

export type SlotSelection =
  | { readonly kind: "named"; readonly slot: PodSlot }
  /** The pod has no annotation that selects which of its two epochd containers should serve. */
  | { readonly kind: "none" }
  | { readonly kind: "unusable"; readonly problem: string };

async function readServingContainerSelection(path: string): Promise<SlotSelection> {
  const read = await readAndHashFile(path);
  if (read.kind === "unusable") {
    return read.why === "empty" ? { kind: "none" } : { kind: "unusable", problem: read.problem };
  }
  const text = new TextDecoder().decode(read.bytes).trim();
  if (text === "a" || text === "b") return { kind: "named", slot: text };
  if (text === "") return { kind: "none" };
  return { kind: "unusable", problem: `${path} names slot ${JSON.stringify(text.slice(0, 40))}, expected a or b` };
}

/**
 * Watches the file that names the container that should serve. Calls `report` with its current content and again after
 * each change. `first` resolves after the initial report.
 */
export function watchSlotFile(
  path: string,
  report: (selection: SlotSelection) => void,
): { readonly first: Promise<void>; close(): void } {
  let seen: () => void;
  const first = new Promise<void>((resolve) => seen = resolve);
  const queue = new TaskQueue();
  const { close } = new ContentWatch().watch(path, () => {
    void queue.run(() => readServingContainerSelection(path).then(report).then(seen));
  }, () => {});
  return { first, close };
}
