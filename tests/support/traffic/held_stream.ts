/**
 * Holds one long streaming HTTP response open and verifies each chunk. A broken stream is never reopened.
 *
 * @module
 */
import { type FailureKind, HttpConnection, HttpFailure, type Target } from "./http_client.ts";
import { chunkLine, endStreamAfterNextChunk } from "./upstream.ts";

export interface HeldStreamOptions {
  readonly target: Target;
  /** Number of chunks to request. By default the stream continues until `finish` is called. */
  readonly chunks?: number;
  readonly everyMs?: number;
  /** How late a chunk may be, beyond `everyMs`, before the stream counts as broken. */
  readonly stallMs?: number;
  /** Called whenever a chunk arrives. */
  readonly onChunk?: () => void;
}

export type StreamOutcome =
  | { readonly kind: "complete"; readonly chunks: number }
  | { readonly kind: "abandoned"; readonly chunks: number }
  | { readonly kind: "broken"; readonly chunks: number; readonly detail: string; readonly failure: FailureKind };

export interface HeldStream {
  /** Number of chunks received so far. */
  readonly received: number;
  /** Resolves when the first chunk arrives, or when the stream fails before that. */
  readonly opened: Promise<void>;
  readonly outcome: Promise<StreamOutcome>;
  /**
   * Makes the upstream, which must run in this process, complete the stream now. This lets a stream span a handoff of
   * any length.
   */
  finish(): Promise<StreamOutcome>;
  abandon(): void;
}

export function holdStream(options: HeldStreamOptions): HeldStream {
  const { target, everyMs = 50, stallMs = 20_000 } = options;
  let { chunks = Infinity } = options;
  const name = crypto.randomUUID();
  let received = 0;
  let abandoned = false;
  let connection: HttpConnection | undefined;
  let markOpened = () => {};
  const opened = new Promise<void>((resolve) => markOpened = resolve);

  // Buffer partial input, because the network may split a chunk at any byte.
  const decoder = new TextDecoder();
  let rest = "";
  const take = (piece: Uint8Array) => {
    rest += decoder.decode(piece, { stream: true });
    for (let expected = chunkLine(received); rest.length >= expected.length; expected = chunkLine(received)) {
      if (!rest.startsWith(expected)) {
        throw new HttpFailure("malformed", `expected ${expected}, got ${rest.slice(0, 60)}`);
      }
      rest = rest.slice(expected.length);
      received++;
      markOpened();
      options.onChunk?.();
    }
  };
  const run = async (): Promise<StreamOutcome> => {
    try {
      connection = await HttpConnection.open(target);
      if (abandoned) return { kind: "abandoned", chunks: 0 };
      const path = `/stream?chunks=${chunks}&everyMs=${everyMs}&name=${name}`;
      const response = await connection.request({ path, onPiece: take, stallMs: everyMs + stallMs });
      if (response.status !== 200) throw new HttpFailure("bad_status", String(response.status));
      if (received !== chunks) throw new HttpFailure("closed_early", `${received} of ${chunks} chunks`);
      return { kind: "complete", chunks: received };
    } catch (error) {
      if (abandoned) return { kind: "abandoned", chunks: received };
      const detail = `${error instanceof Error ? error.message : String(error)}; ${received} of ${chunks} chunks came`;
      return { kind: "broken", chunks: received, detail, failure: HttpFailure.from(error, "stream").kind };
    } finally {
      connection?.close();
      markOpened();
    }
  };
  const outcome = run();
  return {
    get received() {
      return received;
    },
    opened,
    outcome,
    finish() {
      chunks = endStreamAfterNextChunk(name) ?? chunks;
      return outcome;
    },
    abandon() {
      abandoned = true;
      connection?.close();
    },
  };
}
