import type { Plan } from "../../core/model/epoch.ts";
import type { Preflight, PreflightOutcome, PreflightRequest } from "../../runtime/service/ports.ts";
import type { EpochFlags } from "../bootstrap/argv.ts";
import type { Substitutes } from "../../core/model/probation.ts";

/** The validator that runs before each Envoy start, and the Envoy flags, for one version of epochd's configuration. */
export interface PreflightWithFlags {
  readonly preflight: Preflight;
  readonly flags: () => EpochFlags;
}

/**
 * For how many validated combinations of binary and bootstrap (plans) the Envoy flags are remembered. Only the running
 * one, the last good one and those in progress can still be started.
 */
const MAX_REMEMBERED_PLANS = 16;

/**
 * Runs the pre-start checks with the current configuration. Remembers the Envoy flags that each binary and bootstrap
 * was checked with, so that restarting them after a configuration change still uses those flags.
 */
export class CurrentPreflight implements Preflight {
  readonly #flagsByPlanKey = new Map<string, EpochFlags>();

  constructor(private generation: PreflightWithFlags) {}

  /** Switches to a new configuration. A preflight that is already running is not affected. */
  applyConfig(preflightForNewConfig: PreflightWithFlags): void {
    this.generation = preflightForNewConfig;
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

  identifyInputs(substitutes: Substitutes): Promise<string | undefined> {
    return this.generation.preflight.identifyInputs(substitutes);
  }

  prune(bootstrapDigestsToKeep: readonly string[]): Promise<void> {
    return this.generation.preflight.prune(bootstrapDigestsToKeep);
  }

  getValidatedEnvoyFlags({ key }: Plan): EpochFlags {
    return this.#flagsByPlanKey.get(key) ?? this.generation.flags();
  }
}
