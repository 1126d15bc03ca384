// Owns: taking in another executable for one service, pushed or rolled back to: checked, linked, asked for; one at a time.
// Must not: know files or HTTP, or decide what becomes of it (the core does, and switched_links.ts carries it out).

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
  /** The plan of the epoch that serves, or served last. */
  readonly serving: () => Plan | undefined;
  /** What has become of the one before; undefined where that is settled. */
  readonly switched: () => Switch["kind"] | undefined;
  /** Whether a hot restart may be asked for now; why not. */
  readonly notNow: () => string | undefined;
  /** Everything a handoff would ask of this executable, and what it says of itself. */
  readonly check: (path: string, options: SwitchOptions) => Promise<{ readonly version: string } | Refusal>;
  readonly trigger: (source: "push" | "rollback", options: RestartOptions) => string | undefined;
  readonly tell: (fact: SupervisorFact) => void;
}

export class BinarySwitch {
  /** The one that is being taken in. */
  #taking: { readonly done: Promise<void>; upload?: AbortController | undefined } | undefined;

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
      // Now it is checked, which is bounded: a rollback ends uploads alone.
      if (this.#taking !== undefined) this.#taking.upload = undefined;
      const { digest, path } = received;
      if (!force && await this.#runs(digest)) {
        await received.discard();
        return { kind: "unchanged", digest };
      }
      // Receiving took its time.
      const checked = this.#obstacle() ?? await this.options.check(path, options);
      if ("detail" in checked) {
        await received.discard();
        // Where it lay is gone, and no name that the asker knows.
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
      const shown = digest === undefined ? {} : { digest };
      if (!force && await this.#runs(digest)) return { kind: "unchanged", ...shown };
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
        ...(trial === undefined ? {} : {
          trial: { ...(trial.digest === undefined ? {} : { to: trial.digest }), live: switched() === "on_trial" },
        }),
        slots: await slots.list(serving()?.binaryPath),
      },
    };
  }

  /** One at a time, in this process and among those that share the directory. */
  async #alone(act: () => Promise<Switched>, upload?: AbortController): Promise<Switched> {
    const { links, service, switched } = this.options;
    const busy = (why: string) => refused(refusal("push_busy", `switch the executable of ${service}: ${why}`));
    if (this.#taking !== undefined || switched() === "settling") return busy("another push or rollback is under way");
    if (switched() === "asked") return busy("the one before is not LIVE yet");
    const notNow = this.options.notNow();
    if (notNow !== undefined) return refused(refusal("push_not_now", `switch the executable of ${service}: ${notNow}`));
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

  /** A rollback does not wait for a client that sends a byte now and then. */
  async #endUpload(): Promise<void> {
    if (this.#taking?.upload === undefined) return;
    this.#taking.upload.abort(new Error("a rollback ended the push"));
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
      // Writing took its time.
      const late = this.#obstacle();
      if (late !== undefined) return late;
      tell({ kind: "binary_switched", service, to: digest ?? slots.pathOf(undefined), version, source });
      return trigger(source, { force, drained, gated: source === "push" }) ??
        refusal("push_not_now", `service ${service} is gone`);
    });
    if (typeof request !== "string") return refused(request);
    return { kind: "switched", ...(digest === undefined ? {} : { digest }), version, request };
  }

  #obstacle(): Refusal | undefined {
    const why = this.options.links.wentBack ?? this.options.notNow();
    return why === undefined ? undefined : refusal("push_not_now", `switch the executable: ${why}`);
  }

  /** Linked and serving: one without the other is worth a switch. */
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
        return refusal("stored_binary_unknown", "roll the executable back: there is none before this one");
      }
      return { digest: previous };
    }
    const found = (await slots.list(undefined)).map(({ digest }) => digest).filter((digest) => digest.startsWith(to));
    if (found.length === 1) return { digest: found[0]! };
    const what = found.length === 0 ? "no slot has it" : `${found.length} slots begin so`;
    return refusal("stored_binary_unknown", `roll the executable back to ${to}: ${what}`);
  }
}

/** Rejects with the signal's reason, also while a piece is waited for. */
async function* untilAborted(pieces: AsyncIterable<Uint8Array>, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  const { promise, reject } = Promise.withResolvers<never>();
  promise.catch(() => {});
  const end = () => reject(signal.reason instanceof Error ? signal.reason : new Error("the client has gone"));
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
    // Not waited for: it may hang in a read.
    void source.return?.().catch(() => {});
  }
}

function refused(why: Refusal): Extract<Switched, { kind: "refused" }> {
  return { kind: "refused", refusal: why };
}
