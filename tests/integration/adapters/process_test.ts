import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { BinaryDigests } from "../../../lib/adapters/files/binary_digests.ts";
import { checkEnvoyArgs } from "../../../lib/config/rules/envoy_args.ts";
import { ENVOY_FLAGS } from "../../../lib/config/rules/envoy_flags.ts";
import { EnvoyProcesses } from "../../../lib/adapters/processes/child_process.ts";
import { ENVOY_VERSIONS, envoyPath } from "../../support/envoy/envoys.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { environmentOf } from "../../support/system/procfs.ts";
import { until } from "../../support/until.ts";
import { RealEnvoy } from "./real_envoy.ts";

for (const version of ENVOY_VERSIONS) {
  Deno.test(`ENVOY_FLAGS lists every flag of Envoy ${version} and whether it takes a value`, async () => {
    const { stdout } = await new Deno.Command(envoyPath(version), { args: ["--help"], stderr: "null" }).output();
    const lines = new TextDecoder().decode(stdout).split("\n");
    const found = lines.flatMap((line) => {
      const match = /^ {3}(-\S*?)( <[^>]+>)?(?:, {2}(--\S+)( <[^>]+>)?)?(?: {2}\(accepted multiple times\))?$/.exec(
        line,
      );
      if (match === null) return [];
      return [match[1], match[3]].filter((flag) => flag !== undefined).map((flag) =>
        [flag, match[2] !== undefined] as const
      );
    }).filter(([flag]) => flag !== "--" && flag !== "--ignore_rest" && flag !== "-");
    strictEqual(found.length > 40, true, `${found.length} flags found`);
    deepStrictEqual(
      found.filter(([flag, takesValue]) => ENVOY_FLAGS[flag]?.takesValue !== takesValue),
      [],
    );
  });

  Deno.test(`EnvoyProcesses, Envoy ${version}: the generated flags and environment produce a working hot restart`, async () => {
    const userArgs = ["-l", "error", "--service-node", "node-a"];
    strictEqual(checkEnvoyArgs(userArgs), undefined);
    await using envoy = new RealEnvoy(version, { flags: { userArgs } });
    const parent = await envoy.startLive(0);
    const child = await envoy.startLive(1);
    strictEqual(environmentOf(child.pid)["RESTART_EPOCH"], "1");
    // The parent may accept one more connection before it closes its listeners.
    await until("new connections reach epoch 1", async () => {
      const { headers } = await fetchOnce({ port: envoy.listenPort }, { path: "/direct" });
      return headers.get("x-epoch") === "1";
    });
    deepStrictEqual(await envoy.terminate(parent), { code: 0 });
  });

  Deno.test(`EnvoyProcesses, Envoy ${version}: epoch 1 starts even if its parent is dead`, async () => {
    await using envoy = new RealEnvoy(version);
    const first = await envoy.startLive(0);
    first.signal("SIGKILL");
    deepStrictEqual(await first.exit, { code: 137, signal: "SIGKILL" });
    await envoy.startLive(1);
  });
}

Deno.test("EnvoyProcesses: a truncated Envoy binary is refused instead of being run as a shell script", async () => {
  await using envoy = new RealEnvoy("1.40.2");
  const bytes = new Uint8Array(1_000_000);
  {
    using file = Deno.openSync(envoyPath("1.40.2"));
    file.readSync(bytes);
  }
  const path = envoy.dir.at("envoy");
  Deno.writeFileSync(path, bytes, { mode: 0o755 });
  const digests = new BinaryDigests();
  const inspection = await digests.checkExecutableAndGetDigest(path);
  strictEqual(inspection.kind === "unusable" && inspection.why, "not_executable");
  bytes.set([183, 0], 18);
  Deno.writeFileSync(path, bytes, { mode: 0o755 });
  const spawned = new EnvoyProcesses({ relays: envoy.relays, getFlags: () => envoy.flags, findBinary: () => path })
    .spawn({ epoch: 0, plan: { ...envoy.plan, binaryPath: path } });
  deepStrictEqual(spawned.kind === "failed" && spawned.refusal, {
    name: "binary_wrong_architecture",
    detail: `cannot run ${path}: built for aarch64, this machine is x86_64`,
  });
});
