/**
 * Formats and parses SHA256SUMS, the manifest of the files in an epochd installation.
 *
 * @module
 */

/**
 * The files of an installation, in the order they are installed. `epochd` is last, so that it never runs with an older
 * library.
 */
export const programFiles = ["libgcc_s.so.1", "epochd-probe", "epochd-relay", "epochd"] as const;
export type ProgramFile = typeof programFiles[number];
export const manifestName = "SHA256SUMS" as const;
export type InstalledName = ProgramFile | typeof manifestName;

export type Manifest = Readonly<Record<ProgramFile, string>>;

/** Formats the manifest in the format of `sha256sum`. */
export function formatManifest(manifest: Manifest): string {
  return programFiles.map((name) => `${manifest[name]}  ${name}\n`).join("");
}

/**
 * Parses `sha256sum` output and ignores files that are not part of epochd. Returns an error message if a line is
 * malformed or a file is not listed.
 */
export function parseManifest(text: string): Manifest | string {
  const digests = new Map<string, string>();
  for (const line of text.split("\n")) {
    if (line === "") continue;
    const [, digest, name] = /^([0-9a-f]{64}) [ *](.+)$/.exec(line) ?? [];
    if (digest === undefined || name === undefined) return `expected lines of sha256sum, found ${JSON.stringify(line)}`;
    digests.set(name, digest);
  }
  const missing = programFiles.find((name) => !digests.has(name));
  if (missing !== undefined) return `it does not list ${missing}`;
  return Object.fromEntries(programFiles.map((name) => [name, digests.get(name)!])) as Manifest;
}

/** Returns the mode of an installed file: 0755 for executables and 0644 for the rest. */
export function installedFileMode(name: InstalledName | "epochd-operator"): number {
  return name.startsWith("epochd") ? 0o755 : 0o644;
}
