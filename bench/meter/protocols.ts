/**
 * The protocols that the drop meter measures, with their titles and counting units.
 *
 * @module
 */

export const PROTOCOLS = {
  "h1-keep-alive": { title: "HTTP/1.1 keep-alive", unit: "requests" },
  "h1-new": { title: "HTTP/1.1, one connection per request", unit: "requests" },
  "h2": { title: "HTTP/2", unit: "requests" },
  "grpc": { title: "gRPC server streaming", unit: "streams" },
  "websocket": { title: "WebSocket", unit: "messages" },
  "download": { title: "long chunked download", unit: "downloads" },
  "slow-reader": { title: "slow HTTP/2 reader", unit: "downloads" },
  "upload": { title: "slow upload", unit: "uploads" },
  "tcp": { title: "raw TCP (tcp_proxy)", unit: "messages" },
  "tls": { title: "TLS, HTTP/1.1 keep-alive", unit: "requests" },
  "h3": { title: "HTTP/3", unit: "requests" },
  "udp": { title: "UDP (udp_proxy)", unit: "datagrams" },
  /**
   * The client never closes this connection, so Envoy cuts it at every parent shutdown. Hot restart cannot transfer it.
   */
  "tcp-for-ever": { title: "raw TCP, never closed", unit: "messages" },
} as const satisfies Record<string, { readonly title: string; readonly unit: string }>;

export type Protocol = keyof typeof PROTOCOLS;

export const PROTOCOL_NAMES: readonly Protocol[] = Object.keys(PROTOCOLS) as Protocol[];
