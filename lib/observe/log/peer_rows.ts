// Owns: level and text of the facts about other supervisors and their Envoys, one row a kind. Must not: write or filter.

import type { Fact } from "../../core/model/fact.ts";
import type { Rows } from "./row.ts";
import { showMs } from "../words.ts";

type Kind =
  | "handoff_lock_awaited"
  | "predecessor_sought"
  | "predecessor_found"
  | "settings_adopted"
  | "successor_attached"
  | "successor_awaited"
  | "successor_vanished"
  | "superseded"
  | "successor_left_alone"
  | "publish_failed"
  | "publish_back"
  | "peer_ended"
  | "peer_lost"
  | "peer_overdue"
  | "orphan_awaited"
  | "orphan_ending";

const supersededText = { wait: "waiting to be stopped", exit: "exiting", stand_by: "standing by" } as const;
const endingText = { not_live: "was not LIVE in time", stop: "is stopped with this supervisor" } as const;

export const peerRows: Pick<Rows<Fact>, Kind> = {
  handoff_lock_awaited: {
    level: "warn",
    fields: { waitedMs: "ms" },
    message: (fact) => `another supervisor holds handoff.lock, waited for ${showMs(fact.waitedMs)}`,
  },
  predecessor_sought: {
    level: "warn",
    fields: { slots: "list", boundMs: "ms", why: "text" },
    message: (fact) =>
      `an Envoy lives on this base id (slots ${fact.slots.join(", ")}), looking for up to ${
        showMs(fact.boundMs)
      } for its owner (${fact.why})`,
  },
  predecessor_found: {
    level: "info",
    fields: { epoch: "number", by: "text", pod: "text" },
    message: (fact) =>
      `joining epoch ${fact.epoch}${fact.pod === undefined ? "" : ` of ${fact.pod}`}, known by its ${fact.by}`,
  },
  settings_adopted: {
    level: "info",
    fields: { concurrency: "number", parentShutdownTimeMs: "ms", pod: "text" },
    message: (fact) =>
      `took over from ${fact.pod}: concurrency ${fact.concurrency}, parent shutdown time ${
        showMs(fact.parentShutdownTimeMs)
      }`,
  },
  successor_attached: {
    level: "info",
    fields: { epoch: "number", to: "number" },
    message: (fact) => `epoch ${fact.to} of another supervisor takes over from epoch ${fact.epoch}`,
  },
  successor_awaited: {
    level: "info",
    fields: { epoch: "number", boundMs: "ms" },
    message: (fact) =>
      `a successor of epoch ${fact.epoch} is being started, waiting for it for up to ${showMs(fact.boundMs)}`,
  },
  successor_vanished: {
    level: "error",
    fields: { epoch: "number", wasLive: "boolean" },
    message: (fact) =>
      `epoch ${fact.epoch} of another supervisor has vanished${fact.wasLive ? " after it was LIVE" : ""}`,
  },
  superseded: {
    level: "info",
    fields: { epoch: "number", successor: "number", policy: "text" },
    message: (fact) =>
      `epoch ${fact.epoch} was succeeded by epoch ${fact.successor} of another supervisor, ${
        supersededText[fact.policy]
      }`,
  },
  successor_left_alone: {
    level: "warn",
    fields: { epoch: "number", pod: "text" },
    message: (fact) =>
      `${fact.pod} has taken over from this pod and serves as epoch ${fact.epoch}: this one starts no Envoy while it does`,
  },
  publish_failed: {
    level: "error",
    fields: { problem: "text" },
    message: (fact) => `could not publish this epoch to other supervisors: ${fact.problem}`,
  },
  publish_back: {
    level: "info",
    fields: {},
    message: () => "this epoch is published to other supervisors again",
  },
  peer_ended: {
    level: "info",
    fields: { epoch: "number", drainedMs: "ms" },
    message: (fact) =>
      `epoch ${fact.epoch} of the other supervisor has ended after a drain of ${showMs(fact.drainedMs)}`,
  },
  peer_lost: {
    level: "error",
    fields: { epoch: "number", drainedMs: "ms" },
    message: (fact) =>
      `epoch ${fact.epoch} of the other supervisor ended ${
        showMs(fact.drainedMs)
      } into its drain, before its successor told it to`,
  },
  peer_overdue: {
    level: "error",
    fields: { epoch: "number", boundMs: "ms" },
    message: (fact) =>
      `epoch ${fact.epoch} of the other supervisor still lives after ${
        showMs(fact.boundMs)
      }, not waiting for it any longer`,
  },
  orphan_awaited: {
    level: "warn",
    fields: { epoch: "number", pid: "number", boundMs: "ms" },
    message: (fact) =>
      `epoch ${fact.epoch} (pid ${fact.pid}) of a supervisor that is gone initialises, waiting for it for up to ${
        showMs(fact.boundMs)
      }`,
  },
  orphan_ending: {
    level: "warn",
    fields: { epoch: "number", pid: "number", signal: "text", why: "text" },
    message: (fact) =>
      `sent ${fact.signal} to epoch ${fact.epoch} (pid ${fact.pid}), whose supervisor is gone: it ${
        endingText[fact.why]
      }`,
  },
};
