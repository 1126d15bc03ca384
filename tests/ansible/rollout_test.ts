/**
 * Tests deploy/ansible/rollout.yaml. Without a debounce, the file watch acts before the playbook's next task.
 *
 * @module
 */

import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { sha256File } from "../../lib/install/file_copy.ts";
import { assertNoFailures, findEvents, waitForHandoff } from "../integration/fixture.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import type { Json } from "../support/envoy/listeners.ts";
import { tempDir } from "../support/tempdir.ts";
import { type Host, NEEDS_ANSIBLE, runPlaybook, startHosts } from "./hosts.ts";

const WATCHED = ["--debounce", "0s", "--watch-binary"];
const UNWATCHED = ["--no-watch-config"];
const ROLLS_BACK = [...WATCHED, "--rollback-on", "errors"];

const GOOD = { generation: "second" };
const INVALID = { change: (bootstrap: Json) => void (bootstrap.no_such_field = 1) };
const UNAVAILABLE = {
  generation: "bad",
  change: ({ static_resources: { listeners } }: Json) => {
    const [{ typed_config: { route_config } }] = listeners[0].filter_chains[0].filters;
    route_config.virtual_hosts[0].routes[0].direct_response.status = 503;
  },
};

const fetchGenerations = (hosts: readonly Host[]) => Promise.all(hosts.map((host) => host.fetchGeneration()));
const countHandoffs = (hosts: readonly Host[]) => hosts.map(({ epochd }) => findEvents(epochd, "handoff_began").length);
const findTimeMs = ({ epochd }: Host, event: string) => Date.parse(String(findEvents(epochd, event)[0]?.time));

/** Describes a host's files, and lists any copies that the playbook has left. */
async function describeFiles({ fixture: { bootstrapPath, directory }, binaryPath }: Host) {
  const files = [bootstrapPath, binaryPath].map(async (path) => {
    const { mode, gid } = Deno.statSync(path);
    return { digest: await sha256File(path), mode, gid };
  });
  return [await Promise.all(files), readdirSync(directory.path).filter((name) => name.includes(".before-"))];
}

async function assertPlaybook(run: ReturnType<typeof runPlaybook>, expectedCode: number, expected = /PLAY RECAP/) {
  const { code, output } = await run;
  assert.equal(code, expectedCode, output);
  assert.match(output, expected);
}

Deno.test("a bootstrap reaches a batch after the first host's probation, and only once", NEEDS_ANSIBLE, async () => {
  await using stack = new AsyncDisposableStack();
  const envoy_args = ["--allow-unknown-static-fields", "--log-format", "%l %v"];
  const config = stack.use(tempDir()).write("epochd.yaml", JSON.stringify({ services: { envoy: { envoy_args } } }));
  const hosts = await startHosts(stack, WATCHED, [...UNWATCHED, "--config", config], ROLLS_BACK);
  hosts[1].variables.epochd_config = config;
  await assertPlaybook(runPlaybook(hosts), 2, /expected either -e bootstrap=FILE or -e binary=FILE/);
  for (const host of hosts) host.offer(GOOD);
  // This one is valid only with the flags of its host.
  hosts[1].offer({ ...GOOD, ...INVALID });
  await assertPlaybook(runPlaybook([hosts[0]], "--check"), 0);
  assert.deepEqual(countHandoffs(hosts), [0, 0, 0]);
  await assertPlaybook(runPlaybook(hosts, "-e", "batch=2"), 0);
  assert.deepEqual(await fetchGenerations(hosts), ["second", "second", "second"]);
  const passedAtMs = findTimeMs(hosts[0], "probation_ended");
  for (const host of hosts.slice(1)) assert.ok(findTimeMs(host, "handoff_began") > passedAtMs);
  await assertPlaybook(runPlaybook(hosts, "-e", "batch=2"), 0, /(host\d .* changed=0 .*\n){3}/);
  assert.deepEqual(countHandoffs(hosts), [1, 1, 1]);
  for (const { traffic } of hosts) assertNoFailures(await traffic.stop());
});

Deno.test("a bad bootstrap is rolled back on the first host, whoever applied it", NEEDS_ANSIBLE, async () => {
  await using stack = new AsyncDisposableStack();
  const hosts = await startHosts(stack, ROLLS_BACK, WATCHED, UNWATCHED);
  const cases = [
    ...hosts.map((host) => [host, UNAVAILABLE, /"rolled back: .*5xx/] as const),
    [hosts[1], INVALID, /"rolled back: .*no_such_field/] as const,
  ];
  for (const [first, bad, expected] of cases) {
    const others = hosts.filter((host) => host !== first);
    const before = [await describeFiles(first), countHandoffs(others)];
    for (const host of hosts) host.offer(bad);
    await assertPlaybook(runPlaybook([first, ...others]), 2, expected);
    assert.deepEqual(await fetchGenerations(hosts), ["first", "first", "first"]);
    assert.deepEqual([await describeFiles(first), countHandoffs(others)], before);
  }
  // `epochd validate` has kept the invalid file from being installed.
  assert.deepEqual(hosts[1].epochd.log.events.filter(({ refusal }) => refusal === "bootstrap_invalid"), []);
});

Deno.test("a failed or unreachable host lets its batch finish, and stops the next", NEEDS_ANSIBLE, async () => {
  await using stack = new AsyncDisposableStack();
  const hosts = await startHosts(stack, WATCHED, WATCHED, WATCHED);
  const [a, b, c] = hosts;
  for (const host of hosts) host.offer(GOOD);
  const unreachable = { ansible_connection: "ssh", ansible_ssh_executable: a.fixture.directory.at("ssh") };
  Deno.writeTextFileSync(unreachable.ansible_ssh_executable, "#!/bin/sh\nexit 255\n", { mode: 0o755 });
  const lost = { variables: { ...a.variables, ...unreachable } };
  await assertPlaybook(runPlaybook([a, lost, b, c], "-e", "batch=2"), 4, /host1 .* unreachable=1/);
  assert.deepEqual(await fetchGenerations(hosts), ["second", "second", "first"]);
  b.offer(INVALID);
  await assertPlaybook(runPlaybook([a, b, a, c], "-e", "batch=2"), 2, /host1 .* failed=1 .*\nhost2 .* failed=0/);
  assert.deepEqual(await fetchGenerations(hosts), ["second", "second", "first"]);
});

Deno.test("a change that was decided before the run still fails it", NEEDS_ANSIBLE, async () => {
  await using stack = new AsyncDisposableStack();
  const hosts = await startHosts(stack, ROLLS_BACK, WATCHED, WATCHED);
  const [rolledBack, interrupted, editedByHand] = hosts;
  for (const host of hosts) host.offer(UNAVAILABLE);
  const { bootstrapPath } = interrupted.fixture;
  const digest = await sha256File(String(interrupted.variables.bootstrap));
  Deno.copyFileSync(bootstrapPath, `${bootstrapPath}.before-${digest!.slice(0, 12)}`);
  for (const { fixture } of hosts) fixture.editBootstrap(UNAVAILABLE);
  await waitForHandoff(rolledBack.epochd, 2);
  await assertPlaybook(runPlaybook([rolledBack]), 2, /"rolled back: .*5xx/);
  await assertPlaybook(runPlaybook([interrupted]), 2, /"rolled back: .*5xx/);
  await assertPlaybook(runPlaybook([editedByHand]), 2, /"this run changed nothing to roll back: .*5xx/);
  assert.deepEqual(await fetchGenerations(hosts), ["first", "first", "bad"]);
  // The undo of another change must not bring the rolled-back file into service.
  rolledBack.offer(INVALID);
  await assertPlaybook(runPlaybook([rolledBack], "-e", "validate_bootstrap=false"), 2, /no_such_field/);
  assert.equal(findEvents(rolledBack.epochd, "epoch_spawned").length, 3);
});

Deno.test("a binary that crashes on the second host is rolled back, and can be retried", NEEDS_ANSIBLE, async () => {
  await using stack = new AsyncDisposableStack();
  const hosts = await startHosts(stack, WATCHED, [...UNWATCHED, "--on-crash", "restart"], ROLLS_BACK);
  const fetchVersions = () => Promise.all(hosts.map((host) => host.fetchVersion()));
  const before = await describeFiles(hosts[1]);
  const args = ["-e", `binary=${envoyPath("1.40.2")}`];
  const run = runPlaybook(hosts, ...args);
  const { pid } = await hosts[1].epochd.waitForEvent("epoch_live", ({ epoch }) => epoch === 1, { timeoutMs: 300_000 });
  Deno.kill(Number(pid), "SIGKILL");
  await assertPlaybook(run, 2, /"rolled back: .*SIGKILL/);
  assert.deepEqual(await fetchVersions(), ["1.40.2", "1.39.3", "1.39.3"]);
  assert.deepEqual(await describeFiles(hosts[1]), before);
  // This epochd does not watch its binary, so it has not seen the old one return.
  assert.equal((await hosts[1].epochd.command("restart", "--force")).code, 0);
  await assertPlaybook(runPlaybook(hosts, ...args), 0);
  assert.deepEqual(await fetchVersions(), ["1.40.2", "1.40.2", "1.40.2"]);
});

Deno.test("a host without a result after wait_seconds is rolled back", NEEDS_ANSIBLE, async () => {
  await using stack = new AsyncDisposableStack();
  const hosts = await startHosts(stack, [...UNWATCHED, "--probation", "2m"], WATCHED, WATCHED);
  for (const host of hosts) host.offer(GOOD);
  await assertPlaybook(runPlaybook(hosts, "-e", "wait_seconds=15"), 2, /"rolled back: .*time/i);
  assert.deepEqual(await fetchGenerations(hosts), ["first", "first", "first"]);
});
