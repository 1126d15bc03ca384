/** Parses the arguments of a transcript's `peers` line into an observation of the other supervisors on the node. */

import type { Owner, PeerObservation, PodSlot } from "../../lib/core/model/peer_observation.ts";
import { parseTraffic } from "./traffic.ts";

export function parseObservation(args: readonly string[]): PeerObservation {
  const value = (name: string) => args.find((arg) => arg.startsWith(`${name}=`))?.slice(name.length + 1);
  const [beat, owner, answers, slots, relieved] = ["beat", "owner", "answers", "slots", "stands_in"].map(value);
  const relief = relieved === undefined ? {} : { standsInFor: parseInt(relieved), endsNow: relieved.endsWith(":now") };
  const overdue = args.includes("overdue") && { isPredecessorOverdue: true };
  const [epoch, ready] = owner?.split(":") ?? [];
  const [slot, word] = value("slot")?.split(":") ?? [];
  const before = word === "traffic" ? { traffic: parseTraffic(["0", "900", "0"]) } : {};
  const itsSlot = slot &&
    { slot: { name: slot as PodSlot, bootstrap: "b0.yaml", leaves: word === "leaves", ...before } };
  return {
    heartbeat: beat === undefined ? { kind: "none" } : { kind: "beat", epoch: Number(beat), ageMs: 400 },
    isOwnRecord: args.includes("mine"),
    ...(args.includes("succeeded") ? { hasSucceededUs: true } : {}),
    socketIndexes: slots === undefined ? [] : slots.split(",").map(Number),
    ...(owner === undefined ? {} : {
      owner: { ...OWNER, epoch: Number(epoch), ready: ready === "ready", ...relief, ...overdue, ...itsSlot },
      sameBoot: true,
    }),
    ...(answers === undefined
      ? {}
      : { identity: { epoch: Number(answers), state: "LIVE", hotRestartVersion: "11.104", concurrency: 2 } }),
    handoffUnderWay: args.includes("lock"),
    ...(args.includes("to_end") ? { isStopRequested: true } : {}),
    ...parseLaunches(value("unfinished"), value("orphans")),
  };
}

/** Parses the `unfinished=` and `orphans=` arguments. The Envoy of epoch N gets pid 2000 + N. */
function parseLaunches(unfinished: string | undefined, orphans: string | undefined): Pick<PeerObservation, "launches"> {
  if (unfinished === undefined && orphans === undefined) return {};
  const [epoch, ageMs, owned] = unfinished?.split(":") ?? [];
  const pidOf = (number: number) => 2_000 + number;
  return {
    launches: {
      ...(unfinished === undefined ? {} : {
        unfinished: {
          epoch: Number(epoch),
          pid: pidOf(Number(epoch)),
          ageMs: Number(ageMs),
          isOrphan: owned === undefined,
        },
      }),
      orphans: orphans?.split(",").filter((one) => one !== "").map((one) => ({
        epoch: Number(one),
        pid: pidOf(Number(one)),
      })) ?? [],
    },
  };
}

const OWNER: Owner = {
  epoch: 0,
  ready: true,
  admin: { kind: "tcp", host: "127.0.0.1", port: 9901 },
  baseId: 7,
  concurrency: 2,
  drainTimeMs: 30_000,
  parentShutdownTimeMs: 45_000,
  gracePeriodMs: 60_000,
  uid: 0,
  bootId: "boot",
  instance: "other",
  pod: "other-pod",
  version: "1",
  envoyVersion: "x/1.40.0/Clean/RELEASE/BoringSSL",
};
