/**
 * Collects the statistics of older epochs through their relays, for the newest epoch and for the drain decisions.
 *
 * @module
 */

import { join } from "node:path";
import { resolveWithin } from "../../base/resolve_within.ts";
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

/** The statistics of one base id. Every Stats request consumes counter deltas, so all of them must go through here. */
export class EpochStats {
  #merger = new StatsMerger();
  readonly #inFlight = new Map<string, { readonly sinceMs: number; readonly done: Promise<void> }>();
  /** The latest sample of each epoch, until `sample` has returned it. */
  readonly #unread = new Map<string, StatsSample>();

  constructor(private readonly directories: EpochDirectories) {}

  get hasCounterDeltas(): boolean {
    return this.#merger.hasCounterDeltas;
  }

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

  /**
   * Returns the supplier for the Envoy `number`.
   *
   * @param onTerminate Called once that Envoy takes no more statistics.
   * @param takesOnlyParentDeltas While it returns true, the counter deltas of earlier epochs are held back.
   */
  createSupplier(number: number, onTerminate: () => void, takesOnlyParentDeltas = () => false): StatsSupplier {
    const sent: SentGauges = new Map();
    return {
      onStatsRequest: async () => {
        const older = this.directories.listRunning().flatMap(({ directory }) =>
          directory !== undefined && directory.number < number ? [directory] : []
        );
        await Promise.all(older.map((epoch) => this.#query(epoch, FLUSH_WAIT_MS)));
        this.forgetAllExcept(older);
        this.#takeLeftovers();
        const parent = takesOnlyParentDeltas() ? older.find((epoch) => epoch.number === number - 1) : undefined;
        return encodeStatsReply(this.#merger.takeReply(sent, parent?.path));
      },
      onTerminate,
      onDisconnect: () => sent.forEach((stat, name) => sent.set(name, { ...stat, value: undefined })),
    };
  }

  /** Forgets the gauges of the epochs that have exited. */
  forgetAllExcept(running: readonly EpochDirectory[]): void {
    const paths = running.map(({ path }) => path);
    this.#merger.keepOnly(paths);
    for (const path of this.#unread.keys()) if (!paths.includes(path)) this.#unread.delete(path);
  }

  /** Leaves the collected counter deltas in a file, for the supervisor whose epoch serves now. */
  leaveDeltasForPeer(): void {
    if (!this.#merger.hasCounterDeltas) return;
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

  /** Starts a query unless one is in flight, and waits until it is `waitMs` old. A later reply is still recorded. */
  async #query(epoch: EpochDirectory, waitMs: number): Promise<void> {
    const query = this.#inFlight.get(epoch.path) ?? { sinceMs: performance.now(), done: this.#fetch(epoch) };
    this.#inFlight.set(epoch.path, query);
    await resolveWithin(query.done, query.sinceMs + waitMs - performance.now());
  }

  async #fetch(epoch: EpochDirectory): Promise<void> {
    try {
      const { reply, ...header } = await sendRelayRequest(epoch, encodeStatsRequest());
      const stats = decodeStatsReply(reply);
      this.#merger.addReply(epoch.path, stats);
      this.#unread.set(epoch.path, { ...header, stats });
    } catch {
      // The epoch has exited, or its relay is being restarted.
    } finally {
      this.#inFlight.delete(epoch.path);
    }
  }
}
