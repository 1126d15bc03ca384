import assert from "node:assert/strict";
import type { Effect } from "../../../lib/core/model/effect.ts";
import type { EventData } from "../../../lib/core/model/event.ts";
import { Performer, type ServicePorts } from "../../../lib/runtime/service/perform.ts";
import { Timers } from "../../../lib/runtime/service/timers.ts";
import { SystemClock } from "../../../lib/adapters/system/clock.ts";

for (const kind of ["ask_identity", "ask_inventory"] as const) {
  Deno.test(`${kind} + questions by a clock don't pile up: one is under way, and one follows for all that came meanwhile`, async () => {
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
    assert.equal(answers.length, 2, "each epoch is asked once");
    answers[0]!();
    await turn();
    assert.equal(answers.length, 3, "and again, after its answer");
    answers[2]!();
    await turn();
    assert.equal(answers.length, 3);
    const [first, second] = heard.map((one) => "askedAtMs" in one ? one.askedAtMs : NaN);
    assert.ok(first! < second!, "it was asked when it was asked, not when it was wished for");
  });
}
