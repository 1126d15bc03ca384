/**
 * `epochd doctor` checks of the base id, its hot restart sockets and the network namespace that they are in.
 *
 * @module
 */

import {
  findSocketOwnerPids,
  getSocketFilePath,
  getSocketPathPrefix,
  type HotRestartSocket,
  readHotRestartSockets,
} from "../adapters/envoy/hot_restart_sockets.ts";
import { filterBoundSocketFiles } from "../adapters/system/unix_socket_names.ts";
import { chooseHotRestartSockets } from "../settings/service_config.ts";
import { type CheckedService, type CheckResult, fail, ok, tryReadText, unknown, warn } from "./check.ts";
import { describeError } from "../base/errors.ts";

/** Checks that the base id is free or used only by this supervisor's Envoys, unless `--cross-pod` is set. */
export async function checkBaseId(
  { root, config: { baseId, crossPod, stateDir }, supervisor }: CheckedService,
): Promise<CheckResult> {
  let sockets: readonly HotRestartSocket[];
  try {
    sockets = await readHotRestartSockets(baseId, { procDir: `${root}/proc`, path: getSocketPathPrefix(stateDir) });
  } catch (error) {
    return unknown(`cannot read /proc/net/unix: ${describeError(error)}`);
  }
  const indexes = listHotRestartSocketIndexes(sockets);
  const own = new Set((supervisor?.epochs ?? []).map(({ epoch }) => epoch % 3));
  const otherIndexes = indexes.filter((socketIndex) => !own.has(socketIndex));
  if (otherIndexes.length > 0) {
    const pids = await findSocketOwnerPids(
      sockets.filter(({ socketIndex }) => otherIndexes.includes(socketIndex)),
      `${root}/proc`,
    );
    const owner = pids.length > 0
      ? `process ${pids.map((pid) => describeProcess(root, pid)).join(" and ")}`
      : "a process that is not visible to epochd (another user or container)";
    const found = `base id ${baseId} is held by ${owner}`;
    if (crossPod) return ok(`${found}: another supervisor's Envoy, which this one takes over from (--cross-pod)`);
    return fail(
      supervisor === undefined ? found : `${found}, in addition to this supervisor's own epochs`,
      "stop it, or use another --base-id",
    );
  }
  if (supervisor === undefined) return ok(`base id ${baseId} is free`);
  const missing = supervisor.epochs.filter(({ role, epoch }) => role === "newest" && !indexes.includes(epoch % 3));
  if (missing.length > 0) {
    return fail(
      `epoch ${missing[0]!.epoch} is serving, but its hot restart sockets are not visible`,
      "run doctor in Envoy's network namespace; if it already is, Envoy was started without hot restart",
    );
  }
  const epochs = supervisor.epochs.map(({ epoch }) => epoch).join(" and ");
  return ok(`base id ${baseId} is held by this supervisor's epoch ${epochs}`);
}

/**
 * Reports whether the hot restart sockets are private files or abstract sockets, and warns if that differs from the
 * configuration.
 */
export function checkHotRestartSocketKind({ config, serving }: CheckedService): CheckResult {
  const { baseId, stateDir } = config;
  const configured = chooseHotRestartSockets(config);
  const actual = serving === undefined
    ? configured
    : filterBoundSocketFiles([getSocketFilePath(getSocketPathPrefix(stateDir), baseId, "parent", serving.epoch)])
        .length > 0
    ? "files"
    : "abstract";
  const found = actual === "files"
    ? `socket files in ${stateDir}, not accessible to other users`
    : "abstract sockets: any process in this network namespace can use them to terminate Envoy or take its listen sockets";
  if (actual === configured) return ok(found);
  const where = serving === undefined ? "" : `epoch ${serving.epoch} inherited `;
  return warn(
    `${where}${found}; configured: ${configured}`,
    "run `epochd restart --drained` to switch; it closes the open connections",
  );
}

/** Checks that epochd and Envoy share a network namespace, which a hot restart requires. */
export function checkNetworkNamespace(
  { root, supervisor, serving, config: { crossPod } }: CheckedService,
): CheckResult {
  const own = readNetworkNamespace(root, "self");
  if (own === undefined) return unknown("cannot determine the network namespace of this process");
  if (supervisor === undefined || serving === undefined) {
    return crossPod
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

function listHotRestartSocketIndexes(sockets: readonly HotRestartSocket[]): readonly number[] {
  return [...new Set(sockets.filter(({ udp }) => !udp).map(({ socketIndex }) => socketIndex))].sort();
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
