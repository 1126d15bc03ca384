/**
 * Tests that docs/reference/log-events.md documents every log event, and docs/reference/refusals.md every refusal.
 *
 * @module
 */

import assert from "node:assert/strict";
import { join } from "node:path";
import { catalogue } from "../../../lib/observe/log/catalogue.ts";
import { supervisorCatalogue } from "../../../lib/observe/log/supervisor_catalogue.ts";
import type { RefusalName } from "../../../lib/core/model/refusal.ts";

const referenceDir = join(import.meta.dirname!, "../../../docs/reference");
const text = Deno.readTextFileSync(join(referenceDir, "log-events.md"));
const [, index, ...chapters] = text.split(/^## /m) as [string, string, ...string[]];
const events = Object.keys({ ...catalogue, ...supervisorCatalogue });
/** Matches the section of one log event. Event names are lower case, unlike the other headings. */
const EVENT = /^### ([a-z_]+)\n([\s\S]*?)(?=^##|$(?![\s\S]))/gm;
const sections = chapters.flatMap((chapter) => [...chapter.matchAll(EVENT)].map(([, name, body]) => ({ name, body })));

/** Every refusal name of the core. The type makes a missing or extra name a compile error. */
const coreRefusals: Readonly<Record<RefusalName, true>> = {
  address_in_use: true,
  address_unavailable: true,
  base_id_held: true,
  binary_hangs: true,
  validation_crashed: true,
  binary_missing: true,
  binary_not_elf: true,
  binary_not_executable: true,
  binary_too_large: true,
  binary_wrong_architecture: true,
  bootstrap_invalid: true,
  bootstrap_missing: true,
  bootstrap_unreadable: true,
  child_died: true,
  control_plane_unreachable: true,
  control_plane_silent: true,
  digest_differs: true,
  disk_full: true,
  gate_closed: true,
  handoff_elsewhere: true,
  hot_restart_version_differs: true,
  internal_error: true,
  live_timeout: true,
  no_listeners: true,
  socket_not_inheritable: true,
  no_other_slot: true,
  not_terminated: true,
  push_busy: true,
  push_not_now: true,
  resource_invalid: true,
  resource_rejected: true,
  segment_foreign: true,
  segment_missing: true,
  shared_memory_unusable: true,
  signature_invalid: true,
  signature_missing: true,
  size_differs: true,
  stored_binary_unknown: true,
  stored_binary_unsafe: true,
  binary_dir_unset: true,
  binary_dir_unsafe: true,
  binary_dir_unwritable: true,
  snapshot_failed: true,
  spawn_failed: true,
  stopping: true,
  successor_incomplete: true,
  superseded_by_crash: true,
  superseded: true,
  unchanged: true,
  upload_broken: true,
  probation_failed: true,
  rolled_back: true,
};
const refusals = Object.keys(coreRefusals);

Deno.test("log events and the sections of docs/reference/log-events.md correspond one to one", () => {
  assert.deepEqual(sections.map(({ name }) => name).sort(), events.sort());
});

Deno.test("the index of docs/reference/log-events.md lists the log events in the order of their sections", () => {
  const named = [...index.matchAll(/\[([a-z_]+)\]\(#\1\)/g)].map(([, name]) => name);
  assert.deepEqual(named, sections.map(({ name }) => name));
});

Deno.test("every log event's section has a symptom, an impact and an action", () => {
  for (const { name, body } of sections) {
    const parts = [...body!.matchAll(/^- (Symptom|Impact|Action): \S/gm)].map(([, part]) => part);
    assert.deepEqual(parts, ["Symptom", "Impact", "Action"], name);
  }
});

Deno.test("every refusal of the core is listed in docs/reference/refusals.md", () => {
  const listed = Deno.readTextFileSync(join(referenceDir, "refusals.md"));
  const names = [...listed.matchAll(/^- (`[a-z_]+`(?:, `[a-z_]+`)*):/gm)].flatMap(([, these]) =>
    these!.replaceAll("`", "").split(", ")
  );
  assert.deepEqual(refusals.filter((name) => !names.includes(name)), []);
});
