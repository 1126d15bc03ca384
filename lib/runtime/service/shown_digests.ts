/**
 * Replaces the internal ids of Envoy binaries with their SHA-256 in the status and in log events, once the hash has
 * been computed. The state machine keeps using the id that a binary had first.
 *
 * @module
 */

import type { Fact } from "../../core/model/fact.ts";
import type { ServiceStatus } from "../../core/status/status.ts";

type DigestMapper = ((digest: string) => string) | undefined;

/** Returns the status with every binary digest mapped through `toDisplayDigest`. */
export function replaceBinaryIdsInStatus(status: ServiceStatus, toDisplayDigest: DigestMapper): ServiceStatus {
  if (toDisplayDigest === undefined) return status;
  return {
    ...status,
    epochs: status.epochs.map((epoch) => ({ ...epoch, binaryDigest: toDisplayDigest(epoch.binaryDigest) })),
    refused: status.refused.map((entry) =>
      entry.binaryDigest === undefined ? entry : { ...entry, binaryDigest: toDisplayDigest(entry.binaryDigest) }
    ),
    watch: status.watch.map((watch) =>
      watch.subject === "binary" ? { ...watch, content: toDisplayDigest(watch.content) } : watch
    ),
  };
}

/** Returns the fact with its binary digest, if it has one, mapped through `toDisplayDigest`. */
export function replaceBinaryIdInFact(fact: Fact, toDisplayDigest: DigestMapper): Fact {
  if (toDisplayDigest === undefined) return fact;
  if ("binaryDigest" in fact && fact.binaryDigest !== undefined) {
    return { ...fact, binaryDigest: toDisplayDigest(fact.binaryDigest) } as Fact;
  }
  if ("subject" in fact && fact.subject === "binary" && "digest" in fact) {
    return { ...fact, digest: toDisplayDigest(fact.digest) };
  }
  return fact;
}
