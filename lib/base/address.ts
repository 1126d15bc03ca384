/** Formats a host and a port as `127.0.0.1:9901` or `[::1]:9901`. */
export function formatHostPort(host: string, port: number): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Formats a TCP or unix socket address as `127.0.0.1:9901` or `unix:/run/admin.sock`. */
export function formatAddress(
  address: { readonly kind: "tcp"; readonly host: string; readonly port: number } | {
    readonly kind: "unix";
    readonly path: string;
  },
): string {
  return address.kind === "unix" ? `unix:${address.path}` : formatHostPort(address.host, address.port);
}
