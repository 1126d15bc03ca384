/**
 * The single definition of every per-service setting: its type, default, lifecycle and description. Flags, environment
 * variables, --help, the `ServiceConfig` and `Settings` types, the test fixtures, the reference docs and the chart's
 * schema are all derived from it. Rules that involve several settings are in lib/config/rules.
 *
 * @module
 */

import * as z from "zod/mini";
import { defineField, describeFields } from "./field.ts";
import { boolean, crashBudget, duration, integer, oneOf, path, percentage } from "./scalars.ts";

/** The name of the service when epochd.yaml defines none, or there is no such file. */
export const defaultServiceName = "envoy";
export const defaultStateDir = "/run/epochd/state";

/** Envoy names its shared memory and sockets after `base id * 10 + epoch % 3`, which must fit in 32 bits. */
const MAX_BASE_ID = 429_496_728;
const WHOLE_SECONDS_REASON = "Envoy takes this value in whole seconds";

export const serviceFields = {
  envoy_path: defineField(z.prefault(path(), "envoy"), {
    description: "Path of the Envoy binary. A name without a slash is looked up in PATH",
    group: "Envoy",
    lifecycle: "hot-restart",
    placeholder: "FILE",
  }),
  envoy_config: defineField(path(), {
    description: "Path of Envoy's bootstrap file, in YAML or JSON",
    group: "Envoy",
    lifecycle: "hot-restart",
    placeholder: "FILE",
  }),
  envoy_args: defineField(
    z.prefault(z.array(z.string({ error: "expected a string" }), { error: "expected a list" }), []),
    {
      description: "Additional argument to pass to Envoy. Give a flag and its value as two separate arguments",
      group: "Envoy",
      lifecycle: "hot-restart",
      placeholder: "ARG",
      flag: "envoy-arg",
    },
  ),
  base_id: defineField(z.prefault(integer(0, MAX_BASE_ID), 0), {
    description:
      "Envoy's base ID, which must differ between the Envoy instances on a host. On the command line, `auto` selects an unused one",
    group: "Envoy",
    lifecycle: "static",
    staticReason: "a new epoch finds the serving epoch's shared memory and sockets by the base ID",
    placeholder: "NUMBER",
  }),
  concurrency: defineField(z.optional(integer(1, 4096)), {
    description: "Number of Envoy worker threads, the same in every epoch",
    group: "Envoy",
    lifecycle: "static",
    staticReason: "a new epoch must have as many workers as the epoch whose sockets it inherits",
    placeholder: "NUMBER",
    defaultText: "the number of CPUs available to epochd",
  }),
  drain_time: defineField(
    z.prefault(duration({ minMs: 1000, minReason: WHOLE_SECONDS_REASON, wholeSeconds: true }), "15s"),
    {
      description:
        "Time during which the old epoch asks HTTP clients to reconnect after a hot restart, and the longest drain at a stop. Above 15s, Envoy 1.40 resets WebSockets",
      group: "Hot restart",
      lifecycle: "hot-restart",
      placeholder: "DURATION",
      unit: "ms",
    },
  ),
  parent_shutdown_time: defineField(
    z.optional(duration({ minMs: 1000, minReason: WHOLE_SECONDS_REASON, wholeSeconds: true })),
    {
      description:
        "Time after the new epoch becomes LIVE at which the old epoch is terminated even if it still has connections",
      group: "Hot restart",
      lifecycle: "hot-restart",
      placeholder: "DURATION",
      unit: "ms",
      defaultText: "15m, or 45s with UDP listeners, shortened to fit into --grace-period",
    },
  ),
  max_draining_epochs: defineField(z.prefault(integer(1, 100), 3), {
    description:
      "Maximum number of epochs that drain at the same time. At the limit, a change waits until the oldest has had its --drain-time, and then terminates it",
    group: "Hot restart",
    lifecycle: "dynamic",
    placeholder: "NUMBER",
  }),
  watch_config: defineField(z.prefault(boolean(), true), {
    description: "Hot restart when the content of the bootstrap (--envoy-config) changes",
    group: "File watching",
    lifecycle: "dynamic",
  }),
  watch_files: defineField(z.prefault(boolean(), false), {
    description:
      "Hot restart when a file referenced by the bootstrap changes, such as a certificate, unless Envoy reloads that file itself. If off, such a change makes the sync status pending",
    group: "File watching",
    lifecycle: "dynamic",
  }),
  watch_binary: defineField(z.prefault(boolean(), false), {
    description: "Hot restart when the content of the Envoy binary changes",
    group: "File watching",
    lifecycle: "dynamic",
  }),
  binary_dir: defineField(z.optional(path()), {
    description:
      "Directory that stores the Envoy binaries that were pushed or have served. Without it, a replaced binary cannot be rolled back",
    group: "Binary store",
    lifecycle: "static",
    staticReason: "it holds the running binary and the binaries to roll back to",
    placeholder: "DIR",
    defaultText: "none",
  }),
  binary_public_keys: defineField(
    z.prefault(z.array(path(), { error: "expected a list of keys" }), []),
    {
      description:
        "Minisign public key, as base64 or a file path. If set, a binary from --binary-dir runs only if one of these keys signed it",
      group: "Binary store",
      lifecycle: "dynamic",
      placeholder: "KEY",
      flag: "binary-public-key",
      defaultText: "none",
    },
  ),
  debounce: defineField(
    z.prefault(duration({ maxMs: 5000, maxReason: "a change is never delayed for longer" }), "500ms"),
    {
      description: "Time for which a changed file must remain unchanged before epochd applies it",
      group: "File watching",
      lifecycle: "dynamic",
      placeholder: "DURATION",
      unit: "ms",
    },
  ),
  cross_pod: defineField(z.prefault(boolean(), false), {
    description:
      "Enable hot restarts between pods. The pods must share the base ID, the state directory, /dev/shm and the network namespace",
    group: "Pods and slots",
    lifecycle: "static",
    staticReason: "epochd decides at startup whether to join another pod's epoch",
  }),
  slot: defineField(z.optional(oneOf("a", "b")), {
    description:
      "Name of this container in a pod with two Envoy containers. One slot serves while the other is on standby, ready to take over",
    group: "Pods and slots",
    lifecycle: "static",
    staticReason: "the pod's other container has the other slot",
    placeholder: "SLOT",
    defaultText: "none",
  }),
  slot_file: defineField(z.optional(path()), {
    description:
      "File that contains the slot that should serve: `a`, `b`, or nothing for no preference. Usually a pod annotation in a downward API volume",
    group: "Pods and slots",
    lifecycle: "static",
    staticReason: "the pod's volume mounts are fixed",
    placeholder: "FILE",
    defaultText: "none",
  }),
  grace_period: defineField(z.prefault(duration(), "0s"), {
    description: "The pod's terminationGracePeriodSeconds: the time between SIGTERM and SIGKILL. 0s means no limit",
    group: "Readiness and shutdown",
    lifecycle: "static",
    staticReason: "a running pod's grace period is fixed",
    placeholder: "DURATION",
    unit: "ms",
  }),
  replacement_wait: defineField(z.prefault(duration(), "5s"), {
    description:
      "With cross_pod, how long a deleted pod keeps serving while it waits for another pod to appear on its node. If one does, it serves until that pod has taken over",
    group: "Pods and slots",
    lifecycle: "dynamic",
    placeholder: "DURATION",
    unit: "ms",
  }),
  when_superseded: defineField(z.optional(oneOf("wait", "exit")), {
    description:
      "Action after another supervisor has taken over: wait for SIGTERM without running Envoy, or exit with status 0",
    group: "Pods and slots",
    lifecycle: "dynamic",
    placeholder: "POLICY",
    defaultText: "wait in a Kubernetes pod, where exiting would restart the container, otherwise exit",
  }),
  jitter: defineField(z.prefault(duration(), "0s"), {
    description:
      "Maximum random delay before a hot restart that is triggered by a change to the bootstrap, the binary or epochd.yaml",
    group: "File watching",
    lifecycle: "dynamic",
    placeholder: "DURATION",
    unit: "ms",
  }),
  gate_approved: defineField(z.optional(path()), {
    description:
      "File that lists the digests of the bootstraps approved for this node, or `*` for all. Usually a pod annotation in a downward API volume",
    group: "Fleet",
    lifecycle: "static",
    staticReason: "the pod's volume mounts are fixed",
    placeholder: "FILE",
    defaultText: "none",
  }),
  gate_bootstrap: defineField(z.optional(path()), {
    description:
      "File that contains the bootstrap last rolled out to the whole fleet. A node without an approved bootstrap starts with it, then waits for the approval of --envoy-config",
    group: "Fleet",
    lifecycle: "static",
    staticReason: "it is used only for a node's first epoch",
    placeholder: "FILE",
    defaultText: "none",
  }),
  ready_marker: defineField(z.optional(path()), {
    description: "File that epochd updates periodically while the service is ready. epochd-probe checks it",
    group: "Readiness and shutdown",
    lifecycle: "static",
    staticReason: "the readiness probe's path is fixed when the pod starts",
    placeholder: "FILE",
    defaultText: "none",
  }),
  state_dir: defineField(z.optional(path()), {
    description: "Directory for runtime state, such as bootstrap snapshots and the handoff history",
    group: "Envoy",
    lifecycle: "static",
    staticReason: "it holds the bootstrap snapshots needed for restarts and rollbacks",
    placeholder: "DIR",
    defaultText:
      `${defaultStateDir} or /tmp/epochd-UID/state, followed by -NAME for a service not named ${defaultServiceName}`,
  }),
  live_timeout: defineField(z.prefault(duration({ minMs: 1000 }), "60s"), {
    description: "Maximum time for a new epoch to become LIVE",
    group: "Hot restart",
    lifecycle: "dynamic",
    placeholder: "DURATION",
    unit: "ms",
  }),
  watchdog: defineField(z.prefault(duration({ minMs: 100 }), "10s"), {
    description:
      "How long the serving epoch may be stopped, or accept none of a TCP listener's waiting connections, before it is hung",
    group: "Failure handling",
    lifecycle: "dynamic",
    placeholder: "DURATION",
    unit: "ms",
  }),
  control_plane_wait: defineField(z.prefault(duration(), "30s"), {
    description: "Maximum time that a hot restart waits for an unreachable control plane",
    group: "Hot restart",
    lifecycle: "dynamic",
    placeholder: "DURATION",
    unit: "ms",
  }),
  pre_drain_delay: defineField(z.prefault(duration(), "0s"), {
    description:
      "Delay between SIGTERM and the start of the drain. During it, Envoy keeps serving but the service is reported as not ready",
    group: "Readiness and shutdown",
    lifecycle: "dynamic",
    placeholder: "DURATION",
    unit: "ms",
  }),
  on_stop: defineField(z.prefault(oneOf("drain", "end"), "drain"), {
    description:
      "Action on SIGTERM: drain Envoy before terminating it (drain), or terminate it immediately, like a standalone Envoy (end)",
    group: "Readiness and shutdown",
    lifecycle: "dynamic",
    placeholder: "POLICY",
  }),
  on_quit: defineField(z.prefault(oneOf("crash", "stop"), "crash"), {
    description:
      "Action when Envoy itself is asked to quit, by /quitquitquit or SIGTERM: apply --on-crash (crash), or exit with status 0, as the sidecar of a Job must (stop)",
    group: "Failure handling",
    lifecycle: "dynamic",
    placeholder: "POLICY",
  }),
  on_crash: defineField(z.prefault(oneOf("exit", "restart"), "exit"), {
    description: "Action when the serving epoch crashes: exit with status 1, or restart Envoy in place",
    group: "Failure handling",
    lifecycle: "dynamic",
    placeholder: "POLICY",
  }),
  crash_budget: defineField(z.prefault(crashBudget(), "5 in 10m"), {
    description: "Maximum number of restarts with --on-crash restart before epochd exits: `N in DURATION`",
    group: "Failure handling",
    lifecycle: "dynamic",
    placeholder: "BUDGET",
  }),
  on_hang: defineField(z.prefault(oneOf("report", "kill"), "report"), {
    description:
      "Action when the serving epoch hangs: log it and become not ready (report), or also kill the epoch (kill)",
    group: "Failure handling",
    lifecycle: "dynamic",
    placeholder: "POLICY",
  }),
  probation: defineField(z.prefault(duration({ minMs: 1000, maxMs: 86_400_000 }), "60s"), {
    description:
      "Time after a change is committed during which it can be rolled back automatically. Afterwards it becomes the last good plan",
    group: "Rollback",
    lifecycle: "dynamic",
    placeholder: "DURATION",
    unit: "ms",
  }),
  rollback_on: defineField(z.prefault(oneOf("never", "crash", "errors"), "never"), {
    description:
      "What rolls a change back during its --probation: nothing (never), a crash of Envoy (crash), or also more errors for clients (errors). A pushed binary is always rolled back after a crash",
    group: "Rollback",
    lifecycle: "dynamic",
    placeholder: "POLICY",
  }),
  max_error_increase: defineField(z.prefault(percentage(), "2%"), {
    description:
      "With --rollback-on errors, the number of percentage points by which a change may raise the share of failed requests or connections",
    group: "Rollback",
    lifecycle: "dynamic",
    placeholder: "PERCENTAGE",
  }),
  retry_limit: defineField(z.prefault(integer(0, 100), 3), {
    description:
      "Maximum number of retries of a change whose new Envoy was started and failed. Refusals that start no Envoy are retried without a limit",
    group: "Hot restart",
    lifecycle: "dynamic",
    placeholder: "NUMBER",
  }),
} as const;

export const serviceSchema = z.strictObject(serviceFields, { error: "expected a mapping of settings" });
export type ServiceFields = z.output<typeof serviceSchema>;
export const serviceFieldDescriptions = describeFields(serviceFields);
