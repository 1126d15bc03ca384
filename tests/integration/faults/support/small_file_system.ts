import { readdirSync } from "node:fs";
import { tempDir } from "../../../support/tempdir.ts";
import type { ScenarioContext } from "./context.ts";

export interface SmallFileSystem {
  readonly path: string;
  /** Fills the file system. It stays full until `empty`, even if a file is then removed or replaced. */
  fill(): void;
  empty(): void;
}

/** Mounts a tmpfs of `size` (as in mount(8)) that a test can fill. Returns undefined if this user may not mount. */
export function mountSmallFileSystem(context: Pick<ScenarioContext, "use">, size = "64k"): SmallFileSystem | undefined {
  const { path } = context.use(tempDir());
  if (!tryCommand("mount", "-t", "tmpfs", "-o", `size=${size},mode=0700`, "tmpfs", path)) return undefined;
  context.use({ [Symbol.dispose]: () => void tryCommand("umount", "--lazy", path) });
  const ballast = `${path}/ballast`;
  return {
    path,
    fill() {
      Deno.mkdirSync(ballast, { recursive: true });
      // A second link keeps a file's pages in use when its name is removed.
      for (const entry of readdirSync(path, { recursive: true, withFileTypes: true })) {
        if (!entry.isFile() || entry.parentPath === ballast) continue;
        try {
          Deno.linkSync(`${entry.parentPath}/${entry.name}`, `${ballast}/${crypto.randomUUID()}`);
        } catch (error) {
          if (!(error instanceof Deno.errors.NotFound)) throw error;
        }
      }
      using file = Deno.openSync(`${ballast}/zeros`, { create: true, append: true });
      const bytes = new Uint8Array(4096);
      try {
        while (file.writeSync(bytes) > 0);
      } catch {
        // The write failed because the file system is now full.
      }
    },
    empty: () => Deno.removeSync(ballast, { recursive: true }),
  };
}

function tryCommand(command: string, ...args: string[]): boolean {
  try {
    return new Deno.Command(command, { args, stdout: "null", stderr: "null" }).outputSync().success;
  } catch {
    return false;
  }
}
