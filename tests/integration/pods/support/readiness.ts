/**
 * Samples every pod's ready marker every 100 ms, together with a test request, to detect readiness gaps.
 *
 * @module
 */

import { fetchOnce } from "../../../support/traffic/http_client.ts";
import { pause } from "../../../support/until.ts";
import type { Pod } from "./pod.ts";

const SAMPLE_INTERVAL_MS = 100;
/** Maximum age of a ready marker, the same as epochd-probe's default. */
const MAX_MARKER_AGE_MS = 10_000;

export interface Sample {
  readonly atMs: number;
  /** Names of the pods that were ready. */
  readonly ready: readonly string[];
  readonly served: boolean;
  readonly problem: string | undefined;
}

export interface Readiness {
  readonly samples: readonly Sample[];
  /** Returns the samples in which no pod was ready, and those in which a pod was ready but the request failed. */
  findGaps(): { readonly noneReady: readonly Sample[]; readonly readyButFailing: readonly Sample[] };
  stop(): Promise<void>;
}

export function watchReadiness(pods: readonly Pod[], port: number): Readiness {
  const samples: Sample[] = [];
  let isOver = false;
  const watching = (async () => {
    for (let dueMs = performance.now(); !isOver; dueMs += SAMPLE_INTERVAL_MS) {
      const waitMs = dueMs - performance.now();
      if (waitMs > 0) await pause(waitMs);
      const ready = pods.filter((pod) => pod.exitStatus === undefined && isReadyMarkerFresh(pod.marker)).map(
        getPodName,
      );
      const atMs = Date.now();
      const problem = await fetchOnce({ port }, { path: "/direct" }).then(
        ({ status }) => status === 200 ? undefined : `status ${status}`,
        (error) => String(error),
      );
      samples.push({ atMs, ready, served: problem === undefined, problem });
    }
  })();
  return {
    samples,
    findGaps: () => ({
      noneReady: samples.filter(({ ready }) => ready.length === 0),
      readyButFailing: samples.filter(({ ready, served }) => ready.length > 0 && !served),
    }),
    async stop() {
      isOver = true;
      await watching;
    },
  };
}

function getPodName(pod: Pod): string {
  return pod.options.name;
}

export function isReadyMarkerFresh(path: string): boolean {
  try {
    const [unixMs] = Deno.readTextFileSync(path).split(" ");
    return Date.now() - Number(unixMs) <= MAX_MARKER_AGE_MS;
  } catch {
    return false;
  }
}
