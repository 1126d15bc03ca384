import type { Refusal } from "../model/refusal.ts";
import type { RefusedContent } from "../model/state.ts";
import type { StepBuilder } from "../model/step_builder.ts";

/** The number of refused changes that are remembered. */
const MAX_REFUSED = 16;

/**
 * Remembers a refusal, so that epochd does not start the same content again by itself.
 *
 * @param content Absent if the refusal is only to be shown in the status.
 * @param tries The retries that count as used.
 */
export function rememberRefusal(
  b: StepBuilder,
  refusal: Refusal,
  content: Pick<RefusedContent, "bootstrapDigest" | "binaryDigest"> | undefined,
  tries: number,
): void {
  const { bootstrapDigest, binaryDigest } = content ?? {};
  const others = b.state.refused.filter((one) =>
    one.bootstrapDigest !== bootstrapDigest || one.binaryDigest !== binaryDigest
  );
  b.set({
    refused: [{ refusal, bootstrapDigest, binaryDigest, atMs: b.nowMs, tries }, ...others].slice(0, MAX_REFUSED),
  });
}
