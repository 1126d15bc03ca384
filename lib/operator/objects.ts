// Owns: what the operator reads from objects of Kubernetes, and the patches that it writes. Must not: talk to an API server.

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
/** The container that ends for another image. Until it has, it answers as if nothing were to come. */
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
 * Whether the workload controls the pod; selectors of different workloads can overlap. A Deployment does so through a
 * ReplicaSet, which it names after itself and the pod's `pod-template-hash`.
 */
export function isControlledBy({ metadata }: V1Pod, kind: Workload["kind"], workload: V1ObjectMeta): boolean {
  const owner = metadata?.ownerReferences?.find(({ controller }) => controller);
  if (kind === "DaemonSet") return owner !== undefined && owner.uid === workload.uid;
  return owner?.kind === "ReplicaSet" && owner.name === `${workload.name}-${metadata?.labels?.["pod-template-hash"]}`;
}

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
  /** epochd asks the annotation before it takes another one. */
  readonly isGated: boolean;
  /** What a new pod starts with. */
  readonly forNewPods?: ConfigMapPlace;
}

/** Where the pods have their bootstrap from, by the arguments of epochd; undefined where that is no ConfigMap. */
export function bootstrapPlace({ containers, volumes = [] }: V1PodSpec): BootstrapPlace | undefined {
  for (const container of containers) {
    const place = placeOf(container, volumes, "--envoy-config", "-c");
    if (place === undefined) continue;
    const forNewPods = placeOf(container, volumes, "--gate-bootstrap");
    const isGated = container.args?.includes("--gate-approved") === true;
    return { ...place, isGated, ...(forNewPods === undefined ? {} : { forNewPods }) };
  }
  return undefined;
}

/** The ConfigMap that holds the file which an argument names. */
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
    ...(metadata.deletionTimestamp === undefined ? {} : { endsAtMs: timeOf(metadata.deletionTimestamp) }),
    readings: withoutReplaced(readings, status, annotations[REPLACED]),
    ...(hasSlots(spec!) ? { images: imagesOf(spec!) } : {}),
    ...(active === "a" || active === "b" ? { activeSlot: active } : {}),
    pulls: pullsOf(object, moves.images),
    ...(admitted === undefined ? {} : { admitted: admitted.split(/[\s,]+/).filter((word) => word !== "") }),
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
  return slot ? { ...readings, [slot]: { kind: "silent", problem: "its container is replaced" } } : readings;
}

function containerIdOf(status: V1PodStatus | undefined, slot: Slot): string | undefined {
  return status?.containerStatuses?.find(({ name }) => name === containerOf(slot))?.containerID;
}

function timeOf(value: Date | string | undefined): number {
  return value === undefined ? 0 : new Date(value).getTime();
}

/** `TARGET SINCE [arrived]` */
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

/** Another one for each change: such a container can't be removed or started again. */
function pullName(image: string, sinceMs: number | undefined): string {
  return `${PULL}${sha256(`${image} ${sinceMs}`).slice(0, 8)}`;
}

/** A container of the pod that ends at once: kubelet brings its image to the node and ends nothing else. */
export function pullContainer(image: string, { metadata, spec }: V1Pod, mark: Move | undefined) {
  const { sinceMs } = mark ?? movesOf(metadata?.annotations ?? {}).images ?? {};
  const model = spec!.containers.find(({ name }) => name === containerOf("a"))!;
  return {
    name: pullName(image, sinceMs),
    image,
    ...(model.imagePullPolicy === undefined ? {} : { imagePullPolicy: model.imagePullPolicy }),
    command: ["envoy", "--version"],
    ...(model.securityContext === undefined ? {} : { securityContext: model.securityContext }),
  };
}

type Change = Extract<Step, { kind: "change" }>;

/** A strategic merge patch. The resource version refuses it where another leader was faster. */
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

/** What the template says and the pod does not, the images of slots apart. What others add to pods (tokens, sidecars) is no difference. */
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
