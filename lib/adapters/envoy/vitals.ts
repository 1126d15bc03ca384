/**
 * Reads from the kernel whether the serving Envoy runs, listens and accepts connections.
 *
 * @module
 */

import { dirname } from "node:path";
import { resolveWithin } from "../../base/resolve_within.ts";
import type { AdminAddress } from "../../core/model/epoch.ts";
import type { Stall, Vitals } from "../../core/model/health.ts";
import type { VitalsReader } from "../../runtime/service/ports.ts";
import { STOP_ACCEPTING_ACTION } from "../bootstrap/overload_manager.ts";
import { isDraining } from "../relay/epoch_directories.ts";
import { AcceptQueues, createQueueSource } from "../sockets/accept_queues.ts";
import { findTrafficListener } from "../sockets/listening_sockets.ts";
import { type Descriptor, isDescriptorUnchanged } from "../system/descriptor_link.ts";
import { areAllThreadsStopped, readProcStatSync } from "../system/proc_stat.ts";
import { buildGaugesUrl, type EnvoyAdmin, parseStats } from "./admin.ts";

const OVERLOAD_GAUGE = `overload.${STOP_ACCEPTING_ACTION}.active`;
/** How long a check waits for that gauge. */
const GAUGE_TIMEOUT_MS = 2_000;

/** What the earlier checks have found about one process. */
interface Watch {
  readonly pid: number;
  readonly queues: AcceptQueues;
  /** One of its listening sockets. While it holds that, the socket tables need not be read. */
  listener?: Descriptor;
  stopped?: { readonly sinceMs: number; readonly cpuTicks: number };
}

/** Checks one Envoy at a time. A stall is measured from the first check that has seen it. */
export class EnvoyVitals implements VitalsReader {
  #watch: Watch | undefined;

  constructor(private readonly envoy: Pick<EnvoyAdmin, "request">) {}

  async read(pid: number, admin: AdminAddress, canStopAccepting = false): Promise<Vitals> {
    if (this.#watch?.pid !== pid) this.#watch = { pid, queues: new AcceptQueues(createQueueSource(pid)) };
    const watch = this.#watch;
    const isListening = await checkListening(watch, admin).catch(() => undefined);
    const queued = await watch.queues.poll(performance.now()).catch(() => undefined);
    const stall = measureStop(watch) ?? queued;
    const excuse = stall?.kind === "listener" && canStopAccepting && await this.#describeOverload(pid, admin);
    return {
      isListening,
      stall: excuse ? { ...stall, kind: "overload", detail: `${stall.detail}: ${excuse}` } : stall,
    };
  }

  /** Returns undefined only if the overload manager is known to let Envoy accept connections. */
  async #describeOverload(pid: number, admin: AdminAddress): Promise<string | undefined> {
    const request = this.envoy.request(admin, pid, "GET", buildGaugesUrl(`^${OVERLOAD_GAUGE}$`));
    const result = await resolveWithin(request, GAUGE_TIMEOUT_MS);
    const value = result?.kind === "reply" ? parseStats(result.body)?.get(OVERLOAD_GAUGE) : undefined;
    return value === 0 ? undefined : `the overload manager ${value === undefined ? "may have" : "has"} stopped it`;
  }
}

async function checkListening(watch: Watch, admin: AdminAddress): Promise<boolean | undefined> {
  if (watch.listener !== undefined && isDescriptorUnchanged(watch.listener)) return true;
  const found = await findTrafficListener(watch.pid, admin);
  watch.listener = found === "none" ? undefined : found;
  if (found !== "none") return found && true;
  // An exit or a peer's commit closes the listeners too. A slow supervisor may not have learned of that yet.
  const hasExited = /[ZX]/.test(readProcStatSync(watch.pid)?.state ?? "X");
  return hasExited || (admin.kind === "unix" && isDraining({ path: dirname(admin.path) })) ? undefined : false;
}

function measureStop(watch: Watch): Stall | undefined {
  const process = readProcStatSync(watch.pid);
  if (process === undefined || !areAllThreadsStopped(process)) return watch.stopped = undefined;
  // A process that has used a CPU has run between two checks, as under a profiler.
  const { cpuTicks } = process;
  if (watch.stopped?.cpuTicks !== cpuTicks) watch.stopped = { sinceMs: performance.now(), cpuTicks };
  return { kind: "stopped", forMs: performance.now() - watch.stopped.sinceMs, detail: "its process is stopped" };
}
