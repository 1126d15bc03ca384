import assert from "node:assert/strict";
import { translateEnvoyArgs } from "../../../lib/app/drop_in/command_line.ts";
import { formatProblem } from "../../../lib/config/rules/problem.ts";

function translateToFlags(...args: string[]): Readonly<Record<string, unknown>> {
  const translated = translateEnvoyArgs(args);
  return translated.kind === "supervised"
    ? { ...translated.flags, passed: translated.passed }
    : assert.fail(JSON.stringify(translated));
}

Deno.test("drop-in mode translates the Envoy flags that epochd manages and passes the rest through", () => {
  const args = [
    ...["-c", "envoy.yaml", "--base-id", "7", "--concurrency", "0", "--cpuset-threads", "--restart-epoch", "0"],
    ...[
      "--mode serve",
      "-l",
      "warning",
      "--service-node",
      "--odd",
      "--stats-tag",
      "a:b",
      "--stats-tag",
      "c:d",
      "--new",
      "x",
    ],
    ...["--skip-hot-restart-parent-stats", "--", "--ignored"],
  ];
  assert.deepEqual(translateToFlags(...args), {
    "envoy-config": "envoy.yaml",
    "base-id": "7",
    concurrency: "1",
    passed: [
      ...["-l", "warning", "--service-node", "--odd", "--stats-tag", "a:b", "--stats-tag", "c:d", "--new", "x"],
    ],
  });
});

Deno.test("drop-in mode keeps the default of a missing time where it can, and the drain shorter than the parent shutdown time", () => {
  const cases: readonly (readonly [given: string, drain: string | undefined, parent: string | undefined])[] = [
    ["", undefined, undefined],
    ["--drain-time-s 600", "10m", undefined],
    ["--drain-time-s 0", "1s", undefined],
    ["--parent-shutdown-time-s 900", undefined, "15m"],
    ["--parent-shutdown-time-s 23", undefined, "23s"],
    ["--parent-shutdown-time-s 15", "10s", "15s"],
    ["--parent-shutdown-time-s 0", "1s", "2s"],
    ["--drain-time-s 60 --parent-shutdown-time-s 10", "9s", "10s"],
    ["--drain-time-s 5 --parent-shutdown-time-s 60 --drain-strategy immediate", "5s", "1m"],
  ];
  for (const [given, drain, parent] of cases) {
    const flags = translateToFlags(...given.split(" ").filter((one) => one !== ""));
    assert.deepEqual([flags["drain-time"], flags["parent-shutdown-time"]], [drain, parent], given);
  }
});

Deno.test("drop-in mode rejects unsupported arguments using Envoy's flag names", () => {
  const expectRejection = (...args: string[]) => {
    const translated = translateEnvoyArgs(args);
    return translated.kind === "refused"
      ? formatProblem(translated.problem)
      : assert.fail("the arguments were accepted");
  };
  assert.match(expectRejection("--restart-epoch", "1"), /^--restart-epoch 1: expected 0/);
  assert.match(expectRejection("--drain-time-s", "1.5"), /^--drain-time-s 1.5: expected whole seconds/);
  assert.match(expectRejection("--socket-path", "@x"), /^--socket-path @x: expected none/);
  assert.match(expectRejection("-l", "info", "--log-level", "info"), /^--log-level: expected it once/);
});
