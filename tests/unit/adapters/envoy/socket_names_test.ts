import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { getSocketPathPrefix, readHotRestartSockets } from "../../../../lib/adapters/envoy/hot_restart_sockets.ts";
import { SocketNames } from "../../../../lib/adapters/envoy/socket_names.ts";
import { freeBaseId, listHotRestartSockets } from "../../../support/envoy/base_ids.ts";
import { DatagramSocket } from "../../../support/system/datagrams.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { until } from "../../../support/until.ts";

function makeSocketNames(
  baseId: number,
  stateDir: string,
  more: { kind?: "files" | "abstract"; isShared?: boolean } = {},
) {
  return new SocketNames({ baseId, stateDir, kind: "files", isShared: true, ...more });
}

/** Spawns a long-running process in place of Envoy. */
function spawnSleep(): Deno.ChildProcess {
  return new Deno.Command("sleep", { args: ["600"], stdin: "null", stdout: "null", stderr: "null" }).spawn();
}

async function killAndWait(child: Deno.ChildProcess): Promise<void> {
  child.kill("SIGKILL");
  await child.status;
}

Deno.test("an Envoy with socket files also reserves its abstract socket name until it exits", async () => {
  await using dir = tempDir();
  const baseId = freeBaseId();
  const own = makeSocketNames(baseId, dir.path);
  const first = own.startWithReservedName(0, "/x/envoy", spawnSleep);
  ok("started" in first);
  deepStrictEqual(listHotRestartSockets(baseId), [`envoy_domain_socket_child_${baseId * 10}`]);
  const second = own.startWithReservedName(0, "/x/envoy", spawnSleep);
  ok("refusal" in second);
  strictEqual(second.refusal.name, "base_id_held");
  await killAndWait(first.started);
  await until("the abstract socket name is released", () => listHotRestartSockets(baseId).length === 0);
});

Deno.test("a later epoch starts even if its abstract name is taken, but not if another Envoy holds its socket files", async () => {
  await using dir = tempDir();
  const baseId = freeBaseId();
  const own = makeSocketNames(baseId, dir.path);
  await using _squatter = await new DatagramSocket(`envoy_domain_socket_child_${baseId * 10 + 1}`, "x").untilBound();
  const next = own.startWithReservedName(1, getSocketPathPrefix(dir.path), spawnSleep);
  ok("started" in next);
  await killAndWait(next.started);
  await using _older = await new DatagramSocket(`${getSocketPathPrefix(dir.path)}_child_${baseId * 10 + 1}`, "/x")
    .untilBound();
  const refused = own.startWithReservedName(4, getSocketPathPrefix(dir.path), spawnSleep);
  ok("refusal" in refused);
  strictEqual(refused.refusal.name, "spawn_failed");
});

Deno.test("a joining epoch uses its predecessor's kind of sockets, and only epoch 0 uses the configured kind", async () => {
  await using dir = tempDir();
  const baseId = freeBaseId();
  const path = getSocketPathPrefix(dir.path);
  const [files, abstract] = [
    makeSocketNames(baseId, dir.path),
    makeSocketNames(baseId, dir.path, { kind: "abstract" }),
  ];
  deepStrictEqual([files, abstract].map((one) => [one.getSocketPath(0), one.getSocketPath(1)]), [[path, path], [
    undefined,
    undefined,
  ]]);
  {
    await using _parent = await new DatagramSocket(`envoy_domain_socket_parent_${baseId * 10}`, "x").untilBound();
    deepStrictEqual([files.getSocketPath(1), files.getSocketPath(0), files.getKindIfDiffersFromConfig(undefined)], [
      undefined,
      path,
      "abstract",
    ]);
    // If no other supervisor shares the base id, an abstract hot restart socket for it must belong to an unrelated
    // process, so the socket file is used.
    strictEqual(makeSocketNames(baseId, dir.path, { isShared: false }).getSocketPath(1), path);
  }
  await using _parent = await new DatagramSocket(`${path}_parent_${baseId * 10}`, "/x").untilBound();
  deepStrictEqual([abstract.getSocketPath(1), abstract.getSocketPath(0), abstract.getKindIfDiffersFromConfig(path)], [
    path,
    undefined,
    "files",
  ]);
});

Deno.test("hot restart socket files count only while bound, and take precedence over the reserved abstract name", async () => {
  await using dir = tempDir();
  const baseId = freeBaseId();
  const path = getSocketPathPrefix(dir.path);
  const readSockets = async () =>
    (await readHotRestartSockets(baseId, { path })).map((
      { role, socketIndex, inode },
    ) => [role, socketIndex, inode > 0]);
  {
    await using _reservedName = await new DatagramSocket(`envoy_domain_socket_child_${baseId * 10 + 2}`, "x")
      .untilBound();
    await using _child = await new DatagramSocket(`${path}_child_${baseId * 10 + 2}`, "/x").untilBound();
    await using _parent = await new DatagramSocket(`${path}_parent_${baseId * 10 + 2}`, "/x").untilBound();
    deepStrictEqual(await readSockets(), [["child", 2, true], ["parent", 2, true]]);
  }
  await until("the sockets are closed", async () => (await readSockets()).length === 0);
  deepStrictEqual([...Deno.readDirSync(dir.path)].length, 2, "the socket files must still exist");
});

Deno.test("an Envoy's exit is explained by a removed socket file or a socket name held by another process", async () => {
  await using dir = tempDir();
  const baseId = freeBaseId();
  const own = makeSocketNames(baseId, dir.path);
  const path = getSocketPathPrefix(dir.path);
  strictEqual(await own.diagnoseSocketFailure(0, path), undefined);
  match(await own.diagnoseSocketFailure(3, path) ?? "", new RegExp(`envoy_parent_${baseId * 10 + 2}, .* was removed$`));
  dir.write(`envoy_parent_${baseId * 10 + 2}`, "");
  strictEqual(await own.diagnoseSocketFailure(3, path), undefined);
  strictEqual(await own.diagnoseSocketFailure(1, undefined), undefined);
  await using _other = await new DatagramSocket(`envoy_domain_socket_parent_${baseId * 10 + 1}`, "x").untilBound();
  match(
    await own.diagnoseSocketFailure(1, undefined) ?? "",
    /^process \d+ has bound its hot restart socket envoy_domain_socket_parent_\d+1$/,
  );
});
