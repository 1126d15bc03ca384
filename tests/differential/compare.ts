/**
 * Runs a table of bootstraps through bare Envoy, `epochd run` and `epochd envoy`. Bare Envoy is the oracle: if it
 * serves, both commands must become ready, give the same response, hand over twice and stop cleanly. If it rejects the
 * bootstrap, both must fail with Envoy's reason.
 *
 *     make test ARGS='differential --filter "admin on port 0"'    # one row
 *     ONLY_ENVOY=1 make test ARGS=differential                    # check the rows against bare Envoy alone
 *
 * @module
 */
import assert from "node:assert/strict";
import { hasOpenssl, makeAuthority, makeCertificate } from "../support/certificates.ts";
import { type AsEnvoy, startWithEnvoyCommandLine } from "../support/envoy/as_envoy.ts";
import { freeBaseId } from "../support/envoy/base_ids.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import { epochdCommand, runEpochd, startEpochd } from "../support/epochd.ts";
import { freePort } from "../support/ports.ts";
import { processesInDirectory } from "../support/system/procfs.ts";
import { tempDir } from "../support/tempdir.ts";
import { fetchOnce } from "../support/traffic/http_client.ts";
import { startUpstream } from "../support/traffic/upstream.ts";
import { until, within } from "../support/until.ts";
import { startXdsServer } from "../support/xds/server.ts";
import { type Probe, probeHttp, type Variables } from "./probes.ts";

/** One bootstrap. In its texts, `$NAME` stands for one of the {@link Variables}. */
export interface Row {
  readonly name: string;
  /** What bare Envoy does: it serves, or it exits with a message that matches the pattern. */
  readonly envoy: "serves" | { readonly rejects: RegExp };
  /** Content of the bootstrap file. It must use `$VERSION`, so that the first handoff has a change to validate. */
  readonly bootstrap?: string | ((variables: Variables) => string | Uint8Array);
  /** Name of the bootstrap file. Default: `envoy.yaml`. */
  readonly fileName?: string;
  /** More files in the working directory, by name. */
  readonly files?: Readonly<Record<string, string>>;
  /** More arguments for Envoy. */
  readonly args?: readonly string[];
  /** Default: an HTTP request to `$PORT`. */
  readonly probe?: Probe;
  /** `certificate` creates ca.crt, server.crt and server.key. Without openssl or IPv6 the row is skipped. */
  readonly needs?: "certificate" | "ipv6";
  /** Why epochd may refuse a handoff without `--force`. This is the only exception that a row can claim. */
  readonly needsForceBecause?: string;
}

const COMMANDS = ["run", "envoy"] as const;
type Command = typeof COMMANDS[number];
type Process = Pick<AsEnvoy, "log" | "exit" | "apiSocket" | "signal"> & AsyncDisposable;

const TIMEOUT_MS = 90_000;
/** Two workers, so that a listener with `enable_reuse_port` has several sockets on any machine. */
const CONCURRENCY = 2;
/** A predecessor with a UDP listener runs for this long, even if it is empty. */
const PARENT_SHUTDOWN_TIME_S = 3;
const IS_AVAILABLE = { certificate: hasOpenssl, ipv6: canListenOnIpv6() };

/** Registers one test for each row, with one step for each command. */
export function compareWithEnvoy(subject: string, rows: readonly Row[]): void {
  for (const row of rows) {
    const ignore = row.needs !== undefined && !IS_AVAILABLE[row.needs];
    Deno.test(`${subject}: ${row.name}`, { ignore }, async (test) => {
      const check = await runOracle(row);
      if (Deno.env.get("ONLY_ENVOY") === "1") return;
      // Steps cannot overlap, so run the commands first and only report in the steps.
      const results = await Promise.allSettled(COMMANDS.map(check));
      for (const [index, result] of results.entries()) {
        await test.step(`epochd ${COMMANDS[index]}`, () => {
          if (result.status === "rejected") throw result.reason;
        });
      }
    });
  }
}

/** Asserts that bare Envoy does what the row says, and returns the check that follows from it for a command. */
async function runOracle(row: Row): Promise<(command: Command) => Promise<void>> {
  await using sandbox = await createSandbox(row);
  await using envoy = start("bare", sandbox);
  if (row.envoy !== "serves") {
    const { rejects } = row.envoy;
    await assertRejects(envoy, rejects);
    return async (command) => {
      await using sandbox = await createSandbox(row);
      await using epochd = start(command, sandbox);
      await assertRejects(epochd, rejects);
      await assertNoProcessLeft(sandbox);
    };
  }
  const response = await untilWhileRunning(envoy, "bare Envoy serves", sandbox.probe);
  return (command) => assertServesAndHandsOver(command, row, response);
}

/** Like `until`, but fails as soon as the process exits, and adds the end of its log to the error. */
async function untilWhileRunning<T>(process: Process, what: string, poll: () => Promise<T>): Promise<T> {
  let hasExited = false;
  process.exit.then(() => hasExited = true);
  try {
    const result = await until(what, async () => hasExited || await poll(), { timeoutMs: TIMEOUT_MS, everyMs: 100 });
    assert.ok(!hasExited, `the process exited while waiting until ${what}`);
    return result as T;
  } catch (cause) {
    throw new Error(`${(cause as Error).message}\n${process.log.tail(10)}`, { cause });
  }
}

async function assertRejects(process: Process, reason: RegExp): Promise<void> {
  const { code, signal } = await within("the process to reject the bootstrap", process.exit, TIMEOUT_MS);
  assert.ok(code !== 0 && signal === null, `exited with ${signal ?? code}:\n${process.log.tail(10)}`);
  assert.ok(reason.test(process.log.lines.join("\n")), `the log lacks ${reason}:\n${process.log.tail(10)}`);
}

async function assertServesAndHandsOver(command: Command, row: Row, response: string): Promise<void> {
  await using sandbox = await createSandbox(row);
  await using epochd = start(command, sandbox);
  const handOver = async () => {
    const force = row.needsForceBecause === undefined ? [] : ["--force"];
    const args = ["restart", "--wait=drained", "--json", ...force, "--api-socket", epochd.apiSocket];
    const { code, stdout, stderr } = await runEpochd(args, undefined, TIMEOUT_MS);
    assert.equal(code, 0, `${stdout}${stderr}`);
    assert.equal(JSON.parse(stdout).outcome, "drained", stdout);
  };
  const isReady = async (): Promise<boolean> => {
    const { body } = await fetchOnce({ path: epochd.apiSocket }, { path: "/v1/status" });
    return JSON.parse(body).services.envoy.ready;
  };
  const changedResponse = row.bootstrap === undefined ? response : response.replaceAll("version-1", "version-2");

  let stage = "start";
  try {
    await untilWhileRunning(epochd, "the service is ready", isReady);
    assert.equal(await sandbox.probe(), response);

    stage = "handoff to a changed bootstrap";
    sandbox.changeBootstrap();
    await handOver();
    assert.equal(await sandbox.probe(), changedResponse);

    // Epoch 1 differs from epoch 0 as a predecessor: it has inherited its sockets and statistics.
    stage = "second handoff";
    await handOver();
    assert.equal(await sandbox.probe(), changedResponse);
    await untilWhileRunning(epochd, "the service is ready", isReady);

    stage = "stop";
    epochd.signal("SIGTERM");
    assert.equal((await within("epochd to exit", epochd.exit, TIMEOUT_MS)).code, 0);
    await assertNoProcessLeft(sandbox);
  } catch (cause) {
    const problems = epochd.log.events.filter(({ level }) => level === "warn" || level === "error");
    const lines = problems.map(({ event, msg }) => `${event}: ${msg}`);
    throw new Error([`${stage} failed`, ...lines, (cause as Error).message].join("\n"), { cause });
  }
}

async function assertNoProcessLeft({ variables }: Sandbox): Promise<void> {
  await until("no process is left", () => processesInDirectory(variables.DIR).length === 0, { timeoutMs: 10_000 });
}

/** The working directory, ports and servers of one program. Each of the three programs of a row has its own. */
interface Sandbox extends AsyncDisposable {
  readonly variables: Variables;
  /** Undefined if the row has only `--config-yaml`. */
  readonly bootstrapPath: string | undefined;
  readonly args: readonly string[];
  probe(): Promise<string>;
  /** Atomically replaces the bootstrap with its second version. */
  changeBootstrap(): void;
}

async function createSandbox(row: Row): Promise<Sandbox> {
  await using resources = new AsyncDisposableStack();
  const directory = resources.use(tempDir());
  const variables: Variables = {
    DIR: Deno.realPathSync(directory.path),
    VERSION: "version-1",
    PORT: freePort(),
    OTHER_PORT: freePort(),
    ADMIN_PORT: freePort(),
    UPSTREAM_PORT: freePort(),
    XDS_PORT: freePort(),
    CLOSED_PORT: freePort(),
  };
  resources.use(startUpstream(variables.UPSTREAM_PORT));
  const snapshot = { listenPorts: [variables.PORT], upstreamPort: variables.UPSTREAM_PORT, generation: "ads" };
  resources.use(await startXdsServer(variables.XDS_PORT, snapshot));
  if (row.needs === "certificate") {
    makeAuthority(directory);
    makeCertificate(directory, "server", { altNames: "DNS:localhost,IP:127.0.0.1" });
  }
  for (const [name, text] of Object.entries(row.files ?? {})) directory.write(name, substitute(text, variables));

  const { bootstrap, fileName = "envoy.yaml", probe = probeHttp } = row;
  let written: Uint8Array | undefined;
  const writeBootstrap = (VERSION: string) => {
    if (bootstrap === undefined) return;
    const current = { ...variables, VERSION };
    const source = typeof bootstrap === "string" ? bootstrap : bootstrap(current);
    const bytes = typeof source === "string" ? new TextEncoder().encode(substitute(source, current)) : source;
    assert.notDeepEqual(bytes, written, "the row does not use $VERSION");
    written = bytes;
    Deno.writeFileSync(directory.at("next"), bytes);
    Deno.renameSync(directory.at("next"), directory.at(fileName));
  };
  writeBootstrap("version-1");
  const owned = resources.move();
  return {
    variables,
    bootstrapPath: bootstrap === undefined ? undefined : fileName,
    args: (row.args ?? []).map((argument) => substitute(argument, variables)),
    probe: () => probe(variables),
    changeBootstrap: () => writeBootstrap("version-2"),
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

/** Replaces each `$NAME` with the variable's value. */
export function substitute(text: string, variables: Variables): string {
  return text.replace(/\$([A-Z][A-Z_]*)/g, (_, name: keyof Variables) => {
    assert.ok(name in variables, `unknown variable $${name}`);
    return String(variables[name]);
  });
}

/** Starts a program in the sandbox. Its flags only isolate it from other tests and shorten the drain. */
function start(program: Command | "bare", { variables, bootstrapPath, args }: Sandbox): Process {
  const inSandbox = ["env", "-C", variables.DIR] as const;
  if (program === "run") {
    // `epochd run` requires a file, so a row with only `--config-yaml` gets an empty bootstrap to merge it into.
    if (bootstrapPath === undefined) Deno.writeTextFileSync(`${variables.DIR}/empty.yaml`, "{}");
    return startEpochd({
      program: [...inSandbox, ...epochdCommand()],
      envoyPath: envoyPath(),
      bootstrapPath: bootstrapPath ?? "empty.yaml",
      concurrency: CONCURRENCY,
      drainTimeMs: 1_000,
      parentShutdownTimeMs: PARENT_SHUTDOWN_TIME_S * 1_000,
      extraArguments: args.map((argument) => `--envoy-arg=${argument}`),
    });
  }
  const baseId = freeBaseId();
  return startWithEnvoyCommandLine({
    program: [...inSandbox, ...(program === "bare" ? [envoyPath()] : [...epochdCommand(), "envoy"])],
    baseId,
    args: [
      ...(bootstrapPath === undefined ? [] : ["-c", bootstrapPath]),
      ...["--base-id", String(baseId), "--concurrency", String(CONCURRENCY)],
      ...["--drain-time-s", "1", "--parent-shutdown-time-s", String(PARENT_SHUTDOWN_TIME_S)],
      ...args,
    ],
  });
}

function canListenOnIpv6(): boolean {
  try {
    Deno.listen({ hostname: "::1", port: 0 }).close();
    return true;
  } catch {
    return false;
  }
}
