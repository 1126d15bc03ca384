import type { Plan } from "../../core/model/epoch.ts";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import type { BinarySwitch as Switch } from "../../core/model/state.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import type { Listed, Switched, SwitchOptions, Upload } from "./binaries.ts";
import type { RestartOptions } from "../control.ts";
import type { Slots } from "./slots_port.ts";
import type { SwitchedLinks } from "./switched_links.ts";

export interface BinarySwitchOptions {
  readonly service: string;
  readonly slots: Slots;
  readonly links: SwitchedLinks;
  /** Returns the plan of the serving epoch, or of the one that served last. */
  readonly serving: () => Plan | undefined;
  /** Returns the state of the previous switch, or undefined if it has been kept or rolled back. */
  readonly switched: () => Switch["kind"] | undefined;
  /** Returns the reason why a hot restart cannot be requested now, or undefined if it can. */
  readonly notNow: () => string | undefined;
  /** Runs the preflight checks on a binary and returns its version. */
  readonly check: (path: string, options: SwitchOptions) => Promise<{ readonly version: string } | Refusal>;
  readonly trigger: (source: "push" | "rollback", options: RestartOptions) => string | undefined;
  readonly tell: (fact: SupervisorFact) => void;
}

/**
 * Pushes or rolls back one service's Envoy binary: validates it, updates the links and requests a hot restart. Only one
 * switch runs at a time. The core then decides whether to keep the binary, and `SwitchedLinks` applies that.
 */
export class BinarySwitch {
  /** The push or rollback in progress. */
  #taking: { readonly done: Promise<void>; upload?: AbortController } | undefined;

  constructor(private readonly options: BinarySwitchOptions) {}

  async push(upload: Upload, options: SwitchOptions): Promise<Switched> {
    const { force } = options;
    const receiving = new AbortController();
    const ends = AbortSignal.any([receiving.signal, options.gone]);
    return await this.#alone(async () => {
      const { slots } = this.options;
      if (!force && upload.sha256 !== undefined && await this.#runs(upload.sha256)) {
        return { kind: "unchanged", digest: upload.sha256 };
      }
      const received = await slots.receive({ ...upload, pieces: untilAborted(upload.pieces, ends) });
      if (received.kind === "refused") return received;
      // From here on a rollback waits instead of aborting this push, because the remaining checks have timeouts.
      if (this.#taking !== undefined) this.#taking.upload = undefined;
      const { digest, path } = received;
      if (!force && await this.#runs(digest)) {
        await received.discard();
        return { kind: "unchanged", digest };
      }
      // The service's state may have changed during the upload.
      const checked = this.#obstacle() ?? await this.options.check(path, options);
      if ("detail" in checked) {
        await received.discard();
        // Hide the temporary path, which no longer exists and means nothing to the client.
        return refused(refusal(checked.name, checked.detail.replaceAll(path, "the pushed executable")));
      }
      const wrong = await slots.adopt(received, checked.version);
      if (wrong !== undefined) return refused(wrong);
      return await this.#switchTo(digest, "push", options, checked.version);
    }, receiving);
  }

  async rollBack(to: string | undefined, options: SwitchOptions): Promise<Switched> {
    const { force } = options;
    await this.#endUpload();
    return await this.#alone(async () => {
      const { slots } = this.options;
      const target = await this.#target(to);
      if ("detail" in target) return refused(target);
      const { digest } = target;
      if (!force && await this.#runs(digest)) return { kind: "unchanged", digest };
      const wrong = digest === undefined ? undefined : await slots.verify(digest);
      if (wrong !== undefined) return refused(wrong);
      const checked = this.#obstacle() ?? await this.options.check(slots.pathOf(digest), options);
      if ("detail" in checked) return refused(checked);
      return await this.#switchTo(digest, "rollback", options, checked.version);
    });
  }

  async list(): Promise<Listed> {
    const { links, serving, slots, switched } = this.options;
    const { trial } = links;
    return {
      kind: "listed",
      list: {
        directory: slots.directory,
        installed: slots.pathOf(undefined),
        trial: trial && { to: trial.digest, live: switched() === "on_trial" },
        slots: await slots.list(serving()?.binaryPath),
      },
    };
  }

  /**
   * Runs `act` under a lock that excludes other switches, both in this process and in supervisors that share the binary
   * store.
   */
  async #alone(act: () => Promise<Switched>, upload?: AbortController): Promise<Switched> {
    const { links, service, switched } = this.options;
    const busy = (why: string) => refused(refusal("push_busy", `cannot switch the executable of ${service}: ${why}`));
    if (this.#taking !== undefined || switched() === "settling") return busy("another push or rollback is in progress");
    if (switched() === "asked") return busy("the previously pushed executable is not LIVE yet");
    const notNow = this.options.notNow();
    if (notNow !== undefined) {
      return refused(refusal("push_not_now", `cannot switch the executable of ${service}: ${notNow}`));
    }
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#taking = { done: promise, upload };
    try {
      const held = await links.reserve();
      return held === undefined ? await act() : busy(held);
    } finally {
      this.#taking = undefined;
      links.letGo();
      resolve();
    }
  }

  /** Aborts an upload in progress, so that a slow client cannot block a rollback. */
  async #endUpload(): Promise<void> {
    if (this.#taking?.upload === undefined) return;
    this.#taking.upload.abort(new Error("the push was aborted by a rollback"));
    await this.#taking.done;
  }

  async #switchTo(
    digest: string | undefined,
    source: "push" | "rollback",
    { force, drained }: SwitchOptions,
    version: string,
  ): Promise<Switched> {
    const { links, service, slots, tell, trigger } = this.options;
    const obstacle = this.#obstacle();
    if (obstacle !== undefined) return refused(obstacle);
    const request = await links.switchTo(digest, () => {
      // The service's state may have changed while the links were written.
      const late = this.#obstacle();
      if (late !== undefined) return late;
      tell({ kind: "binary_switched", service, to: digest ?? slots.pathOf(undefined), version, source });
      return trigger(source, { force, drained, gated: source === "push" }) ??
        refusal("push_not_now", `service ${service} no longer exists`);
    });
    if (typeof request !== "string") return refused(request);
    return { kind: "switched", digest, version, request };
  }

  #obstacle(): Refusal | undefined {
    const why = this.options.links.wentBack ?? this.options.notNow();
    return why === undefined ? undefined : refusal("push_not_now", `cannot switch the executable: ${why}`);
  }

  /**
   * Returns whether the binary is both linked as `current` and serving. If only one is true, a switch is still needed.
   */
  async #runs(digest: string | undefined): Promise<boolean> {
    const { slots, serving } = this.options;
    return (await slots.links()).current === digest && serving()?.binaryPath === slots.pathOf(digest);
  }

  async #target(to: string | undefined): Promise<{ readonly digest: string | undefined } | Refusal> {
    const { slots } = this.options;
    if (to === "installed") return { digest: undefined };
    if (to === undefined) {
      const { current, previous } = await slots.links();
      if (current === undefined && previous === undefined) {
        return refusal("stored_binary_unknown", "cannot roll back the executable: there is no previous one");
      }
      return { digest: previous };
    }
    const found = (await slots.list(undefined)).map(({ digest }) => digest).filter((digest) => digest.startsWith(to));
    if (found.length === 1) return { digest: found[0]! };
    const what = found.length === 0
      ? "no stored binary has this digest"
      : `${found.length} stored binaries match this prefix`;
    return refusal("stored_binary_unknown", `cannot roll back the executable to ${to}: ${what}`);
  }
}

/** Yields the chunks until `signal` aborts. Then throws the abort reason, even while waiting for a chunk. */
async function* untilAborted(pieces: AsyncIterable<Uint8Array>, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  const { promise, reject } = Promise.withResolvers<never>();
  promise.catch(() => {});
  const end = () => reject(signal.reason instanceof Error ? signal.reason : new Error("the client disconnected"));
  signal.addEventListener("abort", end, { once: true });
  if (signal.aborted) end();
  const source = pieces[Symbol.asyncIterator]();
  try {
    for (;;) {
      const next = await Promise.race([source.next(), promise]);
      if (next.done) return;
      yield next.value;
    }
  } finally {
    signal.removeEventListener("abort", end);
    // Not awaited, because the source may be blocked in a read.
    void source.return?.().catch(() => {});
  }
}

function refused(why: Refusal): Extract<Switched, { kind: "refused" }> {
  return { kind: "refused", refusal: why };
}
