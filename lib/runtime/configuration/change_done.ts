// Owns: what a change of the configuration does to each service, as the answer says it. Pure. Must not: do it.

import type { ChangeDone, ServiceOutcome } from "../../config/rules/change.ts";
import {
  classifyChange,
  type ConfigDiff,
  diffConfigs,
  getServiceAction,
  isUnchanged,
} from "../../config/rules/lifecycle.ts";
import type { SerializedConfig } from "../../config/fields/serialize.ts";
import type { RunConfig } from "../../config/run_config.ts";
import { digestOf } from "./config_summary.ts";
import type { RunningConfig } from "./change_check.ts";

export interface DoneOptions {
  /** A new epoch for every service, changed or not. */
  readonly restartAll: boolean;
  /** By service: the trigger that asks for its new epoch. */
  readonly requests: Readonly<Record<string, string>>;
  readonly dryRun: boolean;
  /** What epochd.yaml says; undefined where there is none. */
  readonly file: SerializedConfig | undefined;
}

/** `then`: the configuration that runs when the change is done. */
export function changeDone(diff: ConfigDiff, { config, written }: RunningConfig, options: DoneOptions): ChangeDone {
  const { restartAll, requests, dryRun, file } = options;
  const services = [...Object.keys(config.services), ...diff.removed].map((name): [string, ServiceOutcome] => {
    const own = getServiceAction(diff, name);
    const action = restartAll && (own === "none" || own === "dynamic") ? "hot_restart" : own;
    const request = requests[name];
    return [name, { action, ...(request === undefined ? {} : { request }) }];
  });
  const verdict = classifyChange(diff);
  return {
    kind: "done",
    dryRun,
    verdict: restartAll || verdict === "refused" ? "hot_restart" : verdict,
    changes: diff.changes,
    services: Object.fromEntries(services),
    digest: digestOf(written),
    persisted: file !== undefined && isUnchanged(diffConfigs(written, file)),
  };
}

/** Services whose serving epoch is replaced or ends by the change. */
export function endingServices(diff: ConfigDiff, { services }: RunConfig, restartAll: boolean): readonly string[] {
  return [...Object.keys(services), ...diff.removed].filter((name) => {
    const action = getServiceAction(diff, name);
    return action === "hot_restart" || action === "remove" || (restartAll && action !== "add");
  });
}

/** `counts`: open connections, by service. */
export function withConnections(done: ChangeDone, counts: ReadonlyMap<string, number>): ChangeDone {
  const services = Object.entries(done.services).map(([name, outcome]): [string, ServiceOutcome] => {
    const connections = counts.get(name);
    return [name, { ...outcome, ...(connections === undefined ? {} : { connections }) }];
  });
  return { ...done, services: Object.fromEntries(services) };
}
