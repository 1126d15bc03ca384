import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { parseBootstrapYaml } from "../../../../lib/adapters/bootstrap/bootstrap_yaml.ts";

function parse(text: string): unknown {
  const read = parseBootstrapYaml(text);
  return read.kind === "read" ? read.value : read.problem;
}

// The expected values are those that Envoy 1.38.3 to 1.40.0 show for `node.metadata` in /config_dump.
Deno.test("YAML scalars have the values that Envoy gives them", () => {
  const cases: Record<string, unknown> = {
    ...{ no: false, N: false, Off: false, nO: "nO", Y: true, ON: true, "'no'": "no", '"false"': "false" },
    ...{ "0x1F": 31, "-0x10": -16, "017": 15, "0": 0, "+5": 5, "0o17": "0o17", "089": "089", "1_000": "1_000" },
    ...{ "1.5": "1.5", "1e3": "1e3", ".inf": ".inf", "0x100000000": "4294967296" },
    ...{ "99999999999999999999": "99999999999999999999", "~": null, Null: null, "": null },
    ...{ "!!str 12": 12, '!foo "no"': false, "! 12": "12", "!!str null": "null", "!foo": "", "!!binary aGk=": "aGk=" },
    "|\n  no": "no\n",
  };
  for (const [text, value] of Object.entries(cases)) deepStrictEqual(parse(`a: ${text}\n`), { a: value }, text);
});

Deno.test("YAML keys keep their text, the last duplicate wins, and << does not merge", () => {
  deepStrictEqual(parse("{0x10: a, yes: b, ~: c, d: 1, d: 2, <<: {e: 1}}"), {
    "0x10": "a",
    yes: "b",
    null: "c",
    d: 2,
    "<<": { e: 1 },
  });
});

Deno.test("a key tagged !ignore is dropped, but its anchors remain usable", () => {
  deepStrictEqual(parse("a: 1\n!ignore a: &x {b: on}\n!ignore [c]: 2\nd: *x\n---\ne: 1"), { a: 1, d: { b: true } });
});

Deno.test("a recursive alias is refused with its position", () => {
  strictEqual(parse("a: &x [*x]"), "unknown or recursive alias at line 1, column 9");
});

Deno.test("a byte order mark and CRLF line ends are not part of the values", () => {
  deepStrictEqual(parse("\uFEFFa: no\r\nb: c\r\n"), { a: false, b: "c" });
});
