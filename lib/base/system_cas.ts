import { accessSync, constants } from "node:fs";

/**
 * Makes every TLS client of this process trust the machine's certificate authorities, or those in `SSL_CERT_FILE`. By
 * default Deno trusts only its built-in copy of Mozilla's. Call this before the first request, which is when Deno reads
 * DENO_TLS_CA_STORE.
 */
export function trustSystemCas(): void {
  if (Deno.env.get("DENO_TLS_CA_STORE")) return;
  const bundle = Deno.env.get("SSL_CERT_FILE");
  // With an unreadable bundle Deno fails every request, including those over plain HTTP (2.6.10).
  Deno.env.set("DENO_TLS_CA_STORE", bundle === undefined || isReadableFile(bundle) ? "system,mozilla" : "mozilla");
}

function isReadableFile(path: string): boolean {
  try {
    accessSync(path, constants.R_OK);
    return Deno.statSync(path).isFile;
  } catch {
    return false;
  }
}
