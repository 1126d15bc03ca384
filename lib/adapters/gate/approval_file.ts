import type { GateResponse } from "../../core/model/gate.ts";
import type { RolledBackFile } from "../../core/model/probation.ts";
import { type FileContent, readAndHashFile } from "../../base/content.ts";
import { TaskQueue } from "../../base/task_queue.ts";
import { ContentWatch } from "../files/file_watch.ts";
import type { GateBackend } from "./recorded_gate.ts";

/**
 * Matches one approval: a bootstrap digest (at least the 12 digits that `epochd status` shows) or `*` for any. To
 * approve a bootstrap again after it was rolled back, append `@` and any new label.
 */
const APPROVAL_PATTERN = /^(?<of>[0-9a-f]{12,64}|\*)(?:@(?<mark>[\w.:+-]{1,64}))?$/;

/**
 * A fleet gate that reads the approved bootstrap digests from a file, typically a pod annotation written by a
 * controller. It takes no lock, since the controller decides how many nodes update at the same time.
 */
export class ApprovalFile implements GateBackend {
  readonly usesLock = false;

  constructor(private readonly path: string, private readonly bootstrapPath: () => string) {}

  async requestApproval(
    servingBootstrapDigest: string | undefined,
    rolledBackFile?: RolledBackFile,
  ): Promise<GateResponse> {
    const bootstrap = await readAndHashFile(this.bootstrapPath());
    // Approve an unreadable bootstrap, so that the validation before the hot restart reports the problem.
    const digest = bootstrap.kind === "read" ? bootstrap.digest : "";
    if (digest === "" || digest === servingBootstrapDigest) return { kind: "open", digest };
    const read = await readAndHashFile(this.path);
    if (read.kind === "unusable" && read.why !== "empty") return { kind: "away", problem: read.problem };
    const entries = listEntries(read);
    const invalid = entries.find((word) => !APPROVAL_PATTERN.test(word));
    if (invalid !== undefined) {
      const shown = JSON.stringify(invalid.slice(0, 80));
      return { kind: "away", problem: `${this.path} contains ${shown}, expected bootstrap digests or *` };
    }
    const approvals = entries.map((word) => APPROVAL_PATTERN.exec(word)!.groups!)
      .filter(({ of }) => of === "*" || digest.startsWith(of!));
    const rolledBack = rolledBackFile?.digest === digest ? rolledBackFile : undefined;
    const given = approvals.find(({ mark }) =>
      rolledBack === undefined || (mark ?? rolledBack.mark) !== rolledBack.mark
    );
    if (given !== undefined) {
      const { mark } = given;
      return { kind: "open", digest, ...(mark ? { mark } : {}), ...(rolledBack ? { isAgain: true } : {}) };
    }
    if (approvals.length > 0) {
      const what = `bootstrap ${digest.slice(0, 12)} was rolled back on this node`;
      return { kind: "closed", why: `${what}; to retry it, approve it in ${this.path} with a new mark: DIGEST@MARK` };
    }
    const others = entries.length === 0 ? "none" : entries.map((word) => word.slice(0, 12)).slice(0, 5).join(", ");
    return {
      kind: "closed",
      why: `bootstrap ${digest.slice(0, 12)} is not approved yet; ${this.path} lists ${others}`,
    };
  }

  releaseLock(): Promise<undefined> {
    return Promise.resolve(undefined);
  }
}

/** Watches an approval file, and reports each `DIGEST@MARK` that is added to it. For `*` the prefix is empty. */
export function watchApprovalMarks(
  path: string,
  onNewMark: (digestPrefix: string, mark: string) => void,
): { close(): void } {
  let known: readonly string[] | undefined;
  const queue = new TaskQueue();
  const readAgain = async () => {
    const entries = listEntries(await readAndHashFile(path));
    for (const entry of entries) {
      const { of = "", mark } = APPROVAL_PATTERN.exec(entry)?.groups ?? {};
      if (mark !== undefined && known?.includes(entry) === false) onNewMark(of === "*" ? "" : of, mark);
    }
    known = entries;
  };
  return new ContentWatch().watch(path, () => void queue.run(readAgain), () => {});
}

function listEntries(file: FileContent): readonly string[] {
  const text = file.kind === "read" ? new TextDecoder().decode(file.bytes) : "";
  return text.split(/[\s,]+/).filter((word) => word !== "");
}
