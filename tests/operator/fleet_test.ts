/**
 * Tests the operator against a real API server and simulated nodes, with the chart's RBAC rules and admission policies.
 *
 * @module
 */
import assert from "node:assert/strict";
import { type CoreV1Event, KubeConfig } from "@kubernetes/client-node";
import { Kubernetes } from "../../lib/operator/kubernetes.ts";
import { installKubernetesOrSkipReason } from "../cluster/support/binaries.ts";
import { hasOpenssl } from "../support/certificates.ts";
import { pause, until } from "../support/until.ts";
import { digestOf, INITIAL_BOOTSTRAP, OperatorFixture } from "./fixture.ts";

const skipReason = await installKubernetesOrSkipReason() ?? (hasOpenssl ? undefined : "openssl is missing");
const suffix = skipReason === undefined ? "" : ` (${skipReason})`;
const REPOSITORY = "envoyproxy/envoy";
const NEW_IMAGE = `${REPOSITORY}:distroless-v1.41.0`;

Deno.test({
  name: `the operator rolls out changes to a fleet node by node${suffix}`,
  ignore: skipReason !== undefined,
  async fn(t) {
    await using fixture = await OperatorFixture.start(5, { bad: "bad_traffic" });
    const { nodes, api } = fixture;
    const served = () => nodes.world.nodes.map(({ bootstrap }) => bootstrap);
    await fixture.createFleet();
    fixture.startOperator("one");
    fixture.startOperator("two");

    await t.step("the bootstrap that all nodes start with is recorded as proven", async () => {
      const { proven, nodes: count, updated } = await fixture.waitForPhase(
        "Current",
        ({ proven }) => proven.bootstrap !== undefined,
      );
      assert.equal(proven.bootstrap, digestOf(INITIAL_BOOTSTRAP));
      assert.deepEqual([count, updated], [5, 5]);
    });

    await t.step(
      "every replica serves the fleet status, but only the leader exports node metrics",
      async () => {
        for (const port of fixture.ports) {
          await until("/fleets matches epochd fleet status --json", async () => {
            const served = await (await fetch(`http://127.0.0.1:${port}/fleets`)).json();
            const { stdout } = await fixture.runFleetCommand("status", "--json");
            assert.deepEqual(served, JSON.parse(stdout));
            return true;
          });
        }
        const reported = await Promise.all(fixture.ports.map(async (port) => {
          const text = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
          return /^epochd_fleet_nodes\{fleet="edge",.*phase="current",.*\} 5$/m.test(text);
        }));
        assert.deepEqual(reported.toSorted(), [false, true]);
      },
    );

    await t.step("a good bootstrap rolls out to all nodes", async () => {
      await fixture.editBootstrap("two");
      await fixture.waitForPhase("Current", ({ proven }) => proven.bootstrap === digestOf("two"));
      assert.deepEqual(new Set(served()), new Set([digestOf("two")]));
    });

    await t.step("a bad bootstrap is rolled back on the canary and reaches no other node", async () => {
      await fixture.editBootstrap("bad");
      const { conditions, failed, failures } = await fixture.waitForPhase("Stopped");
      assert.deepEqual([failed, failures.at(-1).reason], [1, "ProbationFailed"]);
      const stopped = conditions.find(({ type }: { type: string }) => type === "Stopped");
      assert.deepEqual([stopped.status, stopped.reason], ["True", "ProbationFailed"]);
      assert.equal(nodes.world.exposed.get(digestOf("bad"))?.size, 1);
      assert.deepEqual(new Set(served()), new Set([digestOf("two")]));
      const reported = await until("the operator has created a warning event", async () => {
        const { items } = await api.request("GET", "/api/v1/namespaces/edge/events");
        return items.find(({ type, involvedObject }: CoreV1Event) =>
          type === "Warning" && involvedObject.kind === "Pod"
        );
      });
      assert.deepEqual([reported.reason, reported.involvedObject.name], ["ProbationFailed", failures.at(-1).pod]);
      const shown = await fixture.runFleetCommand("status", "edge");
      assert.equal(shown.code, 1);
      assert.match(shown.stdout, /^edge: Stopped, 0 of 5 nodes[^]* node1 \(pod-node1\): ProbationFailed: 40 % 5xx/);
      await nodes.replacePod((await nodes.pods()).at(-1)!);
      assert.deepEqual(new Set(served()), new Set([digestOf("two")]));
      assert.deepEqual((await fixture.fetchEnvoyFleetStatus()).failures, failures);
      assert.equal(nodes.world.exposed.get(digestOf("bad"))?.size, 1);
      await fixture.editBootstrap("two");
      await fixture.waitForPhase("Current");
    });

    await t.step("a new image rolls out through the standby slots despite leader changes", async () => {
      await fixture.setDaemonSetEnvoyImage(NEW_IMAGE);
      const isDone = async () => (await fixture.fetchEnvoyFleetStatus()).proven?.images?.a === NEW_IMAGE;
      // Each kill delays the rollout by the Lease duration of 15 s.
      for (let died = 0; died < 2; died++) {
        await fixture.waitForPodChanges(died + 1);
        await fixture.killLeaderAndStartReplacement();
      }
      await until("every node has the new image", isDone, { timeoutMs: 180_000, everyMs: 500 });
      for (const { images } of nodes.world.nodes) assert.deepEqual(images, { a: NEW_IMAGE, b: NEW_IMAGE });
    });

    await t.step("a rollout continues after the API server was unresponsive", async () => {
      await fixture.editBootstrap("three");
      await fixture.waitForPhase("Rolling");
      await api.freezeDuring(() => pause(5_000));
      await fixture.waitForPhase("Current", ({ proven }) => proven.bootstrap === digestOf("three"));
    });

    await t.step("epochd fleet pauses and resumes a rollout", async () => {
      assert.equal((await fixture.runFleetCommand("pause", "edge")).code, 0);
      await fixture.editBootstrap("four");
      await fixture.waitForPhase("Paused");
      assert.equal((await fixture.runFleetCommand("resume", "edge")).code, 0);
      await fixture.waitForPhase("Current", ({ proven }) => proven.bootstrap === digestOf("four"));
    });

    await t.step(
      "a template change that cannot be patched in is reported, and recreate replaces the pods in waves",
      async () => {
        const containers = [{ name: "ready", args: ["--hold", "--more"] }];
        const path = "/apis/apps/v1/namespaces/edge/daemonsets/edge-epochd";
        await api.request(
          "PATCH",
          path,
          { spec: { template: { spec: { containers } } } },
          "application/strategic-merge-patch+json",
        );
        const needs = (expected: string) => ({ conditions }: { conditions: { type: string; status: string }[] }) =>
          conditions.some(({ type, status }) => type === "NeedsNewPods" && status === expected);
        await fixture.waitForPhase("Current", needs("True"));
        nodes.maxNodesWithoutPod = 0;
        await fixture.patchSpec({ recreate: true });
        await fixture.waitForPhase("Current", needs("False"));
        for (const { spec } of await nodes.pods()) assert.deepEqual(spec!.containers[2]!.args, ["--hold", "--more"]);
        assert.ok(
          nodes.maxNodesWithoutPod > 0 && nodes.maxNodesWithoutPod <= 2,
          `${nodes.maxNodesWithoutPod} nodes had no pod at the same time`,
        );
      },
    );

    await t.step("the operator's service account has only the permissions that it needs", async () => {
      const pod = "/api/v1/namespaces/edge/pods/pod-node1";
      const patch = (body: unknown, path = pod) => api.dryRun(fixture.account, "PATCH", path, body);
      const image = (name: string, image: string) => patch({ spec: { containers: [{ name, image }] } });
      const { securityContext } = (await api.request("GET", pod)).spec.containers[0];
      const pull = (more: object) => {
        const command = ["envoy", "--version"];
        const container = { name: "epochd-pull-x", image: `${REPOSITORY}:x`, command, securityContext, ...more };
        return patch({ spec: { ephemeralContainers: [container] } }, `${pod}/ephemeralcontainers`);
      };
      assert.equal(await patch({ metadata: { annotations: { "epochd.dev/x": "1" } } }), "allowed");
      assert.equal(await image("envoy-b", `${REPOSITORY}:x`), "allowed");
      assert.equal(await pull({}), "allowed");
      assert.match(
        await patch({ metadata: { annotations: { "other.dev/x": "1" } } }),
        /only change epochd.dev annotations/,
      );
      assert.match(await patch({ metadata: { labels: { more: "1" } } }), /labels, finalizers and owners/);
      assert.match(await image("envoy-b", "attacker/envoy:1"), /only change the image of a slot/);
      assert.match(await image("ready", `${REPOSITORY}:x`), /only change the image of a slot/);
      assert.match(await pull({ command: ["sh"] }), /do nothing else/);
      assert.match(await pull({ image: "attacker/envoy:1" }), /do nothing else/);
      assert.match(await pull({ volumeMounts: [{ name: "run", mountPath: "/x" }] }), /do nothing else/);
      const privileged = { privileged: true, runAsUser: 0 };
      for (const more of [{ securityContext: privileged }, { securityContext: null }, { stdin: true }]) {
        assert.match(await pull(more), /do nothing else/, JSON.stringify(more));
      }
      assert.match(await pull({ terminationMessagePath: "/etc/passwd" }), /do nothing else/);
      assert.match(await image("envoy-b", `${REPOSITORY}:5000/other`), /only change the image of a slot/);
      const { tolerations = [] } = (await api.request("GET", pod)).spec;
      for (
        const spec of [{ activeDeadlineSeconds: 1 }, {
          tolerations: [...tolerations, { key: "more", operator: "Exists" }],
        }]
      ) {
        assert.match(await patch({ spec }), /only change images and ephemeral containers/, JSON.stringify(spec));
      }
      const containers = [{ name: "envoy-b", image: "other/thing:1" }];
      await api.request("POST", "/api/v1/namespaces/edge/pods", {
        metadata: { name: "stranger" },
        spec: { containers },
      });
      const stranger = "/api/v1/namespaces/edge/pods/stranger";
      assert.match(
        await patch({ metadata: { annotations: { "epochd.dev/x": "1" } } }, stranger),
        /a pod of this release/,
      );
      for (const path of ["secrets", "configmaps/edge-epochd-settings", "pods/pod-node1/log"]) {
        assert.match(await api.dryRun(fixture.account, "GET", `/api/v1/namespaces/edge/${path}`), /forbidden/i, path);
      }
      const handOn = (name: string, text: string) =>
        api.dryRun(fixture.account, "PATCH", `/api/v1/namespaces/edge/configmaps/edge-epochd-${name}`, {
          data: { "envoy.yaml": text },
        });
      assert.equal(await handOn("approved", "four"), "allowed");
      assert.match(await handOn("approved", "of an attacker"), /a copy of the bootstrap/);
      const ownerReferences = [{ apiVersion: "v1", kind: "Pod", name: "gone", uid: "1" }];
      for (const change of [{ immutable: true }, { metadata: { ownerReferences } }, { binaryData: { x: "eA==" } }]) {
        const approved = "/api/v1/namespaces/edge/configmaps/edge-epochd-approved";
        assert.match(await patch(change, approved), /nothing but data/, JSON.stringify(change));
      }
      assert.match(await handOn("bootstrap", "four"), /forbidden/i);
    });

    await t.step("a pod with an invalid status is reported as silent and does not block the rollout", async () => {
      const epochs = [{ role: "newest", epoch: 0, bootstrapDigest: digestOf("five"), liveForMs: 1e300 }];
      nodes.forgedStatus = JSON.stringify({ services: { envoy: { phase: "serving", epochs } } });
      const { members } = await fixture.waitForPhase("Current", ({ members }) => members[0].state === "silent");
      assert.match(members[0].problem, /its status is invalid: epochs\.0\.liveForMs/);
      await fixture.editBootstrap("five");
      await until(
        "the other nodes have the new bootstrap",
        () => served().slice(1).every((digest) => digest === digestOf("five")),
      );
      nodes.forgedStatus = undefined;
    });

    await t.step("a workload with only matchExpressions gets its own pods and no others", async () => {
      const matchExpressions = [{ key: "app", operator: "In", values: ["inner"] }];
      const labels = { app: "inner" };
      const spec = { containers: [{ name: "envoy", image: `${REPOSITORY}:x` }] };
      const { apiVersion, kind, metadata: { name, uid } } = await api.request(
        "POST",
        "/apis/apps/v1/namespaces/edge/daemonsets",
        {
          metadata: { name: "inner" },
          spec: { selector: { matchExpressions }, template: { metadata: { labels }, spec } },
        },
      );
      const ownerReferences = [{ apiVersion, kind, name, uid, controller: true }];
      for (
        const metadata of [
          { name: "own", labels, ownerReferences },
          { name: "relabelled", labels: { app: "debug" }, ownerReferences },
          { name: "impostor", labels },
        ]
      ) await api.request("POST", "/api/v1/namespaces/edge/pods", { metadata, spec });
      const config = new KubeConfig();
      config.loadFromFile(api.directory.at("admin.conf"));
      const { pods } = await new Kubernetes(config, "edge").readWorkloadWithPods({ kind, name });
      assert.deepEqual(pods.map(({ metadata }) => metadata!.name), ["own"]);
    });

    await t.step("an invalid EnvoyFleet is rejected with a reason", async () => {
      for (
        const [spec, expected] of [
          [{ abort: true, undo: true }, /mutually exclusive/],
          [{ wave: "0%" }, /wave/],
          [{ canary: 0 }, /canary/],
          [{ workload: { kind: "StatefulSet", name: "x" } }, /Unsupported value/],
        ] as const
      ) await assert.rejects(fixture.createFleet(spec, "other"), expected);
      await assert.rejects(fixture.patchSpec({ workload: { name: "other" } }), /workload is immutable/);
    });
  },
});
