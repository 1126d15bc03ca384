import { parseBootstrap } from "../../adapters/envoy/bootstrap.ts";
import { parseBootstrapYaml } from "../../adapters/envoy/bootstrap_yaml.ts";
import { asJsonObject } from "../../base/proto_json.ts";

export interface BootstrapTexts {
  /** The bootstrap file given with `--config-path`. */
  readonly file?: { readonly path: string; readonly text: string };
  readonly configYaml?: string;
}

/**
 * Returns a replacement for `--config-yaml` that adds an admin address which epochd can query. Returns undefined if the
 * bootstrap already has one or cannot be parsed.
 *
 * A launcher may request port 0 and read the port from `--admin-address-path`. In that case all epochs use one free
 * port. Otherwise the admin listens on `socketPath`.
 */
export function buildConfigYamlWithAdminAddress(
  { file, configYaml }: BootstrapTexts,
  socketPath: string,
): string | undefined {
  const bootstrap = parseBootstrap(file?.text ?? "{}", file?.path ?? "", configYaml);
  if (bootstrap.kind !== "parsed" || bootstrap.admin.kind === "found") return undefined;
  const { anyPortOf } = bootstrap.admin;
  const address = anyPortOf === undefined
    ? { pipe: { path: socketPath, mode: 0o600 } }
    : { socket_address: { address: anyPortOf, port_value: findFreePort(anyPortOf) } };
  const extra = parseBootstrapYaml(configYaml ?? "");
  const tree = extra.kind === "read" ? asJsonObject(extra.value) : undefined;
  // JSON is valid YAML, and its quoted strings cannot be misread as other types.
  return JSON.stringify({ ...tree, admin: { ...asJsonObject(tree?.admin), address } });
}

function findFreePort(hostname: string): number {
  using listener = Deno.listen({ hostname, port: 0 });
  return listener.addr.port;
}
