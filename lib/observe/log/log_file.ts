import { dirname } from "node:path";
import { reason } from "../../base/errors.ts";

/** The file that epochd's log is appended to, which can be reopened after rotation. Callers must not overlap writes. */
export class LogFile {
  #file: Deno.FsFile | undefined;
  /** The previous file, kept open until the write in flight completes. */
  #before: Deno.FsFile | undefined;
  #isWriting = false;
  #isStale = false;

  /**
   * @param checkPath Returns an error message if another user could control which file the path refers to. The file is
   *   then not opened.
   */
  constructor(readonly path: string, readonly distrust: (path: string) => string | undefined = () => undefined) {}

  /** Opens the file at startup. Returns an error message on failure. */
  open(): string | undefined {
    try {
      this.#file = this.#openNow();
      return undefined;
    } catch (error) {
      return error instanceof Deno.errors.NotFound ? `${dirname(this.path)} does not exist` : reason(error);
    }
  }

  /** Reopens the path after log rotation. If that fails, lines still go to the old file and every write retries. */
  reopen(): void {
    this.#isStale = true;
    this.#renew();
  }

  readonly write = async (bytes: Uint8Array): Promise<number> => {
    if (this.#isStale) this.#renew();
    if (this.#file === undefined) return 0;
    this.#isWriting = true;
    try {
      return await this.#file.write(bytes);
    } finally {
      this.#isWriting = false;
      this.#before?.close();
      this.#before = undefined;
    }
  };

  #renew(): void {
    let fresh: Deno.FsFile;
    try {
      fresh = this.#openNow();
    } catch {
      return;
    }
    if (this.#isWriting && this.#before === undefined) this.#before = this.#file;
    else this.#file?.close();
    this.#file = fresh;
    this.#isStale = false;
  }

  #openNow(): Deno.FsFile {
    const wrong = this.distrust(this.path);
    if (wrong !== undefined) throw new Error(wrong);
    return Deno.openSync(this.path, { append: true, create: true, mode: 0o640 });
  }
}
