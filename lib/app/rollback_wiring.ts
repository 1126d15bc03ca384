/**
 * Connects the revision history and `epochd rollback` to the services.
 *
 * @module
 */

import { type Refusal, refusal } from "../core/model/refusal.ts";
import type { Telemetry } from "../observe/telemetry.ts";
import type { Configuration } from "../runtime/configuration/configuration.ts";
import type { RollbackServices } from "../runtime/rollback/ports.ts";
import type { RevisionBinary, ServiceRevision } from "../runtime/rollback/revision.ts";
import { RevisionHistory } from "../runtime/rollback/revision_history.ts";
import { Rollback } from "../runtime/rollback/rollback.ts";
import type { Services } from "./services.ts";
import type { Inputs } from "../core/model/inputs.ts";
import type { RequestedChange, RequestOptions } from "../core/model/desired.ts";
import { buildPreflightRequest } from "../core/desired/plans.ts";
import { listRevisions } from "../runtime/journal/journal.ts";

/** Starts to record revisions. */
export function connectRollback(
  runningServices: Services,
  configuration: Configuration,
  telemetry: Telemetry,
): { readonly revisions: RevisionHistory; readonly rollback: Rollback } {
  const { supervisor } = runningServices;
  const services = new ServiceRollbacks(runningServices);
  const revisions = new RevisionHistory({
    journal: runningServices.getJournal(),
    services,
    getSettings: () => configuration.running.written,
    findRequester: (source, requests) => telemetry.findRequester(source, requests),
  });
  supervisor.subscribe(revisions.observe);
  return { revisions, rollback: new Rollback({ configuration, history: revisions, services }) };
}

/** Finds the bootstrap and the binary of a revision. */
class ServiceRollbacks implements RollbackServices {
  constructor(private readonly services: Services) {}

  getService(name: string) {
    return this.services.findService(name)?.service;
  }

  request(name: string, request: RequestedChange & RequestOptions) {
    return this.services.request(name, request);
  }

  countActiveConnections(name: string) {
    return this.services.countActiveConnections(name);
  }

  async hashBinary(name: string, digest: string): Promise<string> {
    return await this.services.findService(name)?.adapters.contents.digests.toSha256(digest) ?? digest;
  }

  async readBootstrap(name: string, digest: string): Promise<Uint8Array | undefined> {
    return (await this.services.findService(name)?.adapters.contents.snapshots.find(digest))?.bytes;
  }

  async findBinaryByName(name: string, binaryName: string): Promise<RevisionBinary | Refusal> {
    const { adapters: { contents: { finder, store } }, config: { envoyPath } } = this.services.findService(name)!;
    if (binaryName === "installed") {
      const file = await finder.inspect(envoyPath);
      if (file.kind === "unusable") return refusal("binary_missing", file.problem);
      return { sha256: await this.hashBinary(name, file.digest), path: envoyPath };
    }
    const found = (await store?.list())?.filter(({ digest }) => digest.startsWith(binaryName)) ?? [];
    if (store === undefined || found.length !== 1) {
      const what = found.length === 0 ? "no stored binary has" : `${found.length} stored binaries have`;
      return refusal("stored_binary_unknown", `${what} a digest that starts with ${binaryName}`);
    }
    const [{ digest, version }] = found as [typeof found[number]];
    return { sha256: digest, path: store.getBinaryPath(digest), version };
  }

  async checkRollback(name: string, target: ServiceRevision, options: RequestOptions): Promise<Inputs | Refusal> {
    const { adapters: { contents: { digests, finder }, ports }, service } = this.services.findService(name)!;
    for (const { services } of listRevisions(await this.services.getJournal().read())) {
      const { sha256, path } = services[name]?.binary ?? {};
      if (sha256 === target.binary.sha256) finder.remember(await digests.fromSha256(sha256), sha256, path!);
    }
    const { bootstrap, flags, binary: { sha256 } } = target;
    const plan = { bootstrap, flags, binary: await digests.fromSha256(sha256) };
    const request = buildPreflightRequest(service.state, { plan, source: "rollback", ...options });
    const outcome = await ports.preflight.run(request, new AbortController().signal);
    return outcome.kind === "refused" ? outcome.refusal : plan;
  }
}
