import assert from "node:assert/strict";
import type { Fact } from "../../../lib/core/model/fact.ts";
import { catalogue } from "../../../lib/observe/log/catalogue.ts";
import { factToLogEntry } from "../../../lib/observe/log/describe.ts";
import { supervisorCatalogue } from "../../../lib/observe/log/supervisor_catalogue.ts";
import { version } from "../../../lib/base/version.ts";

Deno.test("log event names are unique and in snake_case", () => {
  const kinds = [...Object.keys(catalogue), ...Object.keys(supervisorCatalogue)];
  assert.equal(new Set(kinds).size, kinds.length);
  for (const kind of kinds) assert.match(kind, /^[a-z]+(_[a-z]+)*$/);
});

const refusal = { name: "bootstrap_invalid", detail: "envoy.yaml: no such field" } as const;

Deno.test("a log entry flattens a refusal into its name and detail", () => {
  const fact: Fact = { kind: "handoff_failed", handoff: 2, from: 1, to: 2, requests: ["r1"], refusal, tookMs: 80 };
  assert.deepEqual(factToLogEntry(fact), {
    level: "error",
    message: "handoff 2 to epoch 2 failed: envoy.yaml: no such field",
    fields: {
      handoff: 2,
      from: 1,
      to: 2,
      requests: ["r1"],
      refusal: "bootstrap_invalid",
      detail: "envoy.yaml: no such field",
      tookMs: 80,
    },
  });
});

Deno.test("a log entry flattens an exit status into its code and signal", () => {
  const { fields } = factToLogEntry({
    kind: "serving_epoch_died",
    epoch: 3,
    exit: { code: 137, signal: "SIGKILL" },
    answer: "exit",
  });
  assert.deepEqual(fields, { epoch: 3, exitCode: 137, exitSignal: "SIGKILL", answer: "exit" });
});

Deno.test("a log entry rounds times to a tenth of a millisecond", () => {
  assert.deepEqual(
    factToLogEntry({ kind: "epoch_progress", epoch: 1, state: "INITIALIZING", tookMs: 17.7783309 }).fields,
    {
      epoch: 1,
      state: "INITIALIZING",
      tookMs: 17.8,
    },
  );
});

Deno.test("the log level of an event depends on its values, such as role and exit code", () => {
  const getExitLevel = (role: "child" | "newest" | "predecessor", code: number) =>
    factToLogEntry({ kind: "epoch_exited", epoch: 1, attempt: 1, exit: { code }, role, livedMs: 5 }).level;
  assert.equal(getExitLevel("newest", 1), "error");
  assert.equal(getExitLevel("newest", 0), "info");
  assert.equal(getExitLevel("child", 0), "warn");
  assert.equal(getExitLevel("predecessor", 0), "info");
  const getSignalLevel = (signal: "SIGTERM" | "SIGKILL") =>
    factToLogEntry({ kind: "epoch_ending", epoch: 1, signal, role: "newest" }).level;
  assert.deepEqual([getSignalLevel("SIGTERM"), getSignalLevel("SIGKILL")], ["info", "warn"]);
  assert.equal(factToLogEntry({ kind: "ended", exitCode: 0, reason: "SIGTERM" }).level, "info");
  assert.equal(factToLogEntry({ kind: "ended", exitCode: 1, reason: "died" }).level, "error");
  assert.equal(factToLogEntry({ kind: "supervisor_exited", exitCode: 3 }).level, "error");
});

Deno.test("log messages include the event's values and have no final full stop", () => {
  const facts: readonly Fact[] = [
    { kind: "epoch_live", epoch: 1, pid: 42, version: "abc/1.40.0/Clean/RELEASE/BoringSSL", tookMs: 312.4 },
    { kind: "handoff_live", handoff: 1, from: 0, to: 1, requests: [], tookMs: 4_200 },
    { kind: "drain_ended", epoch: 1, connections: undefined, why: "time_over" },
    { kind: "drain_ended", epoch: 1, connections: 1, why: "quiet" },
    { kind: "content_changed", subject: "binary", digest: "0123456789abcdef" },
  ];
  assert.deepEqual(facts.map((fact) => factToLogEntry(fact).message), [
    "epoch 1 is LIVE after 312 ms (pid 42, Envoy 1.40.0)",
    "handoff 1: epoch 1 is serving after 4.2 s, epoch 0 is draining",
    "drain of epoch 1 finished (drain_time elapsed) with an unknown number of connections open",
    "drain of epoch 1 finished (idle) with 1 connection open",
    "Envoy binary changed, new digest is 0123456789ab",
  ]);
});

Deno.test("the built-in version matches deno.json", () => {
  const text = Deno.readTextFileSync(new URL("../../../deno.json", import.meta.url));
  assert.equal((JSON.parse(text) as { version: string }).version, version);
});
