/**
 * Bootstraps that preflight must refuse. See startup_failure.ts for those that pass preflight and then fail.
 *
 * @module
 */

import assert from "node:assert/strict";
import { waitForSync } from "../../desired/helpers.ts";
import type { BootstrapOptions } from "../../../support/envoy/bootstrap.ts";
import { envoyPath } from "../../../support/envoy/envoys.ts";
import { freePort } from "../../../support/ports.ts";
import { createInvocationCountingEnvoyWrapper } from "../support/envoy_wrappers.ts";
import type { ScenarioFixture } from "../support/fixture.ts";
import type { Scenario } from "../support/scenario.ts";

interface InvalidBootstrapCase {
  readonly description: string;
  readonly text: (fixture: ScenarioFixture) => string;
  readonly refusal: string;
  /** Pattern that the refusal's detail must match, so that a user can locate the problem. */
  readonly detailPattern: RegExp;
}

function renderModifiedBootstrap(fixture: ScenarioFixture, change: NonNullable<BootstrapOptions["change"]>): string {
  return fixture.renderBootstrap({ change });
}

const INVALID_BOOTSTRAPS: readonly InvalidBootstrapCase[] = [
  {
    description: "a YAML error",
    text: (fixture) => `${fixture.renderBootstrap()}\n  nope: [\n`,
    refusal: "bootstrap_invalid",
    detailPattern: /yaml-cpp: error at line/,
  },
  {
    description: "an unknown field",
    text: (fixture) => `${fixture.renderBootstrap()}\nno_such_field: 1\n`,
    refusal: "bootstrap_invalid",
    detailPattern: /no_such_field/,
  },
  {
    description: "a field of the wrong type",
    text: (fixture) =>
      renderModifiedBootstrap(
        fixture,
        (it) => it.static_resources.listeners[0].address.socket_address.port_value = "soon",
      ),
    refusal: "bootstrap_invalid",
    detailPattern: /port_value|soon/,
  },
  {
    description: "a value out of range",
    text: (fixture) =>
      renderModifiedBootstrap(
        fixture,
        (it) => it.static_resources.listeners[0].address.socket_address.port_value = 70_000,
      ),
    refusal: "bootstrap_invalid",
    detailPattern: /port_?value/i,
  },
  {
    description: "a route to an unknown cluster",
    text: (fixture) => renderModifiedBootstrap(fixture, (it) => it.static_resources.clusters.shift()),
    refusal: "bootstrap_invalid",
    detailPattern: /unknown cluster 'upstream'/,
  },
  {
    description: "a missing certificate file",
    text: (fixture) =>
      fixture.renderBootstrap({
        tls: {
          port: freePort(),
          certificatePath: fixture.directory.at("no.crt"),
          privateKeyPath: fixture.directory.at("no.key"),
        },
      }),
    refusal: "bootstrap_invalid",
    detailPattern: /no\.(crt|key)/,
  },
  {
    description: "a missing SDS file",
    text: (fixture) =>
      fixture.renderBootstrap({ tlsSecret: { port: freePort(), sdsPath: fixture.directory.at("no-sds.yaml") } }),
    refusal: "bootstrap_invalid",
    detailPattern: /no-sds\.yaml/,
  },
  {
    description: "a missing response body file",
    text: (fixture) => fixture.renderBootstrap({ bodyPath: fixture.directory.at("no.txt") }),
    refusal: "bootstrap_invalid",
    detailPattern: /no\.txt/,
  },
  {
    description: "a list at the top level",
    text: () => "- a\n- b\n",
    refusal: "bootstrap_invalid",
    detailPattern: /unexpected character: '\['/,
  },
  {
    description: "binary content",
    text: () => "\u0000\u0001\u0002\u0003",
    refusal: "bootstrap_invalid",
    detailPattern: /yaml/i,
  },
];

const refusals: readonly Scenario[] = INVALID_BOOTSTRAPS.map(({ description, text, refusal, detailPattern }) => ({
  name: `a bootstrap with ${description} is refused as ${refusal}, and restoring the file restarts nothing`,
  async run(context) {
    const fixture = await context.startServing();
    const good = fixture.renderBootstrap();
    const since = fixture.getLogPosition();
    fixture.writeBootstrapText(text(fixture));
    const failed = await fixture.waitForEvent("handoff_failed", undefined, since);
    assert.equal(failed.refusal, refusal);
    assert.match(String(failed.detail), detailPattern);
    assert.doesNotMatch(String(failed.detail), /\n/);
    const { refused } = await fixture.assertHealthy(0);
    assert.equal(refused[0]?.refusal.name, refusal);
    const restored = fixture.getLogPosition();
    fixture.writeBootstrapText(good);
    await fixture.waitForEvent("content_changed", undefined, restored);
    const next = await fixture.sighupAndWait();
    // Consecutive handoff numbers prove that restoring the file started no handoff.
    assert.deepEqual([failed.handoff, next.handoff], [1, 2]);
    assert.equal(fixture.countEvents("epoch_spawned"), 2);
    return "refused in preflight; epoch 0 kept serving";
  },
}));

export const scenarios: readonly Scenario[] = [...refusals, {
  name: "a repeated invalid bootstrap is validated again each time",
  async run(context) {
    const counted = createInvocationCountingEnvoyWrapper(context, envoyPath());
    const fixture = await context.startServing({ envoyPath: counted.path });
    const bad = `${fixture.renderBootstrap()}\nno_such_field: 1\n`;
    const good = fixture.renderBootstrap();
    for (let round = 0; round < 3; round++) {
      const since = fixture.getLogPosition();
      fixture.writeBootstrapText(bad);
      await fixture.waitForEvent("handoff_failed", undefined, since);
      fixture.writeBootstrapText(good);
      await waitForSync(fixture.epochd, "synced");
    }
    const validations = counted.countValidations();
    assert.ok(validations >= 3, `${validations} validations`);
    fixture.writeBootstrapText(bad);
    const { code, stderr } = await fixture.epochd.command("restart", "--wait");
    assert.equal(code, 1);
    assert.match(stderr, /bootstrap_invalid.*no_such_field/);
    const json = await fixture.epochd.command("restart", "--wait", "--json");
    assert.equal(json.code, 1);
    assert.equal(JSON.parse(json.stdout).refusal, "bootstrap_invalid");
    assert.ok(counted.countValidations() >= validations + 2);
    assert.equal(counted.countStarts(), 1);
    await fixture.assertHealthy(0);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
    return "no Envoy started;  `restart --wait` exits with 1 and the reason";
  },
}, {
  name: "an empty, deleted or unreadable bootstrap is logged and triggers no handoff",
  async run(context) {
    const fixture = await context.startServing();
    const good = fixture.renderBootstrap();
    for (
      const [act, detailPattern] of [
        [() => fixture.writeBootstrapText(""), /empty/],
        [() => Deno.removeSync(fixture.bootstrapPath), /no such file/],
        [() => Deno.mkdirSync(fixture.bootstrapPath), /directory/],
      ] as const
    ) {
      const since = fixture.getLogPosition();
      act();
      const event = await fixture.waitForEvent(
        "content_unusable",
        ({ problem }) => detailPattern.test(String(problem)),
        since,
      );
      assert.equal(event.subject, "bootstrap");
    }
    const result = await fixture.epochd.command("restart", "--wait");
    assert.equal(result.code, 1);
    assert.match(result.stderr, /bootstrap_unreadable.*directory/);
    await fixture.assertHealthy(0);
    const since = fixture.getLogPosition();
    Deno.removeSync(fixture.bootstrapPath);
    fixture.writeBootstrapText(good);
    await fixture.waitForEvent("content_restored", undefined, since);
    assert.equal(fixture.countEvents("epoch_spawned"), 1);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
    return "no handoff; epoch 0 kept serving, also after the file was restored";
  },
}, {
  name: "a bootstrap refused for a missing file is accepted on SIGHUP once the file exists",
  async run(context) {
    const fixture = await context.startServing();
    const bodyPath = fixture.directory.at("late.txt");
    const since = fixture.getLogPosition();
    fixture.writeBootstrap({ bodyPath });
    await fixture.waitForEvent("handoff_failed", undefined, since);
    Deno.writeTextFileSync(bodyPath, "now it is there\n");
    const live = await fixture.sighupAndWait();
    assert.equal(live.to, 1);
    await fixture.assertHealthy(1);
    return "refused, then epoch 1 with the same bootstrap";
  },
}, {
  name: "a bootstrap with duplicate listener names is applied without failed requests",
  async run(context) {
    const fixture = await context.startServing();
    const epoch = await fixture.editBootstrapAndAwaitHandoff({
      change: (it) => {
        const copy = structuredClone(it.static_resources.listeners[0]);
        copy.address.socket_address.port_value = freePort();
        it.static_resources.listeners.push(copy);
      },
    });
    // Envoy 1.38.3 to 1.40.2 accepts duplicate listener names in validation and at startup, so epochd must not refuse
    // them.
    assert.equal(epoch, 1);
    await fixture.assertHealthy(1);
    return "normal handoff; Envoy ignores the second listener";
  },
}];
