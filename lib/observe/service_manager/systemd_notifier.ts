/**
 * Reports the supervisor's state to a service manager such as systemd, using the sd_notify protocol.
 *
 * @module
 */

import { formatStatusLine, type ManagedStatus } from "./status_line.ts";
import type { RecordedFact } from "../record.ts";
import type { SupervisorFact } from "../log/supervisor_fact.ts";

export interface SystemdNotifierOptions {
  /** Sends one notification. Returns an error message on failure. */
  readonly send: (text: string) => string | undefined;
  readonly monotonicUsec: () => string;
  readonly status: () => ManagedStatus;
  /** Calls back once every service has processed the events that are currently queued. */
  readonly checkEventQueues: (onProcessed: () => void) => void;
  readonly onError: (problem: string) => void;
  readonly pid: number;
  /** Returns false while the supervisor that started this one is still the unit's main process. */
  readonly isMain: () => boolean;
  /** The service manager's watchdog timeout. Absent if the watchdog is off. */
  readonly watchdogMs?: number;
}

/** Interval for sending EXTEND_TIMEOUT_USEC during startup and shutdown. */
const EXTEND_EVERY_MS = 5_000;
const EXTEND_BY_USEC = 20_000_000;
/** Interval for refreshing the times and counts of draining epochs in STATUS. */
const REFRESH_STATUS_MS = 5_000;
/** Poll interval for detecting that this supervisor has become the main process. Well below any watchdog timeout. */
const MAIN_PROCESS_POLL_MS = 200;

/**
 * Translates facts into sd_notify messages (READY, RELOADING, STOPPING, STATUS, WATCHDOG). A failed send is reported
 * through `onError` and never throws.
 */
export class SystemdNotifier {
  readonly #startingServices: Set<string>;
  readonly #timers: ReturnType<typeof setInterval>[] = [];
  #isReady = false;
  #isReloading = false;
  /** Set from SIGHUP until the reload has either requested a hot restart or been refused. */
  #reloadPending = false;
  #isStopping = false;
  #isHandedOver = false;
  /**
   * Whether systemd treats this process as the unit's main process. False during an upgrade of epochd, until the
   * previous supervisor has handed over.
   */
  #isMainProcess = true;
  #lastRefusal: string | undefined;
  #lastSentStatus = "";
  #lastSendError = "";
  #isUpdateScheduled = false;
  #hasDrainingEpochs = false;

  constructor(readonly options: SystemdNotifierOptions) {
    this.#startingServices = new Set(Object.keys(options.status().services));
    this.#isMainProcess = options.isMain();
    const { watchdogMs } = options;
    this.#startInterval(EXTEND_EVERY_MS, () => this.#extendStartOrStopTimeout());
    this.#startInterval(REFRESH_STATUS_MS, () => this.#hasDrainingEpochs && this.#scheduleUpdate());
    if (!this.#isMainProcess) this.#startInterval(MAIN_PROCESS_POLL_MS, () => this.#claimMainPidAfterHandover());
    if (watchdogMs !== undefined) {
      this.#pingWatchdogOnceQueuesRespond();
      this.#startInterval(Math.max(1, watchdogMs / 2), () => this.#pingWatchdogOnceQueuesRespond());
    }
    this.#extendStartOrStopTimeout();
    this.#scheduleUpdate();
  }

  readonly observe = ({ service, fact }: RecordedFact): void => {
    this.#updateLastRefusal(fact);
    switch (fact.kind) {
      case "epoch_live":
        this.#startingServices.delete(service);
        break;
      case "handoff_began":
        this.#notifyReloading();
        break;
      case "trigger_accepted":
      case "trigger_coalesced":
      case "trigger_dropped":
        this.#reloadPending = false;
        break;
      case "stop_requested":
        this.#notifyStopping();
        break;
    }
    this.#scheduleUpdate();
  };

  onSupervisorFact(fact: SupervisorFact): void {
    if (fact.kind === "signal_received" && fact.signal === "SIGHUP") {
      this.#notifyReloading();
      this.#reloadPending = this.#isReloading;
    } else if (fact.kind === "config_refused") {
      this.#lastRefusal = `${fact.refusal}: ${fact.detail}`;
      this.#reloadPending = false;
    } else if (fact.kind === "config_applied") {
      this.#lastRefusal = undefined;
    } else if (fact.kind === "upgrade_handed_over") {
      // Send no notification after MAINPID. systemd would take this process's STOPPING=1 to mean that the whole unit is
      // stopping.
      this.#send(`MAINPID=${fact.pid}`);
      this.#isHandedOver = true;
    } else if (fact.kind === "supervisor_exited") {
      this.#notifyStopping();
    }
    this.#scheduleUpdate();
  }

  stopTimers(): void {
    for (const timer of this.#timers.splice(0)) clearInterval(timer);
  }

  #startInterval(ms: number, callback: () => void): void {
    const timer = setInterval(callback, ms);
    Deno.unrefTimer(timer as unknown as number);
    this.#timers.push(timer);
  }

  /** Schedules an update in a microtask, so that all facts of one transition produce a single notification. */
  #scheduleUpdate(): void {
    if (this.#isUpdateScheduled) return;
    this.#isUpdateScheduled = true;
    queueMicrotask(() => {
      this.#isUpdateScheduled = false;
      this.#sendReadyAndStatusIfChanged();
    });
  }

  #sendReadyAndStatusIfChanged(): void {
    if (!this.#isMainProcess || this.#isHandedOver) return;
    const status = this.options.status();
    this.#hasDrainingEpochs = Object.values(status.services).some(({ draining }) => draining.length > 0);
    const lines: string[] = [];
    if (!this.#isReady && !this.#isStopping && this.#haveAllStarted(status)) {
      this.#isReady = true;
      lines.push("READY=1");
    } else if (this.#isReloading && !this.#reloadPending && hasNoPendingRestarts(status)) {
      this.#isReloading = false;
      lines.push("READY=1");
    }
    const text = formatStatusLine(status, this.#lastRefusal);
    // Once all services have stopped, leave STATUS alone. The new supervisor's status or the exit code is more useful.
    const isOver = Object.values(status.services).every(({ phase }) => phase === "ended");
    if (!isOver && text !== this.#lastSentStatus) lines.push(`STATUS=${text}`);
    if (lines.length === 0) return;
    if (this.#send(lines.join("\n"))) this.#lastSentStatus = text;
  }

  /** Returns whether every initial service has become LIVE or has been removed from the configuration. */
  #haveAllStarted({ services }: ManagedStatus): boolean {
    return [...this.#startingServices].every((name) => !Object.hasOwn(services, name));
  }

  #updateLastRefusal(fact: RecordedFact["fact"]): void {
    if (fact.kind === "handoff_live") this.#lastRefusal = undefined;
    const isRefusal = fact.kind === "handoff_failed" || fact.kind === "trigger_dropped" ||
      fact.kind === "preflight_refused";
    if (isRefusal && fact.refusal.name !== "unchanged") {
      this.#lastRefusal = `${fact.refusal.name}: ${fact.refusal.detail}`;
    }
  }

  #notifyReloading(): void {
    if (!this.#isReady || this.#isReloading || this.#isStopping) return;
    this.#isReloading = true;
    this.#send(`RELOADING=1\nMONOTONIC_USEC=${this.options.monotonicUsec()}`);
  }

  #notifyStopping(): void {
    if (this.#isStopping) return;
    this.#isStopping = true;
    this.#isReloading = false;
    this.#send("STOPPING=1");
    this.#extendStartOrStopTimeout();
  }

  #pingWatchdogOnceQueuesRespond(): void {
    this.options.checkEventQueues(() => this.#send("WATCHDOG=1"));
  }

  /**
   * Extends systemd's start or stop timeout. Startup waits for predecessors and control planes, and shutdown for open
   * streams. epochd applies its own timeouts to both.
   */
  #extendStartOrStopTimeout(): void {
    if (!this.#isReady || this.#isStopping) this.#send(`EXTEND_TIMEOUT_USEC=${EXTEND_BY_USEC}`);
  }

  /**
   * Announces this process as the main process once the previous supervisor has handed over or exited. If that was
   * killed before it could send MAINPID, a service manager that accepts only the main process ignores this.
   */
  #claimMainPidAfterHandover(): void {
    if (this.#isMainProcess || !this.options.isMain()) return;
    this.#isMainProcess = true;
    this.#send(`MAINPID=${this.options.pid}`);
    this.#lastSentStatus = "";
    if (this.#isReady) this.#send("READY=1");
    if (this.options.watchdogMs !== undefined) this.#pingWatchdogOnceQueuesRespond();
    this.#scheduleUpdate();
  }

  #send(text: string): boolean {
    if (!this.#isMainProcess || this.#isHandedOver) return false;
    const problem = this.options.send(text);
    const isNew = problem !== undefined && problem !== this.#lastSendError;
    this.#lastSendError = problem ?? "";
    if (isNew) this.options.onError(problem);
    return problem === undefined;
  }
}

/** Returns whether no service has a hot restart queued or in progress. */
function hasNoPendingRestarts({ services }: ManagedStatus): boolean {
  return Object.values(services).every(({ phase, waiting }) => waiting === undefined && phase !== "replacing");
}

/** Returns WATCHDOG_USEC in milliseconds, or undefined if it is unset, invalid or meant for another PID. */
export function readWatchdogMs(env: (name: string) => string | undefined, pid: number): number | undefined {
  const watchdogPid = env("WATCHDOG_PID");
  if (watchdogPid !== undefined && watchdogPid !== "" && watchdogPid !== String(pid)) return undefined;
  const usec = env("WATCHDOG_USEC") ?? "";
  return /^[1-9]\d{0,15}$/.test(usec) ? Number(usec) / 1_000 : undefined;
}
