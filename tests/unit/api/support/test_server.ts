/**
 * Starts an API server with fake backends on a temporary unix socket, and sends raw HTTP requests to it.
 *
 * @module
 */

import { type ApiLimits, startApi } from "../../../../lib/api/server.ts";
import type { SupervisorFact } from "../../../../lib/observe/log/supervisor_fact.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { type ConfigFixture, type ConfigFixtureOptions, createConfigFixture } from "../../runtime/config_fixture.ts";
import { FakeBinaries } from "./fake_binaries.ts";
import { FakeTelemetry } from "./fake_telemetry.ts";
import { FakeControl } from "./fake_control.ts";

export interface TestApiServer extends AsyncDisposable {
  readonly path: string;
  readonly directory: string;
  readonly control: FakeControl;
  /** The fixture that holds the server's epochd.yaml and running configuration. */
  readonly configFixture: ConfigFixture;
  readonly logged: readonly SupervisorFact[];
  readonly telemetry: FakeTelemetry;
  readonly binaries: FakeBinaries;
  close(): Promise<void>;
}

export async function startTestApi(
  limits: Partial<ApiLimits> = {},
  control = new FakeControl(),
  more: ConfigFixtureOptions = {},
): Promise<TestApiServer> {
  const configFixture = await createConfigFixture(more);
  const { configuration, runningServices, revisions, rollback } = configFixture;
  const dir = tempDir();
  runningServices.onTrigger = (name, source, force) => control.trigger(name, source, { force })?.request;
  const path = dir.at("api.sock");
  const logged: SupervisorFact[] = [];
  const telemetry = new FakeTelemetry();
  const log = { supervisor: (fact: SupervisorFact) => void logged.push(fact) };
  const binaries = new FakeBinaries();
  const flushJournal = async () => void await revisions.list();
  const api = await startApi({
    path,
    control,
    configuration,
    telemetry,
    binaries,
    revisions,
    rollback,
    flushJournal,
    limits,
    log,
  });
  if (logged.some(({ kind }) => kind === "api_failed")) {
    throw new Error(`the API server did not start: ${JSON.stringify(logged)}`);
  }
  let closed: Promise<void> | undefined;
  const close = () => closed ??= api.close();
  return {
    path,
    directory: dir.path,
    control,
    configFixture,
    logged,
    telemetry,
    binaries,
    close,
    async [Symbol.asyncDispose]() {
      await close();
      await configFixture[Symbol.asyncDispose]();
      await dir[Symbol.asyncDispose]();
    },
  };
}

/**
 * Sends `text` unmodified to the unix socket at `path` and returns everything received until the server closes the
 * connection.
 */
export async function sendRaw(path: string, text: string): Promise<string> {
  const connection = await Deno.connect({ transport: "unix", path });
  try {
    await connection.write(new TextEncoder().encode(text));
    return await new Response(connection.readable).text();
  } catch (error) {
    // If the server closes the connection without reading the whole request, the client may get a reset.
    if (error instanceof Deno.errors.ConnectionReset || error instanceof Deno.errors.BrokenPipe) return "";
    throw error;
  } finally {
    try {
      connection.close();
    } catch { /* Already closed by the stream. */ }
  }
}

export interface RawHttpResponse {
  readonly status: number;
  readonly headers: Headers;
  readonly body: string;
}

export async function sendRequest(
  path: string,
  method: string,
  target: string,
  headers?: string,
  payload?: unknown,
): Promise<RawHttpResponse> {
  const content = payload === undefined ? "" : typeof payload === "string" ? payload : JSON.stringify(payload);
  const length = new TextEncoder().encode(content).length;
  const framed = content === "" ? "" : `content-type: application/json\r\ncontent-length: ${length}\r\n`;
  const text = await sendRaw(
    path,
    `${method} ${target} HTTP/1.1\r\nhost: localhost\r\n${framed}${headers ?? ""}\r\n${content}`,
  );
  const [head = "", ...body] = text.split("\r\n\r\n");
  const [statusLine = "", ...lines] = head.split("\r\n");
  const fields = lines.map((line): [string, string] => {
    const colon = line.indexOf(":");
    return [line.slice(0, colon), line.slice(colon + 1).trim()];
  });
  return { status: Number(statusLine.split(" ")[1]), headers: new Headers(fields), body: body.join("\r\n\r\n") };
}
