/**
 * Helpers for the tests of draining epochs.
 *
 * @module
 */
import assert from "node:assert/strict";
import type { DrainingStatus, ServiceStatus } from "../../../lib/core/status/status.ts";
import type { Epochd, EpochdOptions } from "../../support/epochd.ts";
import type { LogEvent } from "../../support/log_lines.ts";
import { tempDir } from "../../support/tempdir.ts";
import { type HeldStream, holdStream } from "../../support/traffic/held_stream.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { until, within } from "../../support/until.ts";
import { findEvents, type Fixture } from "../fixture.ts";

/** No test waits for this deadline, so an epoch that exits has been terminated for another reason. */
export const LONG_DEADLINE = { drainTimeMs: 1_000, parentShutdownTimeMs: 900_000 } as const;

/** Reads the status from the API, which costs far less CPU than running `epochd status`. */
export async function fetchStatus({ apiSocket }: Epochd): Promise<ServiceStatus> {
  const { body } = await fetchOnce({ path: apiSocket }, { path: "/v1/status", timeoutMs: 60_000 });
  return JSON.parse(body).services.envoy;
}

/** Waits until the status of a draining epoch meets a condition, and returns it. Fails if the epoch exits instead. */
export async function waitForDrainingStatus(
  epochd: Epochd,
  epoch: number,
  where: (status: DrainingStatus) => boolean,
): Promise<DrainingStatus> {
  const { found } = await until(`the status of draining epoch ${epoch} meets ${where}`, async () => {
    const found = (await fetchStatus(epochd)).draining.find((one) => one.epoch === epoch);
    return (found === undefined || where(found)) && { found };
  }, { everyMs: 200 });
  assert.ok(found !== undefined, `epoch ${epoch} is not draining\n${epochd.log.tail()}`);
  return found;
}

/** Sends SIGHUP and waits until the successor is LIVE and its predecessor has stopped accepting connections. */
export async function handOff(fixture: Fixture, epochd: Epochd): Promise<LogEvent> {
  const since = epochd.log.nextEventIndex();
  epochd.signal("SIGHUP");
  const live = await epochd.waitForEvent("handoff_live", undefined, { since });
  await waitUntilOnlyOneEpochAccepts(fixture, epochd, Number(live.to));
  return live;
}

/** Waits until `epoch` is LIVE and alone has the main listener's socket. Sends no request, which a test may count. */
export async function waitUntilOnlyOneEpochAccepts(
  { listener }: Pick<Fixture, "listener">,
  epochd: Epochd,
  epoch: number,
) {
  await epochd.waitForEvent("epoch_live", (event) => event.epoch === epoch);
  const pid = findPid(epochd, epoch);
  const address = `0100007F:${listener.port.toString(16).toUpperCase().padStart(4, "0")}`;
  await until(`only epoch ${epoch} accepts connections`, () => {
    const rows = Deno.readTextFileSync("/proc/net/tcp").split("\n").map((row) => row.trim().split(/\s+/));
    const links = rows.filter((row) => row[1] === address && row[3] === "0A").map((row) => `socket:[${row[9]}]`);
    const hasSocket = (one: number) =>
      [...Deno.readDirSync(`/proc/${one}/fd`)].some(({ name }) =>
        links.includes(Deno.readLinkSync(`/proc/${one}/fd/${name}`))
      );
    const others = epochd.envoyPids().filter((one) => one !== pid && isEnvoy(one));
    return !others.some(hasSocket);
  }, { everyMs: 100 });
}

function isEnvoy(pid: number): boolean {
  return Deno.readTextFileSync(`/proc/${pid}/cmdline`).includes("\0--restart-epoch\0");
}

/** Returns the pid of the latest Envoy with this epoch number. */
export function findPid(epochd: Epochd, epoch: number): number {
  return Number(findEvents(epochd, "epoch_live").findLast((event) => event.epoch === epoch)?.pid);
}

/** Opens a streaming response on the serving epoch. It sends little, to spare the CPU. */
export async function openStream({ listener }: Fixture): Promise<HeldStream> {
  const held = holdStream({ target: listener, everyMs: 200, stallMs: 60_000 });
  await held.opened;
  return held;
}

/** Waits until a draining epoch has exited. */
export function waitForExit(epochd: Epochd, epoch: number): Promise<LogEvent> {
  return epochd.waitForEvent("epoch_exited", (event) => event.epoch === epoch);
}

/** Lists the `drain_cut` events as [epoch, why, connections]. */
export function listCuts(epochd: Epochd): unknown[][] {
  return findEvents(epochd, "drain_cut").map(({ epoch, why, connections }) => [epoch, why, connections]);
}

/** Supervisors that share a state directory and a base id, like pods on one node. Dispose of it before the fixture. */
export function createPods(fixture: Fixture, options: Partial<EpochdOptions>) {
  const directories = new AsyncDisposableStack();
  const extraArguments = ["--cross-pod", "--state-dir", fixture.directory.at("state"), "--when-superseded", "wait"];
  return {
    start() {
      const directory = directories.use(tempDir());
      return fixture.start({ ...options, directory, extraArguments, baseId: fixture.started[0]?.baseId });
    },
    /** Stops the oldest first, which would otherwise start Envoy again. */
    async [Symbol.asyncDispose]() {
      for (const pod of fixture.started) {
        const repeated = setInterval(() => pod.signal("SIGTERM"), 200);
        await within("the pod to exit", pod.exit).finally(() => clearInterval(repeated));
      }
      await directories.disposeAsync();
    },
  };
}
