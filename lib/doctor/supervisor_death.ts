import { servingProblem, thisPlace } from "../native/launch/launcher.ts";
import { type CheckResult, fail, ok, unknown } from "./finding.ts";
import { type CheckedService, tryReadText } from "./check.ts";

/** Checks that Envoy would really outlive epochd if `--on-supervisor-death serve` is set. */
export function checkSupervisorDeath({ root, config, supervisor, serving, inPod }: CheckedService): CheckResult {
  if (config.onSupervisorDeath === "end") return ok("Envoy exits when epochd does (--on-supervisor-death end)");
  if (supervisor === undefined || serving === undefined) {
    const problem = servingProblem({ ...thisPlace(), inPod });
    if (problem !== undefined) return fail(problem, "meet this requirement, or use --on-supervisor-death end");
    return ok("Envoy will be started so that it outlives epochd (--on-supervisor-death serve)");
  }
  const parent = Number(/^PPid:\s+(\d+)/m.exec(tryReadText(`${root}/proc/${serving.pid}/status`) ?? "")?.[1] ?? NaN);
  if (Number.isNaN(parent)) return unknown("cannot determine the parent of the Envoy process");
  if (parent === supervisor.pid) {
    return fail(
      `epoch ${serving.epoch} is a child of epochd and exits with it`,
      "restart epochd: --on-supervisor-death serve applies only to epochs that were started with it",
    );
  }
  return ok(`epoch ${serving.epoch} is a child of process ${parent} and outlives epochd`);
}
