import { sha256 } from "../../base/content.ts";
import { style } from "./style.ts";

export interface Page {
  readonly html: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly etag: string;
}

export interface Content {
  readonly title: string;
  /** The HTML inside `<body>`, without the script. */
  readonly body: string;
  readonly script: string;
}

const icon =
  "data:image/svg+xml,%3Csvg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 16 16'%3E%3Crect x='1' y='2' width='10' height='5' rx='1' fill='%23e0a11b'/%3E%3Crect x='5' y='9' width='10' height='5' rx='1' fill='%232c9c6a'/%3E%3C/svg%3E";

/** Builds a self-contained HTML page with its ETag and security headers. */
export async function buildPage({ title, body, script }: Content): Promise<Page> {
  const html = `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>${title}</title>
<link rel="icon" href="${icon}">
<style>${style}</style>
</head>
<body>
${body}
<script>${script}</script>
</body>
</html>
`;
  const [scriptHash, styleHash] = await Promise.all([sha256Base64(script), sha256Base64(style)]);
  // Allow only this page's own inline script and style, and requests only to this server.
  const policy = [
    "default-src 'none'",
    `script-src 'sha256-${scriptHash}'`,
    `style-src 'sha256-${styleHash}'`,
    "connect-src 'self'",
    "img-src data:",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
  ].join("; ");
  return {
    html,
    etag: sha256(html).slice(0, 32),
    headers: {
      "content-type": "text/html; charset=utf-8",
      "content-security-policy": policy,
      "x-content-type-options": "nosniff",
      "referrer-policy": "no-referrer",
      "cross-origin-opener-policy": "same-origin",
    },
  };
}

async function sha256Base64(text: string): Promise<string> {
  const digest = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(text));
  return btoa(String.fromCharCode(...new Uint8Array(digest)));
}
