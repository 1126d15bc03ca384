import assert from "node:assert/strict";
import { extractEnvoyReleaseNumber, formatExit } from "../../../lib/core/model/epoch.ts";
import { formatCount, formatDuration, sanitiseLine, shortDigest } from "../../../lib/observe/format.ts";

Deno.test("durations are formatted with a unit and precision that suit their size", () => {
  const cases: readonly (readonly [number, string])[] = [
    [0, "0 ms"],
    [312.4, "312 ms"],
    [1_000, "1 s"],
    [4_510, "4.5 s"],
    [59_000, "59 s"],
    [90_400, "1m30s"],
    [7_500_000, "2h5m"],
    [180_000_000, "2d2h"],
  ];
  for (const [ms, text] of cases) assert.equal(formatDuration(ms), text);
});

Deno.test("a formatted duration never rounds to 60 seconds or 1000 milliseconds", () => {
  assert.equal(formatDuration(999.7), "1 s");
  assert.equal(formatDuration(59_999), "1m0s");
  assert.equal(formatDuration(3_599_900), "1h0m");
});

Deno.test("versions, digests, exit statuses and counts are formatted for display", () => {
  assert.equal(extractEnvoyReleaseNumber("abc/1.40.0/Clean/RELEASE/BoringSSL"), "1.40.0");
  assert.equal(extractEnvoyReleaseNumber("1.40.0"), "1.40.0");
  assert.equal(shortDigest("0123456789abcdef"), "0123456789ab");
  assert.equal(formatExit({ code: 1 }), "exit code 1");
  assert.equal(formatExit({ code: 139, signal: "SIGSEGV" }), "killed by SIGSEGV");
  assert.equal(formatCount(1, "handoff"), "1 handoff");
  assert.equal(formatCount(0, "handoff"), "0 handoffs");
});

Deno.test("line breaks, terminal escapes and bidi controls are removed from single-line text", () => {
  assert.equal(sanitiseLine("a\r\nb\x1b[31mc\u2028d\u009be"), "a b [31mc d e");
  assert.equal(sanitiseLine("asked for\u202e txt.exe\u2066"), "asked for  txt.exe ");
});
