/**
 * Builds API error responses in the application/problem+json format (RFC 9457).
 *
 * @module
 */

import type { StaticField } from "../config/rules/change.ts";
import type { Problem } from "../config/rules/problem.ts";
import type { Refusal } from "../core/model/refusal.ts";

/** The body of an API error response. */
export interface ProblemDetails {
  readonly type: string;
  readonly title: string;
  readonly status: number;
  readonly detail: string;
  /** The name of the refusal, if the supervisor refused the operation. */
  readonly refusal?: string;
  readonly service?: string;
  readonly request?: string;
  /** The validation errors of a rejected configuration. */
  readonly problems?: readonly Problem[];
  /** The changed settings that cannot be changed without restarting epochd. */
  readonly fields?: readonly StaticField[];
}

/** An API error, from which `problemResponse` derives `type` and `title`. */
export interface HttpProblem extends Omit<ProblemDetails, "type" | "title"> {
  /** The machine-readable error name, for example `unknown_service`. */
  readonly name: string;
}

const TYPE_PREFIX = "urn:epochd:problem:";

/** Returns the machine-readable name of an API error, as it appears in logs, status and docs. */
export function getProblemName({ type, refusal }: Pick<ProblemDetails, "type" | "refusal">): string {
  return refusal ?? (type.startsWith(TYPE_PREFIX) ? type.slice(TYPE_PREFIX.length) : type);
}

/** Creates an `application/problem+json` error response. */
export function problemResponse(problem: HttpProblem, refusal?: Refusal): Response {
  const { status, name, detail, ...subject } = problem;
  const details: ProblemDetails = {
    type: `${TYPE_PREFIX}${name}`,
    title: name.replaceAll("_", " "),
    status,
    detail,
    refusal: refusal?.name,
    ...subject,
  };
  return new Response(`${JSON.stringify(details)}\n`, {
    status,
    headers: { "content-type": "application/problem+json" },
  });
}

/** Creates the 409 response for an operation that a service refuses in its current state. */
export function refusalResponse(refusal: Refusal, service: string, request?: string): Response {
  const { name, detail } = refusal;
  return problemResponse(
    { status: 409, name, detail, service, request },
    refusal,
  );
}
