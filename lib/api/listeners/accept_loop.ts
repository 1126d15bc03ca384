export interface Listening {
  /** Stops accepting new connections immediately. */
  close(): void;
}

const BACKOFF_MS = 100;
const CLIENT_GONE = [Deno.errors.NotConnected, Deno.errors.ConnectionAborted, Deno.errors.ConnectionReset];

/**
 * Passes every accepted connection to `onConnection` until the listener is closed. Accept errors do not stop the loop.
 */
export function startAcceptLoop<C extends Deno.Conn>(
  listener: { accept(): Promise<C>; close(): void },
  onConnection: (connection: C) => void,
): Listening {
  let isClosed = false;
  void (async () => {
    while (!isClosed) {
      try {
        onConnection(await listener.accept());
      } catch (error) {
        // The client reset the connection before it was accepted. Do not back off, or ten resets a second could block
        // the port.
        if (CLIENT_GONE.some((kind) => error instanceof kind)) continue;
        // A transient error such as running out of file descriptors. Back off to avoid a busy loop.
        if (!isClosed) await new Promise((resolve) => setTimeout(resolve, BACKOFF_MS));
      }
    }
  })();
  return {
    close() {
      if (!isClosed) listener.close();
      isClosed = true;
    },
  };
}
