/**
 * Refusals: the expected failures of epochd, as named values instead of exceptions.
 *
 * @module
 */

/** The name of a refusal. These are public: they appear in logs, the handoff history and API error responses. */
export type RefusalName =
  | "address_in_use"
  | "address_unavailable"
  | "base_id_held"
  | "binary_hangs"
  | "binary_missing"
  | "binary_not_elf"
  | "binary_not_executable"
  | "binary_too_large"
  | "binary_wrong_architecture"
  | "bootstrap_invalid"
  | "bootstrap_missing"
  | "bootstrap_unreadable"
  | "child_died"
  | "control_plane_unreachable"
  | "control_plane_silent"
  | "digest_differs"
  | "disk_full"
  | "not_terminated"
  | "gate_closed"
  | "handoff_elsewhere"
  | "hot_restart_version_differs"
  | "socket_not_inheritable"
  | "internal_error"
  | "live_timeout"
  | "no_listeners"
  | "no_other_slot"
  | "probation_failed"
  | "push_busy"
  | "push_not_now"
  | "resource_invalid"
  | "resource_rejected"
  | "rolled_back"
  | "segment_foreign"
  | "segment_missing"
  | "shared_memory_unusable"
  | "signature_invalid"
  | "signature_missing"
  | "size_differs"
  | "stored_binary_unknown"
  | "stored_binary_unsafe"
  | "binary_dir_unset"
  | "binary_dir_unsafe"
  | "binary_dir_unwritable"
  | "snapshot_failed"
  | "spawn_failed"
  | "stopping"
  | "successor_incomplete"
  | "superseded_by_crash"
  | "superseded"
  | "unchanged"
  | "upload_broken"
  | "validation_crashed";

/** An expected failure, with a stable name and an explanation for the user. */
export interface Refusal {
  readonly name: RefusalName;
  /** One line that says what was refused, with the offending value and what is expected. */
  readonly detail: string;
}

/** Creates a refusal from its name and a one-line explanation. */
export function refusal(name: RefusalName, detail: string): Refusal {
  return { name, detail };
}
