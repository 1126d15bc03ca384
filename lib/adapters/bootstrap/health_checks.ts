/**
 * Detects active health checks that pause after a handoff. A new epoch has had no traffic when it first checks a host,
 * so Envoy schedules the second check by `no_traffic_interval`, 60 s by default (1.39.3 and 1.40.2).
 *
 * @module
 */

import { formatDuration } from "../../base/duration.ts";
import { asObjectList, getProtoDurationMs, getProtoField, type JsonObject } from "../../base/proto_json.ts";
import type { ReferencedFile } from "./referenced_files.ts";
import { readResources } from "./resource_files.ts";

const DEFAULT_NO_TRAFFIC_INTERVAL_MS = 60_000;
const MAX_NAMED_CLUSTERS = 5;

/** A health check of a cluster whose pause is longer than its `interval`. `line` is the YAML that prevents it. */
export interface HealthCheckPause {
  readonly cluster: string;
  readonly pauseMs: number;
  readonly line: string;
}

/** Returns the pauses of these clusters. */
export function findHealthCheckPauses(clusters: readonly JsonObject[]): readonly HealthCheckPause[] {
  return clusters.flatMap((cluster) =>
    asObjectList(getProtoField(cluster, "health_checks")).flatMap((check) => {
      const intervalMs = getProtoDurationMs(check, "interval") ?? Infinity;
      const defaultsMs = { no_traffic_interval: DEFAULT_NO_TRAFFIC_INTERVAL_MS, no_traffic_healthy_interval: 0 };
      return Object.entries(defaultsMs).flatMap(([field, defaultMs]) => {
        const pauseMs = getProtoDurationMs(check, field) ?? defaultMs;
        return pauseMs > intervalMs
          ? { cluster: String(cluster.name), pauseMs, line: `${field}: ${intervalMs / 1000}s` }
          : [];
      });
    })
  );
}

/** Describes the given pauses and those in the CDS file among `files`. Returns undefined if there is none. */
export function describeHealthCheckPauses(
  known: readonly HealthCheckPause[],
  files: readonly ReferencedFile[],
): { readonly problem: string; readonly fix: string } | undefined {
  const pauses = [...known, ...findHealthCheckPauses(files.flatMap(readCheckedResources))];
  if (pauses.length === 0) return undefined;
  const fixes = [...Map.groupBy(pauses, ({ line }) => line)].map(([line, group]) => {
    const names = [...new Set(group.map(({ cluster }) => cluster))];
    const more = names.splice(MAX_NAMED_CLUSTERS).length;
    return `set \`${line}\` in the health_checks of cluster ${names.join(", ")}${more > 0 ? ` and ${more} more` : ""}`;
  });
  const longest = formatDuration(Math.max(...pauses.map(({ pauseMs }) => pauseMs)));
  return {
    problem:
      `active health checks pause for up to ${longest} after each handoff, so a host that fails or recovers then goes unnoticed`,
    fix: fixes.join("; "),
  };
}

function readCheckedResources({ path, hasResources }: ReferencedFile): readonly JsonObject[] {
  return hasResources ? readResources(path, (text) => /health_?checks/i.test(text)) : [];
}
