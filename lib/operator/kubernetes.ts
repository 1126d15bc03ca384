/**
 * The operator's requests to the Kubernetes API server, made with the official client library.
 *
 * @module
 */

import {
  AppsV1Api,
  CoordinationV1Api,
  CoreV1Api,
  createConfiguration,
  CustomObjectsApi,
  KubeConfig,
  PatchStrategy,
  ResponseContext,
  ServerConfiguration,
  setHeaderOptions,
  type V1ConfigMap,
  type V1Lease,
  type V1ObjectMeta,
  type V1Pod,
  type V1PodTemplateSpec,
  wrapHttpLibrary,
} from "@kubernetes/client-node";
import { Buffer } from "node:buffer";
import { getErrorMessage } from "../base/errors.ts";
import { readBodyTextWithSizeLimit } from "../base/limited_read.ts";
import { GROUP, KIND, PLURAL, VERSION, type Workload } from "../fleet/resource.ts";
import type { ObservedWorkload } from "../fleet/model.ts";
import type { FleetStatus } from "../fleet/status.ts";
import { formatSelector, isControlledBy, isRolledByKubernetes, toObservedWorkload } from "./objects.ts";
import { type Revision, toRevisions } from "./revisions.ts";

export interface FleetObject {
  readonly metadata: V1ObjectMeta;
  readonly spec: unknown;
  readonly status?: FleetStatus;
}

export interface WorkloadObject {
  readonly pods: readonly V1Pod[];
  readonly template: V1PodTemplateSpec;
  /** The current template and those of its pods. Empty if Kubernetes itself replaces the pods. */
  readonly revisions: readonly Revision[];
  readonly observed: ObservedWorkload;
  /** True if Kubernetes itself replaces the pods when the template changes (any strategy other than `OnDelete`). */
  readonly isRolledByKubernetes: boolean;
}

export interface ObjectEvent {
  readonly kind: "Pod" | typeof KIND;
  readonly metadata: V1ObjectMeta;
  readonly type: "Normal" | "Warning";
  readonly reason: string;
  readonly message: string;
}

export type SecretData = Readonly<Record<string, string>>;

const REQUEST_TIMEOUT_MS = 15_000;
/** The size limit for an API server response. The largest one lists the pods of a fleet, at about 15 kB each. */
const MAX_BODY_BYTES = 134_217_728;

/** A request to the API server failed before a complete response arrived. */
class RequestFailed extends Error {}

/** Whether the error comes from the API server or the connection to it, and not from the operator's own code. */
export function isApiServerError(error: unknown): boolean {
  return error instanceof RequestFailed || getStatusCode(error) !== undefined;
}

/** A Kubernetes API client for one namespace. Its methods reject if a request fails or takes more than 15 s. */
export class Kubernetes {
  readonly #core: CoreV1Api;
  readonly #apps: AppsV1Api;
  readonly #leases: CoordinationV1Api;
  readonly #custom: CustomObjectsApi;

  /** @param owner The ServiceAccount that owns the ConfigMaps and Secrets that this client writes. */
  constructor(config: KubeConfig, readonly namespace: string, private readonly owner?: string) {
    const cluster = config.getCurrentCluster();
    if (cluster === null) throw new Error("no API server is configured");
    const configuration = createConfiguration({
      baseServer: new ServerConfiguration(cluster.server, {}),
      authMethods: { default: config },
      httpApi: createTransport(config),
    });
    this.#core = new CoreV1Api(configuration);
    this.#apps = new AppsV1Api(configuration);
    this.#leases = new CoordinationV1Api(configuration);
    this.#custom = new CustomObjectsApi(configuration);
  }

  async listFleets(): Promise<readonly FleetObject[]> {
    const { namespace } = this;
    const list = await this.#custom.listNamespacedCustomObject({
      group: GROUP,
      version: VERSION,
      namespace,
      plural: PLURAL,
    });
    return list.items;
  }

  async readWorkloadWithPods({ kind, name }: Workload): Promise<WorkloadObject> {
    const { namespace } = this;
    const workload = kind === "DaemonSet"
      ? await this.#apps.readNamespacedDaemonSet({ name, namespace })
      : await this.#apps.readNamespacedDeployment({ name, namespace });
    const { metadata, spec } = workload;
    const selection = { namespace, labelSelector: formatSelector(spec!.selector) };
    const { items } = await this.#core.listNamespacedPod(selection);
    // Read these after the pods, so that they include the revision of the newest pod.
    const revisions = isRolledByKubernetes(workload)
      ? []
      : toRevisions((await this.#apps.listNamespacedControllerRevision(selection)).items, metadata!.uid);
    return {
      // An evicted pod of a Deployment stays in phase Failed until it is garbage collected.
      pods: items.filter((pod) => isControlledBy(pod, kind, metadata!) && pod.status?.phase !== "Failed"),
      template: spec!.template,
      revisions,
      observed: toObservedWorkload(kind, workload),
      isRolledByKubernetes: isRolledByKubernetes(workload),
    };
  }

  async readConfigMap(name: string): Promise<V1ConfigMap> {
    return await this.#core.readNamespacedConfigMap({ name, namespace: this.namespace });
  }

  /** Replaces either the operator's data or its annotations in a ConfigMap, which is created if it is missing. */
  async applyConfigMap(name: string, part: "data" | "annotations", entries: Record<string, string>): Promise<void> {
    const object = await this.#buildOwnedObject("ConfigMap", name);
    const body = part === "data"
      ? { ...object, data: entries }
      : { ...object, metadata: { ...object.metadata, annotations: entries } };
    const request = { name, namespace: this.namespace, body, fieldManager: `epochd-operator-${part}`, force: true };
    await this.#core.patchNamespacedConfigMap(request, asApply);
  }

  /** Returns a Secret's entries, decoded as text. A missing Secret has none. */
  async readSecret(name: string): Promise<SecretData> {
    const secret = await this.#core.readNamespacedSecret({ name, namespace: this.namespace }).catch(ignoreNotFound);
    return convertEncoding(secret?.data ?? {}, "base64", "utf8");
  }

  /** Creates a Secret, or fills an empty one. Rejects with status 409 if it already has other values for these keys. */
  async fillSecret(name: string, data: SecretData): Promise<void> {
    const body = { ...await this.#buildOwnedObject("Secret", name), data: convertEncoding(data, "utf8", "base64") };
    // A new field manager conflicts with every earlier writer.
    const fieldManager = `epochd-operator-${crypto.randomUUID()}`;
    await this.#core.patchNamespacedSecret({ name, namespace: this.namespace, body, fieldManager }, asApply);
  }

  /**
   * Builds an object for server-side apply. Unlike a POST, that lets RBAC limit `create` to one name. The object has no
   * labels, because Argo CD would prune one with the release's.
   */
  async #buildOwnedObject(kind: string, name: string) {
    const { namespace, owner } = this;
    if (owner === undefined) return { apiVersion: "v1", kind, metadata: { name } };
    const { metadata } = await this.#core.readNamespacedServiceAccount({ name: owner, namespace });
    const ownerReferences = [{ apiVersion: "v1", kind: "ServiceAccount", name: owner, uid: metadata!.uid }];
    return { apiVersion: "v1", kind, metadata: { name, ownerReferences } };
  }

  async patchPod(name: string, body: object): Promise<void> {
    await this.#core.patchNamespacedPod({ name, namespace: this.namespace, body }, asStrategicMerge);
  }

  async addEphemeralContainer(name: string, container: object): Promise<void> {
    const body = { spec: { ephemeralContainers: [container] } };
    await this.#core.patchNamespacedPodEphemeralcontainers({ name, namespace: this.namespace, body }, asStrategicMerge);
  }

  /** Deletes a pod. The `uid` precondition protects a replacement pod that has the same name. */
  async deletePod(name: string, uid: string | undefined): Promise<void> {
    const body = uid === undefined ? {} : { preconditions: { uid } };
    await this.#core.deleteNamespacedPod({ name, namespace: this.namespace, body });
  }

  async replaceFleetStatus({ metadata: { name, resourceVersion } }: FleetObject, status: FleetStatus): Promise<void> {
    const { namespace } = this;
    const place = { group: GROUP, version: VERSION, namespace, plural: PLURAL, name: name! };
    const body = {
      apiVersion: `${GROUP}/${VERSION}`,
      kind: KIND,
      metadata: { name, namespace, resourceVersion },
      status,
    };
    await this.#custom.replaceNamespacedCustomObjectStatus({ ...place, body });
  }

  async createEvent({ kind, metadata, type, reason, message }: ObjectEvent): Promise<void> {
    const { namespace } = this;
    const now = new Date();
    const apiVersion = kind === "Pod" ? "v1" : `${GROUP}/${VERSION}`;
    const body = {
      metadata: { generateName: `${metadata.name!.slice(0, 200)}.`, namespace },
      involvedObject: { apiVersion, kind, namespace, name: metadata.name!, uid: metadata.uid! },
      type,
      reason,
      message: message.slice(0, 1_000),
      source: { component: "epochd-operator" },
      firstTimestamp: now,
      lastTimestamp: now,
      count: 1,
    };
    await this.#core.createNamespacedEvent({ namespace, body });
  }

  async readLease(name: string): Promise<V1Lease> {
    return await this.#leases.readNamespacedLease({ name, namespace: this.namespace });
  }

  async createLease(body: V1Lease): Promise<V1Lease> {
    return await this.#leases.createNamespacedLease({ namespace: this.namespace, body });
  }

  async replaceLease(body: V1Lease): Promise<V1Lease> {
    const name = body.metadata!.name!;
    return await this.#leases.replaceNamespacedLease({ name, namespace: this.namespace, body });
  }
}

function convertEncoding(data: SecretData, from: "base64" | "utf8", to: "base64" | "utf8"): SecretData {
  return Object.fromEntries(Object.entries(data).map(([key, value]) => [key, Buffer.from(value, from).toString(to)]));
}

const asStrategicMerge = setHeaderOptions("Content-Type", PatchStrategy.StrategicMergePatch);
const asApply = setHeaderOptions("Content-Type", PatchStrategy.ServerSideApply);

/** A rejection handler that turns status 404 into undefined, and rethrows any other error. */
export function ignoreNotFound(error: unknown): undefined {
  if (getStatusCode(error) !== 404) throw error;
}

/** Returns the HTTP status of an API server error, or undefined if there was no response. */
export function getStatusCode(error: unknown): number | undefined {
  const { code } = error as { readonly code?: unknown };
  return typeof code === "number" ? code : undefined;
}

/**
 * Returns the API server's message for a permanent error, or undefined for one worth retrying (no response, 5xx, 409,
 * 429).
 */
export function describePermanentError(error: unknown): string | undefined {
  const code = getStatusCode(error);
  if (code === undefined || code >= 500 || code === 409 || code === 429) return undefined;
  const { body } = error as { readonly body?: unknown };
  try {
    return String((typeof body === "string" ? JSON.parse(body) : body).message);
  } catch {
    return `the API server returned HTTP ${code}`;
  }
}

/**
 * Creates an HTTP transport on Deno's `fetch`. The client library's default, node:https, does not work on Deno 2.6.10,
 * the substitute runtime that some builds use.
 */
function createTransport(config: KubeConfig) {
  const { caData, caFile, skipTLSVerify } = config.getCurrentCluster()!;
  const user = config.getCurrentUser();
  const text = (data: string | undefined, file: string | undefined) =>
    data !== undefined ? Buffer.from(data, "base64").toString() : file && Deno.readTextFileSync(file);
  if (skipTLSVerify) throw new Error("insecure-skip-tls-verify is not supported: configure a certificate authority");
  const ca = text(caData, caFile);
  const [cert, key] = [text(user?.certData, user?.certFile), text(user?.keyData, user?.keyFile)];
  const client = Deno.createHttpClient({
    ...(ca ? { caCerts: [ca] } : {}),
    ...(cert && key ? { cert, key } : {}),
  });
  return wrapHttpLibrary({
    async send(request) {
      const body = request.getBody();
      try {
        const response = await fetch(request.getUrl(), {
          method: request.getHttpMethod().toString(),
          headers: request.getHeaders(),
          body: body as BodyInit | undefined,
          signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
          client,
        });
        const text = await readBodyTextWithSizeLimit(response.body, MAX_BODY_BYTES);
        return new ResponseContext(response.status, Object.fromEntries(response.headers), {
          text: () => Promise.resolve(text),
          binary: () => Promise.resolve(Buffer.from(text)),
        });
      } catch (error) {
        throw new RequestFailed(getErrorMessage(error));
      }
    },
  });
}
