/**
 * Request and response schemas for the OpenAPI document. They are not used for validation. `satisfies Shape<T>` makes
 * it a compile error if a schema and its TypeScript type have different fields.
 *
 * @module
 */

import * as z from "zod";
import { configSchema } from "../../config/fields/schema.ts";
import { serviceSchema } from "../../settings/service_schema.ts";
import type { ChangeDone, ServiceOutcome } from "../../config/rules/change.ts";
import type { FieldChange } from "../../config/rules/lifecycle.ts";
import type {
  DrainingStatus,
  EpochStatus,
  ProbationStatus,
  ServiceStatus,
  WaitingStatus,
} from "../../core/status/status.ts";
import type { ConnectionCount } from "../../observe/telemetry_source.ts";
import type { RecordedFact } from "../../observe/record.ts";
import type { BinaryList, StoredBinary } from "../../runtime/binaries/binaries.ts";
import type { ConfigSummary } from "../../runtime/configuration/config_summary.ts";
import type { SupervisorStatus } from "../../runtime/control.ts";
import type { UpgradeStatus } from "../../runtime/upgrade/upgrade_status.ts";
import type { History, UpgradeResponse } from "../client/client.ts";
import type { WaitStage } from "../routes/outcome.ts";
import type { SchemaName } from "./operations.ts";
import type { PastHandoff, PastRevision } from "../../runtime/journal/history.ts";
import type { ServiceDifference } from "../../runtime/rollback/revision.ts";
import { SYNC_STATES, type SyncStatus } from "../../core/desired/sync.ts";

/** A supervisor event as it appears in the API's event stream, with its log level and message. */
type StreamedEvent = RecordedFact & { readonly level: string; readonly message: string };

/** Requires exactly one schema for each field of T, optional if the field is. */
type Shape<T> = { readonly [K in keyof T]-?: Record<never, never> extends Pick<T, K> ? z.ZodOptional : z.ZodType };

const count = z.int().nonnegative();
const ms = z.number();
const historyRow = { id: count.describe("unique, and higher for a later entry"), at: z.iso.datetime() };
const refusal = z.looseObject({ name: z.string(), detail: z.string() });

const epoch = z.looseObject(
  {
    epoch: count,
    attempt: count,
    role: z.string(),
    pid: count.optional(),
    version: z.string().optional().describe("Envoy version; absent until LIVE"),
    bootstrapDigest: z.string(),
    binaryDigest: z.string(),
    admin: z.string(),
    ageMs: ms,
    liveForMs: ms.optional(),
  } satisfies Shape<EpochStatus>,
);

const waiting = z.looseObject(
  {
    sources: z.array(z.string()),
    forMs: ms,
    reason: z.enum(["handoff", "predecessor_drains", "admin_silent", "jitter"]).optional()
      .describe("what the restart is waiting for; absent if no epoch is serving yet"),
    startsInMs: ms.optional().describe("maximum time until the handoff starts"),
    handoff: count.optional().describe("the handoff in progress that must finish first"),
    epoch: count.optional().describe("the draining epoch that must exit first"),
    refusal: refusal.optional().describe("why the handoff will be refused unless the files change first"),
  } satisfies Shape<WaitingStatus>,
);
const waitsFor = waiting.optional().describe("what the accepted request is waiting for");

const service = z.looseObject(
  {
    phase: z.string(),
    step: z.string().optional(),
    ready: z.boolean(),
    note: z.string().optional().describe("why the service is not ready, or a warning if it is"),
    isAdminSilent: z.boolean().optional().describe("whether the serving Envoy's admin does not respond"),
    isStalled: z.boolean().optional().describe("whether the serving Envoy has left connections waiting for `watchdog`"),
    epochs: z.array(epoch),
    draining: z.array(z.looseObject(
      {
        epoch: count,
        pid: count.optional().describe("absent if another supervisor started the epoch"),
        drainingForMs: ms,
        endsInMs: ms.describe("the time until the epoch is terminated, even if it still has connections"),
        connections: count.optional().describe("absent if unknown"),
        busyConnections: count.optional().describe("the connections that are not idle HTTP connections"),
        memoryBytes: count.optional().describe("the heap memory that Envoy has allocated"),
        sharesUdp: z.boolean().optional().describe(
          "whether the epoch runs until its deadline even when empty, because its successor shares its UDP sockets",
        ),
        isAborted: z.boolean().optional().describe("whether it is a successor that failed its check"),
        isTerminating: z.boolean().optional().describe("whether the epoch is being terminated"),
      } satisfies Shape<DrainingStatus>,
    )).describe("the draining epochs, newest first, whichever supervisor started them"),
    nextHandoffCuts: z.string().optional().describe("the connections that a handoff would cut now, and the remedy"),
    hasAdminLayer: z.boolean().optional().describe("whether the serving Envoy accepts POST /runtime_modify"),
    hasUdpListeners: z.boolean().optional().describe("whether UDP listeners limit the service to one draining epoch"),
    probation: z.looseObject(
      {
        epoch: count,
        handoff: count.optional(),
        outcome: z.enum(["running", "passed", "failed", "unknown"]),
        endsInMs: ms.optional(),
        why: z.string().optional().describe("the reason for the outcome"),
        agoMs: ms.optional(),
        rollback: z.looseObject({ kind: z.enum(["pending", "done"]), epoch: count.optional() }).optional()
          .describe("the automatic rollback of a failed change, and the epoch that it has started"),
      } satisfies Shape<ProbationStatus>,
    ).optional().describe("the probation of the newest change"),
    loaded: z.looseObject({
      listeners: count,
      clusters: count.optional().describe("absent if a stats_matcher hides the number"),
      controlPlane: z.looseObject({ connected: z.boolean(), forMs: ms }).optional().describe(
        "state of the gRPC connection to the control plane",
      ),
      rejected: z.array(z.string()).describe(
        "xDS subscriptions whose last update was rejected, named as in Envoy's statistics",
      ),
    }).optional().describe("resources loaded by the serving epoch"),
    handoffs: count,
    refusals: count.describe("number of handoffs refused before an Envoy was started"),
    isDebouncing: z.boolean().optional().describe("whether a changed file is about to be applied"),
    waiting: waiting.optional(),
    sync: z.looseObject({ state: z.enum(SYNC_STATES), why: z.string().optional() } satisfies Shape<SyncStatus>)
      .optional()
      .describe("whether what should run does; absent while another supervisor decides that, as on standby"),
    refused: z.array(z.looseObject({
      refusal,
      bootstrapDigest: z.string().optional(),
      binaryDigest: z.string().optional(),
      mark: z.string().optional().describe(
        "identifies the fleet gate's approval of this bootstrap, if the approval had a mark",
      ),
      isAtStart: z.literal(true).optional().describe("another plan was started instead"),
      rolledBackFile: z.string().optional().describe(
        "the file or the settings that differ from what runs, after a rollback",
      ),
      retryInMs: ms.optional().describe("time until the next attempt"),
      agoMs: ms.optional(),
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
      .optional().describe("fields that differ between the running configuration and the file"),
    refused: z.looseObject({ name: z.string(), detail: z.string(), wallMs: ms }).optional()
      .describe("why the current content of the file was refused"),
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
          connections: count.optional().describe(
            "for a dry run, the open connections of the epoch that would be replaced or stopped",
          ),
          outcome: z.enum(["live", "drained", "probation"]).optional(),
        } satisfies Shape<ServiceOutcome & { readonly outcome?: WaitStage }>,
      ),
    ),
    digest: z.string().describe("digest and ETag of the resulting configuration"),
    persisted: z.boolean().describe("whether epochd.yaml matches the resulting configuration"),
  } satisfies Shape<Omit<ChangeDone, "kind">>,
);

const binary = z.looseObject({ sha256: z.string(), path: z.string(), version: z.string().optional() });
const difference = z.looseObject(
  {
    bootstrap: z.looseObject({
      from: z.string(),
      to: z.string(),
      diff: z.string().optional().describe("for a dry run, the unified diff"),
      whyNoDiff: z.string().optional(),
    }).optional(),
    binary: z.looseObject({ from: binary, to: binary }).optional(),
    slot: z.looseObject({ from: z.string().optional(), to: z.string().optional() }).optional(),
  } satisfies Shape<ServiceDifference>,
);

/** The schemas that operations refer to by name. */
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
    } satisfies Shape<StreamedEvent>,
  ),
  History: z.looseObject(
    {
      entries: z.array(z.union([
        z.looseObject(
          {
            kind: z.literal("handoff"),
            ...historyRow,
            service: z.string(),
            handoff: count.optional().describe("handoff number; absent for a takeover from another supervisor"),
            from: z.int(),
            to: count,
            slot: z.enum(["a", "b"]).optional().describe("the pod slot that took over or tried to"),
            source: z.string(),
            who: z.string().optional(),
            peer: z.string().optional().describe("the client's process, if the request came over the unix socket"),
            reason: z.string().optional().describe("the reason given by the requester"),
            outcome: z.enum(["in_progress", "done", "failed", "cut_short", "unknown"]),
            refusal: refusal.optional(),
            bootstrapDigest: z.string().optional(),
            binaryDigest: z.string().optional(),
            fromVersion: z.string().optional(),
            envoyVersion: z.string().optional(),
            preflightMs: ms.optional(),
            startMs: ms.optional(),
            liveMs: ms.optional(),
            drainMs: ms.optional(),
            isRolledBack: z.literal(true).optional().describe("a later rollback has undone it"),
            connectionsAtDrain: count.optional().describe("the predecessor's connections when its drain began"),
            connectionsAtEnd: count.optional().describe(
              "with `cutReason`, the connections that were cut; otherwise those in use at the last poll. Absent if unknown",
            ),
            cutReason: z.enum(["deadline", "limit", "memory", "request", "stop", "abort", "udp"]).optional()
              .describe("why the predecessor was terminated before it was empty"),
            requests: z.array(z.string()),
            pid: count.optional().describe("pid of the supervisor that wrote the entry"),
          } satisfies Shape<PastHandoff>,
        ),
        z.looseObject(
          {
            kind: z.literal("revision"),
            ...historyRow,
            who: z.string(),
            source: z.string(),
            why: z.string(),
            reason: z.string().optional().describe("the reason given by the requester"),
            state: z.enum(["running", "replaced", "rolled_back"]),
          } satisfies Shape<PastRevision>,
        ),
        z.looseObject(
          {
            kind: z.literal("refusal"),
            ...historyRow,
            who: z.string(),
            reason: z.string().optional(),
            source: z.string(),
            refusal,
          },
        ).describe("a refused configuration change"),
        z.looseObject({
          kind: z.literal("crash"),
          ...historyRow,
          service: z.string(),
          epoch: count,
          exit: z.looseObject({ signal: z.string().optional() }).describe("the exit code or signal"),
          action: z.string().optional().describe("what epochd did; absent for a draining epoch"),
        }),
        z.looseObject({ kind: z.literal("unknown"), ...historyRow, problem: z.string() })
          .describe("the journal could not be read, so earlier entries are missing"),
      ])),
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
  Restarted: z.looseObject({
    service: z.string(),
    request: z.string().optional().describe("request id; absent for a dry run"),
    outcome: z.enum(["planned", "accepted", "live", "drained", "probation"]),
    probation: z.enum(["passed", "unknown"]).optional().describe(
      "a failure is returned as the refusal probation_failed",
    ),
    why: z.string().optional().describe("the reason for the probation's outcome"),
    waiting: waitsFor,
    connections: count.optional().describe("open connections; absent if Envoy did not respond"),
    drainTimeMs: ms.optional(),
    from: count.optional(),
    to: count.optional(),
    tookMs: ms.optional(),
    cuts: z.string().optional().describe("the connections that the restart cuts, and the remedy"),
    drainedMs: ms.optional(),
  }),
  Terminating: z.looseObject({ service: z.string(), epoch: count }),
  Switched: z.looseObject({
    service: z.string(),
    outcome: z.enum(["unchanged", "accepted", "live", "drained", "probation"]),
    probation: z.enum(["passed", "unknown"]).optional(),
    why: z.string().optional(),
    digest: z.string().optional().describe("absent for the installed binary"),
    version: z.string().optional(),
    request: z.string().optional(),
    waiting: waitsFor,
    from: count.optional(),
    to: count.optional(),
    tookMs: ms.optional(),
    cuts: z.string().optional().describe("the connections that the restart cuts, and the remedy"),
    drainedMs: ms.optional(),
  }),
  Binaries: z.looseObject(
    {
      service: z.string(),
      directory: z.string(),
      installed: z.string().describe("the value of envoy_path"),
      isOverridden: z.boolean().describe("whether a push or a rollback puts another binary in place of that file"),
      probation: z.looseObject({ to: z.string().optional(), live: z.boolean() }).optional(),
      binaries: z.array(z.looseObject(
        {
          digest: z.string(),
          version: z.string().optional(),
          sizeBytes: count,
          atMs: ms,
          current: z.boolean(),
          running: z.boolean(),
          signed: z.boolean(),
        } satisfies Shape<StoredBinary>,
      )),
    } satisfies Shape<BinaryList & { readonly service: string }>,
  ),
  RolledBack: change.extend({
    revision: count.optional().describe("the restored revision; absent if `to` names a binary"),
    cancelled: z.array(z.string()).describe(
      "the services that keep their epoch, because the change had not served yet",
    ),
    differences: z.record(z.string(), difference).describe("the services that get a new epoch"),
  }),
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
        z.looseObject(
          {
            active: count,
            draining: count.optional(),
            runtimeOverrides: z.array(z.string()).optional(),
          } satisfies Shape<ConnectionCount>,
        ),
      ).optional()
        .describe(
          "with connections=true, each service's total connections and those of its draining epochs, and the keys set with /runtime_modify",
        ),
      executable: z.string().optional().describe("path of the supervisor's executable"),
      upgrade: z.looseObject(
        {
          phase: z.enum(["starting", "taken_over", "failed"]),
          executable: z.string(),
          version: z.string(),
          pid: count,
          services: z.record(z.string(), z.string()).optional().describe(
            "the phase of each service in the new supervisor",
          ),
          detail: z.string().optional().describe("why the upgrade failed"),
        } satisfies Shape<UpgradeStatus>,
      ).optional().describe("the most recent upgrade of epochd that this supervisor started"),
    } satisfies Shape<SupervisorStatus>,
  ),
  Upgrade: z.strictObject({
    // deno-lint-ignore no-control-regex
    executable: z.string().regex(/^\/[^\u0000]*$/)
      .describe("absolute path of the new epochd in the supervisor's file system"),
  }),
  Upgraded: z.looseObject(
    {
      executable: z.string(),
      version: z.string(),
      pid: count.optional().describe("pid of the new supervisor"),
    } satisfies Shape<UpgradeResponse>,
  ),
};
