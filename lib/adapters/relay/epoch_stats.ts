/**
 * Collects the statistics of older epochs through their relays, for the newest epoch and for the drain decisions.
 *
 * @module
 */

import { join } from "node:path";
import { resolveWithin } from "../../base/resolve_within.ts";
import { addRun, pacedDelayMs } from "../../core/model/pacing.ts";
import { type EpochDirectories, type EpochDirectory, listNames } from "./epoch_directories.ts";
import { decodeStatsReply, encodeStatsReply, encodeStatsRequest, type StatsReply } from "./protocol.ts";
import { type RelayResponse, sendRelayRequest, type StatsSupplier } from "./relay_client.ts";
import { type SentGauges, StatsMerger } from "./stats_merger.ts";

/** How long a stats flush waits for older epochs. It must be less than the second that the relay waits. */
const FLUSH_WAIT_MS = 600;
/** The start of the name of a file with counter deltas that one supervisor leaves for another. */
const LEFTOVER_PREFIX = "deltas-";

/** One reply of an epoch, with what its relay has added. */
export interface StatsSample extends Omit<RelayResponse, "reply"> {
  readonly stats: StatsReply;
}

/** The state of the Envoy that is supplied with statistics. */
export interface StatsRecipient {
  readonly directory: EpochDirectory;
  /** Whether its parent still serves. That parent merges the older epochs itself, so its gauges include theirs. */
  readonly isParentServing: () => boolean;
  /** Called with the counter deltas of each reply that has any, before it is sent. */
  readonly onCounterDeltas: (deltas: StatsReply["counterDeltas"]) => void;
}

/** The statistics of one base id. Every Stats request consumes counter deltas, so all of them must go through here. */
export class EpochStats {
  #merger = new StatsMerger();
  readonly #inFlight = new Map<string, { readonly sinceMs: number; readonly done: Promise<void> }>();
  /** The latest sample of each epoch, until `sample` has returned it. */
  readonly #unread = new Map<string, StatsSample>();
  /** The durations of the last Stats requests to each epoch, and when the last one ended. */
  readonly #costs = new Map<string, { readonly runsMs: readonly number[]; readonly endedAtMs: number }>();

  constructor(private readonly directories: EpochDirectories) {}

  /** Forgets everything, because epoch 0 begins a new chain. */
  reset(): void {
    this.#takeLeftovers();
    this.#merger = new StatsMerger();
  }

  /** Queries an epoch. Returns undefined if it has not replied since the last call, nor does within `waitMs`. */
  async sample(epoch: EpochDirectory, waitMs: number): Promise<StatsSample | undefined> {
    await this.#query(epoch, waitMs);
    const sample = this.#unread.get(epoch.path);
    this.#unread.delete(epoch.path);
    return sample;
  }

  /** Returns the supplier for one Envoy. */
  createSupplier({ directory, isParentServing, onCounterDeltas }: StatsRecipient): StatsSupplier {
    const sent: SentGauges = new Map();
    return {
      onStatsRequest: async () => {
        const older = this.directories.listRunning().flatMap((one) =>
          one.directory !== undefined && one.number < directory.number ? [one.directory] : []
        );
        const parent = older.find(({ number }) => number === directory.number - 1);
        // A successor that may still fail consumes as few counter deltas as possible.
        const only = isParentServing() ? parent : undefined;
        // A draining epoch keeps its deltas, so they only arrive later if this flush leaves it out.
        const due = only === undefined ? older.filter((epoch) => this.#isDue(epoch)) : [only];
        await Promise.all(due.map((epoch) => this.#query(epoch, FLUSH_WAIT_MS)));
        this.forgetAllExcept([...older, directory]);
        if (only === undefined) this.#takeLeftovers();
        const scope = { recipient: directory.path, only: only?.path };
        const reply = this.#merger.takeReply(sent, scope);
        if (reply.counterDeltas.size > 0) onCounterDeltas(reply.counterDeltas);
        return encodeStatsReply(reply);
      },
      onDisconnect: () => sent.forEach((stat, name) => sent.set(name, { ...stat, value: undefined })),
    };
  }

  /** Forgets the gauges of the epochs that have exited. */
  forgetAllExcept(running: readonly EpochDirectory[]): void {
    const paths = running.map(({ path }) => path);
    this.#merger.keepOnly(paths);
    for (const path of this.#unread.keys()) if (!paths.includes(path)) this.#unread.delete(path);
    for (const path of this.#costs.keys()) if (!paths.includes(path)) this.#costs.delete(path);
  }

  /** Leaves the collected counter deltas in a file, for the supervisor whose epoch serves now. */
  leaveDeltasForPeer(): void {
    if (!this.#merger.hasCounterDeltas()) return;
    const reply = this.#merger.takeCounterDeltas();
    const id = crypto.randomUUID();
    const temporary = join(this.directories.root, `.${id}`);
    try {
      Deno.writeFileSync(temporary, encodeStatsReply(reply), { mode: 0o600 });
      Deno.renameSync(temporary, join(this.directories.root, `${LEFTOVER_PREFIX}${id}`));
    } catch {
      // The disk may be full. Try again at the next poll.
      this.#merger.addCounterDeltas(reply.counterDeltas);
      Deno.remove(temporary).catch(() => {});
    }
  }

  #takeLeftovers(): void {
    const paths = this.directories.listRoots().flatMap((root) =>
      listNames(root).filter((name) => name.startsWith(LEFTOVER_PREFIX)).map((name) => join(root, name))
    );
    for (const path of paths) {
      try {
        const message = Deno.readFileSync(path);
        Deno.removeSync(path);
        this.#merger.addCounterDeltas(decodeStatsReply(message).counterDeltas);
      } catch {
        // Another supervisor has taken the file.
      }
    }
  }

  #isDue({ path }: EpochDirectory): boolean {
    const { runsMs, endedAtMs = 0 } = this.#costs.get(path) ?? {};
    return performance.now() >= endedAtMs + pacedDelayMs(runsMs, 0);
  }

  /** Starts a query unless one is in flight, and waits until it is `waitMs` old. A later reply is still recorded. */
  async #query(epoch: EpochDirectory, waitMs: number): Promise<void> {
    const query = this.#inFlight.get(epoch.path) ?? { sinceMs: performance.now(), done: this.#fetch(epoch) };
    this.#inFlight.set(epoch.path, query);
    await resolveWithin(query.done, query.sinceMs + waitMs - performance.now());
  }

  async #fetch(epoch: EpochDirectory): Promise<void> {
    const beganAtMs = performance.now();
    try {
      const { reply, ...header } = await sendRelayRequest(epoch, encodeStatsRequest());
      const stats = decodeStatsReply(reply);
      this.#merger.addReply(epoch.path, stats);
      this.#unread.set(epoch.path, { ...header, stats });
      const endedAtMs = performance.now();
      const runsMs = addRun(this.#costs.get(epoch.path)?.runsMs, endedAtMs - beganAtMs);
      this.#costs.set(epoch.path, { runsMs, endedAtMs });
    } catch {
      // The epoch has exited, or its relay is being restarted.
    } finally {
      this.#inFlight.delete(epoch.path);
    }
  }
}
