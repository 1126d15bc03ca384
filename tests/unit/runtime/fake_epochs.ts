import { sha256 } from "../../../lib/base/content.ts";
import { toCoreSettings } from "../../../lib/config/core_settings.ts";
import type { RequestedChange, TriggerSource } from "../../../lib/core/model/desired.ts";
import type { Epoch } from "../../../lib/core/model/epoch.ts";
import { encodeFlags, type Inputs, toInputs } from "../../../lib/core/model/inputs.ts";
import { type Refusal, refusal } from "../../../lib/core/model/refusal.ts";
import { initialState } from "../../../lib/core/model/state.ts";
import type { RollbackServices } from "../../../lib/runtime/rollback/ports.ts";
import type { ServiceRevision } from "../../../lib/runtime/rollback/revision.ts";
import type { ServiceConfig } from "../../../lib/settings/service_config.ts";
import { FakeControl } from "../api/support/fake_control.ts";

/** What a fake epoch runs: the text of its bootstrap, and the name of its binary, which is also its digest. */
export interface FakeContent {
  readonly bootstrap: string;
  readonly binary: string;
}

interface FakeHandoff {
  readonly service: string;
  readonly source: TriggerSource;
  readonly requests: readonly string[];
  readonly plan: Inputs;
}

/** Simulates the epochs of services and their facts. A handoff stays open until the test finishes it. */
export class FakeEpochs implements RollbackServices {
  readonly control = new FakeControl();
  /** The services whose rollback handoffs have begun, in order. */
  readonly rolledBack: string[] = [];
  /** Why a service's rollback fails its checks. */
  readonly obstacles = new Map<string, Refusal>();
  /** The plan with which each service has started. */
  readonly #lastGood = new Map<string, Inputs>();
  readonly #serving = new Map<string, Epoch>();
  readonly #bootstraps = new Map<string, string>();
  #open: FakeHandoff[] = [];

  constructor(private readonly getConfig: (service: string) => ServiceConfig) {}

  start(service: string): void {
    const plan = { bootstrap: this.#store("first\n"), binary: "envoy-1", flags: encodeFlags(this.getConfig(service)) };
    this.control.emit({ kind: "start_began", epoch: 0, cause: "first" }, service, Date.now());
    this.#serve(service, plan);
    this.#lastGood.set(service, plan);
  }

  /** Begins a handoff to the serving plan with this change, and with the flags of the current settings. */
  begin(service: string, source: TriggerSource, change: Partial<FakeContent> = {}, requests: string[] = []): void {
    const content = this.getContent(service);
    if (content === undefined) return;
    const { bootstrap, binary } = { ...content, ...change };
    const plan = { bootstrap: this.#store(bootstrap), binary, flags: encodeFlags(this.getConfig(service)) };
    this.#begin({ service, source, requests, plan });
  }

  /** Commits the open handoffs, except those of the `failing` services. */
  finish(failing: readonly string[] = []): void {
    for (const { service, requests, plan } of this.#open.splice(0)) {
      const handoff = { handoff: 1, from: 0, to: 1, requests, tookMs: 1 };
      if (failing.includes(service)) {
        this.control.emit({ kind: "handoff_failed", ...handoff, refusal: refusal("child_died", "died") }, service);
        continue;
      }
      this.#serve(service, plan);
      this.control.emit({ kind: "handoff_live", ...handoff }, service);
    }
  }

  /** Fails the probation, and starts the last good plan again. */
  rollBackAutomatically(service: string): void {
    const result = { epoch: 1, requests: [], outcome: "failed", why: "errors", isRolledBack: true } as const;
    this.control.emit({ kind: "probation_ended", ...result }, service, Date.now());
    this.#serve(service, this.#lastGood.get(service)!);
  }

  getContent(service: string): FakeContent | undefined {
    const plan = this.#serving.get(service)?.plan;
    return plan && { bootstrap: this.#bootstraps.get(plan.bootstrap)!, binary: plan.binary };
  }

  getService(service: string) {
    const newest = this.#serving.get(service);
    if (newest === undefined) return undefined;
    const requests = this.#open.filter((one) => one.service === service).map(({ source }) => ({
      source,
      requires: {},
    }));
    const lastGood = { ...newest.plan, ...this.#lastGood.get(service) };
    const state = { ...initialState, accepted: toInputs(newest.plan), lastGood, requests };
    return { state, newest, settings: toCoreSettings(this.getConfig(service)) };
  }

  request(service: string, change: RequestedChange) {
    if (change.kind !== "rollback") throw new Error(`unexpected request: ${change.kind}`);
    const request = `rollback-${this.rolledBack.push(service)}`;
    this.#begin({ service, source: "rollback", requests: [request], plan: change.to });
    return Promise.resolve(request);
  }

  hashBinary(_service: string, digest: string) {
    return Promise.resolve(digest);
  }

  readBootstrap(_service: string, digest: string) {
    return Promise.resolve(new TextEncoder().encode(this.#bootstraps.get(digest)));
  }

  findBinaryByName(_service: string, name: string) {
    return Promise.resolve({ sha256: name, path: `/${name}` });
  }

  checkRollback(service: string, { bootstrap, binary, flags }: ServiceRevision) {
    return Promise.resolve(this.obstacles.get(service) ?? { bootstrap, binary: binary.sha256, flags });
  }

  countActiveConnections() {
    return Promise.resolve(7);
  }

  #store(bootstrap: string): string {
    this.#bootstraps.set(sha256(bootstrap), bootstrap);
    return sha256(bootstrap);
  }

  #begin(handoff: FakeHandoff): void {
    const { service, source, requests } = handoff;
    this.#open.push(handoff);
    this.control.emit({ kind: "handoff_began", handoff: 1, from: 0, to: 1, source, requests }, service, Date.now());
  }

  #serve(service: string, inputs: Inputs): void {
    const admin = { kind: "unix", path: "/admin" } as const;
    const plan = {
      ...inputs,
      bootstrapPath: `/state/${inputs.bootstrap}.yaml`,
      binaryPath: `/${inputs.binary}`,
      admin,
    };
    const version = "sha/1.40.0/Clean";
    const epoch = { attempt: 1, number: 1, plan, admin, spawnedAtMs: 0, liveAtMs: 0, version, hotRestartVersion: "11" };
    this.#serving.set(service, epoch);
    this.control.emit({ kind: "epoch_live", epoch: 1, pid: 1, version, tookMs: 1 }, service, Date.now());
  }
}
