/**
 * Tests CLI commands that root runs against an API socket controlled by epochd's unprivileged user.
 *
 * @module
 */

import assert from "node:assert/strict";
import { join } from "node:path";
import { compile, distDir } from "../../tools/compile.ts";
import { buildStaticExecutable } from "../../tools/native/probe.ts";
import { runEpochd } from "../support/epochd.ts";
import { OTHER_UID } from "../support/system/other_user.ts";
import { rootSkipReason } from "../support/system/privileges.ts";
import { type TempDir, tempDir } from "../support/tempdir.ts";

await compile();

function serveFakeApiSocket(dir: TempDir, respond: (pathname: string) => unknown) {
  Deno.mkdirSync(dir.at("run"), { mode: 0o700 });
  const path = dir.at("run/api.sock");
  const server = Deno.serve({ path, onListen() {} }, ({ url }) => Response.json(respond(new URL(url).pathname)));
  return { path, [Symbol.asyncDispose]: () => server.shutdown() };
}

Deno.test("upgrade does not replace the file that the socket reports as the supervisor's executable", async () => {
  await using dir = tempDir();
  Deno.mkdirSync(dir.at("etc"));
  const victim = dir.write("etc/shadow", "secret");
  Deno.chmodSync(victim, 0o600);
  let pid = 100;
  await using socket = serveFakeApiSocket(dir, (pathname) => {
    if (pathname === "/v1/upgrade") pid++;
    return { pid, version: "1", executable: victim, services: {} };
  });
  const upgrade = (...args: string[]) =>
    runEpochd(["upgrade", "--to", join(distDir, "epochd"), "--api-socket", socket.path, ...args], "dist");
  const { code, stderr } = await upgrade();
  assert.equal(code, 1);
  assert.match(stderr, /install_failed\): this command replaces only its own executable/);
  assert.equal((await upgrade("--no-install")).code, 0);
  assert.deepEqual([Deno.readTextFileSync(victim), Deno.statSync(victim).mode! & 0o777], ["secret", 0o600]);
  assert.deepEqual(Array.from(Deno.readDirSync(dir.at("etc")), ({ name }) => name), ["shadow"]);
});

/**
 * Runs `epochd doctor` against a fake API whose configured "Envoy" only creates a file. Returns doctor's stderr and the
 * owner of that file, which shows whether and as whom the binary ran.
 */
async function runDoctorAgainstFakeApi(dir: TempDir, prepare: (socketDir: string) => void) {
  Deno.chmodSync(dir.path, 0o755);
  Deno.mkdirSync(dir.at("out"));
  Deno.chmodSync(dir.at("out"), 0o1777);
  // Preflight runs only ELF files.
  const source = dir.write(
    "envoy.c",
    `#include <stdio.h>\nint main(void) { return fopen("${dir.at("out/ran")}", "w") == 0; }\n`,
  );
  await buildStaticExecutable(source, dir.at("envoy"), `${Deno.build.arch}-linux-musl`);
  // For a UDP listener, doctor also runs the executable to get its version.
  const address = (protocol: string) => ({ socket_address: { address: "127.0.0.1", port_value: 1, protocol } });
  const bootstrap = dir.write(
    "envoy.json",
    JSON.stringify({
      admin: { address: address("TCP") },
      static_resources: { listeners: [{ address: address("UDP") }] },
    }),
  );
  for (const path of [bootstrap, dir.at("envoy")]) Deno.chmodSync(path, 0o755);
  const envoy = { envoy_path: dir.at("envoy"), envoy_config: bootstrap, state_dir: dir.at("state") };
  await using socket = serveFakeApiSocket(
    dir,
    (pathname) => pathname === "/v1/config" ? { services: { envoy } } : { pid: Deno.pid, version: "1", services: {} },
  );
  prepare(dir.at("run"));
  const { stderr } = await runEpochd(["doctor", "--api-socket", socket.path], "dist");
  const ran = await Deno.stat(dir.at("out/ran")).catch(() => undefined);
  return { stderr, ranAs: ran && [ran.uid, ran.gid] };
}

Deno.test("doctor runs the binary reported by a socket that belongs to the same user", async () => {
  await using dir = tempDir();
  assert.deepEqual((await runDoctorAgainstFakeApi(dir, () => {})).ranAs, [Deno.uid(), Deno.gid()]);
});

Deno.test("doctor as root drops to the socket owner's uid to run the binary that the socket reports", {
  ignore: rootSkipReason !== undefined,
}, async () => {
  await using dir = tempDir();
  const { ranAs } = await runDoctorAgainstFakeApi(dir, (socketDir) => Deno.chownSync(socketDir, OTHER_UID, 0));
  assert.deepEqual(ranAs, [OTHER_UID, OTHER_UID]);
});

Deno.test("doctor runs no binary reported by a socket in a world-writable directory", async () => {
  await using dir = tempDir();
  const { stderr, ranAs } = await runDoctorAgainstFakeApi(dir, (socketDir) => Deno.chmodSync(socketDir, 0o777));
  assert.equal(ranAs, undefined);
  assert.match(stderr, /socket_untrusted\): other users could replace the API socket/);
});
