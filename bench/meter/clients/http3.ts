/**
 * Runs the Python HTTP/3 client (h3_client.py) and records the events that it prints.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { toolsDir } from "../../../tests/support/envoy/envoys.ts";
import type { ClientContext } from "../request_loop.ts";
import type { LossKind } from "../results/tally.ts";

const program = decodeURIComponent(new URL("h3_client.py", import.meta.url).pathname);

/** Returns why HTTP/3 cannot be measured on this machine, or undefined if it can. */
export function http3SkipReason(): string | undefined {
  return existsSync(pythonPath()) ? undefined : "aioquic is missing (install it with tools/setup.py --bench)";
}

function pythonPath(): string {
  return `${toolsDir()}/aioquic/bin/python`;
}

interface ClientEvent {
  readonly event: "ready" | "sent" | "answered" | "closeNotices" | "lost" | "session";
  readonly atMs: number;
  readonly tookMs: number;
  readonly agoMs: number;
  readonly openedAgoMs: number;
  readonly lastAgoMs: number;
  readonly kind: LossKind;
  readonly detail: string;
}

export async function runHttp3Clients(context: ClientContext, connections: number): Promise<void> {
  const { endpoints, runState, everyMs, sessionMs, tally } = context;
  const flags = {
    "--host": endpoints.hostname,
    "--port": endpoints.quic,
    "--authority": endpoints.authorityPath,
    "--connections": connections,
    "--every-ms": everyMs,
    "--session-ms": sessionMs,
  };
  const child = new Deno.Command(pythonPath(), {
    args: ["-u", program, ...Object.entries(flags).flat().map(String)],
    stdin: "piped",
    stdout: "piped",
    stderr: "piped",
    // Detach the client from the terminal, so that Ctrl-C reaches only the meter, which then stops the client.
    detached: true,
  }).spawn();
  const errors = new Response(child.stderr).text();
  const writer = child.stdin.getWriter();
  const watch = setInterval(() => {
    if (!runState.stopping) return;
    clearInterval(watch);
    writer.write(new TextEncoder().encode("leave\n")).catch(() => {});
  }, 20);
  const close = () => void writer.close().catch(() => {});
  runState.signal.addEventListener("abort", close);
  let open = 0;
  try {
    let rest = "";
    for await (const text of child.stdout.pipeThrough(new TextDecoderStream())) {
      const lines = (rest + text).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines) onClientEvent(JSON.parse(line));
    }
  } finally {
    clearInterval(watch);
    runState.signal.removeEventListener("abort", close);
  }
  // Requests still in flight at the end of the measurement do not count as lost.
  for (; open > 0; open--) tally.undoSent();
  const { code } = await child.status;
  if (code !== 0) throw new Error(`the HTTP/3 client exited with ${code}: ${(await errors).trim().split("\n").at(-1)}`);

  function onClientEvent(message: ClientEvent): void {
    switch (message.event) {
      case "sent":
        open++;
        return tally.recordSent();
      case "answered":
        open--;
        return tally.recordResponse(message.tookMs, message.atMs);
      case "closeNotices":
        return tally.recordGracefulClose();
      case "lost":
        open--;
        return tally.recordLoss({
          kind: message.kind,
          sentAtMs: message.atMs - message.agoMs,
          atMs: message.atMs,
          detail: message.detail,
        });
      case "session":
        return tally.recordConnectionLifetime({
          openedAtMs: message.atMs - message.openedAgoMs,
          lastAtMs: message.atMs - message.lastAgoMs,
        });
      case "ready":
        return;
    }
  }
}
