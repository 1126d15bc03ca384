// Owns: whether the serving epoch's admin answers, and whether another user could answer in its place; which updates of its control plane that
// epoch has rejected. Must not: ask it.

import { dirname } from "node:path";
import { AdminHolder, isPrivate } from "../adapters/sockets/admin_holder.ts";
import { addressText } from "../base/address.ts";
import type { CheckedService, Serving } from "./checked_service.ts";
import { fail, type Found, ok, unknown, warn } from "./finding.ts";

export async function checkAdmin({ serving, root }: CheckedService): Promise<Found> {
  if (serving === undefined) return unknown("no serving Envoy is known that could be asked");
  const { identity, epoch, admin, pid } = serving;
  const holder = await new AdminHolder({ procDir: `${root}/proc` }).look(admin, pid);
  if (holder.kind === "other") {
    return warn(
      `admin of epoch ${epoch}, ${addressText(admin)}: ${holder.detail}`,
      "see `epochd status`: an epoch without admin serves, and is replaced; end what else listens there",
    );
  }
  if (identity === undefined) {
    return warn(
      `admin of epoch ${epoch} does not answer here`,
      "see `epochd status`: an epoch without admin serves, and is replaced",
    );
  }
  if (identity.epoch !== epoch) {
    return warn(
      `admin answers as epoch ${identity.epoch}, epoch ${epoch} serves`,
      "look again when the handoff is over",
    );
  }
  const said = `admin answers as epoch ${epoch}, ${identity.state}; ${proven(holder, serving)}`;
  if (admin.kind === "tcp") {
    return ok(`${said}; on a unix socket in a directory of mode 0700 no other user could take its address`);
  }
  const directory = dirname(admin.path);
  if (isPrivate(directory)) return ok(said);
  return warn(
    `${said}; other users may change ${directory}, where its socket is`,
    `move it into a directory of mode 0700 of uid ${Deno.uid()}: who takes its path keeps the next epoch from it`,
  );
}

type Proven = Exclude<Awaited<ReturnType<AdminHolder["look"]>>, { kind: "other" }>;

function proven(holder: Proven, { pid }: Serving): string {
  if (holder.kind === "unseen") return `whose socket that is can't be seen (${holder.why}), so any answer is taken`;
  return holder.by === "descriptor"
    ? `its socket is a descriptor of process ${pid}`
    : `its socket is of Envoy's user, whose process can't be seen`;
}

export function checkUpdates({ supervisor }: CheckedService): Found {
  const loaded = supervisor?.loaded;
  if (loaded === undefined) return unknown("no supervisor runs that could say which updates its epoch has rejected");
  if (loaded.rejected.length === 0) return ok("the serving epoch has rejected no update that it still lacks");
  return fail(
    `the serving epoch rejected the last update of ${
      loaded.rejected.join(", ")
    }: a new one can't have what it serves with`,
    "correct what the control plane sends, Envoy's log has the reason; until then handoffs are refused",
  );
}
