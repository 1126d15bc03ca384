/**
 * `epochd doctor` checks of the serving Envoy's admin interface and of the xDS updates that it has rejected.
 *
 * @module
 */

import { dirname } from "node:path";
import { currentTrustContext, findUntrustedComponent } from "../adapters/files/trusted_path.ts";
import { formatAddress } from "../base/address.ts";
import { type CheckedService, type CheckResult, fail, ok, unknown, warn } from "./check.ts";
import { DETECT_REJECTED_UPDATES } from "../adapters/stats/protections.ts";
import { findDisabledProtections } from "./hidden_stats.ts";

/** Checks that the admin address leads to the serving epoch, and that no other user can replace its socket file. */
export function checkAdmin({ serving }: CheckedService): CheckResult {
  if (serving === undefined) return unknown("no serving Envoy was found, so its admin cannot be checked");
  const { identity, epoch, admin, epochAtAdmin } = serving;
  const address = formatAddress(admin);
  if (identity === undefined) {
    return warn(`the admin of epoch ${epoch} does not respond`, "see `epochd status` and Envoy's log");
  }
  if (epochAtAdmin === undefined) {
    return warn(
      `epoch ${epoch} responds on its private admin socket, but not on ${address}`,
      "look for relay_failed in epochd's log; if the socket file was removed, `epochd restart` creates it again",
    );
  }
  if (epochAtAdmin !== "blocked" && epochAtAdmin !== epoch) {
    return warn(
      `${address} leads to epoch ${epochAtAdmin}, but epoch ${epoch} is serving`,
      "run doctor again after the handoff has finished, and stop any other Envoy that listens there",
    );
  }
  const route = epochAtAdmin === "blocked" ? "responds, but blocks /server_info" : "leads to it";
  const summary = `the admin reports epoch ${epoch}, ${identity.state}; ${address} ${route}`;
  const directory = admin.kind === "unix" && !admin.path.startsWith("@") ? dirname(admin.path) : undefined;
  if (directory === undefined || findUntrustedComponent(directory, currentTrustContext()) === undefined) {
    return ok(summary);
  }
  return warn(
    `${summary}; other users can modify ${directory}, which contains the admin socket`,
    `move the socket into a directory of mode 0700 owned by uid ${Deno.uid()}; otherwise another user can replace it`,
  );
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
