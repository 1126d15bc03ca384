import { until } from "../../../support/until.ts";

/** Python script that listens without accepting and fills its own backlog. Deno cannot set the backlog length. */
const PROGRAM = `
import socket, sys, time
port = int(sys.argv[1])
listener = socket.socket()
listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
listener.bind(("127.0.0.1", port))
listener.listen(0)
waiting = []
for _ in range(4):
    one = socket.socket()
    one.setblocking(False)
    try:
        one.connect(("127.0.0.1", port))
    except BlockingIOError:
        pass
    waiting.append(one)
print("full", flush=True)
sys.stdin.read()
`;

/** Makes the kernel drop SYNs to `port`, like a host that is down, until the result is disposed of. */
export async function listenWithFullBacklog(port: number): Promise<AsyncDisposable> {
  const child = new Deno.Command("python3", { args: ["-c", PROGRAM, String(port)], stdin: "piped", stdout: "piped" })
    .spawn();
  const reader = child.stdout.getReader();
  await until("the listen backlog is full", async () => (await reader.read()).value !== undefined);
  return {
    async [Symbol.asyncDispose]() {
      await child.stdin.close();
      await child.status;
      await reader.cancel();
    },
  };
}
