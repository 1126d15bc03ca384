import assert from "node:assert/strict";

/** Asserts that `actual` equals the content of a golden file. With UPDATE=1 it rewrites the file instead. */
export async function assertGolden(path: string, actual: string): Promise<void> {
  if (Deno.env.get("UPDATE") === "1") {
    await Deno.writeTextFile(path, actual);
    return;
  }
  const recorded = await Deno.readTextFile(path).catch(() => "");
  assert.equal(actual, recorded, `${path} differs: review the difference, then update the file with UPDATE=1`);
}
