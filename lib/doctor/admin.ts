/**
 * `epochd doctor` checks of the serving Envoy's admin interface and of the xDS updates that it has rejected.
 *
 * @module
 */

import { dirname } from "node:path";
import {
  AdminSocketVerifier,
  isDirectorySafeFromOtherWriters,
  isSocketFile,
} from "../adapters/sockets/admin_socket_verifier.ts";
import { formatAddress } from "../base/address.ts";
import { type CheckedService, type CheckResult, fail, ok, type ServingEnvoy, unknown, warn } from "./check.ts";
import { DETECT_REJECTED_UPDATES } from "../adapters/stats/protections.ts";
import { findDisabledProtections } from "./hidden_stats.ts";

/**
 * Checks that the serving epoch responds on its admin address, and that no other user can take over its admin socket.
 */
export async function checkAdmin({ serving, root }: CheckedService): Promise<CheckResult> {
  if (serving === undefined) return unknown("no serving Envoy was found, so its admin cannot be checked");
  const { identity, epoch, admin, pid } = serving;
  const holder = await new AdminSocketVerifier({ procDir: `${root}/proc` }).checkOwner(admin, pid);
  if (holder.kind === "other") {
    return warn(
      `admin of epoch ${epoch}, ${formatAddress(admin)}: ${holder.detail}`,
      "see `epochd status`, and stop the other process that listens there; an epoch that has lost its admin keeps serving until epochd replaces it",
    );
  }
  if (identity === undefined) {
    return warn(
      `the admin of epoch ${epoch} does not respond`,
      "see `epochd status`; an epoch that has lost its admin keeps serving until epochd replaces it",
    );
  }
  if (identity.epoch !== epoch) {
    return warn(
      `the admin reports epoch ${identity.epoch}, but epoch ${epoch} is serving`,
      "run doctor again after the handoff has finished",
    );
  }
  const summary = `the admin reports epoch ${epoch}, ${identity.state}; ${describeSocketOwner(holder, serving)}`;
  if (admin.kind === "tcp" || !isSocketFile(admin)) {
    return ok(`${summary}; a unix socket in a directory of mode 0700 would keep other users from taking the address`);
  }
  const directory = dirname(admin.path);
  if (isDirectorySafeFromOtherWriters(directory)) return ok(summary);
  return warn(
    `${summary}; other users can modify ${directory}, which contains the admin socket`,
    `move the socket into a directory of mode 0700 owned by uid ${Deno.uid()}; otherwise another user can take its path and block the next epoch`,
  );
}

type AdminSocketOwner = Exclude<Awaited<ReturnType<AdminSocketVerifier["checkOwner"]>>, { kind: "other" }>;

function describeSocketOwner(holder: AdminSocketOwner, { pid }: ServingEnvoy): string {
  if (holder.kind === "unseen") {
    return `the owner of its socket cannot be determined (${holder.why}), so any response is trusted`;
  }
  return holder.by === "descriptor"
    ? `its socket belongs to process ${pid}`
    : `its socket belongs to Envoy's user, but the process is not visible`;
}

/** Checks whether the serving epoch rejected its latest xDS update, which a new epoch would reject too. */
export function checkRejectedXdsUpdates({ supervisor, config }: CheckedService): CheckResult {
  if (supervisor === undefined) return unknown("rejected xDS updates can be checked only on a running service");
  const { loaded } = supervisor;
  if (loaded === undefined) {
    return unknown("the supervisor has not read an epoch's xDS state yet; see `epochd status`");
  }
  if (loaded.rejected.length === 0 && loaded.controlPlane?.connected === false) {
    return warn("the serving epoch is disconnected from its control plane", "restore it; until then handoffs wait");
  }
  if (loaded.rejected.length === 0) {
    return findDisabledProtections(config)?.protections.includes(DETECT_REJECTED_UPDATES)
      ? unknown("no listener is rejected, but a stats matcher hides whether other xDS updates are")
      : ok("the serving epoch has no outstanding rejected xDS update");
  }
  return fail(
    `the serving epoch rejected the last update of ${
      loaded.rejected.join(", ")
    }: a new epoch would start without those resources`,
    "fix the configuration that the control plane sends (Envoy's log has the reason); until then handoffs are refused",
  );
}
