import type { Binaries, Listed, Switched, SwitchOptions, Upload } from "../../../../lib/runtime/binaries/binaries.ts";

/** An in-memory binary store that records uploads and rollbacks and returns a result chosen by the test. */
export class FakeBinaries implements Binaries {
  /** The uploads received so far. `error` is set if reading the body failed. */
  readonly pushed: { readonly upload: Upload; readonly bytes: Uint8Array; readonly broken?: string }[] = [];
  readonly rolledBack: (string | undefined)[] = [];
  answer: Switched = { kind: "switched", digest: "ab".repeat(32), version: "1.40.0", request: "r1" };
  /** If true, `push` returns without reading the body, as the real store does when that digest is already running. */
  readsNothing = false;

  async push(service: string, upload: Upload, _options: SwitchOptions): Promise<Switched | undefined> {
    if (service !== "envoy") return undefined;
    if (this.readsNothing) return this.answer;
    const pieces: Uint8Array[] = [];
    let broken: string | undefined;
    try {
      for await (const piece of upload.pieces) pieces.push(piece);
    } catch (error) {
      broken = error instanceof Error ? error.message : String(error);
    }
    const bytes = new Uint8Array(pieces.flatMap((piece) => [...piece]));
    this.pushed.push({ upload, bytes, ...(broken === undefined ? {} : { broken }) });
    return this.answer;
  }

  rollBack(service: string, to: string | undefined): Promise<Switched | undefined> {
    if (service !== "envoy") return Promise.resolve(undefined);
    this.rolledBack.push(to);
    return Promise.resolve(this.answer);
  }

  list(service: string): Promise<Listed | undefined> {
    if (service !== "envoy") return Promise.resolve(undefined);
    return Promise.resolve({ kind: "listed", list: { installed: "/envoy", directory: "/slots", slots: [] } });
  }
}
