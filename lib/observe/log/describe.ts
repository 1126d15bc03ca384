import type { Fact } from "../../core/model/fact.ts";
import type { Exit } from "../../core/model/epoch.ts";
import type { Refusal } from "../../core/model/refusal.ts";
import { catalogue } from "./catalogue.ts";
import type { FieldKind, Level, LogDefinition } from "./log_definition.ts";
import { supervisorCatalogue } from "./supervisor_catalogue.ts";
import type { SupervisorFact } from "./supervisor_fact.ts";

/** A fact as it is logged: level, message and flat JSON fields. */
export interface LogEntry {
  readonly level: Level;
  readonly message: string;
  readonly fields: Readonly<Record<string, unknown>>;
}

/**
 * The log definitions by event kind. Each accepts only the fact of its own kind. TypeScript cannot verify that through
 * an index, hence the cast.
 */
const rows = { ...supervisorCatalogue, ...catalogue } as unknown as Readonly<
  Record<(Fact | SupervisorFact)["kind"], LogDefinition<Fact | SupervisorFact>>
>;

/** Returns the log level, message and fields for a core or supervisor fact. */
export function factToLogEntry(fact: Fact | SupervisorFact): LogEntry {
  const row = rows[fact.kind];
  return {
    level: typeof row.level === "function" ? row.level(fact) : row.level,
    message: row.message(fact),
    fields: flattenFields(fact, row.fields),
  };
}

function flattenFields(
  fact: Fact | SupervisorFact,
  kinds: Readonly<Record<string, FieldKind>>,
): Record<string, unknown> {
  const flat: Record<string, unknown> = {};
  for (const [key, value] of Object.entries(fact)) {
    if (key === "kind" || value === undefined) continue;
    if (kinds[key] === "refusal") {
      const refusal = value as Refusal;
      flat.refusal = refusal.name;
      flat.detail = refusal.detail;
    } else if (kinds[key] === "exit") {
      const exit = value as Exit;
      flat.exitCode = exit.code;
      if (exit.signal !== undefined) flat.exitSignal = exit.signal;
    } else flat[key] = kinds[key] === "ms" && typeof value === "number" ? Math.round(value * 10) / 10 : value;
  }
  return flat;
}
