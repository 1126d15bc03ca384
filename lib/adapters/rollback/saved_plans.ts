/**
 * Records the overrides and the last good plan in the journal, and reads them for the next supervisor.
 *
 * @module
 */

import { BinaryDigests } from "../files/binary_digests.ts";
import { BinaryFinder } from "./binary_finder.ts";
import {
  type Content,
  encodeFlags,
  NO_CONTENT,
  type Override,
  type Overrides,
  type WatchedFile,
} from "../../core/model/inputs.ts";
import type { InputRecord, Journal, JournalStore, PlanRecord, SlotRecord } from "../../runtime/journal/journal.ts";
import type { Plan } from "../../core/model/epoch.ts";
import type { PlanStore } from "../../runtime/service/ports.ts";
import type { SavedPlans } from "../../core/model/desired.ts";
import type { ServiceConfig } from "../../settings/service_config.ts";
import { Snapshots } from "../bootstrap/snapshots.ts";
import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import { TaskQueue } from "../../base/task_queue.ts";
import { chooseFirstBootstrap } from "../../core/gate/first_start.ts";
import { listOverrides } from "../../core/desired/selection.ts";

/** The dependencies of `JournalPlans`. */
export interface JournalPlansOptions {
  readonly service: string;
  readonly journal: JournalStore;
  readonly digests: BinaryDigests;
  readonly finder: BinaryFinder;
  readonly snapshots: Snapshots;
  readonly getConfig: () => ServiceConfig;
  readonly emit: (fact: SupervisorFact) => void;
}

/** Reads and writes the `plans` record of a journal. */
export class JournalPlans implements PlanStore {
  readonly #queue = new TaskQueue();
  /** Under a gate, until the first epoch is LIVE: the chosen bootstrap, and the count of starts before this one. */
  #chosen: { readonly bootstrap: string; readonly starts: number } | undefined;

  constructor(private readonly options: JournalPlansOptions) {}

  get #slot(): string {
    return this.options.getConfig().slot ?? DEFAULT_SLOT;
  }

  /**
   * Reads what the previous supervisor has saved.
   *
   * @param files The files as they are now.
   * @param isCounted Whether this start counts as an attempt to run an approved bootstrap.
   */
  async load(files: Readonly<Record<WatchedFile, Content>>, isCounted: boolean): Promise<SavedPlans> {
    const { journal, snapshots, finder, getConfig } = this.options;
    const { plans = {} } = await journal.read();
    const { bootstrap, slots: { [this.#slot]: own } = {} } = plans;
    const installed = files.binary.kind === "usable" ? files.binary.digest : undefined;
    const toDigest = (sha256: string) => this.#toDigest(sha256, installed, own);
    for (const [sha256, path] of Object.entries(own?.servedFrom ?? {})) {
      finder.remember(await toDigest(sha256), sha256, path);
    }
    const binary = await mapOverride(own?.binary?.override, toDigest);
    const overrides = { bootstrap: bootstrap?.override, binary, flags: own?.flags?.override };
    // Under a gate, a plan is saved only once it has passed its probation, but it can be rolled back to before that.
    const saved = bootstrap?.lastGood ?? bootstrap?.override?.use;
    const good = saved !== undefined && await snapshots.find(saved) !== undefined ? saved : undefined;
    // A container of a pod with two slots continues with the other container's bootstrap.
    if (getConfig().gateApproved !== undefined && (getConfig().slot === undefined || good === undefined)) {
      return { overrides, approvedBootstrap: await this.#chooseApproved(good, plans.starts ?? 0, files, isCounted) };
    }
    if (good === undefined) return { overrides };
    const wanted = own?.binary?.lastGood === undefined ? installed : await toDigest(own.binary.lastGood);
    const isGone = wanted === undefined || (wanted !== installed && typeof await finder.find(wanted) !== "string");
    const flags = own?.flags?.lastGood ?? encodeFlags(getConfig());
    return { overrides, lastGood: { bootstrap: good, binary: isGone ? installed ?? NO_CONTENT : wanted, flags } };
  }

  /** Avoids hashing the installed binary, which would delay the start, if its stat is as the journal has it. */
  async #toDigest(sha256: string, installed: string | undefined, record: SlotRecord | undefined): Promise<string> {
    if (installed === undefined || record?.installed?.digest !== installed) {
      return await this.options.digests.fromSha256(sha256);
    }
    return sha256 === record.installed.sha256 ? installed : sha256;
  }

  async #chooseApproved(
    own: string | undefined,
    starts: number,
    { bootstrap: file }: Readonly<Record<WatchedFile, Content>>,
    isCounted: boolean,
  ): Promise<string | undefined> {
    const { service, snapshots, getConfig, emit } = this.options;
    const { gateBootstrap } = getConfig();
    const read = gateBootstrap === undefined ? undefined : await snapshots.readFile(gateBootstrap);
    const fleet = read?.kind === "read" ? read.digest : undefined;
    const { bootstrap, from, givenUp } = chooseFirstBootstrap({ own, fleet, starts });
    if (isCounted && (own ?? fleet) !== undefined) await this.#update((plans) => ({ ...plans, starts: starts + 1 }));
    if (givenUp !== undefined) emit({ kind: "approved_bootstrap_abandoned", service, bootstrap: givenUp });
    if (from === "fleet") emit({ kind: "fleet_bootstrap_used", service, bootstrap: fleet! });
    if (from === "configured" && givenUp === undefined) {
      emit({
        kind: "started_unapproved",
        service,
        why: read?.kind === "unusable" ? read.problem : "no --gate-bootstrap is set",
      });
    }
    this.#chosen = bootstrap === undefined ? undefined : { bootstrap, starts };
    return bootstrap ?? (file.kind === "usable" ? file.digest : NO_CONTENT);
  }

  /** Resets the count of starts if the first epoch runs the approved bootstrap that was chosen. */
  async onEpochLive(lastGood: string): Promise<void> {
    const isChosen = this.#chosen?.bootstrap === lastGood;
    this.#chosen = undefined;
    const { envoyConfig: path } = this.options.getConfig();
    if (isChosen) {
      await this.#update((plans) => ({ ...plans, bootstrap: { ...plans.bootstrap, lastGood, path }, starts: 0 }));
    }
  }

  /** Does not count this start against the approved bootstrap, because it had another cause, such as a busy port. */
  async onTransientFailure(): Promise<void> {
    const chosen = this.#chosen;
    if (chosen !== undefined) await this.#update((plans) => ({ ...plans, starts: chosen.starts }));
  }

  saveOverrides(overrides: Overrides): Promise<void> {
    return this.#queue.run(async () => {
      const override = await mapOverride(overrides.binary, (digest) => this.options.digests.toSha256(digest));
      await this.#save({ override: overrides.bootstrap }, { override }, { override: overrides.flags });
    });
  }

  saveLastGood({ bootstrap, binary, flags, binaryPath }: Plan): Promise<void> {
    return this.#queue.run(async () => {
      const { digests, finder, journal } = this.options;
      // A stop may not wait for the hash. Without a recorded binary, the next start uses the installed one.
      const isFirst = (await journal.read()).plans?.bootstrap?.lastGood === undefined;
      if (isFirst) await this.#save({ lastGood: bootstrap }, {}, { lastGood: flags });
      const sha256 = await digests.toSha256(binary);
      finder.remember(binary, sha256, binaryPath);
      const installed = binary === sha256 ? {} : { installed: { digest: binary, sha256 } };
      await this.#save({ lastGood: bootstrap }, { lastGood: sha256 }, { lastGood: flags }, installed);
    });
  }

  #save(bootstrap: InputRecord, binary: InputRecord, flags: InputRecord, more: SlotRecord = {}): Promise<void> {
    const { envoyConfig, envoyPath } = this.options.getConfig();
    return this.#update((plans) => {
      const before = plans.slots?.[this.#slot];
      const merged = { ...before?.binary, ...binary, path: envoyPath };
      const served = listRecordedContent(merged).flatMap((sha256) => {
        const path = this.options.finder.findServedPath(sha256);
        return path === undefined ? [] : [[sha256, path] as const];
      });
      const own = {
        ...before,
        ...more,
        binary: merged,
        flags: { ...before?.flags, ...flags },
        servedFrom: Object.fromEntries(served),
      };
      return {
        bootstrap: { ...plans.bootstrap, ...bootstrap, path: envoyConfig },
        slots: { ...plans.slots, [this.#slot]: own },
        starts: bootstrap.lastGood === undefined ? plans.starts : 0,
      };
    });
  }

  /** Waits for all writes, and tries again if the last one has failed. */
  flush(): Promise<void> {
    return this.#queue.run(() => this.options.journal.update((same) => same));
  }

  #update(change: (plans: PlanRecord) => PlanRecord): Promise<void> {
    return this.options.journal.update((journal) => ({ ...journal, plans: change(journal.plans ?? {}) }));
  }
}

const DEFAULT_SLOT = "default";

/** Whether the journal has content that can take the place of the missing file at this setting's path. */
export function hasSavedContent({ plans }: Journal, name: WatchedFile, config: ServiceConfig): boolean {
  const record = name === "bootstrap" ? plans?.bootstrap : plans?.slots?.[config.slot ?? DEFAULT_SLOT]?.binary;
  // Another path is more likely a typo, or another service, than a lost file.
  if (name === "bootstrap") return record?.lastGood !== undefined && record.path === config.envoyConfig;
  return record?.lastGood !== undefined && record.path === config.envoyPath && config.binaryDir !== undefined;
}

/** Returns the digests that a record refers to. */
export function listRecordedContent({ lastGood, override }: InputRecord = {}): readonly string[] {
  return [lastGood ?? [], ...listOverrides(override).map(({ use }) => use)].flat();
}

async function mapOverride(
  override: Override | undefined,
  map: (digest: string) => Promise<string>,
): Promise<Override | undefined> {
  if (override === undefined) return undefined;
  const digests = { accepted: await map(override.accepted), use: await map(override.use) };
  if (override.kind === "rollback") return { ...override, ...digests };
  return { ...override, ...digests, previous: await mapOverride(override.previous, map) };
}
