/**
 * Returns the kernel's boot id, or undefined if it cannot be read. State files with another boot id describe processes
 * that no longer exist.
 */
export async function readBootId(procDir = "/proc"): Promise<string | undefined> {
  try {
    const id = (await Deno.readTextFile(`${procDir}/sys/kernel/random/boot_id`)).trim();
    return id === "" ? undefined : id;
  } catch {
    return undefined;
  }
}
