/**
 * A minimal xDS control plane for tests: ADS over gRPC (state of the world and delta), implemented on node:http2.
 *
 * @module
 */
import { createHash } from "node:crypto";
import http2 from "node:http2";
import { encodeResources, isTypeUrl, type Snapshot, type TypeUrl } from "./resources.ts";
import { decodeBytesFields, decodeText, encodeFrame, encodeMessage, FrameDecoder } from "./wire.ts";

export type { Snapshot } from "./resources.ts";

/**
 * How the server responds. `silent` never responds, to any request or to those of one type. `delayMs` delays each
 * response.
 */
export type ResponseMode = "silent" | { readonly silent: TypeUrl } | { readonly delayMs: number };

export interface DiscoveryRequest {
  readonly type: string;
  /** The version of this resource type that Envoy has accepted. Empty on a new stream. */
  readonly version: string;
  readonly names: readonly string[];
  /** The error message if this request is a NACK of the previous response. */
  readonly errorDetail: string | undefined;
}

export interface XdsServer extends AsyncDisposable {
  readonly port: number;
  /** Number of open ADS streams. */
  readonly streams: number;
  /** All discovery requests received on any stream, in order of arrival. */
  readonly requests: readonly DiscoveryRequest[];
  /** Sets how the server responds from now on. Leaving `silent` sends the responses that were withheld. */
  setResponseMode(mode: ResponseMode): void;
  /** Replaces the resources and pushes them to all connected Envoys. */
  serve(snapshot: Snapshot): void;
  /** Replaces the resources without a push, so that only an Envoy that connects later gets them. */
  serveToNewStreams(snapshot: Snapshot): void;
  /** Closes all streams and stops listening, so that new connections are refused. */
  stop(): Promise<void>;
  /** Starts listening again on the same port. */
  start(): Promise<void>;
}

export async function startXdsServer(port: number, snapshot: Snapshot): Promise<XdsServer> {
  const server = new Server(port, snapshot);
  await server.start();
  return server;
}

class Server implements XdsServer {
  readonly requests: DiscoveryRequest[] = [];
  #responseMode: ResponseMode = { delayMs: 0 };
  #version = 1;
  #server: http2.Http2Server | undefined;
  readonly #sessions = new Set<http2.ServerHttp2Session>();
  readonly #open = new Set<AdsStream>();

  constructor(readonly port: number, private snapshot: Snapshot) {}

  get streams(): number {
    return this.#open.size;
  }

  setResponseMode(mode: ResponseMode): void {
    this.#responseMode = mode;
    if (mode !== "silent") { for (const stream of this.#open) stream.pushSubscribedResources(); }
  }

  serve(snapshot: Snapshot): void {
    this.serveToNewStreams(snapshot);
    for (const stream of this.#open) stream.pushSubscribedResources();
  }

  serveToNewStreams(snapshot: Snapshot): void {
    this.snapshot = snapshot;
    this.#version++;
  }

  start(): Promise<void> {
    const server = http2.createServer();
    this.#server = server;
    server.on("session", (session) => {
      // Destroy a session that was accepted during shutdown, or it would block `stop`.
      if (this.#server !== server) return session.destroy();
      this.#sessions.add(session);
      session.on("error", () => {});
      session.on("close", () => this.#sessions.delete(session));
    });
    server.on("stream", (stream, headers) => {
      const ads = new AdsStream(stream, headers[":path"]?.includes("/Delta") === true, {
        onRequest: (request) => void this.requests.push(request),
        currentResources: (type) => ({
          version: String(this.#version),
          resources: encodeResources(type, this.snapshot),
        }),
        responseMode: () => this.#responseMode,
      });
      this.#open.add(ads);
      stream.on("close", () => {
        ads.cancelTimersAndSubscriptions();
        this.#open.delete(ads);
      });
    });
    return new Promise((resolve, reject) => {
      server.once("error", reject);
      server.listen(this.port, "127.0.0.1", () => resolve());
    });
  }

  async stop(): Promise<void> {
    const server = this.#server;
    if (server === undefined) return;
    this.#server = undefined;
    const closed = new Promise<void>((resolve) => server.close(() => resolve()));
    for (const stream of this.#open) stream.cancelTimersAndSubscriptions();
    this.#open.clear();
    for (const session of this.#sessions) session.destroy();
    await closed;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}

interface StreamBackend {
  readonly onRequest: (request: DiscoveryRequest) => void;
  readonly currentResources: (
    type: TypeUrl,
  ) => { readonly version: string; readonly resources: ReadonlyMap<string, Uint8Array> };
  readonly responseMode: () => ResponseMode;
}

interface Subscription {
  /** The requested names. Empty means all. */
  readonly names: readonly string[];
  /** The last version sent. Undefined if a response is owed even though nothing has changed. */
  sent?: string;
  /** Delta xDS: the version of each resource as last sent, whether or not Envoy accepted it. */
  readonly sentByName: Map<string, string>;
}

/** The ADS stream of one Envoy, with its subscriptions. */
class AdsStream {
  readonly #frames = new FrameDecoder();
  readonly #subscriptions = new Map<TypeUrl, Subscription>();
  readonly #timers = new Set<ReturnType<typeof setTimeout>>();
  #nonce = 0;

  constructor(
    private readonly stream: http2.ServerHttp2Stream,
    private readonly isDelta: boolean,
    private readonly backend: StreamBackend,
  ) {
    stream.respond({ ":status": 200, "content-type": "application/grpc" });
    stream.on("data", (bytes: Uint8Array) => {
      for (const request of this.#frames.decodeChunk(bytes)) {
        if (isDelta) this.#onDeltaRequest(request);
        else this.#onRequest(request);
      }
    });
    // Envoy resets its streams when it exits, so ignore stream errors.
    stream.on("error", () => {});
  }

  cancelTimersAndSubscriptions(): void {
    for (const timer of this.#timers) clearTimeout(timer);
    this.#timers.clear();
    this.#subscriptions.clear();
  }

  pushSubscribedResources(): void {
    for (const type of this.#subscriptions.keys()) this.#scheduleResponse(type);
  }

  /** Handles an encoded envoy.service.discovery.v3.DiscoveryRequest. */
  #onRequest(request: Uint8Array): void {
    const fields = decodeBytesFields(request);
    const type = decodeText(fields.get(4)?.[0]);
    const version = decodeText(fields.get(1)?.[0]);
    const names = (fields.get(3) ?? []).map(decodeText);
    const error = fields.get(6)?.[0];
    const refused = error === undefined ? undefined : decodeText(decodeBytesFields(error).get(2)?.[0]);
    this.backend.onRequest({ type, version, names, errorDetail: refused });
    if (!isTypeUrl(type) || refused !== undefined) return;
    const before = this.#subscriptions.get(type);
    if (before !== undefined && before.names.join() === names.join()) return;
    this.#subscriptions.set(type, { names, sentByName: new Map() });
    this.#scheduleResponse(type);
  }

  /** Handles an encoded envoy.service.discovery.v3.DeltaDiscoveryRequest. */
  #onDeltaRequest(request: Uint8Array): void {
    const fields = decodeBytesFields(request);
    const type = decodeText(fields.get(2)?.[0]);
    const [added, removed] = [(fields.get(3) ?? []).map(decodeText), (fields.get(4) ?? []).map(decodeText)];
    const error = fields.get(7)?.[0];
    const errorDetail = error === undefined ? undefined : decodeText(decodeBytesFields(error).get(2)?.[0]);
    this.backend.onRequest({ type, version: "", names: added, errorDetail });
    if (!isTypeUrl(type)) return;
    const before = this.#subscriptions.get(type);
    if (before !== undefined && added.length + removed.length === 0) return;
    const sentByName = before?.sentByName ?? new Map<string, string>();
    for (const name of [...added, ...removed]) sentByName.delete(name);
    const names = [...(before?.names ?? []).filter((name) => !removed.includes(name)), ...added];
    this.#subscriptions.set(type, { names, sentByName });
    this.#scheduleResponse(type);
  }

  #scheduleResponse(type: TypeUrl): void {
    const mode = this.backend.responseMode();
    if (mode === "silent" || ("silent" in mode && mode.silent === type)) return;
    if ("silent" in mode) return this.#sendResourcesIfChanged(type);
    if (mode.delayMs === 0) return this.#sendResourcesIfChanged(type);
    const timer = setTimeout(() => {
      this.#timers.delete(timer);
      this.#sendResourcesIfChanged(type);
    }, mode.delayMs);
    this.#timers.add(timer);
  }

  /** Sends a DiscoveryResponse or DeltaDiscoveryResponse, unless Envoy already has the current version. */
  #sendResourcesIfChanged(type: TypeUrl): void {
    const subscription = this.#subscriptions.get(type);
    const { version, resources } = this.backend.currentResources(type);
    if (subscription === undefined || subscription.sent === version) return;
    const { names, sent, sentByName } = subscription;
    subscription.sent = version;
    const isWildcard = names.length === 0 || names.includes("*");
    const chosen = new Map([...resources].filter(([name]) => isWildcard || names.includes(name)));
    const common = { 1: version, 4: type, 5: String(++this.#nonce) };
    if (!this.isDelta) {
      return void this.stream.write(encodeFrame(encodeMessage({ ...common, 2: [...chosen.values()] })));
    }
    const removed = [...sentByName.keys()].filter((name) => !chosen.has(name));
    for (const name of removed) sentByName.delete(name);
    const changed = [...chosen].flatMap(([name, resource]) => {
      const digest = createHash("sha256").update(resource).digest("hex");
      if (sentByName.get(name) === digest) return [];
      sentByName.set(name, digest);
      return [encodeMessage({ 1: digest, 2: resource, 3: name })];
    });
    if (sent !== undefined && changed.length + removed.length === 0) return;
    this.stream.write(encodeFrame(encodeMessage({ ...common, 2: changed, 6: removed })));
  }
}
