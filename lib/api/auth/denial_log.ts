import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";

type Denial = Extract<SupervisorFact, { kind: "api_audit" }>;

/** Denials logged individually per client and window. Further ones are only counted. */
const MAX_LINES_PER_CLIENT = 10;
const WINDOW_MS = 60_000;
/** Number of clients tracked individually. All others share one counter. */
const MAX_CLIENTS = 200;

interface Count {
  lines: number;
  suppressed: number;
  last: Denial;
}

/** Rate-limits audit log lines for denied requests. Logs each client's first few per minute, then one summary line. */
export class DenialLog {
  readonly #counts = new Map<string, Count>();
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(readonly log: (fact: SupervisorFact) => void) {}

  logUnlessRateLimited(denial: Denial): void {
    const isKnown = this.#counts.has(denial.who) || this.#counts.size < MAX_CLIENTS;
    const who = isKnown ? denial.who : "other clients";
    const count = this.#counts.get(who) ?? { lines: 0, suppressed: 0, last: denial };
    this.#counts.set(who, count);
    count.last = denial;
    if (count.lines < MAX_LINES_PER_CLIENT) {
      count.lines++;
      this.log(denial);
    } else count.suppressed++;
    if (this.#timer !== undefined) return;
    this.#timer = setTimeout(() => this.logSuppressedCountsAndReset(), WINDOW_MS);
    Deno.unrefTimer(this.#timer as unknown as number);
  }

  /**
   * Logs one summary line per client whose denied requests were suppressed, and resets the counters. Called once a
   * minute and when the API shuts down.
   */
  logSuppressedCountsAndReset(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    for (const [who, { suppressed, last }] of this.#counts) {
      if (suppressed === 0) continue;
      const { action, status, outcome } = last;
      this.log({ kind: "api_denials", who, count: suppressed, action, status, outcome });
    }
    this.#counts.clear();
  }
}
