// Owns: a gate together with `gate.json` in the state directory: what the next supervisor of this node has to know of a place that it may
// hold, and of the bootstrap that was let through last. Must not: know a kind of gate.

import { basename, join } from "node:path";
import { readText } from "../../base/content.ts";
import { type FirstStart, firstStart } from "../../core/gate/first_start.ts";
import type { GateAnswer, GateRecord } from "../../core/model/gate.ts";
import type { RefusedBootstrap } from "../../core/model/refusal.ts";
import type { FleetGate } from "../../runtime/service/ports.ts";
import { reason } from "../../base/errors.ts";
import { replaceFile } from "../../base/sync_directory.ts";
import type { Taken } from "../envoy/snapshots.ts";
import { TaskQueue } from "../../base/task_queue.ts";

export interface GateBackend {
  /** Otherwise there is nothing to give back. */
  readonly hasPlaces: boolean;
  ask(serving: string | undefined, refused?: readonly RefusedBootstrap[]): Promise<GateAnswer>;
  leave(): Promise<string | undefined>;
}

interface Recorded extends GateRecord {
  /** First starts, since an epoch of `admitted` was LIVE last. */
  readonly starts?: number | undefined;
}

/** What a supervisor begins with. */
export interface Begun {
  readonly record: GateRecord;
  /** Absent for a slot of a pod that has served: it goes on with what the slot before it had. */
  readonly first?: FirstStart;
  /** Why what the fleet had last can't be had. */
  readonly problem?: string;
}

export class RecordedGate implements FleetGate {
  readonly #path: string;
  /** Of this supervisor: another one of the same state directory has its own. */
  #place: GateRecord["place"];
  #hasRequestedLock = false;
  readonly #queue = new TaskQueue();

  constructor(
    stateDir: string,
    private readonly backend: GateBackend,
    /** Copies the bootstrap that the whole fleet had last. */
    private readonly takeFleets?: () => Promise<Taken>,
  ) {
    this.#path = join(stateDir, "gate.json");
  }

  /** Call before the first start. With `isCounted`, that start is recorded as an attempt of its bootstrap. */
  async begin(isSlot = false, { isCounted = true } = {}): Promise<Begun> {
    const { place, admitted: own, starts = 0 } = await read(this.#path);
    this.#place = place;
    const isByDigest = this.backend.hasPlaces ? {} : { isByDigest: true } as const;
    if (own !== undefined && isSlot) return { record: { place, ...isByDigest } };
    const taken = await this.takeFleets?.();
    const fleet = taken?.kind === "taken" ? basename(taken.path) : undefined;
    const first = firstStart({ own, fleet, starts });
    if (isCounted && (own !== undefined || fleet !== undefined)) await this.#write({ starts: starts + 1 });
    return {
      record: { place, ...isByDigest, ...(first.snapshot === undefined ? {} : { admitted: first.snapshot }) },
      first,
      ...(taken?.kind === "failed" ? { problem: taken.problem } : {}),
    };
  }

  ask(serving: string | undefined, refused?: readonly RefusedBootstrap[]): Promise<GateAnswer> {
    return this.#queue.run(async () => {
      const { backend } = this;
      const isFirstRequest = backend.hasPlaces && this.#place === undefined;
      if (isFirstRequest) {
        // Before the question: its answer may be lost, and the place with it.
        const problem = await this.#record({});
        if (problem !== undefined) return { kind: "away", problem };
      }
      this.#hasRequestedLock = true;
      const answer = await backend.ask(serving, refused);
      // A refusal does not release a lock from an earlier request.
      if (answer.kind === "closed" && isFirstRequest) await this.#record(undefined);
      return answer;
    });
  }

  leave(): Promise<string | undefined> {
    return this.#queue.run(async () => {
      const problem = await this.backend.leave();
      if (problem === undefined) await this.#record(undefined);
      return problem;
    });
  }

  keepPlace(keptFor: string): Promise<void> {
    return this.#queue.run(async () => {
      await this.#record({ keptFor });
    });
  }

  keepAdmitted(admitted: string): Promise<void> {
    return this.#queue.run(async () => {
      await this.#write({ admitted, starts: 0 });
    });
  }

  /** At a clean end: a place whose answer came too late goes back as well; one that is kept stays. */
  async close(): Promise<void> {
    await this.#queue.flush();
    if (this.#hasRequestedLock && this.#place !== undefined && this.#place.keptFor === undefined) await this.leave();
  }

  async #record(place: GateRecord["place"]): Promise<string | undefined> {
    const problem = await this.#write({ place });
    if (problem === undefined || place === undefined) this.#place = place;
    return problem;
  }

  /** Whole or not there; resolves to the problem. */
  async #write(patch: Recorded): Promise<string | undefined> {
    try {
      await replaceFile(this.#path, `${JSON.stringify({ ...await read(this.#path), ...patch })}\n`);
      return undefined;
    } catch (error) {
      return `write ${this.#path}: ${reason(error)}`;
    }
  }
}

/** What is no record says nothing. */
async function read(path: string): Promise<Recorded> {
  try {
    const { place, admitted, starts } = JSON.parse(await readText(path));
    const keptFor = place?.keptFor;
    const isPlace = typeof place === "object" && place !== null;
    return {
      ...(isPlace ? { place: typeof keptFor === "string" ? { keptFor } : {} } : {}),
      ...(typeof admitted === "string" ? { admitted } : {}),
      ...(typeof starts === "number" ? { starts } : {}),
    };
  } catch {
    return {};
  }
}
