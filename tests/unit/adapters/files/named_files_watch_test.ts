import assert from "node:assert/strict";
import { NamedFilesWatch } from "../../../../lib/adapters/files/named_files_watch.ts";
import { findReferencedFiles } from "../../../../lib/adapters/bootstrap/referenced_files.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";
import { until } from "../../../support/until.ts";

function replace(path: string, text: string): void {
  Deno.writeTextFileSync(`${path}.new`, text);
  Deno.renameSync(`${path}.new`, path);
}

/** As kubelet keeps a ConfigMap: files are links into `..data`, and that is swapped. */
function publish(directory: string, version: string, files: Readonly<Record<string, string>>): void {
  Deno.mkdirSync(`${directory}/..${version}`, { recursive: true });
  for (const [name, text] of Object.entries(files)) {
    Deno.writeTextFileSync(`${directory}/..${version}/${name}`, text);
    try {
      Deno.symlinkSync(`..data/${name}`, `${directory}/${name}`);
    } catch { /* It is there. */ }
  }
  Deno.symlinkSync(`..${version}`, `${directory}/..data_tmp`);
  Deno.renameSync(`${directory}/..data_tmp`, `${directory}/..data`);
}

function sds(dir: TempDir): string {
  return `resources:
- "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret
  name: edge
  tls_certificate: {certificate_chain: {filename: ${dir.at("sds.crt")}}}
`;
}

function bootstrap(dir: TempDir): string {
  return `
admin: {access_log: [{typed_config: {path: ${dir.at("admin.log")}}}]}
dynamic_resources:
  lds_config: {path_config_source: {path: ${dir.at("map/lds.yaml")}}}
  cds_config: {path_config_source: {path: ${dir.at("map/cds.yaml")}, watched_directory: {path: ${dir.at("map")}}}}
static_resources:
  listeners:
  - route: {match: {path: /about}, direct_response: {body: {filename: ${dir.at("body")}}}}
    tls_certificates: [{certificate_chain: {filename: ${dir.at("static.crt")}}, watched_directory: {path: ${dir.path}}}]
    tls_certificate_sds_secret_configs: [{sds_config: {pathConfigSource: {path: ${dir.at("sds.yaml")}}}}]
`;
}

Deno.test("namedFiles + when Envoy reads each again, through the files with resources", async () => {
  await using dir = tempDir();
  dir.write("sds.yaml", sds(dir));
  const found = findReferencedFiles(dir.write("envoy.yaml", bootstrap(dir)), `{x: {filename: ${dir.at("more")}}}`);
  assert.deepEqual(found.map(({ path, readAgain }) => [path.slice(dir.path.length + 1), readAgain]), [
    ["map/lds.yaml", "moved_over"],
    ["map/cds.yaml", "moved_near"],
    ["body", "never"],
    ["static.crt", "never"],
    ["sds.yaml", "moved_over"],
    ["more", "never"],
    ["sds.crt", "moved_near"],
  ]);
  assert.deepEqual(findReferencedFiles(dir.at("absent.yaml")), []);
  assert.deepEqual(findReferencedFiles(dir.write("broken.yaml", "{filename: [")), []);
});

Deno.test("NamedFilesWatch + tells what Envoy would not notice, and nothing else", async () => {
  await using dir = tempDir();
  for (const name of ["body", "static.crt", "sds.crt"]) dir.write(name, "one");
  dir.write("sds.yaml", sds(dir));
  publish(dir.at("map"), "one", { "lds.yaml": "{}", "cds.yaml": "{}" });
  const changed: string[] = [];
  let watching: readonly string[] = [];
  const watch = new NamedFilesWatch({
    bootstrapPath: dir.write("envoy.yaml", bootstrap(dir)),
    pollMs: 500,
    onWatchListChange: (paths) => watching = paths,
    onFileChange: (path) => changed.push(path.slice(dir.path.length + 1)),
  });
  try {
    await until("the files are watched", () => watching.length === 6);
    const sees = async (...names: string[]) => {
      await until(`changes of ${names.join(", ")}`, () => names.every((name) => changed.includes(name)));
      // What else was to come of it has come before the next change is seen.
      replace(dir.at("body"), crypto.randomUUID());
      await until("a change after it", () => changed.includes("body"));
      assert.deepEqual([...new Set(changed.filter((name) => name !== "body"))].sort(), [...names].sort());
      changed.length = 0;
    };
    replace(dir.at("static.crt"), "two");
    await sees("static.crt");
    // Envoy reads these by itself when they are moved, ...
    replace(dir.at("sds.crt"), "two");
    replace(dir.at("sds.yaml"), `${sds(dir)}# two\n`);
    await sees();
    // ... and not when they are written in place, ...
    dir.write("sds.crt", "three");
    dir.write("sds.yaml", `${sds(dir)}# three\n`);
    await sees("sds.crt", "sds.yaml");
    // ... also where one look finds the move and what was written after it, ...
    for (const [name, text] of [["sds.crt", ""], ["sds.yaml", sds(dir)]] as const) {
      replace(dir.at(name), `${text}# four\n`);
      dir.write(name, `${text}# five\n`);
    }
    await sees("sds.crt", "sds.yaml");
    // ... or made anew in their place, as install(1) does.
    Deno.removeSync(dir.at("sds.crt"));
    dir.write("sds.crt", "six");
    await sees("sds.crt");
    // What is written before the move came with it.
    dir.write("sds.crt", "seven");
    replace(dir.at("sds.crt"), "eight");
    await sees();
    // kubelet's swap moves nothing over the path itself.
    publish(dir.at("map"), "two", { "lds.yaml": "{a: 1}", "cds.yaml": "{a: 1}" });
    await sees("map/lds.yaml");
  } finally {
    watch.close();
  }
});
