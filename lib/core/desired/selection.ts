/**
 * The rules by which accepted inputs and overrides change, as pure functions.
 *
 * @module
 */

import {
  activeOverride,
  INPUT_NAMES,
  type InputName,
  type Inputs,
  NO_CONTENT,
  type Override,
  type RollbackOverride,
  type Selection,
} from "../model/inputs.ts";

/** Accepts content. An override for other content ends, but only if the new content is usable. */
export function accept(selection: Selection, contents: Partial<Inputs>): Selection {
  let { accepted, overrides } = selection;
  for (const name of INPUT_NAMES) {
    const content = contents[name];
    const override = overrides[name];
    if (content === undefined) continue;
    const next = content === NO_CONTENT ? override?.accepted ?? content : content;
    if (next !== accepted[name]) accepted = { ...accepted, [name]: next };
    if (override !== undefined && override.accepted !== next) overrides = { ...overrides, [name]: undefined };
  }
  return { accepted, overrides };
}

/** Sets or removes the override of one input. */
export function withOverride(selection: Selection, name: InputName, override: Override | undefined): Selection {
  const { accepted, overrides } = selection;
  return { accepted, overrides: overrides[name] === override ? overrides : { ...overrides, [name]: override } };
}

/** Makes `content` the accepted content of one input, and keeps an override for the case that its file is accepted. */
export function withAccepted({ accepted, overrides }: Selection, name: InputName, content: string): Selection {
  return { accepted: { ...accepted, [name]: content }, overrides };
}

/** Ends all rollbacks, but no push. */
export function endRollbacks(selection: Selection): Selection {
  return INPUT_NAMES.filter((name) => selection.overrides[name]?.kind === "rollback")
    .reduce((result, name) => withOverride(result, name, undefined), selection);
}

/** Makes a pushed binary desired for as long as the accepted binary stays the same. */
export function push(selection: Selection, use: string): Selection {
  const previous = activeOverride(selection, "binary");
  const { binary: accepted } = selection.accepted;
  return withOverride(selection, "binary", { kind: "push", accepted, use, isOnProbation: true, previous });
}

/** Makes `use` desired for one input. Undoing a push says nothing against the file, so that is not blocked for it. */
export function rollBack(
  selection: Selection,
  name: InputName,
  use: string,
  reason: Pick<RollbackOverride, "refusal" | "mark">,
): Selection {
  const accepted = selection.accepted[name];
  const current = activeOverride(selection, name);
  const earlier = listOverrides(current).find((one) => one.use === use);
  if (earlier !== undefined || use === accepted) return withOverride(selection, name, earlier);
  const override: Override = current?.kind === "push"
    ? { kind: "push", accepted, use, previous: findRollback(current) }
    : { kind: "rollback", accepted, use, ...reason };
  return withOverride(selection, name, override);
}

/** Ends the probation of the push of `binary`. Returns the same object if none is on probation. */
export function provePush(override: Override | undefined, binary: string): Override | undefined {
  if (override?.kind !== "push" || !override.isOnProbation) return override;
  if (override.use === binary) return { ...override, isOnProbation: undefined, previous: findRollback(override) };
  const previous = provePush(override.previous, binary);
  return previous === override.previous ? override : { ...override, previous };
}

/** Returns an override and the earlier ones that it has replaced, newest first. */
export function listOverrides(override: Override | undefined): readonly Override[] {
  if (override === undefined) return [];
  return [override, ...override.kind === "push" ? listOverrides(override.previous) : []];
}

function findRollback(override: Override): Override | undefined {
  return listOverrides(override).find(({ kind }) => kind === "rollback");
}
