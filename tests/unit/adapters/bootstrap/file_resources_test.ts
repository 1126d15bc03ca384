import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { inlineFileResources } from "../../../../lib/adapters/bootstrap/file_resources.ts";
import { tempDir } from "../../../support/tempdir.ts";

const pathConfigSource = (path: string) => ({ path_config_source: { path } });
// deno-lint-ignore no-explicit-any
type Json = any;

function inlineResources(bootstrap: Json): Json {
  const found = inlineFileResources(JSON.stringify(bootstrap));
  strictEqual(found.kind, "inlined");
  return found.kind === "inlined" && found.bootstrap;
}

Deno.test("file-based xDS resources are inlined into the bootstrap, and a static resource with the same name wins", async () => {
  await using dir = tempDir();
  const writeResourceFile = (name: string, ...resources: Json[]) => dir.write(name, JSON.stringify({ resources }));
  const rds = writeResourceFile("rds.yaml", { "@type": "R", name: "r", virtual_hosts: [] }, { name: "other" });
  const sds = writeResourceFile("sds.json", {
    name: "s",
    tls_certificate: { watched_directory: { path: "/" }, private_key: 1 },
  });
  const lds = writeResourceFile("lds.yaml", {
    "@type": "L",
    name: "a",
    rds: { route_config_name: "r", config_source: pathConfigSource(rds) },
  });
  const cds = writeResourceFile("cds.yaml", { "@type": "C", name: "c", x: 1 }, {
    resource: { name: "d", sdsConfig: pathConfigSource(sds) },
  });
  const { static_resources } = inlineResources({
    static_resources: { clusters: [{ name: "c", x: 2 }] },
    dynamicResources: { ldsConfig: pathConfigSource(lds), cds_config: pathConfigSource(cds) },
  });
  deepStrictEqual(static_resources, {
    listeners: [{ name: "a", route_config: { name: "r", virtual_hosts: [], validate_clusters: false } }],
    clusters: [{ name: "c", x: 2 }, { name: `d of ${sds}` }],
    secrets: [{ name: `d of ${sds}`, tls_certificate: { private_key: 1 } }],
  });
});

Deno.test("inlined routes skip cluster validation, and nothing is inlined without readable resource files", async () => {
  await using dir = tempDir();
  const lds = dir.write("lds.yaml", JSON.stringify({ resources: [{ name: "a", route_config: { name: "r" } }] }));
  const { static_resources } = inlineResources({
    dynamic_resources: { lds_config: pathConfigSource(lds), cds_config: { ads: {} } },
  });
  deepStrictEqual(static_resources.listeners, [{ name: "a", route_config: { name: "r", validate_clusters: false } }]);
  strictEqual(inlineFileResources(JSON.stringify({ dynamic_resources: { lds_config: { ads: {} } } })).kind, "none");
  strictEqual(
    inlineFileResources(JSON.stringify({ dynamic_resources: { lds_config: pathConfigSource(dir.at("gone.yaml")) } }))
      .kind,
    "none",
  );
  strictEqual(inlineFileResources("- path_config_source").kind, "none");
});

Deno.test("an xDS resource file with invalid YAML is reported with its path and the parse error", async () => {
  await using dir = tempDir();
  const path = dir.write("lds.yaml", "a: [");
  const found = inlineFileResources(JSON.stringify({ dynamic_resources: { lds_config: pathConfigSource(path) } }));
  strictEqual(found.kind, "unreadable");
  if (found.kind !== "unreadable") return;
  strictEqual(found.path, path);
  match(found.problem, /line 1/);
});
