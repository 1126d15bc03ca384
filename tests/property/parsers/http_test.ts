/**
 * Fuzzes the parsers of untrusted network input. Any bytes, split in any way, must produce a result or a clean
 * rejection.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { HttpConnection } from "../../../lib/adapters/http/http_client.ts";
import { readBodyTextWithSizeLimit } from "../../../lib/base/limited_read.ts";
import { readBody } from "../../../lib/adapters/http/http_body.ts";
import { findEndOfHeaders, normalizeTarget, parseRequestHead } from "../../../lib/http/request_head.ts";
import { readCertificateNames } from "../../../lib/api/auth/certificate.ts";
import { parseKeysFile } from "../../../lib/api/auth/keys.ts";
import { fastCheckParameters, property } from "../check.ts";

const encoder = new TextEncoder();
const anyBytes = fc.uint8Array({ maxLength: 400 });
const hostile = fc.constantFrom(
  ...[
    "GET",
    "PUT",
    "get",
    "/",
    "/v1/services/a/binary",
    "/../",
    "%2e%2e",
    "%",
    "#",
    "\\",
    "?",
    "//",
    " ",
    "\t",
    "\r\n",
    "\n",
    "\r",
  ],
  ...["HTTP/1.1", "HTTP/1.0", "HTTP/2.0", "host: x", "content-length: 5", "content-length: -1", "content-length: 9e9"],
  ...["transfer-encoding: chunked", "transfer-encoding: gzip, chunked", "expect: 100-continue", ":", "\0", "\xff"],
);
const anyText = fc.array(fc.oneof(hostile, fc.string({ maxLength: 8 })), { maxLength: 12 }).map((parts) =>
  parts.join("")
);
const anyRequestLine = fc.tuple(fc.constantFrom("GET", "PUT", "BREW"), anyText).map(([method, path]) =>
  `${method} /${path} HTTP/1.1\r\n`
);
const anyHead = fc.oneof(
  anyBytes,
  fc.tuple(fc.oneof(anyRequestLine, anyText), fc.array(anyText, { maxLength: 4 })).map(([line, lines]) =>
    encoder.encode(`${line}${lines.join("\r\n")}\r\n\r\n`)
  ),
);

property(
  "any request head is parsed to a valid request or rejected with an error status",
  anyHead,
  { runs: 3_000 },
  (bytes) => {
    const end = findEndOfHeaders(bytes);
    assert.ok(end >= -1 && end <= bytes.length);
    const routedTargets: string[] = [];
    const head = parseRequestHead(bytes.subarray(0, Math.max(end, 0)), 10, (_, target) => {
      routedTargets.push(target);
      return target.startsWith("/v1/services/");
    });
    if ("status" in head) {
      assert.ok(head.status >= 400 && head.detail !== "");
      return;
    }
    assert.match(head.target, /^\/[\x21-\x7e]*$/);
    assert.deepEqual(routedTargets, [head.target], "size limits are chosen by the same target that is routed");
    assert.ok(Number.isSafeInteger(head.bodyBytes) && head.bodyBytes >= 0);
    assert.ok(
      !(head.isChunked && head.headers.has("content-length")),
      "chunked encoding together with content-length allows request smuggling",
    );
  },
);

property("normalising a request target is idempotent", anyText, { runs: 2_600 }, (text) => {
  const once = normalizeTarget(`/${text}`);
  fc.pre(once !== undefined);
  assert.equal(normalizeTarget(once), once);
  const [path] = once.split("?");
  assert.ok(!/\/\.{1,2}(\/|$)/.test(path!) && !/%(2e|41|61|7e)/i.test(path!), once);
  assert.equal(new URL(`http://epochd${once}`).pathname, path, "the URL parser must see the same path");
});

/**
 * Reads a body from `bytes`, delivered in pieces of the sizes in `cuts`. Returns its text and whether it was truncated.
 */
async function readSplitBody(bytes: Uint8Array, cuts: readonly number[], bodyBytes: number, isChunked: boolean) {
  const pieces: Uint8Array[] = [];
  let at = 0;
  for (const cut of cuts) {
    pieces.push(bytes.subarray(at, at + cut));
    at += cut;
  }
  pieces.push(bytes.subarray(at));
  // A read from a connection never returns zero bytes.
  const [first = new Uint8Array(0), ...rest] = pieces.filter(({ length }) => length > 0).map((piece) => piece.slice());
  let text = "";
  try {
    for await (const piece of readBody({ bodyBytes, isChunked }, first, () => Promise.resolve(rest.shift()))) {
      assert.ok(piece.length > 0, "an empty piece would be mistaken for the end of the body");
      text += String.fromCharCode(...piece);
    }
    return { text };
  } catch (error) {
    assert.match(String(error), /chunk|connection ended/);
    return { text, broken: true };
  }
}

const anyChunked = fc.oneof(
  anyBytes,
  fc.array(
    fc.oneof(
      fc.string({ maxLength: 20 }).map((text) => `${encoder.encode(text).length.toString(16)}\r\n${text}\r\n`),
      fc.constantFrom(
        "0\r\n\r\n",
        "0\r\n",
        "\r\n",
        "5;a=b\r\n",
        "ffffffff\r\n",
        "-1\r\n",
        "1 \r\n",
        "0x1\r\na\r\n",
        "a: b\r\n",
        "\n",
      ),
    ),
    { maxLength: 8 },
  ).map((parts) => encoder.encode(parts.join(""))),
);
const anyResponse = fc.tuple(
  fc.constantFrom("HTTP/1.1 200 OK", "HTTP/1.0 200", "HTTP/1.1 999 x", "HTTP/2 200", "GET / HTTP/1.1", ""),
  fc.constantFrom("transfer-encoding: chunked\r\n", "content-length: 5\r\n", "content-length: -1\r\n", ":\r\n", ""),
  fc.oneof(anyChunked, anyBytes),
).map(([line, header, body]) => new Uint8Array([...encoder.encode(`${line}\r\n${header}\r\n`), ...body]));

Deno.test("the HTTP client turns any bytes into a response or a deliberate error", async () => {
  await fc.assert(
    fc.asyncProperty(fc.oneof(anyResponse, anyBytes), async (bytes) => {
      let unread: Uint8Array = bytes;
      const connection = new HttpConnection({
        read(buffer) {
          const part = unread.subarray(0, 16);
          buffer.set(part);
          unread = unread.subarray(part.length);
          return Promise.resolve(part.length || null);
        },
        write: ({ length }) => Promise.resolve(length),
        closeWrite: () => Promise.resolve(),
        close() {},
      }, "localhost");
      try {
        await readBodyTextWithSizeLimit((await connection.send({ method: "GET", target: "/" })).body, bytes.length);
      } catch (error) {
        assert.doesNotMatch(String(error), /RangeError|TypeError|larger than/);
      }
    }),
    fastCheckParameters(2_000),
  );
});

const anyCuts = fc.array(fc.nat({ max: 30 }), { maxLength: 10 });

Deno.test("a request body is decoded the same however its bytes are split", async () => {
  await fc.assert(
    fc.asyncProperty(anyChunked, anyCuts, async (bytes, cuts) => {
      const whole = await readSplitBody(bytes, [], 0, true);
      assert.deepEqual(await readSplitBody(bytes, cuts, 0, true), whole);
      const length = Math.floor(bytes.length / 2);
      const { text } = await readSplitBody(bytes, cuts, length, false);
      assert.equal(text, String.fromCharCode(...bytes.subarray(0, length)));
    }),
    fastCheckParameters(1_500),
  );
});

property("parsing arbitrary bytes as a keys file or certificate never throws", anyBytes, { runs: 2_000 }, (bytes) => {
  readCertificateNames(bytes);
  const parsed = parseKeysFile(new TextDecoder().decode(bytes));
  assert.ok(parsed.kind === "parsed" || parsed.problem !== "");
});
