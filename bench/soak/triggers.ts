/**
 * Triggers the soak test's handoffs in different ways and records the outcome of each.
 *
 * @module
 */
import { ENVOY_VERSIONS } from "../../tests/support/envoy/envoys.ts";
import type { LogEvent } from "../../tests/support/log_lines.ts";
import { until } from "../../tests/support/until.ts";
import type { SoakFixture } from "./fixture.ts";
import type { HandoffRecord, Trigger } from "./tally.ts";

/**
 * The repeating sequence of triggers. Only one in ten is a binary upgrade, which rereads 100 MB and is rare in
 * practice.
 */
const TRIGGER_SEQUENCE: readonly Trigger[] = [
  ...["SIGHUP", "edit", "restart", "edit", "SIGHUP"] as const,
  ...["restart", "edit", "SIGHUP", "restart", "binary"] as const,
];
const SOURCE: Readonly<Record<Trigger, string>> = {
  SIGHUP: "signal",
  edit: "bootstrap",
  restart: "api",
  binary: "binary",
};
/** Timeout for one handoff. It is far above epochd's 60 s live timeout, to allow for a busy machine. */
const HANDOFF_TIMEOUT_MS = 180_000;

export async function triggerHandoffAndAwaitOutcome(
  fixture: SoakFixture,
  number: number,
  startedMs: number,
): Promise<HandoffRecord> {
  const trigger = TRIGGER_SEQUENCE[(number - 1) % TRIGGER_SEQUENCE.length]!;
  const { log } = fixture.epochd;
  log.keepOnlyLast(300);
  const mark = log.nextEventIndex();
  const triggeredMs = performance.now();
  const record = { number, trigger, atMs: Math.round(triggeredMs - startedMs) };
  const eventsNamed = (name: string) => log.events.slice(mark).filter(({ event }) => event === name);
  try {
    await fireTrigger(fixture, trigger, number);
    const ended = await Promise.race([
      until("the successor is LIVE", () => findHandoffEnd(eventsNamed, SOURCE[trigger]), {
        timeoutMs: HANDOFF_TIMEOUT_MS,
      }),
      fixture.epochd.exit.then(({ code, signal }) => {
        throw new Error(`epochd exited with ${signal ?? code}`);
      }),
    ]);
    if (ended.event === "handoff_failed") {
      return { ...record, outcome: "failed", detail: `${ended.refusal}: ${ended.detail ?? ended.message ?? ""}` };
    }
    const same = ({ handoff }: LogEvent) => handoff === ended.handoff;
    const durationMs = (name: string, of = same) => Number(eventsNamed(name).find(of)?.tookMs ?? NaN);
    return {
      ...record,
      outcome: "done",
      epoch: Number(ended.to),
      preflightMs: durationMs("preflight_passed", () => true),
      startMs: durationMs("epoch_live", ({ epoch }) => epoch === ended.to),
      liveMs: durationMs("handoff_live"),
    };
  } catch (error) {
    return {
      ...record,
      outcome: "lost",
      detail: `${error instanceof Error ? error.message : error}\n${relevantLogTail(log.lines)}`,
    };
  }
}

async function fireTrigger(fixture: SoakFixture, trigger: Trigger, number: number): Promise<void> {
  switch (trigger) {
    case "SIGHUP":
      return fixture.epochd.signal("SIGHUP");
    case "edit":
      return fixture.editBootstrap(String(number));
    case "restart": {
      const { code, stderr } = await fixture.epochd.command("restart", "--no-wait");
      if (code !== 0) throw new Error(`epochd restart exited with ${code}: ${stderr.trim()}`);
      return;
    }
    case "binary": {
      const at = ENVOY_VERSIONS.indexOf(fixture.envoyVersion);
      return fixture.install(ENVOY_VERSIONS[(at + 1) % ENVOY_VERSIONS.length]!);
    }
  }
}

/** Returns the last 30 log lines, omitting Envoy's info, debug and trace lines. */
function relevantLogTail(lines: readonly string[]): string {
  return lines.filter((line) => !/\]\[(?:info|debug|trace)\]/.test(line)).slice(-30).map((line) => line.slice(0, 400))
    .join("\n");
}

/**
 * Finds the log event with which the first handoff from `source` becomes LIVE or fails. Automatic retries are separate
 * handoffs and are ignored.
 */
function findHandoffEnd(eventsNamed: (name: string) => LogEvent[], source: string): LogEvent | undefined {
  const began = eventsNamed("handoff_began").find((event) => event.source === source);
  if (began === undefined) return undefined;
  return ["handoff_live", "handoff_failed"].flatMap(eventsNamed).find(({ handoff }) => handoff === began.handoff);
}
