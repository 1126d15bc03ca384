/**
 * Writes bench/error_check.md: how often the error check rolls back a good change, and how soon a bad one.
 *
 * Usage: `deno run -A bench/error_check.ts [RUNS]`, where RUNS is the number of good changes for each request rate.
 *
 * @module
 */
import { type Result, simulate, TRAFFIC_KINDS } from "./error_check/simulation.ts";

const RUNS = Number(Deno.args[0] ?? 600);
const BAD_RUNS = Math.ceil(RUNS / 6);
/** No rollback in this many changes means a rate below 1 in 1,000, with 95 % confidence. */
const HOSTILE_RUNS = 3_000;
const RATES = [1, 10, 100, 1_000, 10_000];
const RATE_HEADINGS = RATES.map((rate) => `${rate.toLocaleString("en")}/s`);

function renderTable(headings: readonly string[], rows: readonly (readonly (string | number)[])[]): string {
  const lines = [headings, headings.map(() => "---"), ...rows].map((cells) => `| ${cells.join(" | ")} |`);
  return ["<!-- deno-fmt-ignore -->", ...lines].join("\n");
}

function count(results: readonly Result[], wanted: Result["outcome"]): number {
  return results.filter(({ outcome }) => outcome === wanted).length;
}

function formatPercent(share: number): string {
  return `${Number((share * 100).toFixed(1))} %`;
}

function reportGoodChanges(): string {
  const all: Result[] = [];
  const rows = Object.entries(TRAFFIC_KINDS).flatMap(([kind, toListeners]) =>
    [0, 0.01, 0.05, 0.2].flatMap((errors) => {
      if (errors === 0 && kind.includes("correlated")) return [];
      const cells = RATES.map((rate) => simulate({ listeners: toListeners(rate, errors) }, RUNS));
      const row = cells.flat();
      all.push(...row);
      const unknown = formatPercent(count(row, "unknown") / row.length);
      return [[kind, formatPercent(errors), ...cells.map((cell) => count(cell, "failed")), unknown]];
    })
  );
  return `**${count(all, "failed")} of ${
    all.length.toLocaleString("en")
  }** good changes were rolled back. Each cell has \
the rollbacks in ${RUNS} changes. With 95 % confidence, no rollback in a row of 3,000 means a rate below 1 in 1,000
for that row, and one rollback a rate below 1.6 in 1,000.

${renderTable(["traffic", "background errors", ...RATE_HEADINGS, "ended `unknown`"], rows)}`;
}

function formatDetection(results: readonly Result[], startMs: number): string {
  const seconds = results.map(({ outcome, afterMs }) => outcome === "failed" ? (afterMs - startMs) / 1_000 : Infinity)
    .sort((one, other) => one - other);
  const [median, slow] = [0.5, 0.95].map((quantile) => seconds[Math.floor(quantile * (seconds.length - 1))]!);
  const found = `${formatPercent(count(results, "failed") / results.length)} found`;
  if (median === Infinity) return found;
  return `${median!.toFixed(1)} s (${slow === Infinity ? found : `${slow!.toFixed(1)} s`})`;
}

function reportBadChanges(): string {
  const cases = [
    ...[0, 0.2].flatMap((errors) => [0.05, 0.2, 1].map((added) => ({ kind: "steady", errors, added, startMs: 0 }))),
    { kind: "steady", errors: 0, added: 1, startMs: 30_000 },
    ...[0.05, 0.2, 1].map((added) => ({ kind: "bursty", errors: 0, added, startMs: 0 })),
  ];
  const rows = cases.map(({ kind, errors, added, startMs }) => [
    kind,
    formatPercent(errors),
    `${added === 1 ? "" : "+"}${formatPercent(added)}${startMs > 0 ? `, from second ${startMs / 1_000}` : ""}`,
    ...RATES.map((rate) => {
      const fault = { startMs, endMs: Infinity, errors: added };
      const listeners = TRAFFIC_KINDS[kind]!(rate, errors);
      return formatDetection(simulate({ listeners, predecessorMs: 60_000, fault }, BAD_RUNS), startMs);
    }),
  ]);
  return renderTable(["traffic", "background errors", "errors of the change", ...RATE_HEADINGS], rows);
}

function reportOutages(): string {
  const periods = [[20_000, 500], [20_000, 750], [20_000, 1_000], [20_000, 5_000], [-1_000, Infinity]] as const;
  const rows = periods.map(([startMs, lengthMs]) => [
    startMs < 0 ? "from 1 s before the commit on" : `${lengthMs / 1_000} s, during the probation`,
    ...RATES.map((requestsPerSecond) => {
      const fault = { startMs, endMs: startMs + lengthMs, errors: 1 };
      const results = simulate(
        { listeners: [{ requestsPerSecond, errors: 0 }], predecessorMs: 60_000, fault },
        BAD_RUNS,
      );
      return formatPercent(count(results, "failed") / results.length);
    }),
  ]);
  return renderTable(["total outage of the upstream", ...RATE_HEADINGS], rows);
}

function reportClientErrors(): string {
  const hostile = (startMs: number, scansPerSecond: number) => ({
    startMs,
    endMs: Infinity,
    errors: 0,
    scansPerSecond,
  });
  const faults = [
    ["steady", "the change refuses 20 %", { startMs: 0, endMs: Infinity, errors: 0.2 }],
    ["steady", "the change refuses 80 %", { startMs: 0, endMs: Infinity, errors: 0.8 }],
    ["steady", "the change refuses 100 %", { startMs: 0, endMs: Infinity, errors: 1 }],
    ...["steady", "bursty"].flatMap((kind) =>
      [20, 1_000].map((rate) => [kind, `a hostile client sends ${rate}/s`, hostile(0, rate)] as const)
    ),
  ] as const;
  const rows = faults.map(([kind, cause, fault]) => [
    kind,
    cause,
    ...RATES.map((rate) => {
      const listeners = TRAFFIC_KINDS[kind]!(rate, 0);
      if (fault.errors > 0) {
        return formatDetection(
          simulate({ listeners, predecessorMs: 60_000, fault, hasClientErrors: true }, BAD_RUNS),
          0,
        );
      }
      return `${
        count(simulate({ listeners, fault, hasClientErrors: true }, HOSTILE_RUNS), "failed")
      } of ${HOSTILE_RUNS}`;
    }),
  ]);
  return renderTable(["traffic", "cause of the 4xx", ...RATE_HEADINGS], rows);
}

const report = `# The error check in simulation

Generated by \`deno run -A bench/error_check.ts\`, which is seeded and takes a few minutes. It feeds simulated counts of 5xx
responses to the real baseline and error check, with \`probation: 60s\` and \`max_error_increase: 2%\`.

- **Steady:** requests arrive at random (Poisson), and each fails independently.
- **Bursty:** 90 % of the requests arrive in 20 % of the time, in bursts of 0.1 to 4 s.
- **Correlated errors:** a quarter of the errors come from outages of 10 to 250 ms, in which every request fails.
- **Three listeners:** they have 90, 9 and 1 % of the requests. The largest has a tenth of the background errors.

## False rollbacks

The predecessor has served for 2 to 120 s.

${reportGoodChanges()}

## Time to detect a bad change

The median time from the start of the errors to the rollback, with the 95th percentile in brackets, of ${BAD_RUNS} changes. The
predecessor has served for 60 s. "Found" is the share that was rolled back before the probation ended.

${reportBadChanges()}

## Outages that look like a bad change

The check sees only that errors rose after the change. It cannot tell that from an upstream that starts to fail during the
probation for a second or longer, or so shortly before it that the predecessor saw only a few failures. These are the shares
of good changes that such an outage rolls back. A lasting rise in an upstream's errors has the times of the previous table.

${reportOutages()}

## Errors that clients can cause

3xx and 4xx responses, failed handshakes and resets count only in place of missing successes, and must replace more than half
of the predecessor's quietest rate. A hostile client still looks like a bad change if it fills a pause in the other traffic.
The table has the time to detect a bad change, and how many good changes a client rolls back that sends only 4xx for the whole
probation. The simulated clients have no keep-alive connections, which delay the detection until they have moved.

${reportClientErrors()}
`;
Deno.writeTextFileSync(new URL("error_check.md", import.meta.url), report);
