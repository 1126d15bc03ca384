import type {
  Binaries,
  BinarySwitchRequestOptions,
  ListResult,
  SwitchResult,
  Upload,
} from "../../../../lib/runtime/binaries/binaries.ts";

/** An in-memory binary store that records uploads and returns a result chosen by the test. */
export class FakeBinaries implements Binaries {
  /** The uploads received so far. `uploadError` is set if reading the body failed. */
  readonly pushed: { readonly upload: Upload; readonly bytes: Uint8Array; readonly uploadError?: string }[] = [];
  result: SwitchResult = { kind: "switched", digest: "ab".repeat(32), version: "1.40.0", request: "r1" };
  /** If true, `push` returns without reading the body, as the real store does when that digest is already running. */
  skipsBody = false;

  async push(service: string, upload: Upload, _options: BinarySwitchRequestOptions): Promise<SwitchResult | undefined> {
    if (service !== "envoy") return undefined;
    if (this.skipsBody) return this.result;
    const pieces: Uint8Array[] = [];
    let uploadError: string | undefined;
    try {
      for await (const piece of upload.chunks) pieces.push(piece);
    } catch (error) {
      uploadError = error instanceof Error ? error.message : String(error);
    }
    const bytes = new Uint8Array(pieces.flatMap((piece) => [...piece]));
    this.pushed.push({ upload, bytes, uploadError });
    return this.result;
  }

  list(service: string): Promise<ListResult | undefined> {
    if (service !== "envoy") return Promise.resolve(undefined);
    return Promise.resolve({
      kind: "listed",
      list: { installed: "/envoy", isOverridden: false, directory: "/slots", binaries: [] },
    });
  }
}
