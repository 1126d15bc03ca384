import { sha256 } from "../../../lib/base/content.ts";
import type { Epoch, Plan } from "../../../lib/core/model/epoch.ts";
import type { TriggerSource } from "../../../lib/core/model/event.ts";
import { type Refusal, refusal } from "../../../lib/core/model/refusal.ts";
import type { PreparedRollback, RollbackServices } from "../../../lib/runtime/rollback/ports.ts";
import { getBootstrapDigest, type ServiceRevision } from "../../../lib/runtime/rollback/revision.ts";
import type { ServiceConfig } from "../../../lib/settings/service_config.ts";
import { FakeControl } from "../api/support/fake_control.ts";

/** What a fake epoch runs: the text of its bootstrap, and the name of its binary, which is also its digest. */
export interface FakeContent {
  readonly bootstrap: string;
  readonly binary: string;
}

interface FakeHandoff {
  readonly service: string;
  readonly requests: readonly string[];
  readonly content: FakeContent;
}

/** Simulates the epochs of services and their facts. A handoff stays open until the test finishes it. */
export class FakeEpochs implements RollbackServices {
  readonly control = new FakeControl();
  /** The services whose rollback handoffs have begun, in order. */
  readonly rolledBack: string[] = [];
  /** Why a service's rollback fails its checks. */
  readonly obstacles = new Map<string, Refusal>();
  readonly lastGood = new Map<string, Plan>();
  readonly #serving = new Map<string, { readonly epoch: Epoch; readonly content: FakeContent }>();
  readonly #bootstraps = new Map<string, string>();
  #open: FakeHandoff[] = [];
  #plans = 0;

  start(service: string, content: FakeContent = { bootstrap: "first\n", binary: "envoy-1" }): void {
    this.control.emit({ kind: "start_began", epoch: 0, cause: "first" }, service, Date.now());
    this.#serve(service, content);
    this.lastGood.set(service, this.getServingEpoch(service)!.plan);
  }

  begin(service: string, source: TriggerSource, change: Partial<FakeContent> = {}, requests: string[] = []): void {
    const content = this.getContent(service);
    if (content === undefined) return;
    this.#open.push({ service, requests, content: { ...content, ...change } });
    this.control.emit({ kind: "handoff_began", handoff: 1, from: 0, to: 1, source, requests }, service, Date.now());
  }

  /** Commits the open handoffs, except those of the `failing` services. */
  finish(failing: readonly string[] = []): void {
    for (const { service, requests, content } of this.#open.splice(0)) {
      const handoff = { handoff: 1, from: 0, to: 1, requests, tookMs: 1 };
      if (failing.includes(service)) {
        this.control.emit({ kind: "handoff_failed", ...handoff, refusal: refusal("child_died", "died") }, service);
        continue;
      }
      this.#serve(service, content);
      this.control.emit({ kind: "handoff_live", ...handoff }, service);
    }
  }

  /** Fails the probation, and starts the last good plan again. */
  rollBackAutomatically(service: string, content: FakeContent): void {
    const result = { epoch: 1, requests: [], outcome: "failed", why: "errors", isRolledBack: true } as const;
    this.control.emit({ kind: "probation_ended", ...result }, service, Date.now());
    this.#serve(service, content, this.lastGood.get(service));
  }

  getContent(service: string): FakeContent | undefined {
    return this.#serving.get(service)?.content;
  }

  getServingEpoch(service: string) {
    return this.#serving.get(service)?.epoch;
  }

  getLastGoodPlan(service: string) {
    return this.lastGood.get(service);
  }

  hashBinary(_service: string, digest: string) {
    return Promise.resolve(digest);
  }

  readSnapshot(_service: string, snapshot: string) {
    return Promise.resolve(new TextEncoder().encode(this.#bootstraps.get(snapshot.slice(0, 64))));
  }

  findBinaryByName(_service: string, name: string) {
    return Promise.resolve({ sha256: name, path: `/${name}` });
  }

  prepareRollback(
    service: string,
    _config: ServiceConfig,
    target: ServiceRevision,
  ): Promise<PreparedRollback | Refusal> {
    const start = () => {
      const request = `rollback-${this.rolledBack.push(service)}`;
      const bootstrap = this.#bootstraps.get(getBootstrapDigest(target));
      this.begin(service, "rollback", { bootstrap, binary: target.binary.sha256 }, [request]);
      return Promise.resolve(request);
    };
    return Promise.resolve(this.obstacles.get(service) ?? { start });
  }

  preflight() {
    return Promise.resolve(undefined);
  }

  countActiveConnections() {
    return Promise.resolve(7);
  }

  #serve(service: string, content: FakeContent, earlierPlan?: Plan): void {
    const bootstrapDigest = sha256(content.bootstrap);
    this.#bootstraps.set(bootstrapDigest, content.bootstrap);
    const admin = { kind: "unix", path: "/admin" } as const;
    const plan = earlierPlan ?? {
      key: String(++this.#plans),
      bootstrapDigest,
      bootstrapPath: `/state/bootstrap/${bootstrapDigest}.yaml`,
      binaryDigest: content.binary,
      binaryPath: `/${content.binary}`,
      admin,
    };
    const version = "sha/1.40.0/Clean";
    const epoch = { attempt: 1, number: 1, plan, admin, spawnedAtMs: 0, liveAtMs: 0, version, hotRestartVersion: "11" };
    this.#serving.set(service, { epoch, content });
    this.control.emit({ kind: "epoch_live", epoch: 1, pid: 1, version, tookMs: 1 }, service, Date.now());
  }
}
