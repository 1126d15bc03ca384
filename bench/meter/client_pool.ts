/**
 * Starts and stops the drop meter's long-lived clients, several for each protocol, and collects their counts.
 *
 * @module
 */
import { runNeverClosingTcpClient, runTcpClient, runUdpClient, runWebSocketClient } from "./clients/echo.ts";
import { runKeepAliveClient, runNewConnectionClient, runTlsClient } from "./clients/http1.ts";
import { runGrpcStreamingClient, runHttp2Client } from "./clients/http2.ts";
import { http3SkipReason, runHttp3Clients } from "./clients/http3.ts";
import { runDownloadClient, runSlowReader, runUploadClient } from "./clients/streams.ts";
import { type ClientContext, type Endpoints, now, type RunState } from "./request_loop.ts";
import { type Protocol, PROTOCOL_NAMES } from "./protocols.ts";
import { type Counts, Tally } from "./results/tally.ts";

export interface ClientPoolOptions {
  readonly endpoints: Endpoints;
  readonly sessionMs: number;
  /** Number of clients for each protocol. Default: 3. */
  readonly clients?: number;
  readonly everyMs?: number;
  /** Protocols to measure. Default: all that are available on this machine. */
  readonly protocols?: readonly Protocol[];
}

export interface ClientPool extends AsyncDisposable {
  /** Waits until every protocol has received a response. */
  untilEveryProtocolGotResponse(): Promise<void>;
  /** Makes the clients finish their open connections and open no new ones, because the server is about to stop. */
  stopOpeningConnections(): void;
  /** Waits until all clients have finished, or until the timeout expires. */
  untilFinished(timeoutMs: number): Promise<void>;
  stop(): Promise<ReadonlyMap<Protocol, Counts>>;
}

const CLIENTS: Readonly<Record<Protocol, (context: ClientContext) => Promise<void>>> = {
  "h1-keep-alive": runKeepAliveClient,
  "h1-new": runNewConnectionClient,
  "h2": runHttp2Client,
  "grpc": runGrpcStreamingClient,
  "websocket": runWebSocketClient,
  "download": runDownloadClient,
  "slow-reader": runSlowReader,
  "upload": runUploadClient,
  "tcp": runTcpClient,
  "tls": runTlsClient,
  "h3": (context) => runHttp3Clients(context, 1),
  "udp": runUdpClient,
  "tcp-for-ever": runNeverClosingTcpClient,
};

/** Returns the protocols that cannot be measured on this machine, each with the reason. */
export function unavailableProtocols(): ReadonlyMap<Protocol, string> {
  const reason = http3SkipReason();
  return new Map<Protocol, string>(reason === undefined ? [] : [["h3", reason]]);
}

export function startClientPool(options: ClientPoolOptions): ClientPool {
  const { endpoints, sessionMs, clients = 3, everyMs = 100 } = options;
  const missing = unavailableProtocols();
  const protocols = (options.protocols ?? PROTOCOL_NAMES).filter((name) => !missing.has(name));
  const over = new AbortController();
  const runState: RunState = { stopping: false, signal: over.signal };
  const tallies = new Map(protocols.map((name) => [name, new Tally()]));
  const running = [...tallies].map(([protocol, tally]) => {
    const context = { endpoints, sessionMs, everyMs, runState, tally };
    const all = protocol === "h3"
      // One Python process holds all HTTP/3 connections.
      ? [runHttp3Clients(context, clients)]
      : Array.from({ length: clients }, () => CLIENTS[protocol](context));
    // Stop measuring a protocol's time without responses when its last client finishes.
    return Promise.all(all).finally(() => tally.stopMeasuringResponseGaps(now()));
  });
  const ended = Promise.all(running);
  ended.catch(() => {});
  let stopped: Promise<ReadonlyMap<Protocol, Counts>> | undefined;
  const stop = () =>
    stopped ??= (async () => {
      over.abort();
      for (const tally of tallies.values()) tally.stopMeasuringResponseGaps(now());
      await ended;
      return new Map([...tallies].map(([name, tally]) => [name, tally.counts()]));
    })();
  return {
    async untilEveryProtocolGotResponse() {
      const deadlineMs = now() + 60_000;
      // Do not wait for the upload clients' first response, which only arrives when an upload is complete.
      const unservedProtocols = () =>
        [...tallies].filter(([name, tally]) => name !== "upload" && tally.counts().latency.maxMs === 0).map(([name]) =>
          name
        );
      while (unservedProtocols().length > 0) {
        if (now() > deadlineMs) throw new Error(`no response within 60 s for: ${unservedProtocols().join(", ")}`);
        await new Promise((resolve) => setTimeout(resolve, 50));
      }
    },
    stopOpeningConnections: () => void (runState.stopping = true),
    async untilFinished(timeoutMs) {
      let timer: ReturnType<typeof setTimeout> | undefined;
      const late = new Promise<void>((resolve) => timer = setTimeout(resolve, timeoutMs));
      await Promise.race([ended, late]);
      clearTimeout(timer);
    },
    stop,
    [Symbol.asyncDispose]: async () => void await stop(),
  };
}
