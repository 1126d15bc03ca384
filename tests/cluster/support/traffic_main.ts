/**
 * Runs test traffic and its upstream in a node's network namespace, controlled by JSON lines on stdin.
 *
 *     {"hold": {"chunks": 50, "everyMs": 100}}   opens a stream; replies {"held": N} after its first chunk
 *     {"snapshot": true}                         replies with the report so far
 *     {"stop": true}                             replies with the final report and exits, as does EOF on stdin
 *
 * @module
 */
import { TextLineStream } from "./lines.ts";
import { startTraffic } from "../../support/traffic/traffic.ts";
import { startUpstream } from "../../support/traffic/upstream.ts";

const { upstreamPort, ...options } = JSON.parse(Deno.args[0]!);
const encoder = new TextEncoder();
const reply = (value: unknown) => void Deno.stdout.writeSync(encoder.encode(`${JSON.stringify(value)}\n`));

await using _upstream = startUpstream(upstreamPort, "0.0.0.0");
await using traffic = startTraffic(options);
let held = 0;
reply({ started: true });
for await (const line of Deno.stdin.readable.pipeThrough(new TextDecoderStream()).pipeThrough(new TextLineStream())) {
  const command = JSON.parse(line);
  if (command.hold !== undefined) {
    await traffic.hold(command.hold).opened;
    reply({ held: ++held });
  } else if (command.snapshot === true) reply(traffic.snapshot());
  else break;
}
reply(await traffic.stop());
// Exit explicitly, because a pending connect to a dead node would keep the process alive for two minutes.
Deno.exit();
