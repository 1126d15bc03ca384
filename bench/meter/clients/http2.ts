/**
 * HTTP/2 clients of the drop meter: plain requests on one connection until GOAWAY, and server-streaming gRPC calls.
 *
 * @module
 */
import { HttpFailure } from "../../../tests/support/traffic/http_client.ts";
import {
  decodeBytesFields,
  decodeText,
  encodeFrame as grpcFrame,
  encodeMessage as grpcMessage,
  FrameDecoder,
} from "../../../tests/support/xds/wire.ts";
import { type ClientContext, now, runRequestLoop, UnprocessedRequestError } from "../request_loop.ts";
import { H2Connection } from "./h2_connection.ts";
import { runStreamsUntilStopped } from "./streams.ts";

const STREAM_EVERY_MS = 100;
const decoder = new TextDecoder();

export function runHttp2Client(context: ClientContext): Promise<void> {
  const { hostname, http } = context.endpoints;
  return runRequestLoop(context, async () => {
    const connection = await H2Connection.open(hostname, http);
    return {
      async request() {
        let body = "";
        const onData = (piece: Uint8Array) => {
          body += decoder.decode(piece);
        };
        await connection.request({ path: "/", authority: hostname, onData });
        if (body !== "ok\n") throw new HttpFailure("malformed", `body ${JSON.stringify(body.slice(0, 60))}`);
      },
      get closeReason() {
        if (connection.goneAway) return "announced";
        return connection.closed ? "idle" : undefined;
      },
      close: () => connection.close(),
    };
  });
}

/**
 * Makes server-streaming gRPC calls in sequence. A call succeeds if all messages arrive in order, followed by trailers.
 */
export function runGrpcStreamingClient(context: ClientContext): Promise<void> {
  const { endpoints, tally, runState, sessionMs } = context;
  const count = Math.max(2, Math.ceil(sessionMs / STREAM_EVERY_MS));
  return runStreamsUntilStopped(context, async (sentAtMs) => {
    const connection = await H2Connection.open(endpoints.hostname, endpoints.http);
    let abandoned = false;
    const abandon = () => {
      abandoned = true;
      connection.close();
    };
    runState.signal.addEventListener("abort", abandon);
    const frames = new FrameDecoder();
    let [received, lastMs] = [0, sentAtMs];
    try {
      await connection.request({
        method: "POST",
        path: `/meter.Meter/Count`,
        authority: endpoints.hostname,
        headers: { "content-type": "application/grpc", te: "trailers" },
        body: grpcFrame(grpcMessage({ 1: String(count), 2: String(STREAM_EVERY_MS) })),
        onData: (piece) => {
          for (const bytes of frames.decodeChunk(piece)) {
            const got = decodeText(decodeBytesFields(bytes).get(1)?.[0]);
            if (got !== String(received)) {
              throw new HttpFailure("malformed", `expected message ${received}, got ${got}`);
            }
            received++;
            tally.recordChunk(now() - lastMs, now());
            lastMs = now();
          }
        },
      });
      if (received !== count) throw new HttpFailure("closed_early", `${received} of ${count} messages`);
      if (connection.goneAway) tally.recordGracefulClose();
      return "complete";
    } catch (error) {
      if (abandoned) return "abandoned";
      if (error instanceof UnprocessedRequestError) {
        throw new HttpFailure("reset", "a newly opened call was refused with GOAWAY");
      }
      throw error;
    } finally {
      runState.signal.removeEventListener("abort", abandon);
      connection.close();
    }
  });
}
