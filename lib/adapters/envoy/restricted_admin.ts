/**
 * Identifies an Envoy whose `admin.allow_paths` blocks /server_info, from sources that a bootstrap cannot switch off.
 *
 * @module
 */

import { dirname } from "node:path";
import type { IdentityResult } from "../../core/model/event.ts";
import type { AdminResult } from "../http/admin_request.ts";
import { runProgramWithTimeout } from "../system/run_with_timeout.ts";
import type { AdminAddress } from "../../core/model/epoch.ts";
import { isLive } from "../relay/epoch_directories.ts";
import type { SharedMemory } from "./shared_memory.ts";

/** The status with which Envoy responds to a path that `admin.allow_paths` does not list (1.38 to 1.40). */
export const BLOCKED_STATUS = 403;

/** The values of an Envoy's `state`, in /server_info and /ready. */
export const ENVOY_STATES = ["LIVE", "DRAINING", "PRE_INITIALIZING", "INITIALIZING"] as const;

const LOSS_BY_PATH: Readonly<Record<string, string>> = {
  "/server_info": "counters restart at 0 when another supervisor takes over",
  "/ready": "epochd does not notice a POST /healthcheck/fail",
  "/drain_listeners": "clients are not asked to close their connections before a stop",
  "/healthcheck/fail": "health checks keep passing during pre_drain_delay",
  "/stats": "all statistics count as hidden",
  "/config_dump": "the checks of xDS resources have no result",
  "/listeners": "a successor that lacks a listener is not aborted",
  "/clusters": "a successor that lacks a cluster or its hosts is not aborted",
};

/** Describes what epochd cannot do while an admin path, given without its query, is blocked. */
export function describeBlockedPathLoss(path: string): string {
  return LOSS_BY_PATH[path] ?? "the checks that need it have no result";
}

/**
 * Replaces /server_info. The epoch comes from the private admin address, and the hot restart version from the shared
 * memory. The state comes from /ready or, if that is blocked too, from the epoch's relay. That does not see epoch 0
 * become LIVE, but the shared memory's INITIALIZING flag shows it until a successor sets the flag again.
 */
export class RestrictedAdminIdentity {
  readonly #versionByPid = new Map<number, string>();

  constructor(private readonly segment: Pick<SharedMemory, "inspect">) {}

  /** @param requestReady Sends GET /ready to the Envoy. Any response shows that its main thread is running. */
  async query(
    admin: AdminAddress,
    pid: number | undefined,
    requestReady: () => Promise<AdminResult>,
  ): Promise<IdentityResult> {
    if (admin.kind !== "unix" || admin.epoch === undefined) {
      return { kind: "silent", why: "garbage", detail: "/server_info is blocked, and the epoch has no other source" };
    }
    const { epoch, path } = admin;
    const ready = await requestReady();
    if (ready.kind === "none") return { kind: "silent", why: ready.why, detail: ready.detail };
    const segment = await this.segment.inspect();
    const { header, initializing } = segment.kind === "present" ? segment : {};
    const inferred = initializing === false || isLive({ path: dirname(path) }) ? "LIVE" : "INITIALIZING";
    const state = ENVOY_STATES.find((known) => known === ready.body.trim()) ?? inferred;
    const hotRestartVersion = header === undefined ? "" : `${header.layout}.${header.sizeBytes}`;
    return { kind: "answered", identity: { epoch, state, version: await this.#readVersion(pid), hotRestartVersion } };
  }

  async #readVersion(pid: number | undefined): Promise<string> {
    if (pid === undefined) return "unknown";
    const version = this.#versionByPid.get(pid) ?? await readEnvoyVersion(`/proc/${pid}/exe`) ?? "unknown";
    if (this.#versionByPid.size > 16) this.#versionByPid.clear();
    this.#versionByPid.set(pid, version);
    return version;
  }
}

/** Returns the version that `envoy --version` prints, in the format of /server_info, or undefined if that fails. */
export async function readEnvoyVersion(envoyPath: string): Promise<string | undefined> {
  const ran = await runProgramWithTimeout(envoyPath, ["--version"], {
    timeoutMs: 5_000,
    signal: new AbortController().signal,
  });
  return ran.kind === "ended" ? /version: (\S+)/.exec(ran.stdout)?.[1] : undefined;
}
