/**
 * Reconciles one EnvoyFleet: reads the cluster, gets the next step from lib/fleet and executes it.
 *
 * @module
 */

import type { V1Pod } from "@kubernetes/client-node";
import { messageOf } from "../base/errors.ts";
import { sha256 } from "../base/content.ts";
import type { Failure, Fleet, Goal, Memory, Pod, Step } from "../fleet/model.ts";
import { nextStep, taken } from "../fleet/next_step.ts";
import { readSpec } from "../fleet/resource.ts";
import { type FleetStatus, memoryOf, statusOf, unusableStatus } from "../fleet/status.ts";
import type { Epochds } from "./epochds.ts";
import {
  type FleetObject,
  isApiServerError,
  type Kubernetes,
  refusalOf,
  statusCode,
  type WorkloadObject,
} from "./kubernetes.ts";
import type { Tell } from "./log.ts";
import { bootstrapPlace, type ConfigMapPlace, hasSlots, imagesOf, patchOf, podOf, pullContainer } from "./objects.ts";

export type Looked = "changed" | "waits";

/** The desired bootstrap and the one that new pods start with, as read from their ConfigMaps. */
interface Bootstrap {
  readonly text?: string;
  readonly forNewPods?: ConfigMapPlace & { readonly text: string };
}

/** Reconciles EnvoyFleets. It keeps no state between passes. */
export class Fleets {
  constructor(
    private readonly kubernetes: Kubernetes,
    private readonly epochds: Epochds,
    private readonly tell: Tell,
    /** Checked again before every change, because the Lease may have been lost in the meantime. */
    private readonly leads: () => boolean,
  ) {}

  /**
   * Executes the fleet's next step, followed by any further steps that need no fresh read of the cluster.
   *
   * @throws If the Kubernetes API server is unreachable or returns a transient error.
   */
  async look(object: FleetObject): Promise<Looked> {
    try {
      return await this.#look(object);
    } catch (error) {
      // Report any other error in this fleet's status, so that the other fleets continue and it is not logged as an API
      // server outage.
      const refused = isApiServerError(error) ? refusalOf(error) : `the operator failed: ${messageOf(error)}`;
      if (refused === undefined) throw error;
      return await this.#unusable(object, refused);
    }
  }

  async #look(object: FleetObject): Promise<Looked> {
    const read = readSpec(object.spec);
    if (read.kind === "refused") return await this.#unusable(object, read.problem);
    const workload = await this.kubernetes.workload(read.workload);
    const objects = workload.pods;
    const bootstrap = await this.#bootstrapOf(workload);
    const handedOn = bootstrap.forNewPods;
    const isMoving = ({ metadata }: V1Pod) =>
      Object.entries(metadata?.annotations ?? {}).some(([key, value]) =>
        key.startsWith("epochd.dev/fleet-") && !value.endsWith(" arrived")
      );
    const readings = await this.epochds.read(objects, isMoving);
    let fleet: Fleet = {
      spec: read.spec,
      goal: goalOf(workload, bootstrap.text, read.spec.recreate),
      forNewPods: handedOn && { bootstrap: handedOn.text && sha256(handedOn.text) },
      memory: memoryOf(object.status),
      pods: objects.map((pod) =>
        withoutDifferences(podOf(pod, workload.template, readings(pod)), workload.rollsByItself)
      ),
      podless: Math.max(0, workload.podCount - objects.length),
      nowMs: Date.now(),
    };
    try {
      while (true) {
        const step = nextStep(fleet);
        if (!this.leads()) return "waits";
        const looked = await this.#take(step, fleet, object, objects, bootstrap);
        const next = taken(fleet, step);
        if (next === undefined) return looked;
        fleet = next;
      }
    } catch (error) {
      // The object was modified or deleted since it was read, so reconcile again.
      if (statusCode(error) === 409 || statusCode(error) === 404) return "changed";
      throw error;
    }
  }

  async #take(
    step: Step,
    fleet: Fleet,
    object: FleetObject,
    objects: readonly V1Pod[],
    bootstrap: Bootstrap,
  ): Promise<Looked> {
    const name = object.metadata.name!;
    const { proven, failures } = fleet.memory;
    switch (step.kind) {
      case "wait":
        await this.#keepStatus(fleet, step, object);
        return "waits";
      case "fail": {
        const { failure } = step;
        await this.#keepStatus(withMemory(fleet, { proven, failures: kept(failures, failure) }), step, object);
        const { pod, node, reason, message: detail } = failure;
        this.tell({ kind: "fleet_stopped", fleet: name, pod, node, reason, detail });
        await this.#event(objects, pod, "Warning", reason, `${detail}; rollout of fleet ${name} stopped`);
        return "changed";
      }
      case "prove":
        await this.#keepStatus(withMemory(fleet, { proven: step.goal, failures: [] }), step, object);
        return "changed";
      case "hand_on": {
        const { configMap, key } = bootstrap.forNewPods!;
        await this.kubernetes.setConfigMapValue(configMap, key, bootstrap.text!);
        this.tell({ kind: "bootstrap_handed_on", fleet: name, bootstrap: step.bootstrap });
        return "changed";
      }
      case "change":
        await this.#change(step, name, objects);
        return "changed";
    }
  }

  async #change(step: Extract<Step, { kind: "change" }>, fleet: string, objects: readonly V1Pod[]): Promise<void> {
    const { action, mark } = step;
    const pod = objects.find(({ metadata }) => metadata?.name === step.pod)!;
    if (action.kind === "delete") await this.kubernetes.deletePod(step.pod, pod.metadata!.uid);
    else {
      // Write the change marker before pulling. A repeated pull is harmless, but a pod without a marker would not count
      // against the wave size.
      if (action.kind !== "pull" || mark !== undefined) {
        await this.kubernetes.patchPod(step.pod, patchOf(step, pod));
      }
      if (action.kind === "pull") {
        await this.kubernetes.addEphemeralContainer(step.pod, pullContainer(action.image, pod, mark));
      }
    }
    this.epochds.forget(pod);
    const { kind, ...details } = action;
    const change = [kind, ...Object.values(details).flat()].join(" ");
    this.tell({
      kind: "fleet_changed",
      fleet,
      pod: step.pod,
      change,
      ...(mark === undefined ? {} : { target: mark.target }),
    });
    if (mark?.arrived === false) {
      await this.#event(objects, step.pod, "Normal", "FleetChange", `started updating to ${mark.target}`);
    }
  }

  /** Records a Kubernetes Event on a pod. Errors are ignored, since events are only informational. */
  async #event(objects: readonly V1Pod[], name: string, type: "Normal" | "Warning", reason: string, message: string) {
    const pod = objects.find(({ metadata }) => metadata?.name === name);
    if (pod !== undefined) await this.kubernetes.tell({ pod, type, reason, message }).catch(() => {});
  }

  async #bootstrapOf({ template }: WorkloadObject): Promise<Bootstrap> {
    const place = bootstrapPlace(template.spec!);
    if (place?.isGated !== true) return {};
    const text = await this.kubernetes.configMapValue(place.configMap, place.key);
    const { forNewPods } = place;
    if (forNewPods === undefined) return { text };
    try {
      const { configMap, key } = forNewPods;
      return { text, forNewPods: { ...forNewPods, text: await this.kubernetes.configMapValue(configMap, key) } };
    } catch (error) {
      // The chart creates this ConfigMap. The operator has no permission to create it.
      if (statusCode(error) === 404) return { text };
      throw error;
    }
  }

  async #keepStatus(fleet: Fleet, step: Step, object: FleetObject): Promise<void> {
    const { metadata: { name, generation = 0 }, status: before } = object;
    const status = statusOf(fleet, step, generation, before);
    if (isSame(status, before)) return;
    await this.kubernetes.setStatus(object, status);
    if (status.phase === before?.phase && status.updated === before.updated) return;
    const { phase, updated, nodes } = status;
    this.tell({ kind: "fleet_phase", fleet: name!, phase, updated, nodes });
  }

  /** Marks the fleet as Unusable in its status. The problem is logged only when that changes the status. */
  async #unusable(object: FleetObject, problem: string): Promise<Looked> {
    const { metadata: { name, generation = 0 }, status: before } = object;
    const status = unusableStatus(problem, generation, Date.now(), before);
    if (!this.leads() || isSame(status, before)) return "waits";
    await this.kubernetes.setStatus(object, status);
    this.tell({ kind: "fleet_unusable", fleet: name!, problem });
    return "waits";
  }
}

function goalOf({ template, rollsByItself }: WorkloadObject, bootstrap: string | undefined, recreate: boolean): Goal {
  const spec = template.spec!;
  return {
    bootstrap: bootstrap === undefined ? undefined : sha256(bootstrap),
    images: rollsByItself || !hasSlots(spec) ? undefined : imagesOf(spec),
    template: rollsByItself || !recreate ? undefined : sha256(JSON.stringify(spec)).slice(0, 12),
  };
}

/** Only the most recent failures are kept in the status, because Kubernetes objects have a size limit. */
const MOST_FAILURES = 20;

function kept(failures: readonly Failure[], failure: Failure): readonly Failure[] {
  return [...failures, failure].slice(-MOST_FAILURES);
}

function withMemory(fleet: Fleet, memory: Memory): Fleet {
  return { ...fleet, memory };
}

function withoutDifferences(pod: Pod, rollsByItself: boolean): Pod {
  return rollsByItself ? { ...pod, differences: [] } : pod;
}

/** Compares two statuses regardless of key order, which the API server does not preserve. */
function isSame(one: FleetStatus, other: FleetStatus | undefined): boolean {
  const sorted = (value: unknown): unknown =>
    Array.isArray(value) ? value.map(sorted) : typeof value !== "object" || value === null ? value : Object.fromEntries(
      Object.entries(value).sort(([a], [b]) => a < b ? -1 : 1).map(([key, inner]) => [key, sorted(inner)]),
    );
  return JSON.stringify(sorted(one)) === JSON.stringify(sorted(other));
}
