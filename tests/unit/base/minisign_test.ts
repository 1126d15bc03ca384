import { ok, strictEqual } from "node:assert/strict";
import { createHash } from "node:crypto";
import { findSignatureProblem, parsePublicKey, parseSignature } from "../../../lib/base/minisign.ts";
import { createSigner } from "../../support/minisign.ts";

// The keys and signatures below were made for this content by minisign 0.11 (Debian), with `minisign -G -W`, `minisign
// -S` and `minisign -S -l`.
const content = new TextEncoder().encode("an executable, so to speak\n");
const publicKey = "RWQl0i6zeJTMUH1/Juo3cotq6R2n/xJZKAuXGC74Wmb3x0PDNCpQVqpa";
const keyFile = `untrusted comment: minisign public key 50CC9478B32ED225\n${publicKey}\n`;
const otherKey = "RWRgwifrMYDpQIHxD5xUhjtP//vcUtbIbkexZJz6hAT28gJhMIPmgsvn";
const prehashed = `untrusted comment: signature from minisign secret key
RUQl0i6zeJTMUBWp6XwRFodlulBsIfhR7cSKhS6txjRPt0Etysdr3dvSRLJDhTfVcBHczV4LT5dRS0P5O0y2Hse7ngqZ2gEjVAs=
trusted comment: envoy 1.40.0 for nodes
nJ7rAC+UXWnKHGLN7uX+l/xEfWuTPQ8hjDpagPTtyQLALYpCpUUInWvwTtOv4rAIOMNEB4pyvrilxJQBWH5AAQ==
`;
const legacy = `untrusted comment: signature from minisign secret key
RWQl0i6zeJTMUPtV7oXMMuRBHHX4WqL9F/Yrqn6y3Y9jRM3ZWMKYnhAnzVs8HyvUtfgggpU22OkEmjhEkQOhKrGSVHezkySYeAw=
trusted comment: legacy
INQSkPzLsTg3P7HTLY+amaU8uIFpAlv3+5CSgQtX35figol8gj43BrHdRnuPzY8k+88Rx3qA0kTVZSJApkfnDw==
`;

async function findSignatureError(
  signature: string,
  keys: readonly string[],
  bytes = content,
  sizeBytes = bytes.length,
): Promise<string | undefined> {
  const parsed = parseSignature(signature);
  if (parsed === undefined) return "no signature";
  return await findSignatureProblem(parsed, keys.map((key) => parsePublicKey(key)!), {
    blake2b512: createHash("blake2b512").update(bytes).digest(),
    sizeBytes,
    readAll: () => Promise.resolve(bytes),
  });
}

Deno.test("prehashed and legacy signatures from minisign 0.11 verify with a base64 key or a key file", async () => {
  for (const signature of [prehashed, legacy]) {
    for (const key of [publicKey, keyFile]) {
      strictEqual(await findSignatureError(signature, [otherKey, key]), undefined);
    }
  }
  strictEqual(parsePublicKey(keyFile)?.id, "50CC9478B32ED225");
});

Deno.test("a signature is rejected for different content", async () => {
  const other = new TextEncoder().encode("an executable, so to speak!\n");
  for (const signature of [prehashed, legacy]) {
    strictEqual(await findSignatureError(signature, [publicKey], other), "does not match the content");
  }
});

Deno.test("a signature by another key is rejected with both key ids", async () => {
  strictEqual(
    await findSignatureError(prehashed, [otherKey]),
    "was made with key 50CC9478B32ED225, expected one of 40E98031EB27C260",
  );
});

Deno.test("a signature is rejected if its trusted comment was changed or taken from another signature", async () => {
  const changed = prehashed.replace("1.40.0", "1.41.0");
  strictEqual(await findSignatureError(changed, [publicKey]), "has a trusted comment that was not signed with it");
  const [first, second] = prehashed.split("\n");
  const [, , third, fourth] = legacy.split("\n");
  const mixed = [first, second, third, fourth, ""].join("\n");
  strictEqual(await findSignatureError(mixed, [publicKey]), "has a trusted comment that was not signed with it");
});

Deno.test("a signature is rejected if one of its characters is changed", async () => {
  const line = prehashed.split("\n")[1]!;
  for (const at of [20, 45, 70, 95]) {
    const swapped = line.slice(0, at) + (line[at] === "A" ? "B" : "A") + line.slice(at + 1);
    ok(
      await findSignatureError(prehashed.replace(line, swapped), [publicKey]) !== undefined,
      `changed at offset ${at}`,
    );
  }
});

Deno.test("malformed minisign keys and signatures are not parsed", () => {
  for (const text of ["", "RWQ", publicKey.slice(0, -4), `${publicKey}!`, `RUQ${publicKey.slice(3)}`, "a\nb\nc"]) {
    strictEqual(parsePublicKey(text), undefined, text);
  }
  const lines = prehashed.split("\n");
  const broken = [
    "",
    prehashed.slice(0, 80),
    lines.slice(1).join("\n"),
    `${prehashed}more\n`,
    prehashed.replace("RUQ", "RVQ"),
    prehashed.replace("trusted comment: envoy", "comment: envoy"),
    "\0".repeat(1000),
  ];
  for (const text of broken) strictEqual(parseSignature(text), undefined, text);
});

Deno.test("signatures from the test suite's own signer verify", async () => {
  const mine = createSigner();
  for (const legacy of [false, true]) {
    strictEqual(await findSignatureError(mine.sign(content, { legacy }), [mine.publicKey]), undefined);
  }
});

Deno.test("content that is too large to read into memory needs a prehashed signature", async () => {
  const large = 300_000_000;
  strictEqual(await findSignatureError(prehashed, [publicKey], content, large), undefined);
  ok(
    (await findSignatureError(legacy, [publicKey], content, large))?.startsWith(
      "is a legacy signature, which is supported only up to 268435456 bytes, but the file has 300000000",
    ),
  );
});
