/**
 * What epochd does after each kind of refusal. The compiler requires one row for every {@link RefusalName}.
 *
 * @module
 */
import type { Refusal, RefusalName } from "./refusal.ts";

/** How epochd reacts when a handoff is refused. */
export interface RefusalPolicy {
  /**
   * When the handoff is tried again without a new trigger.
   *
   * - `backoff`: with exponential backoff, up to `retry_limit` times.
   * - `forever`: at the first backoff interval, without a limit.
   * - `forever_slowly`: every `DISK_RETRY_MS`, without a limit.
   * - `on_xds_update`: when the serving epoch next accepts an xDS update.
   */
  readonly retry: "never" | "backoff" | "forever" | "forever_slowly" | "on_xds_update";
  /** Whether the bootstrap and binary are recorded as refused, so that a file watch does not start them again. */
  readonly blamesContent: boolean;
  /**
   * Which check can conclusively detect this kind of failure.
   *
   * - `content`: it depends on the files alone, so a check made while the change is still queued is final.
   * - `start`: only starting Envoy reveals it, so a later successful preflight does not clear it.
   * - `preflight`: it depends on the circumstances, so only the handoff's own checks count.
   */
  readonly decidedBy: "content" | "preflight" | "start";
}

const FAILED: RefusalPolicy = { retry: "never", blamesContent: true, decidedBy: "preflight" };
const INVALID_CONTENT: RefusalPolicy = { ...FAILED, decidedBy: "content" };
const TRANSIENT: RefusalPolicy = { ...FAILED, retry: "backoff" };
const NOT_ATTEMPTED: RefusalPolicy = { ...FAILED, blamesContent: false };

const POLICIES: Readonly<Record<RefusalName, RefusalPolicy>> = {
  // The bootstrap or the binary is wrong wherever it runs.
  binary_not_elf: INVALID_CONTENT,
  binary_not_executable: INVALID_CONTENT,
  binary_wrong_architecture: INVALID_CONTENT,
  bootstrap_invalid: INVALID_CONTENT,

  // The change failed on this node, and would fail again until someone intervenes.
  address_unavailable: FAILED,
  base_id_held: FAILED,
  binary_hangs: FAILED,
  binary_missing: FAILED,
  bootstrap_missing: FAILED,
  bootstrap_unreadable: FAILED,
  hot_restart_version_differs: FAILED,
  socket_not_inheritable: FAILED,
  probation_failed: FAILED,
  resource_invalid: FAILED,
  rolled_back: FAILED,
  segment_foreign: FAILED,
  segment_missing: FAILED,
  shared_memory_unusable: FAILED,
  superseded_by_crash: FAILED,

  // The change failed, but may work on another attempt.
  address_in_use: TRANSIENT,
  child_died: { ...TRANSIENT, decidedBy: "start" },
  internal_error: TRANSIENT,
  live_timeout: { ...TRANSIENT, decidedBy: "start" },
  snapshot_failed: { ...TRANSIENT, retry: "forever_slowly" },
  spawn_failed: TRANSIENT,
  validation_crashed: TRANSIENT,

  // Either the control plane or the new bootstrap may be at fault, for example by a wrong node id or route name. So the
  // content may be tried again. An aborted successor is not retried automatically,
  // because it may fail some requests each time.
  successor_incomplete: { ...FAILED, blamesContent: false },
  control_plane_silent: { ...FAILED, blamesContent: false },
  resource_rejected: { ...FAILED, blamesContent: false, retry: "on_xds_update" },
  // The earlier refusal has already been recorded, and decides about retries.
  refused_before: { ...FAILED, blamesContent: false },

  // The change was not attempted, so nothing is known about it.
  control_plane_unreachable: { ...NOT_ATTEMPTED, retry: "forever" },
  gate_closed: { ...NOT_ATTEMPTED, retry: "forever" },
  handoff_elsewhere: { ...NOT_ATTEMPTED, retry: "backoff" },
  stopping: NOT_ATTEMPTED,
  superseded: NOT_ATTEMPTED,
  unchanged: NOT_ATTEMPTED,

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

/** Returns the policy for a refusal. An unknown name, read from another version's state files, counts as a failure. */
export function refusalPolicy({ name }: Refusal): RefusalPolicy {
  return POLICIES[name] ?? FAILED;
}
