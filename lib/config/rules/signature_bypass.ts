/**
 * Stops API clients from bypassing binary signatures. Otherwise a stolen API key could disable the check or run
 * unsigned code. Changes through epochd.yaml and flags are trusted, because they require access to the host.
 *
 * @module
 */

import type { StaticField } from "./change.ts";
import type { ConfigDiff } from "./lifecycle.ts";
import type { SerializedConfig } from "../fields/serialize.ts";

/**
 * The settings that determine which code runs. A bootstrap can contain Lua, and `envoy_args` can carry a bootstrap in
 * `--config-yaml`.
 */
const CODE_SETTINGS: ReadonlySet<string> = new Set(["binary_public_keys", "envoy_path", "envoy_args", "envoy_config"]);

/**
 * Returns the parts of a configuration change that could bypass signature checks. Returns an empty list if no service
 * requires signatures.
 */
export function findSignatureBypasses(
  running: SerializedConfig,
  { changes, added, removed }: ConfigDiff,
): readonly StaticField[] {
  const signed = Object.entries(running.services).flatMap(([name, { binary_public_keys: keys }]) =>
    Array.isArray(keys) && keys.length > 0 ? [name] : []
  );
  if (signed.length === 0) return [];
  const reasons = {
    why: `binary_public_keys of ${signed.join(", ")} requires signatures, and the API must not bypass them`,
    remedy: "change it in epochd.yaml, then SIGHUP or `epochd reload`",
  };
  return [
    ...changes.filter(({ field, service }) => service !== undefined && CODE_SETTINGS.has(field.split(".").at(-1)!))
      .map(({ field, running, asked }) => ({
        field,
        ...(running === undefined ? {} : { running }),
        ...(asked === undefined ? {} : { asked }),
        ...reasons,
      })),
    ...added.map((name) => ({ field: `services.${name}`, asked: "a new service", ...reasons })),
    ...removed.filter((name) => signed.includes(name))
      .map((name) => ({ field: `services.${name}`, running: "present", asked: "removed", ...reasons })),
  ];
}
