import assert from "node:assert/strict";
import type { Effect } from "../../../lib/core/model/effect.ts";
import type { EventData } from "../../../lib/core/model/event.ts";
import { EffectRunner, type ServicePorts } from "../../../lib/runtime/service/effect_runner.ts";
import { Timers } from "../../../lib/runtime/service/timers.ts";
import { SystemClock } from "../../../lib/adapters/system/clock.ts";

const nextTick = () => new Promise((resolve) => setTimeout(resolve));

function createRunner(ports: Partial<Record<keyof ServicePorts, unknown>>) {
  const events: EventData[] = [];
  const clock = new SystemClock();
  const runner = new EffectRunner(
    ports as ServicePorts,
    clock,
    new Timers(clock, () => {}),
    (event) => events.push(event),
    (where, error) => assert.fail(`${where}: ${error}`),
  );
  return { runner, events };
}

for (const kind of ["query_identity", "query_inventory"] as const) {
  Deno.test(`periodic ${kind} requests are coalesced into one in flight and one queued per epoch`, async () => {
    const responders: (() => void)[] = [];
    const fakeAdminRequest = () => new Promise<undefined>((resolve) => responders.push(() => resolve(undefined)));
    const { runner, events } = createRunner({
      admin: { queryIdentity: fakeAdminRequest, queryLoadedResources: fakeAdminRequest },
    });
    const makeRequestEffect = (attempt: number): Effect => ({ kind, attempt, admin: { kind: "unix", path: "/none" } });
    for (let i = 0; i < 10; i++) runner.startEffect(makeRequestEffect(1));
    runner.startEffect(makeRequestEffect(2));
    assert.equal(responders.length, 2, "each epoch must get one request");
    responders[0]!();
    await nextTick();
    assert.equal(responders.length, 3, "the queued request must be sent after the first response");
    responders[2]!();
    await nextTick();
    assert.equal(responders.length, 3);
    const [first, second] = events.map((one) => "sentAtMs" in one ? one.sentAtMs : NaN);
    assert.ok(first! < second!, "the timestamp must be when the request was sent, not when it was queued");
  });
}

for (const isPresent of [true, undefined]) {
  Deno.test(`a slow query for UDP listeners does not replace the later result ${isPresent}`, async () => {
    const responders: ((isPresent: boolean | undefined) => void)[] = [];
    const { runner, events } = createRunner({
      draining: { hasUdpListeners: () => new Promise((resolve) => responders.push(resolve)) },
      preflight: { run: () => new Promise(() => {}) },
    });
    runner.startEffect({ kind: "query_udp_listeners" });
    runner.startEffect({ kind: "preflight", attempt: 1 } as Effect);
    responders[1]!(isPresent);
    responders[0]!(false);
    await nextTick();
    assert.deepEqual(events, [{ kind: "udp_listeners", isPresent }]);
  });
}
