/**
 * Tests an Envoy with file capabilities (cap_net_bind_service). The kernel lists its file descriptors but does not let
 * even the same user resolve them.
 *
 * @module
 */
import assert from "node:assert/strict";
import { bootstrapText } from "../support/envoy/bootstrap.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import { OTHER_UID } from "../support/system/other_user.ts";
import { freePorts } from "../support/ports.ts";
import { tempDir } from "../support/tempdir.ts";
import { until } from "../support/until.ts";

const drop = ["--reuid", String(OTHER_UID), "--regid", String(OTHER_UID), "--clear-groups"];
const mayRun = Deno.uid() === 0 &&
  new Deno.Command("setpriv", {
    args: [...drop, Deno.execPath(), "--version"],
    cwd: "/",
    stdout: "null",
    stderr: "null",
  })
    .outputSync().success;

/** Python equivalent of `setcap cap_net_bind_service=+ep` (a revision 2 capability attribute). */
const SETCAP =
  'import os,struct,sys\nos.setxattr(sys.argv[1],"security.capability",struct.pack("<IIIII",0x02000001,1<<10,0,0,0))';

Deno.test("an Envoy whose file descriptors are unreadable does not count as having no listener", {
  ignore: !mayRun,
}, async () => {
  await using dir = tempDir();
  Deno.chmodSync(dir.path, 0o777);
  const envoy = dir.at("envoy");
  await Deno.copyFile(envoyPath(), envoy);
  Deno.chmodSync(envoy, 0o755);
  assert.ok(new Deno.Command("python3", { args: ["-c", SETCAP, envoy] }).outputSync().success);
  const [listenPort, port] = freePorts(2) as [number, number];
  const bootstrap = dir.write("envoy.yaml", bootstrapText({ listenPort, adminPort: port }));
  const child = new Deno.Command("setpriv", {
    args: [...drop, envoy, "-c", bootstrap, "--disable-hot-restart", "--concurrency", "1", "-l", "off"],
    cwd: dir.path,
    stderr: "null",
  }).spawn();
  try {
    const isUp = () => fetch(`http://127.0.0.1:${port}/ready`).then((response) => response.text()).then(() => true);
    await until("Envoy's admin responds", isUp);
    const lib = new URL("../../lib/adapters/sockets/", import.meta.url).href;
    const program = dir.write(
      "look.ts",
      `import { findTrafficListener } from "${lib}listening_sockets.ts";
const [pid, admin] = [Number(Deno.args[0]), { kind: "tcp", host: "127.0.0.1", port: ${port} } as const];
console.log(JSON.stringify(await findTrafficListener(pid, admin) ?? "unknown"));`,
    );
    Deno.chmodSync(program, 0o644);
    const { stdout, stderr } = await new Deno.Command("setpriv", {
      args: [...drop, Deno.execPath(), "run", "-A", "--no-check", "--no-config", "--quiet", program, String(child.pid)],
      env: { DENO_DIR: dir.at("cache"), HOME: dir.path },
      cwd: dir.path,
    }).output();
    const text = new TextDecoder().decode(stdout);
    assert.notEqual(text, "", new TextDecoder().decode(stderr));
    assert.deepEqual(JSON.parse(text), "unknown");
  } finally {
    child.kill("SIGKILL");
    await child.status;
  }
});
