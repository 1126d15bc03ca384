/**
 * Tests the warnings about a cold start that would fail, although handoffs work.
 *
 * @module
 */
import assert from "node:assert/strict";
import { envoyPath } from "../../support/envoy/envoys.ts";
import { epochdCommand } from "../../support/epochd.ts";
import { OTHER_UID } from "../../support/system/other_user.ts";
import { namespaceSkipReason } from "../../support/system/privileges.ts";
import { run, SHORT_DRAIN } from "../desired/helpers.ts";
import { createFixture, findEvents, type Fixture, installByRename } from "../fixture.ts";
import { mustRun } from "../triggers/support/program.ts";

const NEEDS_NAMESPACE = { ignore: namespaceSkipReason !== undefined };

/** Runs epochd and its commands as another user, in a network namespace that has 192.0.2.1 and a free port 80. */
async function startUnprivileged(stack: AsyncDisposableStack, fixture: Fixture, envoy: string, ...flags: string[]) {
  const { directory } = fixture;
  const namespace = `--net=${directory.write("net", "")}`;
  Deno.mkdirSync(directory.at("run"), { mode: 0o700 });
  for (const path of [directory.path, directory.at("run")]) Deno.chownSync(path, OTHER_UID, OTHER_UID);
  await mustRun("unshare", namespace, "sh", "-c", "ip link set lo up && ip address add 192.0.2.1/32 dev lo");
  stack.defer(() => mustRun("umount", directory.at("net")));
  const user = ["setpriv", `--reuid=${OTHER_UID}`, `--regid=${OTHER_UID}`, "--clear-groups", ...flags];
  const program = ["nsenter", namespace, ...user, "env", `HOME=${directory.path}`, ...epochdCommand()] as const;
  return { namespace, epochd: await fixture.start({ ...SHORT_DRAIN, program, envoyPath: envoy }) };
}

for (const source of ["the bootstrap", "LDS"]) {
  Deno.test(`an upgrade that loses setcap is reported, for port 80 in ${source}`, NEEDS_NAMESPACE, async () => {
    await using stack = new AsyncDisposableStack();
    const fixture = stack.use(createFixture());
    fixture.editBootstrap({
      listenPort: 80,
      change: (it) => {
        if (source !== "LDS") return;
        const type = "type.googleapis.com/envoy.config.listener.v3.Listener";
        const text = JSON.stringify({ resources: [{ "@type": type, ...it.static_resources.listeners.pop() }] });
        it.dynamic_resources = {
          lds_config: { path_config_source: { path: fixture.directory.write("lds.json", text) } },
        };
      },
    });
    const envoy = fixture.directory.at("envoy");
    installByRename(envoyPath("1.39.3"), envoy);
    await mustRun("setcap", "cap_net_bind_service=+ep", envoy);
    const { epochd } = await startUnprivileged(stack, fixture, envoy);
    await run(epochd, "restart");
    installByRename(envoyPath("1.40.2"), envoy);
    await run(epochd, "restart");
    const { epoch, problem } = await epochd.waitForEvent("cold_start_would_fail");
    assert.deepEqual([epoch, problem], [2, `${envoy} cannot bind 127.0.0.1:80 without CAP_NET_BIND_SERVICE`]);
    assert.match((await epochd.command("doctor")).stdout, /warn +cold start .*:80 .*\n.*setcap/);
    await mustRun("setcap", "cap_net_bind_service=+ep", envoy);
    assert.match((await epochd.command("doctor")).stdout, /ok +cold start/);
  });
}

Deno.test(
  "a lost address or directory permission is reported, an ambient capability is not",
  NEEDS_NAMESPACE,
  async () => {
    await using stack = new AsyncDisposableStack();
    const fixture = stack.use(createFixture());
    const sockets = fixture.directory.at("sockets");
    Deno.mkdirSync(sockets);
    Deno.chmodSync(sockets, 0o777);
    fixture.editBootstrap({
      listenAddress: "192.0.2.1",
      listenPort: 80,
      extraListenPorts: [1],
      change: (it) => it.static_resources.listeners[1].address = { pipe: { path: `${sockets}/http` } },
    });
    const ambient = ["--inh-caps=+net_bind_service", "--ambient-caps=+net_bind_service"];
    const { epochd, namespace } = await startUnprivileged(stack, fixture, envoyPath(), ...ambient);
    await mustRun("nsenter", namespace, "ip", "address", "delete", "192.0.2.1/32", "dev", "lo");
    Deno.chmodSync(sockets, 0o755);
    await run(epochd, "restart");
    await epochd.waitForEvent("cold_start_would_fail", ({ problem }) => /address/.test(String(problem)));
    assert.deepEqual(findEvents(epochd, "cold_start_would_fail").map(({ problem }) => problem), [
      `uid ${OTHER_UID} cannot create the socket ${sockets}/http`,
      "this machine does not have the address 192.0.2.1",
    ]);
  },
);
