/**
 * Long-running tests of pods with two Envoy containers (slots): ten upgrades, faulty images, and `kill -9` of each
 * container at each step of an upgrade. The short tests are in tests/cluster/slots_test.ts.
 *
 * @module
 */
import assert from "node:assert/strict";
import { USER_CONTAINER, writeUserDaemonSetKustomizations } from "../cluster/support/user_workload.ts";
import { PodHistory } from "../cluster/support/pods.ts";
import { clusterTest, NAMESPACE } from "../cluster/support/fixture.ts";
import { otherSlot, POLL_OPTIONS, type Slot, SlotsPod } from "../cluster/support/slots_pod.ts";
import { writeImageArchives } from "../support/images.ts";
import { until } from "../support/until.ts";
import { crashingImage, imageWithIncompatibleHotRestartVersion } from "./faulty_envoys.ts";

const NAME = "epochd";
const UPGRADES = 10;
const STREAMS = 4;
const DRAIN = { "settings.parent_shutdown_time": "6s" };
/** Keeps an old epoch running until its parent shutdown time. */
const LONG_STREAM = { chunks: 6_000, everyMs: 100 };

/**
 * The points in an upgrade at which a container is killed, each with a function that advances the upgrade to that
 * point.
 */
const MOMENTS: Readonly<Record<string, (slots: SlotsPod, to: Slot) => Promise<unknown>>> = {
  "the image has just been changed": () => Promise.resolve(),
  "the new slot is ready to take over": (slots, to) => slots.untilCanTakeOver(to),
  "the new Envoy is starting": async (slots, to) => {
    await slots.takeover(to);
    await until(
      `slot ${to} has started its takeover`,
      async () => (await slots.status(to))?.phase !== "standing_by",
      POLL_OPTIONS,
    );
  },
  "the predecessor is draining": async (slots, to) => {
    await slots.takeover(to);
    const drains = async () => (await slots.status(to))?.step === "predecessor_drains";
    await until(`slot ${to} serves, and the other epoch drains`, drains, POLL_OPTIONS);
  },
};

await clusterTest(
  "a pod with two slots survives upgrades and faults on Kubernetes",
  { level: "restricted" },
  async ({ cluster, directory, step }) => {
    const slots = new SlotsPod(cluster, NAMESPACE, NAME);
    await step("install", () => slots.installChartAndWait("1.39.3", DRAIN));
    const { uid } = await slots.pod();

    await step(
      `${UPGRADES} upgrades at 500 requests/s with ${STREAMS} open streams each fail no requests`,
      async () => {
        await using history = new PodHistory(cluster, NAMESPACE, NAME);
        await using flow = await slots.startTraffic();
        let slot: Slot = "a";
        for (let upgrade = 1; upgrade <= UPGRADES; upgrade++) {
          slot = otherSlot(slot);
          await slots.setImage(slot, upgrade % 2 === 1 ? "1.40.2" : "1.39.3");
          await slots.untilCanTakeOver(slot);
          for (let held = 0; held < STREAMS; held++) await flow.holdStream({ chunks: 30, everyMs: 100 });
          await slots.setActiveSlot(slot);
          await slots.waitForServingAndStandby(slot);
        }
        const report = await flow.stop();
        assert.equal(report.failed, 0, JSON.stringify(report.failures));
        assert.deepEqual([report.streamsComplete, report.streamsBroken], [STREAMS * UPGRADES, 0]);
        assert.deepEqual(history.unready, []);
      },
    );

    await step("if the new image's Envoy crashes after LIVE, the previous slot serves again", async () => {
      await cluster.loadImages(
        ...await writeImageArchives([await crashingImage("localhost/envoy:crashes", directory)], directory.path),
      );
      await slots.setImage("b", "crashes");
      await slots.untilCanTakeOver("b");
      await using flow = await slots.startTraffic();
      await flow.holdStream(LONG_STREAM);
      await slots.setActiveSlot("b");
      await until(
        "slot b has tried to take over and failed",
        async () => (await slots.status("b"))?.step === "unable",
        POLL_OPTIONS,
      );
      await until("slot a serves", () => slots.servingEpoch("a"), POLL_OPTIONS);
      const { name } = await slots.pod();
      // The pod's two Envoy containers share the handoff history, so container a can read why container b failed.
      const { stdout } = await slots.releases.a.exec(name, "epochd", "history", "--json", "--kind", "handoff");
      // deno-lint-ignore no-explicit-any
      const failed = JSON.parse(stdout).find(({ outcome }: any) => outcome === "failed");
      assert.deepEqual([failed.slot, failed.refusal.name], ["b", "child_died"]);
    });

    await step("a cold takeover works in both directions between incompatible hot restart versions", async () => {
      const image = await imageWithIncompatibleHotRestartVersion("localhost/envoy:later", directory);
      await cluster.loadImages(...await writeImageArchives([image], directory.path));
      await slots.setImage("b", "later");
      await until(
        "slot b reports that it cannot take over by hot restart",
        async () => (await slots.status("b"))?.step === "unable",
        POLL_OPTIONS,
      );
      const { name } = await slots.pod();
      for (const slot of ["b", "a"] as const) {
        const { code, stderr } = await slots.releases[slot].exec(name, "epochd", "takeover", "--cold", "--wait");
        assert.equal(code, 0, stderr);
        await until(`slot ${slot} serves`, () => slots.servingEpoch(slot), POLL_OPTIONS);
      }
    });

    await step("the standby recovers once its image is compatible again", async () => {
      await slots.setImage("b", "1.40.2");
      await slots.waitForServingAndStandby("a");
    });

    for (const [moment, reach] of Object.entries(MOMENTS)) {
      for (const victim of ["the serving slot", "the new slot"]) {
        await step(`the pod recovers from kill -9 of ${victim} when ${moment}`, async () => {
          const from = await slots.waitForServingAndStandby();
          const to = otherSlot(from);
          const image = (await slots.fetchDesiredAndRunningImage(to)).runs.endsWith(":1.40.2") ? "1.39.3" : "1.40.2";
          await slots.setImage(to, image);
          await using flow = await slots.startTraffic();
          await flow.holdStream(LONG_STREAM);
          await reach(slots, to);
          await slots.killSlotEpochd(victim === "the serving slot" ? from : to);
          await slots.waitForServingAndStandby();
          assert.equal((await slots.pod()).uid, uid);
        });
      }
    }

    await step("the Kustomize components add two slots to an existing DaemonSet", async () => {
      const { withEpochd } = writeUserDaemonSetKustomizations(directory, ["epochd", "slots"]);
      const own = new SlotsPod(cluster, NAMESPACE, "own", { a: USER_CONTAINER, b: "epochd-slot-b" });
      await slots.kubectl("apply", "-k", withEpochd);
      await until("the DaemonSet's pod exists", () => own.pod(), POLL_OPTIONS);
      await own.waitForServingAndStandby("a");
      await own.setImage("b", "1.39.3");
      await own.untilCanTakeOver("b");
      await own.setActiveSlot("b");
      await own.waitForServingAndStandby("b");
    });
  },
);
