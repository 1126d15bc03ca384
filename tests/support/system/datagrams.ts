/**
 * Unix datagram sockets for tests. A Python helper process holds each socket, because a Deno datagram socket cannot
 * send while a receive is pending.
 *
 * @module
 */

import { until, within } from "../until.ts";

export interface Datagram {
  readonly from: string;
  readonly hex: string;
}

/** A bound unix datagram socket that records what it receives and sends to one fixed address. */
export class DatagramSocket implements AsyncDisposable {
  readonly received: Datagram[] = [];
  readonly #child: Deno.ChildProcess;
  readonly #writer: WritableStreamDefaultWriter<Uint8Array>;
  readonly #read: Promise<void>;
  #sent = 0;
  #acknowledged = 0;
  #isBound = false;

  /**
   * `name` and `to` are paths, or abstract names without the leading NUL. `padded` pads abstract names as Envoy does.
   */
  constructor(name: string, to: string, readonly padded = true) {
    const main = new URL("./datagrams_main.py", import.meta.url).pathname;
    const pad = (text: string) => padded && !text.startsWith("/") ? text.padEnd(107, "\0") : text;
    this.#child = new Deno.Command("python3", {
      args: [main, ...[name, to].map((text) => encodeURIComponent(pad(text)))],
      stdin: "piped",
      stdout: "piped",
      stderr: "inherit",
    }).spawn();
    this.#writer = this.#child.stdin.getWriter();
    this.#read = this.#readHelperOutput();
  }

  async untilBound(): Promise<this> {
    await until("the socket is bound", () => this.#isBound);
    return this;
  }

  /** Sends a datagram. Resolves once the kernel has accepted or rejected it. */
  async send(bytes: Uint8Array): Promise<void> {
    const count = ++this.#sent;
    await this.#writer.write(new TextEncoder().encode(`${toHex(bytes)}\n`));
    await until("the datagram is sent", () => this.#acknowledged >= count, { everyMs: 2 });
  }

  async #readHelperOutput(): Promise<void> {
    let rest = "";
    for await (const text of this.#child.stdout.pipeThrough(new TextDecoderStream())) {
      const lines = (rest + text).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines) {
        if (line === "bound") this.#isBound = true;
        else if (line.startsWith("sent ")) this.#acknowledged++;
        else this.received.push(JSON.parse(line) as Datagram);
      }
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#writer.close().catch(() => {});
    await within("the datagram helper process to exit", this.#child.status);
    await this.#read;
  }
}

export function toHex(bytes: Uint8Array): string {
  return [...bytes].map((byte) => byte.toString(16).padStart(2, "0")).join("");
}

export function fromHex(hex: string): Uint8Array<ArrayBuffer> {
  return Uint8Array.from({ length: hex.length / 2 }, (_, at) => parseInt(hex.slice(2 * at, 2 * at + 2), 16));
}
