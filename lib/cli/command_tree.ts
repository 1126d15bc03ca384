/**
 * Extracts a shell-independent tree of commands, options and values from the parser, for shell completion.
 *
 * @module
 */

import type { Command, Option } from "commander";
import { runFlags } from "../config/fields/flags.ts";

export interface TreeOption {
  /** The long name and, if there is one, the short name: `--follow` and `-f`. */
  readonly names: readonly string[];
  readonly description: string;
  /** The kind of value that the option takes. Undefined if it takes none. */
  readonly value?: Value;
}

export type Value = { readonly kind: "file" | "directory" | "any" } | {
  readonly kind: "choice";
  readonly of: readonly string[];
};

export interface TreeCommand {
  /** The command's full name, such as `config get`. Empty for the root. */
  readonly path: string;
  readonly name: string;
  readonly description: string;
  readonly options: readonly TreeOption[];
  readonly commands: readonly TreeCommand[];
  /** The kind of value that the first positional argument takes. */
  readonly argument?: Value;
}

const shells = ["bash", "zsh", "fish"];
/** Valid values of the options that use a custom parser, which commander therefore cannot list. */
const known: Readonly<Record<string, readonly string[]>> = {
  "--wait": ["live", "drained", "verdict"],
  "--role": ["read", "operate", "admin"],
};

/** Builds the completion tree of a command. `parents` holds the names of its parent commands. */
export function commandTree(command: Command, above: readonly string[] = []): TreeCommand {
  const path = above.length === 0 && command.parent === null ? [] : [...above, command.name()];
  const options = command.options.filter(({ hidden }) => !hidden).map(toOption);
  const argument = argumentOf(command);
  return {
    path: path.join(" "),
    name: command.name(),
    description: firstLine(command.description()),
    options: [...options, { names: ["--help", "-h"], description: "print help and exit" }],
    commands: command.commands.map((inner) => commandTree(inner, path)),
    ...(argument === undefined ? {} : { argument }),
  };
}

/** Returns the command and all its subcommands, recursively. */
export function allCommands(tree: TreeCommand): readonly TreeCommand[] {
  return [tree, ...tree.commands.flatMap(allCommands)];
}

function toOption(option: Option): TreeOption {
  const names = [option.long, option.short].filter((name) => name !== undefined && name !== null);
  const takesValue = option.required || option.optional;
  return {
    names,
    description: firstLine(option.description),
    ...(takesValue ? { value: valueOf(option) } : {}),
  };
}

function valueOf({ long, flags, argChoices }: Option): Value {
  const field = runFlags.find(({ field }) => `--${field.flag}` === long)?.field;
  const choices = argChoices ?? known[long ?? ""] ?? field?.choices;
  if (choices !== undefined) return { kind: "choice", of: choices };
  return byPlaceholder(/[<[](\w+)/.exec(flags)?.[1] ?? "");
}

function byPlaceholder(placeholder: string): Value {
  if (placeholder === "FILE") return { kind: "file" };
  return { kind: placeholder === "DIR" || placeholder === "DIRECTORY" ? "directory" : "any" };
}

function argumentOf(command: Command): Value | undefined {
  const first = command.registeredArguments[0];
  if (first === undefined) return undefined;
  if (command.name() === "completions") return { kind: "choice", of: shells };
  return first.argChoices === undefined
    ? byPlaceholder(first.name().toUpperCase())
    : { kind: "choice", of: first.argChoices };
}

function firstLine(text: string): string {
  return text.split("\n")[0] ?? "";
}
