/**
 * Checks that error messages about a bootstrap are masked: no value from it appears, even in part, and other text is
 * kept.
 *
 * @module
 */

import assert from "node:assert/strict";
import fc from "fast-check";
import { createSecretMasker, maskValues } from "../../../lib/adapters/reasons/mask.ts";
import { property } from "../check.ts";

const secret = fc.string({
  unit: fc.constantFrom(..."abcdefXYZ0189+/=-_%(){}'\"\\\n\t é"),
  minLength: 8,
  maxLength: 60,
})
  .filter((text) => text.trim().length >= 8);
/** Text that cannot occur in a generated secret, because each word has a letter outside the secrets' alphabet. */
const words = fc.array(fc.constantFrom("unknown", "invalid", "route", "milk"), { maxLength: 6 }).map((all) =>
  all.join(" ")
);

const errorMessage = fc.record({
  secret,
  before: words,
  after: words,
  from: fc.nat(50),
  length: fc.integer({ min: 6, max: 60 }),
});

property(
  "masking hides every six-character fragment of a quoted value",
  errorMessage,
  { runs: 400 },
  (given) => {
    const line = given.secret.replace(/\s+/g, " ").trim();
    const part = line.slice(given.from % Math.max(1, line.length - 6)).slice(0, given.length);
    const shown = maskValues(`${given.before} '${part}' ${given.after}`, [given.secret]);
    for (let at = 0; at + 6 <= part.length; at++) {
      assert.ok(!shown.includes(part.slice(at, at + 6)), `${JSON.stringify(part)} is visible in ${shown}`);
    }
    assert.ok(shown.startsWith(given.before) && shown.endsWith(given.after), shown);
  },
);

property(
  "masking leaves text without secret values unchanged",
  fc.tuple(words, secret),
  { runs: 200 },
  ([text, value]) => {
    assert.equal(maskValues(text, [value]), text);
  },
);

const bootstrap = fc.record({
  key: secret,
  deep: fc.array(fc.record({ value: secret }), { maxLength: 3 }),
  name: fc.constant("edge"),
});

property("masking hides a bootstrap's values but keeps its names", bootstrap, { runs: 100 }, (tree) => {
  const mask = createSecretMasker([JSON.stringify(tree)]);
  for (const value of [tree.key, ...tree.deep.map((one) => one.value)]) {
    const line = value.replace(/\s+/g, " ").trim();
    assert.equal(mask(`edge: '${line}'`).includes(line), false);
    assert.ok(mask(`edge: '${line}'`).startsWith("edge: "));
  }
});
