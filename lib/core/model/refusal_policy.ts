/**
 * What epochd does after each kind of refusal. The compiler requires one row for every {@link RefusalName}.
 *
 * @module
 */
import type { Refusal, RefusalName } from "./refusal.ts";

/** How epochd reacts when a handoff is refused. */
export interface RefusalPolicy {
  /**
   * When the desired plan is tried again without a request.
   *
   * - `soon`: the cause usually passes by itself, so the backoff starts short.
   * - `if_watched`: someone has to fix the cause, which may be outside the file. Only a watched change is retried.
   * - `steadily`: the attempt has waited itself, so the backoff does not grow.
   * - `after_disk_delay`: every `DISK_RETRY_MS`.
   * - `on_xds_update`: when the serving epoch next accepts an xDS update.
   */
  readonly retry: "soon" | "if_watched" | "steadily" | "after_disk_delay" | "on_xds_update";
  /**
   * Which check can conclusively detect this kind of failure.
   *
   * - `content`: the serving epoch plays no part, so a check made while the change is still queued counts.
   * - `start`: only starting Envoy reveals it, so a later successful preflight does not clear it.
   * - `preflight`: it depends on the circumstances, so only the handoff's own checks count.
   */
  readonly decidedBy: "content" | "preflight" | "start";
  /**
   * Where the cause is.
   *
   * - `plan`: in the plan, or in how it fits this node.
   * - `node`: any plan would be refused, so a start does not fall back to another one.
   * - `remote`: it may be the control plane or another pod, so a fleet's rollout waits for the next attempt.
   */
  readonly cause: "plan" | "node" | "remote";
}

const FAILED: RefusalPolicy = { retry: "if_watched", decidedBy: "preflight", cause: "plan" };
const INVALID_CONTENT: RefusalPolicy = { ...FAILED, decidedBy: "content" };
const TRANSIENT: RefusalPolicy = { ...FAILED, retry: "soon" };
const NODE_FAULT: RefusalPolicy = { ...FAILED, cause: "node" };
const REMOTE_FAULT: RefusalPolicy = { ...FAILED, cause: "remote" };

const POLICIES: Readonly<Record<RefusalName, RefusalPolicy>> = {
  // Envoy rejects the bootstrap, or the binary cannot run.
  binary_not_elf: INVALID_CONTENT,
  binary_not_executable: INVALID_CONTENT,
  binary_wrong_architecture: INVALID_CONTENT,
  bootstrap_invalid: INVALID_CONTENT,

  // The change failed on this node, and would fail again until someone intervenes.
  address_unavailable: FAILED,
  base_id_held: NODE_FAULT,
  binary_hangs: FAILED,
  binary_missing: FAILED,
  bootstrap_missing: FAILED,
  bootstrap_unreadable: FAILED,
  hot_restart_version_differs: FAILED,
  no_listeners: FAILED,
  socket_not_inheritable: FAILED,
  probation_failed: FAILED,
  resource_invalid: FAILED,
  rolled_back: FAILED,
  segment_foreign: NODE_FAULT,
  segment_missing: NODE_FAULT,
  shared_memory_unusable: NODE_FAULT,

  // The change failed, but may work on another attempt.
  address_in_use: TRANSIENT,
  child_died: { ...TRANSIENT, decidedBy: "start" },
  internal_error: TRANSIENT,
  live_timeout: { ...TRANSIENT, decidedBy: "start" },
  snapshot_failed: { ...NODE_FAULT, retry: "after_disk_delay" },
  spawn_failed: TRANSIENT,
  superseded_by_crash: TRANSIENT,
  validation_crashed: TRANSIENT,

  // Either the control plane or the new bootstrap may be at fault, for example by a wrong node id or route name.
  successor_incomplete: REMOTE_FAULT,
  control_plane_silent: REMOTE_FAULT,
  resource_rejected: { ...REMOTE_FAULT, retry: "on_xds_update" },

  // The change was not attempted, so nothing is known about it.
  control_plane_unreachable: { ...REMOTE_FAULT, retry: "steadily" },
  handoff_elsewhere: { ...REMOTE_FAULT, retry: "soon" },
  gate_closed: FAILED,
  stopping: NODE_FAULT,
  superseded: FAILED,
  unchanged: FAILED,

  // Errors of API requests, such as a push. Most are returned to the caller before any handoff starts.
  binary_too_large: FAILED,
  digest_differs: FAILED,
  disk_full: FAILED,
  not_terminated: FAILED,
  no_other_slot: FAILED,
  push_busy: FAILED,
  push_not_now: FAILED,
  signature_invalid: FAILED,
  signature_missing: FAILED,
  size_differs: FAILED,
  stored_binary_unknown: FAILED,
  stored_binary_unsafe: FAILED,
  binary_dir_unset: FAILED,
  binary_dir_unsafe: FAILED,
  binary_dir_unwritable: FAILED,
  upload_broken: FAILED,
};

/** Returns the policy for a refusal. An unknown name, from another version of epochd, counts as a failure. */
export function refusalPolicy({ name = "" }: { readonly name?: string }): RefusalPolicy {
  return Object.hasOwn(POLICIES, name) ? POLICIES[name as RefusalName] : FAILED;
}

/** Whether a refusal has a cause that usually passes by itself, such as a busy port or a full disk. */
export function isTransient(refusal: Refusal): boolean {
  return refusalPolicy(refusal).retry !== "if_watched";
}
