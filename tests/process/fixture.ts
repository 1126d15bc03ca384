/**
 * Fixture for process tests: epochd with a fake Envoy and a bootstrap.
 *
 * @module
 */
import { writeBootstrap } from "../support/envoy/bootstrap.ts";
import { type Epochd, type EpochdOptions, startEpochd } from "../support/epochd.ts";
import { type FakeBehaviours, type FakeEnvoy, fakeEnvoy } from "../support/fake_envoy/fake_envoy.ts";
import type { LogEvent } from "../support/log_lines.ts";
import { freePorts } from "../support/ports.ts";
import { type TempDir, tempDir } from "../support/tempdir.ts";

export interface FakeEnvoyFixture extends AsyncDisposable {
  readonly directory: TempDir;
  readonly envoy: FakeEnvoy;
  readonly bootstrapPath: string;
  /** Rewrites the bootstrap with new content. */
  editBootstrap(): void;
  start(options?: Partial<EpochdOptions>): Epochd;
}

export function createFakeEnvoyFixture(behaviours: FakeBehaviours = {}): FakeEnvoyFixture {
  const directory = tempDir();
  const envoy = fakeEnvoy(directory.path, behaviours);
  const [listenPort, adminPort] = freePorts(2) as [number, number];
  const bootstrapPath = directory.at("envoy.yaml");
  let generation = 0;
  const edit = () => void writeBootstrap(bootstrapPath, { listenPort, adminPort, generation: String(generation++) });
  edit();
  const started: Epochd[] = [];
  return {
    directory,
    envoy,
    bootstrapPath,
    editBootstrap: edit,
    start(options = {}) {
      const epochd = startEpochd({
        envoyPath: envoy.path,
        bootstrapPath,
        directory,
        drainTimeMs: 1_000,
        parentShutdownTimeMs: 2_000,
        ...options,
      });
      started.push(epochd);
      return epochd;
    },
    async [Symbol.asyncDispose]() {
      for (const epochd of started.toReversed()) await epochd[Symbol.asyncDispose]();
      await directory[Symbol.asyncDispose]();
    },
  };
}

export function findEvents(epochd: Epochd, ...names: string[]): LogEvent[] {
  return epochd.log.events.filter(({ event }) => names.includes(event));
}
