/**
 * Converts Kubernetes objects into the fleet model, and builds the operator's pod patches.
 *
 * @module
 */

import type {
  V1Container,
  V1LabelSelector,
  V1ObjectMeta,
  V1Pod,
  V1PodSpec,
  V1PodStatus,
  V1PodTemplateSpec,
  V1Volume,
} from "@kubernetes/client-node";
import {
  type Aspect,
  ASPECTS,
  type Images,
  type Move,
  type Pod,
  type Pull,
  type Slot,
  SLOTS,
  type Step,
} from "../fleet/model.ts";
import type { Workload } from "../fleet/resource.ts";
import { sha256 } from "../base/content.ts";

export const ADMITTED = "epochd.dev/admitted-bootstrap";
export const ACTIVE_SLOT = "epochd.dev/active-slot";
const MOVE = "epochd.dev/fleet-";
const PULL = "epochd-pull-";
/**
 * Annotation with the ID of the container that is being replaced for a new image. That container keeps reporting a
 * normal status until kubelet stops it, so its status must be ignored.
 */
const REPLACED = "epochd.dev/replaced-container";

export const containerOf = (slot: Slot): string => `envoy-${slot}`;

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

/** Whether the pod has the two Envoy containers `envoy-a` and `envoy-b`. */
export function hasSlots({ containers }: V1PodSpec): boolean {
  return containers.some(({ name }) => name === containerOf("a")) &&
    containers.some(({ name }) => name === containerOf("b"));
}

export function imagesOf({ containers }: V1PodSpec): Images {
  const image = (slot: Slot) => containers.find(({ name }) => name === containerOf(slot))?.image ?? "";
  return { a: image("a"), b: image("b") };
}

export interface ConfigMapPlace {
  readonly configMap: string;
  readonly key: string;
}

export interface BootstrapPlace extends ConfigMapPlace {
  /** True if epochd loads a changed bootstrap only after the pod's annotation approves it (`--gate-admitted`). */
  readonly isGated: boolean;
  /** The ConfigMap entry with the bootstrap that new pods start with (`--gate-bootstrap`). */
  readonly forNewPods?: ConfigMapPlace;
}

/**
 * Finds the bootstrap's ConfigMap from epochd's arguments. Returns undefined if the file does not come from a
 * ConfigMap.
 */
export function bootstrapPlace({ containers, volumes = [] }: V1PodSpec): BootstrapPlace | undefined {
  for (const container of containers) {
    const place = placeOf(container, volumes, "--envoy-config", "-c");
    if (place === undefined) continue;
    const forNewPods = placeOf(container, volumes, "--gate-bootstrap");
    const isGated = container.args?.includes("--gate-approved") === true;
    return { ...place, isGated, forNewPods };
  }
  return undefined;
}

/** Returns the ConfigMap entry that is mounted at the path given to one of `flags`. */
function placeOf(
  { args = [], volumeMounts = [] }: V1Container,
  volumes: readonly V1Volume[],
  ...flags: readonly string[]
): ConfigMapPlace | undefined {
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
export function podOf(object: V1Pod, template: V1PodTemplateSpec, readings: Pod["readings"]): Pod {
  const { metadata = {}, spec, status } = object;
  const annotations = metadata.annotations ?? {};
  const active = annotations[ACTIVE_SLOT];
  const admitted = annotations[ADMITTED];
  const moves = movesOf(annotations);
  return {
    name: metadata.name!,
    node: spec?.nodeName ?? "",
    createdAtMs: timeOf(metadata.creationTimestamp),
    ready: isReady(object),
    terminating: metadata.deletionTimestamp !== undefined,
    endsAtMs: metadata.deletionTimestamp === undefined ? undefined : timeOf(metadata.deletionTimestamp),
    readings: withoutReplaced(readings, status, annotations[REPLACED]),
    images: hasSlots(spec!) ? imagesOf(spec!) : undefined,
    activeSlot: active === "a" || active === "b" ? active : undefined,
    pulls: pullsOf(object, moves.images),
    admitted: admitted?.split(/[\s,]+/).filter((word) => word !== ""),
    moves,
    differences: template.spec === undefined ? [] : differences(template.spec, spec!),
  };
}

export function isReady({ status }: V1Pod): boolean {
  return status?.conditions?.some(({ type, status }) => type === "Ready" && status === "True") ?? false;
}

function withoutReplaced(
  readings: Pod["readings"],
  status: V1PodStatus | undefined,
  replaced: string | undefined,
): Pod["readings"] {
  const slot = replaced && SLOTS.find((one) => containerIdOf(status, one) === replaced);
  return slot ? { ...readings, [slot]: { kind: "silent", problem: "its container is being replaced" } } : readings;
}

function containerIdOf(status: V1PodStatus | undefined, slot: Slot): string | undefined {
  return status?.containerStatuses?.find(({ name }) => name === containerOf(slot))?.containerID;
}

function timeOf(value: Date | string | undefined): number {
  return value === undefined ? 0 : new Date(value).getTime();
}

/** Parses the change markers in a pod's annotations. Each has the form `TARGET START_TIME [arrived]`. */
function movesOf(annotations: Readonly<Record<string, string>>): Pod["moves"] {
  return Object.fromEntries(ASPECTS.flatMap((aspect): [Aspect, Move][] => {
    const [target, since, arrived] = (annotations[`${MOVE}${aspect}`] ?? "").split(" ");
    const sinceMs = Date.parse(since ?? "");
    return target === undefined || Number.isNaN(sinceMs)
      ? []
      : [[aspect, { target, sinceMs, arrived: arrived === "arrived" }]];
  }));
}

function pullsOf({ spec, status }: V1Pod, move: Move | undefined): Readonly<Record<string, Pull>> {
  const pulls = (spec?.ephemeralContainers ?? []).filter(({ name, image }) => name === pullName(image!, move?.sinceMs));
  return Object.fromEntries(pulls.map(({ name, image }): [string, Pull] => {
    const state = status?.ephemeralContainerStatuses?.find((one) => one.name === name)?.state;
    const { reason = "", message = "" } = state?.waiting ?? {};
    if (state?.running !== undefined || state?.terminated !== undefined) return [image!, { kind: "done" }];
    return [
      image!,
      /^(ErrImage|ImagePull|InvalidImage)/.test(reason)
        ? { kind: "failed", problem: `${reason}: ${message || image}` }
        : { kind: "under_way" },
    ];
  }));
}

/**
 * Names the ephemeral container that pulls an image. The name is unique per change, because ephemeral containers cannot
 * be removed or restarted.
 */
function pullName(image: string, sinceMs: number | undefined): string {
  return `${PULL}${sha256(`${image} ${sinceMs}`).slice(0, 8)}`;
}

/**
 * Builds an ephemeral container that exits immediately. It makes kubelet pull `image` without stopping any container.
 */
export function pullContainer(image: string, { metadata, spec }: V1Pod, mark: Move | undefined) {
  const { sinceMs } = mark ?? movesOf(metadata?.annotations ?? {}).images ?? {};
  const model = spec!.containers.find(({ name }) => name === containerOf("a"))!;
  return {
    name: pullName(image, sinceMs),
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
export function patchOf({ action, mark }: Change, { metadata, status }: V1Pod): object {
  const annotations: Record<string, string | null> = {};
  if (mark !== undefined) {
    const since = new Date(mark.sinceMs).toISOString();
    annotations[`${MOVE}${mark.aspect}`] = `${mark.target} ${since}${mark.arrived ? " arrived" : ""}`;
  }
  if (action.kind === "admit") annotations[ADMITTED] = action.digests.join(",");
  if (action.kind === "forget") annotations[`${MOVE}${action.aspect}`] = null;
  if (action.kind === "activate") annotations[ACTIVE_SLOT] = action.slot;
  if (action.kind === "set_image") annotations[REPLACED] = containerIdOf(status, action.slot) ?? "";
  const containers = action.kind === "set_image"
    ? [{ name: containerOf(action.slot), image: action.image }]
    : undefined;
  const { resourceVersion } = metadata ?? {};
  return { metadata: { resourceVersion, annotations }, ...(containers === undefined ? {} : { spec: { containers } }) };
}

const CONTAINER_FIELDS = ["command", "args", "env", "ports", "resources", "volumeMounts", "securityContext"] as const;

/**
 * Lists the container fields in which a pod does not match its template. Slot images are ignored, as is anything that
 * was injected into the pod, such as tokens and sidecars.
 */
export function differences(template: V1PodSpec, pod: V1PodSpec): readonly string[] {
  const lists = ["initContainers", "containers"] as const;
  return lists.flatMap((list) =>
    (template[list] ?? []).flatMap((wanted) => {
      const path = `${list}[${wanted.name}]`;
      const found = pod[list]?.find(({ name }) => name === wanted.name);
      if (found === undefined) return [path];
      const isSlot = list === "containers" && /^envoy-[ab]$/.test(wanted.name);
      const fields: readonly (keyof V1Container)[] = isSlot ? CONTAINER_FIELDS : ["image", ...CONTAINER_FIELDS];
      return fields.filter((field) => !holds(found[field], wanted[field])).map((field) => `${path}.${field}`);
    })
  );
}

/**
 * Whether `actual` contains everything in `wanted`. List items are matched by name if they have one, otherwise by
 * index.
 */
function holds(there: unknown, wanted: unknown): boolean {
  if (wanted === undefined || wanted === null) return true;
  if (Array.isArray(wanted)) {
    return Array.isArray(there) && wanted.every((one, at) => {
      const name = (one as { name?: string } | null)?.name;
      const other = name === undefined ? there[at] : there.find((candidate) => candidate?.name === name);
      return holds(other, one);
    });
  }
  if (typeof wanted !== "object") return there === wanted;
  return typeof there === "object" && there !== null &&
    Object.entries(wanted).every(([key, value]) => holds((there as Record<string, unknown>)[key], value));
}
