import { type Refusal, refusal } from "../../core/model/refusal.ts";
import { readResources } from "../bootstrap/resource_files.ts";
import { findStaticListeners } from "../bootstrap/static_addresses.ts";
import { isSameSocketFile } from "../sockets/socket_files.ts";
import type { BootstrapSummary } from "./bootstrap.ts";

/**
 * Returns a refusal if a listener of the bootstrap or its LDS file names one of these sockets by another path. The
 * successor would replace the file, which is lost if it then fails.
 *
 * @param urls The serving epoch's unix sockets of which epochd has no copy. Envoy passes them on only by the same path.
 */
export function checkSocketPathsUnchanged(urls: readonly string[], next: BootstrapSummary): Refusal | undefined {
  if (urls.length === 0) return undefined;
  const listeners = next.namedFiles.filter(({ hasResources }) => hasResources)
    .flatMap(({ path }) => readResources(path, (text) => text.includes("pipe")));
  for (const { url } of [...next.listeners, ...findStaticListeners([{ static_resources: { listeners } }])]) {
    const old = urls.includes(url) ? undefined : urls.find((one) => isSameSocketFile(one, url));
    if (old === undefined) continue;
    const why = `${url} is the socket of the LDS listener on ${old}, which can be passed on only by that path`;
    return refusal("socket_not_inheritable", `${why}: keep it, or use \`epochd restart --cold\``);
  }
  return undefined;
}
