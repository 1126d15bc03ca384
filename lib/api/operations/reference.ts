import { version } from "../../base/version.ts";
import { configFieldRows } from "../../config/fields/schema.ts";
import { type Operation, operations } from "./operations.ts";

/** Renders the API reference from the table of operations, as one HTML page without scripts or external resources. */
export function renderReferencePage(): string {
  const rows = operations.map(renderOperation).join("\n");
  const fields = configFieldRows().map((row) =>
    `<tr><td><code>${escapeHtml(row.field)}</code></td><td>${escapeHtml(row.lifecycle)}</td><td><code>${
      escapeHtml(row.default)
    }</code></td><td>${escapeHtml(row.description)}</td></tr>`
  ).join("\n");
  return `<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width"><title>epochd ${
    escapeHtml(version)
  }: API</title>
<style>
body{font:15px/1.5 system-ui,sans-serif;margin:2rem auto;max-width:70rem;padding:0 1rem;color:#1a1a1a;background:#fff}
@media(prefers-color-scheme:dark){body{color:#ddd;background:#161616}th,td,section{border-color:#333!important}}
code,pre{font:13px/1.4 ui-monospace,monospace}h2{font-size:1rem;margin:0}section{border-top:1px solid #ddd;padding:.8rem 0}
table{border-collapse:collapse;width:100%}th,td{text-align:left;vertical-align:top;padding:.2rem .8rem .2rem 0;border-top:1px solid #eee}
.m{display:inline-block;min-width:4rem;font-weight:600}.r{float:right;opacity:.7}
</style></head><body>
<h1>epochd ${escapeHtml(version)}: API</h1>
<p>The unix socket needs no authentication. Over TCP, use a key (<code>Authorization: Bearer ...</code>, from <code>epochd key create</code>) or a
client certificate. The role that an operation requires is shown on its right. Machine-readable: <a href="openapi.json">openapi.json</a>,
<a href="v1/config/schema">the schema of epochd.yaml</a>.</p>
${rows}
<h1>Configuration</h1>
<table><tr><th>field</th><th>takes effect</th><th>default</th><th></th></tr>
${fields}
</table>
</body></html>
`;
}

function renderOperation(
  { method, path, summary, role, query = {}, headers = [], body, stream, responses }: Operation,
): string {
  const parameters = [
    ...Object.entries(query).map(([name, parameter]) =>
      "choices" in parameter
        ? [`?${name}=${parameter.choices.join("|")}`, `${parameter.description} (default ${parameter.default})`]
        : [`?${name}=`, `${parameter.description} (${parameter.expected})`]
    ),
    ...headers.map((name) => [name, "header"]),
    ...(body === undefined ? [] : [["body", `${body.schema}: ${body.types.join(" or ")}`]]),
    ...(stream === undefined ? [] : [["body", `${stream.type}, of any length`]]),
    ...Object.entries(responses).map(([status, { description }]) => [status, description]),
  ];
  const table = parameters.map(([name, text]) =>
    `<tr><td><code>${escapeHtml(name!)}</code></td><td>${escapeHtml(text!)}</td></tr>`
  );
  return `<section><span class="r">${escapeHtml(role)}</span><h2><span class="m">${method}</span><code>${
    escapeHtml(path)
  }</code></h2><p>${escapeHtml(summary)}</p><table>${table.join("")}</table></section>`;
}

function escapeHtml(text: string): string {
  return text.replaceAll("&", "&amp;").replaceAll("<", "&lt;").replaceAll(">", "&gt;").replaceAll('"', "&quot;");
}
