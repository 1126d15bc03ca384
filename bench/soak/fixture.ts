/**
 * The fixture for the soak test: copies of the executables, the bootstrap, the upstream and epochd.
 *
 * @module
 */
import { writeBootstrap } from "../../tests/support/envoy/bootstrap.ts";
import { ENVOY_VERSIONS, envoyPath, type EnvoyVersion, NEWEST_ENVOY } from "../../tests/support/envoy/envoys.ts";
import { type Epochd, type Program, startEpochd } from "../../tests/support/epochd.ts";
import { freePorts } from "../../tests/support/ports.ts";
import { type TempDir, tempDir } from "../../tests/support/tempdir.ts";
import { startUpstream } from "../../tests/support/traffic/upstream.ts";
import { distDir } from "../../tools/compile.ts";

const DRAIN_MS = 1_000;
/** No epoch reaches its deadline: each exits when it is empty. */
const PARENT_SHUTDOWN_MS = 900_000;
/** High enough that no handoff waits for a drain, and no stream is cut to make room. */
const MAX_DRAINING_EPOCHS = 100;

export interface SoakFixture extends AsyncDisposable {
  readonly directory: TempDir;
  readonly listenPort: number;
  readonly epochd: Epochd;
  readonly program: Program;
  readonly envoyVersion: EnvoyVersion;
  /** Atomically replaces the bootstrap with one that has a new `x-generation` header. */
  editBootstrap(generation: string): void;
  /** Atomically replaces the Envoy binary with another version. */
  install(version: EnvoyVersion): void;
}

/**
 * Starts epochd from private copies of all executables, so that a rebuild during the run cannot affect it. Envoy
 * versions are hard-linked from their copies to the Envoy path, which epochd sees as a new file each time.
 */
export async function createSoakFixture(): Promise<SoakFixture> {
  await using opened = new AsyncDisposableStack();
  const directory = opened.use(tempDir());
  const programs = directory.at("bin");
  Deno.mkdirSync(programs);
  for (const { name, isFile } of Deno.readDirSync(distDir)) {
    if (isFile && !name.startsWith(".")) Deno.copyFileSync(`${distDir}/${name}`, `${programs}/${name}`);
  }
  const copyOf = (version: EnvoyVersion) => `${programs}/envoy-${version}`;
  for (const version of ENVOY_VERSIONS) Deno.copyFileSync(envoyPath(version), copyOf(version));

  const envoy = directory.at("envoy");
  let installed: EnvoyVersion = NEWEST_ENVOY;
  const install = (version: EnvoyVersion) => {
    Deno.linkSync(copyOf(version), `${envoy}.new`);
    Deno.renameSync(`${envoy}.new`, envoy);
    installed = version;
  };
  install(installed);

  const [listenPort, adminPort, upstreamPort] = freePorts(3) as [number, number, number];
  opened.use(startUpstream(upstreamPort));
  const bootstrapPath = directory.at("envoy.yaml");
  const edit = (generation: string) =>
    void writeBootstrap(bootstrapPath, { listenPort, adminPort, upstreamPort, generation });
  edit("first");
  const program: Program = [`${programs}/epochd`];
  const epochd = opened.use(startEpochd({
    envoyPath: envoy,
    bootstrapPath,
    directory,
    program,
    drainTimeMs: DRAIN_MS,
    parentShutdownTimeMs: PARENT_SHUTDOWN_MS,
    extraArguments: ["--watch-binary", "--debounce", "100ms", "--max-draining-epochs", String(MAX_DRAINING_EPOCHS)],
    // Detach epochd from the terminal, so that Ctrl-C reaches only the soak test, which then stops it gracefully.
    detached: true,
  }));
  await epochd.waitForEvent("epoch_live", undefined, { timeoutMs: 120_000 });
  await epochd.waitForEvent("watch_changed", ({ subject }) => subject === "binary", { timeoutMs: 120_000 });
  const all = opened.move();
  return {
    directory,
    listenPort,
    epochd,
    program,
    get envoyVersion() {
      return installed;
    },
    editBootstrap: edit,
    install,
    [Symbol.asyncDispose]: () => all.disposeAsync(),
  };
}
