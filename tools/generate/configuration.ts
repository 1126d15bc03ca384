/** docs/configuration.md. Owns its words; settings come from the schema, events from the catalogues. */
import type { FieldDescription } from "../../lib/settings/field.ts";
import { sectionFields, sectionNames } from "../../lib/config/fields/schema.ts";
import { serviceFieldDescriptions } from "../../lib/settings/service_schema.ts";
import { catalogue } from "../../lib/observe/log/catalogue.ts";
import { supervisorCatalogue } from "../../lib/observe/log/supervisor_catalogue.ts";
import type { FieldKind } from "../../lib/observe/log/row.ts";
import { table } from "./markdown.ts";

export function configurationDocument(): string {
  return `<!-- Made by tools/generate.ts from lib/config and lib/observe; edit those. -->

# Configuration

Every setting is a flag of \`epochd run\` and a field of epochd.yaml (\`--config FILE\`, which is no setting itself; it is watched unless \`--no-watch-epochd-yaml\` stands beside it). Each flag has a variable
of the environment: \`--drain-time 10s\` is \`EPOCHD_DRAIN_TIME=10s\`, \`--no-watch-config\` is \`EPOCHD_WATCH_CONFIG=false\`, \`--config\` is \`EPOCHD_CONFIG\`; a flag that may stand
several times has a line for each value. A flag wins over its variable, and a variable over the file. Flags and variables describe one service, called \`envoy\`; a file may describe several, each with its own base id, state directory and ready marker:

\`\`\`yaml
services:
  envoy:
    envoy_path: /usr/local/bin/envoy
    envoy_config: /etc/envoy/envoy.yaml
    drain_time: 10s
    parent_shutdown_time: 15s
api:
  socket: /run/epochd/api.sock
log:
  level: info
\`\`\`

The lifecycle of a setting says when a change takes effect: \`dynamic\` at once, \`hot-restart\` with the next epoch, \`static\` only when
epochd is started again.

A change by the API is written back into the file. With \`api.persist: false\` it is not, and lasts until epochd reads the file again: when the file
changes in any place, at \`epochd reload\`, SIGHUP and a new start. Then the file wins; \`epochd status\` shows where the two differ until then.

## services.NAME

${fields(serviceFieldDescriptions)}
${sectionNames.map((name) => `## ${name}\n\n${fields(sectionFields[name])}`).join("")}
## Log events

[operations.md](operations.md) says what each event means and what to do. With \`--log-format json\` each line is an object with \`time\`,
\`level\`, \`event\`, \`msg\`, \`service\` where the event belongs to one, and the fields below. Fields in milliseconds end in \`Ms\`.

${events()}`;
}

function fields(descriptions: readonly FieldDescription[]): string {
  const rows = descriptions.map((field) => [
    code(field.key),
    code(flagOf(field)),
    field.choices === undefined ? defaultOf(field) : `${defaultOf(field)} of ${field.choices.map(code).join(", ")}`,
    field.lifecycle,
    field.description,
  ]);
  return table(["field", "flag", "default", "lifecycle", "meaning"], rows);
}

function events(): string {
  const rows = Object.entries({ ...supervisorCatalogue, ...catalogue }).map(([event, row]) => [
    code(event),
    typeof row.level === "function" ? "depends" : row.level,
    Object.entries(row.fields).flatMap(([name, kind]) => inLine(name, kind)).map(code).join(", "),
  ]);
  return table(["event", "level", "fields"], rows.sort(([a], [b]) => a! < b! ? -1 : 1));
}

/** What becomes of a fact's field in a line of JSON. */
function inLine(name: string, kind: FieldKind): readonly string[] {
  if (kind === "exit") return ["exitCode", "exitSignal"];
  return kind === "refusal" ? ["refusal", "detail"] : [name];
}

function flagOf(field: FieldDescription): string {
  return field.form === "switch" ? `--${field.flag}` : `--${field.flag} ${field.placeholder ?? "VALUE"}`;
}

function defaultOf(field: FieldDescription): string {
  if (field.required) return "required";
  if (field.defaultText !== undefined) return field.defaultText;
  if (field.default === undefined) return "none";
  return typeof field.default === "boolean" ? (field.default ? "on" : "off") : `\`${field.default}\``;
}

function code(text: string): string {
  return `\`${text}\``;
}
