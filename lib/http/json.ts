/** Serializes a value for an API response. Numbers in fields ending in `Ms` are rounded to a tenth of a millisecond. */
export function toJsonWithRoundedMs(value: unknown): string {
  return JSON.stringify(
    value,
    (key, field: unknown) => typeof field === "number" && key.endsWith("Ms") ? Math.round(field * 10) / 10 : field,
  );
}

/** Creates an `application/json` response. */
export function jsonResponse(value: unknown, status = 200): Response {
  return new Response(`${toJsonWithRoundedMs(value)}\n`, { status, headers: { "content-type": "application/json" } });
}
