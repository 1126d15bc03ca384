/**
 * Generates the release's CycloneDX software bill of materials. It lists the npm dependencies and the components that
 * are not in the lock file: Deno, musl, libgcc and glibc.
 *
 * @module
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Enums, Models, Serialize, Spec } from "@cyclonedx/cyclonedx-library";
import { describeRuntime } from "../../lib/base/build.ts";
import config from "../../deno.json" with { type: "json" };
import type { Runtime } from "../compile_toolchain.ts";
import { captureStdout } from "../run.ts";
import { projectDir } from "../toolchain.ts";

interface Part {
  readonly name: string;
  readonly version?: string;
  /** An SPDX expression. */
  readonly licence: string;
  readonly purl?: string;
  readonly description?: string;
}

interface NpmPackage {
  readonly name: string;
  readonly version: string;
  readonly dependencies: readonly string[];
  readonly localPath: string;
}

/** Returns the CycloneDX document, as JSON, for executables that contain `runtime`. */
export async function generateSbom(runtime: Runtime, timeSeconds: number): Promise<string> {
  const parts: readonly Part[] = [
    ...await listBundledNpmPackages(),
    {
      name: "denort",
      version: runtime.version,
      licence: "MIT",
      purl: `pkg:github/denoland/deno@v${runtime.version}`,
      description: `Deno's runtime with V8, inside every compiled executable; origin: ${describeRuntime(runtime)}`,
    },
    ...listPypiPackageThatSuppliedDenort(runtime),
    {
      name: "musl",
      licence: "MIT",
      description: "the C library inside epochd-probe and epochd-relay, from zig",
    },
    {
      name: "libgcc",
      licence: "GPL-3.0-or-later WITH GCC-exception-3.1",
      description: "libgcc_s.so.1, installed next to epochd",
    },
    { name: "glibc", licence: "LGPL-2.1-or-later", description: "in the container images only" },
  ];
  const bom = new Models.Bom({
    metadata: new Models.Metadata({
      timestamp: new Date(timeSeconds * 1000),
      component: toComponent(Enums.ComponentType.Application, {
        name: "epochd",
        version: config.version,
        licence: config.license,
      }),
    }),
  });
  for (const part of parts) bom.components.add(toComponent(Enums.ComponentType.Library, part));
  const serializer = new Serialize.JsonSerializer(new Serialize.JSON.Normalize.Factory(Spec.Spec1dot6));
  return `${serializer.serialize(bom, { sortLists: true, space: 2 })}\n`;
}

/**
 * Lists the PyPI package that denort was extracted from, if it is not Deno's own, so that scanners match advisories
 * against it.
 */
function listPypiPackageThatSuppliedDenort({ substitutePin }: Runtime): readonly Part[] {
  if (substitutePin === undefined) return [];
  const [name, version] = substitutePin.split("==") as [string, string];
  const description = "denort was extracted from this package's executable; none of its JavaScript is included";
  return [{ name, version, licence: "MIT", purl: `pkg:pypi/${name}@${version}`, description }];
}

function toComponent(type: Enums.ComponentType, { name, version, licence, purl, description }: Part): Models.Component {
  return new Models.Component(type, name, {
    bomRef: `${name}@${version ?? ""}`,
    version,
    purl,
    description,
    licenses: new Models.LicenseRepository([new Models.LicenseExpression(licence)]),
  });
}

/**
 * Lists the npm packages that the executables import, directly or transitively. Test and tool dependencies are
 * excluded.
 */
async function listBundledNpmPackages(): Promise<readonly Part[]> {
  const found = new Map<string, NpmPackage>();
  for (const entry of ["main.ts", "operator.ts"]) {
    const { modules, npmPackages } = JSON.parse(
      await captureStdout(Deno.execPath(), ["info", "--json", join(projectDir, entry)]),
    ) as {
      readonly modules: readonly { readonly npmPackage?: string }[];
      readonly npmPackages: Readonly<Record<string, NpmPackage>>;
    };
    const add = (id: string) => {
      if (found.has(id)) return;
      found.set(id, npmPackages[id]!);
      for (const inner of npmPackages[id]!.dependencies) add(inner);
    };
    for (const { npmPackage } of modules) if (npmPackage !== undefined) add(npmPackage);
  }
  return [...found.values()].map(({ name, version, localPath }) => {
    const { license } = JSON.parse(readFileSync(join(localPath, "package.json"), "utf8"));
    return { name, version, licence: license, purl: `pkg:npm/${name.replace("@", "%40")}@${version}` };
  });
}
