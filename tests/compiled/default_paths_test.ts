/**
 * Tests that `epochd run`, `epochd envoy` and the client commands need no path flags, for any user.
 *
 * @module
 */
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { compile, distDir } from "../../tools/compile.ts";
import { freeBaseId } from "../support/envoy/base_ids.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import { runEpochd } from "../support/epochd.ts";
import { LoggedProcess } from "../support/logged_process.ts";
import { namespaceSkipReason } from "../support/system/privileges.ts";
import { tempDir } from "../support/tempdir.ts";
import { until, within } from "../support/until.ts";

/** Two users without an entry in /etc/passwd. */
const [USER, OTHER] = [54_321, 54_322];
const SHUTDOWN_FLAGS = ["--drain-time", "1s", "--parent-shutdown-time", "2s"];
type Command = readonly [string, ...string[]];

/** Starts a supervisor and waits until it serves. Disposal stops it and expects exit code 0. */
async function startSupervisor(command: Command, ...args: string[]) {
  const process = new LoggedProcess([...command, ...args], { name: "epochd" });
  const stop = async () => {
    process.signal("SIGTERM");
    assert.equal((await within("epochd's exit", process.exit)).code, 0, process.log.tail());
  };
  try {
    await process.waitForEvent("epoch_live");
    const { path } = await process.waitForEvent("api_listening");
    return { pid: process.startedPid, socket: String(path), log: process.log, [Symbol.asyncDispose]: stop };
  } catch (error) {
    process.signal("SIGKILL");
    throw error;
  }
}

async function assertSucceeds(epochd: Command, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runEpochd(args, epochd);
  assert.equal(code, 0, stdout + stderr);
  return stdout;
}

async function fetchSupervisorPid(epochd: Command): Promise<number> {
  return JSON.parse(await assertSucceeds(epochd, "status", "--json")).pid;
}

/** Creates mount and network namespaces with an empty /run, /tmp and /dev/shm, and then runs `setup` in them as root. */
async function createHost(setup = "true") {
  await compile();
  const script = `set -e
    mount -t tmpfs -o mode=755 none /run
    mkdir /run/dist /run/envoy
    mount --bind "$0" /run/dist
    mount --bind "$1" /run/envoy
    mount -t tmpfs none /tmp
    mount -t tmpfs none /dev/shm
    for name in a b; do echo "admin: {address: {pipe: {path: /dev/shm/admin-$name}}}" > /run/$name.yaml; done
    chmod 644 /run/*.yaml
    ${setup}
    echo ready
    exec sleep 600`;
  const holder = new LoggedProcess(
    // Envoy 1.38 is the version that refuses to read a bootstrap in /dev/shm.
    ["unshare", "--mount", "--net", "sh", "-c", script, distDir, dirname(envoyPath("1.38.3"))],
    { name: "the namespaces" },
  );
  await until("the namespaces are ready", () => holder.stdout.includes("ready") || holder.exitStatus !== undefined);
  assert.equal(holder.exitStatus, undefined, holder.log.tail());
  return {
    /** Returns the command that runs epochd as `uid`, with only PATH and `variables` in its environment. */
    epochd: (uid: number, ...variables: string[]): Command => [
      "nsenter",
      ...["--target", String(holder.startedPid), "--mount", "--net"],
      ...["setpriv", `--reuid=${uid}`, `--regid=${uid}`, "--clear-groups"],
      ...["env", "-i", "PATH=/run/envoy", "EPOCHD_LOG_FORMAT=json", ...variables, "/run/dist/epochd"],
    ],
    list: (path: string) => [...Deno.readDirSync(`/proc/${holder.startedPid}/root${path}`)].map(({ name }) => name),
    async [Symbol.asyncDispose]() {
      holder.signal("SIGKILL");
      await holder.exit;
    },
  };
}

function testInNamespaces(name: string, fn: () => Promise<void>): void {
  const ignore = namespaceSkipReason !== undefined;
  Deno.test({ name: ignore ? `${name} (${namespaceSkipReason})` : name, ignore, fn });
}

const readOnly = (path: string) => `mount -o remount,ro ${path}`;
const HOSTS = [
  { who: "root", uid: 0, setup: "true", directory: /^\/run\/epochd\// },
  { who: "an ordinary user", uid: USER, setup: "true", directory: /^\/tmp\/epochd-54321\// },
  { who: "root with a read-only /run", uid: 0, setup: readOnly("/run"), directory: /^\/tmp\/epochd-0\// },
  { who: "a user with a read-only /tmp", uid: USER, setup: readOnly("/tmp"), directory: /^\/dev\/shm\/epochd-54321\// },
  {
    who: "a user whose directory in /tmp another user has created",
    uid: USER,
    setup: `install -d -m 777 -o ${OTHER} /tmp/epochd-${USER}`,
    directory: /^\/tmp\/epochd-54321-\w+\//,
  },
  {
    who: "a user who finds the shared memory of another user's Envoy",
    uid: USER,
    setup: `install -m 600 -o ${OTHER} /dev/null /dev/shm/envoy_shared_memory_0`,
    directory: /^\/tmp\/epochd-54321\/base-id-\d+\//,
  },
] as const;

for (const { who, uid, setup, directory } of HOSTS) {
  testInNamespaces(`run, status, restart and doctor need no path flags for ${who}`, async () => {
    await using host = await createHost(setup);
    await using supervisor = await startSupervisor(
      host.epochd(uid, "XDG_RUNTIME_DIR=/run/user/1", "TMPDIR=/dev/shm"),
      ...["run", "--envoy-config", "/run/a.yaml", ...SHUTDOWN_FLAGS],
    );
    assert.match(supervisor.socket, directory);
    const client = host.epochd(uid);
    assert.equal(await fetchSupervisorPid(client), supervisor.pid);
    await assertSucceeds(client, "restart", "--wait");
    await assertSucceeds(client, "doctor");
  });
}

testInNamespaces("a client never uses a supervisor that another user runs in the client's directory", async () => {
  const planted = `/tmp/epochd-${USER}`;
  await using host = await createHost(`install -d -m 755 -o ${OTHER} ${planted}`);
  await using _ = await startSupervisor(
    host.epochd(OTHER, `EPOCHD_API_SOCKET=${planted}/api.sock`),
    ...["envoy", "-c", "/run/a.yaml"],
  );
  const { code, stderr } = await runEpochd(["status"], host.epochd(USER));
  assert.equal(code, 1);
  assert.match(stderr, /no supervisor: .* does not exist/);
});

testInNamespaces("root finds the system's supervisor, which runs as another user with an epochd.yaml", async () => {
  await using host = await createHost(
    `install -d -m 700 -o ${USER} /run/epochd
    echo 'services: {envoy: {envoy_config: /run/a.yaml, base_id: 1}}' > /run/epochd.yaml; chmod 644 /run/epochd.yaml`,
  );
  await using supervisor = await startSupervisor(host.epochd(USER), "run", "--config", "/run/epochd.yaml");
  assert.match(supervisor.socket, /^\/run\/epochd\/api/);
  assert.equal(await fetchSupervisorPid(host.epochd(0)), supervisor.pid);
  assert.match((await runEpochd(["status"], host.epochd(OTHER))).stderr, /belongs to another user/);
});

testInNamespaces("one user runs two supervisors, and a client selects one by its base id", async () => {
  await using host = await createHost();
  const epochd = host.epochd(USER);
  await using first = await startSupervisor(epochd, "run", "--envoy-config", "/run/a.yaml", "--base-id", "1");
  {
    await using _ = await startSupervisor(epochd, "envoy", "-c", "/run/b.yaml", "--use-dynamic-base-id");
    const { code, stderr } = await runEpochd(["restart"], epochd);
    assert.equal(code, 2);
    assert.match(stderr, /several supervisors are running; select one with --api-socket or EPOCHD_BASE_ID/);
    assert.equal(await fetchSupervisorPid(host.epochd(USER, "EPOCHD_BASE_ID=1")), first.pid);
  }
  assert.equal(await fetchSupervisorPid(epochd), first.pid);
  assert.deepEqual(host.list(`/tmp/epochd-${USER}`), ["base-id-1"]);
});

testInNamespaces("three users run supervisors at the same time, and root does not break the first one", async () => {
  await using host = await createHost(
    'echo "admin: {address: {pipe: {path: /tmp/c}}}" > /run/c.yaml; chmod 644 /run/c.yaml',
  );
  const start = (uid: number, name: string) =>
    startSupervisor(host.epochd(uid), "run", "--envoy-config", `/run/${name}.yaml`, ...SHUTDOWN_FLAGS);
  await using first = await start(USER, "a");
  await using second = await start(OTHER, "b");
  await using third = await start(0, "c");
  for (const [uid, { pid }] of [[USER, first], [OTHER, second], [0, third]] as const) {
    assert.equal(await fetchSupervisorPid(host.epochd(uid)), pid);
  }
  await assertSucceeds(host.epochd(USER), "restart", "--wait");
});

// Root is covered above, and would write to this machine's /run.
if (Deno.uid() !== 0) {
  Deno.test("the user who runs the tests needs no path flags", async () => {
    await compile();
    await using directory = tempDir();
    const bootstrap = directory.write("envoy.yaml", `admin: {address: {pipe: {path: ${directory.at("admin")}}}}`);
    const variables = [`PATH=${dirname(envoyPath())}`, `EPOCHD_BASE_ID=${freeBaseId()}`, "EPOCHD_LOG_FORMAT=json"];
    const epochd: Command = ["env", "-i", ...variables, `${distDir}/epochd`];
    let socket: string;
    {
      await using supervisor = await startSupervisor(epochd, "run", "--envoy-config", bootstrap);
      socket = supervisor.socket;
      assert.equal(await fetchSupervisorPid(epochd), supervisor.pid);
    }
    assert.match(socket, /\/base-id-\d+\/api[^/]*$/);
    Deno.removeSync(dirname(socket), { recursive: true });
  });
}
