// Owns: the shapes of what the API takes and gives, for OpenAPI. Each answer is tied to its type: a field that one of the two lacks
// does not compile. Must not: check answers (the types do), or be loaded for anything else.

import * as z from "zod";
import { configSchema } from "../../config/fields/schema.ts";
import { serviceSchema } from "../../settings/service_schema.ts";
import type { ChangeDone, ServiceOutcome } from "../../config/rules/change.ts";
import type { FieldChange } from "../../config/rules/lifecycle.ts";
import type { EpochStatus, ServiceStatus, VerdictStatus, WaitingStatus } from "../../core/status/status.ts";
import type { ConnectionCount } from "../../observe/observed.ts";
import type { RecordedFact } from "../../observe/record.ts";
import type { BinaryList, SlotInfo } from "../../runtime/binaries/binaries.ts";
import type { ConfigSummary } from "../../runtime/configuration/config_summary.ts";
import type { SupervisorStatus } from "../../runtime/control.ts";
import type { UpgradeStatus } from "../../runtime/upgrade/upgrade_status.ts";
import type { History, PastConfig, PastHandoff, PastRefusal, UpgradeResponse } from "../client/client.ts";
import type { Until } from "../routes/outcome.ts";
import type { SchemaName } from "./operations.ts";

/** A record as the event stream sends it. */
type ToldFact = RecordedFact & { readonly level: string; readonly message: string };

/** A schema for every field of T, and none beside; optional where the field is. */
type Shape<T> = { readonly [K in keyof T]-?: Record<never, never> extends Pick<T, K> ? z.ZodOptional : z.ZodType };

const count = z.int().nonnegative();
const ms = z.number();
const refusal = z.looseObject({ name: z.string(), detail: z.string() });

const epoch = z.looseObject(
  {
    epoch: count,
    attempt: count,
    role: z.string(),
    pid: count.optional(),
    version: z.string().optional().describe("Envoy's, absent until LIVE"),
    bootstrapDigest: z.string(),
    binaryDigest: z.string(),
    admin: z.string(),
    ageMs: ms,
    liveForMs: ms.optional(),
    endsInMs: ms.optional().describe("of a predecessor: when its successor ends it"),
  } satisfies Shape<EpochStatus>,
);

const waiting = z.looseObject(
  {
    sources: z.array(z.string()),
    forMs: ms,
    reason: z.enum(["handoff", "predecessor_drains", "hung", "min_gap", "jitter", "gate"]).optional()
      .describe("absent where no epoch serves yet"),
    why: z.string().optional().describe("what the gate of the fleet says, or why it does not answer"),
    startsInMs: ms.optional().describe("at the latest"),
    handoff: count.optional().describe("the handoff that is under way before it"),
    epoch: count.optional().describe("the epoch that drains before it"),
    refusal: refusal.optional().describe("why its turn will refuse it, unless the content changes until then"),
  } satisfies Shape<WaitingStatus>,
);
const waitsFor = waiting.optional().describe("of a request that was accepted: what it waits for");

const service = z.looseObject(
  {
    phase: z.string(),
    step: z.string().optional(),
    ready: z.boolean(),
    note: z.string().optional().describe("why it is not ready, or what is odd although it is"),
    epochs: z.array(epoch),
    outlivesSupervisor: z.boolean().optional().describe("its Envoys outlive this supervisor"),
    keptSockets: z.enum(["files", "abstract"]).optional()
      .describe("its hot restart sockets until a drained restart, although hot_restart_sockets asks for others"),
    standIn: z.looseObject({ epoch: count, pid: count, forMs: ms }).optional()
      .describe("answers the newest epoch in place of its predecessor, which died while it drained or was ended empty"),
    drain: z.looseObject({
      epoch: count,
      heldBy: z.enum(["connections", "listener", "unseen", "nothing"]),
      connections: count,
      problem: z.string().optional().describe("why it has no stand-in, without which it is not ended"),
    }).optional().describe("with `drain: until_empty`: what keeps the predecessor from its end"),
    verdict: z.looseObject(
      {
        epoch: count,
        handoff: count,
        outcome: z.enum(["awaited", "good", "bad", "none"]).describe("none: the traffic does not tell"),
        inMs: ms.optional().describe("while it is awaited, until its window is over"),
        why: z.string().optional().describe("the numbers, once it is in"),
        agoMs: ms.optional(),
        back: z.looseObject({ kind: z.enum(["follows", "serves"]), epoch: count.optional() }).optional()
          .describe("of a bad one: what served before comes back, or serves by now as `epoch`"),
      } satisfies Shape<VerdictStatus>,
    ).optional().describe("what the traffic says of the epoch of the last handoff (`verdict_window`)"),
    gate: z.looseObject({
      place: z.enum(["none", "held", "kept"]),
      forMs: ms.optional(),
      why: z.string().optional().describe("of a place that is kept: what failed"),
    }).optional().describe("the node's place in its fleet; absent without a gate"),
    loaded: z.looseObject({
      listeners: count,
      clusters: count,
      controlPlane: z.looseObject({ connected: z.boolean(), forMs: ms }).optional().describe("over gRPC"),
      rejected: z.array(z.string()).describe("xDS subscriptions whose last update it rejected, by Envoy's statistics"),
    }).optional().describe("what the newest epoch has"),
    handoffs: count,
    refusals: count.describe("handoffs that were refused before anything was forked"),
    waiting: waiting.optional(),
    refused: z.array(z.looseObject({
      refusal,
      bootstrapDigest: z.string().optional(),
      binaryDigest: z.string().optional(),
      mark: z.string().optional().describe(
        "of the permission by which it came, where the gate of the fleet gave one with a mark",
      ),
      agoMs: ms,
    })),
    watch: z.array(z.looseObject({ subject: z.string(), mode: z.string(), content: z.string() })),
    exitCode: z.int().optional(),
  } satisfies Shape<ServiceStatus>,
);

const value = z.union([z.string(), z.number(), z.boolean(), z.array(z.string())]);

const config = z.looseObject(
  {
    digest: z.string(),
    path: z.string().optional(),
    differences: z.array(z.looseObject({ field: z.string(), running: value.optional(), file: value.optional() }))
      .optional().describe("where running and file differ"),
    refused: z.looseObject({ name: z.string(), detail: z.string(), wallMs: ms }).optional()
      .describe("a file that was not taken"),
  } satisfies Shape<ConfigSummary>,
);

const change = z.looseObject(
  {
    dryRun: z.boolean(),
    verdict: z.enum(["unchanged", "dynamic", "hot_restart"]),
    changes: z.array(z.looseObject(
      {
        field: z.string(),
        service: z.string().optional(),
        lifecycle: z.enum(["dynamic", "hot-restart", "static"]),
        running: value.optional(),
        asked: value.optional(),
      } satisfies Shape<FieldChange>,
    )),
    services: z.record(
      z.string(),
      z.looseObject(
        {
          action: z.enum(["none", "dynamic", "hot_restart", "add", "remove"]),
          request: z.string().optional(),
          waiting: waitsFor,
          connections: count.optional().describe("open now, of the epoch that would be replaced or end (dry_run)"),
          outcome: z.enum(["live", "drained", "verdict"]).optional(),
        } satisfies Shape<ServiceOutcome & { readonly outcome?: Until }>,
      ),
    ),
    digest: z.string().describe("of the configuration that runs then, its ETag"),
    persisted: z.boolean().describe("whether epochd.yaml says the same"),
  } satisfies Shape<Omit<ChangeDone, "kind">>,
);

/** Answers are read by `output`, questions by `input`. */
export const schemas: Readonly<Record<SchemaName, z.core.$ZodType>> = {
  Change: change,
  Config: configSchema,
  Epochs: z.looseObject({ service: z.string(), epochs: z.array(epoch) }),
  Event: z.looseObject(
    {
      seq: count,
      service: z.string(),
      wallMs: ms,
      fact: z.looseObject({ kind: z.string() }),
      level: z.string(),
      message: z.string(),
    } satisfies Shape<ToldFact>,
  ),
  History: z.looseObject(
    {
      handoffs: z.array(z.looseObject(
        {
          kind: z.literal("handoff"),
          service: z.string(),
          handoff: count.optional().describe("absent where another supervisor's epoch was joined"),
          from: z.int(),
          to: count,
          slot: z.enum(["a", "b"]).optional().describe("which slot of the pod took over, or tried to"),
          source: z.string(),
          who: z.string().optional(),
          peer: z.string().optional().describe("the process behind who, where it asked by the unix socket"),
          reason: z.string().optional().describe("as who asked gave it"),
          beganAt: z.iso.datetime(),
          outcome: z.enum(["under_way", "done", "failed", "cut_short"]),
          refusal: refusal.optional(),
          bootstrapDigest: z.string().optional(),
          binaryDigest: z.string().optional(),
          fromVersion: z.string().optional(),
          envoyVersion: z.string().optional(),
          preflightMs: ms.optional(),
          startMs: ms.optional(),
          liveMs: ms.optional(),
          drainMs: ms.optional(),
          connectionsAtDrain: count.optional().describe("the predecessor's, when its drain began"),
          connectionsAtEnd: count.optional().describe("the predecessor's, as Envoy told it last before its end"),
          requests: z.array(z.string()),
          pid: count.optional().describe("of the supervisor that wrote it"),
        } satisfies Shape<PastHandoff>,
      )),
      configurations: z.array(z.looseObject(
        {
          kind: z.literal("configuration"),
          id: count,
          digest: z.string(),
          at: z.iso.datetime(),
          who: z.string(),
          source: z.string(),
          why: z.string(),
          reason: z.string().optional().describe("as who asked gave it"),
          running: z.boolean(),
        } satisfies Shape<PastConfig>,
      )),
      refusals: z.array(z.looseObject(
        {
          kind: z.literal("refusal"),
          at: z.iso.datetime(),
          who: z.string(),
          reason: z.string().optional(),
          source: z.string(),
          refusal,
        } satisfies Shape<
          PastRefusal
        >,
      )).describe("changes of the configuration that were not taken"),
    } satisfies Shape<History>,
  ),
  MergePatch: z.record(z.string(), z.unknown()).describe("JSON merge patch (RFC 7396)"),
  Problem: z.looseObject({
    type: z.string().describe("urn:epochd:problem:NAME"),
    title: z.string(),
    status: z.int(),
    detail: z.string(),
    refusal: z.string().optional(),
    service: z.string().optional(),
    request: z.string().optional(),
    problems: z.array(z.looseObject({ where: z.string(), value: z.string().optional(), expected: z.string() }))
      .optional(),
    fields: z.array(z.looseObject({
      field: z.string(),
      running: value.optional(),
      asked: value.optional(),
      why: z.string(),
      remedy: z.string(),
    })).optional(),
  }).describe("application/problem+json (RFC 9457)"),
  Released: z.looseObject({ service: z.string(), outcome: z.literal("released") }),
  Restarted: z.looseObject({
    service: z.string(),
    request: z.string().optional().describe("absent where nothing was asked for (dry_run)"),
    outcome: z.enum(["planned", "accepted", "live", "drained", "verdict"]),
    verdict: z.enum(["good", "none"]).optional().describe("a bad one is a refusal, verdict_bad"),
    why: z.string().optional().describe("of the verdict: the numbers"),
    waiting: waitsFor,
    connections: count.optional().describe("open now; absent where Envoy did not say"),
    drainTimeMs: ms.optional(),
    from: count.optional(),
    to: count.optional(),
    tookMs: ms.optional(),
    drainedMs: ms.optional(),
  }),
  Finished: z.looseObject({ service: z.string(), epoch: count }),
  Switched: z.looseObject({
    service: z.string(),
    outcome: z.enum(["unchanged", "accepted", "live", "drained", "verdict"]),
    verdict: z.enum(["good", "none"]).optional(),
    why: z.string().optional(),
    digest: z.string().optional().describe("absent: the installed one"),
    version: z.string().optional(),
    request: z.string().optional(),
    waiting: waitsFor,
    from: count.optional(),
    to: count.optional(),
    tookMs: ms.optional(),
    drainedMs: ms.optional(),
  }),
  Binaries: z.looseObject(
    {
      service: z.string(),
      directory: z.string(),
      installed: z.string().describe("envoy_path: what runs where there is no current"),
      trial: z.looseObject({ to: z.string().optional(), live: z.boolean() }).optional(),
      slots: z.array(z.looseObject(
        {
          digest: z.string(),
          version: z.string().optional(),
          sizeBytes: count,
          atMs: ms,
          current: z.boolean(),
          previous: z.boolean(),
          running: z.boolean(),
          signed: z.boolean(),
        } satisfies Shape<SlotInfo>,
      )),
    } satisfies Shape<BinaryList & { readonly service: string }>,
  ),
  Rollback: z.strictObject({ to: z.union([z.string(), z.int()]).optional() }),
  Service: serviceSchema,
  Services: z.record(z.string(), serviceSchema),
  Status: z.looseObject(
    {
      version: z.string(),
      pid: count,
      startedAtMs: ms,
      stopping: z.boolean(),
      services: z.record(z.string(), service),
      config: config.optional(),
      connections: z.record(
        z.string(),
        z.looseObject({ active: count, draining: count.optional() } satisfies Shape<ConnectionCount>),
      ).optional()
        .describe("with connections=true: of every epoch, and of these the predecessor's"),
      executable: z.string().optional().describe("the file that the supervisor runs"),
      upgrade: z.looseObject(
        {
          phase: z.enum(["starting", "taken_over", "failed"]),
          executable: z.string(),
          version: z.string(),
          pid: count,
          services: z.record(z.string(), z.string()).optional().describe("what the new supervisor says of them"),
          detail: z.string().optional().describe("why it failed"),
        } satisfies Shape<UpgradeStatus>,
      ).optional().describe("the last upgrade of epochd that was begun here"),
    } satisfies Shape<SupervisorStatus>,
  ),
  Upgrade: z.strictObject({
    // deno-lint-ignore no-control-regex
    executable: z.string().regex(/^\/[^\u0000]*$/)
      .describe("absolute path of another epochd, as the supervisor sees it"),
  }),
  Upgraded: z.looseObject(
    {
      executable: z.string(),
      version: z.string(),
      pid: count.optional().describe("of the new supervisor"),
    } satisfies Shape<UpgradeResponse>,
  ),
};
