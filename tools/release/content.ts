/**
 * Lists the files of a release, with their paths in the archive and in the deb and rpm packages.
 *
 * @module
 */
import { globSync } from "node:fs";
import { join } from "node:path";
import { installedFileMode, manifestName, programFiles } from "../../lib/install/manifest.ts";
import { distDirFor } from "../compile.ts";
import { captureEpochdOutput } from "../help.ts";
import type { Processor } from "../processor.ts";
import { projectDir } from "../toolchain.ts";
import { renderEpochdManPage, renderProbeManPage } from "./man.ts";

export interface ReleaseFile {
  /** Path in the tar.gz archive. Undefined if the file is only in the packages. */
  readonly path?: string;
  /** Path at which the deb and the rpm install the file. Undefined if it is only in the archive. */
  readonly installed?: string;
  readonly from: string | Uint8Array;
  readonly mode: number;
}

/** File name suffix of a minisign signature. */
export const SIGNATURE = ".minisig";

const HOME = "/usr/lib/epochd";
const DOC = "/usr/share/doc/epochd";

export async function listReleaseFiles(
  processor: Processor,
  signature: string | undefined,
): Promise<readonly ReleaseFile[]> {
  const dist = distDirFor(processor);
  const programs = [...programFiles, manifestName].map((name): ReleaseFile => ({
    path: name,
    from: join(dist, name),
    mode: installedFileMode(name),
    installed: `${HOME}/${name}`,
  }));
  const signed = signature === undefined
    ? []
    : [generatedFile(`epochd${SIGNATURE}`, signature, `${HOME}/epochd${SIGNATURE}`)];
  return [
    ...programs,
    ...signed,
    ...await listSystemdFiles(),
    ...await generateCompletions(),
    ...await generateManPages(),
    ...listDocuments(),
  ];
}

async function listSystemdFiles(): Promise<readonly ReleaseFile[]> {
  const folder = join(projectDir, "deploy/systemd");
  const unit = await Deno.readTextFile(join(folder, "epochd.service"));
  return [
    { path: "systemd/epochd.service", from: join(folder, "epochd.service"), mode: 0o644 },
    generatedFile(undefined, unit.replaceAll("/usr/local/bin/", "/usr/bin/"), "/usr/lib/systemd/system/epochd.service"),
    copiedFile(join(folder, "epochd.sysusers.conf"), "systemd/epochd.sysusers.conf", "/usr/lib/sysusers.d/epochd.conf"),
    copiedFile(join(folder, "epochd.yaml"), "systemd/epochd.yaml", "/etc/epochd/epochd.yaml"),
    copiedFile(join(projectDir, "deploy/logrotate/envoy"), "logrotate/envoy", `${DOC}/logrotate/envoy`),
  ];
}

async function generateCompletions(): Promise<readonly ReleaseFile[]> {
  const paths = {
    bash: ["epochd.bash", "/usr/share/bash-completion/completions/epochd"],
    zsh: ["_epochd", "/usr/share/zsh/site-functions/_epochd"],
    fish: ["epochd.fish", "/usr/share/fish/vendor_completions.d/epochd.fish"],
  } as const;
  return await Promise.all(
    Object.entries(paths).map(async ([shell, [name, installed]]) =>
      generatedFile(`completions/${name}`, await captureEpochdOutput("completions", shell), installed)
    ),
  );
}

async function generateManPages(): Promise<readonly ReleaseFile[]> {
  return [
    generatedFile("man/epochd.1", await renderEpochdManPage(), "/usr/share/man/man1/epochd.1"),
    generatedFile("man/epochd-probe.1", renderProbeManPage(), "/usr/share/man/man1/epochd-probe.1"),
  ];
}

function listDocuments(): readonly ReleaseFile[] {
  const docs = globSync("docs/**/*.*", { cwd: projectDir }).sort();
  return ["LICENSE", "README.md", "CHANGELOG.md", "SECURITY.md", ...docs]
    .map((path) => copiedFile(join(projectDir, path), path, `${DOC}/${path}`));
}

function copiedFile(from: string, path: string, installed: string): ReleaseFile {
  return { path, from, mode: 0o644, installed };
}

function generatedFile(path: string | undefined, content: string, installed: string): ReleaseFile {
  const from = new TextEncoder().encode(content);
  return { path, from, mode: 0o644, installed };
}
