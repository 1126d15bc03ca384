/**
 * Rejects requests that a browser sends on behalf of another site. With `ssh -L`, the unauthenticated unix socket
 * becomes a port on the operator's machine, to which any open web page could post.
 *
 * @module
 */

import type { HttpProblem } from "../../http/problem_json.ts";

/** Host names that another site cannot have. `epochd` is what the command line and the curl examples send. */
const localNames: ReadonlySet<string> = new Set(["localhost", "epochd"]);

/**
 * Guards a listener without TLS against DNS rebinding, where an attacker's host name resolves to this machine and only
 * the Host header reveals it. Returns a 403 problem unless Host is an IP address, a local name or `listenHost`.
 */
export function checkHostHeader({ headers }: Request, listenHost?: string): HttpProblem | undefined {
  const host = headers.get("host");
  // An HTTP/1.0 client. Browsers always send a Host header.
  if (host === null) return undefined;
  const name = host.toLowerCase().replace(/:\d{1,5}$/, "");
  const isAddress = /^(\[[0-9a-f:.]+\]|\d{1,3}(\.\d{1,3}){3})$/.test(name);
  if (isAddress || localNames.has(name) || name === listenHost?.toLowerCase()) return undefined;
  const detail = `Host header ${host} is not allowed: expected localhost or an IP address`;
  return { status: 403, name: "host_not_allowed", detail };
}

/**
 * Returns a 403 problem if the Sec-Fetch-Site or Origin header shows that a browser sent the request for another site.
 */
export function checkSameOrigin({ headers, method }: Request): HttpProblem | undefined {
  const site = headers.get("sec-fetch-site");
  const origin = headers.get("origin");
  if (site === null && origin === null) return undefined;
  const host = (headers.get("host") ?? "").toLowerCase();
  const forbid = (detail: string): HttpProblem => ({ status: 403, name: "cross_origin_request", detail });
  // Allow following a link from another site, such as a runbook. The page's own data requests are checked separately.
  const isNavigation = method === "GET" && headers.get("sec-fetch-mode") === "navigate" &&
    headers.get("sec-fetch-dest") === "document";
  if (site !== null && site !== "same-origin" && site !== "none" && !isNavigation) {
    return forbid(`cross-site browser requests are not allowed (sec-fetch-site ${site})`);
  }
  if (origin !== null && origin.toLowerCase().replace(/^https?:\/\//, "") !== host) {
    return forbid(`cross-origin browser requests are not allowed (origin ${origin})`);
  }
  return undefined;
}
