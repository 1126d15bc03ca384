/**
 * Reads from the kernel whether the serving Envoy runs, listens and accepts connections.
 *
 * @module
 */

import { dirname } from "node:path";
import { resolveWithin } from "../../base/resolve_within.ts";
import type { AdminAddress } from "../../core/model/epoch.ts";
import type { Stall, Vitals, WatchedPlan } from "../../core/model/health.ts";
import type { VitalsReader } from "../../runtime/service/ports.ts";
import { STOP_ACCEPTING_ACTION } from "../bootstrap/overload_manager.ts";
import { isDraining } from "../relay/epoch_directories.ts";
import { AcceptQueues, createQueueSource } from "../sockets/accept_queues.ts";
import { findTrafficListener } from "../sockets/listening_sockets.ts";
import { type Descriptor, isDescriptorUnchanged } from "../system/descriptor_link.ts";
import { areAllThreadsStopped, readProcStatSync } from "../system/proc_stat.ts";
import { buildGaugesUrl, type EnvoyAdmin, parseStats } from "./admin.ts";
import { isSocketFileAddress, queryListenerAddresses, toListenerAddress } from "./listener_addresses.ts";
import { SocketFiles } from "../sockets/socket_files.ts";

const OVERLOAD_GAUGE = `overload.${STOP_ACCEPTING_ACTION}.active`;
/** How long a check waits for the admin. */
const ADMIN_TIMEOUT_MS = 2_000;
/** How often the listeners of an Envoy with LDS are listed. */
const LISTENERS_POLL_MS = 10_000;

/** What the earlier checks have found about one process. */
interface Watch {
  readonly pid: number;
  readonly queues: AcceptQueues;
  /** One of its listening sockets. While it holds that, the socket tables need not be read. */
  listener?: Descriptor;
  /** The files of its unix listeners, and when they were last requested from the admin. */
  files?: readonly string[];
  listedAtMs?: number;
  stopped?: { readonly sinceMs: number; readonly cpuTicks: number };
}

/** Checks one Envoy at a time. A stall is measured from the first check that has seen it. */
export class EnvoyVitals implements VitalsReader {
  #watch: Watch | undefined;
  readonly #socketFiles = new SocketFiles();

  constructor(private readonly envoy: Pick<EnvoyAdmin, "request">) {}

  async read(pid: number, admin: AdminAddress, plan: WatchedPlan): Promise<Vitals> {
    if (this.#watch?.pid !== pid) this.#watch = { pid, queues: new AcceptQueues(createQueueSource(pid)) };
    const watch = this.#watch;
    const isListening = await checkListening(watch, admin).catch(() => undefined);
    const queued = await watch.queues.poll(performance.now()).catch(() => undefined);
    const stall = measureStop(watch) ?? queued;
    const excuse = stall?.kind === "listener" && plan.canStopAccepting && await this.#describeOverload(pid, admin);
    return {
      isListening,
      lostSocketFile: await this.#findLostSocketFile(watch, admin, plan).catch(() => undefined),
      stall: excuse ? { ...stall, kind: "overload", detail: `${stall.detail}: ${excuse}` } : stall,
    };
  }

  async #findLostSocketFile(watch: Watch, admin: AdminAddress, plan: WatchedPlan): Promise<string | undefined> {
    const { pid, listedAtMs = -Infinity } = watch;
    const listStatic = () => plan.sockets?.listeners.map(toListenerAddress).filter(isSocketFileAddress) ?? [];
    const listAll = async () => {
      watch.listedAtMs = performance.now();
      const files = (await queryListenerAddresses(this.envoy, { admin, pid }))?.filter(isSocketFileAddress);
      watch.files = files ?? watch.files;
      return files;
    };
    if (plan.hasDynamicListeners && performance.now() - listedAtMs >= LISTENERS_POLL_MS) void listAll();
    const lost = this.#socketFiles.listLost(watch.files ??= listStatic(), pid);
    if (lost.length === 0) return undefined;
    // LDS may have removed the listener.
    const wanted = (plan.hasDynamicListeners && await resolveWithin(listAll(), ADMIN_TIMEOUT_MS)) ?? listStatic();
    return hasStoppedServing(pid, admin) ? undefined : lost.find((path) => wanted.includes(path));
  }

  /** Returns undefined only if the overload manager is known to let Envoy accept connections. */
  async #describeOverload(pid: number, admin: AdminAddress): Promise<string | undefined> {
    const request = this.envoy.request(admin, pid, "GET", buildGaugesUrl(`^${OVERLOAD_GAUGE}$`));
    const result = await resolveWithin(request, ADMIN_TIMEOUT_MS);
    const value = result?.kind === "reply" ? parseStats(result.body)?.get(OVERLOAD_GAUGE) : undefined;
    return value === 0 ? undefined : `the overload manager ${value === undefined ? "may have" : "has"} stopped it`;
  }
}

async function checkListening(watch: Watch, admin: AdminAddress): Promise<boolean | undefined> {
  if (watch.listener !== undefined && isDescriptorUnchanged(watch.listener)) return true;
  const found = await findTrafficListener(watch.pid, admin);
  watch.listener = found === "none" ? undefined : found;
  if (found !== "none") return found && true;
  return hasStoppedServing(watch.pid, admin) ? undefined : false;
}

/** An exit or a peer's commit closes the listeners too. A slow supervisor may not have learned of that yet. */
function hasStoppedServing(pid: number, admin: AdminAddress): boolean {
  const hasExited = /[ZX]/.test(readProcStatSync(pid)?.state ?? "X");
  return hasExited || (admin.kind === "unix" && isDraining({ path: dirname(admin.path) }));
}

function measureStop(watch: Watch): Stall | undefined {
  const process = readProcStatSync(watch.pid);
  if (process === undefined || !areAllThreadsStopped(process)) return watch.stopped = undefined;
  // A process that has used a CPU has run between two checks, as under a profiler.
  const { cpuTicks } = process;
  if (watch.stopped?.cpuTicks !== cpuTicks) watch.stopped = { sinceMs: performance.now(), cpuTicks };
  return { kind: "stopped", forMs: performance.now() - watch.stopped.sinceMs, detail: "its process is stopped" };
}
