/**
 * Tests the conditions of an EnvoyFleet on a real API server, as kstatus and Argo CD's health check read them.
 *
 * @module
 */
import assert from "node:assert/strict";
import { installKubernetesOrSkipReason } from "../cluster/support/binaries.ts";
import { hasOpenssl } from "../support/certificates.ts";
import { computeHealth, FAILED, HEALTHY, PROGRESSING } from "../support/gitops/health.ts";
import { until } from "../support/until.ts";
import { digestOf, FLEET, OperatorFixture } from "./fixture.ts";

const skipReason = await installKubernetesOrSkipReason() ?? (hasOpenssl ? undefined : "openssl is missing");

Deno.test({
  name: `an EnvoyFleet reports the progress of its generation${skipReason === undefined ? "" : ` (${skipReason})`}`,
  ignore: skipReason !== undefined,
  async fn(t) {
    await using fixture = await OperatorFixture.start(3, { bad: "refused" });
    const getHealth = async () => await computeHealth(await fixture.fetchEnvoyFleet());
    const watch = async () => (await fixture.runFleetCommand("status", "edge", "--watch", "--timeout=2m")).code;
    const expectBootstrap = (text: string) => fixture.patchSpec({ expected: { bootstrap: digestOf(text) } });
    const waitForReason = (reason: string) =>
      until(`the fleet is not Ready because of ${reason}`, async () => {
        const { metadata, status: { observedGeneration, conditions: [ready] } } = await fixture.fetchEnvoyFleet();
        return observedGeneration === metadata.generation && ready.status === "False" && ready.reason === reason;
      }, { timeoutMs: 120_000, everyMs: 200 });

    await t.step("a fleet that no operator has seen is in progress", async () => {
      await fixture.createFleet({ expected: fixture.expected });
      assert.deepEqual(await getHealth(), PROGRESSING);
      assert.equal((await fixture.runFleetCommand("status", "edge", "--watch", "--timeout=1ms")).code, 1);
    });

    await t.step("the chart's spec.expected matches the chart's workload and ConfigMap", async () => {
      fixture.startOperator("one");
      assert.equal(await watch(), 0);
      assert.deepEqual(await getHealth(), HEALTHY);
    });

    await t.step("a fleet that is applied before its ConfigMap waits for it", async () => {
      await expectBootstrap("bad");
      assert.deepEqual(await getHealth(), PROGRESSING);
      await waitForReason("WorkloadDiffersFromSpec");
      assert.deepEqual(await getHealth(), PROGRESSING);
    });

    await t.step("a refused bootstrap stalls the fleet", async () => {
      await fixture.editBootstrap("bad");
      assert.equal(await watch(), 1);
      assert.deepEqual(await getHealth(), FAILED);
    });

    await t.step("a paused fix is suspended", async () => {
      await fixture.patchSpec({ paused: true });
      await expectBootstrap("two");
      await fixture.editBootstrap("two");
      await waitForReason("Paused");
      assert.deepEqual(await getHealth(), { ...PROGRESSING, argo: "Suspended" });
    });

    await t.step(
      "a fleet that is deleted and created again keeps its pause, its failures and what is proven",
      async () => {
        const { proven, failures } = await fixture.fetchEnvoyFleetStatus();
        await until("the operator has saved the pause", async () => {
          const { metadata } = await fixture.api.request(
            "GET",
            "/api/v1/namespaces/edge/configmaps/edge-epochd-approved",
          );
          return JSON.parse(metadata.annotations["epochd.dev/saved-status"]).controls.paused;
        });
        await fixture.api.request("DELETE", FLEET);
        await fixture.createFleet();
        const status = await fixture.waitForPhase("Paused");
        assert.deepEqual([status.proven, status.failures], [proven, failures]);
      },
    );

    await t.step("--watch returns when every node serves the fix", async () => {
      await fixture.patchSpec({ paused: false });
      assert.equal(await watch(), 0);
      for (const { bootstrap } of fixture.nodes.world.nodes) assert.equal(bootstrap, digestOf("two"));
      assert.deepEqual(await getHealth(), HEALTHY);
    });

    await t.step("the refusal was published once on the fleet and once on the pod", async () => {
      const path = "/api/v1/namespaces/edge/events?fieldSelector=reason=BootstrapRefused";
      const events: { involvedObject: { kind: string }; message: string }[] =
        (await fixture.api.request("GET", path)).items;
      const message = `rollout of bootstrap:${digestOf("bad").slice(0, 12)} stopped on node node1: bootstrap_invalid`;
      assert.deepEqual(
        events.map((event) => [event.involvedObject.kind, event.message]).sort(),
        [["EnvoyFleet", message], ["Pod", message]],
      );
    });
  },
});
