import type { ApiContext, RouteHandler, ValidatedRequest } from "./context.ts";
import { jsonResponse } from "../../http/json.ts";
import { badRequest } from "../operations/parameters.ts";
import { problemResponse } from "../../http/problem_json.ts";

/** Returns the handler that starts an upgrade of epochd. */
export function upgradeHandlers(context: ApiContext): Readonly<Record<string, RouteHandler>> {
  return { upgrade: (call) => handleUpgrade(context, call) };
}

async function handleUpgrade({ upgrade }: ApiContext, { body, query, identity }: ValidatedRequest): Promise<Response> {
  const { executable, ...others } = body as Readonly<Record<string, unknown>>;
  if (typeof executable !== "string" || Object.keys(others).length > 0) {
    return badRequest('invalid body: expected {"executable": FILE}');
  }
  if (!executable.startsWith("/") || executable.includes("\0")) {
    return badRequest(`executable ${JSON.stringify(executable)}: expected an absolute path`);
  }
  if (upgrade === undefined) {
    return problemResponse({ status: 409, name: "not_upgradable", detail: "this supervisor cannot be upgraded" });
  }
  const outcome = await upgrade.begin(executable, identity.who, query.dry_run === "true");
  if (outcome.kind === "refused") {
    const { name, detail } = outcome.refusal;
    return problemResponse({ status: 409, name, detail, refusal: name });
  }
  const { kind, ...values } = outcome;
  return jsonResponse(values, kind === "started" ? 202 : 200);
}
