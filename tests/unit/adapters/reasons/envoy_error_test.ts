import { strictEqual } from "node:assert/strict";
import { extractEnvoyError } from "../../../../lib/adapters/reasons/envoy_error.ts";

Deno.test("Envoy's error output is reduced to the one line that gives the cause", () => {
  const start = "error initializing configuration '/state/x.yaml': ";
  strictEqual(
    extractEnvoyError(`${start}yaml-cpp: error at line 2, column 1: end of map flow not found\n`),
    "yaml-cpp: error at line 2, column 1: end of map flow not found",
  );
  strictEqual(extractEnvoyError(`noise before\n${start}no such\n  field:   'foo'\n`), "no such field: 'foo'");
  strictEqual(extractEnvoyError("error: invalid log level specified 'x'\n"), "invalid log level specified 'x'");
  strictEqual(extractEnvoyError(`${start}TLS error: Secret is wrong`), "TLS error: Secret is wrong");
  strictEqual(extractEnvoyError("just words"), "just words");
  strictEqual(extractEnvoyError(""), "");
  const dump = 'goo.gle/debugonly\nstatic_resources {\n  name: "main"\n}\n: Proto constraint validation failed ';
  const deep = "BootstrapValidationError.StaticResources: embedded message failed validation | " +
    "caused by BValidationError.Listeners[0]: embedded message failed validation | ";
  const failed = "Proto constraint validation failed:";
  const innermost = "caused by CValidationError.PortValue: value must be less than or equal to 65535";
  strictEqual(
    extractEnvoyError(`${start}${dump}(${deep}${innermost})\n`),
    `${failed} value must be less than or equal to 65535 (static_resources.listeners[0].port_value)`,
  );
  strictEqual(
    extractEnvoyError(`${start}${dump}(${deep}caused by field: "path_specifier", reason: is required)\n`),
    `${failed} field: "path_specifier", reason: is required (static_resources.listeners[0])`,
  );
  const strange = "one (thing | caused by another | caused by a third)";
  strictEqual(extractEnvoyError(start + strange), strange);
  strictEqual(extractEnvoyError(start + "x".repeat(5000)).length, 603);
});

Deno.test("the reason extracted from Envoy's error never includes bootstrap content, which may hold secrets", () => {
  const stderr =
    "error initializing configuration 'x.yaml': Unable to parse JSON as proto (INVALID_ARGUMENT: could not find " +
    'type "nope")): {"static_resources":{"secrets":[{"generic_secret":{"secret":{"inline_string":"hunter2"}}}]}}\n';
  strictEqual(
    extractEnvoyError(stderr),
    'could not find type "nope")',
  );
  strictEqual(extractEnvoyError('error: {"inline_string":"hunter2"}').includes("hunter2"), false);
});
