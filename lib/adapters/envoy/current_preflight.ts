import type { Plan } from "../../core/model/epoch.ts";
import type { Preflight, PreflightOutcome, PreflightRequest } from "../../runtime/service/ports.ts";
import type { EpochFlags } from "./argv.ts";

/** A preflight for one version of the configuration, with the Envoy flags of that version. */
export interface PreflightWithFlags {
  readonly preflight: Preflight;
  readonly flags: () => EpochFlags;
}

/**
 * How many plans' flags are remembered. Only the running plan, the last good one and those in progress can still be
 * started.
 */
const MAX_REMEMBERED_PLANS = 16;

/**
 * Delegates to the preflight of the current configuration. It remembers the flags that each plan was checked with, so
 * that a plan started again after a configuration change still runs with those flags.
 */
export class CurrentPreflight implements Preflight {
  readonly #flagsByPlanKey = new Map<string, EpochFlags>();

  constructor(private generation: PreflightWithFlags) {}

  /** Switches to a new configuration. A preflight that is already running is not affected. */
  switchTo(generation: PreflightWithFlags): void {
    this.generation = generation;
  }

  async run(request: PreflightRequest, signal: AbortSignal): Promise<PreflightOutcome> {
    const { preflight, flags } = this.generation;
    const outcome = await preflight.run(request, signal);
    if (outcome.kind === "refused") return outcome;
    const { key } = outcome.plan;
    const given = flags();
    this.#flagsByPlanKey.delete(key);
    this.#flagsByPlanKey.set(key, given);
    if (this.#flagsByPlanKey.size > MAX_REMEMBERED_PLANS) {
      this.#flagsByPlanKey.delete(this.#flagsByPlanKey.keys().next().value!);
    }
    const { drainTimeMs, parentShutdownTimeMs } = given;
    return { ...outcome, plan: { ...outcome.plan, drainTimeMs, parentShutdownTimeMs } };
  }

  prune(keepDigests: readonly string[]): Promise<void> {
    return this.generation.preflight.prune(keepDigests);
  }

  getPlanFlags({ key }: Plan): EpochFlags {
    return this.#flagsByPlanKey.get(key) ?? this.generation.flags();
  }
}
