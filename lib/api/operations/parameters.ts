/**
 * Parses a request's query, body and conditional headers, and validates them against its operation.
 *
 * @module
 */

import type { Operation } from "./operations.ts";
import { problemResponse } from "../../http/problem_json.ts";
import { getErrorMessage } from "../../base/errors.ts";

/**
 * A value for every query parameter of an operation. An omitted parameter has its default, or else the empty string.
 */
export type Query = Readonly<Record<string, string>>;

/** Parses the query string. Returns a 400 response for an unknown, repeated or invalid parameter. */
export function parseAndValidateQuery(operation: Pick<Operation, "query">, request: Request): Query | Response {
  const known = operation.query ?? {};
  const given = new Map<string, string>();
  for (const [name, value] of new URL(request.url).searchParams) {
    if (!Object.hasOwn(known, name)) {
      const names = Object.keys(known).join(", ");
      return badRequest(`unknown parameter ${name}: expected ${names === "" ? "none" : names}`);
    }
    if (given.has(name)) return badRequest(`parameter ${name} is given twice`);
    const parameter = known[name]!;
    if ("choices" in parameter) {
      const { choices } = parameter;
      if (!choices.includes(value)) return badRequest(`${name}=${value}: expected ${choices.join(", ")}`);
    } else if (!new RegExp(parameter.pattern).test(value)) {
      return badRequest(`${name}=${value}: expected ${parameter.expected}`);
    }
    given.set(name, value);
  }
  return Object.fromEntries(
    Object.entries(known).map(([name, parameter]) => [
      name,
      given.get(name) ?? ("choices" in parameter ? parameter.default : ""),
    ]),
  );
}

/**
 * Parses the body as a JSON object, or returns an error response. `value` is undefined if the operation takes no JSON
 * body or an optional one is omitted.
 */
export async function parseJsonObjectBody(
  operation: Operation,
  request: Request,
): Promise<{ readonly value: unknown } | Response> {
  const { body } = operation;
  // The handler reads a streamed body itself.
  if (operation.stream !== undefined) return { value: undefined };
  const text = await request.text();
  if (body === undefined || (text === "" && !body.required)) return { value: undefined };
  const type = (request.headers.get("content-type") ?? "").split(";", 1)[0]!.trim().toLowerCase();
  if (!body.types.includes(type)) {
    const detail = `content-type ${type === "" ? "is missing" : type}: expected ${body.types.join(" or ")}`;
    return problemResponse({ status: 415, name: "content_type", detail });
  }
  if (isJsonNestedTooDeep(text)) return badRequest(`the body is nested deeper than ${MAX_JSON_DEPTH}`);
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    return badRequest(`the body is not valid JSON: ${getErrorMessage(error)}`);
  }
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    return badRequest("the body is not a JSON object");
  }
  return { value };
}

/** Returns a predicate that tests ETags against the If-Match header, or undefined if the request has none. */
export function parseIfMatch(request: Request): ((etags: readonly string[]) => boolean) | undefined {
  const header = request.headers.get("if-match");
  if (header === null) return undefined;
  const wanted = parseStrongEtags(header);
  return (etags) => wanted.includes("*") || wanted.some((tag) => etags.includes(tag));
}

/**
 * Returns the ETags in an If-Match header, without quotes. Weak tags (`W/"..."`) become empty strings, since they never
 * match (RFC 9110, 13.1.1).
 */
function parseStrongEtags(header: string): readonly string[] {
  return header.split(",").map((tag) => tag.trim()).map((tag) =>
    /^"([^"]*)"$/.exec(tag)?.[1] ?? (tag === "*" ? "*" : "")
  );
}

/** Sets the response's ETag, or returns 304 instead if it matches the request's If-None-Match. */
export function addEtagOrRespondNotModified(request: Request, etag: string, response: Response): Response {
  const wanted = request.headers.get("if-none-match");
  const tags = wanted?.split(",").map((tag) => tag.trim().replace(/^W\//, "")) ?? [];
  if (tags.includes(`"${etag}"`) || tags.includes("*")) {
    return new Response(null, { status: 304, headers: { etag: `"${etag}"` } });
  }
  response.headers.set("etag", `"${etag}"`);
  return response;
}

const MAX_JSON_DEPTH = 32;

/** Checks the nesting depth before parsing, because the code that processes the body is recursive. */
function isJsonNestedTooDeep(text: string): boolean {
  let depth = 0;
  let inString = false;
  for (let at = 0; at < text.length; at++) {
    const char = text[at];
    if (inString) {
      if (char === "\\") at++;
      else if (char === '"') inString = false;
    } else if (char === '"') inString = true;
    else if (char === "{" || char === "[") {
      if (++depth > MAX_JSON_DEPTH) return true;
    } else if (char === "}" || char === "]") depth--;
  }
  return false;
}

/** Returns a 400 `bad_parameter` response. */
export function badRequest(detail: string): Response {
  return problemResponse({ status: 400, name: "bad_parameter", detail });
}
