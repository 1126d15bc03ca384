import type { ServiceConfig } from "../../../lib/settings/service_config.ts";
import type { Refusal } from "../../../lib/core/model/refusal.ts";
import type { RunningServices } from "../../../lib/runtime/configuration/running_services.ts";
import type { RequestedChange, RequestOptions, TriggerSource } from "../../../lib/core/model/desired.ts";

/** Fake running services that record the calls of the configuration manager and return results chosen by the test. */
export class FakeServices implements RunningServices {
  /** The calls received so far, in order, such as `use edge` or `trigger edge api`. */
  readonly calls: string[] = [];
  readonly configs = new Map<string, ServiceConfig>();
  readonly states = new Map<string, "running" | "leaving" | "ended">();
  preflights = new Map<string, Refusal>();
  openConnections = 7;
  onTrigger: (name: string, source: TriggerSource, force: boolean) => string | undefined = (name) => `r-${name}`;
  onRequested: (name: string, source: TriggerSource, request: string) => void = () => {};

  constructor(names: readonly string[]) {
    for (const name of names) this.states.set(name, "running");
  }

  getServiceState(name: string) {
    return this.states.get(name) ?? "absent";
  }

  preflight(name: string): Promise<Refusal | undefined> {
    this.calls.push(`preflight ${name}`);
    return Promise.resolve(this.preflights.get(name));
  }

  countActiveConnections(): Promise<number | undefined> {
    return Promise.resolve(this.openConnections);
  }

  updateSettings(name: string, config: ServiceConfig): void {
    this.configs.set(name, config);
    this.calls.push(`use ${name}`);
  }

  add(name: string, config: ServiceConfig): Promise<string | undefined> {
    this.configs.set(name, config);
    this.states.set(name, "running");
    this.calls.push(`add ${name}`);
    return Promise.resolve(undefined);
  }

  remove(name: string): void {
    this.states.delete(name);
    this.calls.push(`remove ${name}`);
  }

  request(name: string, change: RequestedChange & RequestOptions) {
    const [source, force] = ["source" in change ? change.source : "api", change.force ?? false] as const;
    this.calls.push(`trigger ${name} ${source}${force ? " force" : ""}`);
    const request = this.onTrigger(name, source, force);
    if (request !== undefined) this.onRequested(name, source, request);
    return Promise.resolve(request);
  }
}
