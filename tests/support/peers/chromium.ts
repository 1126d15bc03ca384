/**
 * Drives one page in headless Chromium over the DevTools protocol.
 *
 * @module
 */
import { debianProgram } from "../system/debian_program.ts";
import { fetchOnce } from "../traffic/http_client.ts";
import { tempDir } from "../tempdir.ts";
import { until, within } from "../until.ts";

/** Returns why browser tests must be skipped, or undefined if Chromium is installed. */
export function chromiumSkipReason(): string | undefined {
  return debianProgram("chromium").skipReason;
}

export interface Browser extends AsyncDisposable {
  navigate(url: string): Promise<void>;
  /** Evaluates a JavaScript expression in the page and returns its JSON-serialisable result. */
  evaluate<T>(expression: string): Promise<T>;
  /** Uncaught exceptions and browser log entries, such as Content Security Policy violations. */
  readonly errors: readonly string[];
  /** URLs of all requests that the page has sent. */
  readonly requests: readonly string[];
  screenshot(path: string, scheme: "light" | "dark"): Promise<void>;
}

type DevToolsResponse = { readonly result?: Record<string, unknown>; readonly error?: { readonly message: string } };

export async function openBrowser(size = { width: 1280, height: 1500 }): Promise<Browser> {
  const profile = tempDir();
  const child = new Deno.Command("/usr/bin/chromium", {
    args: [
      ...[
        "--headless=new",
        "--no-sandbox",
        "--disable-gpu",
        "--disable-quic",
        "--no-first-run",
        "--disable-dev-shm-usage",
      ],
      ...["--disable-background-networking", "--disable-component-update", "--disable-sync", "--no-proxy-server"],
      ...[
        "--remote-debugging-port=0",
        `--user-data-dir=${profile.path}`,
        `--window-size=${size.width},${size.height}`,
        "about:blank",
      ],
    ],
    stdin: "null",
    stdout: "null",
    stderr: "null",
  }).spawn();
  const portFile = profile.at("DevToolsActivePort");
  const port = await until("Chromium listens", () => {
    try {
      const [line = ""] = Deno.readTextFileSync(portFile).split("\n");
      return line === "" ? undefined : Number(line);
    } catch {
      return undefined;
    }
  });
  // Chromium starts listening shortly before it opens its first page.
  const page = await until("Chromium has a page", async () => {
    const targets: readonly { type: string; webSocketDebuggerUrl: string }[] = JSON.parse(
      (await fetchOnce({ port }, { path: "/json/list" })).body,
    );
    return targets.find(({ type }) => type === "page");
  });
  const socket = new WebSocket(page.webSocketDebuggerUrl);
  await within("the DevTools WebSocket to open", new Promise((resolve) => socket.onopen = resolve));
  const errors: string[] = [];
  const requests: string[] = [];
  const waiting = new Map<number, (response: DevToolsResponse) => void>();
  const loads = new Set<() => void>();
  let last = 0;
  socket.onmessage = ({ data }) => {
    const message = JSON.parse(data);
    if (message.id !== undefined) return void waiting.get(message.id)?.(message);
    if (message.method === "Page.loadEventFired") { for (const load of loads) load(); }
    if (message.method === "Network.requestWillBeSent") requests.push(message.params.request.url);
    if (message.method === "Runtime.exceptionThrown") {
      errors.push(message.params.exceptionDetails.exception?.description ?? "exception");
    }
    if (message.method === "Log.entryAdded" && message.params.entry.source !== "network") {
      errors.push(message.params.entry.text);
    }
  };
  const send = async (method: string, params: Record<string, unknown> = {}): Promise<Record<string, unknown>> => {
    const id = ++last;
    const response = await within(
      method,
      new Promise<DevToolsResponse>((resolve) => {
        waiting.set(id, resolve);
        socket.send(JSON.stringify({ id, method, params }));
      }),
    );
    waiting.delete(id);
    if (response.error !== undefined) throw new Error(`${method}: ${response.error.message}`);
    return response.result ?? {};
  };
  for (const domain of ["Page", "Runtime", "Log", "Network"]) await send(`${domain}.enable`);
  return {
    errors,
    requests,
    async navigate(url) {
      const loaded = new Promise<void>((resolve) => loads.add(resolve));
      await send("Page.navigate", { url });
      await within(`${url} to load`, loaded);
      loads.clear();
    },
    async evaluate(expression) {
      const { result, exceptionDetails } = await send("Runtime.evaluate", {
        expression,
        awaitPromise: true,
        returnByValue: true,
      }) as {
        result: { value: never };
        exceptionDetails?: { text: string };
      };
      if (exceptionDetails !== undefined) throw new Error(`${expression}: ${exceptionDetails.text}`);
      return result.value;
    },
    async screenshot(path, scheme) {
      await send("Emulation.setEmulatedMedia", { features: [{ name: "prefers-color-scheme", value: scheme }] });
      await new Promise((resolve) => setTimeout(resolve, 300));
      const { data } = await send("Page.captureScreenshot", { format: "png" });
      Deno.writeFileSync(path, Uint8Array.from(atob(data as string), (char) => char.charCodeAt(0)));
    },
    async [Symbol.asyncDispose]() {
      await send("Browser.close").catch(() => {});
      socket.close();
      await within("Chromium to exit", child.status).catch(() => child.kill("SIGKILL"));
      // Retry, because Chromium's helper processes keep writing to the profile briefly after it exits.
      await until("Chromium's profile directory is removed", () => {
        try {
          Deno.removeSync(profile.path, { recursive: true });
          return true;
        } catch (error) {
          return error instanceof Deno.errors.NotFound;
        }
      });
    },
  };
}

/** Forwards a local TCP port to a unix socket, like `ssh -L`. */
export function forwardPortToSocket(path: string): Disposable & { readonly port: number } {
  const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const open = new Set<Deno.Conn>();
  const pipe = async (from: Deno.Conn, to: Deno.Conn) => {
    try {
      const buffer = new Uint8Array(16_384);
      for (let count = await from.read(buffer); count !== null; count = await from.read(buffer)) {
        for (let done = 0; done < count;) done += await to.write(buffer.subarray(done, count));
      }
    } catch {
      /* One side closed the connection. */
    } finally {
      for (const side of [from, to]) {
        open.delete(side);
        try {
          side.close();
        } catch { /* Already closed. */ }
      }
    }
  };
  void (async () => {
    for await (const near of listener) {
      const far = await Deno.connect({ transport: "unix", path }).catch(() => undefined);
      if (far === undefined) {
        near.close();
        continue;
      }
      open.add(near).add(far);
      void pipe(near, far);
      void pipe(far, near);
    }
  })();
  return {
    port: (listener.addr as Deno.NetAddr).port,
    [Symbol.dispose]() {
      listener.close();
      for (const side of open) {
        try {
          side.close();
        } catch { /* Already closed. */ }
      }
    },
  };
}
