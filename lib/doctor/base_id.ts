/**
 * `epochd doctor` checks of the base id, its hot restart sockets and the network namespace that they are in.
 *
 * @module
 */

import {
  findSocketOwnerPids,
  type HotRestartSocket,
  readHotRestartSockets,
} from "../adapters/envoy/hot_restart_sockets.ts";
import { type CheckedService, type CheckResult, fail, ok, tryReadText, unknown, warn } from "./check.ts";
import { describeError } from "../base/errors.ts";

/** Checks that the base id is free or used only by this supervisor's Envoys, unless `--cross-pod` is set. */
export async function checkBaseId(
  { root, config: { baseId, crossPod, slot, stateDir }, supervisor }: CheckedService,
): Promise<CheckResult> {
  let sockets: readonly HotRestartSocket[];
  try {
    sockets = await readHotRestartSockets(baseId, { procDir: `${root}/proc`, stateDir });
  } catch (error) {
    return unknown(`cannot read /proc/net/unix: ${describeError(error)}`);
  }
  const ofPeers = (supervisor?.draining ?? []).filter(({ pid }) => pid === undefined).map(({ epoch }) => epoch);
  const known = [...(supervisor?.epochs ?? []).map(({ epoch }) => epoch), ...ofPeers];
  const others = sockets.filter(({ epoch }) => epoch === undefined || !known.includes(epoch));
  if (others.length > 0) {
    const pids = await findSocketOwnerPids(others, `${root}/proc`);
    const owner = pids.length > 0
      ? `process ${pids.map((pid) => describeProcess(root, pid)).join(" and ")}`
      : "a process that is not visible to epochd (another user or container)";
    const found = `base id ${baseId} is held by ${owner}`;
    if (slot !== undefined) return ok(`${found}: the other slot's Envoy; run doctor in that container too`);
    if (crossPod) return ok(`${found}: another supervisor's Envoy, which this one takes over from (--cross-pod)`);
    return fail(
      supervisor === undefined ? found : `${found}, in addition to this supervisor's own epochs`,
      "stop it, or use another --base-id",
    );
  }
  if (supervisor === undefined) return ok(`base id ${baseId} is free`);
  const missing = supervisor.epochs.filter(({ role, epoch }) =>
    role === "newest" && !sockets.some((one) => one.epoch === epoch)
  );
  if (missing.length > 0) {
    return fail(
      `epoch ${missing[0]!.epoch} is serving, but its hot restart sockets are not visible`,
      "run doctor in Envoy's network namespace; if it already is, Envoy was started without hot restart",
    );
  }
  const own = supervisor.epochs.map(({ epoch }) => epoch);
  const holders = [
    ...(own.length === 0 ? [] : [`this supervisor's epoch ${own.join(" and ")}`]),
    ...(ofPeers.length === 0 ? [] : [`another supervisor's draining epoch ${ofPeers.join(" and ")}`]),
  ];
  return ok(`base id ${baseId} is ${holders.length === 0 ? "free" : `held by ${holders.join(", and by ")}`}`);
}

/** Checks that epochd and Envoy share a network namespace, which a hot restart requires. */
export function checkNetworkNamespace(
  { root, supervisor, serving, config: { crossPod, slot } }: CheckedService,
): CheckResult {
  const own = readNetworkNamespace(root, "self");
  if (own === undefined) return unknown("cannot determine the network namespace of this process");
  if (supervisor === undefined || serving === undefined) {
    return crossPod && slot === undefined
      ? warn(
        `network namespace ${own}; whether the other pod shares it cannot be checked until that pod runs`,
        "--cross-pod needs hostNetwork in both pods, or another way to share a network namespace",
      )
      : ok(`network namespace ${own}, for epochd and Envoy`);
  }
  const [theirs, envoys] = [
    readNetworkNamespace(root, String(supervisor.pid)),
    readNetworkNamespace(root, String(serving.pid)),
  ];
  if (theirs === undefined || envoys === undefined) {
    return unknown("cannot determine the network namespace of Envoy or epochd");
  }
  if (theirs !== envoys) {
    return fail(
      `epochd is in network namespace ${theirs} and epoch ${serving.epoch} in ${envoys}: a successor would not find it`,
      "let epochd start Envoy directly, without a wrapper that changes the namespace",
    );
  }
  if (own !== theirs) return unknown(`doctor runs in network namespace ${own}, but epochd and Envoy are in ${theirs}`);
  return ok(`epochd and Envoy share network namespace ${own}`);
}

function readNetworkNamespace(root: string, process: string): string | undefined {
  try {
    return Deno.readLinkSync(`${root}/proc/${process}/ns/net`).replace(/^net:/, "");
  } catch {
    return undefined;
  }
}

/** Formats a process as `812 (envoy)`, or as its pid alone if its name cannot be read. */
function describeProcess(root: string, pid: number): string {
  const name = tryReadText(`${root}/proc/${pid}/comm`)?.trim();
  return name === undefined ? String(pid) : `${pid} (${name})`;
}
