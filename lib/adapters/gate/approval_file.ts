/**
 * Reads the file in `gate_approved`. It is typically a pod annotation that the operator writes.
 *
 * @module
 */

import type { Approval, Approvals } from "../../core/model/gate.ts";
import { type TextWatch, watchText } from "../files/file_watch.ts";

/** A bootstrap's digest (at least the 12 digits that `epochd status` shows) or `*`, and optionally `@MARK`. */
const APPROVAL_PATTERN = /^(?:(?<digestPrefix>[0-9a-f]{12,64})|\*)(?:@(?<mark>[\w.:+-]{1,64}))?$/;

/** Reports the file's approvals now and after each change. An unreadable or invalid file approves nothing. */
export function watchApprovalFile(path: string, report: (approvals: Approvals) => void): TextWatch {
  return watchText(path, (read) => {
    report(read.kind === "read" ? parseApprovals(path, read.text) : { entries: [], problem: read.problem });
  });
}

function parseApprovals(path: string, text: string): Approvals {
  const entries: Approval[] = [];
  for (const word of text.match(/[^\s,]+/g) ?? []) {
    const groups = APPROVAL_PATTERN.exec(word)?.groups;
    if (groups === undefined) {
      const problem = `${path} contains ${JSON.stringify(word.slice(0, 80))}, expected bootstrap digests or *`;
      return { entries: [], problem };
    }
    entries.push({ digestPrefix: groups.digestPrefix ?? "", mark: groups.mark });
  }
  return { entries };
}
