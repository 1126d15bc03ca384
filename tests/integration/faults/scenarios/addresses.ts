/**
 * Bootstraps with static addresses that cannot be bound. Preflight must refuse them before Envoy starts.
 *
 * @module
 */

import assert from "node:assert/strict";
import { waitForSync } from "../../desired/helpers.ts";
import type { BootstrapOptions } from "../../../support/envoy/bootstrap.ts";
import { epochdCommand } from "../../../support/epochd.ts";
import { freePort } from "../../../support/ports.ts";
import { until } from "../../../support/until.ts";
import type { ScenarioFixture } from "../support/fixture.ts";
import type { Scenario } from "../support/scenario.ts";
import type { ScenarioContext } from "../support/context.ts";
import { rootSkipReason } from "../../../support/system/privileges.ts";

const NO_RETRY = ["--retry-limit", "0"];

export function occupyPort(context: ScenarioContext, hostname = "127.0.0.1"): number {
  const port = freePort();
  context.use(Deno.listen({ hostname, port }));
  return port;
}

interface UnbindableCase {
  readonly description: string;
  readonly change: (context: ScenarioContext, fixture: ScenarioFixture) => Partial<BootstrapOptions>;
  readonly refusal: "address_in_use" | "address_unavailable";
  readonly detailPattern: RegExp;
}

const HELD_BY_TEST = `in use by process ${Deno.pid} \\(deno\\)`;

const UNBINDABLE_CASES: readonly UnbindableCase[] = [
  {
    description: "a listener port in use by another process",
    change: (context) => ({ extraListenPorts: [occupyPort(context)] }),
    refusal: "address_in_use",
    detailPattern: new RegExp(`^bind tcp 127\\.0\\.0\\.1:\\d+ for listener \\S+: ${HELD_BY_TEST}$`),
  },
  {
    description: "a wildcard listener whose port is in use on one address",
    change: (context) => ({
      extraListenPorts: [occupyPort(context)],
      change: (it) => it.static_resources.listeners[1].address.socket_address.address = "0.0.0.0",
    }),
    refusal: "address_in_use",
    detailPattern: new RegExp(`^bind tcp 0\\.0\\.0\\.0:\\d+ for .*: ${HELD_BY_TEST}$`),
  },
  {
    description: "an IPv6 listener whose port is in use on the wildcard address",
    change: (context) => ({
      extraListenPorts: [occupyPort(context, "::")],
      change: (it) => it.static_resources.listeners[1].address.socket_address.address = "::1",
    }),
    refusal: "address_in_use",
    detailPattern: new RegExp(`^bind tcp \\[::1\\]:\\d+ for .*: ${HELD_BY_TEST}$`),
  },
  {
    description: "an admin port in use by another process",
    change: (context) => ({ adminPort: occupyPort(context) }),
    refusal: "address_in_use",
    detailPattern: new RegExp(`^bind tcp 127\\.0\\.0\\.1:\\d+ for admin: ${HELD_BY_TEST}$`),
  },
  {
    description: "a listener address that is not local",
    change: () => ({
      extraListenPorts: [freePort()],
      change: (it) => it.static_resources.listeners[1].address.socket_address.address = "192.0.2.1",
    }),
    refusal: "address_unavailable",
    detailPattern: /^bind tcp 192\.0\.2\.1:\d+ for .*: this machine does not have the address$/,
  },
  {
    description: "an admin socket in a missing directory",
    change: (_context, fixture) => ({ adminPath: fixture.directory.at("nowhere", "admin.sock") }),
    refusal: "address_unavailable",
    detailPattern: /nowhere\/admin\.sock for admin: .*\/nowhere does not exist$/,
  },
  {
    description: "an admin socket path that is a directory",
    change: (_context, fixture) => {
      Deno.mkdirSync(fixture.directory.at("taken"), { recursive: true });
      return { adminPath: fixture.directory.at("taken") };
    },
    refusal: "address_unavailable",
    detailPattern: /taken for admin: the path is a directory$/,
  },
];

const areLowPortsPrivileged = Deno.readTextFileSync("/proc/sys/net/ipv4/ip_unprivileged_port_start").trim() === "1024";

export const scenarios: readonly Scenario[] = [{
  name: "preflight refuses each kind of unbindable static address with its reason",
  async run(context) {
    const fixture = await context.startServing({ extraArguments: NO_RETRY });
    const begun = fixture.getLogPosition();
    for (const { description, change, refusal, detailPattern } of UNBINDABLE_CASES) {
      const since = fixture.getLogPosition();
      fixture.writeBootstrap(change(context, fixture));
      const failed = await fixture.waitForEvent("handoff_failed", undefined, since);
      assert.equal(failed.refusal, refusal, description);
      assert.match(String(failed.detail), detailPattern);
    }
    await fixture.assertHealthy(0);
    assert.equal(fixture.countEvents("epoch_spawned", begun), 0);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
    return `${UNBINDABLE_CASES.length} bootstraps refused; epoch 0 unaffected`;
  },
}, {
  name: "preflight refuses a port below 1024 without CAP_NET_BIND_SERVICE",
  skipReason: rootSkipReason ??
    (areLowPortsPrivileged ? undefined : "unprivileged users can bind low ports on this machine"),
  async run(context) {
    const program = ["setpriv", "--bounding-set", "-net_bind_service", "--", ...epochdCommand()] as const;
    const fixture = await context.startServing({ program });
    const since = fixture.getLogPosition();
    fixture.writeBootstrap({ extraListenPorts: [1_011] });
    const failed = await fixture.waitForEvent("handoff_failed", undefined, since);
    assert.equal(failed.refusal, "address_unavailable");
    assert.match(
      String(failed.detail),
      /^bind tcp 127\.0\.0\.1:1011 for .*: uid 0 cannot bind it without CAP_NET_BIND_SERVICE$/,
    );
    assert.equal(fixture.countEvents("epoch_spawned", since), 0);
    await fixture.assertHealthy(0);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
    return "refused; epoch 0 unaffected";
  },
}, {
  name: "a bootstrap refused for a port in use is applied by a retry once the port is free",
  async run(context) {
    const fixture = await context.startServing({ extraArguments: ["--retry-limit", "5"] });
    const port = freePort();
    const holder = Deno.listen({ hostname: "127.0.0.1", port });
    const since = fixture.getLogPosition();
    try {
      fixture.writeBootstrap({ extraListenPorts: [port], generation: "wished" });
      await fixture.waitForEvent("retry_planned", undefined, since);
    } finally {
      holder.close();
    }
    await until("the new bootstrap is served", () => fixture.traffic.snapshot().generations.includes("wished"));
    assert.equal(fixture.countEvents("epoch_spawned", since), 1);
    return "the new bootstrap is served after a retry";
  },
}, {
  name: "retries for a port that stays in use start no handoff",
  async run(context) {
    const fixture = await context.startServing({ extraArguments: ["--retry-limit", "1"] });
    const extraListenPorts = [occupyPort(context)];
    const since = fixture.getLogPosition();
    fixture.writeBootstrap({ extraListenPorts });
    await fixture.waitForEvent("retry_planned", undefined, since);
    // The backoff doubles from 1 s, so this is more attempts than retry_limit.
    await until("three attempts have failed", async () => {
      const { stdout } = await fixture.epochd.command("status", "--json");
      return JSON.parse(stdout).services.envoy.refused[0]?.retryInMs > 2_000;
    }, { everyMs: 200 });
    assert.equal(fixture.countEvents("handoff_failed", since), 1);
    await fixture.assertHealthy(0);
    const again = fixture.getLogPosition();
    fixture.writeBootstrap();
    await waitForSync(fixture.epochd, "synced");
    fixture.writeBootstrap({ extraListenPorts });
    const refused = await fixture.waitForEvent("handoff_failed", undefined, again);
    assert.equal(refused.refusal, "address_in_use");
    assert.equal(fixture.countEvents("epoch_spawned", since), 0);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 1);
    return "checked in the background; no Envoy started";
  },
}, {
  name: "the serving epoch's own addresses do not count as in use, even without reuse_port",
  async run(context) {
    const path = makeUnixSocketPath();
    context.use({ [Symbol.dispose]: () => Deno.removeSync(path.slice(0, -2), { recursive: true }) });
    const fixture = await context.startServing({
      extraArguments: NO_RETRY,
      bootstrap: {
        extraListenPorts: [freePort(), freePort()],
        change: (it) => {
          for (const listener of it.static_resources.listeners) listener.enable_reuse_port = false;
          it.static_resources.listeners[2].address = { pipe: { path } };
        },
      },
    });
    const live = await fixture.sighupAndWait();
    assert.equal(live.to, 1);
    await fixture.waitForHandoffDone(live);
    assert.equal(await fixture.editBootstrapAndAwaitHandoff(), 2);
    return "two handoffs";
  },
}, {
  name: "the first start exits with 3 and names the process that holds its port",
  async run(context) {
    const port = occupyPort(context);
    const fixture = context.startEpochd({ bootstrap: { extraListenPorts: [port] } });
    assert.equal((await fixture.epochd.exit).code, 3);
    const ended = await fixture.waitForEvent("ended", undefined, 0);
    assert.match(
      String(ended.reason),
      new RegExp(`^address_in_use: bind tcp 127\\.0\\.0\\.1:${port} .*${HELD_BY_TEST}$`),
    );
    return "exit 3";
  },
}];

function makeUnixSocketPath(): string {
  return `${Deno.makeTempDirSync({ prefix: "epd-" })}/l`;
}
