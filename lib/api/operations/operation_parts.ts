/**
 * Types for defining API operations, and the parameters and responses that several operations share.
 *
 * @module
 */

import type { Role } from "../../settings/client_role.ts";

export type Parameter = {
  readonly description: string;
  readonly choices: readonly string[];
  readonly default: string;
} | {
  readonly description: string;
  /** A regular expression that must match the whole value. */
  readonly pattern: string;
  /** The pattern in words, for error messages and documentation. */
  readonly expected: string;
};

/** Names of schemas in schemas.ts. */
export type SchemaName =
  | "Binaries"
  | "Change"
  | "Config"
  | "Epochs"
  | "Event"
  | "History"
  | "MergePatch"
  | "Problem"
  | "Restarted"
  | "RolledBack"
  | "Service"
  | "Services"
  | "Status"
  | "Switched"
  | "Terminating"
  | "Upgrade"
  | "Upgraded";

export interface ResponseSpec {
  readonly description: string;
  /** The schema of the response body. Absent for text, HTML, and JSON whose schema is defined elsewhere. */
  readonly schema?: SchemaName;
  readonly type?: string;
}

export interface Operation {
  readonly id: string;
  readonly method: "GET" | "POST" | "PUT" | "PATCH";
  /** The path template. `{name}` and `{epoch}` are the only supported variables. */
  readonly path: string;
  readonly summary: string;
  /** The minimum role. `none` allows unauthenticated clients. */
  readonly role: Role | "none";
  readonly query?: Readonly<Record<string, Parameter>>;
  /** The request headers that the operation reads. */
  readonly headers?: readonly (
    | "epochd-signature"
    | "if-match"
    | "if-none-match"
    | "idempotency-key"
    | "last-event-id"
  )[];
  readonly body?: { readonly schema: SchemaName; readonly types: readonly string[]; readonly required: boolean };
  /** Set instead of `body` if the request body is streamed and may be of any length. */
  readonly stream?: { readonly type: string };
  readonly responses: Readonly<Record<number, ResponseSpec>>;
}

/** Defines a JSON response with the given schema, for the table of operations. */
export const defineJsonResponse = (description: string, schema: SchemaName): ResponseSpec => ({
  description,
  schema,
  type: "application/json",
});
/** Matches the `{epoch}` variable of a path. */
export const epochPattern = /^[0-9]{1,10}$/;
export const problemType = "application/problem+json";
/** Defines an application/problem+json error response, for the table of operations. */
export const defineErrorResponse = (description: string): ResponseSpec => ({
  description,
  schema: "Problem",
  type: problemType,
});

/** Defines a query parameter that is `true` or `false`. `value` is its default. */
export const booleanParameter = (description: string, defaultValue: "true" | "false"): Parameter => {
  return { description, choices: ["true", "false"], default: defaultValue };
};
export const wait: Parameter = {
  description:
    "when to respond: once the request is accepted, the new epochs are serving (live), the old ones have exited " +
    "(drained), or the new epochs' probation is over (probation)",
  choices: ["accepted", "live", "drained", "probation"],
  default: "accepted",
};
export const force = booleanParameter(
  "proceed even if the control plane is unreachable, Envoy rejects an xDS resource, or the new epoch lacks one; also skip the error check of the probation",
  "false",
);
export const dryRun = booleanParameter(
  "validate, run preflight and report what would happen, without changing anything",
  "false",
);
export const persist: Parameter = {
  description: "write the change to epochd.yaml; `default` follows api.persist",
  choices: ["true", "false", "default"],
  default: "default",
};

export const reason: Parameter = {
  description: "the reason for the request, recorded in the audit log and the history",
  pattern: "^[^\\x00-\\x1f\\x7f]{1,200}$",
  expected: "1 to 200 characters on one line",
};

export const scrapeParameters: Readonly<Record<string, Parameter>> = {
  usedonly: {
    description: "only the statistics that the serving epoch has updated",
    pattern: "^(true|1)?$",
    expected: "no value, true or 1",
  },
  filter: {
    description: "only the statistics whose internal Envoy name matches",
    pattern: "^[ -~]{0,1000}$",
    expected: "an RE2 expression of at most 1000 ASCII characters",
  },
};

export const badParameter = defineErrorResponse("invalid parameter, header or body");
export const unknownService = defineErrorResponse("no such service");
export const refusedByState = defineErrorResponse(
  "refused in the current state, nothing was changed; `type` gives the reason",
);
export const preconditionFailed = defineErrorResponse("If-Match does not match the current state");
const invalidConfig = defineErrorResponse("invalid configuration; `problems` lists the errors");
export const waitTimedOut = defineErrorResponse("timed out waiting for the outcome; the operation continues");
export const unavailable = defineErrorResponse("the API is shutting down or overloaded");
export const notModified: ResponseSpec = { description: "not modified: If-None-Match matches the current state" };
export const configChangeResponses = {
  200: defineJsonResponse(
    "the change was applied and the stage requested by `wait` was reached, or the result of a dry run",
    "Change",
  ),
  202: defineJsonResponse("the change was applied; `request` identifies each requested hot restart", "Change"),
  400: badParameter,
  409: refusedByState,
  412: preconditionFailed,
  422: invalidConfig,
  503: unavailable,
  504: waitTimedOut,
} as const;
export const jsonBody = ["application/json"];
export const mergeBody = ["application/merge-patch+json", "application/json"];
