/**
 * Tests how the operator parses Kubernetes objects and which patches it builds.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { V1PodSpec } from "@kubernetes/client-node";
import {
  buildImagePrePullContainer,
  buildPodPatch,
  findBootstrapSource,
  formatSelector,
  isControlledBy,
  toFleetPod,
} from "../../../lib/operator/objects.ts";
import { findNewRevisionLabel, listTemplateDifferences, REVISION_LABEL } from "../../../lib/operator/revisions.ts";

const args = ["run", "--envoy-config", "/etc/envoy/envoy.yaml", "--gate-approved", "/x"];
const makeSlotContainer = (name: string, image = "envoy:1") => ({
  name,
  image,
  args,
  volumeMounts: [{ name: "boot", mountPath: "/etc/envoy" }],
});
const spec: V1PodSpec = {
  containers: [makeSlotContainer("envoy-a"), makeSlotContainer("envoy-b"), { name: "ready", image: "epochd:1" }],
  volumes: [{ name: "boot", configMap: { name: "edge-bootstrap" } }],
};

Deno.test("the bootstrap's ConfigMap and key are derived from epochd's arguments, even if the volume renames the key", () => {
  assert.deepEqual(findBootstrapSource(spec), {
    configMap: "edge-bootstrap",
    key: "envoy.yaml",
    isGated: true,
    forNewPods: undefined,
  });
  const items = [{ key: "main", path: "envoy.yaml" }];
  const renamed = { ...spec, volumes: [{ name: "boot", configMap: { name: "edge", items } }] };
  assert.equal(findBootstrapSource(renamed)?.key, "main");
  const withMore = makeSlotContainer("envoy-a");
  withMore.args = [...args, "--gate-bootstrap", "/etc/more/envoy.yaml"];
  withMore.volumeMounts.push({ name: "more", mountPath: "/etc/more" });
  const volumes = [...spec.volumes!, { name: "more", configMap: { name: "edge-approved", optional: true } }];
  const location = findBootstrapSource({ containers: [withMore], volumes });
  assert.deepEqual(location?.forNewPods, { configMap: "edge-approved", key: "envoy.yaml" });
  assert.equal(findBootstrapSource({ containers: [{ name: "x" }] }), undefined);
  assert.equal(findBootstrapSource({ ...spec, volumes: [{ name: "boot", emptyDir: {} }] }), undefined);
});

Deno.test("rollout state written to a pod's annotations can be read back by the next leader", () => {
  const mark = { aspect: "bootstrap", target: "bootstrap:ab", sinceMs: 1_700_000_000_123, arrived: false } as const;
  const patch = buildPodPatch(
    { kind: "change", pod: "p", action: { kind: "approve", digests: ["ab", "cd"] }, mark },
    {},
  );
  const { metadata } = patch as { metadata: { annotations: Record<string, string> } };
  const { changeMarkers, approvals: approved } = toFleetPod({ metadata: { name: "p", ...metadata }, spec }, [], {});
  const { aspect, ...move } = mark;
  assert.deepEqual([changeMarkers, approved], [{ [aspect]: move }, ["ab", "cd"]]);
});

Deno.test("a container that is about to be restarted with a new image does not count as the standby slot", () => {
  const standby = { kind: "standby_began", able: "yes", refusals: [] } as const;
  const makePodStatus = (containerID: string) => ({ containerStatuses: [{ name: "envoy-b", containerID }] as never });
  const before = { metadata: { name: "p" }, spec, status: makePodStatus("old") };
  const action = { kind: "set_image", slot: "b", image: "envoy:2" } as const;
  const { metadata } = buildPodPatch({ kind: "change", pod: "p", action }, before) as {
    metadata: { annotations: Record<string, string> };
  };
  const getSlotState = (id: string) =>
    toFleetPod({ metadata: { name: "p", ...metadata }, spec, status: makePodStatus(id) }, [], { b: standby })
      .slotStatuses.b
      ?.kind;
  assert.deepEqual([getSlotState("old"), getSlotState("new")], ["silent", "standby_began"]);
});

Deno.test("an image pulled for an earlier rollout is pulled again, because the node may have removed it", () => {
  const mark = { aspect: "images", target: "images:envoy:2", sinceMs: 1_700_000_000_123, arrived: false } as const;
  const makePullPatch = (sinceMs: number) => {
    const action = { kind: "pull", image: "envoy:2" } as const;
    return buildPodPatch({ kind: "change", pod: "p", action, mark: { ...mark, sinceMs } }, {}) as {
      metadata: { annotations: Record<string, string> };
    };
  };
  const container = buildImagePrePullContainer("envoy:2", { spec }, mark);
  const ephemeralContainerStatuses = [{ name: container.name, state: { terminated: { exitCode: 0 } } }] as never;
  const getPullStates = (sinceMs: number) => {
    const metadata = { name: "p", ...makePullPatch(sinceMs).metadata };
    const pod = {
      metadata,
      spec: { ...spec, ephemeralContainers: [container] },
      status: { ephemeralContainerStatuses },
    };
    // A new leader that finds the rollout annotation but no pull container must choose the same container name.
    assert.equal(
      buildImagePrePullContainer("envoy:2", pod, undefined).name === container.name,
      sinceMs === mark.sinceMs,
    );
    return toFleetPod(pod, [], {}).pulls;
  };
  assert.deepEqual(getPullStates(mark.sinceMs), { "envoy:2": { kind: "done" } });
  assert.deepEqual(getPullStates(mark.sinceMs + 60_000), {});
});

function editSpec(edit: (copy: V1PodSpec) => void, images = ["envoy:1", "envoy:1"]): V1PodSpec {
  const copy = structuredClone(spec);
  images.forEach((image, at) => copy.containers[at]!.image = image);
  edit(copy);
  return copy;
}

/** Returns a pod of revision `old`, with an injected container and these images in its slots. */
const makeOldPod = (...images: string[]) => ({
  metadata: { labels: { [REVISION_LABEL]: "old" } },
  spec: editSpec(({ containers }) => containers.push({ name: "istio-proxy", image: "x" }), images),
});

/** Returns the revisions after an edit that also sets the image envoy:2. */
const listRevisionsAfter = (edit: (copy: V1PodSpec) => void = () => {}) => [
  { hash: "new", template: { spec: editSpec(edit, ["envoy:2", "envoy:2"]) } },
  { hash: "old", template: { spec } },
];

Deno.test("a pod differs from its template in every changed field, except the images of its slots", () => {
  assert.deepEqual(listTemplateDifferences(makeOldPod(), listRevisionsAfter()), []);
  const revisions = listRevisionsAfter((copy) => {
    copy.containers[0]!.args = args.slice(0, -2);
    copy.containers[2]!.image = "epochd:2";
    copy.volumes![0]!.configMap!.name = "other";
    copy.dnsConfig = { searches: ["example"] };
  });
  assert.deepEqual(listTemplateDifferences(makeOldPod(), revisions), [
    "spec.containers[envoy-a].args",
    "spec.containers[ready].image",
    "spec.volumes[boot].configMap.name",
    "spec.dnsConfig",
  ]);
});

Deno.test("a pod gets the label of a revision only if it matches that in every field", () => {
  const updated = makeOldPod("envoy:2", "envoy:2");
  assert.equal(findNewRevisionLabel(updated, listRevisionsAfter()), "new");
  assert.equal(findNewRevisionLabel(makeOldPod(), listRevisionsAfter()), undefined);
  assert.equal(findNewRevisionLabel(makeOldPod("envoy:1", "envoy:2"), listRevisionsAfter()), undefined);
  assert.equal(findNewRevisionLabel(updated, listRevisionsAfter((copy) => copy.priorityClassName = "a")), undefined);
  assert.equal(findNewRevisionLabel(updated, listRevisionsAfter().slice(0, 1)), undefined);
});

Deno.test("a formatted label selector includes matchExpressions", () => {
  const matchExpressions = [
    { key: "a", operator: "In", values: ["1", "2"] },
    { key: "b", operator: "NotIn", values: ["3"] },
    { key: "c", operator: "Exists" },
    { key: "d", operator: "DoesNotExist" },
  ];
  assert.equal(formatSelector({ matchLabels: { e: "4" }, matchExpressions }), "e=4,a in (1,2),b notin (3),c,!d");
  assert.throws(() => formatSelector({ matchExpressions: [{ key: "a", operator: "Gt" }] }), /unknown operator Gt/);
});

Deno.test("a pod belongs to the workload that controls it", () => {
  const makePodOwnedBy = (kind: string, name: string, uid: string, controller = true) => ({
    metadata: {
      labels: { "pod-template-hash": "5d8" },
      ownerReferences: [{ apiVersion: "apps/v1", kind, name, uid, controller }],
    },
  });
  const edge = { name: "edge", uid: "1" };
  assert.ok(isControlledBy(makePodOwnedBy("DaemonSet", "edge", "1"), "DaemonSet", edge));
  assert.ok(isControlledBy(makePodOwnedBy("ReplicaSet", "edge-5d8", "2"), "Deployment", edge));
  assert.ok(!isControlledBy(makePodOwnedBy("DaemonSet", "edge", "2"), "DaemonSet", edge));
  assert.ok(!isControlledBy(makePodOwnedBy("DaemonSet", "edge", "1", false), "DaemonSet", edge));
  assert.ok(!isControlledBy(makePodOwnedBy("ReplicaSet", "edge-canary-5d8", "2"), "Deployment", edge));
  assert.ok(!isControlledBy({}, "DaemonSet", edge));
});
