/**
 * `epochd doctor` check for stats matchers that hide statistics which epochd needs.
 *
 * @module
 */

import { parseBootstrapYaml } from "../adapters/bootstrap/bootstrap_yaml.ts";
import { findHiddenStats, readStatsConfig, summarizeHiddenStats } from "../adapters/stats/hidden_stats.ts";
import { asJsonObject, asObjectList, type JsonObject } from "../base/proto_json.ts";
import { findFlagValue } from "../config/rules/envoy_args.ts";
import { type CheckedService, type CheckResult, ok, tryReadText, unknown, warn } from "./check.ts";

/** Checks the bootstrap file, so it needs no running Envoy. */
export function checkHiddenStats({ config }: CheckedService): CheckResult {
  const found = findDisabledProtections(config);
  if (found === undefined) {
    return unknown(`cannot parse ${config.envoyConfig}; epochd logs stats_hidden if Envoy hides a needed statistic`);
  }
  const { protections, fix, usesXds } = found;
  if (protections.length > 0) return warn(`statistics are hidden, so epochd cannot ${protections.join(", or ")}`, fix);
  const caveat = usesXds ? "; dynamic resources were not checked" : "";
  return ok(`no stats matcher hides a statistic that epochd needs${caveat}`);
}

/** Returns the protections that the bootstrap's stats matchers disable, or undefined if it cannot be parsed. */
export function findDisabledProtections(config: CheckedService["config"]) {
  const configYaml = findFlagValue(config.envoyArgs, "--config-yaml");
  const file = /\.pb(_text)?$/i.test(config.envoyConfig) ? undefined : tryReadText(config.envoyConfig);
  const trees = [file, ...(configYaml === undefined ? [] : [configYaml])].map(parseObject);
  if (trees.includes(undefined)) return undefined;
  const statsConfig = readStatsConfig(asObjectList(trees));
  const usesXds = Object.keys(statsConfig.dynamicResources).length > 0;
  return { ...summarizeHiddenStats(findHiddenStats(statsConfig, config)), usesXds };
}

function parseObject(text: string | undefined): JsonObject | undefined {
  const parsed = text === undefined ? undefined : parseBootstrapYaml(text);
  return parsed?.kind === "read" ? asJsonObject(parsed.value) : undefined;
}
