import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import type { StatsVisibility } from "./envoy_stats.ts";
import { summarizeHiddenStats } from "./hidden_stats.ts";

/**
 * Returns a function that logs an epoch's disabled protections, unless the previous epoch had the same ones. An epoch
 * without any is not logged.
 */
export function createHiddenStatsLogger(
  service: string,
  emit: (fact: SupervisorFact) => void,
): (epoch: number, visibility: StatsVisibility) => void {
  let previous = "";
  return (epoch, visibility) => {
    const summary = visibility.kind === "known" ? summarizeHiddenStats(visibility.hidden) : {
      protections: [visibility.path === "/stats" ? "read any statistic" : "tell which statistics are hidden"],
      fix: `add {prefix: ${visibility.path}} to admin.allow_paths`,
    };
    const key = summary.protections.join();
    if (key !== previous && key !== "") emit({ kind: "stats_hidden", service, epoch, ...summary });
    previous = key;
  };
}
