import type { JsonObject } from "../../base/proto_json.ts";
import type { EnvoyEndpoint } from "../../runtime/service/ports.ts";
import type { EnvoyAdmin } from "../envoy/admin.ts";
import { BLOCKED_STATUS } from "../envoy/restricted_admin.ts";
import { parseConfigDump } from "../xds/config_dump.ts";

/** The timeout of the first request, which is cheap and shows whether the Envoy hangs. */
const FIRST_TIMEOUT_MS = 2_000;
/** The timeout of later requests. They can take seconds, and epochd cannot see whether a peer's Envoy is busy. */
const TIMEOUT_MS = 10_000;
/** /clusters has about 1 kB for each host. */
const MAX_BYTES = 64 * 2 ** 20;

/** Sends the requests of one successor check to one Envoy, and remembers the first failure. */
export class AdminReader {
  /** Why a response is missing. */
  problem: string | undefined;
  /** Whether the Envoy has failed to respond at all. It then gets no further requests. */
  isSilent = false;
  #timeoutMs = FIRST_TIMEOUT_MS;

  constructor(private readonly admin: Pick<EnvoyAdmin, "request">, private readonly envoy: EnvoyEndpoint) {}

  async #fetchText(target: string): Promise<string | undefined> {
    if (this.isSilent) return undefined;
    const limits = { timeoutMs: this.#timeoutMs, maxBytes: MAX_BYTES };
    const result = await this.admin.request(this.envoy.admin, this.envoy.pid, "GET", target, limits);
    this.#timeoutMs = TIMEOUT_MS;
    if (result.kind === "none") {
      this.isSilent ||= result.why !== "garbage";
      this.problem ??= result.detail;
      return undefined;
    }
    if (result.status === 200) return result.body;
    // Envoy has a section for routes, scopes or filters only once something has used one (1.38 to 1.40).
    if (/not found in config dump|could not be successfully applied to any configs/.test(result.body)) return "{}";
    this.problem ??= result.status === BLOCKED_STATUS
      ? `admin.allow_paths blocks ${target.split("?")[0]}`
      : `GET ${target} returned status ${result.status}`;
    return undefined;
  }

  /** Returns the entries of /config_dump with this query string, or undefined if the request failed. */
  async fetchDump(query: string): Promise<readonly JsonObject[] | undefined> {
    return await this.fetchParsed(`/config_dump?${query}`, parseConfigDump);
  }

  /** Returns the parsed response, or undefined if the request failed or `parse` returns undefined. */
  async fetchParsed<T>(target: string, parse: (body: string) => T | undefined): Promise<T | undefined> {
    const body = await this.#fetchText(target);
    if (body === undefined) return undefined;
    const parsed = parse(body);
    if (parsed === undefined) this.problem ??= `GET ${target} returned an invalid response`;
    return parsed;
  }
}
