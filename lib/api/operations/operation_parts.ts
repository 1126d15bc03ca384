// Owns: what an operation of the API is made of, and the parts that several share. Must not: list operations, or import a library.

import type { Role } from "../../settings/client_role.ts";

export type Parameter = {
  readonly description: string;
  readonly choices: readonly string[];
  readonly default: string;
} | {
  readonly description: string;
  /** A whole match. */
  readonly pattern: string;
  /** The pattern for people. */
  readonly expected: string;
};

/** Names of schemas in schemas.ts. */
export type SchemaName =
  | "Binaries"
  | "Change"
  | "Config"
  | "Epochs"
  | "Event"
  | "Finished"
  | "History"
  | "MergePatch"
  | "Problem"
  | "Released"
  | "Restarted"
  | "Rollback"
  | "Service"
  | "Services"
  | "Status"
  | "Switched"
  | "Upgrade"
  | "Upgraded";

export interface Answer {
  readonly description: string;
  /** Absent: text or HTML, or a schema that is said elsewhere. */
  readonly schema?: SchemaName;
  readonly type?: string;
}

export interface Operation {
  readonly id: string;
  readonly method: "GET" | "POST" | "PUT" | "PATCH";
  /** `{name}` is the only kind of variable. */
  readonly path: string;
  readonly summary: string;
  /** `none`: every client. */
  readonly role: Role | "none";
  readonly query?: Readonly<Record<string, Parameter>>;
  /** What else it reads of the request. */
  readonly headers?: readonly (
    | "epochd-signature"
    | "if-match"
    | "if-none-match"
    | "idempotency-key"
    | "last-event-id"
  )[];
  readonly body?: { readonly schema: SchemaName; readonly types: readonly string[]; readonly required: boolean };
  /** Instead of `body`: bytes of any length, taken in as they come. */
  readonly stream?: { readonly type: string };
  readonly answers: Readonly<Record<number, Answer>>;
}

export const json = (description: string, schema: SchemaName): Answer => ({
  description,
  schema,
  type: "application/json",
});
export const problemType = "application/problem+json";
export const problem = (description: string): Answer => ({ description, schema: "Problem", type: problemType });

export const yesNo = (description: string, value: "true" | "false"): Parameter => {
  return { description, choices: ["true", "false"], default: value };
};
export const wait: Parameter = {
  description:
    "hold the answer: accepted, until the new epochs serve (live), until the old ones have ended (drained), or until the traffic has been judged (verdict)",
  choices: ["accepted", "live", "drained", "verdict"],
  default: "accepted",
};
export const force = yesNo(
  "go on although a serving epoch's control plane is away, or a file that the bootstrap names is not accepted",
  "false",
);
export const dryRun = yesNo("check everything, run preflight, and say what would happen", "false");
export const persist: Parameter = {
  description: "write the change into epochd.yaml; default: as api.persist says",
  choices: ["true", "false", "default"],
  default: "default",
};

export const reason: Parameter = {
  description: "why it is asked for: kept in the audit log, in the ledger and in the history",
  pattern: "^[^\\x00-\\x1f\\x7f]{1,200}$",
  expected: "1 to 200 characters in one line",
};

export const scrapeParameters: Readonly<Record<string, Parameter>> = {
  usedonly: {
    description: "only the statistics that the serving epoch has updated",
    pattern: "^(true|1)?$",
    expected: "no value, true or 1",
  },
  filter: {
    description: "only the statistics whose name in Envoy matches",
    pattern: "^[ -~]{0,1000}$",
    expected: "an RE2 expression of at most 1000 ASCII characters",
  },
};

export const badParameter = problem("a parameter, a header or the body is wrong");
export const unknownService = problem("there is no such service");
export const refusedByState = problem(
  "refused in the present state; `type` names the refusal, and nothing was changed",
);
export const stale = problem("If-Match names another state than the one that runs");
export const invalid = problem("not a valid configuration; `problems` has one entry for each problem");
export const waitOver = problem("no outcome in time; the request goes on");
export const closing = problem("the API closes, or has too much to do");
export const unchangedSince: Answer = { description: "what If-None-Match names is what there is" };
export const changed = {
  200: json("taken, and done as far as it was waited for; or what would happen (dry_run)", "Change"),
  202: json("taken; `request` names each new epoch that was asked for", "Change"),
  400: badParameter,
  409: refusedByState,
  412: stale,
  422: invalid,
  503: closing,
  504: waitOver,
} as const;
export const jsonBody = ["application/json"];
export const mergeBody = ["application/merge-patch+json", "application/json"];
