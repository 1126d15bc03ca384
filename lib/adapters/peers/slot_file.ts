/**
 * Watches the file that selects which of a pod's two epochd containers (slot `a` or `b`) should serve. kubelet fills it
 * from a pod annotation.
 *
 * @module
 */

import type { PodSlot } from "../../core/model/pod_slot.ts";
import { type TextWatch, watchText } from "../files/file_watch.ts";

export type SlotSelection =
  | { readonly kind: "named"; readonly slot: PodSlot }
  /** The pod has no annotation that selects which of its two epochd containers should serve. */
  | { readonly kind: "none" }
  | { readonly kind: "unusable"; readonly problem: string };

function parseSlotSelection(path: string, text: string): SlotSelection {
  if (text === "a" || text === "b") return { kind: "named", slot: text };
  if (text === "") return { kind: "none" };
  return { kind: "unusable", problem: `${path} names slot ${JSON.stringify(text.slice(0, 40))}, expected a or b` };
}

/** Reports which container should serve, now and after each change of the file. */
export function watchSlotFile(path: string, report: (selection: SlotSelection) => void): TextWatch {
  return watchText(path, (read) => report(read.kind === "read" ? parseSlotSelection(path, read.text.trim()) : read));
}
