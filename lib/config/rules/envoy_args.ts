/**
 * Parses and validates the extra arguments that a user passes to Envoy.
 *
 * @module
 */

import { ENVOY_FLAGS } from "./envoy_flags.ts";

/** An invalid Envoy argument: the flag that carried it, its value, and what was expected instead. */
export interface ArgProblem {
  readonly field: string;
  readonly value: string;
  readonly expected: string;
}

/** Returns the value of the first occurrence of `flag` in Envoy's arguments, or undefined. */
export function findFlagValue(userArgs: readonly string[], flag: string): string | undefined {
  return groupArgsIntoFlags(userArgs).find((item) => item.flag === flag)?.value;
}

/** Returns Envoy's arguments with `flag` set to `value`, in place of any value that it had. */
export function replaceFlagValue(userArgs: readonly string[], flag: string, value: string): readonly string[] {
  return [
    ...groupArgsIntoFlags(userArgs).filter((item) => item.flag !== flag).flatMap(({ items }) => items),
    flag,
    value,
  ];
}

/** Returns the problem with the first argument that epochd or Envoy would reject, or undefined if all are valid. */
export function checkEnvoyArgs(userArgs: readonly string[]): ArgProblem | undefined {
  const seen = new Set<string>();
  for (const { flag, value, items } of groupArgsIntoFlags(userArgs)) {
    const given = items.join(" ");
    const problem = (expected: string): ArgProblem => ({ field: "--envoy-arg", value: given, expected });
    if (flag === "--" || flag === "--ignore_rest") {
      return problem("no end-of-flags marker: Envoy would ignore the remaining arguments");
    }
    if (!flag.startsWith("-")) return problem("a flag of Envoy, or the value after one that takes a value");
    const equals = flag.indexOf("=");
    if (equals > 0) {
      const [name, rest] = [flag.slice(0, equals), flag.slice(equals + 1)];
      return problem(
        ENVOY_FLAGS[name]?.reserved ?? `flag and value as two items: --envoy-arg=${name} --envoy-arg=${rest}`,
      );
    }
    const known = ENVOY_FLAGS[flag];
    if (known?.reserved !== undefined) return problem(known.reserved);
    if (known?.takesValue === true && value === undefined) return problem(`a value after ${flag}`);
    const name = known?.alias ?? flag;
    if (seen.has(name) && known?.repeatable !== true) return problem(`${flag} once: Envoy refuses a repeated flag`);
    seen.add(name);
  }
  return undefined;
}

/** One Envoy flag with its value, if any. `items` holds the original arguments. */
export interface EnvoyArg {
  readonly flag: string;
  readonly value?: string;
  readonly items: readonly string[];
}

/**
 * Groups arguments into flags and values as Envoy's parser does (TCLAP, Envoy 1.38 to 1.40). A flag that takes a value
 * consumes the next argument, whatever it looks like. A single argument `--flag value` also counts as both.
 */
export function groupArgsIntoFlags(args: readonly string[]): EnvoyArg[] {
  const found: EnvoyArg[] = [];
  for (let i = 0; i < args.length; i++) {
    const item = args[i] ?? "";
    const blank = item.startsWith("-") ? item.indexOf(" ") : -1;
    if (blank > 0) {
      found.push({ flag: item.slice(0, blank), value: item.slice(blank + 1), items: [item] });
      continue;
    }
    const next = args[i + 1];
    const takesValue = ENVOY_FLAGS[item]?.takesValue ??
      (item.startsWith("-") && !item.includes("=") && next !== undefined && !next.startsWith("-"));
    if (takesValue && next !== undefined) {
      found.push({ flag: item, value: next, items: [item, next] });
      i++;
    } else found.push({ flag: item, items: [item] });
  }
  return found;
}

/** Whether Envoy's arguments contain `flag`. */
export function hasFlag(args: readonly string[], flag: string): boolean {
  return groupArgsIntoFlags(args).some((item) => item.flag === flag);
}
