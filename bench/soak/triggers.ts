/**
 * Triggers the soak test's handoffs in different ways and records the outcome of each.
 *
 * @module
 */
import { ENVOY_VERSIONS } from "../../tests/support/envoy/envoys.ts";
import type { LogEvent } from "../../tests/support/log_lines.ts";
import { until } from "../../tests/support/until.ts";
import type { Stage } from "./stage.ts";
import type { HandoffRecord, Trigger } from "./tally.ts";

/**
 * The repeating sequence of triggers. Only one in ten is a binary upgrade, which rereads 100 MB and is rare in
 * practice.
 */
const TURN: readonly Trigger[] = [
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
const LATE_MS = 180_000;

export async function nextHandoff(stage: Stage, number: number, startedMs: number): Promise<HandoffRecord> {
  const trigger = TURN[(number - 1) % TURN.length]!;
  const { log } = stage.epochd;
  log.truncate(300);
  const mark = log.mark();
  const askedMs = performance.now();
  const record = { number, trigger, atMs: Math.round(askedMs - startedMs) };
  const said = (name: string) => log.events.slice(mark).filter(({ event }) => event === name);
  try {
    await ask(stage, trigger, number);
    const ended = await Promise.race([
      until("the handoff finishes", () => endOf(said, SOURCE[trigger]), { timeoutMs: LATE_MS }),
      stage.epochd.exit.then(({ code, signal }) => {
        throw new Error(`epochd exited with ${signal ?? code}`);
      }),
    ]);
    if (ended.event === "handoff_failed") {
      return { ...record, outcome: "failed", detail: `${ended.refusal}: ${ended.detail ?? ended.message ?? ""}` };
    }
    const same = ({ handoff }: LogEvent) => handoff === ended.handoff;
    const taken = (name: string, of = same) => Number(said(name).find(of)?.tookMs ?? NaN);
    return {
      ...record,
      outcome: "done",
      epoch: Number(ended.to),
      preflightMs: taken("preflight_passed", () => true),
      startMs: taken("epoch_live", ({ epoch }) => epoch === ended.to),
      liveMs: taken("handoff_live"),
      drainedMs: Number(ended.drainedMs),
    };
  } catch (error) {
    return {
      ...record,
      outcome: "lost",
      detail: `${error instanceof Error ? error.message : error}\n${lastWords(log.lines)}`,
    };
  }
}

async function ask(stage: Stage, trigger: Trigger, number: number): Promise<void> {
  switch (trigger) {
    case "SIGHUP":
      return stage.epochd.signal("SIGHUP");
    case "edit":
      return stage.edit(String(number));
    case "restart": {
      const { code, stderr } = await stage.epochd.command("restart");
      if (code !== 0) throw new Error(`epochd restart exited with ${code}: ${stderr.trim()}`);
      return;
    }
    case "binary": {
      const at = ENVOY_VERSIONS.indexOf(stage.envoyVersion);
      return stage.install(ENVOY_VERSIONS[(at + 1) % ENVOY_VERSIONS.length]!);
    }
  }
}

/** Returns the last 30 log lines, omitting Envoy's info, debug and trace lines. */
function lastWords(lines: readonly string[]): string {
  return lines.filter((line) => !/\]\[(?:info|debug|trace)\]/.test(line)).slice(-30).map((line) => line.slice(0, 400))
    .join("\n");
}

/**
 * Finds the log event that ends the first handoff from `source`. Automatic retries are separate handoffs and are
 * ignored.
 */
function endOf(said: (name: string) => LogEvent[], source: string): LogEvent | undefined {
  const began = said("handoff_began").find((event) => event.source === source);
  if (began === undefined) return undefined;
  return ["handoff_done", "handoff_failed"].flatMap(said).find(({ handoff }) => handoff === began.handoff);
}
