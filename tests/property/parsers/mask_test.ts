// What a refusal says of a bootstrap: no value of it, whole or in part, and all that is not one.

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
/** Words that no secret of these letters holds. */
const words = fc.array(fc.constantFrom("unknown", "invalid", "route", "milk"), { maxLength: 6 }).map((all) =>
  all.join(" ")
);

const said = fc.record({
  secret,
  before: words,
  after: words,
  from: fc.nat(50),
  length: fc.integer({ min: 6, max: 60 }),
});

property(
  "mask + no part of a value of six characters is left, between quotes as Envoy prints it",
  said,
  { runs: 400 },
  (given) => {
    const line = given.secret.replace(/\s+/g, " ").trim();
    const part = line.slice(given.from % Math.max(1, line.length - 6)).slice(0, given.length);
    const shown = maskValues(`${given.before} '${part}' ${given.after}`, [given.secret]);
    for (let at = 0; at + 6 <= part.length; at++) {
      assert.ok(!shown.includes(part.slice(at, at + 6)), `${JSON.stringify(part)} shows in ${shown}`);
    }
    assert.ok(shown.startsWith(given.before) && shown.endsWith(given.after), shown);
  },
);

property(
  "mask + without a value in it a text stays as it is",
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

property("mask + of a bootstrap each value is hidden and each name stays", bootstrap, { runs: 100 }, (tree) => {
  const mask = createSecretMasker([JSON.stringify(tree)]);
  for (const value of [tree.key, ...tree.deep.map((one) => one.value)]) {
    const line = value.replace(/\s+/g, " ").trim();
    assert.equal(mask(`edge: '${line}'`).includes(line), false);
    assert.ok(mask(`edge: '${line}'`).startsWith("edge: "));
  }
});
