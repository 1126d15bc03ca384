/**
 * Turns configuration errors into messages for the user.
 *
 * @module
 */

import type * as z from "zod";
import { findClosestMatch } from "../../base/closest_match.ts";

/** A configuration error: the setting, its value, and what was expected instead. */
export interface Problem {
  /** Where the value was set, such as `--drain-time` or `epochd.yaml: services.envoy.drain_time`. */
  readonly where: string;
  readonly value?: string;
  readonly expected: string;
}

/**
 * Rewrites an error about the `--config` flag so that it names the file instead, for commands that take the file as an
 * argument.
 */
export function replaceConfigFlagWithFileName(problem: Problem): Problem {
  const { where, value, expected } = problem;
  return where === "--config" && value !== undefined ? { where: value, expected } : problem;
}

/** Formats a problem as `WHERE VALUE: EXPECTED`. */
export function formatProblem({ where, value, expected }: Problem): string {
  return value === undefined ? `${where}: ${expected}` : `${where} ${value}: ${expected}`;
}

/** Returns the flag, variable or file location that set the value at `path`, for use in error messages. */
export type SourceNamer = (path: readonly PropertyKey[]) => string;

export interface IssueContext {
  readonly raw: unknown;
  readonly nameOf: SourceNamer;
  /** Returns the valid keys of the section at `path`. */
  readonly keysAt: (path: readonly PropertyKey[]) => readonly string[];
  /** Returns the description of the setting at `path`, to explain a required setting that is missing. */
  readonly purposeOf: (path: readonly PropertyKey[]) => string | undefined;
}

/** Limit of the problems reported together. More would not help, and formatting them blocks the event loop. */
const MAX_PROBLEMS = 50;

/** Converts zod's validation issues into problems, with suggestions for misspelled keys. */
export function toProblems(issues: readonly z.core.$ZodIssue[], context: IssueContext): readonly Problem[] {
  const problems: Problem[] = [];
  for (const issue of issues.slice(0, MAX_PROBLEMS)) problems.push(...zodIssueToProblems(issue, context));
  const count = issues.reduce((sum, issue) => sum + (issue.code === "unrecognized_keys" ? issue.keys.length : 1), 0);
  return truncateProblems(problems, context.nameOf, count);
}

/**
 * Truncates the list to the reporting limit and appends a note with the total. Pass `count` if `problems` is already
 * incomplete.
 */
export function truncateProblems(
  problems: readonly Problem[],
  nameOf: SourceNamer,
  count = problems.length,
): readonly Problem[] {
  if (count <= MAX_PROBLEMS) return problems;
  const where = nameOf([]);
  const expected = `the first ${MAX_PROBLEMS} of ${count} problems`;
  return [...problems.slice(0, MAX_PROBLEMS), { where: where === "" ? "configuration" : where, expected }];
}

function zodIssueToProblems(issue: z.core.$ZodIssue, context: IssueContext): readonly Problem[] {
  if (issue.code === "unrecognized_keys") {
    return issue.keys.slice(0, MAX_PROBLEMS).map((key) => {
      const meant = findClosestMatch(key, context.keysAt(issue.path)) ?? findFullName(key, context);
      return {
        where: context.nameOf([...issue.path, key]),
        expected: `unknown field${meant === undefined ? "" : `, did you mean ${meant}?`}`,
      };
    });
  }
  const value = getValueAtPath(context.raw, issue.path);
  const where = context.nameOf(issue.path);
  if (value === undefined) {
    const purpose = context.purposeOf(issue.path);
    return [{ where, expected: purpose === undefined ? issue.message : `missing (${purpose})` }];
  }
  return [{ where, value: formatProblemValue(value), expected: issue.message }];
}

/** Formats a value for an error message: on one line, quoted if necessary, and truncated to 120 characters. */
export function formatProblemValue(value: unknown): string {
  const text = typeof value === "string"
    ? (/^[^\s"'\p{C}]+$/u.test(value) ? value : JSON.stringify(value))
    : JSON.stringify(value) ?? String(value);
  return text.length > 120 ? `${text.slice(0, 117)}...` : text;
}

function getValueAtPath(raw: unknown, path: readonly PropertyKey[]): unknown {
  let value = raw;
  for (const key of path) {
    if (typeof value !== "object" || value === null) return undefined;
    value = (value as Readonly<Record<PropertyKey, unknown>>)[key];
  }
  return value;
}

/** Returns the full name of a service's setting that was given in another section. */
function findFullName(key: string, { keysAt, raw }: IssueContext): string | undefined {
  const meant = findClosestMatch(key, keysAt(["services", ""]));
  const [service = "NAME", ...others] = Object.keys(getValueAtPath(raw, ["services"]) ?? {});
  return meant && `services.${others.length > 0 ? "NAME" : service}.${meant}`;
}
