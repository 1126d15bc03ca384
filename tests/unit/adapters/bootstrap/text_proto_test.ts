import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { parsePrintedMessage } from "../../../../lib/adapters/bootstrap/text_proto.ts";

Deno.test("a printed message becomes a tree with lists, empty messages and the type of an Any", () => {
  const text = `a {
  constructor: 0
  on: true
  state: STATE_BOUND
  wrapper {
  }
}
a {
  typed_config {
    [type.googleapis.com/x.Y] {
      n: -1
      n: 18446744073709551615
      n: 3
    }
  }
}
`;
  deepStrictEqual(parsePrintedMessage(text), {
    a: [
      { constructor: 0, on: true, state: "STATE_BOUND", wrapper: {} } as unknown,
      { typed_config: { "@type": "type.googleapis.com/x.Y", n: [-1, "18446744073709551615", 3] } },
    ],
  });
});

Deno.test("printed strings are unescaped, and may look like syntax", () => {
  const lines = [String.raw`a: "\303\251\n\"x\'\\101"`, 'b: "é\u2028 {"', 'c: "1"', String.raw`buf_value: "\377lo"`];
  deepStrictEqual(parsePrintedMessage(lines.join("\n")), {
    a: "é\n\"x'\\101",
    b: "é\u2028 {",
    c: "1",
    buf_value: "/2xv",
  });
});

Deno.test("a truncated or malformed message is not parsed", () => {
  for (const text of ["a {\n", "}\n", "}\na {\n", "a { b: 1 }\n", "[warning] something\n"]) {
    strictEqual(parsePrintedMessage(text), undefined, text);
  }
});
