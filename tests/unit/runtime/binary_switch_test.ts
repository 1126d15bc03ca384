import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { FileBinaryStore } from "../../../lib/adapters/binary_store/binary_store.ts";
import type { Plan } from "../../../lib/core/model/epoch.ts";
import { type Refusal, refusal } from "../../../lib/core/model/refusal.ts";
import type { SupervisorFact } from "../../../lib/observe/log/supervisor_fact.ts";
import { BinarySwitch } from "../../../lib/runtime/binaries/binary_switch.ts";
import { SwitchedLinks } from "../../../lib/runtime/binaries/switched_links.ts";
import type { Switched, Upload } from "../../../lib/runtime/binaries/binaries.ts";
import { tempDir } from "../../support/tempdir.ts";
import { until } from "../../support/until.ts";

const options = { force: false, drained: false, gone: new AbortController().signal };

function upload(text: string): Upload {
  return {
    pieces: (async function* () {
      yield await Promise.resolve(new TextEncoder().encode(text));
    })(),
  };
}

type Verdict = { readonly version: string } | Refusal;

async function stage() {
  const directory = tempDir();
  const slots = new FileBinaryStore(
    directory.at("slots"),
    () => ({ publicKeys: [], maxBytes: 100, installed: "/envoy" }),
  );
  await slots.prepare();
  const told: SupervisorFact[] = [];
  const links = new SwitchedLinks("envoy", slots, (fact) => void told.push(fact));
  const world = {
    binaryPath: "/envoy" as string | undefined,
    /** What the core says. */
    switched: undefined as "asked" | "on_trial" | "settling" | undefined,
    notNow: undefined as string | undefined,
    verdict: { version: "1.40.0" } as Verdict | ((path: string) => Verdict),
    checks: 0,
    checking: Promise.resolve(),
    /** What the core does within the asking. */
    atOnce: () => {},
  };
  let requests = 0;
  const change: BinarySwitch = new BinarySwitch({
    service: "envoy",
    slots,
    links,
    serving: () => world.binaryPath === undefined ? undefined : { binaryPath: world.binaryPath } as Plan,
    switched: () => world.switched,
    notNow: () => world.notNow,
    check: async (path) => {
      world.checks++;
      await world.checking;
      return typeof world.verdict === "function" ? world.verdict(path) : world.verdict;
    },
    trigger: () => {
      world.switched = "asked";
      world.atOnce();
      return `r${++requests}`;
    },
    tell: (fact) => void told.push(fact),
  });
  const settle = async (write: () => Promise<void>) => {
    world.switched = "settling";
    await write();
    world.switched = undefined;
  };
  return {
    slots,
    told,
    world,
    change,
    links,
    /** Pushes and goes LIVE. */
    async serve(text: string): Promise<string> {
      const switched = await change.push(upload(text), options);
      ok(switched.kind === "switched", JSON.stringify(switched));
      world.binaryPath = slots.pathOf(switched.digest);
      world.switched = "on_trial";
      return switched.digest!;
    },
    keep: () => settle(() => links.keep([])),
    undo: (path?: string) => settle(() => links.undo("it died", path)),
    /** Holds the check until the result is called. */
    hold(): () => void {
      const { promise, resolve } = Promise.withResolvers<void>();
      world.checking = promise;
      return resolve;
    },
    toldKinds: () => told.map(({ kind }) => kind),
    async [Symbol.asyncDispose]() {
      await links.close();
      await directory[Symbol.asyncDispose]();
    },
  };
}

const nameOf = (switched: Switched) => switched.kind === "refused" ? switched.refusal.name : switched.kind;

Deno.test("switch: one that has proved itself stays linked, and the next one goes on from there", async () => {
  await using here = await stage();
  const one = await here.serve("one");
  deepStrictEqual(await here.slots.links(), { current: one });
  const listed = await here.change.list();
  deepStrictEqual(listed.kind === "listed" && listed.list.trial, { to: one, live: true });
  await here.keep();
  deepStrictEqual(here.toldKinds(), ["binary_switched", "binary_proven"]);
  const two = await here.serve("two");
  deepStrictEqual(await here.slots.links(), { current: two, previous: one });
});

Deno.test("switch: one that fails goes back to what was linked before, on trial or not", async () => {
  await using here = await stage();
  const one = await here.serve("one");
  strictEqual((await here.change.push(upload("two"), options)).kind, "switched");
  await here.undo(here.slots.pathOf(one));
  const { from, to, why } = here.told.find((fact) => fact.kind === "binary_undone")!;
  deepStrictEqual([from.length, to, why], [64, one, "it died"]);
  deepStrictEqual(await here.slots.links(), { current: one });
  strictEqual(await here.slots.take(), undefined);
});

Deno.test("switch: what the core does while a hot restart is asked for is not missed", async () => {
  await using here = await stage();
  let undone = Promise.resolve();
  here.world.atOnce = () => undone = here.links.undo("it was dropped", "/envoy");
  strictEqual((await here.change.push(upload("one"), options)).kind, "switched");
  await undone;
  deepStrictEqual(await here.slots.links(), {});
  ok(here.toldKinds().includes("binary_undone"));
});

Deno.test("switch: one at a time, and not where no epoch serves", async () => {
  await using here = await stage();
  const go = here.hold();
  const first = here.change.push(upload("one"), options);
  strictEqual(nameOf(await here.change.push(upload("two"), options)), "push_busy");
  await until("it is checked", () => here.world.checks === 1);
  strictEqual(nameOf(await here.change.rollBack(undefined, options)), "push_busy");
  go();
  strictEqual((await first).kind, "switched");
  for (const switched of ["asked", "settling"] as const) {
    here.world.switched = switched;
    strictEqual(nameOf(await here.change.push(upload("two"), options)), "push_busy", switched);
  }
  await using other = await stage();
  other.world.notNow = "it is stopping";
  strictEqual(nameOf(await other.change.push(upload("two"), options)), "push_not_now");
});

Deno.test("switch: an epoch on trial that dies while the next push is checked ends that push and is undone itself", async () => {
  await using here = await stage();
  await here.serve("one");
  const go = here.hold();
  const second = here.change.push(upload("two"), options);
  await until("it is checked", () => here.world.checks === 2);
  const undone = here.undo("/envoy");
  go();
  strictEqual(nameOf(await second), "push_not_now");
  await undone;
  deepStrictEqual(await here.slots.links(), {});
});

Deno.test("switch: an epoch that dies while the links are written ends that push: what it would go back to has died", async () => {
  await using here = await stage();
  await here.serve("one");
  const { slots } = here;
  const switchTo = slots.switchTo.bind(slots);
  let undone = Promise.resolve();
  slots.switchTo = async (digest) => {
    const trial = await switchTo(digest);
    undone = here.undo("/envoy");
    return trial;
  };
  strictEqual(nameOf(await here.change.push(upload("two"), options)), "push_not_now");
  await undone;
  deepStrictEqual(await slots.links(), {});
});

Deno.test("switch: the end of a trial is told while the next push is taken in, which goes on", async () => {
  await using here = await stage();
  const one = await here.serve("one");
  const go = here.hold();
  const second = here.change.push(upload("two"), options);
  await here.keep();
  ok(here.toldKinds().includes("binary_proven"));
  go();
  const switched = await second;
  ok(switched.kind === "switched");
  deepStrictEqual(await here.slots.links(), { current: switched.digest, previous: one });
});

Deno.test("switch: kept at the end of the supervisor, nothing is mended at the next start", async () => {
  await using here = await stage();
  const one = await here.serve("one");
  void here.keep();
  await here.links.close();
  const later = new FileBinaryStore(
    here.slots.directory,
    () => ({ publicKeys: [], maxBytes: 100, installed: "/envoy" }),
  );
  deepStrictEqual([await later.prepare(), await later.links()], [{ repairs: [] }, { current: one }]);
});

Deno.test("switch: what another handoff has brought already is not taken back", async () => {
  await using here = await stage();
  const one = await here.serve("one");
  await here.undo(here.slots.pathOf(one));
  deepStrictEqual([await here.slots.links(), here.toldKinds()], [{ current: one }, ["binary_switched"]]);
});

Deno.test("switch: a check that says no leaves nothing, and what was before still stands", async () => {
  await using here = await stage();
  here.world.verdict = refusal("hot_restart_version_differs", "other");
  strictEqual(nameOf(await here.change.push(upload("one"), options)), "hot_restart_version_differs");
  deepStrictEqual(await here.slots.list(undefined), []);
  strictEqual(await here.slots.take(), undefined);
  here.slots.release();
});

Deno.test("switch: a refusal names the pushed executable, not the temporary file that it was", async () => {
  await using here = await stage();
  here.world.verdict = (path: string) => refusal("binary_not_elf", `run ${path}: not an ELF executable`);
  const pushed = await here.change.push(upload("one"), options);
  strictEqual(pushed.kind === "refused" && pushed.refusal.detail, "run the pushed executable: not an ELF executable");
});

Deno.test("switch: where the core goes back from what another tool has linked, current follows what serves", async () => {
  await using here = await stage();
  const one = await here.serve("one");
  await here.keep();
  const received = await here.slots.receive(upload("two"));
  ok(received.kind === "received");
  await here.slots.adopt(received, "1");
  await here.slots.switchTo(received.digest);
  await here.slots.accept();
  await here.undo(here.slots.pathOf(one));
  strictEqual((await here.slots.links()).current, one);
});

Deno.test("switch: a push that fails as the newest epoch dies + current follows what serves, but not from what another tool has linked", async () => {
  for (const isNewer of [false, true]) {
    await using here = await stage();
    const { links, slots } = here;
    const one = await here.serve("one");
    await here.keep();
    strictEqual((await here.change.push(upload("two"), options)).kind, "switched");
    const received = await slots.receive(upload("three"));
    ok(received.kind === "received");
    await slots.adopt(received, "1");
    if (isNewer) await slots.switchTo(received.digest);
    // Both in one step of the core.
    await Promise.all([
      links.undo("superseded_by_crash", slots.pathOf(one)),
      links.undo("it died", "/envoy", slots.pathOf(one)),
    ]);
    strictEqual((await slots.links()).current, isNewer ? received.digest : undefined);
  }
});
