/**
 * Bootstraps that preflight must refuse. See run_failure.ts for those that pass preflight and then fail.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { BootstrapOptions } from "../../../support/envoy/bootstrap.ts";
import { envoyPath } from "../../../support/envoy/envoys.ts";
import { freePort } from "../../../support/ports.ts";
import { countingEnvoy } from "../support/counting_envoy.ts";
import type { Scene } from "../support/scene.ts";
import type { Scenario } from "../support/scenario.ts";

interface Bad {
  readonly what: string;
  readonly text: (scene: Scene) => string;
  readonly refusal: string;
  /** Pattern that the refusal's detail must match, so that a user can locate the problem. */
  readonly says: RegExp;
}

function changed(scene: Scene, change: NonNullable<BootstrapOptions["change"]>): string {
  return scene.text({ change });
}

const BAD: readonly Bad[] = [
  {
    what: "a YAML error",
    text: (scene) => `${scene.text()}\n  nope: [\n`,
    refusal: "bootstrap_invalid",
    says: /not YAML/,
  },
  {
    what: "an unknown field",
    text: (scene) => `${scene.text()}\nno_such_field: 1\n`,
    refusal: "bootstrap_invalid",
    says: /no_such_field/,
  },
  {
    what: "a field of the wrong type",
    text: (scene) =>
      changed(scene, (it) => it.static_resources.listeners[0].address.socket_address.port_value = "soon"),
    refusal: "bootstrap_invalid",
    says: /port_value|soon/,
  },
  {
    what: "a value out of range",
    text: (scene) =>
      changed(scene, (it) => it.static_resources.listeners[0].address.socket_address.port_value = 70_000),
    refusal: "bootstrap_invalid",
    says: /port_?value/i,
  },
  {
    what: "a route to an unknown cluster",
    text: (scene) => changed(scene, (it) => it.static_resources.clusters.shift()),
    refusal: "bootstrap_invalid",
    says: /unknown cluster 'upstream'/,
  },
  {
    what: "a missing certificate file",
    text: (scene) =>
      scene.text({
        tls: {
          port: freePort(),
          certificatePath: scene.directory.at("no.crt"),
          privateKeyPath: scene.directory.at("no.key"),
        },
      }),
    refusal: "bootstrap_invalid",
    says: /no\.(crt|key)/,
  },
  {
    what: "a missing SDS file",
    text: (scene) => scene.text({ tlsSecret: { port: freePort(), sdsPath: scene.directory.at("no-sds.yaml") } }),
    refusal: "bootstrap_invalid",
    says: /no-sds\.yaml/,
  },
  {
    what: "a missing response body file",
    text: (scene) => scene.text({ bodyPath: scene.directory.at("no.txt") }),
    refusal: "bootstrap_invalid",
    says: /no\.txt/,
  },
  {
    what: "no admin",
    text: (scene) => changed(scene, (it) => delete it.admin),
    refusal: "admin_address_missing",
    says: /no admin; expected an admin with a fixed address/,
  },
  {
    what: "an admin whose allow_paths excludes /server_info",
    text: (scene) => changed(scene, (it) => it.admin.allow_paths = [{ prefix: "/stats" }, { exact: "/ready" }]),
    refusal: "admin_paths_missing",
    says: /leaves out \/server_info, .*; expected to allow/,
  },
  {
    what: "a list at the top level",
    text: () => "- a\n- b\n",
    refusal: "bootstrap_invalid",
    says: /not a YAML map/,
  },
  {
    what: "binary content",
    text: () => "\u0000\u0001\u0002\u0003",
    refusal: "bootstrap_invalid",
    says: /not YAML|not a YAML map/,
  },
];

const refusals: readonly Scenario[] = BAD.map(({ what, text, refusal, says }) => ({
  name: `a bootstrap with ${what} is refused as ${refusal}, and restoring the file restarts nothing`,
  async run(stage) {
    const scene = await stage.serve();
    const good = scene.text();
    const since = scene.mark();
    scene.writeText(text(scene));
    const failed = await scene.event("handoff_failed", undefined, since);
    assert.equal(failed.refusal, refusal);
    assert.match(String(failed.detail), says);
    assert.doesNotMatch(String(failed.detail), /\n/);
    const { refused } = await scene.unharmed(0);
    assert.equal(refused[0]?.refusal.name, refusal);
    const restored = scene.mark();
    scene.writeText(good);
    await scene.event("content_changed", undefined, restored);
    const next = await scene.hup();
    // Consecutive handoff numbers prove that restoring the file started no handoff.
    assert.deepEqual([failed.handoff, next.handoff], [1, 2]);
    assert.equal(scene.count("epoch_spawned"), 2);
    return "refused in preflight; epoch 0 kept serving";
  },
}));

export const scenarios: readonly Scenario[] = [...refusals, {
  name: "the first start exits with 3 if the bootstrap has no admin or blocks the admin paths that epochd needs",
  async run(stage) {
    const without = stage.prepare({
      bootstrap: { change: (it) => delete it.admin },
      extraArguments: ["--admin-address", "127.0.0.1:9901"],
    });
    const unasked = stage.prepare({ bootstrap: { change: (it) => it.admin.allow_paths = [{ exact: "/ready" }] } });
    for (
      const [scene, reason] of [[without, /^admin_address_missing: /], [unasked, /^admin_paths_missing: /]] as const
    ) {
      assert.equal((await scene.epochd.exit).code, 3);
      assert.match(String((await scene.event("ended", undefined, 0)).reason), reason);
      assert.equal(scene.count("epoch_spawned"), 0);
    }
    return "refused before Envoy was started";
  },
}, {
  name: "a repeated invalid bootstrap is validated once and refused from the cache after that",
  async run(stage) {
    const counted = countingEnvoy(stage, envoyPath());
    const scene = await stage.serve({ envoyPath: counted.path });
    const bad = `${scene.text()}\nno_such_field: 1\n`;
    const good = scene.text();
    for (let round = 0; round < 3; round++) {
      const since = scene.mark();
      scene.writeText(bad);
      await scene.event("handoff_failed", undefined, since);
      const restored = scene.mark();
      scene.writeText(good);
      await scene.event("content_changed", undefined, restored);
    }
    assert.equal(counted.validations(), 1);
    scene.writeText(bad);
    const { code, stderr } = await scene.epochd.command("restart", "--wait");
    assert.equal(code, 1);
    assert.match(stderr, /bootstrap_invalid.*no_such_field/);
    const json = await scene.epochd.command("restart", "--wait", "--json");
    assert.equal(json.code, 1);
    assert.equal(JSON.parse(json.stdout).refusal, "bootstrap_invalid");
    assert.equal(counted.validations(), 1);
    assert.equal(counted.starts(), 1);
    await scene.unharmed(0);
    assert.equal(await scene.goodChange(), 1);
    return "one validation for six attempts; `restart --wait` exits with 1 and the reason";
  },
}, {
  name: "an empty, deleted or unreadable bootstrap is logged and triggers no handoff",
  async run(stage) {
    const scene = await stage.serve();
    const good = scene.text();
    for (
      const [act, says] of [
        [() => scene.writeText(""), /empty/],
        [() => Deno.removeSync(scene.bootstrapPath), /no such file/],
        [() => Deno.mkdirSync(scene.bootstrapPath), /directory/],
      ] as const
    ) {
      const since = scene.mark();
      act();
      const told = await scene.event("content_unusable", ({ problem }) => says.test(String(problem)), since);
      assert.equal(told.subject, "bootstrap");
    }
    const asked = await scene.epochd.command("restart", "--wait");
    assert.equal(asked.code, 1);
    assert.match(asked.stderr, /bootstrap_unreadable.*directory/);
    await scene.unharmed(0);
    const since = scene.mark();
    Deno.removeSync(scene.bootstrapPath);
    scene.writeText(good);
    await scene.event("content_back", undefined, since);
    assert.equal(scene.count("epoch_spawned"), 1);
    assert.equal(await scene.goodChange(), 1);
    return "no handoff; epoch 0 kept serving, also after the file was restored";
  },
}, {
  name: "a bootstrap refused for a missing file is accepted on SIGHUP once the file exists",
  async run(stage) {
    const scene = await stage.serve();
    const bodyPath = scene.directory.at("late.txt");
    const since = scene.mark();
    scene.write({ bodyPath });
    await scene.event("handoff_failed", undefined, since);
    Deno.writeTextFileSync(bodyPath, "now it is there\n");
    const live = await scene.hup();
    assert.equal(live.to, 1);
    await scene.unharmed(1);
    return "refused, then epoch 1 with the same bootstrap";
  },
}, {
  name: "a bootstrap with duplicate listener names is applied without failed requests",
  async run(stage) {
    const scene = await stage.serve();
    const epoch = await scene.goodChange({
      change: (it) => {
        const copy = structuredClone(it.static_resources.listeners[0]);
        copy.address.socket_address.port_value = freePort();
        it.static_resources.listeners.push(copy);
      },
    });
    // Envoy 1.38.3 to 1.40.0 accepts this both in validation and at startup, so epochd has no reason to refuse it.
    assert.equal(epoch, 1);
    await scene.unharmed(1);
    return "normal handoff; Envoy ignores the second listener";
  },
}];
