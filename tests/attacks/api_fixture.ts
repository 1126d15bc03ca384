/**
 * Helpers for attack tests: start epochd with its API on TCP and send raw HTTP requests to it.
 *
 * @module
 */
import assert from "node:assert/strict";
import net from "node:net";
import { type Epochd, type EpochdOptions, runEpochd } from "../support/epochd.ts";
import { freePort } from "../support/ports.ts";
import type { Fixture } from "../integration/fixture.ts";
import { type Certificate, makeAuthority, makeCertificate } from "../support/certificates.ts";

export interface KeyedApi {
  readonly fixture: Fixture;
  readonly epochd: Epochd;
  readonly port: number;
  readonly keysFile: string;
  /** One API key for each role. */
  readonly keys: Readonly<Record<"read" | "operate" | "admin", string>>;
}

/** Starts epochd with a TCP API and one key per role. Resolves when the API is listening and has loaded the keys. */
export async function startWithApiKeys(fixture: Fixture, options: Partial<EpochdOptions> = {}): Promise<KeyedApi> {
  const port = freePort();
  const keysFile = fixture.directory.at("keys");
  const keys = { read: "", operate: "", admin: "" };
  for (const role of ["read", "operate", "admin"] as const) keys[role] = await createApiKey(keysFile, role, role);
  const { extraArguments = [], ...more } = options;
  const epochd = await fixture.start({
    extraArguments: ["--api-listen", `127.0.0.1:${port}`, "--api-keys-file", keysFile, ...extraArguments],
    ...more,
  });
  await epochd.waitForEvent("api_listening", ({ path }) => String(path).endsWith(`:${port}`));
  await epochd.waitForEvent("api_credentials_read");
  return { fixture, epochd, port, keysFile, keys };
}

export async function createApiKey(file: string, id: string, role: string): Promise<string> {
  const { code, stdout, stderr } = await runEpochd(["key", "create", id, "--role", role, "--file", file]);
  assert.equal(code, 0, stderr);
  return stdout.trim();
}

export type ApiAddress = { readonly port: number; readonly localAddress?: string } | { readonly path: string };

export interface RawResponse {
  /** HTTP status code, or 0 if the connection closed without a response. */
  readonly status: number;
  readonly head: string;
  readonly body: string;
}

/** Sends `text` verbatim on a new connection and reads the response until the connection closes. */
export function sendRawRequest(to: ApiAddress, text: string): Promise<RawResponse> {
  return new Promise((resolve) => {
    const socket = "path" in to ? net.connect(to.path) : net.connect({ host: "127.0.0.1", ...to });
    let got = "";
    const end = () => {
      const at = got.indexOf("\r\n\r\n");
      const head = at < 0 ? got : got.slice(0, at);
      resolve({
        status: Number(/^HTTP\/1\.1 (\d{3})/.exec(got)?.[1] ?? 0),
        head,
        body: at < 0 ? "" : got.slice(at + 4),
      });
      socket.destroy();
    };
    socket.on("connect", () => socket.write(text));
    socket.on("data", (chunk: Uint8Array) => got += new TextDecoder().decode(chunk));
    for (const event of ["end", "close", "error"]) socket.on(event, end);
  });
}

export interface RequestOptions {
  readonly key?: string;
  readonly host?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
}

export function formatRequest(
  line: string,
  { key, host = "localhost", headers = {}, body }: RequestOptions = {},
): string {
  const lines = Object.entries({
    host,
    ...(key === undefined ? {} : { authorization: `Bearer ${key}` }),
    ...(body === undefined ? {} : { "content-length": String(new TextEncoder().encode(body).length) }),
    ...headers,
  }).map(([name, value]) => `${name}: ${value}\r\n`);
  return `${line} HTTP/1.1\r\n${lines.join("")}\r\n${body ?? ""}`;
}

/** Sends one HTTP request on a new connection. `line` is the method and path, such as "GET /v1/status". */
export function sendRequest(to: ApiAddress, line: string, options: RequestOptions = {}): Promise<RawResponse> {
  return sendRawRequest(to, formatRequest(line, options));
}

export interface MtlsApi {
  readonly epochd: Epochd;
  readonly port: number;
  readonly caPath: string;
  readonly alice: Certificate;
  readonly serverCa: string;
}

/** Starts epochd with an API that requires client certificates. The certificate `alice` has the operate role. */
export async function startWithMtlsApi(fixture: Fixture): Promise<MtlsApi> {
  const dir = fixture.directory;
  const ca = makeAuthority(dir);
  const server = makeCertificate(dir, "server", { altNames: "DNS:localhost" });
  const alice = makeCertificate(dir, "alice");
  const caPath = dir.at("clients.crt");
  Deno.copyFileSync(ca.certPath, caPath);
  const port = freePort();
  const epochd = await fixture.start({
    // The substitute runtime has no mTLS.
    program: "source",
    extraArguments: [
      ...["--api-listen", `127.0.0.1:${port}`, "--api-tls-cert", server.certPath, "--api-tls-key", server.keyPath],
      ...["--api-client-ca", caPath, "--api-client-role", "operate:CN=alice"],
    ],
  });
  await epochd.waitForEvent("api_listening", ({ path }) => String(path).endsWith(`:${port}`));
  return { epochd, port, caPath, alice, serverCa: Deno.readTextFileSync(ca.certPath) };
}
