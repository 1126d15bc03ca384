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
  readonly value?: ValueKind;
}

export type ValueKind = { readonly kind: "file" | "directory" | "any" } | {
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
  readonly argument?: ValueKind;
}

const shells = ["bash", "zsh", "fish"];
/** Valid values of the options that use a custom parser, which commander therefore cannot list. */
const CUSTOM_CHOICES: Readonly<Record<string, readonly string[]>> = {
  "--wait": ["live", "drained", "probation"],
  "--role": ["read", "operate", "admin"],
};

/** Builds the completion tree of a command. `parents` holds the names of its parent commands. */
export function buildCommandTree(command: Command, parents: readonly string[] = []): TreeCommand {
  const path = parents.length === 0 && command.parent === null ? [] : [...parents, command.name()];
  const options = command.options.filter(({ hidden }) => !hidden).map(toCompletionOption);
  const argument = getArgumentValueKind(command);
  return {
    path: path.join(" "),
    name: command.name(),
    description: firstLine(command.description()),
    options: [...options, { names: ["--help", "-h"], description: "print help and exit" }],
    commands: command.commands.map((inner) => buildCommandTree(inner, path)),
    argument,
  };
}

/** Returns the command and all its subcommands, recursively. */
export function flattenCommands(tree: TreeCommand): readonly TreeCommand[] {
  return [tree, ...tree.commands.flatMap(flattenCommands)];
}

function toCompletionOption(option: Option): TreeOption {
  const names = [option.long, option.short].filter((name) => name !== undefined && name !== null);
  const takesValue = option.required || option.optional;
  return {
    names,
    description: firstLine(option.description),
    value: takesValue ? getOptionValueKind(option) : undefined,
  };
}

function getOptionValueKind({ long, flags, argChoices }: Option): ValueKind {
  const field = runFlags.find(({ field }) => `--${field.flag}` === long)?.field;
  const choices = argChoices ?? CUSTOM_CHOICES[long ?? ""] ?? field?.choices;
  if (choices !== undefined) return { kind: "choice", of: choices };
  return placeholderToValueKind(/[<[](\w+)/.exec(flags)?.[1] ?? "");
}

function placeholderToValueKind(placeholder: string): ValueKind {
  if (placeholder === "FILE") return { kind: "file" };
  return { kind: placeholder === "DIR" || placeholder === "DIRECTORY" ? "directory" : "any" };
}

function getArgumentValueKind(command: Command): ValueKind | undefined {
  const first = command.registeredArguments[0];
  if (first === undefined) return undefined;
  if (command.name() === "completions") return { kind: "choice", of: shells };
  return first.argChoices === undefined
    ? placeholderToValueKind(first.name().toUpperCase())
    : { kind: "choice", of: first.argChoices };
}

function firstLine(text: string): string {
  return text.split("\n")[0] ?? "";
}
