/**
 * Types for the listen sockets that outlive one Envoy: that of the admin address, and those of the static listeners.
 *
 * @module
 */

/** The sockets that a bootstrap asks for. */
export interface PlanSockets {
  readonly admin: AdminListener;
  readonly listeners: readonly StaticListener[];
}

/** The `admin.address` of a bootstrap, which epochd binds in Envoy's place. */
export type AdminListener =
  | {
    readonly kind: "tcp";
    readonly host: string;
    readonly port: number;
    /** `ipv4_compat`. */
    readonly acceptsIpv4: boolean;
    readonly options: readonly SocketOption[];
  }
  | {
    readonly kind: "unix";
    readonly path: string;
    readonly mode?: number;
    readonly options: readonly SocketOption[];
  };

/** One of `socket_options`. A `value` that is a string holds bytes in base64. */
export interface SocketOption {
  readonly level: number;
  readonly name: number;
  readonly value: number | string;
}

/** One address of a static listener. */
export interface StaticListener {
  /** As in Envoy's PassListenSocket request: `tcp://[::]:443`, `udp://[::]:443` or `unix:///run/envoy.sock`. */
  readonly url: string;
  /** Whether `/drain_listeners?inboundonly` closes it. */
  readonly isInbound: boolean;
  /** `socket_options`, and the options that other fields stand for. Of two for the same name, the later one applies. */
  readonly options: readonly SocketOption[];
  /** `tcp_backlog_size`. */
  readonly backlog?: number;
  /** The `mode` of a pipe. */
  readonly mode?: number;
  /** The fields that take effect only when the socket is created, by name. */
  readonly fixed: Readonly<Record<string, boolean>>;
}
