/**
 * Simulates kubelet and epochd for a fleet's pods on a real API server: it maintains the pods' status and serves
 * epochd's API over TLS. tests/support/fleet_world.ts models how a node reacts to a change.
 *
 * @module
 */
import type { V1DaemonSet, V1Pod, V1PodTemplateSpec } from "@kubernetes/client-node";
import type { Slot, SlotStatus } from "../../lib/fleet/model.ts";
import { sha256 } from "../../lib/base/content.ts";
import { ACTIVE_SLOT_ANNOTATION, APPROVALS_ANNOTATION, getEnvoyContainerImages } from "../../lib/operator/objects.ts";
import { REVISION_LABEL } from "../../lib/operator/revisions.ts";
import { makeCertificate } from "../support/certificates.ts";
import { type Flaw, SimulatedFleet } from "../support/fleet_world.ts";
import { pause, until } from "../support/until.ts";
import type { ApiServer } from "./api_server.ts";

export const SERVER_NAME = "epochd.edge.test";
export const KEY = "epochd_read_test";
const PODS = "/api/v1/namespaces/edge/pods";
const DAEMON_SET = "/apis/apps/v1/namespaces/edge/daemonsets/edge-epochd";
/** Simulated time runs this many times faster than real time. */
const SPEEDUP = 10;
const TICK_MS = 200;

export class SimulatedNodes implements AsyncDisposable {
  readonly world: SimulatedFleet;
  readonly #listeners: readonly Deno.TlsListener[];
  #simulation: Promise<void> = Promise.resolve();
  /** Number of requests that the simulated epochd APIs have received. */
  requestCount = 0;
  /** The largest number of nodes that had no pod at the same time. */
  maxNodesWithoutPod = 0;
  /** If set, the first node's simulated epochd returns this body instead of its real status. */
  forgedStatus: string | undefined;
  #ended = false;

  private constructor(private readonly api: ApiServer, readonly port: number, world: SimulatedFleet) {
    this.world = world;
    const { certPath, keyPath } = makeCertificate(api.directory, "pods", {
      altNames: `DNS:${SERVER_NAME},IP:${nodeAddress(0)}`,
    });
    const pair = { cert: Deno.readTextFileSync(certPath), key: Deno.readTextFileSync(keyPath) };
    this.#listeners = (["a", "b"] as const).map((slot, at) => {
      const listener = Deno.listenTls({ hostname: "0.0.0.0", port: port + at, ...pair });
      void this.#serveFakeEpochdApi(listener, slot);
      return listener;
    });
  }

  /** Creates a pod from the template on each of `count` nodes. `bootstrap` is the digest that they initially serve. */
  static async start(
    api: ApiServer,
    port: number,
    count: number,
    template: V1PodTemplateSpec,
    bootstrap: string,
    flaws: ReadonlyMap<string, Flaw>,
  ): Promise<SimulatedNodes> {
    const world = new SimulatedFleet(count, { images: getEnvoyContainerImages(template.spec!), bootstrap }, flaws);
    const nodes = new SimulatedNodes(api, port, world);
    for (const at of world.nodes.keys()) await nodes.#makePod(at, template);
    const status = { desiredNumberScheduled: count, currentNumberScheduled: count, numberReady: count };
    await api.request("PATCH", `${DAEMON_SET}/status`, { status }, "application/merge-patch+json");
    nodes.#simulation = nodes.#runSimulation();
    return nodes;
  }

  async #makePod(nodeIndex: number, template: V1PodTemplateSpec): Promise<void> {
    const { name } = this.world.nodes[nodeIndex]!;
    const daemonSet = await this.api.request("GET", DAEMON_SET);
    const metadata = { ...await this.#recordRevision(daemonSet), name: `pod-${name}` };
    await this.api.request("POST", PODS, { metadata, spec: { ...template.spec, nodeName: name } });
    const status = { phase: "Running", podIP: nodeAddress(nodeIndex), conditions: [{ type: "Ready", status: "True" }] };
    await this.api.request("PATCH", `${PODS}/${metadata.name}/status`, { status }, "application/merge-patch+json");
  }

  /**
   * Creates a replacement pod from the current template, with the bootstrap that the operator published for new pods.
   */
  async #makeReplacementPod(nodeIndex: number): Promise<void> {
    const { spec } = await this.api.request("GET", DAEMON_SET);
    const { data } = await this.api.request("GET", "/api/v1/namespaces/edge/configmaps/edge-epochd-approved");
    const text = data?.["envoy.yaml"];
    if (text !== undefined) this.world.forNewPods = sha256(text);
    this.world.recreatePod(nodeIndex);
    await this.#makePod(nodeIndex, spec.template);
  }

  async pods(): Promise<readonly V1Pod[]> {
    return (await this.api.request("GET", PODS)).items;
  }

  /** Deletes a pod and waits for its replacement. */
  async replacePod({ metadata }: V1Pod): Promise<void> {
    const path = `${PODS}/${metadata!.name}`;
    await this.api.request("DELETE", path);
    await until("the replacement pod exists", async () => {
      const { metadata: now, status } = await this.api.request("GET", path);
      return now.uid !== metadata!.uid && status.podIP !== undefined;
    });
  }

  /** Simulates kubelet delivering an edited bootstrap, given by its digest, to all pods. */
  deliverBootstrap(bootstrap: string): void {
    this.world.goal = { ...this.world.goal, bootstrap };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#ended = true;
    for (const listener of this.#listeners) listener.close();
    await this.#simulation;
  }

  async #runSimulation(): Promise<void> {
    let lastMs = performance.now();
    while (!this.#ended) {
      await pause(TICK_MS);
      const pods = await this.pods().catch(() => undefined) ?? [];
      if (pods.length > 0) await this.#replaceDeletedPods(pods).catch(() => {});
      await this.#observeDaemonSet().catch(() => {});
      for (const pod of pods) {
        const node = this.world.nodes.find(({ name }) => name === pod.spec!.nodeName);
        if (node === undefined || pod.metadata!.deletionTimestamp !== undefined) continue;
        const annotations = pod.metadata!.annotations ?? {};
        const active = annotations[ACTIVE_SLOT_ANNOTATION];
        if (active === "a" || active === "b") node.activeSlot = active;
        this.world.setImages(node, getEnvoyContainerImages(pod.spec!));
        node.approved = annotations[APPROVALS_ANNOTATION]?.split(",") ?? [];
        await this.#reportEphemeralContainerPulls(pod).catch(() => {});
      }
      const nowMs = performance.now();
      this.world.advanceTime((nowMs - lastMs) * SPEEDUP);
      lastMs = nowMs;
    }
  }

  /** Simulates the DaemonSet controller saving the template. Returns the labels and owners of that revision's pods. */
  async #recordRevision({ apiVersion, kind, metadata: owner = {}, spec }: V1DaemonSet): Promise<object> {
    const { template } = spec!;
    const hash = sha256(JSON.stringify(template)).slice(0, 10);
    const metadata = {
      labels: { ...template.metadata!.labels, [REVISION_LABEL]: hash },
      ownerReferences: [{ apiVersion, kind, name: owner.name, uid: owner.uid, controller: true }],
    };
    const path = `/apis/apps/v1/namespaces/edge/controllerrevisions/${hash}?fieldManager=test`;
    const data = { spec: { template } };
    const revision = {
      apiVersion,
      kind: "ControllerRevision",
      metadata: { ...metadata, name: hash },
      data,
      revision: owner.generation,
    };
    await this.api.request("PATCH", path, revision, "application/apply-patch+yaml");
    return metadata;
  }

  /** Simulates the DaemonSet controller reporting that it has seen the current generation. */
  async #observeDaemonSet(): Promise<void> {
    const daemonSet = await this.api.request("GET", DAEMON_SET);
    const { metadata: { generation }, status } = daemonSet;
    if (status.observedGeneration === generation) return;
    await this.#recordRevision(daemonSet);
    const patch = { status: { observedGeneration: generation } };
    await this.api.request("PATCH", `${DAEMON_SET}/status`, patch, "application/merge-patch+json");
  }

  /** Simulates kubelet removing deleted pods and the DaemonSet controller replacing them. */
  async #replaceDeletedPods(pods: readonly V1Pod[]): Promise<void> {
    const ending = pods.filter(({ metadata }) => metadata!.deletionTimestamp !== undefined);
    const podless = [...this.world.nodes.keys()].filter((at) =>
      pods.every(({ spec }) => spec!.nodeName !== this.world.nodes[at]!.name)
    );
    this.maxNodesWithoutPod = Math.max(this.maxNodesWithoutPod, ending.length + podless.length);
    for (const { metadata } of ending) {
      await this.api.request("DELETE", `${PODS}/${metadata!.name}?gracePeriodSeconds=0`);
    }
    for (const at of podless) await this.#makeReplacementPod(at);
  }

  /** Simulates kubelet pulling the images of new ephemeral containers and reporting their status. */
  async #reportEphemeralContainerPulls({ metadata, spec, status }: V1Pod): Promise<void> {
    const containers = spec!.ephemeralContainers ?? [];
    if (containers.length === (status?.ephemeralContainerStatuses ?? []).length) return;
    const ephemeralContainerStatuses = containers.map(({ name, image }) => ({
      name,
      image,
      imageID: "",
      ready: false,
      restartCount: 0,
      state: this.world.flaws.get(image!) === "no_image"
        ? { waiting: { reason: "ErrImagePull", message: "not found" } }
        : { terminated: { exitCode: 0 } },
    }));
    const path = `${PODS}/${metadata!.name}/status`;
    await this.api.request("PATCH", path, { status: { ephemeralContainerStatuses } }, "application/merge-patch+json");
  }

  async #serveFakeEpochdApi(listener: Deno.TlsListener, slot: Slot): Promise<void> {
    while (!this.#ended) {
      const connection = await listener.accept().catch(() => undefined);
      if (connection !== undefined) void this.#respondWithSimulatedStatus(connection, slot).catch(() => {});
    }
  }

  async #respondWithSimulatedStatus(connection: Deno.TlsConn, slot: Slot): Promise<void> {
    this.requestCount++;
    const at = nodeIndexForAddress((connection.localAddr as Deno.NetAddr).hostname);
    const pod = this.world.fleet.pods[at];
    const reading = pod?.slotStatuses[slot];
    try {
      const buffer = new Uint8Array(4_096);
      const request = new TextDecoder().decode(buffer.subarray(0, await connection.read(buffer) ?? 0));
      if (reading === undefined || reading.kind === "silent") return;
      const isKnown = request.includes(`authorization: Bearer ${KEY}\r\n`);
      const forged = at === 0 ? this.forgedStatus : undefined;
      const body = forged ?? (isKnown ? JSON.stringify({ services: { envoy: toServiceStatus(reading) } }) : "{}");
      const head = `HTTP/1.1 ${isKnown ? 200 : 401} x\r\ncontent-length: ${body.length}\r\n\r\n`;
      await connection.write(new TextEncoder().encode(head + body));
    } finally {
      connection.close();
    }
  }
}

/** Returns the pod IP address of a node index. Every address in 127.0.0.0/8 reaches the local listener. */
const nodeAddress = (at: number) => `127.20.${Math.floor(at / 250)}.${at % 250 + 1}`;

function nodeIndexForAddress(address: string): number {
  const [, , high, low] = address.split(".").map(Number);
  return high! * 250 + low! - 1;
}

/**
 * Converts the simulated status of one Envoy container (slot) into a service entry of epochd's `GET /v1/status`
 * response.
 */
function toServiceStatus(reading: Exclude<SlotStatus, { kind: "silent" }>): unknown {
  const refused = reading.refusals.map(({ detail, bootstrap, isRolledBack, mark }) => ({
    refusal: { name: isRolledBack ? "probation_failed" : "bootstrap_invalid", detail },
    rolledBackFile: isRolledBack ? "/etc/envoy/envoy.yaml" : undefined,
    bootstrapDigest: bootstrap,
    mark,
  }));
  if (reading.kind === "standby_began") {
    const step = { yes: "able", no: "unable", unknown: "unknown" }[reading.able];
    const why = reading.probationFailure;
    const probation = why === undefined ? undefined : { outcome: "failed", why, rollback: { kind: "done" } };
    const note = step === "unknown" ? "the admin has not responded" : "this slot cannot take over";
    return { phase: "standing_by", step, note, epochs: [], probation, refused };
  }
  if (reading.kind === "busy") return { phase: reading.phase, epochs: [], refused };
  const { epoch, bootstrap: bootstrapDigest, liveForMs, probation: { outcome, why } } = reading;
  return {
    phase: "serving",
    epochs: [{ role: "newest", epoch, bootstrapDigest, liveForMs, version: "1.40.2" }],
    probation: { epoch, handoff: 1, outcome, why },
    refused,
  };
}
