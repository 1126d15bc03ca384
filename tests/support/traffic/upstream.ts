/**
 * The upstream HTTP server behind Envoy in tests. It runs in the test process.
 *
 * @module
 */
import { pause } from "../until.ts";

export interface Upstream extends AsyncDisposable {
  readonly port: number;
  /** Number of requests received, including those that did not complete. */
  readonly requests: number;
  readonly uploadedBytes: number;
  readonly openStreams: number;
}

/**
 * Starts the upstream server. Routes:
 * - `/` returns a short body.
 * - `/stream?chunks=100&everyMs=50&name=x` streams "chunk 0", "chunk 1" and so on.
 *   `endStreamAfterNextChunk` can finish it early.
 * - `/bytes?count=1000` returns a body of that size at once.
 * - `/slow?ms=500` responds after a delay.
 * - `/upload` returns the size of the request body.
 * - `/status?code=503` responds with that status.
 * - `/grpc?status=14` responds with that gRPC status.
 * - `/ws` echoes WebSocket messages.
 */
export function startUpstream(port: number, hostname = "127.0.0.1"): Upstream {
  const streams = new Set<() => void>();
  const counts = { requests: 0, uploadedBytes: 0 };
  const server = Deno.serve({ hostname, port, onListen: () => {} }, (request) => {
    counts.requests++;
    const url = new URL(request.url);
    const number = (name: string, otherwise: number) => Number(url.searchParams.get(name) ?? otherwise);
    switch (url.pathname) {
      case "/stream":
        return new Response(
          chunkStream(number("chunks", 100), number("everyMs", 50), url.searchParams.get("name") ?? "", streams),
        );
      case "/bytes":
        return new Response(new Uint8Array(number("count", 1_000)));
      case "/slow":
        return pause(number("ms", 500)).then(() => new Response("slow\n"));
      case "/upload":
        return respondWithUploadSize(request, (bytes) => counts.uploadedBytes += bytes);
      case "/status":
        return new Response("as asked\n", { status: number("code", 200) });
      case "/grpc":
        return new Response(null, {
          headers: { "content-type": "application/grpc", "grpc-status": String(number("status", 0)) },
        });
      case "/ws":
        return echoWebSocket(request, streams);
      default:
        return new Response("ok\n");
    }
  });
  return {
    port,
    get requests() {
      return counts.requests;
    },
    get uploadedBytes() {
      return counts.uploadedBytes;
    },
    get openStreams() {
      return streams.size;
    },
    async [Symbol.asyncDispose]() {
      for (const end of streams) end();
      await server.shutdown();
    },
  };
}

export function chunkLine(index: number): string {
  return `chunk ${index}\n`;
}

/** For each open stream, by name: a function that makes the next chunk the last and returns the final chunk count. */
const endings = new Map<string, () => number>();

/**
 * Makes the named stream finish after its next chunk. Returns its final chunk count, or undefined if it is not open.
 */
export function endStreamAfterNextChunk(name: string): number | undefined {
  return endings.get(name)?.();
}

function chunkStream(
  chunks: number,
  everyMs: number,
  name: string,
  openStreamClosers: Set<() => void>,
): ReadableStream<Uint8Array> {
  const encoder = new TextEncoder();
  const beganMs = performance.now();
  let sent = 0;
  endings.set(name, () => chunks = Math.min(chunks, sent + 1));
  let timer: ReturnType<typeof setTimeout> | undefined;
  let end = () => {};
  return new ReadableStream({
    start(controller) {
      const send = () => {
        try {
          // Send all chunks that are due, so that a CPU-starved machine delays chunks without making the stream last
          // longer.
          do controller.enqueue(encoder.encode(chunkLine(sent++))); while (
            sent < chunks && beganMs + sent * everyMs < performance.now()
          );
        } catch {
          // The client has disconnected, but the server has not cancelled this stream yet.
          return finish(() => {});
        }
        if (sent >= chunks) end();
      };
      const finish = (how: () => void) => {
        clearInterval(timer);
        openStreamClosers.delete(end);
        endings.delete(name);
        how();
      };
      // Close the stream cleanly. An error would clutter the test output, and clients detect truncation by counting
      // chunks.
      end = () => {
        finish(() => {
          try {
            controller.close();
          } catch { /* the client has disconnected */ }
        });
      };
      openStreamClosers.add(end);
      timer = setInterval(send, everyMs);
      send();
    },
    cancel() {
      clearInterval(timer);
      openStreamClosers.delete(end);
      endings.delete(name);
    },
  });
}

async function respondWithUploadSize(request: Request, add: (bytes: number) => void): Promise<Response> {
  let total = 0;
  try {
    for await (const piece of request.body ?? []) {
      total += piece.length;
      add(piece.length);
    }
  } catch {
    // The client disconnected during the upload. Return a response anyway, or Deno would print a stack trace.
    return new Response("incomplete\n", { status: 400 });
  }
  return new Response(`${total}\n`);
}

function echoWebSocket(request: Request, openStreamClosers: Set<() => void>): Response {
  if (request.headers.get("upgrade")?.toLowerCase() !== "websocket") {
    return new Response("expected a WebSocket upgrade\n", { status: 426 });
  }
  const { socket, response } = Deno.upgradeWebSocket(request);
  const end = () => socket.close();
  openStreamClosers.add(end);
  socket.onmessage = (message) => socket.send(message.data);
  socket.onclose = () => openStreamClosers.delete(end);
  return response;
}
