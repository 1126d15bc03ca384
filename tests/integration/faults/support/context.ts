/**
 * Starts the resources of one scenario, totals its traffic, and disposes of everything in reverse order.
 *
 * @module
 */

import { type Epochd, type EpochdOptions, startEpochd } from "../../../support/epochd.ts";
import { envoyPath } from "../../../support/envoy/envoys.ts";
import { freePorts } from "../../../support/ports.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";
import {
  startTraffic,
  type Traffic,
  type TrafficOptions,
  type TrafficReport,
} from "../../../support/traffic/traffic.ts";
import { startUpstream } from "../../../support/traffic/upstream.ts";
import type { BootstrapOptions } from "../../../support/envoy/bootstrap.ts";
import { ScenarioFixture } from "./fixture.ts";

export interface FixtureOptions extends Partial<Omit<EpochdOptions, "bootstrapPath">> {
  /** Overrides for the bootstrap. Ports, admin and upstream are filled in by default. */
  readonly bootstrap?: Partial<BootstrapOptions>;
  readonly traffic?: Omit<Partial<TrafficOptions>, "port">;
  /**
   * Called before epochd starts, for example to create a file or a shared memory segment. Requires the `baseId` option.
   */
  readonly before?: (fixture: { readonly directory: TempDir; readonly baseId: number }) => unknown;
}

type Totals = Pick<TrafficReport, "requests" | "failed" | "streamsBroken" | "failuresByKind" | "failures">;

export class ScenarioContext implements AsyncDisposable {
  readonly #stack = new AsyncDisposableStack();
  readonly #traffics: Traffic[] = [];
  readonly #epochds: Epochd[] = [];
  /** The number of clients of all traffic. Each has at most one request in flight. */
  clients = 0;

  /** Registers a resource to be disposed of when the scenario ends, and returns it. */
  use<T extends Disposable | AsyncDisposable>(thing: T): T {
    return this.#stack.use(thing);
  }

  /** Starts epochd, waits until Envoy is LIVE and starts traffic. */
  async startServing(options: FixtureOptions = {}): Promise<ScenarioFixture> {
    const fixture = this.startEpochd(options);
    await fixture.epochd.waitForEvent("epoch_live");
    fixture.traffic = this.startTraffic(fixture.listenPort, { admin: { port: fixture.adminPort }, ...options.traffic });
    return fixture;
  }

  /** Starts epochd without waiting for Envoy or starting traffic, for scenarios that test the start itself. */
  startEpochd(options: FixtureOptions = {}): ScenarioFixture {
    const directory = options.directory ?? this.use(tempDir());
    const [adminPort, listenPort, upstreamPort] = freePorts(3) as [number, number, number];
    this.use(startUpstream(upstreamPort));
    const base = { adminPort, listenPort, upstreamPort, generation: "first", ...options.bootstrap };
    const fixture = new ScenarioFixture(directory, base);
    fixture.writeBootstrap();
    const baseId = options.baseId;
    const { bootstrap: _b, traffic: _t, before, ...rest } = options;
    if (before !== undefined && baseId !== undefined) before({ directory, baseId });
    const epochd = this.use(startEpochd({
      envoyPath: envoyPath(),
      drainTimeMs: 1_000,
      // An epoch exits as soon as it is empty, so only a held stream makes it drain for this long.
      parentShutdownTimeMs: 300_000,
      ...rest,
      directory,
      bootstrapPath: fixture.bootstrapPath,
    }));
    this.#epochds.push(epochd);
    fixture.epochd = epochd;
    return fixture;
  }

  startTraffic(port: number, options: Omit<Partial<TrafficOptions>, "port"> = {}): Traffic {
    const traffic = this.use(startTraffic({ port, requestsPerSecond: 300, ...options }));
    this.#traffics.push(traffic);
    this.clients += (options.newConnectionClients ?? 2) + (options.keepAliveClients ?? 2);
    return traffic;
  }

  async stopTraffic(): Promise<Totals> {
    const total = { requests: 0, failed: 0, streamsBroken: 0, failuresByKind: {} as Record<string, number> };
    const failures: TrafficReport["failures"][number][] = [];
    for (const traffic of this.#traffics) {
      const report = await traffic.stop();
      total.requests += report.requests;
      total.failed += report.failed;
      total.streamsBroken += report.streamsBroken;
      failures.push(...report.failures);
      for (const [kind, count] of Object.entries(report.failuresByKind)) {
        total.failuresByKind[kind] = (total.failuresByKind[kind] ?? 0) + count;
      }
    }
    return { ...total, failures };
  }

  /** Returns the longest time for which any epochd has reported that no Envoy accepted connections. */
  getLongestGapMs(): number {
    const gaps = this.#epochds.flatMap(({ log }) => log.events).filter(({ event }) => event === "service_gap");
    return Math.max(0, ...gaps.map(({ durationMs }) => Number(durationMs)));
  }

  formatEpochdLogTails(): string {
    return this.#epochds.map(({ log }) => log.tail(120)).join("\n--\n");
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#stack.disposeAsync();
  }
}
