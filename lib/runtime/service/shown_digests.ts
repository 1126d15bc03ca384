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
export function mapStatusDigests(status: ServiceStatus, show: DigestMapper): ServiceStatus {
  if (show === undefined) return status;
  return {
    ...status,
    epochs: status.epochs.map((epoch) => ({ ...epoch, binaryDigest: show(epoch.binaryDigest) })),
    refused: status.refused.map((entry) =>
      entry.binaryDigest === undefined ? entry : { ...entry, binaryDigest: show(entry.binaryDigest) }
    ),
    watch: status.watch.map((watch) => watch.subject === "binary" ? { ...watch, content: show(watch.content) } : watch),
  };
}

/** Returns the fact with its binary digest, if it has one, mapped through `toDisplayDigest`. */
export function mapFactDigests(fact: Fact, show: DigestMapper): Fact {
  if (show === undefined) return fact;
  if ("binaryDigest" in fact && fact.binaryDigest !== undefined) {
    return { ...fact, binaryDigest: show(fact.binaryDigest) } as Fact;
  }
  if ("subject" in fact && fact.subject === "binary" && "digest" in fact) return { ...fact, digest: show(fact.digest) };
  return fact;
}
