/**
 * Chooses the bootstrap for a supervisor's first epoch under a gate.
 *
 * @module
 */

/** The approved bootstraps available for the first start, as their digests. */
export interface ApprovedBootstraps {
  /** This node's last good bootstrap. */
  readonly own?: string;
  /** The last bootstrap that was rolled out to the whole fleet. */
  readonly fleet?: string;
  /** The number of supervisor starts since an approved bootstrap was last LIVE on this node. */
  readonly starts: number;
}

/**
 * The bootstrap chosen for the first start. `givenUp` is the one that was just abandoned after repeated failures.
 */
export interface FirstStart {
  /** The digest to start. Undefined means the configured bootstrap, even if it is not approved. */
  readonly bootstrap?: string;
  readonly from: "own" | "fleet" | "configured";
  readonly givenUp?: string;
}

/** Start attempts for each approved bootstrap. One failure may be transient. */
const STARTS_PER_BOOTSTRAP = 2;

/**
 * Chooses the bootstrap for this start. Approved bootstraps come first. If they keep failing, the configured one is
 * used, because serving matters more than the rollout order. If that fails too, the cycle repeats.
 */
export function chooseFirstBootstrap({ own, fleet, starts }: ApprovedBootstraps): FirstStart {
  const approved = [
    ...(own === undefined ? [] : [{ from: "own", bootstrap: own } as const]),
    ...(fleet === undefined || fleet === own ? [] : [{ from: "fleet", bootstrap: fleet } as const]),
  ];
  const position = starts % (approved.length * STARTS_PER_BOOTSTRAP + 1);
  const at = Math.floor(position / STARTS_PER_BOOTSTRAP);
  const before = position > 0 && position % STARTS_PER_BOOTSTRAP === 0 ? approved[at - 1] : undefined;
  return {
    ...(approved[at] ?? { from: "configured" } as const),
    givenUp: before?.bootstrap,
  };
}
