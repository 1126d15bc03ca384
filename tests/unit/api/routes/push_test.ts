/**
 * Tests binary uploads over a real socket, including streamed and interrupted bodies.
 *
 * @module
 */
import assert from "node:assert/strict";
import { startTestApi, type TestApiServer } from "../support/test_server.ts";
import { until } from "../../../support/until.ts";

const digest = "ab".repeat(32);
const path = "/v1/services/envoy/binary";

const parseJsonBody = (response: string) => JSON.parse(response.slice(response.indexOf("\r\n\r\n") + 4));
const parseStatusCode = (response: string) => Number(/^HTTP\/1\.1 (\d+)/.exec(response)?.[1]);

/**
 * Sends a raw request while reading the response, and disconnects once the response is complete, as real clients do.
 */
async function sendRaw(socket: string, request: string): Promise<string> {
  const connection = await Deno.connect({ transport: "unix", path: socket });
  const bytes = new TextEncoder().encode(request);
  const write = async () => {
    for (let done = 0; done < bytes.length;) done += await connection.write(bytes.subarray(done));
  };
  const written = write().catch(() => {});
  let response = "";
  const buffer = new Uint8Array(65_536);
  const isComplete = () => {
    const head = response.lastIndexOf("\r\n\r\n");
    const length = /content-length: (\d+)/.exec(response)?.[1];
    return length !== undefined && response.length >= head + 4 + Number(length);
  };
  while (!isComplete()) {
    const count = await connection.read(buffer).catch(() => null);
    if (count === null) break;
    response += new TextDecoder().decode(buffer.subarray(0, count));
  }
  connection.close();
  await written;
  return response;
}

function formatPutRequest(query: string, head: readonly string[], body: string, version = "1.1"): string {
  return [`PUT ${path}${query} HTTP/${version}`, "host: localhost", ...head, "", body].join("\r\n");
}

function getUploadedText({ binaries }: TestApiServer, uploadIndex = -1): string {
  return new TextDecoder().decode(binaries.pushed.at(uploadIndex)?.bytes);
}

Deno.test("push: an upload may exceed the normal body limit and is passed on with its size, digest and signature", async () => {
  await using api = await startTestApi({ bodyBytes: 100 });
  const content = "x".repeat(1_000_000);
  const signature = btoa("untrusted comment: hello\n");
  const response = await sendRaw(
    api.path,
    formatPutRequest(
      `?sha256=${digest}`,
      [`content-length: ${content.length}`, `epochd-signature: ${signature}`],
      content,
    ),
  );
  assert.equal(parseStatusCode(response), 202, response);
  assert.deepEqual(parseJsonBody(response), {
    service: "envoy",
    digest,
    version: "1.40.0",
    request: "r1",
    outcome: "accepted",
  });
  assert.equal(getUploadedText(api), content);
  const { upload } = api.binaries.pushed[0]!;
  assert.deepEqual([upload.sizeBytes, upload.sha256, upload.signature], [
    content.length,
    digest,
    "untrusted comment: hello\n",
  ]);
});

Deno.test("push: a chunked body with extensions and a trailer is decoded", async () => {
  await using api = await startTestApi();
  const response = await sendRaw(
    api.path,
    formatPutRequest(
      "",
      ["transfer-encoding: chunked"],
      "5\r\nhello\r\n1;a=b\r\n,\r\n6\r\n world\r\n0\r\nX-Sum: 1\r\n\r\n",
    ),
  );
  assert.equal(parseStatusCode(response), 202, response);
  assert.equal(getUploadedText(api), "hello, world");
  assert.equal(api.binaries.pushed[0]!.upload.sizeBytes, undefined);
});

Deno.test("push: a malformed chunk fails the upload with an error", async () => {
  await using api = await startTestApi();
  const broken = [
    "hello\r\n",
    "5\r\nhello!\r\n0\r\n\r\n",
    "fffffffff\r\nhello\r\n",
    "-1\r\nhello\r\n",
    `${"a".repeat(5_000)}\r\n`,
    `0\r\n${"a: b\r\n".repeat(100)}\r\n`,
  ];
  for (const [at, body] of broken.entries()) {
    await sendRaw(api.path, formatPutRequest("", ["transfer-encoding: chunked"], body));
    await until("the upload is recorded", () => api.binaries.pushed.length === at + 1);
    assert.match(String(api.binaries.pushed[at]!.uploadError), /chunk|connection ended/, body.slice(0, 20));
  }
});

Deno.test("push: the upload fails if the client disconnects in the middle of the body", async () => {
  await using api = await startTestApi();
  const connection = await Deno.connect({ transport: "unix", path: api.path });
  await connection.write(new TextEncoder().encode(formatPutRequest("", ["content-length: 1000"], "hello")));
  connection.close();
  await until("the upload is recorded", () => api.binaries.pushed.length === 1);
  assert.match(String(api.binaries.pushed[0]!.uploadError), /ended in the middle of the body/);
  assert.equal(getUploadedText(api), "hello");
});

Deno.test("push: the upload times out if the client stalls in the middle of the body", async () => {
  await using api = await startTestApi({ stallMs: 100 });
  await sendRaw(api.path, formatPutRequest("", ["content-length: 1000"], "hello"));
  await until("the upload is recorded", () => api.binaries.pushed.length === 1);
  assert.match(String(api.binaries.pushed[0]!.uploadError), /timed out after 100 ms/);
});

Deno.test("push: 100 Continue is sent only if the server is going to read the body", async () => {
  await using api = await startTestApi();
  const head = ["content-length: 5", "expect: 100-continue"];
  const wanted = await sendRaw(api.path, formatPutRequest("", head, "hello"));
  assert.match(wanted, /^HTTP\/1\.1 100 Continue\r\n\r\nHTTP\/1\.1 202 /);
  api.binaries.skipsBody = true;
  api.binaries.result = { kind: "unchanged", digest };
  const connection = await Deno.connect({ transport: "unix", path: api.path });
  await connection.write(new TextEncoder().encode(formatPutRequest(`?sha256=${digest}`, head, "")));
  await connection.closeWrite();
  const response = await new Response(connection.readable).text();
  assert.equal(parseStatusCode(response), 200, response);
  assert.deepEqual(parseJsonBody(response), { service: "envoy", outcome: "unchanged", digest });
});

Deno.test("push: an early response reaches a client that is still sending", async () => {
  await using api = await startTestApi();
  api.binaries.skipsBody = true;
  api.binaries.result = { kind: "refused", refusal: { name: "push_busy", detail: "busy" } };
  const content = "x".repeat(3_000_000);
  const response = await sendRaw(api.path, formatPutRequest("", [`content-length: ${content.length}`], content));
  assert.equal(parseStatusCode(response), 409);
  assert.equal(parseJsonBody(response).refusal, "push_busy");
});

Deno.test("push: invalid parameters and headers are rejected before the body is read", async () => {
  await using api = await startTestApi();
  const cases: readonly (readonly [number, string])[] = [
    [400, formatPutRequest("?sha256=ABC", ["content-length: 1"], "x")],
    [400, formatPutRequest(`?sha256=${digest}&sha256=${digest}`, ["content-length: 1"], "x")],
    [400, formatPutRequest("?size=0", ["content-length: 1"], "x")],
    [422, formatPutRequest("?size=2", ["content-length: 1"], "x")],
    [400, formatPutRequest("?force=perhaps", ["content-length: 1"], "x")],
    [422, formatPutRequest("", ["content-length: 1", "epochd-signature: %%%"], "x")],
    [400, formatPutRequest("", ["content-length: one"], "x")],
    [411, formatPutRequest("", ["content-length: 1", "transfer-encoding: chunked"], "x")],
    [411, formatPutRequest("", ["transfer-encoding: gzip"], "x")],
    [411, formatPutRequest("", [], "")],
    [412, formatPutRequest("", ["content-length: 1", 'if-match: "other"'], "x")],
    [404, formatPutRequest("", ["content-length: 1"], "x").replace("/envoy/", "/nobody/")],
    [411, `PUT /v1/config HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n`],
  ];
  for (const [status, request] of cases) {
    assert.equal(parseStatusCode(await sendRaw(api.path, request)), status, request);
  }
  assert.deepEqual(api.binaries.pushed, []);
});

Deno.test("push: each refusal is returned with its name and the matching HTTP status", async () => {
  await using api = await startTestApi();
  const cases = [
    ["binary_too_large", 413],
    ["digest_differs", 422],
    ["signature_missing", 422],
    ["disk_full", 507],
    ["upload_broken", 400],
    ["binary_dir_unset", 409],
    ["hot_restart_version_differs", 409],
  ] as const;
  for (const [name, status] of cases) {
    api.binaries.result = { kind: "refused", refusal: { name, detail: "for a reason" } };
    const response = await sendRaw(api.path, formatPutRequest("", ["content-length: 1"], "x"));
    assert.deepEqual([parseStatusCode(response), parseJsonBody(response).refusal, parseJsonBody(response).detail], [
      status,
      name,
      "for a reason",
    ]);
  }
  assert.deepEqual(
    api.logged.filter(({ kind }) => kind === "api_audit").map((fact) => "outcome" in fact && fact.outcome),
    cases.map(([name]) => name),
  );
});
