import { dirname } from "node:path";
import { describeError } from "../../base/errors.ts";

/** The file that epochd's log is appended to, which can be reopened after rotation. Callers must not overlap writes. */
export class LogFile {
  #file: Deno.FsFile | undefined;
  /** The previous file, kept open until the write in flight completes. */
  #previous: Deno.FsFile | undefined;
  #isWriting = false;
  #isStale = false;

  /**
   * @param checkPath Returns an error message if another user could control which file the path refers to. The file is
   *   then not opened.
   */
  constructor(readonly path: string, readonly checkPath: (path: string) => string | undefined = () => undefined) {}

  /** Opens the file at startup. Returns an error message on failure. */
  open(): string | undefined {
    try {
      this.#file = this.#openFile();
      return undefined;
    } catch (error) {
      return error instanceof Deno.errors.NotFound ? `${dirname(this.path)} does not exist` : describeError(error);
    }
  }

  /** Reopens the path after log rotation. If that fails, lines still go to the old file and every write retries. */
  reopen(): void {
    this.#isStale = true;
    this.#tryReopen();
  }

  readonly write = async (bytes: Uint8Array): Promise<number> => {
    if (this.#isStale) this.#tryReopen();
    if (this.#file === undefined) return 0;
    this.#isWriting = true;
    try {
      return await this.#file.write(bytes);
    } finally {
      this.#isWriting = false;
      this.#previous?.close();
      this.#previous = undefined;
    }
  };

  #tryReopen(): void {
    let fresh: Deno.FsFile;
    try {
      fresh = this.#openFile();
    } catch {
      return;
    }
    if (this.#isWriting && this.#previous === undefined) this.#previous = this.#file;
    else this.#file?.close();
    this.#file = fresh;
    this.#isStale = false;
  }

  #openFile(): Deno.FsFile {
    const problem = this.checkPath(this.path);
    if (problem !== undefined) throw new Error(problem);
    return Deno.openSync(this.path, { append: true, create: true, mode: 0o640 });
  }
}
