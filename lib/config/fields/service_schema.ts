// Owns: every setting of one service, once: type, default, unit, lifecycle and description. Flags, help, the file's
// checks and generated documents come from here. Must not: read anything, or hold rules over several fields.

import * as z from "zod/mini";
import { binaryFields } from "./binary_fields.ts";
import { describeFields, field } from "./field.ts";
import {
  adminAddress,
  crashBudget,
  duration,
  flagSwitch,
  integer,
  matching,
  oneOf,
  path,
  rollback,
  webAddress,
} from "./scalars.ts";
import { verdictFields } from "./verdict_fields.ts";

/** The one service that flags describe where no file names it. */
export const onlyService = "envoy";
export const defaultStateDir = "/run/epochd/state";

/** Shared memory and socket names count `base id * 10 + epoch % 3` in 32 bits. */
const LARGEST_BASE_ID = 429_496_728;
const GATE_WHY = "the place that this node may hold in its fleet is kept there";
const BELOW_ENVOYS_SECOND = "Envoy counts this in whole seconds";

export const serviceFields = {
  envoy_path: field(z.prefault(path(), "envoy"), {
    description: "Envoy's executable; a name without a slash is looked up in PATH",
    lifecycle: "hot-restart",
    placeholder: "FILE",
  }),
  envoy_config: field(path(), {
    description: "Envoy's bootstrap, YAML or JSON",
    lifecycle: "hot-restart",
    placeholder: "FILE",
  }),
  envoy_args: field(z.prefault(z.array(z.string({ error: "expected a text" }), { error: "expected a list" }), []), {
    description: "One more argument for Envoy; a flag and its value are two arguments",
    lifecycle: "hot-restart",
    placeholder: "ARG",
    flag: "envoy-arg",
  }),
  base_id: field(z.prefault(integer(0, LARGEST_BASE_ID), 0), {
    description:
      "Envoy's base id, which keeps several Envoys of one machine apart; `auto` (on the command line only) takes a free one",
    lifecycle: "static",
    staticWhy: "shared memory and sockets of the serving epoch carry it, and its successor finds it by them",
    placeholder: "NUMBER",
  }),
  concurrency: field(z.optional(integer(1, 4096)), {
    description: "Envoy's worker threads, the same in every epoch",
    lifecycle: "static",
    staticWhy: "a successor must have as many workers as the epoch it takes the sockets from",
    placeholder: "NUMBER",
    defaultText: "the CPUs this process may use",
  }),
  drain_time: field(
    z.prefault(duration({ minMs: 1000, minWhy: BELOW_ENVOYS_SECOND, wholeSeconds: true }), "30s"),
    {
      description: "How long a predecessor asks its clients to close their connections",
      lifecycle: "hot-restart",
      placeholder: "DURATION",
      unit: "ms",
    },
  ),
  parent_shutdown_time: field(
    z.prefault(duration({ minMs: 1000, minWhy: BELOW_ENVOYS_SECOND, wholeSeconds: true }), "45s"),
    {
      description: "When a predecessor ends and cuts what it still holds, counted from its successor's LIVE",
      lifecycle: "hot-restart",
      placeholder: "DURATION",
      unit: "ms",
    },
  ),
  drain: field(z.prefault(oneOf("full_time", "until_empty"), "full_time"), {
    description:
      "When a predecessor ends: always at --parent-shutdown-time, or before that as soon as it holds no connection",
    lifecycle: "dynamic",
    placeholder: "RULE",
  }),
  admin_address: field(z.optional(adminAddress()), {
    description: "Where Envoy's admin is reached",
    lifecycle: "hot-restart",
    placeholder: "ADDRESS",
    defaultText: "as the bootstrap says",
  }),
  watch_config: field(z.prefault(flagSwitch(), true), {
    description: "Hot restart when the content of the bootstrap (--envoy-config) changes",
    lifecycle: "dynamic",
  }),
  watch_files: field(z.prefault(flagSwitch(), false), {
    description:
      "Hot restart when a file that the bootstrap names (a certificate, for one) changes and Envoy does not read it again by itself",
    lifecycle: "dynamic",
  }),
  watch_binary: field(z.prefault(flagSwitch(), false), {
    description: "Hot restart when the content of Envoy's executable changes",
    lifecycle: "dynamic",
  }),
  ...binaryFields,
  debounce: field(
    z.prefault(duration({ maxMs: 5000, maxWhy: "a change never waits longer than that" }), "500ms"),
    {
      description: "How long a changed file must stay the same before epochd reads it",
      lifecycle: "dynamic",
      placeholder: "DURATION",
      unit: "ms",
    },
  ),
  cross_pod: field(z.prefault(flagSwitch(), false), {
    description:
      "Share base id, state directory, /dev/shm and network with another pod's supervisor and hand over to it",
    lifecycle: "static",
    staticWhy: "whether another pod's epoch is joined was decided at the start",
  }),
  slot: field(z.optional(oneOf("a", "b")), {
    description: "Which of two containers of one pod this is: one slot serves, the other stands by and can take over",
    lifecycle: "static",
    staticWhy: "the other container of the pod is the other slot",
    placeholder: "SLOT",
    defaultText: "none",
  }),
  slot_file: field(z.optional(path()), {
    description:
      "File that names the slot that is to serve, `a` or `b`: an annotation of the pod, by a downward API volume; empty: no wish",
    lifecycle: "static",
    staticWhy: "the volume is mounted where it was when the pod started",
    placeholder: "FILE",
    defaultText: "none",
  }),
  slot_failover: field(z.prefault(oneOf("on", "off"), "on"), {
    description: "When the serving slot dies: start Envoy in the other one, or leave it to kubelet",
    lifecycle: "dynamic",
    placeholder: "ANSWER",
  }),
  grace_period: field(z.prefault(duration(), "0s"), {
    description: "How long the pod lives after SIGTERM (terminationGracePeriodSeconds); 0s: no limit",
    lifecycle: "static",
    staticWhy: "it is fixed in the pod that runs",
    placeholder: "DURATION",
    unit: "ms",
  }),
  when_superseded: field(z.optional(oneOf("wait", "exit")), {
    description: "After another supervisor has taken over: wait for SIGTERM without an Envoy, or exit with 0",
    lifecycle: "dynamic",
    placeholder: "ANSWER",
    defaultText: "wait in a Kubernetes pod, where an exit would restart the container; exit elsewhere",
  }),
  on_supervisor_death: field(z.prefault(oneOf("end", "serve"), "end"), {
    description:
      "When epochd itself dies: Envoy ends too, or keeps serving until the next epochd takes over (plain nodes)",
    lifecycle: "static",
    staticWhy: "the serving epoch was started so that it ends with its supervisor, or so that it does not",
    placeholder: "ANSWER",
  }),
  hot_restart_sockets: field(z.optional(oneOf("files", "abstract")), {
    description:
      "Sockets by which epochs hand over: files in the state directory, closed to other users, or abstract names, open to each process of the network namespace",
    lifecycle: "static",
    staticWhy: "epochs that hand over to each other have the same",
    placeholder: "KIND",
    defaultText: "`files`; `abstract` if the state directory's path is too long",
  }),
  jitter: field(z.prefault(duration(), "0s"), {
    description: "Longest random delay before a hot restart for a changed file: bootstrap, executable or epochd.yaml",
    lifecycle: "dynamic",
    placeholder: "DURATION",
    unit: "ms",
  }),
  gate_url: field(z.optional(webAddress()), {
    description:
      "FleetLock server (airlock, for one) that lets so many nodes at a time hot restart for a changed file, setting or executable",
    lifecycle: "static",
    staticWhy: GATE_WHY,
    placeholder: "URL",
    defaultText: "none",
  }),
  gate_group: field(
    z.prefault(
      matching(/^[a-zA-Z0-9.-]{1,253}$/, "letters, digits, `.` and `-`"),
      "default",
    ),
    {
      description: "The fleet that this node belongs to, by the name that the FleetLock server has for it",
      lifecycle: "static",
      staticWhy: GATE_WHY,
      placeholder: "NAME",
    },
  ),
  gate_id: field(
    z.optional(matching(/^[\x21-\x7e]{1,253}$/, "a name without spaces")),
    {
      description: "Who holds a place of the fleet: another for each node, and the same after a restart",
      lifecycle: "static",
      staticWhy: GATE_WHY,
      placeholder: "NAME",
      defaultText: `the host's name, with /NAME for a service of another name than ${onlyService}`,
    },
  ),
  gate_approved: field(z.optional(path()), {
    description:
      "File that names the digests of the bootstraps that this node may hot restart into, `*` for all: an annotation of the pod, by a downward API volume",
    lifecycle: "static",
    staticWhy: "the volume is mounted where it was when the pod started",
    placeholder: "FILE",
    defaultText: "none",
  }),
  gate_bootstrap: field(z.optional(path()), {
    description:
      "File with the bootstrap that the whole fleet had last: a node that has none of its own starts with it, and asks the gate for --envoy-config",
    lifecycle: "static",
    staticWhy: "only the first epoch of a node starts with it",
    placeholder: "FILE",
    defaultText: "none",
  }),
  gate_wait: field(z.prefault(duration(), "5m"), {
    description: "How long the gate of the fleet may be silent before --gate-when-unreachable counts",
    lifecycle: "dynamic",
    placeholder: "DURATION",
    unit: "ms",
  }),
  gate_when_unreachable: field(z.prefault(oneOf("wait", "go"), "wait"), {
    description: "When the gate of the fleet stays silent: keep a hot restart waiting, or go on without it",
    lifecycle: "dynamic",
    placeholder: "ANSWER",
  }),
  ready_marker: field(z.optional(path()), {
    description: "File that epochd keeps fresh while the service is ready, for epochd-probe",
    lifecycle: "static",
    staticWhy: "the probe looks where it was told when the pod started",
    placeholder: "FILE",
    defaultText: "none",
  }),
  state_dir: field(z.optional(path()), {
    description: "Directory for snapshots of what runs",
    lifecycle: "static",
    staticWhy: "what may be started again lies there",
    placeholder: "DIR",
    defaultText: `${defaultStateDir}, with -NAME for a service of another name than ${onlyService}`,
  }),
  live_timeout: field(z.prefault(duration({ minMs: 1000 }), "60s"), {
    description: "How long a new epoch may take to become LIVE",
    lifecycle: "dynamic",
    placeholder: "DURATION",
    unit: "ms",
  }),
  watchdog: field(z.prefault(duration({ minMs: 100 }), "3s"), {
    description: "Silence of the serving epoch's admin after which it counts as hung",
    lifecycle: "dynamic",
    placeholder: "DURATION",
    unit: "ms",
  }),
  min_gap: field(
    z.prefault(
      z.union([z.literal("parent_shutdown_time"), duration()], {
        error: "expected `parent_shutdown_time` or a duration such as 10s",
      }),
      "parent_shutdown_time",
    ),
    {
      description:
        "Least time between two hot restarts; 0 lets the third epoch end the first, and cuts its connections",
      lifecycle: "dynamic",
      placeholder: "DURATION",
      unit: "ms",
    },
  ),
  control_plane_wait: field(z.prefault(duration(), "30s"), {
    description: "How long a hot restart waits for a control plane that is down",
    lifecycle: "dynamic",
    placeholder: "DURATION",
    unit: "ms",
  }),
  pre_drain_delay: field(z.prefault(duration(), "0s"), {
    description: "How long to keep serving, not ready, between SIGTERM and the drain",
    lifecycle: "dynamic",
    placeholder: "DURATION",
    unit: "ms",
  }),
  on_stop: field(z.prefault(oneOf("drain", "end"), "drain"), {
    description: "At SIGTERM: drain the serving epoch before it ends, or end it at once, as Envoy alone does",
    lifecycle: "dynamic",
    placeholder: "ANSWER",
  }),
  on_crash: field(z.prefault(oneOf("exit", "restart"), "exit"), {
    description: "When the newest epoch dies: exit with 1, or start epoch 0 again in place",
    lifecycle: "dynamic",
    placeholder: "ANSWER",
  }),
  crash_budget: field(z.prefault(crashBudget(), "5 in 10m"), {
    description: "Restarts in place (--on-crash restart) before epochd exits: `N in DURATION`",
    lifecycle: "dynamic",
    placeholder: "BUDGET",
  }),
  on_lost_admin: field(z.prefault(oneOf("handoff", "keep"), "handoff"), {
    description: "When a failed successor took the admin address: hand over at once, or keep serving without it",
    lifecycle: "dynamic",
    placeholder: "ANSWER",
  }),
  on_hang: field(z.prefault(oneOf("report", "kill"), "report"), {
    description: "When the serving epoch hangs: report it and become not ready, or also kill it",
    lifecycle: "dynamic",
    placeholder: "ANSWER",
  }),
  ready_when: field(z.prefault(oneOf("listeners", "live"), "listeners"), {
    description:
      "Where listeners come by xDS: ready when Envoy has one or its control plane says that there is none, or as soon as it is LIVE",
    lifecycle: "dynamic",
    placeholder: "ANSWER",
  }),
  rollback: field(z.prefault(rollback(), "off"), {
    description:
      "Revert to the last good bootstrap and executable when a new one crashes within this time of LIVE: `off`, or `on-crash-within DURATION`",
    lifecycle: "dynamic",
    placeholder: "RULE",
  }),
  ...verdictFields,
  retry_limit: field(z.prefault(integer(0, 100), 3), {
    description:
      "How often epochd tries a hot restart again whose epoch did not start or met an address in use, where a try costs no drain",
    lifecycle: "dynamic",
    placeholder: "NUMBER",
  }),
} as const;

export const serviceSchema = z.strictObject(serviceFields, { error: "expected fields with values" });
export type ServiceFields = z.output<typeof serviceSchema>;
export const serviceFieldDescriptions = describeFields(serviceFields);
