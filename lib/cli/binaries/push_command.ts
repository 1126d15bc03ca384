/**
 * `epochd push`, which switches a running service to another Envoy binary.
 *
 * @module
 */

import { createHash } from "node:crypto";
import { type BinarySwitchResponse, type Client, createApiClient, type EventStream } from "../../api/client/client.ts";
import type { WaitFlagValue } from "../../api/routes/outcome.ts";
import { sanitiseLine, shortDigest } from "../../observe/format.ts";
import { exitCode } from "../exit_code.ts";
import { reportFailure } from "../output/failure.ts";
import { chooseService } from "../choose_service.ts";
import { waitForRestarts } from "../output/request_progress.ts";
import { printRestartImpact } from "../commands/restart_command.ts";
import { createPainter, type Terminal } from "../output/terminal.ts";
import { explainQueuedRestart } from "../output/waiting_text.ts";
import { describeError } from "../../base/errors.ts";

export interface SwitchCommandOptions {
  /** The text of --reason, for the audit log. */
  readonly reason?: string;
  readonly socket: string;
  readonly service?: string;
  readonly wait?: WaitFlagValue;
  readonly force: boolean;
  /** Drain and restart instead of hot restarting, which closes all connections. */
  readonly cold: boolean;
  readonly json: boolean;
}

export interface PushOptions extends SwitchCommandOptions {
  /** The binary's path, or `-` for standard input. */
  readonly file: string;
  readonly sha256?: string;
  /** The signature file's path. Defaults to FILE.minisig if that exists. */
  readonly signature?: string;
}

interface UploadSource {
  readonly pieces: AsyncIterable<Uint8Array>;
  readonly sizeBytes?: number;
  readonly sha256?: string;
  readonly signature?: string;
  close(): void;
}

const BUFFER_BYTES = 262_144;
/** Size limit of a minisign signature file. */
const MAX_SIGNATURE_BYTES = 4_096;

/** Runs `epochd push` and resolves to the exit code. */
export async function pushBinaryCommand(options: PushOptions, terminal: Terminal): Promise<number> {
  const source = await openUploadSource(options);
  if (typeof source === "string") {
    terminal.err(`error: ${sanitiseLine(source)}\n`);
    return exitCode.usage;
  }
  try {
    return await requestBinarySwitch(options, terminal, async (client, service) => {
      const progress = createUploadProgress(terminal, options.json, source.sizeBytes);
      const response = await client.push(service, {
        chunks: progress.count(source.pieces),
        force: options.force,
        cold: options.cold,
        sizeBytes: source.sizeBytes,
        sha256: source.sha256,
        signature: source.signature,
      });
      progress.end();
      return response;
    }, `push ${options.file}`);
  } catch (error) {
    // Only reading the file can throw. The client returns connection errors as results.
    terminal.err(`error: read ${options.file}: ${sanitiseLine(describeError(error))}\n`);
    return exitCode.refused;
  } finally {
    source.close();
  }
}

async function requestBinarySwitch(
  options: SwitchCommandOptions,
  terminal: Terminal,
  sendRequest: (client: Client, service: string) => ReturnType<Client["push"]>,
  errorPrefix: string,
): Promise<number> {
  const client = createApiClient(options.socket, { reason: options.reason });
  const chosen = await chooseService(client, options, terminal);
  if (typeof chosen === "number") return chosen;
  const failureCode = options.cold ? await printRestartImpact(client, chosen.service, options, terminal) : undefined;
  if (failureCode !== undefined) return failureCode;
  // Subscribe before sending the request, so that no event is missed.
  const events = options.wait === undefined ? undefined : await client.events();
  if (events !== undefined && events.kind !== "ok") return reportFailure(events, terminal, options.json);
  try {
    const response = await sendRequest(client, chosen.service);
    if (response.kind !== "ok") return reportFailure(response, terminal, options.json, errorPrefix);
    return await reportBinarySwitch(response.value, options, events?.value, terminal);
  } finally {
    events?.value.close();
  }
}

async function reportBinarySwitch(
  response: BinarySwitchResponse,
  { socket, json, wait, cold }: SwitchCommandOptions,
  events: EventStream | undefined,
  terminal: Terminal,
): Promise<number> {
  const { service, outcome, request, digest, version, waiting } = response;
  const what = `${digest === undefined ? "the installed binary" : shortDigest(digest)}${
    version === undefined ? "" : ` (${version})`
  }`;
  if (request === undefined || outcome === "unchanged" || wait === undefined || events === undefined) {
    const message = outcome === "unchanged"
      ? `already current: service ${service} runs ${what}`
      : waiting === undefined
      ? `accepted: service ${service}, ${what}, request ${request}`
      : `queued: service ${service}, ${what}, request ${request}: ${explainQueuedRestart(waiting)}`;
    terminal.out(json ? `${JSON.stringify(response)}\n` : `${message}\n`);
    return exitCode.ok;
  }
  if (!json) terminal.out(`${createPainter(terminal.colour)("dim", "checked")}: ${what} is current, on probation\n`);
  const extraJson = { digest, version };
  return await waitForRestarts(
    [{ service, request }],
    wait,
    { socket, json, cold, events, extraJson },
    terminal,
  );
}

/** Opens the binary to upload and reads its signature. Returns an error message if an input is invalid. */
async function openUploadSource(options: PushOptions): Promise<UploadSource | string> {
  const { file: path, sha256 } = options;
  if (sha256 !== undefined && !/^[0-9a-fA-F]{64}$/.test(sha256)) {
    return `--sha256 ${sha256}: expected 64 hexadecimal digits`;
  }
  const signature = await readSignature(options);
  if (typeof signature === "string") return signature;
  const given = {
    sha256: sha256?.toLowerCase(),
    signature: signature?.text,
  };
  if (path === "-") {
    if (Deno.stdin.isTerminal()) return "push -: expected the executable on standard input, which is a terminal";
    return { ...given, pieces: Deno.stdin.readable, close: () => {} };
  }
  let file: Deno.FsFile;
  let sizeBytes: number;
  try {
    // Check the file type first, because opening a FIFO would block until it has a writer.
    if (!(await Deno.stat(path)).isFile) return `push ${path}: is not a regular file, expected Envoy's executable`;
    file = await Deno.open(path);
    sizeBytes = (await file.stat()).size;
  } catch (error) {
    return `push ${path}: ${describeError(error)}`;
  }
  if (sizeBytes === 0) {
    file.close();
    return `push ${path}: is empty, expected Envoy's executable`;
  }
  const close = () => file.close();
  try {
    return { ...given, sha256: given.sha256 ?? await hashFile(file), sizeBytes, pieces: readChunks(file), close };
  } catch (error) {
    close();
    return `push ${path}: ${describeError(error)}`;
  }
}

async function readSignature(
  { file, signature }: PushOptions,
): Promise<{ readonly text: string } | undefined | string> {
  const path = signature ?? `${file}.minisig`;
  if (signature === undefined && file === "-") return undefined;
  try {
    const info = await Deno.stat(path);
    if (!info.isFile || info.size > MAX_SIGNATURE_BYTES) return `${path}: expected a minisign signature file`;
    return { text: await Deno.readTextFile(path) };
  } catch (error) {
    if (signature === undefined && error instanceof Deno.errors.NotFound) return undefined;
    return `read the signature ${path}: ${describeError(error)}`;
  }
}

async function hashFile(file: Deno.FsFile): Promise<string> {
  const hash = createHash("sha256");
  for await (const piece of readChunks(file)) hash.update(piece);
  await file.seek(0, Deno.SeekMode.Start);
  return hash.digest("hex");
}

async function* readChunks(file: Deno.FsFile): AsyncGenerator<Uint8Array> {
  const buffer = new Uint8Array(BUFFER_BYTES);
  for (let count = await file.read(buffer); count !== null; count = await file.read(buffer)) {
    yield buffer.slice(0, count);
  }
}

/** Returns a wrapper for the upload's chunks that shows the progress on an interactive terminal. */
function createUploadProgress(terminal: Terminal, json: boolean, sizeBytes: number | undefined) {
  const shows = terminal.interactive && !json;
  const megabytes = (bytes: number) => (bytes / 1_000_000).toFixed(1);
  let shownMs = -Infinity;
  return {
    async *count(pieces: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
      let sent = 0;
      for await (const piece of pieces) {
        yield piece;
        sent += piece.length;
        if (!shows || performance.now() - shownMs < 100) continue;
        shownMs = performance.now();
        terminal.out(
          `\r\x1b[K... ${megabytes(sent)} MB${sizeBytes === undefined ? "" : ` of ${megabytes(sizeBytes)}`}`,
        );
      }
      if (shows) terminal.out("\r\x1b[K... checking");
    },
    end: () => shows && terminal.out("\r\x1b[K"),
  };
}
