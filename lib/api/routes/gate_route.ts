import { jsonResponse } from "../../http/json.ts";
import { problemResponse } from "../../http/problem_json.ts";
import type { Fact } from "../../core/model/fact.ts";
import type { Control } from "../../runtime/control.ts";
import type { ApiContext, RouteHandler, ValidatedRequest } from "./context.ts";
import { unknownServiceResponse } from "./service_routes.ts";

/** The timeout for releasing the fleet lock. Long enough for two requests to a slow fleet gate (the lock server). */
const RELEASE_TIMEOUT_MS = 12_000;

/** Returns the handler with which an operator releases this node's fleet lock. */
export function gateHandlers(context: ApiContext): Readonly<Record<string, RouteHandler>> {
  return { releaseFleetLock: (call) => releaseFleetLock(context, call) };
}

async function releaseFleetLock(
  { control }: ApiContext,
  { name: service, clientDisconnected }: ValidatedRequest,
): Promise<Response> {
  const { services } = control.status();
  if (!Object.hasOwn(services, service)) return unknownServiceResponse(service, Object.keys(services));
  if (services[service]!.gate === undefined) {
    const detail = `service ${service} has no fleet gate; set one with --gate-url or --gate-approved`;
    return problemResponse({ status: 409, name: "no_gate", detail, service });
  }
  const pendingResult = waitForFleetLockRelease(control, service, clientDisconnected);
  control.releaseFleetLock(service);
  const fact = await pendingResult;
  if (fact?.kind === "fleet_lock_released") return jsonResponse({ service, outcome: "released" });
  if (fact?.kind === "gate_unreachable") {
    const detail = `cannot release the fleet lock: ${fact.problem}; epochd keeps retrying`;
    return problemResponse({ status: 503, name: "gate_unreachable", detail, service });
  }
  const detail = "the fleet gate has not responded yet; epochd keeps retrying";
  return problemResponse({ status: 504, name: "wait_timeout", detail, service });
}

/**
 * Resolves to the event that reports whether the fleet lock was released, or to undefined on timeout or disconnect.
 * Call it before releasing the lock.
 */
function waitForFleetLockRelease(
  control: Control,
  service: string,
  clientDisconnected: AbortSignal,
): Promise<Fact | undefined> {
  return new Promise((resolve) => {
    const settle = (fact: Fact | undefined) => {
      clearTimeout(timer);
      clientDisconnected.removeEventListener("abort", giveUp);
      unsubscribe();
      resolve(fact);
    };
    const giveUp = () => settle(undefined);
    const timer = setTimeout(giveUp, RELEASE_TIMEOUT_MS);
    clientDisconnected.addEventListener("abort", giveUp);
    const unsubscribe = control.subscribe(({ service: of, fact }) => {
      if (of === service && (fact.kind === "fleet_lock_released" || fact.kind === "gate_unreachable")) settle(fact);
    });
  });
}
