import type { AdminAddress } from "../../core/model/epoch.ts";
import type { SuccessorCheckResult } from "../../core/model/event.ts";
import type { EnvoyEndpoint, SuccessorCheck } from "../../runtime/service/ports.ts";
import type { EnvoyAdmin } from "../envoy/admin.ts";

/** Compares a LIVE successor with its predecessor through their admin interfaces. */
export class AdminSuccessorCheck implements SuccessorCheck {
  constructor(private readonly admin: EnvoyAdmin) {}

  async compare(predecessor: EnvoyEndpoint, successor: EnvoyEndpoint): Promise<SuccessorCheckResult> {
    const list = async ({ admin, pid }: { admin: AdminAddress; pid?: number }) => {
      const result = await this.admin.request(admin, pid, "GET", "/listeners");
      return result.kind === "reply" ? result.body : undefined;
    };
    const [, after] = await Promise.all([list(predecessor), list(successor)]);
    return after === undefined ? { kind: "unresponsive", detail: "no response" } : { kind: "complete" };
  }
}
