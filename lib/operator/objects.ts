/**
 * Converts Kubernetes objects into the fleet model, and builds the operator's pod patches.
 *
 * @module
 */

import type {
  V1Container,
  V1DaemonSet,
  V1Deployment,
  V1LabelSelector,
  V1ObjectMeta,
  V1Pod,
  V1PodSpec,
  V1PodStatus,
  V1Volume,
} from "@kubernetes/client-node";
import {
  type Aspect,
  ASPECTS,
  type ChangeMarker,
  type ImagePull,
  type Images,
  type ObservedWorkload,
  type Pod,
  type Slot,
  SLOTS,
  type Step,
} from "../fleet/model.ts";
import type { Workload } from "../fleet/resource.ts";
import { sha256 } from "../base/content.ts";
import { listTemplateDifferences, type Revision } from "./revisions.ts";

export const APPROVALS_ANNOTATION = "epochd.dev/approved-bootstrap";
export const ACTIVE_SLOT_ANNOTATION = "epochd.dev/active-slot";
const REVISION_ANNOTATION = "epochd.dev/revision";
const CHANGE_ANNOTATION_PREFIX = "epochd.dev/fleet-";
const PULL_CONTAINER_PREFIX = "epochd-pull-";
/**
 * Annotation with the ID of the container that is being replaced for a new image. That container keeps reporting a
 * normal status until kubelet stops it, so its status must be ignored.
 */
const REPLACED_CONTAINER_ANNOTATION = "epochd.dev/replaced-container";

const slotContainerName = (slot: Slot): string => `envoy-${slot}`;

/**
 * Formats a workload's selector as the `labelSelector` of a list request.
 *
 * @throws For an operator that Kubernetes did not have when this was written. Ignoring it would select too many pods.
 */
export function formatSelector({ matchLabels = {}, matchExpressions = [] }: V1LabelSelector): string {
  const expressions = matchExpressions.map(({ key, operator, values = [] }) => {
    switch (operator) {
      case "In":
      case "NotIn":
        return `${key} ${operator.toLowerCase()} (${values.join(",")})`;
      case "Exists":
        return key;
      case "DoesNotExist":
        return `!${key}`;
      default:
        throw new Error(`the workload's selector has the unknown operator ${operator}`);
    }
  });
  return [...Object.entries(matchLabels).map(([key, value]) => `${key}=${value}`), ...expressions].join(",");
}

/**
 * Whether the workload owns the pod. Labels are not enough, since selectors of different workloads can overlap. A
 * Deployment owns its pods through a ReplicaSet named after the Deployment and the pod's `pod-template-hash`.
 */
export function isControlledBy({ metadata }: V1Pod, kind: Workload["kind"], workload: V1ObjectMeta): boolean {
  const owner = metadata?.ownerReferences?.find(({ controller }) => controller);
  if (kind === "DaemonSet") return owner !== undefined && owner.uid === workload.uid;
  return owner?.kind === "ReplicaSet" && owner.name === `${workload.name}-${metadata?.labels?.["pod-template-hash"]}`;
}

/** Whether Kubernetes replaces the workload's pods when its template changes. */
export function isRolledByKubernetes({ spec }: V1DaemonSet | V1Deployment): boolean {
  return !("updateStrategy" in spec!) || spec.updateStrategy?.type !== "OnDelete";
}

/** Converts a DaemonSet or Deployment into the fleet model. */
export function toObservedWorkload(kind: Workload["kind"], workload: V1DaemonSet | V1Deployment): ObservedWorkload {
  const { metadata, spec, status } = workload;
  const [daemonSet, deployment] = [workload as V1DaemonSet, workload as V1Deployment];
  const [podCount = 0, updated = 0] = kind === "DaemonSet"
    ? [daemonSet.status?.desiredNumberScheduled, daemonSet.status?.updatedNumberScheduled]
    : [deployment.spec!.replicas, deployment.status?.updatedReplicas];
  return {
    revision: metadata!.annotations?.[REVISION_ANNOTATION],
    images: new Map(spec!.template.spec!.containers.map(({ name, image = "" }) => [name, image])),
    podCount,
    isUpToDate: status?.observedGeneration === metadata!.generation &&
      (!isRolledByKubernetes(workload) || updated === podCount),
  };
}

/** Whether the pod has the two Envoy containers `envoy-a` and `envoy-b`. */
export function hasTwoEnvoyContainers({ containers }: V1PodSpec): boolean {
  return containers.some(({ name }) => name === slotContainerName("a")) &&
    containers.some(({ name }) => name === slotContainerName("b"));
}

export function getEnvoyContainerImages({ containers }: V1PodSpec): Images {
  const image = (slot: Slot) => containers.find(({ name }) => name === slotContainerName(slot))?.image ?? "";
  return { a: image("a"), b: image("b") };
}

export interface ConfigMapEntry {
  readonly configMap: string;
  readonly key: string;
}

export interface BootstrapSource extends ConfigMapEntry {
  /** True if epochd loads a changed bootstrap only after the pod's annotation approves it (`--gate-approved`). */
  readonly isGated: boolean;
  /** The ConfigMap entry with the bootstrap that new pods start with (`--gate-bootstrap`). */
  readonly forNewPods?: ConfigMapEntry;
}

/**
 * Finds the bootstrap's ConfigMap from epochd's arguments. Returns undefined if the file does not come from a
 * ConfigMap.
 */
export function findBootstrapSource({ containers, volumes = [] }: V1PodSpec): BootstrapSource | undefined {
  for (const container of containers) {
    const entry = findConfigMapEntry(container, volumes, "--envoy-config", "-c");
    if (entry === undefined) continue;
    const forNewPods = findConfigMapEntry(container, volumes, "--gate-bootstrap");
    const isGated = container.args?.includes("--gate-approved") === true;
    return { ...entry, isGated, forNewPods };
  }
  return undefined;
}

/** Returns the ConfigMap entry that is mounted at the path given to one of `flags`. */
function findConfigMapEntry(
  { args = [], volumeMounts = [] }: V1Container,
  volumes: readonly V1Volume[],
  ...flags: readonly string[]
): ConfigMapEntry | undefined {
  const path = args[args.findIndex((arg) => flags.includes(arg)) + 1];
  const cut = path?.lastIndexOf("/") ?? -1;
  if (path === undefined || cut < 0) return undefined;
  const mount = volumeMounts.find(({ mountPath }) => mountPath.replace(/\/$/, "") === path.slice(0, cut));
  const source = volumes.find(({ name }) => name === mount?.name)?.configMap;
  if (source?.name === undefined) return undefined;
  const file = path.slice(cut + 1);
  return { configMap: source.name, key: source.items?.find((item) => item.path === file)?.key ?? file };
}

/** Converts a Kubernetes pod and the status of its epochd containers into the fleet model. */
export function toFleetPod(object: V1Pod, revisions: readonly Revision[], slotStatuses: Pod["slotStatuses"]): Pod {
  const { metadata = {}, spec, status } = object;
  const annotations = metadata.annotations ?? {};
  const active = annotations[ACTIVE_SLOT_ANNOTATION];
  const approved = annotations[APPROVALS_ANNOTATION];
  const changeMarkers = parseChangeMarkers(annotations);
  return {
    name: metadata.name!,
    node: spec?.nodeName ?? "",
    createdAtMs: toUnixMs(metadata.creationTimestamp),
    ready: isReady(object),
    terminating: metadata.deletionTimestamp !== undefined,
    deletionDeadlineMs: metadata.deletionTimestamp === undefined ? undefined : toUnixMs(metadata.deletionTimestamp),
    slotStatuses: markReplacedContainerUnreachable(slotStatuses, status, annotations[REPLACED_CONTAINER_ANNOTATION]),
    images: hasTwoEnvoyContainers(spec!) ? getEnvoyContainerImages(spec!) : undefined,
    activeSlot: active === "a" || active === "b" ? active : undefined,
    pulls: getImagePulls(object, changeMarkers.images),
    approvals: approved?.split(/[\s,]+/).filter((word) => word !== ""),
    changeMarkers,
    differences: listTemplateDifferences(object, revisions),
  };
}

export function isReady({ status }: V1Pod): boolean {
  return status?.conditions?.some(({ type, status }) => type === "Ready" && status === "True") ?? false;
}

function markReplacedContainerUnreachable(
  slotStatuses: Pod["slotStatuses"],
  status: V1PodStatus | undefined,
  replacedContainerId: string | undefined,
): Pod["slotStatuses"] {
  const slot = replacedContainerId && SLOTS.find((one) => getContainerId(status, one) === replacedContainerId);
  return slot
    ? { ...slotStatuses, [slot]: { kind: "silent", problem: "its container is being replaced" } }
    : slotStatuses;
}

function getContainerId(status: V1PodStatus | undefined, slot: Slot): string | undefined {
  return status?.containerStatuses?.find(({ name }) => name === slotContainerName(slot))?.containerID;
}

function toUnixMs(value: Date | string | undefined): number {
  return value === undefined ? 0 : new Date(value).getTime();
}

/**
 * Parses the pod annotations that record which changes the operator has started. Each has the form
 * `TARGET START_TIME [arrived]`.
 */
function parseChangeMarkers(annotations: Readonly<Record<string, string>>): Pod["changeMarkers"] {
  return Object.fromEntries(ASPECTS.flatMap((aspect): [Aspect, ChangeMarker][] => {
    const [target, since, arrived] = (annotations[`${CHANGE_ANNOTATION_PREFIX}${aspect}`] ?? "").split(" ");
    const sinceMs = Date.parse(since ?? "");
    return target === undefined || Number.isNaN(sinceMs)
      ? []
      : [[aspect, { target, sinceMs, arrived: arrived === "arrived" }]];
  }));
}

function getImagePulls({ spec, status }: V1Pod, marker: ChangeMarker | undefined): Readonly<Record<string, ImagePull>> {
  const pulls = (spec?.ephemeralContainers ?? []).filter(({ name, image }) =>
    name === pullContainerName(image!, marker?.sinceMs)
  );
  return Object.fromEntries(pulls.map(({ name, image }): [string, ImagePull] => {
    const state = status?.ephemeralContainerStatuses?.find((one) => one.name === name)?.state;
    const { reason = "", message = "" } = state?.waiting ?? {};
    if (state?.running !== undefined || state?.terminated !== undefined) return [image!, { kind: "done" }];
    return [
      image!,
      /^(ErrImage|ImagePull|InvalidImage)/.test(reason)
        ? { kind: "failed", problem: `${reason}: ${message || image}` }
        : { kind: "in_progress" },
    ];
  }));
}

/**
 * Names the ephemeral container that pulls an image. The name is unique per change, because ephemeral containers cannot
 * be removed or restarted.
 */
function pullContainerName(image: string, sinceMs: number | undefined): string {
  return `${PULL_CONTAINER_PREFIX}${sha256(`${image} ${sinceMs}`).slice(0, 8)}`;
}

/**
 * Builds an ephemeral container that exits immediately. It makes kubelet pull `image` without stopping any container.
 */
export function buildImagePrePullContainer(image: string, { metadata, spec }: V1Pod, mark: ChangeMarker | undefined) {
  const { sinceMs } = mark ?? parseChangeMarkers(metadata?.annotations ?? {}).images ?? {};
  const model = spec!.containers.find(({ name }) => name === slotContainerName("a"))!;
  return {
    name: pullContainerName(image, sinceMs),
    image,
    imagePullPolicy: model.imagePullPolicy,
    command: ["envoy", "--version"],
    securityContext: model.securityContext,
  };
}

type Change = Extract<Step, { kind: "change" }>;

/**
 * Builds the strategic merge patch for a step. It includes the resourceVersion, so it fails if the pod has changed
 * since it was read, for example by another leader.
 */
export function buildPodPatch({ action, mark }: Change, { metadata, status }: V1Pod): object {
  const annotations: Record<string, string | null> = {};
  if (mark !== undefined) {
    const since = new Date(mark.sinceMs).toISOString();
    annotations[`${CHANGE_ANNOTATION_PREFIX}${mark.aspect}`] = `${mark.target} ${since}${
      mark.arrived ? " arrived" : ""
    }`;
  }
  if (action.kind === "approve") annotations[APPROVALS_ANNOTATION] = action.digests.join(",");
  if (action.kind === "forget") annotations[`${CHANGE_ANNOTATION_PREFIX}${action.aspect}`] = null;
  if (action.kind === "activate") annotations[ACTIVE_SLOT_ANNOTATION] = action.slot;
  if (action.kind === "set_image") {
    annotations[REPLACED_CONTAINER_ANNOTATION] = getContainerId(status, action.slot) ?? "";
  }
  const containers = action.kind === "set_image"
    ? [{ name: slotContainerName(action.slot), image: action.image }]
    : undefined;
  const { resourceVersion } = metadata ?? {};
  return { metadata: { resourceVersion, annotations }, ...(containers === undefined ? {} : { spec: { containers } }) };
}
