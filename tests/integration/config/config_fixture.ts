/**
 * Fixture for tests that run several services with real Envoys from one epochd.yaml.
 *
 * @module
 */
import { stringify } from "yaml";
import { type BootstrapOptions, writeBootstrap } from "../../support/envoy/bootstrap.ts";
import { freeBaseId, listHotRestartSockets, removeSharedMemory } from "../../support/envoy/base_ids.ts";
import { envoyPath } from "../../support/envoy/envoys.ts";
import { type Epochd, startEpochd } from "../../support/epochd.ts";
import { freePorts } from "../../support/ports.ts";
import { processesWithArgument } from "../../support/system/procfs.ts";
import { type TempDir, tempDir } from "../../support/tempdir.ts";
import { startTraffic, type Traffic } from "../../support/traffic/traffic.ts";
import { until } from "../../support/until.ts";

export interface FixtureService {
  readonly name: string;
  readonly port: number;
  readonly baseId: number;
  readonly bootstrapPath: string;
  /** Returns the pids of the running Envoys with this service's base id. */
  findPids(): number[];
  editBootstrap(generation: string, changes?: Partial<BootstrapOptions>): void;
}

export interface ConfigFixture extends AsyncDisposable {
  readonly directory: TempDir;
  readonly configPath: string;
  readonly edge: FixtureService;
  readonly core: FixtureService;
  /** A third service that is not in epochd.yaml initially. */
  readonly extra: FixtureService;
  /** Returns the service's settings as they would appear in epochd.yaml. */
  buildSettings(service: FixtureService): Record<string, unknown>;
  readConfig(): string;
  /** Replaces text in epochd.yaml and renames the result into place. Throws if `from` does not match. */
  editConfig(from: string | RegExp, to: string): void;
  start(extraArguments?: readonly string[]): Promise<Epochd>;
  startTraffic(service: FixtureService): Traffic;
}

export interface ApiResponse {
  readonly status: number;
  readonly headers: Headers;
  // deno-lint-ignore no-explicit-any
  readonly body: any;
}

/** Sends one HTTP request to a supervisor's API socket. The response body is parsed if it is JSON. */
export async function callApi(
  epochd: Epochd,
  method: string,
  target: string,
  body?: unknown,
  etag?: string,
): Promise<ApiResponse> {
  const connection = await Deno.connect({ transport: "unix", path: epochd.apiSocket });
  const content = body === undefined ? "" : JSON.stringify(body);
  const lines = [
    `${method} ${target} HTTP/1.1`,
    "host: localhost",
    `content-length: ${new TextEncoder().encode(content).length}`,
  ];
  if (body !== undefined) lines.push("content-type: application/json");
  if (etag !== undefined) lines.push(`if-match: ${etag}`);
  await connection.write(new TextEncoder().encode(`${lines.join("\r\n")}\r\n\r\n${content}`));
  const text = await new Response(connection.readable).text();
  const end = text.indexOf("\r\n\r\n");
  const [first = "", ...fields] = text.slice(0, end).split("\r\n");
  const headers = new Headers(fields.map((line): [string, string] => {
    const colon = line.indexOf(":");
    return [line.slice(0, colon), line.slice(colon + 1).trim()];
  }));
  const rest = text.slice(end + 4);
  const isJson = /json/.test(headers.get("content-type") ?? "");
  return { status: Number(first.split(" ")[1]), headers, body: isJson ? JSON.parse(rest) : rest };
}

export function createConfigFixture(): ConfigFixture {
  const directory = tempDir();
  const configPath = directory.at("epochd.yaml");
  const services = ["edge", "core", "extra"].map((name): FixtureService => {
    const [port, adminPort] = freePorts(2) as [number, number];
    const baseId = freeBaseId();
    const bootstrapPath = directory.at(`${name}.yaml`);
    const edit = (generation: string, changes: Partial<BootstrapOptions> = {}) =>
      void writeBootstrap(bootstrapPath, { listenPort: port, adminPort, generation, ...changes });
    edit("first");
    const pids = () => processesWithArgument("--base-id", String(baseId)).filter((pid) => pid !== Deno.pid);
    return { name, port, baseId, bootstrapPath, findPids: pids, editBootstrap: edit };
  });
  const [edge, core, extra] = services as [FixtureService, FixtureService, FixtureService];
  const buildSettings = ({ name, baseId, bootstrapPath }: FixtureService) => ({
    envoy_path: envoyPath(),
    envoy_config: bootstrapPath,
    base_id: baseId,
    concurrency: 1,
    drain_time: "1s",
    parent_shutdown_time: "2s",
    state_dir: directory.at(`state-${name}`),
    ready_marker: directory.at(`ready-${name}`),
  });
  directory.write(
    "epochd.yaml",
    `# two services\n${
      stringify({ services: { edge: buildSettings(edge), core: buildSettings(core) }, log: { level: "info" } })
    }`,
  );
  const started: Epochd[] = [];
  const traffics: Traffic[] = [];
  return {
    directory,
    configPath,
    edge,
    core,
    extra,
    buildSettings,
    readConfig: () => Deno.readTextFileSync(configPath),
    editConfig(from, to) {
      const before = Deno.readTextFileSync(configPath);
      const after = before.replace(from, to);
      if (after === before) throw new Error(`${from} is not in ${before}`);
      Deno.writeTextFileSync(`${configPath}.new`, after);
      Deno.renameSync(`${configPath}.new`, configPath);
    },
    async start(extraArguments = []) {
      const { bootstrapPath, baseId } = edge;
      const epochd = startEpochd({
        envoyPath: envoyPath(),
        bootstrapPath,
        baseId,
        directory,
        configPath,
        extraArguments,
      });
      started.push(epochd);
      for (const name of ["edge", "core"]) await epochd.waitForEvent("epoch_live", ({ service }) => service === name);
      await epochd.waitForEvent("api_listening");
      return epochd;
    },
    startTraffic({ port }) {
      const traffic = startTraffic({ port, requestsPerSecond: 200 });
      traffics.push(traffic);
      return traffic;
    },
    async [Symbol.asyncDispose]() {
      for (const traffic of traffics) await traffic.stop();
      for (const epochd of started.toReversed()) await epochd[Symbol.asyncDispose]();
      for (const { name, findPids, baseId } of services) {
        await until(`no Envoy of ${name} is left`, () => findPids().length === 0);
        await until(`the sockets of ${name} are gone`, () => listHotRestartSockets(baseId).length === 0);
        removeSharedMemory(baseId);
      }
      await directory[Symbol.asyncDispose]();
    },
  };
}
