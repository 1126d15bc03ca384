/** Writes an executable script and returns its path. */
export function writeExecutableScript(path: string, text: string): string {
  Deno.writeTextFileSync(path, text);
  Deno.chmodSync(path, 0o755);
  return path;
}
