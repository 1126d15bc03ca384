/** Limits and timeouts for the API's route handlers. */
export interface RouteLimits {
  readonly eventStreams: number;
  readonly heartbeatMs: number;
  readonly backlogEvents: number;
  /** How long to wait for the supervisor to accept a restart request. */
  readonly acceptMs: number;
  /**
   * How long an API request with `wait=live` or `wait=drained` waits for the hot restart to reach that stage before it
   * returns 504. `wait=drained` also gets `parent_shutdown_time`.
   */
  readonly waitMs: number;
}

export const routeLimits: RouteLimits = {
  eventStreams: 32,
  heartbeatMs: 10_000,
  backlogEvents: 2_000,
  acceptMs: 1_000,
  waitMs: 900_000,
};
