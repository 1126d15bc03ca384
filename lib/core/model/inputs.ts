/**
 * Types for the inputs of a plan and for their overrides, and the function that derives the desired plan (ADR 35).
 *
 * @module
 */

import type { Refusal } from "./refusal.ts";
import type { Settings } from "./settings.ts";

/** An input that is read from a file. */
export type WatchedFile = "bootstrap" | "binary";

/** One of the things that determine a plan. */
export type InputName = WatchedFile | "flags";

/** The inputs that are read from a file. */
export const FILE_INPUTS: readonly WatchedFile[] = ["bootstrap", "binary"];

/** All inputs. */
export const INPUT_NAMES: readonly InputName[] = [...FILE_INPUTS, "flags"];

/** A plan by its content: the digests of the bootstrap and the binary, and the result of {@link encodeFlags}. */
export type Inputs = Readonly<Record<InputName, string>>;

/** Stands for the digest of a file that was missing or unusable when it was accepted. */
export const NO_CONTENT = "";

/** The current content of a file: its digest, or why it cannot be used. */
export type Content =
  | { readonly kind: "usable"; readonly digest: string }
  | { readonly kind: "unusable"; readonly problem: string };

/** The settings that become Envoy's flags, and can differ between epochs. */
export type EnvoyFlags = Pick<Settings, "envoyArgs" | "drainTimeMs" | "parentShutdownTimeMs">;

/** For one input: while `accepted` is the accepted content, `use` is desired instead. */
export type Override = RollbackOverride | PushOverride;

/** An override that keeps rolled-back content from serving. */
export interface RollbackOverride {
  readonly kind: "rollback";
  readonly accepted: string;
  readonly use: string;
  readonly refusal: Refusal;
  /** The newest mark of that content's approval at the time of the rollback. */
  readonly mark?: string;
}

/** An override that runs a pushed binary. */
export interface PushOverride {
  readonly kind: "push";
  readonly accepted: string;
  readonly use: string;
  /** Set from the push until its probation is over. */
  readonly isOnProbation?: true;
  /** The override that applies again if the push is rolled back. */
  readonly previous?: Override;
}

/** The overrides of a service. */
export type Overrides = Readonly<Partial<Record<InputName, Override>>>;

/** All that the desired plan depends on. */
export interface Selection {
  readonly accepted: Inputs;
  readonly overrides: Overrides;
}

/** Returns what should run. */
export function desiredPlan(selection: Selection): Inputs {
  return mapInputs((name) => activeOverride(selection, name)?.use ?? selection.accepted[name]);
}

/** Returns the override of an input, if it applies to the accepted content. */
export function activeOverride({ accepted, overrides }: Selection, name: InputName): Override | undefined {
  return overrides[name]?.accepted === accepted[name] ? overrides[name] : undefined;
}

/** Returns the override that remains if the pushes that have not finished their probation are undone. */
export function undoUnprovenPushes(override: Override | undefined): Override | undefined {
  return override?.kind === "push" && override.isOnProbation ? undoUnprovenPushes(override.previous) : override;
}

/** Builds inputs from a function that returns each one. */
export function mapInputs(get: (name: InputName) => string): Inputs {
  return { bootstrap: get("bootstrap"), binary: get("binary"), flags: get("flags") };
}

/** Returns only the inputs of a plan, without the results of its preflight. */
export function toInputs(plan: Inputs): Inputs {
  return mapInputs((name) => plan[name]);
}

/** Returns the inputs in which two plans differ. */
export function listDifferentInputs(one: Inputs, other: Inputs): readonly InputName[] {
  return INPUT_NAMES.filter((name) => one[name] !== other[name]);
}

/** Whether both plans exist and have the same inputs. */
export function isSamePlan(one: Inputs | undefined, other: Inputs | undefined): boolean {
  return one !== undefined && other !== undefined && INPUT_NAMES.every((name) => one[name] === other[name]);
}

/** Encodes flags so that equal ones give equal text. It can contain secrets, so it must not be logged. */
export function encodeFlags({ envoyArgs, drainTimeMs, parentShutdownTimeMs }: EnvoyFlags): string {
  return JSON.stringify({ envoyArgs, drainTimeMs, parentShutdownTimeMs });
}

/** Reverses {@link encodeFlags}. */
export function decodeFlags(flags: string): EnvoyFlags {
  return JSON.parse(flags);
}
