import assert from "node:assert/strict";
import { type Refusal, refusal } from "../../../lib/core/model/refusal.ts";
import { initialState, type State } from "../../../lib/core/model/state.ts";
import { BinaryPushes } from "../../../lib/runtime/binaries/push.ts";
import { type TempDir, tempDir } from "../../support/tempdir.ts";
import { encodeUtf8, listStoreEntries, makeUpload, prepareStore } from "../adapters/binary_store/store_fixture.ts";
import { createConfigFixture } from "./config_fixture.ts";

/** Returns a serving service whose pushes resolve to `switched` or to their refusal. */
async function startService(dir: TempDir, check: (path: string) => Promise<Refusal | void>) {
  await using fixture = await createConfigFixture();
  const { newest, settings, state } = fixture.epochs.getService("edge")!;
  const serving: State = { ...state, phase: { kind: "serving", epoch: newest, compare: undefined } };
  const service = { name: "edge", settings, state: serving };
  const same = (digest: string) => Promise.resolve(digest);
  const pushes = new BinaryPushes({
    service,
    store: await prepareStore(dir),
    digests: { toSha256: same, fromSha256: same },
    check: async ({ path }) => await check(path) ?? { version: "1.40.0" },
    request: () => Promise.resolve("r1"),
    log: () => {},
  });
  const push = async () => {
    const options = { force: false, cold: false, clientDisconnected: new AbortController().signal };
    const result = await pushes.push(makeUpload(encodeUtf8("new")), options);
    return result.kind === "refused" ? `${result.refusal.name}: ${result.refusal.detail}` : result.kind;
  };
  return Object.assign(service, { push });
}

Deno.test("a binary that fails its check is not stored, and its refusal does not name the temporary file", async () => {
  await using dir = tempDir();
  const { push } = await startService(dir, (path) => Promise.resolve(refusal("spawn_failed", `run ${path}: no`)));
  assert.deepEqual([await push(), listStoreEntries(dir)], ["spawn_failed: run the pushed executable: no", []]);
});

Deno.test("a push is refused during another one, and if the service stops serving during its check", async () => {
  await using dir = tempDir();
  let during = async () => assert.match(await service.push(), /^push_busy/);
  const service = await startService(dir, () => during());
  assert.equal(await service.push(), "switched");
  during = () => Promise.resolve(void (service.state = initialState));
  assert.match(await service.push(), /^push_not_now/);
});
