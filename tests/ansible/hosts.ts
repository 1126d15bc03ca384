/**
 * Three local supervisors with traffic, as an inventory for the real ansible-playbook.
 *
 * @module
 */

import { spawnSync } from "node:child_process";
import type { SupervisorStatus } from "../../lib/runtime/control.ts";
import { compile, distDir } from "../../tools/compile.ts";
import { projectDir } from "../../tools/toolchain.ts";
import { createFixture } from "../integration/fixture.ts";
import type { BootstrapOptions } from "../support/envoy/bootstrap.ts";
import { envoyPath } from "../support/envoy/envoys.ts";
import { tempDir } from "../support/tempdir.ts";
import { fetchOnce } from "../support/traffic/http_client.ts";

export const NEEDS_ANSIBLE = { ignore: spawnSync("ansible-playbook", ["--version"], { stdio: "ignore" }).status !== 0 };

export type Host = Awaited<ReturnType<typeof startHost>>;

async function startHost(stack: AsyncDisposableStack, flags: readonly string[]) {
  const fixture = stack.use(createFixture());
  const binaryPath = fixture.directory.at("envoy");
  await Deno.copyFile(envoyPath("1.39.3"), binaryPath);
  // A new file would not get this group by itself.
  if (Deno.uid() === 0) await Deno.chown(fixture.bootstrapPath, 0, 1);
  const extraArguments = flags.includes("--probation") ? flags : ["--probation", "4s", ...flags];
  const epochd = await fixture.start({ program: "dist", envoyPath: binaryPath, extraArguments });
  const variables: Record<string, unknown> = {
    envoy_config: fixture.bootstrapPath,
    envoy_path: binaryPath,
    epochd_api_socket: epochd.apiSocket,
  };
  return {
    fixture,
    epochd,
    binaryPath,
    variables,
    traffic: fixture.startTraffic({ requestsPerSecond: 50 }),
    /** Sets the bootstrap to roll out. Each host needs its own, because they share this machine's ports. */
    offer(changes: Partial<BootstrapOptions>) {
      variables.bootstrap = fixture.editBootstrap(changes, fixture.directory.at("new.yaml"));
    },
    async fetchGeneration() {
      return (await fetchOnce(fixture.listener, { path: "/direct" })).headers.get("x-generation");
    },
    async fetchVersion() {
      const { services } = await epochd.status() as SupervisorStatus;
      return services.envoy!.epochs.find(({ role }) => role === "newest")?.version;
    },
  };
}

/** Starts one supervisor with Envoy 1.39.3 for each list of flags. */
export async function startHosts(
  stack: AsyncDisposableStack,
  ...flags: [string[], string[], string[]]
): Promise<[Host, Host, Host]> {
  await compile();
  return [await startHost(stack, flags[0]), await startHost(stack, flags[1]), await startHost(stack, flags[2])];
}

/** Runs the playbook on hosts that it knows as host0, host1 and so on. `output` includes stderr. */
export async function runPlaybook(hosts: readonly Pick<Host, "variables">[], ...args: string[]) {
  await using directory = tempDir();
  const vars = {
    ansible_connection: "local",
    ansible_become: false,
    ansible_python_interpreter: "{{ ansible_playbook_python }}",
    epochd_path: `${distDir}/epochd`,
    wait_seconds: 120,
  };
  const envoy = { vars, hosts: Object.fromEntries(hosts.map(({ variables }, index) => [`host${index}`, variables])) };
  const inventory = directory.write("inventory.json", JSON.stringify({ envoy }));
  const { code, stdout, stderr } = await new Deno.Command("ansible-playbook", {
    args: ["-i", inventory, `${projectDir}/deploy/ansible/rollout.yaml`, ...args],
    env: { ANSIBLE_HOME: directory.path, ANSIBLE_REMOTE_TMP: directory.at("remote"), LC_ALL: "C.UTF-8" },
    stdin: "null",
  }).output();
  return { code, output: [stdout, stderr].map((bytes) => new TextDecoder().decode(bytes)).join("") };
}
