/**
 * Deliberately slow clients of the drop meter: long chunked downloads, slow readers and slow uploads. Each checks that
 * every byte arrives.
 *
 * @module
 */
import { holdStream } from "../../../tests/support/traffic/held_stream.ts";
import { HttpConnection, HttpFailure } from "../../../tests/support/traffic/http_client.ts";
import { type ClientContext, errorToLostRequest, now, sleep } from "../request_loop.ts";
import { H2Connection } from "./h2_connection.ts";

const PIECE_MS = 100;
const PIECE = new Uint8Array(1_000);
const STALL_MS = 5_000;
const SLOW_READ_BYTES_PER_MS = 250;

export function runDownloadClient(context: ClientContext): Promise<void> {
  const { endpoints, tally, runState, sessionMs } = context;
  return runStreamsUntilStopped(context, async (sentAtMs) => {
    let lastMs = sentAtMs;
    const stream = holdStream({
      target: { hostname: endpoints.hostname, port: endpoints.http },
      chunks: Math.max(2, Math.ceil(sessionMs / PIECE_MS)),
      everyMs: PIECE_MS,
      onChunk: () => {
        tally.recordChunk(now() - lastMs, now());
        lastMs = now();
      },
    });
    runState.signal.addEventListener("abort", stream.abandon);
    const outcome = await stream.outcome;
    runState.signal.removeEventListener("abort", stream.abandon);
    if (outcome.kind === "broken") throw new HttpFailure(outcome.failure, outcome.detail);
    return outcome.kind;
  });
}

/** Downloads a body that Envoy sends at once, so that the request has ended for Envoy long before it has been read. */
export function runSlowReader(context: ClientContext): Promise<void> {
  const { endpoints, tally, runState, sessionMs } = context;
  const wanted = Math.round(sessionMs * SLOW_READ_BYTES_PER_MS);
  return runStreamsUntilStopped(context, async (sentAtMs) => {
    const connection = await H2Connection.open(endpoints.hostname, endpoints.http, 1_000 * SLOW_READ_BYTES_PER_MS);
    const close = () => connection.close();
    runState.signal.addEventListener("abort", close);
    let [received, lastMs] = [0, sentAtMs];
    const onData = (piece: Uint8Array) => {
      received += piece.length;
      tally.recordChunk(now() - lastMs, now());
      lastMs = now();
    };
    try {
      await connection.request({ path: `/bytes?count=${wanted}`, authority: "meter", onData, stallMs: STALL_MS });
      if (received !== wanted) throw new HttpFailure("malformed", `${wanted - received} of ${wanted} bytes were lost`);
      return "complete";
    } catch (error) {
      if (runState.signal.aborted) return "abandoned";
      throw error;
    } finally {
      runState.signal.removeEventListener("abort", close);
      close();
    }
  });
}

export function runUploadClient(context: ClientContext): Promise<void> {
  const { endpoints, runState, sessionMs } = context;
  const pieces = Math.max(2, Math.ceil(sessionMs / PIECE_MS));
  return runStreamsUntilStopped(context, async (sentAtMs) => {
    const address = { hostname: endpoints.hostname, port: endpoints.http };
    using connection = await HttpConnection.open(address, STALL_MS);
    let abandoned = false;
    const body = async function* () {
      for (let sent = 0; sent < pieces && !abandoned; sent++) {
        yield PIECE;
        await sleep(sentAtMs + (sent + 1) * PIECE_MS - now(), runState.signal);
        // When the measurement is over, finish the body early but cleanly. A truncated body would cause an upstream
        // error.
        abandoned = runState.signal.aborted && sent < pieces - 1;
      }
    };
    try {
      const timeoutMs = sessionMs + STALL_MS;
      const response = await connection.request({ method: "POST", path: "/upload", body: body(), timeoutMs });
      if (abandoned) return "abandoned";
      if (response.status !== 200) {
        throw new HttpFailure("bad_status", `${response.status} ${response.body.slice(0, 100)}`);
      }
      const wanted = `${pieces * PIECE.length}\n`;
      if (response.body !== wanted) {
        throw new HttpFailure("malformed", `the upstream received ${response.body.trim()} of ${wanted.trim()} bytes`);
      }
      return "complete";
    } catch (error) {
      if (abandoned) return "abandoned";
      throw error;
    }
  });
}

/**
 * Runs one stream after another until the measurement is over. `run` resolves if its stream completed or was abandoned
 * at the end of the measurement. Any exception counts as a lost stream.
 */
export async function runStreamsUntilStopped(
  context: ClientContext,
  run: (sentAtMs: number) => Promise<"complete" | "abandoned">,
): Promise<void> {
  const { tally, runState, sessionMs } = context;
  // Start at a random offset, so that the streams do not all finish at the same time.
  await sleep(Math.random() * sessionMs / 2, runState.signal);
  while (!runState.signal.aborted && !runState.stopping) {
    const sentAtMs = now();
    tally.recordSent();
    try {
      if (await run(sentAtMs) === "abandoned") return tally.undoSent();
      // A stream is meant to last `sessionMs`, so record only the extra time as latency.
      tally.recordResponse(Math.max(0, now() - sentAtMs - sessionMs), now());
      tally.recordConnectionLifetime({ openedAtMs: sentAtMs, lastAtMs: now() });
    } catch (error) {
      tally.recordLoss(errorToLostRequest(error, sentAtMs));
      await sleep(PIECE_MS, runState.signal);
    }
  }
}
