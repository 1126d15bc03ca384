import type { ServiceConfig } from "../../settings/service_config.ts";
import type { ServiceStatus } from "../../core/status/status.ts";
import type { UpgradeRefusal } from "./upgrade_status.ts";

/** Facts about how this process was started that decide whether it can be upgraded in place. */
export interface ProcessEnvironment {
  readonly pid: number;
  readonly inPod: boolean;
  /** The name of PID 1, if that is this process's parent. */
  readonly parentInit?: string;
  /** True if systemd started this process as a unit's main process without NOTIFY_SOCKET. */
  readonly isSystemdMainWithoutNotify: boolean;
  /** An upgrade started this supervisor, and the previous one has not handed over yet. */
  readonly isAwaitingHandover?: boolean;
}

/** Init programs that exit when their child does, which stops the container. */
const containerInits: ReadonlySet<string> = new Set(["tini", "docker-init", "dumb-init", "catatonit", "podman-init"]);

/** Returns the reason why this supervisor cannot hand over to a new epochd now, or undefined if it can. */
export function findUpgradeBlocker(
  services: Readonly<Record<string, ServiceConfig>>,
  statuses: Readonly<Record<string, ServiceStatus>>,
  { pid, inPod, parentInit, isSystemdMainWithoutNotify, isAwaitingHandover }: ProcessEnvironment,
): UpgradeRefusal | undefined {
  if (inPod || pid === 1 || (parentInit !== undefined && containerInits.has(parentInit))) {
    const where = inPod ? "in a Kubernetes pod" : pid === 1 ? "as PID 1" : `as the child of ${parentInit}`;
    const detail = `epochd runs ${where}, so its exit would restart the container and undo the upgrade; ` +
      "roll out an image with the new epochd instead, which hands over from pod to pod";
    return { name: "would_restart_container", detail };
  }
  if (isSystemdMainWithoutNotify) {
    const detail =
      "systemd stops a unit when its main process exits, and without NOTIFY_SOCKET the new epochd cannot become " +
      "the main process: set Type=notify in the unit, as in deploy/systemd/epochd.service";
    return { name: "notify_socket_missing", detail };
  }
  for (const [name, { crossPod, whenSuperseded }] of Object.entries(services)) {
    if (!crossPod) {
      const detail =
        `service ${name} runs without cross_pod (--cross-pod), which a handoff between supervisors requires: ` +
        "set it and restart epochd once";
      return { name: "not_cross_pod", detail };
    }
    if (whenSuperseded === "wait") {
      const detail = `service ${name} has when_superseded: wait, so this supervisor would never exit: set it to exit`;
      return { name: "stays_when_superseded", detail };
    }
  }
  // Refuse while the previous upgrade is unfinished. Its `epochd upgrade` command installs its executable when the old
  // supervisor has handed over, and could overwrite the one from this upgrade.
  if (isAwaitingHandover) {
    return {
      name: "busy",
      detail: "another upgrade is still taking over from the previous supervisor: wait for it to finish",
    };
  }
  const isAnyServing = Object.values(statuses).some(({ phase }) => phase === "serving");
  for (const [name, { phase, epochs, note }] of Object.entries(statuses)) {
    // After a partial takeover, the epochs of the services that moved may still be draining here.
    if (phase === "superseded" && isAnyServing) continue;
    if (phase === "replacing") {
      return {
        name: "busy",
        detail: `service ${name} is in the middle of a handoff: wait until its new epoch is LIVE`,
      };
    }
    if (phase === "handing_over" || phase === "superseded") {
      return { name: "busy", detail: `service ${name}: ${note ?? "another supervisor is taking over"}` };
    }
    // A service that was added but never became LIVE has nothing to hand over.
    if (phase === "ended") continue;
    if (phase !== "serving" || !epochs.some(({ role }) => role === "newest")) {
      return { name: "not_serving", detail: `service ${name} is ${phase}, but must be serving` };
    }
  }
  return undefined;
}
