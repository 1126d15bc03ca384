/**
 * Receives Envoy's statsd output over TCP. Counter deltas are summed, and gauges keep their latest value.
 *
 * @module
 */

export interface StatsdReceiver extends AsyncDisposable {
  readonly port: number;
  /** Returns the sum of a counter's deltas, or the latest value of a gauge. */
  value(name: string): number | undefined;
}

export function startStatsdReceiver(port: number): StatsdReceiver {
  const values = new Map<string, number>();
  const listener = Deno.listen({ hostname: "127.0.0.1", port });
  const connections = new Set<Deno.Conn>();
  const read = async (connection: Deno.Conn) => {
    connections.add(connection);
    let rest = "";
    try {
      for await (const text of connection.readable.pipeThrough(new TextDecoderStream())) {
        const lines = (rest + text).split("\n");
        rest = lines.pop() ?? "";
        for (const line of lines) applyStatsdLine(values, line);
      }
    } catch {
      // An exiting Envoy may reset the connection. The data that it flushed has already arrived.
    }
    connections.delete(connection);
  };
  const accept = async () => {
    const reading: Promise<void>[] = [];
    for await (const connection of listener) reading.push(read(connection));
    await Promise.all(reading);
  };
  const accepting = accept();
  return {
    port,
    value: (name) => values.get(name),
    async [Symbol.asyncDispose]() {
      listener.close();
      for (const connection of connections) closeIgnoringErrors(connection);
      await accepting;
    },
  };
}

/** Applies a statsd line, `name:value|c` or `name:value|g`, to `values`. Timers and other types are ignored. */
export function applyStatsdLine(values: Map<string, number>, line: string): void {
  const match = /^(.+):(-?\d+(?:\.\d+)?)\|([cg])$/.exec(line);
  if (match === null) return;
  const [, name, value, kind] = match as unknown as [string, string, string, string];
  values.set(name, kind === "c" ? (values.get(name) ?? 0) + Number(value) : Number(value));
}

function closeIgnoringErrors(connection: Deno.Conn): void {
  try {
    connection.close();
  } catch {
    // The readable stream has already closed the connection.
  }
}
