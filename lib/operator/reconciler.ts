/**
 * Reconciles one EnvoyFleet: reads the cluster, gets the next step from lib/fleet and executes it.
 *
 * @module
 */

import type { V1Pod } from "@kubernetes/client-node";
import { getErrorMessage } from "../base/errors.ts";
import { sha256 } from "../base/content.ts";
import type { Failure, Fleet, Goal, PersistedFleetState, Step } from "../fleet/model.ts";
import { nextStep, predictFleetAfter } from "../fleet/next_step.ts";
import { KIND, parseFleetSpec } from "../fleet/resource.ts";
import {
  buildFleetStatus,
  buildUnusableStatus,
  type FleetStatus,
  readPersistedState,
  savedStatusSchema,
} from "../fleet/status.ts";
import type { PodStatusPoller } from "./status_poller.ts";
import {
  describePermanentError,
  type FleetObject,
  getStatusCode,
  ignoreNotFound,
  isApiServerError,
  type Kubernetes,
  type ObjectEvent,
  type WorkloadObject,
} from "./kubernetes.ts";
import type { OperatorLog } from "./log.ts";
import {
  buildImagePrePullContainer,
  buildPodPatch,
  type ConfigMapEntry,
  findBootstrapSource,
  getEnvoyContainerImages,
  hasTwoEnvoyContainers,
  toFleetPod,
} from "./objects.ts";
import { findNewRevisionLabel, REVISION_LABEL } from "./revisions.ts";

export type ReconcileResult = "changed" | "waits";

/** The annotation of the ConfigMap for new pods that has a copy of the fleet's persisted state. */
const SAVED_STATUS_ANNOTATION = "epochd.dev/saved-status";

/** The desired bootstrap and the one that new pods start with, as read from their ConfigMaps. */
interface Bootstrap {
  readonly text?: string;
  readonly forNewPods?: ConfigMapEntry & { readonly text?: string; readonly savedStatus?: string };
}

/** Reconciles EnvoyFleets. It keeps no state between passes. */
export class FleetReconciler {
  constructor(
    private readonly kubernetes: Kubernetes,
    private readonly poller: PodStatusPoller,
    private readonly log: OperatorLog,
    /** Checked again before every change, because the Lease may have been lost in the meantime. */
    private readonly isLeader: () => boolean,
  ) {}

  /**
   * Executes the fleet's next step, followed by any further steps that need no fresh read of the cluster.
   *
   * @throws If the Kubernetes API server is unreachable or returns a transient error.
   */
  async reconcile(object: FleetObject): Promise<ReconcileResult> {
    try {
      return await this.#reconcile(object);
    } catch (error) {
      // Report any other error in this fleet's status, so that the other fleets continue and it is not logged as an API
      // server outage.
      const problem = isApiServerError(error)
        ? describePermanentError(error)
        : `the operator failed: ${getErrorMessage(error)}`;
      if (problem === undefined) throw error;
      return await this.#markUnusable(object, problem, getStatusCode(error) === 404 ? "reconciling" : "stalled");
    }
  }

  async #reconcile(object: FleetObject): Promise<ReconcileResult> {
    const read = parseFleetSpec(object.spec);
    if (read.kind === "refused") return await this.#markUnusable(object, read.problem, "stalled");
    const workload = await this.kubernetes.readWorkloadWithPods(read.workload);
    const objects = workload.pods;
    const bootstrap = await this.#readBootstrap(workload);
    const published = bootstrap.forNewPods;
    const status = await this.#saveOrRestoreStatus(object, published);
    const persisted = readPersistedState(status);
    const { spec } = parseFleetSpec(object.spec, status?.controls) as typeof read;
    const isChanging = ({ metadata }: V1Pod) =>
      persisted.blocked?.some(({ pod }) => pod === metadata?.name) === true ||
      Object.entries(metadata?.annotations ?? {}).some(([key, value]) =>
        key.startsWith("epochd.dev/fleet-") && !value.endsWith(" arrived")
      );
    // Judge a new generation only by what the pods report after it was applied.
    const isNewGeneration = object.status?.observedGeneration !== object.metadata.generation;
    if (isNewGeneration) { for (const pod of objects) this.poller.invalidate(pod); }
    const slotStatuses = await this.poller.refreshAndGetStatusLookup(objects, isChanging);
    let fleet: Fleet = {
      spec,
      goal: buildDesiredFleetState(workload, bootstrap.text, spec.recreate),
      workload: workload.observed,
      forNewPods: published && { bootstrap: published.text && sha256(published.text) },
      bootstrapConfigMap: findBootstrapSource(workload.template.spec!)?.configMap,
      persisted,
      pods: objects.map((pod) => toFleetPod(pod, workload.revisions, slotStatuses(pod))),
      nodesWithoutPod: Math.max(0, workload.observed.podCount - objects.length),
      nowMs: Date.now(),
    };
    try {
      if (await this.#updateRevisionLabels(workload)) return "changed";
      while (true) {
        const step = nextStep(fleet);
        if (!this.isLeader()) return "waits";
        if (isNewGeneration) {
          await this.#updateStatus(fleet, step, object);
          return "changed";
        }
        const result = await this.#executeStep(step, fleet, object, objects, bootstrap);
        const next = predictFleetAfter(fleet, step);
        if (next === undefined) return result;
        fleet = next;
      }
    } catch (error) {
      // The object was modified or deleted since it was read, so reconcile again.
      if (getStatusCode(error) === 409 || getStatusCode(error) === 404) return "changed";
      throw error;
    }
  }

  /** Returns the fleet's status and keeps a copy of it. Returns that copy if the EnvoyFleet was recreated. */
  async #saveOrRestoreStatus(
    { status }: FleetObject,
    copy: Bootstrap["forNewPods"],
  ): Promise<Partial<FleetStatus> | undefined> {
    if (copy === undefined) return status;
    if (status?.proven === undefined) return savedStatusSchema.parse(JSON.parse(copy.savedStatus ?? "{}"));
    const text = JSON.stringify(savedStatusSchema.parse(status));
    if (text !== copy.savedStatus && this.isLeader()) {
      await this.kubernetes.applyConfigMap(copy.configMap, "annotations", { [SAVED_STATUS_ANNOTATION]: text });
    }
    return status;
  }

  /** Labels the pods that were updated in place with their new revision. Returns whether there were any. */
  async #updateRevisionLabels({ pods, revisions }: WorkloadObject): Promise<boolean> {
    let hasChanged = false;
    for (const pod of pods) {
      const hash = findNewRevisionLabel(pod, revisions);
      if (hash === undefined || !this.isLeader()) continue;
      const { name, resourceVersion } = pod.metadata!;
      await this.kubernetes.patchPod(name!, { metadata: { resourceVersion, labels: { [REVISION_LABEL]: hash } } });
      hasChanged = true;
    }
    return hasChanged;
  }

  async #executeStep(
    step: Step,
    fleet: Fleet,
    object: FleetObject,
    objects: readonly V1Pod[],
    bootstrap: Bootstrap,
  ): Promise<ReconcileResult> {
    const name = object.metadata.name!;
    const { persisted } = fleet;
    switch (step.kind) {
      case "wait":
        await this.#updateStatus(withPersistedState(fleet, step.persisted ?? persisted), step, object);
        return "waits";
      case "fail": {
        const { failure } = step;
        await this.#updateStatus(
          withPersistedState(fleet, { ...persisted, failures: appendFailure(persisted.failures, failure) }),
          step,
          object,
        );
        const { pod, node, reason, message: detail } = failure;
        this.log({ kind: "fleet_stopped", fleet: name, pod, node, reason, detail });
        // The failure is persisted above, so neither a later pass nor a new leader repeats these Events.
        const event = { type: "Warning", reason, message: describeFailureForEvent(failure) } as const;
        await this.#recordEvent({ ...event, kind: KIND, metadata: object.metadata });
        const { metadata } = objects.find(({ metadata }) => metadata?.name === pod)!;
        await this.#recordEvent({ ...event, kind: "Pod", metadata: metadata! });
        return "changed";
      }
      case "prove":
        await this.#updateStatus(withPersistedState(fleet, { proven: step.goal, failures: [] }), step, object);
        return "changed";
      case "hand_on": {
        const { configMap, key } = bootstrap.forNewPods!;
        await this.kubernetes.applyConfigMap(configMap, "data", { [key]: bootstrap.text! });
        this.log({ kind: "bootstrap_published", fleet: name, bootstrap: step.bootstrap });
        return "changed";
      }
      case "change":
        await this.#changePod(step, name, objects);
        return "changed";
    }
  }

  async #changePod(step: Extract<Step, { kind: "change" }>, fleet: string, objects: readonly V1Pod[]): Promise<void> {
    const { action, mark } = step;
    const pod = objects.find(({ metadata }) => metadata?.name === step.pod)!;
    if (action.kind === "delete") await this.kubernetes.deletePod(step.pod, pod.metadata!.uid);
    else {
      // Annotate the pod as changing before pulling the image. A repeated pull is harmless, but a pod without the
      // annotation would not count against the wave size.
      if (action.kind !== "pull" || mark !== undefined) {
        await this.kubernetes.patchPod(step.pod, buildPodPatch(step, pod));
      }
      if (action.kind === "pull") {
        await this.kubernetes.addEphemeralContainer(step.pod, buildImagePrePullContainer(action.image, pod, mark));
      }
    }
    this.poller.invalidate(pod);
    const { kind, ...details } = action;
    const change = [kind, ...Object.values(details).flat()].join(" ");
    this.log({
      kind: "fleet_changed",
      fleet,
      pod: step.pod,
      change,
      ...(mark === undefined ? {} : { target: mark.target }),
    });
    if (mark?.arrived === false) {
      const message = `started updating to ${mark.target}`;
      await this.#recordEvent({ kind: "Pod", metadata: pod.metadata!, type: "Normal", reason: "FleetChange", message });
    }
  }

  /** Records a Kubernetes Event. Errors are ignored, since the fleet's status has the same information. */
  async #recordEvent(event: ObjectEvent): Promise<void> {
    await this.kubernetes.createEvent(event).catch(() => {});
  }

  async #readBootstrap({ template }: WorkloadObject): Promise<Bootstrap> {
    const source = findBootstrapSource(template.spec!);
    if (source?.isGated !== true) return {};
    const text = (await this.kubernetes.readConfigMap(source.configMap)).data?.[source.key];
    const { forNewPods } = source;
    if (forNewPods === undefined) return { text };
    const { data, metadata } = await this.kubernetes.readConfigMap(forNewPods.configMap).catch(ignoreNotFound) ?? {};
    const savedStatus = metadata?.annotations?.[SAVED_STATUS_ANNOTATION];
    return { text, forNewPods: { ...forNewPods, text: data?.[forNewPods.key], savedStatus } };
  }

  async #updateStatus(fleet: Fleet, step: Step, object: FleetObject): Promise<void> {
    const { metadata: { name, generation = 0 }, status: before } = object;
    const status = buildFleetStatus(fleet, step, generation, before);
    if (isSameStatus(status, before)) return;
    await this.kubernetes.replaceFleetStatus(object, status);
    if (status.phase === before?.phase && status.updated === before.updated) return;
    const { phase, updated, nodes } = status;
    this.log({ kind: "fleet_phase", fleet: name!, phase, updated, nodes });
  }

  /** Marks the fleet as Unusable in its status. The problem is logged only when that changes the status. */
  async #markUnusable(object: FleetObject, problem: string, kind: "stalled" | "reconciling"): Promise<ReconcileResult> {
    const { metadata: { name, generation = 0 }, status: before } = object;
    const status = buildUnusableStatus(problem, generation, Date.now(), before, kind);
    if (!this.isLeader() || isSameStatus(status, before)) return "waits";
    await this.kubernetes.replaceFleetStatus(object, status);
    this.log({ kind: "fleet_unusable", fleet: name!, problem });
    return "waits";
  }
}

function buildDesiredFleetState(
  { template, isRolledByKubernetes }: WorkloadObject,
  bootstrap: string | undefined,
  recreate: boolean,
): Goal {
  const spec = template.spec!;
  return {
    bootstrap: bootstrap === undefined ? undefined : sha256(bootstrap),
    images: isRolledByKubernetes || !hasTwoEnvoyContainers(spec) ? undefined : getEnvoyContainerImages(spec),
    template: isRolledByKubernetes || !recreate ? undefined : sha256(JSON.stringify(template)).slice(0, 12),
  };
}

/** Only the most recent failures are kept in the status, because Kubernetes objects have a size limit. */
const MAX_FAILURES = 20;

function appendFailure(failures: readonly Failure[], failure: Failure): readonly Failure[] {
  return [...failures, failure].slice(-MAX_FAILURES);
}

function describeFailureForEvent({ target, node, message }: Failure): string {
  return `rollout of ${target.replace(/^(bootstrap:.{12}).*/, "$1")} stopped on node ${node}: ${message}`;
}

function withPersistedState(fleet: Fleet, persisted: PersistedFleetState): Fleet {
  return { ...fleet, persisted };
}

/** Compares two statuses regardless of key order, which the API server does not preserve. */
function isSameStatus(one: FleetStatus, other: FleetStatus | undefined): boolean {
  const sorted = (value: unknown): unknown =>
    Array.isArray(value) ? value.map(sorted) : typeof value !== "object" || value === null ? value : Object.fromEntries(
      Object.entries(value).sort(([a], [b]) => a < b ? -1 : 1).map(([key, inner]) => [key, sorted(inner)]),
    );
  return JSON.stringify(sorted(one)) === JSON.stringify(sorted(other));
}
