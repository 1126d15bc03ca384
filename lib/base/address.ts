/** Formats a host and a port as `127.0.0.1:9901` or `[::1]:9901`. */
export function hostPort(host: string, port: number): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Formats a TCP or unix socket address as `127.0.0.1:9901` or `unix:/run/admin.sock`. */
export function addressText(
  address: { readonly kind: "tcp"; readonly host: string; readonly port: number } | {
    readonly kind: "unix";
    readonly path: string;
  },
): string {
  return address.kind === "unix" ? `unix:${address.path}` : hostPort(address.host, address.port);
}
