import { deepStrictEqual, match, notStrictEqual, strictEqual } from "node:assert/strict";
import {
  buildEpochArgs,
  buildEpochEnv,
  buildValidateArgs,
  type EpochFlags,
  serializeEnvoyFlags,
} from "../../../../lib/adapters/bootstrap/argv.ts";
import { checkEnvoyArgs, findFlagValue } from "../../../../lib/config/rules/envoy_args.ts";
import { ENVOY_FLAGS } from "../../../../lib/config/rules/envoy_flags.ts";

const flags: EpochFlags = {
  baseId: 7,
  concurrency: 2,
  drainTimeMs: 30_000,
  parentShutdownTimeMs: 45_000,
  userArgs: [],
};

function getFlagValue(args: readonly string[], flag: string): string | undefined {
  return args.includes(flag) ? args[args.indexOf(flag) + 1] : undefined;
}

Deno.test("Envoy's arguments for epoch 0 have each flag and its value as separate items", () => {
  deepStrictEqual(buildEpochArgs(flags, 0, "/state/a.yaml", "/state/e"), [
    ...["-c", "/state/a.yaml", "--restart-epoch", "0", "--base-id", "7", "--concurrency", "2"],
    ...["--drain-time-s", "30", "--parent-shutdown-time-s", "45", "--socket-path", "/state/e", "--socket-mode", "600"],
    ...["--log-level", "warning"],
  ]);
});

Deno.test("hot restart socket files get mode 600 unless the user passes --socket-mode", () => {
  const args = buildEpochArgs(flags, 1, "a.yaml", "/state/envoy");
  deepStrictEqual([getFlagValue(args, "--socket-path"), getFlagValue(args, "--socket-mode")], ["/state/envoy", "600"]);
  const given = buildEpochArgs({ ...flags, userArgs: ["--socket-mode", "660"] }, 1, "a.yaml", "/state/envoy");
  deepStrictEqual(given.filter((item) => item === "--socket-mode").length, 1);
});

Deno.test("the user's Envoy arguments come last", () => {
  const userArgs = ["--log-format", "%v", "-l", "debug"];
  const args = buildEpochArgs({ ...flags, userArgs }, 3, "a.yaml", "/state/e");
  deepStrictEqual(args.slice(-4), userArgs);
  strictEqual(args.filter((item) => item === "--log-format").length, 1);
  strictEqual(args.includes("--log-level"), false);
});

Deno.test("RESTART_EPOCH is set as Envoy's hot-restarter.py sets it", () => {
  deepStrictEqual(buildEpochEnv(4), { RESTART_EPOCH: "4" });
});

Deno.test("validation uses the same Envoy flags except --log-path and the log level", () => {
  const userArgs = ["--log-path", "/var/log/envoy.log", "-l", "off", "--service-node", "n", "--allow-unknown-fields"];
  const args = buildValidateArgs({ ...flags, userArgs }, "/state/a.yaml");
  deepStrictEqual(args.slice(0, 4), ["--mode", "validate", "-c", "/state/a.yaml"]);
  strictEqual(getFlagValue(args, "--base-id"), "7");
  strictEqual(args.includes("--log-path"), false);
  strictEqual(args.includes("off"), false);
  deepStrictEqual(args.slice(-3), ["--service-node", "n", "--allow-unknown-fields"]);
});

Deno.test("the identity of Envoy's arguments changes with every flag that affects the process", () => {
  const same = serializeEnvoyFlags(flags);
  strictEqual(serializeEnvoyFlags({ ...flags }), same);
  const changes: Partial<EpochFlags>[] = [
    { baseId: 8 },
    { concurrency: 3 },
    { drainTimeMs: 31_000 },
    { parentShutdownTimeMs: 46_000 },
    { userArgs: ["--service-node", "a"] },
  ];
  for (const change of changes) {
    notStrictEqual(serializeEnvoyFlags({ ...flags, ...change }), same, JSON.stringify(change));
  }
  notStrictEqual(
    serializeEnvoyFlags({ ...flags, userArgs: ["a", "b"] }),
    serializeEnvoyFlags({ ...flags, userArgs: ["a b"] }),
  );
});

Deno.test("looking up an Envoy flag's value skips values that look like the flag", () => {
  strictEqual(findFlagValue(["-l", "info", "--config-yaml", "admin: {}"], "--config-yaml"), "admin: {}");
  strictEqual(findFlagValue(["--service-node", "--config-yaml"], "--config-yaml"), undefined);
});

Deno.test("valid Envoy arguments are accepted, including unknown flags", () => {
  for (
    const args of [
      [],
      ["-l", "debug"],
      ["--config-yaml", "admin: {address: {pipe: {path: /a}}}"],
      ["--component-log-level", "upstream:debug,http:trace", "--cpuset-threads"],
      ["--service-node", "--base-id"],
      ["--log-format", "a=b %v"],
      ["--stats-tag", "a:b", "--stats-tag", "c:d"],
      ["--a-flag-of-tomorrow", "value", "--another-one"],
    ]
  ) strictEqual(checkEnvoyArgs(args), undefined, args.join(" "));
});

Deno.test("a reserved Envoy flag is rejected with the name of epochd's equivalent", () => {
  deepStrictEqual(checkEnvoyArgs(["-l", "debug", "--base-id", "3"]), {
    field: "--envoy-arg",
    value: "--base-id 3",
    expected: "epochd's own --base-id",
  });
  const instead = {
    "-c": "--envoy-config",
    "--config-path": "--envoy-config",
    "--concurrency": "--concurrency",
    "--drain-time-s": "--drain-time",
    "--parent-shutdown-time-s": "--parent-shutdown-time",
  };
  for (const [flag, own] of Object.entries(instead)) {
    strictEqual(checkEnvoyArgs([flag, "x"])?.expected, `epochd's own ${own}`);
  }
});

Deno.test("every Envoy flag that would break hot restart is rejected", () => {
  for (
    const flag of [
      ...[
        "--restart-epoch",
        "--mode",
        "--use-dynamic-base-id",
        "--disable-hot-restart",
        "--socket-path",
      ],
      ...[
        "--skip-hot-restart-on-no-parent",
        "--skip-hot-restart-parent-stats",
        "--hot-restart-version",
        "--version",
        "--help",
        "-h",
      ],
    ]
  ) notStrictEqual(checkEnvoyArgs([flag, "1"]), undefined, flag);
});

Deno.test("a reserved Envoy flag is also rejected when it is joined with its value", () => {
  strictEqual(checkEnvoyArgs(["--base-id 3"])?.expected, "epochd's own --base-id");
  strictEqual(checkEnvoyArgs(["--base-id=3"])?.expected, "epochd's own --base-id");
  strictEqual(checkEnvoyArgs(["-l debug"]), undefined);
  strictEqual(checkEnvoyArgs(["--"])?.expected, "no end-of-flags marker: Envoy would ignore the remaining arguments");
});

Deno.test("an Envoy argument in --flag=value form is rejected with the correct spelling", () => {
  deepStrictEqual(checkEnvoyArgs(["--log-level=debug"]), {
    field: "--envoy-arg",
    value: "--log-level=debug",
    expected: "flag and value as two items: --envoy-arg=--log-level --envoy-arg=debug",
  });
});

Deno.test("repeated Envoy flags, missing values and stray arguments are rejected", () => {
  match(checkEnvoyArgs(["-l", "debug", "--log-level", "info"])?.expected ?? "", /--log-level once/);
  match(checkEnvoyArgs(["--cpuset-threads", "--cpuset-threads"])?.expected ?? "", /once/);
  strictEqual(checkEnvoyArgs(["--service-node"])?.expected, "a value after --service-node");
  strictEqual(checkEnvoyArgs(["stray"])?.value, "stray");
});

Deno.test("every Envoy flag that epochd passes is reserved, except --socket-mode and --log-level", () => {
  const own = buildEpochArgs(flags, 1, "a.yaml", "/state/e").filter((item) =>
    /^-(?!-socket-mode|-log-level)/.test(item)
  );
  for (const flag of own) strictEqual(ENVOY_FLAGS[flag]?.reserved !== undefined, true, flag);
});
