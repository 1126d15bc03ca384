/**
 * Starts and stops the drop meter's long-lived clients, several for each protocol, and collects their counts.
 *
 * @module
 */
import { tcp, tcpForEver, udp, webSocket } from "./clients/echo.ts";
import { keepAlive, newEachTime, overTls } from "./clients/http1.ts";
import { requests, serverStreaming } from "./clients/http2.ts";
import { http3, http3Obstacle } from "./clients/http3.ts";
import { download, upload } from "./clients/streams.ts";
import { type Desk, now, type Phase, type Site } from "./held.ts";
import { type Protocol, PROTOCOL_NAMES } from "./protocols.ts";
import { type Counts, Tally } from "./results/tally.ts";

export interface CrowdOptions {
  readonly site: Site;
  readonly sessionMs: number;
  /** Number of clients for each protocol. Default: 3. */
  readonly clients?: number;
  readonly everyMs?: number;
  /** Protocols to measure. Default: all that are available on this machine. */
  readonly protocols?: readonly Protocol[];
}

export interface Crowd extends AsyncDisposable {
  /** Waits until every protocol has received a response. */
  untilServed(): Promise<void>;
  /** Makes the clients finish their open connections and open no new ones, because the server is about to stop. */
  leave(): void;
  /** Waits until all clients have finished, or until the timeout expires. */
  untilLeft(limitMs: number): Promise<void>;
  stop(): Promise<ReadonlyMap<Protocol, Counts>>;
}

const CLIENTS: Readonly<Record<Protocol, (desk: Desk) => Promise<void>>> = {
  "h1-keep-alive": keepAlive,
  "h1-new": newEachTime,
  "h2": requests,
  "grpc": serverStreaming,
  "websocket": webSocket,
  "download": download,
  "upload": upload,
  "tcp": tcp,
  "tls": overTls,
  "h3": (desk) => http3(desk, 1),
  "udp": udp,
  "tcp-for-ever": tcpForEver,
};

/** Returns the protocols that cannot be measured on this machine, each with the reason. */
export function obstacles(): ReadonlyMap<Protocol, string> {
  const obstacle = http3Obstacle();
  return new Map<Protocol, string>(obstacle === undefined ? [] : [["h3", obstacle]]);
}

export function startCrowd(options: CrowdOptions): Crowd {
  const { site, sessionMs, clients = 3, everyMs = 100 } = options;
  const missing = obstacles();
  const protocols = (options.protocols ?? PROTOCOL_NAMES).filter((name) => !missing.has(name));
  const over = new AbortController();
  const phase: Phase = { leaving: false, over: over.signal };
  const tallies = new Map(protocols.map((name) => [name, new Tally()]));
  const running = [...tallies].map(([protocol, tally]) => {
    const desk = { site, sessionMs, everyMs, phase, tally };
    const all = protocol === "h3"
      // One Python process holds all HTTP/3 connections.
      ? [http3(desk, clients)]
      : Array.from({ length: clients }, () => CLIENTS[protocol](desk));
    // Stop measuring gaps for a protocol when its last client finishes.
    return Promise.all(all).finally(() => tally.finish(now()));
  });
  const ended = Promise.all(running);
  ended.catch(() => {});
  let stopped: Promise<ReadonlyMap<Protocol, Counts>> | undefined;
  const stop = () =>
    stopped ??= (async () => {
      over.abort();
      for (const tally of tallies.values()) tally.finish(now());
      await ended;
      return new Map([...tallies].map(([name, tally]) => [name, tally.counts()]));
    })();
  return {
    async untilServed() {
      const deadlineMs = now() + 60_000;
      // Skip uploads, which only get a response when they are complete.
      const silent = () =>
        [...tallies].filter(([name, tally]) => name !== "upload" && tally.counts().latency.maxMs === 0).map(([name]) =>
          name
        );
      while (silent().length > 0) {
        if (now() > deadlineMs) throw new Error(`no response within 60 s for: ${silent().join(", ")}`);
        await new Promise((resolve) => setTimeout(resolve, 50));
      }
    },
    leave: () => void (phase.leaving = true),
    async untilLeft(limitMs) {
      let timer: ReturnType<typeof setTimeout> | undefined;
      const late = new Promise<void>((resolve) => timer = setTimeout(resolve, limitMs));
      await Promise.race([ended, late]);
      clearTimeout(timer);
    },
    stop,
    [Symbol.asyncDispose]: async () => void await stop(),
  };
}
