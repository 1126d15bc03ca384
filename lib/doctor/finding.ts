/** The result of one `epochd doctor` check. */
export interface Finding {
  /** The name of the check, such as `shared_memory` or `base_id`. These names are part of the public API. */
  readonly check: string;
  /**
   * `fail`: the next hot restart will break. `warn`: it may break or be costly. `unknown`: the check could not be made.
   */
  readonly verdict: "ok" | "warn" | "fail" | "unknown";
  /** What the check found, including the measured values. */
  readonly found: string;
  /** How to fix the problem. Present for every `warn` and `fail`. */
  readonly todo?: string;
}

/** A finding without the name of its check. */
export type CheckResult = Omit<Finding, "check">;

/** Creates the result of a check that passed. */
export function ok(found: string): CheckResult {
  return { verdict: "ok", found };
}

/** Creates the result of a check that could not be made. */
export function unknown(found: string): CheckResult {
  return { verdict: "unknown", found };
}

/** Creates the result for a problem that may break a hot restart, with advice on fixing it. */
export function warn(found: string, todo: string): CheckResult {
  return { verdict: "warn", found, todo };
}

/** Creates the result for a problem that will break the next hot restart, with advice on fixing it. */
export function fail(found: string, todo: string): CheckResult {
  return { verdict: "fail", found, todo };
}
