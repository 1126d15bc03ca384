/**
 * Bootstraps with static addresses that cannot be bound. Preflight must refuse them before Envoy starts.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { BootstrapOptions } from "../../../support/envoy/bootstrap.ts";
import { epochdCommand } from "../../../support/epochd.ts";
import { freePort } from "../../../support/ports.ts";
import { until } from "../../../support/until.ts";
import type { Scene } from "../support/scene.ts";
import type { Scenario } from "../support/scenario.ts";
import type { Stage } from "../support/stage.ts";
import { rootSkipReason } from "../../../support/system/privileges.ts";

const NO_RETRY = ["--retry-limit", "0"];

export function heldPort(stage: Stage, hostname = "127.0.0.1"): number {
  const port = freePort();
  stage.use(Deno.listen({ hostname, port }));
  return port;
}

interface Taken {
  readonly what: string;
  readonly change: (stage: Stage, scene: Scene) => Partial<BootstrapOptions>;
  readonly refusal: "address_in_use" | "address_unavailable";
  readonly says: RegExp;
}

const HELD_BY_TEST = `in use by process ${Deno.pid} \\(deno\\)`;

const TAKEN: readonly Taken[] = [
  {
    what: "a listener port in use by another process",
    change: (stage) => ({ extraListenPorts: [heldPort(stage)] }),
    refusal: "address_in_use",
    says: new RegExp(`^bind tcp 127\\.0\\.0\\.1:\\d+ for listener \\S+: ${HELD_BY_TEST}$`),
  },
  {
    what: "a wildcard listener whose port is in use on one address",
    change: (stage) => ({
      extraListenPorts: [heldPort(stage)],
      change: (it) => it.static_resources.listeners[1].address.socket_address.address = "0.0.0.0",
    }),
    refusal: "address_in_use",
    says: new RegExp(`^bind tcp 0\\.0\\.0\\.0:\\d+ for .*: ${HELD_BY_TEST}$`),
  },
  {
    what: "an IPv6 listener whose port is in use on the wildcard address",
    change: (stage) => ({
      extraListenPorts: [heldPort(stage, "::")],
      change: (it) => it.static_resources.listeners[1].address.socket_address.address = "::1",
    }),
    refusal: "address_in_use",
    says: new RegExp(`^bind tcp \\[::1\\]:\\d+ for .*: ${HELD_BY_TEST}$`),
  },
  {
    what: "an admin port in use by another process",
    change: (stage) => ({ adminPort: heldPort(stage) }),
    refusal: "address_in_use",
    says: new RegExp(`^bind tcp 127\\.0\\.0\\.1:\\d+ for admin: ${HELD_BY_TEST}$`),
  },
  {
    what: "an admin socket path in use by another process",
    change: (stage, scene) => {
      const path = scene.directory.at("other.sock");
      stage.use(Deno.listen({ transport: "unix", path }));
      return { adminPath: path };
    },
    refusal: "address_in_use",
    says: new RegExp(`^bind unix:.*/other\\.sock for admin: ${HELD_BY_TEST}$`),
  },
  {
    what: "a listener address that is not local",
    change: () => ({
      extraListenPorts: [freePort()],
      change: (it) => it.static_resources.listeners[1].address.socket_address.address = "192.0.2.1",
    }),
    refusal: "address_unavailable",
    says: /^bind tcp 192\.0\.2\.1:\d+ for .*: this machine does not have the address$/,
  },
  {
    what: "an admin socket in a missing directory",
    change: (_stage, scene) => ({ adminPath: scene.directory.at("nowhere", "admin.sock") }),
    refusal: "address_unavailable",
    says: /nowhere\/admin\.sock for admin: .*\/nowhere does not exist$/,
  },
  {
    what: "an admin socket path that is a directory",
    change: (_stage, scene) => {
      Deno.mkdirSync(scene.directory.at("taken"), { recursive: true });
      return { adminPath: scene.directory.at("taken") };
    },
    refusal: "address_unavailable",
    says: /taken for admin: a directory is there$/,
  },
];

const areLowPortsPrivileged = Deno.readTextFileSync("/proc/sys/net/ipv4/ip_unprivileged_port_start").trim() === "1024";

export const scenarios: readonly Scenario[] = [{
  name: "preflight refuses each kind of unbindable static address with its reason",
  async run(stage) {
    const scene = await stage.serve({ extraArguments: NO_RETRY });
    const begun = scene.mark();
    for (const { what, change, refusal, says } of TAKEN) {
      const since = scene.mark();
      scene.write(change(stage, scene));
      const failed = await scene.event("handoff_failed", undefined, since);
      assert.equal(failed.refusal, refusal, what);
      assert.match(String(failed.detail), says);
    }
    await scene.unharmed(0);
    assert.deepEqual([scene.count("epoch_spawned", begun), scene.count("admin_lost")], [0, 0]);
    assert.equal(await scene.goodChange(), 1);
    return `${TAKEN.length} bootstraps refused; epoch 0 unaffected`;
  },
}, {
  name: "preflight refuses a port below 1024 without CAP_NET_BIND_SERVICE",
  skipReason: rootSkipReason ??
    (areLowPortsPrivileged ? undefined : "unprivileged users can bind low ports on this machine"),
  async run(stage) {
    const program = ["setpriv", "--bounding-set", "-net_bind_service", "--", ...epochdCommand()] as const;
    const scene = await stage.serve({ program });
    const since = scene.mark();
    scene.write({ extraListenPorts: [1_011] });
    const failed = await scene.event("handoff_failed", undefined, since);
    assert.equal(failed.refusal, "address_unavailable");
    assert.match(
      String(failed.detail),
      /^bind tcp 127\.0\.0\.1:1011 for .*: uid 0 may not bind it without CAP_NET_BIND_SERVICE$/,
    );
    assert.equal(scene.count("epoch_spawned", since), 0);
    await scene.unharmed(0);
    assert.equal(await scene.goodChange(), 1);
    return "refused; epoch 0 unaffected";
  },
}, {
  name: "a bootstrap refused for a port in use is applied by a retry once the port is free",
  async run(stage) {
    const scene = await stage.serve({ extraArguments: ["--retry-limit", "5"] });
    const port = freePort();
    const holder = Deno.listen({ hostname: "127.0.0.1", port });
    const since = scene.mark();
    try {
      scene.write({ extraListenPorts: [port], generation: "wished" });
      await scene.event("retry_planned", undefined, since);
    } finally {
      holder.close();
    }
    await until("the new bootstrap is served", () => scene.traffic.snapshot().generations.includes("wished"));
    assert.equal(scene.count("epoch_spawned", since), 1);
    return "the new bootstrap is served after a retry";
  },
}, {
  name: "retries for a port in use stop at retry_limit",
  async run(stage) {
    const scene = await stage.serve({ extraArguments: ["--retry-limit", "1"] });
    const extraListenPorts = [heldPort(stage)];
    const since = scene.mark();
    scene.write({ extraListenPorts });
    await until("two handoffs have failed", () => scene.count("handoff_failed", since) === 2);
    await scene.unharmed(0);
    const again = scene.mark();
    scene.write();
    await scene.event("content_changed", undefined, again);
    scene.write({ extraListenPorts });
    const refused = await scene.event("handoff_failed", undefined, again);
    // This refusal is not cached as refused_before, because the port may have become free.
    assert.equal(refused.refusal, "address_in_use");
    assert.equal(scene.count("epoch_spawned", since), 0);
    assert.equal(await scene.goodChange(), 1);
    return "2 attempts; no Envoy started";
  },
}, {
  name: "the serving epoch's own addresses do not count as in use, even without reuse_port",
  async run(stage) {
    const path = pipePath();
    stage.use({ [Symbol.dispose]: () => Deno.removeSync(path.slice(0, -2), { recursive: true }) });
    const scene = await stage.serve({
      extraArguments: NO_RETRY,
      bootstrap: {
        extraListenPorts: [freePort(), freePort()],
        change: (it) => {
          for (const listener of it.static_resources.listeners) listener.enable_reuse_port = false;
          it.static_resources.listeners[2].address = { pipe: { path } };
        },
      },
    });
    const live = await scene.hup();
    assert.equal(live.to, 1);
    await scene.done(live);
    assert.equal(await scene.goodChange(), 2);
    return "two handoffs";
  },
}, {
  name: "the first start exits with 3 and names the process that holds its port",
  async run(stage) {
    const port = heldPort(stage);
    const scene = stage.prepare({ bootstrap: { extraListenPorts: [port] } });
    assert.equal((await scene.epochd.exit).code, 3);
    const ended = await scene.event("ended", undefined, 0);
    assert.match(
      String(ended.reason),
      new RegExp(`^address_in_use: bind tcp 127\\.0\\.0\\.1:${port} .*${HELD_BY_TEST}$`),
    );
    return "exit 3";
  },
}];

function pipePath(): string {
  return `${Deno.makeTempDirSync({ prefix: "epd-" })}/l`;
}
