/**
 * Measures a cross-pod handoff: how long the new pod takes to become LIVE and Ready, and the old one to exit.
 *
 * @module
 */
import { fetchOnce } from "../tests/support/traffic/http_client.ts";
import { writeBootstrap } from "../tests/support/envoy/bootstrap.ts";
import { freeBaseId, removeSharedMemory } from "../tests/support/envoy/base_ids.ts";
import { envoyPath, type EnvoyVersion, NEWEST_ENVOY, spawnEnvoy } from "../tests/support/envoy/envoys.ts";
import { type Epochd, startEpochd } from "../tests/support/epochd.ts";
import { freePorts } from "../tests/support/ports.ts";
import { type TempDir, tempDir } from "../tests/support/tempdir.ts";
import { waitForEpochLiveTimeMs } from "./support/observe.ts";
import { type Figure, figureWithLimit } from "./support/report.ts";
import { median, medianAndRange, round } from "./support/sample.ts";

const ROUNDS = 10;
const RATIO = 1.2;
const TIMES = { drainTimeMs: 1_000, parentShutdownTimeMs: 2_000 };

interface RollTimes {
  readonly envoy: number;
  readonly first: number;
  readonly join: number;
  /** Time to LIVE when the new pod uses a different Envoy version, which requires the full preflight. */
  readonly other: number;
  readonly ready: number;
  readonly gone: number;
}

export async function benchmarkCrossPodHandoff(progress: (text: string) => void): Promise<Figure[]> {
  const took: RollTimes[] = [];
  // The first round warms caches and is not counted.
  for (let number = 0; number <= ROUNDS; number++) {
    const one = await measureRollingUpdate();
    if (number > 0) took.push(one);
    progress(`pods, round ${number} of ${ROUNDS}`);
  }
  const of = (name: keyof RollTimes) => took.map((one) => one[name]);
  const [envoy, first, join, other] = (["envoy", "first", "join", "other"] as const).map((name) =>
    median(of(name))
  ) as [
    number,
    number,
    number,
    number,
  ];
  return [
    figureWithLimit({
      name: "cross-pod start to LIVE, compiled",
      how:
        "from forking epochd until it logs that its epoch is LIVE, when taking over from another supervisor, compared with " +
        "an interleaved start without a predecessor; taken from the log, because polling would slow the old Envoy down",
      unit: "x",
      value: join / first,
      bound: `<= ${RATIO} x a start without a predecessor`,
      notes: [
        `joining ${round(join)} ms, alone ${round(first)} ms, a bare Envoy ${round(envoy)} ms (medians)`,
        `joining takes from ${round(Math.min(...of("join")))} to ${round(Math.max(...of("join")))} ms`,
        `joining with a different Envoy version: ${round(other)} ms, including the full preflight`,
      ],
    }, RATIO),
    figureWithLimit({
      name: "predecessor exit to Ready of the new pod",
      how: "from the exit of the old pod's Envoy, as logged by its supervisor, until the new pod's ready marker exists",
      unit: "ms",
      value: median(of("ready")),
      samples: medianAndRange(of("ready")),
      bound: "< 1000 ms",
    }, 1_000),
    figureWithLimit({
      name: "SIGTERM to exit of a superseded supervisor",
      how: "from the signal until the process is reaped",
      unit: "ms",
      value: median(of("gone")),
      samples: medianAndRange(of("gone")),
      bound: "< 1000 ms",
    }, 1_000),
  ];
}

/**
 * Runs one round: starts a bare Envoy, then a first pod, a second pod that takes over, and a third with another
 * version.
 */
async function measureRollingUpdate(): Promise<RollTimes> {
  await using shared = tempDir();
  await using one = tempDir();
  await using two = tempDir();
  await using three = tempDir();
  const directories = { a: one, b: two, c: three };
  const envoy = await measureUnsupervisedEnvoyStartMs();
  const baseId = freeBaseId();
  const [listenPort, adminPort] = freePorts(2) as [number, number];
  const bootstrapPath = writeBootstrap(shared.at("envoy.yaml"), { listenPort, adminPort });
  const start = (directory: TempDir, version: EnvoyVersion = NEWEST_ENVOY) =>
    startEpochd({
      envoyPath: envoyPath(version),
      bootstrapPath,
      baseId,
      directory,
      program: "dist",
      ...TIMES,
      extraArguments: ["--cross-pod", "--state-dir", shared.at("state"), "--when-superseded", "wait"],
    });
  const live = async (epochd: Epochd, since: number) => (await epochd.waitForEvent("epoch_live")).receivedAtMs - since;
  const firstMs = Date.now();
  const a = start(directories.a);
  const first = await live(a, firstMs);
  await a.waitForEvent("ready_changed");
  const joinMs = Date.now();
  const b = start(directories.b);
  const join = await live(b, joinMs);
  const [ended] = await Promise.all([a.waitForEvent("epoch_exited"), untilReadyMarkerFileExists(b)]);
  const ready = Deno.statSync(b.readyMarker).mtime!.getTime() - Date.parse(String(ended.time));
  await a.waitForEvent("superseded");
  const beganMs = performance.now();
  a.signal("SIGTERM");
  await a.exit;
  const gone = performance.now() - beganMs;
  const otherMs = Date.now();
  const c = start(directories.c, "1.39.3");
  const other = await live(c, otherMs);
  await b.waitForEvent("superseded");
  // Stop the old pod's epochd first, or it would start a new Envoy when the new pod's Envoy exits.
  b.signal("SIGTERM");
  await b.exit;
  await c[Symbol.asyncDispose]();
  await b[Symbol.asyncDispose]();
  await a[Symbol.asyncDispose]();
  return { envoy, first, join, other, ready: Math.max(0, ready), gone };
}

export async function measureUnsupervisedEnvoyStartMs(): Promise<number> {
  await using directory = tempDir();
  const baseId = freeBaseId();
  const [listenPort, adminPort] = freePorts(2) as [number, number];
  const bootstrapPath = writeBootstrap(directory.at("envoy.yaml"), { listenPort, adminPort });
  const beganMs = performance.now();
  await using _ = spawnEnvoy({ bootstrapPath, baseId });
  const tookMs = await waitForEpochLiveTimeMs(adminPort, 0) - beganMs;
  await fetchOnce({ port: listenPort }, { path: "/direct" });
  removeSharedMemory(baseId);
  return tookMs;
}

async function untilReadyMarkerFileExists(epochd: Epochd): Promise<void> {
  await epochd.waitForEvent("ready_changed", ({ ready }) => ready === true);
  // epochd writes the readiness marker file right after the log event. Poll quickly, because epochd touches the file
  // again two seconds later, which changes its mtime.
  for (;;) {
    try {
      Deno.statSync(epochd.readyMarker);
      return;
    } catch {
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
  }
}
