import assert from "node:assert/strict";
import type { Effect } from "../../../lib/core/model/effect.ts";
import type { EventData } from "../../../lib/core/model/event.ts";
import { Performer, type ServicePorts } from "../../../lib/runtime/service/perform.ts";
import { Timers } from "../../../lib/runtime/service/timers.ts";
import { SystemClock } from "../../../lib/adapters/system/clock.ts";

for (const kind of ["ask_identity", "ask_inventory"] as const) {
  Deno.test(`periodic ${kind} requests are coalesced into one in flight and one queued per epoch`, async () => {
    const answers: (() => void)[] = [];
    const asked = () => new Promise<undefined>((resolve) => answers.push(() => resolve(undefined)));
    const heard: EventData[] = [];
    const clock = new SystemClock();
    const performer = new Performer(
      { admin: { identity: asked, inventory: asked } } as unknown as ServicePorts,
      clock,
      new Timers(clock, () => {}),
      (happening) => heard.push(happening),
      (where, error) => assert.fail(`${where}: ${error}`),
    );
    const ask = (attempt: number): Effect => ({ kind, attempt, admin: { kind: "unix", path: "/none" } });
    const turn = () => new Promise((resolve) => setTimeout(resolve));
    for (let i = 0; i < 10; i++) performer.perform(ask(1));
    performer.perform(ask(2));
    assert.equal(answers.length, 2, "each epoch must get one request");
    answers[0]!();
    await turn();
    assert.equal(answers.length, 3, "the queued request must be sent after the first response");
    answers[2]!();
    await turn();
    assert.equal(answers.length, 3);
    const [first, second] = heard.map((one) => "askedAtMs" in one ? one.askedAtMs : NaN);
    assert.ok(first! < second!, "the timestamp must be when the request was sent, not when it was queued");
  });
}
