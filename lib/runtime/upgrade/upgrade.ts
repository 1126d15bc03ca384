/**
 * Upgrades epochd itself: checks the new executable, starts it as a second supervisor and monitors its takeover. The
 * services move by the ordinary cross-pod handoff, and the `upgrade` command installs the file.
 *
 * @module
 */

import type { ServiceConfig } from "../../settings/service_config.ts";
import type { ServiceStatus } from "../../core/status/status.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import type { Clock } from "../service/ports.ts";
import type { SupervisorStatus } from "../control.ts";
import { findUpgradeBlocker, type ProcessEnvironment } from "./upgrade_blocker.ts";
import {
  refuseUpgrade,
  type UpgradeControl,
  type UpgradeOutcome,
  type UpgradeRefusal,
  type UpgradeStatus,
} from "./upgrade_status.ts";

export interface Successor {
  readonly pid: number;
  readonly exit: Promise<{ readonly code: number; readonly signal?: string }>;
  signal(signal: "SIGTERM" | "SIGKILL"): void;
  /** Sends SIGKILL to any processes that the new supervisor started and that outlived it. */
  killOrphans(): void;
  /**
   * Detaches the new supervisor's process, so that the service manager becomes its parent. `exit` is meaningless
   * afterwards.
   */
  release(): Promise<void>;
}

export interface UpgradePorts {
  readonly clock: Clock;
  readonly log: (fact: SupervisorFact) => void;
  readonly status: () => SupervisorStatus;
  readonly services: () => Readonly<Record<string, ServiceConfig>>;
  readonly readEnvironment: () => Promise<ProcessEnvironment>;
  /** Checks that the configuration on disk, which the new supervisor will read, is acceptable. */
  readonly checkConfiguration: () => Promise<UpgradeRefusal | undefined>;
  readonly checkExecutable: (executable: string, dryRun: boolean) => Promise<
    { readonly kind: "usable"; readonly version: string } | {
      readonly kind: "refused";
      readonly refusal: UpgradeRefusal;
    }
  >;
  readonly runningExecutable: () => string;
  readonly start: (executable: string) => Promise<Successor | { readonly problem: string }>;
  /** Fetches the status of the new supervisor's services. Resolves to undefined if it does not respond. */
  readonly fetchSuccessorStatus: (pid: number) => Promise<Readonly<Record<string, ServiceStatus>> | undefined>;
}

const POLL_MS = 200;
/** Added to the services' own timeouts to get the takeover deadline. */
const MARGIN_MS = 30_000;
/** Grace period between SIGTERM and SIGKILL. */
const KILL_AFTER_MS = 15_000;

/** Runs at most one upgrade of epochd at a time, and keeps the status of the last one. */
export class Upgrade implements UpgradeControl {
  #status: UpgradeStatus | undefined;
  #successor: Successor | undefined;
  /** A new supervisor that took over only some services and now runs alongside this one, until the next upgrade. */
  #partialSuccessor: Successor | undefined;
  #isBusy = false;
  #isStopping = false;
  #isHandedOver = false;
  #handover: Promise<void> | undefined;

  constructor(readonly ports: UpgradePorts) {}

  get runningExecutable(): string {
    return this.ports.runningExecutable();
  }

  get status(): UpgradeStatus | undefined {
    return this.#status;
  }

  /** Whether the new supervisor is the main process now, so that this one only drains its epochs. */
  get isHandedOver(): boolean {
    return this.#isHandedOver;
  }

  async begin(executable: string, caller: string, dryRun: boolean): Promise<UpgradeOutcome> {
    const { log } = this.ports;
    if (this.#isBusy || this.#successor !== undefined) {
      const what = this.#status === undefined || this.#status.phase === "failed"
        ? "is being checked"
        : `to epochd ${this.#status.version} (pid ${this.#status.pid}) is in progress`;
      return refuseUpgrade("busy", `another upgrade ${what}: wait for it to finish`);
    }
    this.#isBusy = true;
    try {
      const outcome = await this.#checkAndSpawnNewSupervisor(executable, dryRun);
      if (outcome.kind === "refused") {
        log({
          kind: "upgrade_refused",
          executable,
          who: caller,
          refusal: outcome.refusal.name,
          detail: outcome.refusal.detail,
        });
      } else if (outcome.kind === "started") {
        log({ kind: "upgrade_began", executable, who: caller, version: outcome.version, pid: outcome.pid });
      }
      return outcome;
    } finally {
      this.#isBusy = false;
    }
  }

  /** Forwards SIGTERM to the new supervisor, which would otherwise keep running after a stop during an upgrade. */
  forwardStopToNewSupervisor(): void {
    this.#isStopping = true;
    this.#successor?.signal("SIGTERM");
    this.#partialSuccessor?.signal("SIGTERM");
  }

  /**
   * Called just before this supervisor exits. Hands over to the new supervisor if it has taken over, and terminates it
   * otherwise. After a stop request, waits for it to exit.
   */
  async handOverOrTerminateSuccessor(isFullyTakenOver: boolean): Promise<void> {
    await this.#handover;
    const successor = this.#successor;
    if (this.#isStopping) return void await Promise.all([successor?.exit, this.#partialSuccessor?.exit]);
    if (successor === undefined) return;
    if (!isFullyTakenOver) return successor.signal("SIGTERM");
    await this.#handOver(successor);
  }

  /** Called when all services are superseded. Hands over if the new supervisor has confirmed that it serves them. */
  async handOverIfTakenOver(): Promise<void> {
    if (this.#successor === undefined || this.#isStopping || this.#status?.phase !== "taken_over") return;
    await this.#handOver(this.#successor);
  }

  /** Called when this supervisor runs a service again, because the new supervisor's Envoy has disappeared. */
  failIfHandedOver(): void {
    if (!this.#isHandedOver) return;
    this.#isHandedOver = false;
    this.#markFailed("the new supervisor stopped serving after it had taken over");
  }

  #handOver(successor: Successor): Promise<void> {
    this.#successor = undefined;
    this.#isHandedOver = true;
    return this.#handover = successor.release().then(() =>
      this.ports.log({ kind: "upgrade_handed_over", pid: successor.pid })
    );
  }

  async #checkAndSpawnNewSupervisor(executable: string, dryRun: boolean): Promise<UpgradeOutcome> {
    const { checkExecutable, checkConfiguration, start } = this.ports;
    const before = await this.#findBlocker() ?? await checkConfiguration();
    if (before !== undefined) return { kind: "refused", refusal: before };
    const checked = await checkExecutable(executable, dryRun);
    if (checked.kind === "refused") return checked;
    const { version } = checked;
    if (dryRun) return { kind: "possible", executable, version };
    // Check again, because the state may have changed during the checks above.
    const blocker = await this.#findBlocker();
    if (blocker !== undefined) return { kind: "refused", refusal: blocker };
    const started = await start(executable);
    if ("problem" in started) return refuseUpgrade("spawn_failed", `cannot run ${executable}: ${started.problem}`);
    const { pid } = started;
    this.#successor = started;
    this.#status = { phase: "starting", executable, version, pid };
    void this.#monitorNewSupervisorTakeover(started);
    return { kind: "started", executable, version, pid };
  }

  async #findBlocker(): Promise<UpgradeRefusal | undefined> {
    const { status, services, readEnvironment } = this.ports;
    const environment = await readEnvironment();
    const now = status();
    if (now.stopping || this.#isStopping) return { name: "stopping", detail: "epochd is stopping" };
    return findUpgradeBlocker(services(), now.services, environment);
  }

  async #monitorNewSupervisorTakeover(successor: Successor): Promise<void> {
    const { clock, fetchSuccessorStatus, log } = this.ports;
    const timeoutMs = this.#takeoverTimeoutMs();
    const beganAtMs = clock.nowMs();
    let exit: { readonly code: number; readonly signal?: string } | undefined;
    const ended = successor.exit.then((how) => {
      exit = how;
      // If the new supervisor dies while starting, kill its Envoys. One that had not yet set its parent-death signal
      // would survive, take over and run unsupervised.
      const isBefore = this.#successor === successor && this.#status?.phase === "starting";
      if (isBefore) successor.killOrphans();
    });
    for (;;) {
      await Promise.race([ended, new Promise<void>((resolve) => void clock.after(POLL_MS, resolve))]);
      if (this.#successor !== successor) return;
      if (exit !== undefined) return this.#markFailed(`the new supervisor exited ${describeExit(exit)}`);
      const services = await fetchSuccessorStatus(successor.pid);
      if (services !== undefined) this.#recordNewSupervisorServicePhases(services);
      if (services !== undefined && this.#status?.phase === "starting") {
        const progress = assessTakeover(services);
        if (progress.kind === "serves") {
          this.#status = { ...this.#status, phase: "taken_over" };
          log({ kind: "upgrade_taken_over", pid: successor.pid, version: this.#status.version });
        } else if (progress.kind === "partly") {
          // Leave the new supervisor running, because terminating it would interrupt the services that it took over.
          this.#partialSuccessor = successor;
          return this.#markFailed(
            `${progress.detail}; the new supervisor keeps running the other services: fix this and upgrade again`,
          );
        }
      }
      if (this.#status?.phase !== "starting" || this.#isStopping) continue;
      if (clock.nowMs() - beganAtMs < timeoutMs) continue;
      await this.#terminateThenKillAfterGracePeriod(successor, () => exit !== undefined);
      return this.#markFailed(
        `the new supervisor was terminated because not all of its services were LIVE within ${
          Math.round(timeoutMs / 1000)
        } s`,
      );
    }
  }

  async #terminateThenKillAfterGracePeriod(successor: Successor, hasEnded: () => boolean): Promise<void> {
    successor.signal("SIGTERM");
    const late = new Promise<void>((resolve) => void this.ports.clock.after(KILL_AFTER_MS, resolve));
    await Promise.race([successor.exit, late]);
    if (!hasEnded()) successor.signal("SIGKILL");
  }

  #markFailed(detail: string): void {
    this.#successor = undefined;
    if (this.#status === undefined) return;
    const { pid, version } = this.#status;
    this.#status = { ...this.#status, phase: "failed", detail };
    this.ports.log({ kind: "upgrade_failed", pid, version, problem: detail });
  }

  #recordNewSupervisorServicePhases(services: Readonly<Record<string, ServiceStatus>>): void {
    if (this.#status === undefined) return;
    const texts = Object.entries(services).map((
      [name, { phase, step }],
    ) => [name, step ? `${phase} (${step})` : phase]);
    this.#status = { ...this.#status, services: Object.fromEntries(texts) };
  }

  #takeoverTimeoutMs(): number {
    const { services } = this.ports.status();
    const timeouts = Object.entries(this.ports.services()).map(([name, config]) => {
      // The new epoch may have to wait for the oldest draining epoch, and for one that shares UDP sockets.
      const waits = services[name]?.draining.map(({ sharesUdp, endsInMs }) => sharesUdp ? endsInMs : 0) ?? [];
      return config.liveTimeoutMs + Math.max(config.drainTimeMs, ...waits) + config.controlPlaneWaitMs;
    });
    return MARGIN_MS + Math.max(...timeouts);
  }
}

type TakeoverProgress =
  | { readonly kind: "serves" }
  | { readonly kind: "comes" }
  | { readonly kind: "partly"; readonly detail: string };

function assessTakeover(services: Readonly<Record<string, ServiceStatus>>): TakeoverProgress {
  const all = Object.entries(services);
  const serves = ({ epochs }: ServiceStatus) =>
    epochs.some(({ role, liveForMs }) => role === "newest" && liveForMs !== undefined);
  if (all.every(([, service]) => serves(service))) return { kind: "serves" };
  const failed = all.filter(([, { phase }]) => phase === "ended");
  const others = all.filter(([, { phase }]) => phase !== "ended");
  // If all of its services failed, the new supervisor exits by itself.
  if (failed.length === 0 || others.length === 0 || !others.every(([, service]) => serves(service))) {
    return { kind: "comes" };
  }
  const texts = failed.map(([name, { note }]) => `service ${name} was not taken over (${note ?? "unknown reason"})`);
  return { kind: "partly", detail: texts.join(", ") };
}

const exitCodeMeanings: Readonly<Record<number, string>> = {
  1: "its serving Envoy died",
  2: "usage or configuration error",
  3: "preflight failed",
  4: "Envoy was not LIVE in time, or could not take over",
  127: "a shared library is missing",
};

function describeExit({ code, signal }: { readonly code: number; readonly signal?: string }): string {
  if (signal !== undefined) return `on ${signal}`;
  const meaning = exitCodeMeanings[code];
  return `with code ${code}${meaning === undefined ? "" : ` (${meaning})`}; see its log`;
}
