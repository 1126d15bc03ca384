/**
 * The schema of epochd.yaml: the services, and the supervisor-wide sections `api`, `metrics`, `upgrade` and `log`.
 * Rules that involve several settings are in ../rules.
 *
 * @module
 */

import * as z from "zod/mini";
import { defaultApiSocket } from "../api_socket.ts";
import { defineField, describeFields, type FieldDescription, type Lifecycle } from "../../settings/field.ts";
import { boolean, clientRole, listenAddress, oneOf, path } from "../../settings/scalars.ts";
import { serviceFieldDescriptions, serviceSchema } from "../../settings/service_schema.ts";

const staticReason = "the API listeners are created at startup";

export const apiFields = {
  socket: defineField(z.prefault(path(), defaultApiSocket), {
    description:
      "Path of the API's unix socket. A user who cannot write to /run/epochd gets /tmp/epochd-UID/api.sock. All commands also read it from EPOCHD_API_SOCKET",
    group: "API",
    lifecycle: "static",
    staticReason,
    placeholder: "FILE",
    flag: "api-socket",
  }),
  optional: defineField(z.prefault(boolean(), false), {
    description: "Start without the API if its socket cannot be created, instead of exiting",
    group: "API",
    lifecycle: "static",
    staticReason: "the API socket is created at startup",
    flag: "api-optional",
  }),
  listen: defineField(z.optional(listenAddress()), {
    description:
      "TCP address on which the API also listens. Requires client certificates or API keys, and TLS unless the address is loopback",
    group: "API",
    lifecycle: "static",
    staticReason,
    placeholder: "ADDRESS",
    flag: "api-listen",
    defaultText: "none",
  }),
  tls_cert: defineField(z.optional(path()), {
    description: "PEM certificate chain for --api-listen. Reloaded when the file changes",
    group: "API",
    lifecycle: "static",
    staticReason,
    placeholder: "FILE",
    flag: "api-tls-cert",
    defaultText: "none",
  }),
  tls_key: defineField(z.optional(path()), {
    description: "PEM private key for --api-tls-cert. Reloaded when the file changes",
    group: "API",
    lifecycle: "static",
    staticReason,
    placeholder: "FILE",
    flag: "api-tls-key",
    defaultText: "none",
  }),
  client_ca: defineField(z.optional(path()), {
    description:
      "PEM CA bundle for verifying client certificates. If set, clients must present a certificate. Reloaded when the file changes",
    group: "API",
    lifecycle: "static",
    staticReason,
    placeholder: "FILE",
    flag: "api-client-ca",
    defaultText: "none",
  }),
  client_roles: defineField(z.prefault(z.array(clientRole(), { error: "expected a list" }), []), {
    description:
      "Grants a role (read, operate or admin) to client certificates with this subject or subject alternative name",
    group: "API",
    lifecycle: "dynamic",
    placeholder: "ROLE:NAME",
    flag: "api-client-role",
  }),
  keys_file: defineField(z.optional(path()), {
    description: "File of API key hashes, as written by `epochd key create`. Reloaded when the file changes",
    group: "API",
    lifecycle: "static",
    staticReason,
    placeholder: "FILE",
    flag: "api-keys-file",
    defaultText: "none",
  }),
  persist: defineField(z.prefault(boolean(), true), {
    description: "Write configuration changes made through the API back to epochd.yaml",
    group: "API",
    lifecycle: "dynamic",
    flag: "api-persist",
  }),
} as const;

export const metricsFields = {
  listen: defineField(z.optional(listenAddress()), {
    description:
      "TCP address that serves only the metrics of epochd and Envoy, over plain HTTP and without authentication",
    group: "Logging and metrics",
    lifecycle: "static",
    staticReason: "the metrics listener is created at startup",
    placeholder: "ADDRESS",
    flag: "metrics-listen",
    defaultText: "none",
  }),
} as const;

export const upgradeFields = {
  public_keys: defineField(z.prefault(z.array(path(), { error: "expected a list of keys" }), []), {
    description:
      "Minisign public key, as base64 or a file path. If set, `epochd upgrade` starts a new epochd only if one of these keys signed it",
    group: "API",
    lifecycle: "static",
    staticReason: "the keys that authorise an upgrade are fixed at startup",
    placeholder: "KEY",
    flag: "upgrade-public-key",
    defaultText: "none",
  }),
} as const;

export const logFields = {
  file: defineField(z.optional(path()), {
    description:
      "File to which epochd appends its own log; reopened on SIGUSR1. Envoy's log and fatal errors still go to stderr",
    group: "Logging and metrics",
    lifecycle: "static",
    staticReason: "the log file is opened at startup",
    placeholder: "FILE",
    flag: "log-file",
    defaultText: "stderr",
  }),
  format: defineField(z.prefault(oneOf("auto", "text", "json"), "auto"), {
    description: "Format of epochd's own log. auto selects text on a terminal and json otherwise",
    group: "Logging and metrics",
    lifecycle: "dynamic",
    placeholder: "FORMAT",
    flag: "log-format",
  }),
  level: defineField(z.prefault(oneOf("debug", "info", "warn", "error"), "info"), {
    description: "Minimum severity of the messages in epochd's own log",
    group: "Logging and metrics",
    lifecycle: "dynamic",
    placeholder: "LEVEL",
    flag: "log-level",
  }),
} as const;

/** The settings of each section of epochd.yaml other than `services`. */
export const sectionFields = {
  api: describeFields(apiFields),
  metrics: describeFields(metricsFields),
  upgrade: describeFields(upgradeFields),
  log: describeFields(logFields),
} as const;
export type SectionName = keyof typeof sectionFields;
export const sectionNames = Object.keys(sectionFields) as readonly SectionName[];

const notMappingError = { error: "expected a mapping of settings" };

export const configSchema = z.strictObject({
  services: z.record(z.string(), serviceSchema, { error: "expected a mapping from service names to their settings" }),
  api: z.prefault(z.strictObject(apiFields, notMappingError), {}),
  metrics: z.prefault(z.strictObject(metricsFields, notMappingError), {}),
  upgrade: z.prefault(z.strictObject(upgradeFields, notMappingError), {}),
  log: z.prefault(z.strictObject(logFields, notMappingError), {}),
});
export type ConfigFields = z.output<typeof configSchema>;

export interface FieldRow {
  /** The setting's path in epochd.yaml, such as `services.NAME.drain_time`. */
  readonly field: string;
  readonly flag: string;
  readonly lifecycle: Lifecycle;
  readonly default: string;
  readonly description: string;
}

/** Returns one row per setting, for the reference table of epochd.yaml. */
export function configFieldRows(): readonly FieldRow[] {
  return [
    ...serviceFieldDescriptions.map((field) => toFieldRow("services.NAME", field)),
    ...sectionNames.flatMap((section) => sectionFields[section].map((field) => toFieldRow(section, field))),
  ];
}

function toFieldRow(
  section: string,
  { key, flag, lifecycle, required, description, ...field }: FieldDescription,
): FieldRow {
  const value = field.default ?? field.defaultText ?? (required ? "required" : "");
  return { field: `${section}.${key}`, flag: `--${flag}`, lifecycle, default: String(value), description };
}
