// Owns: bootstraps whose static addresses can't be had: refused before a child costs a drain. Must not: hold what fails only later.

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
    what: "a listener's port that another process holds",
    change: (stage) => ({ extraListenPorts: [heldPort(stage)] }),
    refusal: "address_in_use",
    says: new RegExp(`^bind tcp 127\\.0\\.0\\.1:\\d+ for listener \\S+: ${HELD_BY_TEST}$`),
  },
  {
    what: "a wildcard listener whose port another process holds at one address",
    change: (stage) => ({
      extraListenPorts: [heldPort(stage)],
      change: (it) => it.static_resources.listeners[1].address.socket_address.address = "0.0.0.0",
    }),
    refusal: "address_in_use",
    says: new RegExp(`^bind tcp 0\\.0\\.0\\.0:\\d+ for .*: ${HELD_BY_TEST}$`),
  },
  {
    what: "a listener of one IPv6 address whose port another process holds at all of them",
    change: (stage) => ({
      extraListenPorts: [heldPort(stage, "::")],
      change: (it) => it.static_resources.listeners[1].address.socket_address.address = "::1",
    }),
    refusal: "address_in_use",
    says: new RegExp(`^bind tcp \\[::1\\]:\\d+ for .*: ${HELD_BY_TEST}$`),
  },
  {
    what: "an admin port that another process holds",
    change: (stage) => ({ adminPort: heldPort(stage) }),
    refusal: "address_in_use",
    says: new RegExp(`^bind tcp 127\\.0\\.0\\.1:\\d+ for admin: ${HELD_BY_TEST}$`),
  },
  {
    what: "an admin socket by whose path another process listens",
    change: (stage, scene) => {
      const path = scene.directory.at("other.sock");
      stage.use(Deno.listen({ transport: "unix", path }));
      return { adminPath: path };
    },
    refusal: "address_in_use",
    says: new RegExp(`^bind unix:.*/other\\.sock for admin: ${HELD_BY_TEST}$`),
  },
  {
    what: "a listener's address that this machine does not have",
    change: () => ({
      extraListenPorts: [freePort()],
      change: (it) => it.static_resources.listeners[1].address.socket_address.address = "192.0.2.1",
    }),
    refusal: "address_unavailable",
    says: /^bind tcp 192\.0\.2\.1:\d+ for .*: this machine does not have the address$/,
  },
  {
    what: "an admin socket in a directory that is not there",
    change: (_stage, scene) => ({ adminPath: scene.directory.at("nowhere", "admin.sock") }),
    refusal: "address_unavailable",
    says: /nowhere\/admin\.sock for admin: .*\/nowhere does not exist$/,
  },
  {
    what: "an admin socket where a directory is",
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
  name: "static addresses that can't be had: each is refused before a fork with its reason, and a long stream lives on",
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
    return `${TAKEN.length} refused, epoch 0 untouched`;
  },
}, {
  name: "a listener's port below 1024 without the right to bind it: refused before a fork, named, epoch 0 untouched",
  skipReason: rootSkipReason ?? (areLowPortsPrivileged ? undefined : "every user may bind low ports here"),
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
    return "refused, epoch 0 untouched";
  },
}, {
  name: "port held, released later: a retry takes the wished bootstrap, and no try before it costs a drain",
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
    await until("the wished bootstrap serves", () => scene.traffic.snapshot().generations.includes("wished"));
    assert.equal(scene.count("epoch_spawned", since), 1);
    return "the wished bootstrap serves after a retry";
  },
}, {
  name: "port held, retries: the same content is tried as often as it may be, and no oftener",
  async run(stage) {
    const scene = await stage.serve({ extraArguments: ["--retry-limit", "1"] });
    const extraListenPorts = [heldPort(stage)];
    const since = scene.mark();
    scene.write({ extraListenPorts });
    await until("two failures", () => scene.count("handoff_failed", since) === 2);
    await scene.unharmed(0);
    const again = scene.mark();
    scene.write();
    await scene.event("content_changed", undefined, again);
    scene.write({ extraListenPorts });
    const refused = await scene.event("handoff_failed", undefined, again);
    // What is found before a fork is found anew: the port may be free by now.
    assert.equal(refused.refusal, "address_in_use");
    assert.equal(scene.count("epoch_spawned", since), 0);
    assert.equal(await scene.goodChange(), 1);
    return "2 tries, nothing was forked";
  },
}, {
  name: "what the serving epoch listens on, without reuse_port and at a unix path: handed over, and no address in use",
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
  name: "first start with a port that another process holds: exit 3 with the address and its holder",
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
