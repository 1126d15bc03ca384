/**
 * Plays systemd's side of NOTIFY_SOCKET and records the notifications that it receives.
 *
 * @module
 */

import { until } from "../until.ts";

export interface Notice {
  readonly pid: number;
  readonly lines: readonly string[];
}

export interface NotifyPeer extends AsyncDisposable {
  readonly address: string;
  readonly notices: readonly Notice[];
  /** Returns the notification lines in order, optionally only those sent by `pid`. */
  lines(pid?: number): string[];
}

/** Starts the listener. It is written in Python because Deno before 2.9 has no abstract datagram sockets. */
export async function startNotifyPeer(address: string): Promise<NotifyPeer> {
  const script = decodeURIComponent(new URL("notify_peer.py", import.meta.url).pathname);
  const child = new Deno.Command("python3", { args: [script, address], stdin: "null", stdout: "piped" }).spawn();
  const notices: Notice[] = [];
  let isListening = false;
  const read = (async () => {
    let rest = "";
    for await (const text of child.stdout.pipeThrough(new TextDecoderStream())) {
      const lines = `${rest}${text}`.split("\n");
      rest = lines.pop()!;
      for (const line of lines) {
        const message = JSON.parse(line);
        if ("listening" in message) isListening = true;
        else notices.push(message);
      }
    }
  })();
  await until("the NOTIFY_SOCKET listener is ready", () => isListening);
  return {
    address,
    notices,
    lines: (pid) => notices.filter((notice) => pid === undefined || notice.pid === pid).flatMap(({ lines }) => lines),
    async [Symbol.asyncDispose]() {
      child.kill("SIGKILL");
      await child.status;
      await read;
    },
  };
}
