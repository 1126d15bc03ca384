import assert from "node:assert/strict";
import { NamedFilesWatch } from "../../../../lib/adapters/bootstrap/named_files_watch.ts";
import { parseConfigFile } from "../../../../lib/adapters/bootstrap/resource_files.ts";
import { addNestedFiles, listNamedFiles } from "../../../../lib/adapters/bootstrap/referenced_files.ts";
import { flushInotifyEvents } from "../../../../lib/adapters/system/inotify.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";
import { until } from "../../../support/until.ts";

function replaceByRename(path: string, text: string): void {
  Deno.writeTextFileSync(`${path}.new`, text);
  Deno.renameSync(`${path}.new`, path);
}

/**
 * Updates `directory` as kubelet updates a ConfigMap volume: the files are symlinks into `..data`, which is swapped
 * atomically.
 */
function publishConfigMap(directory: string, version: string, files: Readonly<Record<string, string>>): void {
  Deno.mkdirSync(`${directory}/..${version}`, { recursive: true });
  for (const [name, text] of Object.entries(files)) {
    Deno.writeTextFileSync(`${directory}/..${version}/${name}`, text);
    try {
      Deno.symlinkSync(`..data/${name}`, `${directory}/${name}`);
    } catch { /* The symlink already exists. */ }
  }
  Deno.symlinkSync(`..${version}`, `${directory}/..data_tmp`);
  Deno.renameSync(`${directory}/..data_tmp`, `${directory}/..data`);
}

function makeSdsYaml(dir: TempDir): string {
  return `resources:
- "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret
  name: edge
  tls_certificate: {certificate_chain: {filename: ${dir.at("sds.crt")}}}
`;
}

function makeBootstrapYaml(dir: TempDir): string {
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

const listFilesIn = (...texts: string[]) => listNamedFiles(texts.map((text) => parseConfigFile(text, ".yaml")));

Deno.test("files referenced by the bootstrap or its resource files are classified by when Envoy reloads them", async () => {
  await using dir = tempDir();
  dir.write("sds.yaml", makeSdsYaml(dir));
  const found = addNestedFiles(listFilesIn(makeBootstrapYaml(dir), `{x: {filename: ${dir.at("more")}}}`));
  assert.deepEqual(found.map(({ path, reloadedOn }) => [path.slice(dir.path.length + 1), reloadedOn]), [
    ["map/lds.yaml", { directory: dir.at("map"), name: "lds.yaml" }],
    ["map/cds.yaml", { directory: dir.at("map") }],
    ["body", undefined],
    ["static.crt", undefined],
    ["sds.yaml", { directory: dir.path, name: "sds.yaml" }],
    ["more", undefined],
    ["sds.crt", { directory: dir.path }],
  ]);
});

Deno.test("a file that Envoy may not reload is found in every kind of field", async () => {
  await using dir = tempDir();
  const path = dir.write("a/b.lua", "");
  const [source, secret] = [`{filename: ${path}}`, '"@type": tls.v3.Secret'];
  const texts = [
    ...["proto_descriptor", "protoDescriptor", "descriptor_path", "city_db_path", "library_path"]
      .map((field) => `${field}: ${path}`),
    `package_paths: ["${dir.path}/?.lua"]`,
    `access_log: [{typed_config: {path: /log, log_format: {text_format_source: ${source}}}}]`,
    `stats_sinks: [{code: {local: ${source}}}]`,
    `tls_certificates: [{private_key: {filename: ${path}, watched_directory: {path: /etc}}}]`,
    `{${secret}, session_ticket_keys: {keys: [${source}]}}`,
    `{${secret}, tls_certificate: {ocsp_staple: ${source}}}`,
    `{a: {${secret}, validation_context: {trusted_ca: &ca ${source}}}, b: {trusted_ca: *ca}}`,
  ];
  for (const text of texts) {
    assert.deepEqual(listFilesIn(text), [{ path, reloadedOn: undefined, hasResources: false }], text);
  }
  assert.equal(listFilesIn("dynamic_module_config: {name: a}")[0]?.path, `${Deno.cwd()}/liba.so`);
});

Deno.test("files that Envoy writes, and free-form fields, are not referenced files", () => {
  const found = listFilesIn(
    '{"@type": file_based.v3.FileBasedKeyValueStoreConfig, filename: /dns-cache}',
    "{perf_tracing_file_path: /trace, admin: {profile_path: /profile}, key_log: {path: /keys}}",
    '{node: {metadata: {filename: /a}}, json_format: {filename: "%REQ(X-FILE)%"}}',
  );
  assert.deepEqual(found, []);
});

Deno.test("a poll of 600 files reads the stat of each once, and of few at a time", async () => {
  await using dir = tempDir();
  const watch = new NamedFilesWatch({
    pollMs: 3_600_000,
    onWatchListChange() {},
    onFileChange() {},
    onFileCleared() {},
  });
  const { stat } = Deno;
  try {
    watch.follow(Array.from({ length: 600 }, (_, i) => ({ path: dir.write(`${i}.pem`, "one"), hasResources: false })));
    await watch.poll();
    const calls = { total: 0, running: 0, most: 0 };
    Deno.stat = (path) => {
      calls.total++;
      calls.most = Math.max(calls.most, ++calls.running);
      return stat(path).finally(() => calls.running--);
    };
    await watch.poll();
    assert.deepEqual(calls, { total: 600, running: 0, most: 4 });
  } finally {
    Deno.stat = stat;
    watch.close();
  }
});

Deno.test("only changes to referenced files that Envoy would not reload itself are reported", async () => {
  await using dir = tempDir();
  for (const name of ["body", "static.crt", "sds.crt"]) dir.write(name, "one");
  dir.write("sds.yaml", makeSdsYaml(dir));
  publishConfigMap(dir.at("map"), "one", { "lds.yaml": "{}", "cds.yaml": "{}" });
  const changed: string[] = [];
  let watching: readonly string[] = [];
  const watch = new NamedFilesWatch({
    pollMs: 500,
    onFileCleared() {},
    onWatchListChange: (paths) => watching = paths,
    onFileChange: (path) => changed.push(path.slice(dir.path.length + 1)),
  });
  watch.follow(listFilesIn(makeBootstrapYaml(dir)));
  try {
    await until("the files are watched", () => watching.length === 6);
    const expectChanges = async (...names: string[]) => {
      await until(`changes to ${names.join(", ")} are reported`, () => names.every((name) => changed.includes(name)));
      // Change a sentinel file. Once that is reported, any unexpected report for the earlier change has arrived too.
      replaceByRename(dir.at("body"), crypto.randomUUID());
      await until("the sentinel change is reported", () => changed.includes("body"));
      assert.deepEqual([...new Set(changed.filter((name) => name !== "body"))].sort(), [...names].sort());
      changed.length = 0;
    };
    replaceByRename(dir.at("static.crt"), "two");
    await expectChanges("static.crt");
    // Envoy itself reloads SDS files that are replaced by a rename, so the watch reports no change.
    replaceByRename(dir.at("sds.crt"), "two");
    replaceByRename(dir.at("sds.yaml"), `${makeSdsYaml(dir)}# two\n`);
    await expectChanges();
    // Envoy does not reload SDS files that are written in place, so the watch reports them.
    dir.write("sds.crt", "three");
    dir.write("sds.yaml", `${makeSdsYaml(dir)}# three\n`);
    await expectChanges("sds.crt", "sds.yaml");
    // An in-place write is reported even if the watcher sees it together with an earlier rename. The certificate comes
    // last, because any later rename in its directory would reload it.
    for (const [name, text] of [["sds.yaml", makeSdsYaml(dir)], ["sds.crt", ""]] as const) {
      replaceByRename(dir.at(name), `${text}# four\n`);
      dir.write(name, `${text}# five\n`);
    }
    await expectChanges("sds.crt", "sds.yaml");
    // Envoy does not reload a file that is deleted and recreated, as install(1) does.
    Deno.removeSync(dir.at("sds.crt"));
    dir.write("sds.crt", "six");
    await expectChanges("sds.crt");
    // An in-place write followed by a rename is not reported, because the rename makes Envoy reload.
    dir.write("sds.crt", "seven");
    replaceByRename(dir.at("sds.crt"), "eight");
    await expectChanges();
    // kubelet's symlink swap does not rename anything onto the path itself, so Envoy notices it only with
    // watched_directory.
    publishConfigMap(dir.at("map"), "two", { "lds.yaml": "{a: 1}", "cds.yaml": "{a: 1}" });
    await expectChanges("map/lds.yaml");
  } finally {
    watch.close();
  }
});

/** Watches the files of a bootstrap. `listChanged` returns the names of those with a change that was not cleared. */
function recordChanges(dir: TempDir, bootstrap: string) {
  const changed = new Set<string>();
  const watch = new NamedFilesWatch({
    onWatchListChange() {},
    onFileChange: (path) => changed.add(path),
    onFileCleared: (path) => changed.delete(path),
  });
  watch.follow(listFilesIn(bootstrap));
  const listChanged = async () => {
    flushInotifyEvents();
    await watch.poll();
    return [...changed].map((path) => path.slice(dir.path.length + 1));
  };
  return { listChanged, [Symbol.dispose]: () => watch.close() };
}

Deno.test("a change before the first read of a file is reported", async () => {
  await using dir = tempDir();
  using watch = recordChanges(dir, `filename: ${dir.write("cert", "one")}`);
  replaceByRename(dir.at("cert"), "two");
  assert.deepEqual(await watch.listChanged(), ["cert"]);
});

Deno.test("a file that a broken xDS file no longer names counts until it is removed", async () => {
  await using dir = tempDir();
  const lds = dir.write("lds.yaml", `resources: [{filename: ${dir.write("cert", "one")}}]`);
  using watch = recordChanges(dir, `lds_config: {path: ${lds}}`);
  await watch.listChanged();
  replaceByRename(lds, "resources: [");
  assert.deepEqual(await watch.listChanged(), []);
  replaceByRename(dir.at("cert"), "two");
  assert.deepEqual(await watch.listChanged(), ["cert"]);
  Deno.removeSync(dir.at("cert"));
  assert.deepEqual(await watch.listChanged(), []);
});

Deno.test("a rename in a separate watched_directory reloads the changes before it, and none after it", async () => {
  await using dir = tempDir();
  const trigger = dir.write("watched/trigger", "");
  const body = `{filename: ${dir.write("body", "one")}, watched_directory: {path: ${dir.at("watched")}}}`;
  using watch = recordChanges(dir, `direct_response: {body: ${body}}`);
  await watch.listChanged();
  dir.write("body", "two");
  replaceByRename(trigger, "");
  assert.deepEqual(await watch.listChanged(), []);
  replaceByRename(trigger, "");
  dir.write("body", "three");
  assert.deepEqual(await watch.listChanged(), ["body"]);
  replaceByRename(trigger, "");
  assert.deepEqual(await watch.listChanged(), []);
});
