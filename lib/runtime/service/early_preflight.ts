import type { Content } from "../../core/model/event.ts";
import type { Refusal } from "../../core/model/refusal.ts";
import type { Preflight, PreflightOutcome } from "./ports.ts";

type CheckedDigests = NonNullable<Extract<PreflightOutcome, { readonly kind: "refused" }>["checkedDigests"]>;

/**
 * Validates a changed file during its debounce delay, so that the result is cached by the time the handoff starts. The
 * handoff still runs its own preflight and skips only the checks that are cached by digest.
 */
export class EarlyPreflight {
  #current: AbortController | undefined;
  #hasSeenContent = false;

  /**
   * @param provenKey Returns the validation cache key of the serving binary and bootstrap, or undefined if nothing is
   *   serving, in which case no early check runs.
   * @param onRefused Receives a failed result, so that it can be shown while the change is still queued.
   */
  constructor(
    private readonly preflight: Preflight,
    private readonly provenKey: () => string | undefined,
    private readonly onRefused: (refusal: Refusal, checkedDigests: CheckedDigests) => void = () => {},
  ) {}

  /**
   * Handles a change of a watched file. Cancels any preflight of its older content and starts a new one, unless the
   * file is unusable or this is the watcher's initial report.
   */
  onWatchedFileChanged(content: Content): void {
    const isFirst = !this.#hasSeenContent;
    this.#hasSeenContent = true;
    if (isFirst || content.kind === "unusable") this.cancelRunningPreflight();
    else this.startPreflight();
  }

  /** Starts a preflight of the files as they are now. */
  startPreflight(): void {
    this.cancelRunningPreflight();
    const provenKey = this.provenKey();
    if (provenKey === undefined) return;
    const abort = new AbortController();
    this.#current = abort;
    const request = { depth: "full", provenKeys: [provenKey], joining: false } as const;
    this.preflight.run(request, abort.signal).then((outcome) => {
      if (abort.signal.aborted || outcome.kind !== "refused" || outcome.checkedDigests === undefined) return;
      this.onRefused(outcome.refusal, outcome.checkedDigests);
    }).catch(() => {});
  }

  cancelRunningPreflight(): void {
    this.#current?.abort();
    this.#current = undefined;
  }
}
