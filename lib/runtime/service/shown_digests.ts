// Owns: which digests of executables stand in what is told of a service, put into the form that others know. Must not: change anything
// else of it, or touch the state: there a content keeps the name that it had first.

import type { Fact } from "../../core/model/fact.ts";
import type { ServiceStatus } from "../../core/status/status.ts";

type Show = ((digest: string) => string) | undefined;

export function withDigests(status: ServiceStatus, show: Show): ServiceStatus {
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

export function factWithDigests(fact: Fact, show: Show): Fact {
  if (show === undefined) return fact;
  if ("binaryDigest" in fact && fact.binaryDigest !== undefined) {
    return { ...fact, binaryDigest: show(fact.binaryDigest) } as Fact;
  }
  if ("subject" in fact && fact.subject === "binary" && "digest" in fact) return { ...fact, digest: show(fact.digest) };
  return fact;
}
