import { createTarPacker } from "modern-tar";

export interface TarEntry {
  readonly name: string;
  readonly mode: number;
  /** Path of the file to copy, or its content. Omit it for a directory. */
  readonly from?: string | Uint8Array;
}

/** Writes a reproducible tar archive: entries keep the given order, belong to root and have an mtime of 0. */
export async function writeTar(path: string, entries: readonly TarEntry[]): Promise<void> {
  const { readable, controller } = createTarPacker();
  const addEntries = async () => {
    for (const { name, mode, from } of entries) {
      const header = { name, mode, uid: 0, gid: 0, mtime: new Date(0) };
      if (from === undefined) {
        await controller.add({ ...header, name: `${name}/`, type: "directory", size: 0 }).close();
      } else if (typeof from === "string") {
        const { size } = await Deno.stat(from);
        await (await Deno.open(from)).readable.pipeTo(controller.add({ ...header, size }));
      } else {
        await ReadableStream.from([from]).pipeTo(controller.add({ ...header, size: from.length }));
      }
    }
    controller.finalize();
  };
  await Promise.all([addEntries(), Deno.writeFile(path, readable)]);
}
