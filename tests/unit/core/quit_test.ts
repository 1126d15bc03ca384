/**
 * Tests which exits with code 0 the core takes as a request to quit.
 *
 * @module
 */
import assert from "node:assert/strict";
import { replayTranscript } from "../../transcripts/player.ts";

/** Plays the events with `on_crash: restart`, and returns the core's output after the last `---`. */
function play(...lines: string[]): string {
  const script = ["settings onCrash=restart onQuit=stop", ...lines].map((line) =>
    line === "---" ? "# ---" : `> ${line}`
  );
  return replayTranscript(`${script.join("\n")}\n`).split("# ---").at(-1)!;
}

function assertQuits(output: string): void {
  assert.match(output, /say ended exitCode=0/);
  assert.doesNotMatch(output, /serving_epoch_died|start_began|drain_began|do spawn/);
}

const SPAWNED = ["serve", "hup", "+4 passed 3 b0 cached", "+2 inventory 2 1 2", "spawned 3"];
const ATTACHED = [...SPAWNED, "+60 identity 3 1 INITIALIZING"];
const CHECKING = [...SPAWNED, "+200 identity 3 1 LIVE"];
const DRAINING = [...CHECKING, "checked 3 complete"];

const QUITS: Readonly<Record<string, readonly string[]>> = {
  "while one epoch serves": ["serve", "---", "exit 2 0"],
  "during a preflight": ["serve", "hup", "---", "exit 2 0"],
  "before the successor has attached": [...SPAWNED, "---", "exit 2 0", "exit 3 SIGKILL"],
  "during a handoff, successor first": [...ATTACHED, "---", "exit 3 0", "exit 2 0"],
  "during a handoff, parent first": [...ATTACHED, "---", "exit 2 0", "exit 3 0"],
  "during the check": [...CHECKING, "---", "exit 2 0", "exit 3 SIGKILL"],
  "during an abort": [...CHECKING, "checked 3 lacks ingress", "---", "exit 2 0", "exit 3 SIGKILL"],
  "during a drain, successor first": [...DRAINING, "---", "exit 3 0", "exit 2 0"],
  "during a drain, predecessor first": [...DRAINING, "---", "exit 2 0", "exit 3 0"],
  "during the drain of a cold restart": [
    ...["serve", "request r1 cold reads=b0+x1", "+150 passed 3 b0+x1", "+1 connections 2 3 100"],
    ...["---", "exit 2 0"],
  ],
  "while the first epoch initialises": [
    ...["start", "+5 passed 1 b0", "spawned 2", "+60 identity 2 0 INITIALIZING"],
    ...["---", "exit 2 0"],
  ],
  "before the first poll": ["start", "+5 passed 1 b0", "spawned 2", "---", "+90 exit 2 0", "+150 passed 3 b0"],
};

for (const [when, lines] of Object.entries(QUITS)) {
  Deno.test(`a quit ${when} stops the service with code 0`, () => assertQuits(play(...lines)));
}

const OTHER_EXITS: Readonly<Record<string, readonly string[]>> = {
  "a predecessor": [...DRAINING, "+45000 exit 2 0"],
  "a successor before the commit": [...CHECKING, "+60 exit 3 0", "+3 repaired 3 clean"],
  "an epoch that epochd terminates for a cold restart": [
    ...["serve", "request r1 cold reads=b0+x1", "+150 passed 3 b0+x1", "+1 connections 2 3 100"],
    ...["fire drain", "+80 exit 2 0"],
  ],
};

for (const [who, lines] of Object.entries(OTHER_EXITS)) {
  Deno.test(`exit code 0 of ${who} is not a quit`, () => assert.doesNotMatch(play(...lines), /stop_requested/));
}
