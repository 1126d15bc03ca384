/**
 * Checks the invariants of epochd's configuration under random sequences of API patches, file reloads and rollbacks.
 *
 * @module
 */
import { fastCheckParameters } from "./check.ts";
import assert from "node:assert/strict";
import fc from "fast-check";
import { parseConfigYaml } from "../../lib/config/file/file.ts";
import { diffConfigs, isUnchanged } from "../../lib/config/rules/lifecycle.ts";
import { mergePatch } from "../../lib/config/file/merge_patch.ts";
import type { Sections } from "../../lib/config/load.ts";
import { configSchema } from "../../lib/config/fields/schema.ts";
import { serializeConfig } from "../../lib/config/fields/serialize.ts";
import { type ConfigFixture, createConfigFixture } from "../unit/runtime/config_fixture.ts";

const duration = fc.constantFrom("0s", "1s", "4s", "9s", "90s", "soon", null);
const fields = fc.record({
  watchdog: duration,
  drain_time: duration,
  live_timeout: duration,
  retry_limit: fc.constantFrom<unknown>(0, 7, 101, null),
  envoy_args: fc.constantFrom<unknown>([], ["--log-level", "debug"], ["--base-id", "7"], null),
  base_id: fc.constantFrom<unknown>(1, 2, 5),
  on_crash: fc.constantFrom<unknown>("exit", "restart", "no: such # thing", null),
}, { requiredKeys: [] });
const patch = fc.record({
  services: fc.record({ edge: fields, core: fc.oneof(fields, fc.constant(null)) }, { requiredKeys: [] }),
  log: fc.record({ level: fc.constantFrom("debug", "info", "loud", null) }, { requiredKeys: [] }),
}, { requiredKeys: [] });
const step = fc.oneof(
  { weight: 6, arbitrary: fc.record({ kind: fc.constant("patch" as const), patch, persist: fc.boolean() }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("reload" as const) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("rollback" as const), back: fc.nat({ max: 4 }) }) },
  {
    weight: 1,
    arbitrary: fc.record({ kind: fc.constant("foreign edit" as const), text: fc.constantFrom("# theirs\n", "x: [") }),
  },
);
type Step = typeof step extends fc.Arbitrary<infer T> ? T : never;

async function applyConfigAction({ configuration, path, revisions, rollback }: ConfigFixture, action: Step) {
  const options = { who: "unix socket" } as const;
  switch (action.kind) {
    case "patch":
      return await configuration.edit(
        (document) => ({ kind: "asked", sections: mergePatch(document, action.patch) as Sections }),
        { ...options, source: "patch", persist: action.persist },
      );
    case "reload":
      return await configuration.rereadFileAndRestartAllServices({ ...options, source: "reload" });
    case "rollback": {
      const id = (await revisions.list())[action.back]?.id ?? 999;
      return await rollback.run({ ...options, to: String(id) });
    }
    case "foreign edit":
      Deno.writeTextFileSync(path, action.text + Deno.readTextFileSync(path));
      return undefined;
  }
}

Deno.test("a configuration change is applied atomically, and the persisted file matches it", async () => {
  await fc.assert(
    fc.asyncProperty(fc.array(step, { maxLength: 12 }), async (steps) => {
      await using fixture = await createConfigFixture();
      const { configuration, runningServices } = fixture;
      let hasExternalEdit = false;
      for (const action of steps) {
        const before = {
          digest: configuration.digest,
          text: fixture.readYaml(),
          written: configuration.running.written,
        };
        const entries = (await fixture.revisions.list()).length;
        runningServices.calls.length = 0;
        const outcome = await applyConfigAction(fixture, action);
        fixture.epochs.finish();
        hasExternalEdit = action.kind === "foreign edit" ||
          (hasExternalEdit && !(action.kind === "reload" && outcome?.kind === "done"));
        if (outcome === undefined) continue;
        const { written } = configuration.running;
        const touched = runningServices.calls.filter((text) => !text.startsWith("preflight"));
        if (outcome.kind === "refused") {
          assert.equal(configuration.digest, before.digest, "a refused change altered the configuration");
          assert.equal(fixture.readYaml(), before.text, "a refused change altered the file");
          assert.deepEqual(touched, [], "a refused change affected a service");
          continue;
        }
        assert.equal(outcome.digest, configuration.digest);
        const diff = diffConfigs(before.written, written);
        assert.deepEqual(diff.changes.filter(({ lifecycle }) => lifecycle === "static"), []);
        const again = configSchema.parse(written);
        assert.deepEqual(serializeConfig(again), written, "the running configuration must be valid");
        // epochd does not know about another program's edits to the file until it reloads it.
        if (outcome.persisted && !hasExternalEdit) {
          const parsed = parseConfigYaml(fixture.readYaml(), "epochd.yaml");
          assert.ok(parsed.kind === "parsed", "the file must be YAML");
          const file = serializeConfig(configSchema.parse(parsed.sections));
          assert.ok(
            isUnchanged(diffConfigs(file, written)),
            "the persisted file differs from the running configuration",
          );
        }
        if (fixture.readYaml() !== before.text) {
          for (const comment of ["# a header comment", "# the public proxy"]) {
            assert.ok(fixture.readYaml().includes(comment), comment);
          }
        }
        assert.equal((await fixture.revisions.list()).length, entries + (isUnchanged(diff) ? 0 : 1));
        const concerned = new Set([
          ...diff.changes.flatMap(({ service }) => service === undefined ? [] : [service]),
          ...diff.added,
          ...diff.removed,
        ]);
        if (action.kind === "reload") continue;
        for (const text of touched) {
          assert.ok(concerned.has(text.split(" ")[1]!), `${text}: this service's configuration did not change`);
        }
      }
    }),
    fastCheckParameters(60),
  );
});
