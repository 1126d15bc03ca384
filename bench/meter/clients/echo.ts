/**
 * Echo clients for raw TCP, WebSocket and UDP. Each sends a short message and waits for it to come back.
 *
 * @module
 */
import dgram from "node:dgram";
import { HttpFailure } from "../../../tests/support/traffic/http_client.ts";
import {
  type ClientConnection,
  type ClientContext,
  type RequestLoopOptions,
  runRequestLoop,
  TIMEOUT_MS,
  withTimeout,
} from "../request_loop.ts";

const encoder = new TextEncoder();
const decoder = new TextDecoder();
/** Timeout for a UDP echo. It is generous so that a busy machine is not mistaken for packet loss. */
const DATAGRAM_TIMEOUT_MS = 2_000;

export function runTcpClient(context: ClientContext): Promise<void> {
  return runTcpEchoLoop(context, { sessionMs: context.sessionMs });
}

export function runNeverClosingTcpClient(context: ClientContext): Promise<void> {
  return runTcpEchoLoop(context, {});
}

function runTcpEchoLoop(context: ClientContext, options: RequestLoopOptions): Promise<void> {
  let number = 0;
  return runRequestLoop(context, async () => {
    const reader = await connect(context, context.endpoints.tcp);
    return {
      closeReason: undefined,
      async request() {
        const text = `${++number}\n`;
        await reader.write(encoder.encode(text));
        const response = decoder.decode(await reader.take(text.length));
        if (response !== text) throw new HttpFailure("malformed", `sent ${text.trim()}, got ${response.trim()}`);
      },
      close: () => reader.close(),
    };
  }, options);
}

export function runWebSocketClient(context: ClientContext): Promise<void> {
  let number = 0;
  const { hostname, http } = context.endpoints;
  return runRequestLoop(context, async () => {
    const reader = await connect(context, http);
    try {
      await reader.write(encoder.encode(
        `GET /ws HTTP/1.1\r\nhost: ${hostname}\r\nconnection: upgrade\r\nupgrade: websocket\r\n` +
          "sec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n",
      ));
      const head = await reader.takeUntil("\r\n\r\n");
      if (!/^HTTP\/1\.1 101 /.test(head)) throw new HttpFailure("bad_status", head.slice(0, 60));
    } catch (error) {
      reader.close();
      throw error;
    }
    return {
      closeReason: undefined,
      async request() {
        const text = encoder.encode(String(++number));
        // Send one final text frame with an all-zero mask. Masking is mandatory but only protects intermediaries.
        await reader.write(Uint8Array.of(0x81, 0x80 | text.length, 0, 0, 0, 0, ...text));
        const [kind, length = 0] = await reader.take(2);
        const response = decoder.decode(await reader.take(length));
        if (kind === 0x88) throw new HttpFailure("closed_early", "close frame");
        if (kind !== 0x81 || response !== String(number)) {
          throw new HttpFailure("malformed", `frame ${kind} ${response}`);
        }
      },
      close: () => reader.close(),
    };
  }, { sessionMs: context.sessionMs });
}

export function runUdpClient(context: ClientContext): Promise<void> {
  let number = 0;
  const { hostname, udp: port } = context.endpoints;
  const open = (): Promise<ClientConnection> => {
    const socket = dgram.createSocket("udp4");
    let onMessage: (text: string) => void = () => {};
    socket.on("message", (data) => onMessage(data.toString()));
    socket.on("error", () => {});
    let closed = false;
    const close = () => {
      if (!closed) socket.close();
      closed = true;
    };
    return Promise.resolve({
      closeReason: undefined,
      async request() {
        const text = String(++number);
        const response = new Promise<void>((resolve) => {
          // Ignore late echoes of earlier datagrams.
          onMessage = (got) => got === text && resolve();
        });
        socket.send(text, port, hostname);
        await withTimeout("datagram", response, DATAGRAM_TIMEOUT_MS, () => {});
      },
      close,
    });
  };
  return runRequestLoop(context, open, { sessionMs: context.sessionMs });
}

interface BufferedConnection {
  write(bytes: Uint8Array): Promise<void>;
  take(count: number): Promise<Uint8Array>;
  takeUntil(mark: string): Promise<string>;
  close(): void;
}

async function connect({ endpoints }: ClientContext, port: number): Promise<BufferedConnection> {
  const opening = Deno.connect({ hostname: endpoints.hostname, port });
  const conn = await withTimeout("connect", opening, TIMEOUT_MS, () => opening.then((late) => late.close(), () => {}));
  const scratch = new Uint8Array(4_096);
  let buffer = new Uint8Array(0);
  let closed = false;
  const close = () => {
    if (!closed) conn.close();
    closed = true;
  };
  const fill = async () => {
    const count = await withTimeout("answer", conn.read(scratch), TIMEOUT_MS, close);
    if (count === null) throw new HttpFailure("closed_early", "the server closed the connection");
    const grown = new Uint8Array(buffer.length + count);
    grown.set(buffer);
    grown.set(scratch.subarray(0, count), buffer.length);
    buffer = grown;
  };
  const take = async (count: number) => {
    while (buffer.length < count) await fill();
    const bytes = buffer.slice(0, count);
    buffer = buffer.slice(count);
    return bytes;
  };
  return {
    take,
    async write(bytes) {
      for (let sent = 0; sent < bytes.length;) sent += await conn.write(bytes.subarray(sent));
    },
    async takeUntil(mark) {
      while (!decoder.decode(buffer).includes(mark)) await fill();
      return decoder.decode(await take(decoder.decode(buffer).indexOf(mark) + mark.length));
    },
    close,
  };
}
