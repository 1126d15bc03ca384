/**
 * SIGTERM in each phase of a service: epochd must exit with 0 in time and leave nothing behind. See draining.ts for
 * open connections.
 *
 * @module
 */

import assert from "node:assert/strict";
import { freeBaseId, segmentFlags } from "../../../support/envoy/base_ids.ts";
import { bootstrapText } from "../../../support/envoy/bootstrap.ts";
import { envoyPath, spawnEnvoy } from "../../../support/envoy/envoys.ts";
import { freePort } from "../../../support/ports.ts";
import { isAlive, processesWithArgument } from "../../../support/system/procfs.ts";
import { tempDir } from "../../../support/tempdir.ts";
import { until, within } from "../../../support/until.ts";
import { blackHole } from "../../../support/xds/xds.ts";
import { NO_EPOCH_SERVES, type Scenario } from "../../faults/support/scenario.ts";
import type { Scene } from "../../faults/support/scene.ts";
import { childHeldBack, serveManaged } from "../support/control_plane.ts";
import { slowValidator } from "../support/slow_validator.ts";

/**
 * Time limit for epochd's exit: 10 s of drain, 5 s until SIGKILL, 2 s for a predecessor, plus slack. It is shorter than
 * the 30 s wait for a control plane.
 */
const BOUND_MS = 25_000;

/** A drain long enough for the test to stop its traffic, which ends the drain. */
const DRAIN = { drainTimeMs: 10_000, parentShutdownTimeMs: 12_000 };

async function endsWell(scene: Scene, signals = 1): Promise<void> {
  const since = scene.mark();
  for (let sent = 1; sent <= signals; sent++) {
    scene.epochd.signal("SIGTERM");
    await scene.event("stop_asked", (event) => event.times === sent, since);
  }
  const { code } = await within("epochd's exit", scene.epochd.exit, BOUND_MS);
  assert.equal(code, 0);
  // This is epochd's last log line, so all others have been read after it.
  await scene.event("supervisor_ended", undefined, since);
  const { baseId } = scene.epochd;
  await until("no Envoy is left", () => processesWithArgument("--base-id", String(baseId)).length === 0);
  assert.equal(scene.hasMarker(), false, "the ready marker was not removed");
  assert.equal(scene.count("epoch_exited"), scene.count("epoch_spawned"), "every epoch must have been reaped");
  assert.equal(scene.count("bug"), 0);
}

/** Sends SIGTERM, keeps the traffic running until the drain starts, and asserts a clean exit. */
async function servesThenEndsWell(scene: Scene, ...more: readonly { stop(): Promise<unknown> }[]): Promise<void> {
  const since = scene.mark();
  scene.epochd.log.onEvent((event) => {
    if (event.event === "drain_began") { for (const traffic of [scene.traffic, ...more]) traffic.stop(); }
  });
  await endsWell(scene);
  assert.ok(scene.count("drain_began", since) > 0);
  assert.equal(segmentFlags(scene.epochd.baseId) & 1n, 0n, "INITIALIZING is still set");
}

export const scenarios: readonly Scenario[] = [
  {
    name: "SIGTERM while another Envoy holds the base id exits with 0 and leaves that Envoy running",
    async run(stage) {
      const baseId = freeBaseId();
      const directory = stage.use(tempDir());
      const foreign = stage.use(spawnEnvoy({
        baseId,
        bootstrapPath: directory.write(
          "foreign.yaml",
          bootstrapText({ listenPort: freePort(), adminPort: freePort() }),
        ),
      }));
      const scene = stage.prepare({ baseId });
      // By this event epochd has installed its signal handlers. /proc cannot show that, because Deno 2.9.8 catches some
      // signals from its own start.
      await scene.event("watch_changed", undefined, 0);
      scene.epochd.signal("SIGTERM");
      assert.equal((await within("epochd's exit", scene.epochd.exit, BOUND_MS)).code, 0);
      assert.equal(scene.count("epoch_spawned"), 0);
      assert.equal(isAlive(foreign.pid), true);
      foreign.kill();
      await foreign.exit;
      return "exit 0; nothing was started";
    },
  },
  {
    name: "SIGTERM while the first epoch initialises exits with 0",
    async run(stage) {
      const silent = stage.use(blackHole(freePort()));
      const xds = { kind: "ads", port: silent.port, initialFetchTimeoutMs: 0 } as const;
      const scene = stage.prepare({ bootstrap: { xds } });
      await scene.event("epoch_progress", undefined, 0);
      await endsWell(scene);
      return "exit 0";
    },
  },
  {
    name: "SIGTERM during a preflight kills the validator and drains the serving epoch",
    async run(stage) {
      const directory = stage.use(tempDir());
      const { envoy, validating } = slowValidator(directory, envoyPath());
      const scene = await stage.serve({ ...DRAIN, directory, envoyPath: envoy });
      scene.write({ generation: "slow" });
      const pid = await validating();
      await servesThenEndsWell(scene);
      assert.equal(isAlive(pid), false, "the validator is still running");
      assert.equal(scene.count("epoch_spawned"), 1);
      return "exit 0; the validator was killed";
    },
  },
  {
    name: "SIGTERM while a successor initialises kills the successor before it drains the serving epoch",
    async run(stage) {
      const managed = await serveManaged(stage, { ...DRAIN, initialFetchTimeoutMs: 0 });
      const { scene } = managed;
      await childHeldBack(managed);
      const since = scene.mark();
      await servesThenEndsWell(scene, managed.dynamic);
      const order = scene.epochd.log.events.slice(since)
        .filter(({ event }) => event === "epoch_ending" || event === "epoch_exited" || event === "drain_began")
        .map(({ event, role }) => `${event} ${role ?? ""}`.trim());
      assert.deepEqual(order, [
        "epoch_ending child",
        "epoch_exited child",
        "drain_began",
        "epoch_ending newest",
        "epoch_exited newest",
      ]);
      return "exit 0; the successor was killed first";
    },
  },
  {
    name: "SIGTERM while the predecessor drains exits with 0 without signalling the predecessor",
    async run(stage) {
      const scene = await stage.serve();
      await scene.hup();
      await servesThenEndsWell(scene);
      const ending = scene.epochd.log.events.filter(({ event }) => event === "epoch_ending");
      assert.deepEqual(ending.map(({ epoch, role }) => [epoch, role]), [[1, "newest"]]);
      return "exit 0; the predecessor was never signalled";
    },
  },
  {
    name: "SIGTERM during the retry backoff of a failed handoff exits with 0",
    async run(stage) {
      const port = freePort();
      stage.use(Deno.listen({ hostname: "127.0.0.1", port }));
      const scene = await stage.serve(DRAIN);
      const since = scene.mark();
      scene.write({ extraListenPorts: [port] });
      await scene.event("retry_planned", undefined, since);
      await servesThenEndsWell(scene);
      return "exit 0";
    },
  },
  {
    name: "SIGTERM during the crash backoff exits with 0",
    mayFail: NO_EPOCH_SERVES,
    async run(stage) {
      const scene = await stage.serve({ extraArguments: ["--on-crash", "restart"] });
      // The backoff doubles with each crash. After the fourth it is long enough to send the signal in time.
      for (let crash = 1; crash <= 4; crash++) {
        const since = scene.mark();
        Deno.kill(scene.pidOf(0), "SIGKILL");
        if (crash > 1) await scene.event("restart_paused", undefined, since);
        if (crash < 4) await scene.event("epoch_live", undefined, since);
      }
      await scene.traffic.stop();
      await endsWell(scene);
      return "exit 0";
    },
  },
  {
    name: "SIGTERM while a handoff waits for the control plane drains the serving epoch and exits with 0",
    async run(stage) {
      const { scene, xds, dynamic } = await serveManaged(stage, DRAIN);
      await xds.stop();
      const since = scene.mark();
      scene.epochd.signal("SIGHUP");
      await scene.event("control_plane_awaited", undefined, since);
      await servesThenEndsWell(scene, dynamic);
      assert.equal(scene.count("epoch_spawned"), 1);
      return "exit 0";
    },
  },
  {
    name: "SIGTERM drops an edit that is waiting for its debounce or jitter",
    async run(stage) {
      const resting = await stage.serve({ ...DRAIN, extraArguments: ["--debounce", "5s"] });
      const waiting = await stage.serve({ ...DRAIN, extraArguments: ["--jitter", "24h"] });
      for (const [scene, event] of [[resting, "content_changed"], [waiting, "trigger_deferred"]] as const) {
        const since = scene.mark();
        scene.write({ generation: "too late" });
        await scene.event(event, undefined, since);
        await servesThenEndsWell(scene);
        assert.equal(scene.count("epoch_spawned"), 1);
      }
      return "exit 0; the edit was dropped";
    },
  },
  {
    name: "repeated SIGTERMs skip the drain and exit with 0",
    mayFail: ["broken_stream"],
    async run(stage) {
      const scene = await stage.serve({ drainTimeMs: 60_000, parentShutdownTimeMs: 90_000 });
      await scene.traffic.stop();
      const held = stage.load(scene.listenPort, { newConnectionClients: 0, keepAliveClients: 0 });
      await held.hold({ chunks: 10_000, everyMs: 50 }).opened;
      await endsWell(scene, 2);
      const again = await stage.serve({ drainTimeMs: 60_000, parentShutdownTimeMs: 90_000 });
      await again.traffic.stop();
      await held.stop();
      // By the third signal, Envoy is already terminating or has exited.
      again.epochd.signal("SIGTERM");
      again.epochd.signal("SIGINT");
      again.epochd.signal("SIGTERM");
      assert.equal((await within("epochd's exit", again.epochd.exit, BOUND_MS)).code, 0);
      assert.equal(again.hasMarker(), false);
      return "exit 0, without a drain";
    },
  },
];
