/**
 * Creates a BUILD_IMAGE for the Dockerfile offline, from this machine's shell, glibc and toolchain.
 *
 * @module
 */
import { existsSync, globSync } from "node:fs";
import { listGlibcFiles } from "../../tools/glibc.ts";
import { toolsDir } from "../../tools/toolchain.ts";
import { type ImageFile, writeImageArchive } from "../support/image.ts";
import { tempDir } from "../support/tempdir.ts";
import type { Docker } from "./docker.ts";

/** The toolchain directories that compiling needs, including the npm cache but not the Envoys. */
const PARTS = ["bin", "compile", "zig", "cache/deno"];

export async function buildToolchainBaseImage(docker: Docker, name: string): Promise<void> {
  await using directory = tempDir();
  const libgcc = globSync("/lib/*-linux-gnu/libgcc_s.so.1")[0]!;
  const system: ImageFile[] = [
    ...(await listGlibcFiles(`${toolsDir}/bin/deno`)).map((file) => ({ ...file, mode: 0o755 })),
    { path: libgcc, from: await Deno.realPath(libgcc), mode: 0o644 },
    { path: "/bin/sh", from: "/bin/busybox", mode: 0o755 },
  ];
  await writeImageArchive(
    { name: `${name}-system:1`, files: system, directories: { "/tmp": 0o1777 } },
    directory.at("system.tar"),
  );
  await docker.commandOrThrow("load", "--input", directory.at("system.tar"));
  const copies = PARTS.filter((part) => existsSync(`${toolsDir}/${part}`))
    .map((part) => `COPY ${part} /opt/epochd-tools/${part}\n`);
  const dockerfile = directory.write("Dockerfile", `FROM ${name}-system:1\n${copies.join("")}`);
  // The context is large, but BuildKit transfers only the files that are copied.
  await docker.commandOrThrow("build", "--tag", name, "--file", dockerfile, toolsDir);
}
