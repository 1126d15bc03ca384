import type { Socket } from "node:net";
import type { Connection } from "./connection.ts";

/** How long a closed socket stays open so that the client can read the last response. */
const LINGER_MS = 500;

/** Adapts a node:tls socket to the `Connection` interface of the API's HTTP server. */
export function adaptNodeSocket(socket: Socket): Connection {
  const chunks: Uint8Array[] = [];
  let ended = false;
  let wake = () => {};
  const end = () => {
    ended = true;
    wake();
  };
  socket.on("data", (chunk: Uint8Array) => {
    chunks.push(chunk);
    // Pause after each chunk and leave the rest in the kernel, so that a client cannot exhaust epochd's memory.
    socket.pause();
    wake();
  });
  socket.on("end", end);
  socket.on("close", end);
  socket.on("error", end);
  let closed = false;
  return {
    async read(buffer) {
      while (chunks.length === 0) {
        if (ended || closed) return null;
        await new Promise<void>((resolve) => {
          wake = resolve;
          socket.resume();
        });
      }
      const chunk = chunks[0]!;
      const part = chunk.subarray(0, buffer.length);
      buffer.set(part);
      if (part.length === chunk.length) chunks.shift();
      else chunks[0] = chunk.subarray(part.length);
      return part.length;
    },
    write(bytes) {
      if (closed || socket.destroyed) return Promise.reject(new Error("the connection is closed"));
      return new Promise((resolve, reject) => {
        const onDisconnect = () => reject(new Error("the client has disconnected"));
        socket.once("close", onDisconnect);
        socket.write(bytes, (error) => {
          socket.off("close", onDisconnect);
          if (error) reject(error);
          else resolve(bytes.length);
        });
      });
    },
    close() {
      if (closed) return;
      closed = true;
      wake();
      socket.end();
      const timer = setTimeout(() => socket.destroy(), LINGER_MS);
      Deno.unrefTimer(timer as unknown as number);
    },
  };
}
