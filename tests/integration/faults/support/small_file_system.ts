import { tempDir } from "../../../support/tempdir.ts";
import type { ScenarioContext } from "./context.ts";

export interface SmallFileSystem {
  readonly path: string;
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
      using file = Deno.openSync(ballast, { create: true, append: true });
      const bytes = new Uint8Array(4096);
      try {
        while (file.writeSync(bytes) > 0);
      } catch {
        // The write failed because the file system is now full.
      }
    },
    empty: () => Deno.removeSync(ballast),
  };
}

function tryCommand(command: string, ...args: string[]): boolean {
  try {
    return new Deno.Command(command, { args, stdout: "null", stderr: "null" }).outputSync().success;
  } catch {
    return false;
  }
}
