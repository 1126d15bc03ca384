import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { LastMessages } from "../../../../lib/adapters/reasons/last_messages.ts";
import type { Plan } from "../../../../lib/core/model/epoch.ts";
import { tempDir } from "../../../support/tempdir.ts";

const FLAGS = { baseId: 7, concurrency: 1, drainTimeMs: 1000, parentShutdownTimeMs: 2000, userArgs: [] };

Deno.test("Envoy's last stderr message is used as its exit reason only if it is a bare error or a panic", async () => {
  await using dir = tempDir();
  const plan = { bootstrapPath: dir.write("b.yaml", "node: {id: hunter2hunter2}") } as unknown as Plan;
  const messages = new LastMessages(dir.path, () => FLAGS);
  const extractReason = async (text: string, code = 1) => {
    Deno.writeTextFileSync(messages.removeOldFileAndGetPath(4), text);
    return await messages.consumeExitReason(4, plan, { code });
  };
  strictEqual(
    await extractReason("cannot bind '[::1]:80': Permission denied"),
    "cannot bind '[::1]:80': Permission denied",
  );
  const prefix = "[2026-12-17 09:16:51.502][1395]";
  strictEqual(
    await extractReason(`${prefix}[critical][assert] [a/b.cc:44] panic: cannot open [it]`),
    "panic: cannot open [it]",
  );
  strictEqual(await extractReason(`${prefix}[info][main] [source/server/server.cc:1] exiting`), undefined);
  strictEqual(await extractReason('{"level":"critical","text":"panic: no"}\n', 134), "panic: no");
  strictEqual(await extractReason("critical envoy panic: no\n", 134), "panic: no");
  strictEqual(await extractReason("info envoy exiting\n", 134), undefined);
  strictEqual(await extractReason("\n"), undefined);
  strictEqual(await messages.consumeExitReason(4, plan, { code: 1 }), undefined);
  match((await extractReason("no node hunter2hunter2"))!, /^no node \*\*\* \(see line 1, node\.id\)$/);
  deepStrictEqual([...Deno.readDirSync(dir.path)].map(({ name }) => name), ["b.yaml"]);
});
