/**
 * Builds the response to a configuration change, which lists its effect on each service.
 *
 * @module
 */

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
import { digestJson } from "./config_summary.ts";
import type { RunningConfig } from "./change_check.ts";

export interface ChangeResultOptions {
  /** Hot restart every service, whether or not its settings changed. */
  readonly restartAll: boolean;
  /** The id of each service's hot restart request. */
  readonly requests: Readonly<Record<string, string>>;
  readonly dryRun: boolean;
  /** The content of epochd.yaml, or undefined if there is no file. */
  readonly file: SerializedConfig | undefined;
}

/** Summarises an accepted change. The second argument is the configuration after the change. */
export function buildChangeResult(
  diff: ConfigDiff,
  { config, written }: RunningConfig,
  options: ChangeResultOptions,
): ChangeDone {
  const { restartAll, requests, dryRun, file } = options;
  const services = [...Object.keys(config.services), ...diff.removed].map((name): [string, ServiceOutcome] => {
    const own = getServiceAction(diff, name);
    const action = restartAll && (own === "none" || own === "dynamic") ? "hot_restart" : own;
    const request = requests[name];
    return [name, request === undefined ? { action } : { action, request }];
  });
  const verdict = classifyChange(diff);
  return {
    kind: "done",
    dryRun,
    verdict: restartAll || verdict === "refused" ? "hot_restart" : verdict,
    changes: diff.changes,
    services: Object.fromEntries(services),
    digest: digestJson(written),
    persisted: file !== undefined && isUnchanged(diffConfigs(written, file)),
  };
}

/** Returns the services that the change hot restarts or removes. */
export function listServicesToRestartOrRemove(
  diff: ConfigDiff,
  { services }: RunConfig,
  restartAll: boolean,
): readonly string[] {
  return [...Object.keys(services), ...diff.removed].filter((name) => {
    const action = getServiceAction(diff, name);
    return action === "hot_restart" || action === "remove" || (restartAll && action !== "add");
  });
}

/** Adds each service's number of open connections to the result of a change. */
export function withOpenConnectionCounts(done: ChangeDone, counts: ReadonlyMap<string, number>): ChangeDone {
  const services = Object.entries(done.services).map(([name, outcome]): [string, ServiceOutcome] => {
    const connections = counts.get(name);
    return [name, connections === undefined ? outcome : { ...outcome, connections }];
  });
  return { ...done, services: Object.fromEntries(services) };
}
