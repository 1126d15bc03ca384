/**
 * Tests starting Envoy when /dev/shm is full or read-only. Each test uses its own mount namespace.
 *
 * @module
 */
import assert from "node:assert/strict";
import { bootstrapText } from "../support/envoy/bootstrap.ts";
import { freeBaseId } from "../support/envoy/base_ids.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import { epochdCommand, runEpochd } from "../support/epochd.ts";
import { freePorts } from "../support/ports.ts";
import { tempDir } from "../support/tempdir.ts";

const mayMount = Deno.uid() === 0 &&
  new Deno.Command("unshare", { args: ["-m", "mount", "-t", "tmpfs", "-o", "size=16k", "tmpfs", "/dev/shm"] })
    .outputSync().success;

/** Runs `setupShellCommand` and then epochd in a new mount namespace. Appends a listing of /dev/shm to stderr. */
async function runEpochdInMountNamespace(setupShellCommand: string) {
  await using dir = tempDir();
  const [listenPort, adminPort] = freePorts(2) as [number, number];
  const script = `${setupShellCommand}; "$@"; code=$?; ls /dev/shm >&2; exit $code`;
  return await runEpochd([
    ...["run", "--envoy-path", envoyPath(), "--envoy-config"],
    dir.write("envoy.yaml", bootstrapText({ listenPort, adminPort })),
    ...["--base-id", String(freeBaseId()), "--state-dir", dir.at("state"), "--api-socket", dir.at("api.sock")],
    ...["--log-format", "json"],
  ], ["unshare", "-m", "sh", "-c", script, "sh", ...epochdCommand()]);
}

Deno.test("a full /dev/shm is reported and no partial segment is left behind", {
  ignore: !mayMount,
}, async () => {
  const { code, stderr } = await runEpochdInMountNamespace(
    "mount -t tmpfs -o size=16k tmpfs /dev/shm; head -c 20000 /dev/zero > /dev/shm/other 2> /dev/null",
  );
  assert.equal(code, 3, stderr);
  assert.match(stderr, /disk_full.*\/dev\/shm is full/);
  assert.match(stderr, /\nother\n$/);
  assert.doesNotMatch(stderr, /SIGBUS/);
});

Deno.test("a read-only /dev/shm is reported before Envoy can abort", { ignore: !mayMount }, async () => {
  const { code, stderr } = await runEpochdInMountNamespace("mount -t tmpfs -o ro tmpfs /dev/shm");
  assert.equal(code, 3, stderr);
  assert.match(stderr, /shared_memory_unusable.*cannot create a file in \/dev\/shm.*read-only file system/);
  assert.doesNotMatch(stderr, /SIGABRT/);
});
