import assert from "node:assert/strict";
import * as z from "zod";
import { formatDuration } from "../../../lib/base/duration.ts";
import { runFlags } from "../../../lib/config/fields/flags.ts";
import { configSchema } from "../../../lib/config/fields/schema.ts";
import { defaultServiceName, serviceSchema } from "../../../lib/settings/service_schema.ts";
import { toCoreSettings } from "../../../lib/config/core_settings.ts";
import { toServiceConfig } from "../../../lib/settings/service_config.ts";

const minimalService = { envoy_config: "/etc/envoy/envoy.yaml" };

/** Compares only the properties of `expected`, so that a new setting does not have to be added to these tests. */
function assertIncludes<T extends object>(actual: T, expected: Partial<T>): void {
  const keys = Object.keys(expected) as (keyof T)[];
  assert.deepEqual(Object.fromEntries(keys.map((key) => [key, actual[key]])), expected);
}

Deno.test("every setting with a default reaches the core under its camel-case name", () => {
  const fields = serviceSchema.parse(minimalService);
  const settings = toCoreSettings(toServiceConfig(defaultServiceName, fields), false);
  for (const { field: { key, unit } } of runFlags.filter(({ section }) => section === "service")) {
    const name = key.replaceAll(/_(.)/g, (_, letter) => letter.toUpperCase()) + (unit === "ms" ? "Ms" : "");
    assert.ok(!(key in fields) || name in settings, name);
  }
});

Deno.test("the schema has the documented defaults", () => {
  const settings = toCoreSettings(toServiceConfig(defaultServiceName, serviceSchema.parse(minimalService)), false);
  assertIncludes(settings, {
    debounceMs: 500,
    debounceMaxMs: 5_000,
    drainTimeMs: 15_000,
    parentShutdownTimeMs: 900_000,
    udpParentShutdownTimeMs: 45_000,
    maxDrainingEpochs: 3,
    liveTimeoutMs: 60_000,
    watchdogMs: 10_000,
    markerRefreshMs: 2_000,
    onCrash: "exit",
    crashBudget: 5,
    crashWindowMs: 600_000,
    onHang: "report",
    preDrainDelayMs: 0,
    onStop: "drain",
    onQuit: "crash",
    controlPlaneWaitMs: 30_000,
    probationMs: 60_000,
    rollbackOn: "never",
    maxErrorIncrease: 0.02,
    retryLimit: 3,
    retryBackoffMs: 1_000,
    jitterMs: 0,
    crossPod: false,
    whenSuperseded: "exit",
    gracePeriodMs: 0,
    slot: undefined,
  });
  const config = toServiceConfig(defaultServiceName, serviceSchema.parse(minimalService));
  assert.equal(config.baseId, 0);
  assert.equal(config.watchConfig, true);
  assert.equal(config.watchBinary, false);
  assert.equal(config.stateDir, "/run/epochd/state");
  assert.deepEqual(config.envoyArgs, []);
  assert.equal("concurrency" in config, false);
  const { api, log } = configSchema.parse({ services: { envoy: minimalService } });
  assert.deepEqual(api, { socket: "/run/epochd/api.sock", client_roles: [], optional: false, persist: true });
  assert.deepEqual(log, { format: "auto", level: "info" });
});

Deno.test("slot implies cross_pod, and the core's settings include the slot", () => {
  const settings = toCoreSettings(
    toServiceConfig(defaultServiceName, serviceSchema.parse({ ...minimalService, slot: "a" })),
    true,
  );
  assert.deepEqual([settings.crossPod, settings.slot], [true, "a"]);
});

Deno.test("every field of the schema is mapped to the service configuration", () => {
  const given = {
    ...minimalService,
    envoy_path: "/opt/envoy",
    envoy_args: ["--log-level", "debug"],
    base_id: 7,
    concurrency: 3,
    drain_time: "2s",
    parent_shutdown_time: "4s",
    max_draining_epochs: 5,
    watch_config: false,
    watch_files: true,
    watch_binary: true,
    binary_dir: "/var/lib/epochd",
    binary_public_keys: ["RWkey"],
    debounce: "20ms",
    cross_pod: true,
    slot: "b",
    slot_file: "/run/slot",
    grace_period: "60s",
    when_superseded: "wait",
    jitter: "9s",
    gate_approved: "/run/approved",
    gate_bootstrap: "/run/fleets.yaml",
    ready_marker: "/run/ready",
    state_dir: "/run/state",
    live_timeout: "5s",
    watchdog: "700ms",
    control_plane_wait: "8s",
    pre_drain_delay: "6s",
    on_stop: "end",
    on_quit: "stop",
    on_crash: "restart",
    crash_budget: "2 in 1m",
    on_hang: "kill",
    probation: "30s",
    rollback_on: "errors",
    max_error_increase: "0.5%",
    retry_limit: 9,
  };
  assertIncludes(toServiceConfig("edge", serviceSchema.parse(given)), {
    envoyConfig: "/etc/envoy/envoy.yaml",
    envoyPath: "/opt/envoy",
    envoyArgs: ["--log-level", "debug"],
    baseId: 7,
    concurrency: 3,
    drainTimeMs: 2_000,
    parentShutdownTimeMs: 4_000,
    maxDrainingEpochs: 5,
    watchConfig: false,
    watchFiles: true,
    watchBinary: true,
    binaryDir: "/var/lib/epochd",
    binaryPublicKeys: ["RWkey"],
    debounceMs: 20,
    crossPod: true,
    slot: "b",
    slotFile: "/run/slot",
    gracePeriodMs: 60_000,
    whenSuperseded: "wait",
    jitterMs: 9_000,
    gateApproved: "/run/approved",
    gateBootstrap: "/run/fleets.yaml",
    readyMarker: "/run/ready",
    stateDir: "/run/state",
    liveTimeoutMs: 5_000,
    watchdogMs: 700,
    controlPlaneWaitMs: 8_000,
    preDrainDelayMs: 6_000,
    onStop: "end",
    onQuit: "stop",
    onCrash: "restart",
    crashBudget: { restarts: 2, windowMs: 60_000 },
    onHang: "kill",
    probationMs: 30_000,
    rollbackOn: "errors",
    maxErrorIncrease: { percent: 0.5 },
    retryLimit: 9,
  });
  const settings = toCoreSettings(toServiceConfig("edge", serviceSchema.parse(given)));
  assert.equal(settings.crashBudget, 2);
  assert.equal(settings.crashWindowMs, 60_000);
  assert.equal(settings.maxErrorIncrease, 0.005);
});

Deno.test("a service with a custom name gets its own default state directory", () => {
  assert.equal(toServiceConfig("edge", serviceSchema.parse(minimalService)).stateDir, "/run/epochd/state-edge");
});

Deno.test("every field has a description, a lifecycle, a placeholder and a unique flag", () => {
  const flags = runFlags.map(({ field }) => field.flag);
  assert.equal(new Set(flags).size, flags.length);
  for (const { field } of runFlags) {
    assert.match(field.description, /^[A-Z].*[^.]$/, field.key);
    assert.ok(["dynamic", "hot-restart", "static"].includes(field.lifecycle), field.key);
    assert.equal(field.placeholder === undefined, field.form === "switch", field.key);
    assert.match(field.flag, /^[a-z]+(-[a-z]+)*$/);
    if (!field.required && field.form !== "list") {
      assert.ok(field.default !== undefined || field.defaultText !== undefined, `${field.key} has no default to show`);
    }
  }
});

Deno.test("the schema defines the basic flags of epochd run", () => {
  const designed = [
    ...["envoy-path", "envoy-config", "envoy-arg", "base-id", "concurrency", "drain-time", "parent-shutdown-time"],
    ...["watch-config", "watch-binary", "debounce", "ready-marker", "state-dir", "max-draining-epochs"],
    ...["live-timeout", "on-crash", "pre-drain-delay", "api-socket", "log-format", "log-level"],
  ];
  const flags = new Set(runFlags.map(({ field }) => field.flag));
  for (const flag of designed) assert.ok(flags.has(flag), flag);
});

Deno.test("every default duration shown in the help is valid input", () => {
  for (const { field } of runFlags) {
    if (field.unit !== "ms" || field.default === undefined) continue;
    const key = `${field.key} ${field.default}`;
    const parsed = serviceSchema.shape[field.key as keyof typeof serviceSchema.shape].parse(field.default);
    assert.equal(typeof parsed, "number", key);
    assert.match(formatDuration(parsed as number), /^\d/, key);
  }
});

Deno.test("the schema converts to JSON Schema with each field's lifecycle, default and description", () => {
  const json = z.toJSONSchema(configSchema, { io: "input" });
  const services = json.properties?.services as { additionalProperties: { properties: Record<string, unknown> } };
  const drain = services.additionalProperties.properties.drain_time as Record<string, unknown>;
  assert.equal(drain.lifecycle, "hot-restart");
  assert.equal(drain.default, "15s");
  assert.equal(typeof drain.description, "string");
});

// Without a custom message, zod/mini reports only "Invalid input".
Deno.test("the error for any invalid field or section states what is expected", () => {
  for (const value of [null, true, -1, 1.5, 1e300, "", "\0 ?", [], [null], {}]) {
    const configs = runFlags.flatMap(({ section, field: { key } }) =>
      [value, { [key]: value }].map((fields) =>
        section === "service" ? { services: { envoy: fields } } : { services: value, [section]: fields }
      )
    );
    for (const { path, message } of configs.flatMap((config) => configSchema.safeParse(config).error?.issues ?? [])) {
      assert.match(message, /^expected /, `${path.join(".")}: ${JSON.stringify(value)}: ${message}`);
    }
  }
});
