import { digestJson } from "../../runtime/configuration/config_summary.ts";
import type { RouteHandler } from "./context.ts";
import { addEtagOrRespondNotModified } from "../operations/parameters.ts";

/**
 * Returns the handlers for the JSON Schema, the OpenAPI document and the reference page. Each is loaded on first use.
 */
export function documentHandlers(): Readonly<Record<string, RouteHandler>> {
  return {
    schema: cachedDocumentHandler("application/schema+json", async () => {
      const { configJsonSchema } = await import("../../config/fields/json_schema.ts");
      return `${JSON.stringify(configJsonSchema(), undefined, 2)}\n`;
    }),
    openapi: cachedDocumentHandler("application/json", async () => {
      const { buildOpenApi } = await import("../operations/openapi.ts");
      return `${JSON.stringify(buildOpenApi(), undefined, 2)}\n`;
    }),
    reference: cachedDocumentHandler("text/html; charset=utf-8", async () => {
      const { renderReferencePage } = await import("../operations/reference.ts");
      return renderReferencePage();
    }),
  };
}

/** Returns a handler that builds a document on the first request and caches it for the life of the process. */
function cachedDocumentHandler(type: string, make: () => Promise<string>): RouteHandler {
  let cached: Promise<{ readonly text: string; readonly etag: string }> | undefined;
  return async ({ request }) => {
    cached ??= make().then((text) => ({ text, etag: digestJson(text) }));
    const { text, etag } = await cached;
    return addEtagOrRespondNotModified(request, etag, new Response(text, { headers: documentHeaders(type) }));
  };
}

function documentHeaders(type: string): Record<string, string> {
  if (!type.startsWith("text/html")) return { "content-type": type };
  // The page needs only its inline style, so forbid scripts and external resources.
  return { "content-type": type, "content-security-policy": "default-src 'none'; style-src 'unsafe-inline'" };
}
