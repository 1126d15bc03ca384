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
    /** The state of the binary switch that the fake core reports. */
    switched: undefined as "asked" | "on_trial" | "settling" | undefined,
    notNow: undefined as string | undefined,
    verdict: { version: "1.40.0" } as Verdict | ((path: string) => Verdict),
    checks: 0,
    checking: Promise.resolve(),
    /** Runs synchronously when a hot restart is triggered, to simulate an immediate reaction of the core. */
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
    /** Pushes a binary with the content `text`, simulates its epoch going LIVE and returns its digest. */
    async serve(text: string): Promise<string> {
      const switched = await change.push(upload(text), options);
      ok(switched.kind === "switched", JSON.stringify(switched));
      world.binaryPath = slots.pathOf(switched.digest);
      world.switched = "on_trial";
      return switched.digest!;
    },
    keep: () => settle(() => links.keep([])),
    undo: (path?: string) => settle(() => links.undo("it died", path)),
    /** Blocks the check of a pushed binary until the returned function is called. */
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

Deno.test("a binary that passes probation stays current and becomes the previous binary at the next push", async () => {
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

Deno.test("a failed binary is rolled back to the previous one, even if that one is still on probation", async () => {
  await using here = await stage();
  const one = await here.serve("one");
  strictEqual((await here.change.push(upload("two"), options)).kind, "switched");
  await here.undo(here.slots.pathOf(one));
  const { from, to, why } = here.told.find((fact) => fact.kind === "binary_undone")!;
  deepStrictEqual([from.length, to, why], [64, one, "it died"]);
  deepStrictEqual(await here.slots.links(), { current: one });
  strictEqual(await here.slots.take(), undefined);
});

Deno.test("a rollback that the core requests synchronously during the trigger is not missed", async () => {
  await using here = await stage();
  let undone = Promise.resolve();
  here.world.atOnce = () => undone = here.links.undo("it was dropped", "/envoy");
  strictEqual((await here.change.push(upload("one"), options)).kind, "switched");
  await undone;
  deepStrictEqual(await here.slots.links(), {});
  ok(here.toldKinds().includes("binary_undone"));
});

Deno.test("a push is refused while another switch is in progress or the service is stopping", async () => {
  await using here = await stage();
  const go = here.hold();
  const first = here.change.push(upload("one"), options);
  strictEqual(nameOf(await here.change.push(upload("two"), options)), "push_busy");
  await until("the first push is being checked", () => here.world.checks === 1);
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

Deno.test("if the epoch on probation dies while the next push is checked, both binaries are discarded", async () => {
  await using here = await stage();
  await here.serve("one");
  const go = here.hold();
  const second = here.change.push(upload("two"), options);
  await until("the second push is being checked", () => here.world.checks === 2);
  const undone = here.undo("/envoy");
  go();
  strictEqual(nameOf(await second), "push_not_now");
  await undone;
  deepStrictEqual(await here.slots.links(), {});
});

Deno.test("a push is refused if the epoch on probation dies while the symlinks are being written", async () => {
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

Deno.test("probation can end while the next push is being received, and that push continues", async () => {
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

Deno.test("a binary accepted just before shutdown needs no repair at the next start", async () => {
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

Deno.test("a binary that another handoff has already started is not rolled back", async () => {
  await using here = await stage();
  const one = await here.serve("one");
  await here.undo(here.slots.pathOf(one));
  deepStrictEqual([await here.slots.links(), here.toldKinds()], [{ current: one }, ["binary_switched"]]);
});

Deno.test("a binary that fails its check is not stored, and the store's lock is released", async () => {
  await using here = await stage();
  here.world.verdict = refusal("hot_restart_version_differs", "other");
  strictEqual(nameOf(await here.change.push(upload("one"), options)), "hot_restart_version_differs");
  deepStrictEqual(await here.slots.list(undefined), []);
  strictEqual(await here.slots.take(), undefined);
  here.slots.release();
});

Deno.test("a refusal refers to the pushed executable, not to its temporary file", async () => {
  await using here = await stage();
  here.world.verdict = (path: string) => refusal("binary_not_elf", `run ${path}: not an ELF executable`);
  const pushed = await here.change.push(upload("one"), options);
  strictEqual(pushed.kind === "refused" && pushed.refusal.detail, "run the pushed executable: not an ELF executable");
});

Deno.test("after a rollback from a binary that another tool linked, `current` points to the serving binary", async () => {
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

Deno.test("if a push fails as the serving epoch dies, `current` is rolled back unless another tool has changed it", async () => {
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
    // The core requests both rollbacks in the same transition.
    await Promise.all([
      links.undo("superseded_by_crash", slots.pathOf(one)),
      links.undo("it died", "/envoy", slots.pathOf(one)),
    ]);
    strictEqual((await slots.links()).current, isNewer ? received.digest : undefined);
  }
});
