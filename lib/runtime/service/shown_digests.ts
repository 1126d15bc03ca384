/**
 * Replaces internal digests of Envoy binaries in status and facts with their SHA-256, once that is known. The core's
 * state keeps the identifier that a binary had first.
 *
 * @module
 */

import type { Fact } from "../../core/model/fact.ts";
import type { ServiceStatus } from "../../core/status/status.ts";

type DigestMapper = ((digest: string) => string) | undefined;

/** Returns the status with every binary digest mapped through `show`. */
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

/** Returns the fact with its binary digest, if it has one, mapped through `show`. */
export function mapFactDigests(fact: Fact, show: DigestMapper): Fact {
  if (show === undefined) return fact;
  if ("binaryDigest" in fact && fact.binaryDigest !== undefined) {
    return { ...fact, binaryDigest: show(fact.binaryDigest) } as Fact;
  }
  if ("subject" in fact && fact.subject === "binary" && "digest" in fact) return { ...fact, digest: show(fact.digest) };
  return fact;
}
