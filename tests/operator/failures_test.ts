/**
 * Tests how failures and a missing operator are reported, against a real API server and simulated nodes.
 *
 * @module
 */
import assert from "node:assert/strict";
import { installKubernetesOrSkipReason } from "../cluster/support/binaries.ts";
import { hasOpenssl } from "../support/certificates.ts";
import { until } from "../support/until.ts";
import { digestOf, INITIAL_BOOTSTRAP, OperatorFixture } from "./fixture.ts";

const skipReason = await installKubernetesOrSkipReason() ?? (hasOpenssl ? undefined : "openssl is missing");

Deno.test({
  name: `the operator and epochd fleet status report what is wrong${skipReason ? ` (${skipReason})` : ""}`,
  ignore: skipReason !== undefined,
  async fn(t) {
    await using fixture = await OperatorFixture.start(2, { bad: "bad_traffic" });
    const readStatus = () => fixture.runFleetCommand("status", "edge");
    const node = fixture.nodes.world.nodes[1]!;
    await fixture.createFleet();

    await t.step("the command warns before an operator has run", async () => {
      assert.match((await readStatus()).stderr, /^warning: no operator is running \(the namespace has no leader Lease/);
    });

    const operator = fixture.startOperator("one");
    await fixture.waitForPhase("Current", ({ proven }) => proven.bootstrap !== undefined);

    await t.step("a standby whose result stays unknown fails its node at the deadline, until it recovers", async () => {
      node.standbyAble = "unknown";
      await fixture.patchSpec({ deadline: "5s" });
      await fixture.waitForPhase("Stopped");
      const { code, stdout, stderr } = await readStatus();
      assert.deepEqual([code, stderr], [1, ""]);
      assert.match(stdout, /node2 +failed .*SlotUnable: timed out waiting for slot b to stand by: the admin has not/);
      node.standbyAble = undefined;
      await fixture.patchSpec({ deadline: "1m" });
      await fixture.waitForPhase("Current", ({ failures }) => failures.length === 0);
    });

    await t.step("the command and the page name the rejected bootstrap and how to restore the old one", async () => {
      await fixture.editBootstrap("bad");
      await fixture.waitForPhase("Stopped");
      const [current, target] = [INITIAL_BOOTSTRAP, "bad"].map((text) => digestOf(text).slice(0, 12));
      const { stdout } = await readStatus();
      const page = await until("the page shows the failure", async () => {
        const text = await (await fetch(`http://127.0.0.1:${fixture.ports[0]}/summary`)).text();
        return text.includes("ProbationFailed") ? text : undefined;
      });
      for (
        const expected of [
          `bootstrap ${target} failed on node1 (pod-node1): ProbationFailed: 40 % 5xx`,
          `restore bootstrap ${current}`,
          "kubectl edit configmap edge-epochd-bootstrap -n edge",
          "held",
        ]
      ) for (const text of [stdout, page]) assert.ok(text.includes(expected), `${expected}\n${text}`);
      assert.doesNotMatch(stdout + page, /behind/);
    });

    await t.step("the command warns when the Lease of a killed operator has expired", async () => {
      operator.kill("SIGKILL");
      await until("the command warns", async () => {
        return /^warning: no operator is running \(Lease edge-epochd-operator has expired/.test(
          (await readStatus()).stderr,
        );
      }, { timeoutMs: 60_000, everyMs: 2_000 });
    });
  },
});
