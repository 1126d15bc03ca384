import { openNotifySocket } from "../adapters/system/notify_socket.ts";
import { readWatchdogMs, SystemdNotifier } from "../observe/service_manager/systemd_notifier.ts";
import type { SupervisorFact } from "../observe/log/supervisor_fact.ts";
import type { Supervisor } from "../runtime/supervisor.ts";
import type { UpgradeStatus } from "../runtime/upgrade/upgrade_status.ts";

/**
 * Connects to systemd's notification socket. Returns undefined if NOTIFY_SOCKET is unset, or logs an error and returns
 * undefined if the socket is unusable.
 */
export function connectToSystemd(
  supervisor: Supervisor,
  getUpgradeStatus: () => UpgradeStatus | undefined,
  emit: (fact: SupervisorFact) => void,
  isMain: () => boolean,
): SystemdNotifier | undefined {
  const address = Deno.env.get("NOTIFY_SOCKET") ?? "";
  if (address === "") return undefined;
  const problem = (text: string) => emit({ kind: "notify_failed", problem: text });
  const socket = openNotifySocket(address);
  if ("problem" in socket) {
    problem(socket.problem);
    return undefined;
  }
  const watchdogMs = readWatchdogMs((name) => Deno.env.get(name), Deno.pid);
  return new SystemdNotifier({
    send: (text) => socket.send(text),
    monotonicUsec: () => socket.monotonicUsec(),
    status: () => {
      return { ...supervisor.status(), upgrade: getUpgradeStatus() };
    },
    checkEventQueues: (seen) => supervisor.whenQueuesProcessed(seen),
    onError: problem,
    pid: Deno.pid,
    isMain,
    watchdogMs,
  });
}
