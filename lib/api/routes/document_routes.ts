import { digestOf } from "../../runtime/configuration/config_summary.ts";
import type { Handle } from "./context.ts";
import { withEtag } from "../operations/parameters.ts";

/**
 * Returns the handlers for the JSON Schema, the OpenAPI document and the reference page. Each is loaded on first use.
 */
export function documentHandlers(): Readonly<Record<string, Handle>> {
  return {
    schema: once("application/schema+json", async () => {
      const { configJsonSchema } = await import("../../config/fields/json_schema.ts");
      return `${JSON.stringify(configJsonSchema(), undefined, 2)}\n`;
    }),
    openapi: once("application/json", async () => {
      const { openApi } = await import("../operations/openapi.ts");
      return `${JSON.stringify(openApi(), undefined, 2)}\n`;
    }),
    reference: once("text/html; charset=utf-8", async () => {
      const { referencePage } = await import("../operations/reference.ts");
      return referencePage();
    }),
  };
}

/** Returns a handler that builds a document on the first request and caches it for the life of the process. */
function once(type: string, make: () => Promise<string>): Handle {
  let made: Promise<{ readonly text: string; readonly etag: string }> | undefined;
  return async ({ request }) => {
    made ??= make().then((text) => ({ text, etag: digestOf(text) }));
    const { text, etag } = await made;
    return withEtag(request, etag, new Response(text, { headers: headersOf(type) }));
  };
}

function headersOf(type: string): Record<string, string> {
  if (!type.startsWith("text/html")) return { "content-type": type };
  // The page needs only its inline style, so forbid scripts and external resources.
  return { "content-type": type, "content-security-policy": "default-src 'none'; style-src 'unsafe-inline'" };
}
