/**
 * The most recently spawned Envoy on a base id, while it is not LIVE. Until then no supervisor may spawn another or
 * clear INITIALIZING.
 */
export interface StartingEnvoy {
  readonly epoch: number;
  readonly pid: number;
  readonly ageMs: number;
  /** True if its supervisor has died and so cannot kill it at the timeout. */
  readonly isOrphan: boolean;
}

/** A running Envoy whose supervisor has died. */
export interface Orphan {
  readonly epoch: number;
  readonly pid: number;
}

/** The Envoys found in the launch records, which exist if Envoys may outlive their supervisors. */
export interface Launches {
  readonly unfinished?: StartingEnvoy;
  /**
   * The orphans, newest first. Empty if a running supervisor has any Envoy on this base id, since it then handles them.
   */
  readonly orphans: readonly Orphan[];
}
