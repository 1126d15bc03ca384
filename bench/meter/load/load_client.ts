/**
 * Fallback load generator for machines without wrk. It sends the same requests and writes the same log format. It runs
 * as a separate process so that it does not distort the latencies of the meter's other clients.
 *
 *     load_client.ts URL LOGS PERIOD_MS [leave]
 *
 * @module
 */
import { HttpConnection, HttpFailure } from "../../../tests/support/traffic/http_client.ts";
import { errorToLostRequest, now, sleep, TIMEOUT_MS } from "../request_loop.ts";

const CONNECTIONS = 16;
const FLUSH_MS = 200;
const AFTER_LOSS_MS = 20;

const [url = "", logs = "", period = "8", leave] = Deno.args;
const { hostname, port, pathname } = new URL(url);
const target = { hostname, port: Number(port) };
const over = new AbortController();
const errors = { refused: 0, reset: 0, unanswered: 0 };
let lines = "";
Deno.addSignalListener("SIGINT", () => over.abort());

const flush = () => {
  Deno.writeTextFileSync(`${logs}/all`, lines, { append: true });
  lines = "";
};
const parent = Deno.ppid;
const flushing = setInterval(() => {
  flush();
  // Stop if the parent process has changed, which means that the meter was killed.
  if (Deno.ppid !== parent) over.abort();
}, FLUSH_MS);
await Promise.all(Array.from({ length: CONNECTIONS }, runClient));
clearInterval(flushing);
flush();
Deno.stdout.writeSync(new TextEncoder().encode(JSON.stringify(errors)));
Deno.exit(0);

async function runClient(): Promise<void> {
  const periodMs = Number(period);
  let connection: HttpConnection | undefined;
  let dueAtMs = now() + Math.random() * periodMs;
  while (!over.signal.aborted) {
    await sleep(dueAtMs - now(), over.signal);
    if (over.signal.aborted) break;
    dueAtMs = Math.max(dueAtMs + periodMs, now() - periodMs);
    const sentAtMs = now();
    try {
      if (!connection?.reusable) {
        connection?.close();
        connection = await HttpConnection.open(target, TIMEOUT_MS);
      }
      const { status, headers } = await connection.request({ path: pathname, timeoutMs: TIMEOUT_MS });
      const closing = /\bclose\b/i.test(headers.get("connection") ?? "");
      const took = Math.round(1000 * (now() - sentAtMs));
      lines += `${Math.round(1000 * sentAtMs)}\t${status}\t${took}\t${closing ? 1 : 0}\n`;
      if (closing && leave === "leave") break;
    } catch (error) {
      connection?.close();
      connection = undefined;
      const { kind } = errorToLostRequest(error, sentAtMs);
      if (kind === "refused" || kind === "unanswered") errors[kind]++;
      else if (kind === "reset") errors.reset++;
      else throw error instanceof HttpFailure ? error : new Error(String(error));
      dueAtMs = now() + AFTER_LOSS_MS;
    }
  }
  connection?.close();
}
