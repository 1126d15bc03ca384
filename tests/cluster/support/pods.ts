/**
 * Reads and watches pod status through the Kubernetes API. The `release` parameters take a Helm release name or a label
 * selector.
 *
 * @module
 */
import { until } from "../../support/until.ts";
import type { Cluster } from "./cluster.ts";
import { readLines } from "./lines.ts";

export interface PodView {
  readonly name: string;
  readonly uid: string;
  readonly ip: string;
  readonly node: string;
  readonly phase: string;
  readonly ready: boolean;
  readonly terminating: boolean;
  readonly restarts: number;
  readonly image: string;
  /** Exit code of the pod's first container, if it has terminated. */
  readonly exitCode?: number;
}

export async function listPods(cluster: Cluster, namespace: string, release: string): Promise<PodView[]> {
  const { items } = await cluster.kubectlJson("-n", namespace, "get", "pods", "-l", labelSelector(release));
  return items.map(toPodView);
}

export async function onlyPod(cluster: Cluster, namespace: string, release: string): Promise<PodView> {
  const pods = await listPods(cluster, namespace, release);
  if (pods.length !== 1) throw new Error(`expected one pod, found ${JSON.stringify(pods)}`);
  return pods[0]!;
}

export interface PodChange {
  readonly atMs: number;
  readonly pods: readonly PodView[];
}

/** Records every pod state from an API server watch, so that no short-lived state is missed. */
export class PodHistory implements AsyncDisposable {
  readonly changes: PodChange[] = [];
  readonly #child: Deno.ChildProcess;
  readonly #read: Promise<void>;

  constructor(
    private readonly cluster: Cluster,
    private readonly namespace: string,
    private readonly release: string,
  ) {
    const query = `watch=1&labelSelector=${encodeURIComponent(labelSelector(release))}`;
    this.#child = cluster.spawnKubectlWatch(`/api/v1/namespaces/${namespace}/pods?${query}`);
    this.#read = this.#recordWatchEvents();
  }

  /** The recorded states in which no pod was Ready, ignoring those before the first pod became Ready. */
  get unready(): readonly PodChange[] {
    const isReady = ({ pods }: PodChange) => pods.some(({ ready }) => ready);
    const first = this.changes.findIndex(isReady);
    return first < 0 ? this.changes : this.changes.slice(first).filter((change) => !isReady(change));
  }

  /** Exit codes of the first container of each pod that was deleted. */
  get exitCodes(): readonly number[] {
    const codes = new Map<string, number>();
    for (const { uid, exitCode, terminating } of this.changes.flatMap(({ pods }) => pods)) {
      if (terminating && exitCode !== undefined) codes.set(uid, exitCode);
    }
    return [...codes.values()];
  }

  /** Waits until the watch has reported the current set of pods, and therefore the deletion of all others. */
  async untilCaughtUp(): Promise<void> {
    const uidsOf = (pods: readonly PodView[] = []) => pods.map(({ uid }) => uid).sort().join();
    await until("the watch has caught up with the API server", async () => {
      const now = await listPods(this.cluster, this.namespace, this.release);
      return uidsOf(this.changes.at(-1)?.pods) === uidsOf(now);
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill("SIGTERM");
    await this.#child.status;
    await this.#read;
  }

  async #recordWatchEvents(): Promise<void> {
    const pods = new Map<string, PodView>();
    for await (const line of readLines(this.#child.stdout)) {
      const { type, object } = JSON.parse(line);
      if (type === "ERROR") throw new Error(`the watch of the pods failed: ${object.message}`);
      const view = toPodView(object);
      if (type === "DELETED") pods.delete(view.uid);
      else pods.set(view.uid, view);
      this.changes.push({ atMs: Date.now(), pods: [...pods.values()] });
    }
  }
}

function labelSelector(release: string): string {
  return release.includes("=") ? release : `app.kubernetes.io/instance=${release}`;
}

// deno-lint-ignore no-explicit-any
function toPodView(pod: any): PodView {
  const container = pod.status.containerStatuses?.[0];
  return {
    name: pod.metadata.name,
    uid: pod.metadata.uid,
    ip: pod.status.podIP ?? "",
    node: pod.spec.nodeName ?? "",
    phase: pod.status.phase,
    // deno-lint-ignore no-explicit-any
    ready: pod.status.conditions?.some((one: any) => one.type === "Ready" && one.status === "True") ?? false,
    terminating: pod.metadata.deletionTimestamp !== undefined,
    restarts: container?.restartCount ?? 0,
    image: pod.spec.containers[0].image,
    exitCode: container?.state.terminated?.exitCode,
  };
}
