/**
 * Tests bootstraps that come through a pipe or a file descriptor, as Consul passes them.
 *
 * @module
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { existsSync, statfsSync } from "node:fs";
import { dirname } from "node:path";
import { parse } from "yaml";
import { type AsEnvoy, startWithEnvoyCommandLine } from "../support/envoy/as_envoy.ts";
import { freeBaseId } from "../support/envoy/base_ids.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import { epochdCommand, runEpochd } from "../support/epochd.ts";
import { fetchOnce } from "../support/traffic/http_client.ts";
import { within } from "../support/until.ts";
import { assertNoFailures, createFixture, type Fixture } from "./fixture.ts";

const SECRET = "token-that-must-stay-in-memory";
const TMPFS_MAGIC = 0x01021994;

/** Creates a fixture whose bootstrap contains the secret. Its YAML and JSON text are in `YAML` and `JSON`. */
function createSecretFixture() {
  const fixture = createFixture({ bootstrap: { generation: SECRET } });
  const yaml = Deno.readTextFileSync(fixture.bootstrapPath);
  Deno.removeSync(fixture.bootstrapPath);
  return Object.assign(fixture, { texts: { YAML: yaml, JSON: JSON.stringify(parse(yaml)) } });
}

/** Runs a bash script in which `"$@"` is epochd and `$DIR` is the fixture's directory. */
function launch(fixture: ReturnType<typeof createSecretFixture>, script: string, environment = {}): AsEnvoy {
  const { path } = fixture.directory;
  return startWithEnvoyCommandLine({
    program: ["bash", "-c", script, "bash", ...epochdCommand()],
    args: [],
    environment: {
      ...fixture.texts,
      DIR: path,
      TMPDIR: path,
      EPOCHD_STATE_DIR: `${path}/state`,
      EPOCHD_BASE_ID: String(freeBaseId()),
      EPOCHD_CONCURRENCY: "1",
      EPOCHD_DRAIN_TIME: "1s",
      EPOCHD_PARENT_SHUTDOWN_TIME: "2s",
      ...environment,
    },
  });
}

/** Returns the path of the copy that the supervisor runs, once it serves. */
async function waitForCopyPath(launched: AsEnvoy): Promise<string> {
  await launched.log.waitFor("epoch_live");
  await launched.log.waitFor("api_listening");
  const { stdout } = await runEpochd(["config", "get", "--json", "--api-socket", launched.apiSocket]);
  return JSON.parse(stdout).services.envoy.envoy_config;
}

async function assertServesSecret(fixture: Fixture): Promise<void> {
  assert.equal((await fetchOnce(fixture.listener, { path: "/direct" })).headers.get("x-generation"), SECRET);
}

/** Like Consul, writes a FIFO in the background and removes it. */
const fifo = (name: string, text: string) =>
  `mkfifo "$DIR/${name}"; (printf %s "$${text}" > "$DIR/${name}"; rm "$DIR/${name}") &`;

const CONSUL = `${fifo("envoy-1f2e-bootstrap.json", "JSON")} "$@" envoy --version >/dev/null &&
  exec "$@" envoy --config-path "$DIR/envoy-1f2e-bootstrap.json" --disable-hot-restart`;

const SUPERVISED: Readonly<Record<string, readonly [script: string, environment?: Record<string, string>]>> = {
  "Consul's command line and EPOCHD_BASE_ID": [CONSUL],
  "a FIFO named .yaml and Envoy 1.38": [
    `${fifo("envoy.yaml", "YAML")} exec "$@" run --envoy-config "$DIR/envoy.yaml"`,
    { EPOCHD_ENVOY_PATH: envoyPath("1.38.3") },
  ],
  "process substitution and a derived bootstrap": [
    `exec "$@" envoy -c <(printf %s "$JSON") --config-yaml 'admin: {socket_options: [{level: 6, name: 1, int_value: 1}]}'`,
  ],
  "standard input": ['exec "$@" run --envoy-config /dev/stdin < <(printf %s "$JSON")'],
  "the descriptor of a deleted file": [
    'printf %s "$JSON" > "$DIR/x"; exec 7< "$DIR/x"; rm "$DIR/x"; exec "$@" envoy -c /dev/fd/7',
  ],
};

for (const [source, [script, environment]] of Object.entries(SUPERVISED)) {
  Deno.test(`with ${source}, epochd hot restarts and keeps the bootstrap in memory only`, async () => {
    await using fixture = createSecretFixture();
    await using launched = launch(fixture, script, environment);
    const copy = await waitForCopyPath(launched);
    assert.equal(statfsSync(copy).type, TMPFS_MAGIC);
    assert.match(Deno.readLinkSync(`/proc/${launched.pid}/fd/0`), /^(pipe:|\/dev\/null)/);
    const traffic = fixture.startTraffic();
    launched.signal("SIGHUP");
    await launched.log.waitFor("handoff_done");
    assertNoFailures(await traffic.stop());
    await assertServesSecret(fixture);
    const found = spawnSync("grep", ["-rl", "-D", "skip", SECRET, fixture.directory.path], { encoding: "utf8" });
    assert.deepEqual([found.status, found.stdout], [1, ""]);
    launched.signal("SIGTERM");
    assert.equal((await within("epochd's exit", launched.exit)).code, 0);
    assert.equal(existsSync(dirname(copy)), false);
  });
}

Deno.test("with Consul's command line alone, the FIFO reaches Envoy unread", async () => {
  await using fixture = createSecretFixture();
  await using launched = launch(fixture, CONSUL, { EPOCHD_BASE_ID: "" });
  await launched.untilServing(fixture.listener);
  await assertServesSecret(fixture);
});

Deno.test("with --mode validate, a descriptor reaches Envoy unread", async () => {
  await using fixture = createSecretFixture();
  await using launched = launch(fixture, 'exec "$@" envoy --mode validate -c <(printf %s "$JSON")');
  assert.equal((await within("Envoy's exit", launched.exit)).code, 0, launched.log.tail());
});

Deno.test("an empty pipe is reported under the name that the user gave", async () => {
  await using fixture = createSecretFixture();
  await using launched = launch(fixture, 'exec "$@" envoy -c /dev/stdin < <(true)');
  assert.equal((await within("epochd's exit", launched.exit)).code, 1);
  assert.match(launched.log.lines.join("\n"), /^error: --config-path .*\/dev\/stdin.* is empty/);
});

Deno.test("the next supervisor removes the copy that a killed one left", async () => {
  await using fixture = createSecretFixture();
  const script = 'exec "$@" envoy -c <(printf %s "$JSON")';
  const environment = { EPOCHD_BASE_ID: String(freeBaseId()) };
  await using killed = launch(fixture, script, environment);
  const left = await waitForCopyPath(killed);
  killed.signal("SIGKILL");
  await within("the exit of epochd and its Envoy", killed.exit);
  await using next = launch(fixture, script, environment);
  await waitForCopyPath(next);
  assert.equal(existsSync(dirname(left)), false);
});
