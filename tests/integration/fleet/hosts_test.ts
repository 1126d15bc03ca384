/**
 * Tests `epochd fleet status --hosts` against real supervisors, using client certificates.
 *
 * @module
 */
import assert from "node:assert/strict";
import { hasOpenssl, makeAuthority, makeCertificate } from "../../support/certificates.ts";
import { freeBaseId } from "../../support/envoy/base_ids.ts";
import { envoyPath } from "../../support/envoy/envoys.ts";
import { runEpochd, startEpochd } from "../../support/epochd.ts";
import { freePort, freePorts } from "../../support/ports.ts";
import { tempDir } from "../../support/tempdir.ts";
import { createFixture } from "../fixture.ts";

Deno.test({
  name: "fleet status --hosts lists reachable, unreachable and unauthorised hosts",
  ignore: !hasOpenssl,
  fn: async () => {
    await using directory = tempDir();
    const ca = makeAuthority(directory);
    const server = makeCertificate(directory, "server", { altNames: "DNS:localhost,IP:127.0.0.1" });
    const [alice, stranger] = ["alice", "stranger"].map((name) => makeCertificate(directory, name)) as [
      typeof ca,
      typeof ca,
    ];
    await using one = createFixture();
    await using other = createFixture();
    const ports = await Promise.all([one, other].map(async (fixture) => {
      const port = freePort();
      const epochd = await fixture.start({
        // The substitute runtime has no mTLS.
        program: "source",
        extraArguments: [
          ...["--api-listen", `127.0.0.1:${port}`, "--api-tls-cert", server.certPath, "--api-tls-key", server.keyPath],
          ...["--api-client-ca", ca.certPath, "--api-client-role", "read:CN=alice"],
        ],
      });
      await epochd.waitForEvent("api_listening", ({ path }) => String(path).endsWith(`:${port}`));
      return port;
    }));
    const names = [`127.0.0.1:${ports[0]}`, `localhost:${ports[1]}`, "127.0.0.1:1"];
    const hosts = directory.write("hosts", `# of this test\n${names.join("\n")} # none listens\n`);
    const runStatusAs = ({ certPath, keyPath }: typeof ca, ...more: string[]) =>
      runEpochd([
        ...["fleet", "status", "--hosts", hosts, "--ca", ca.certPath, "--cert", certPath, "--cert-key", keyPath],
        ...more,
      ]);

    const { code, stdout } = await runStatusAs(alice, "--json");
    assert.equal(code, 0);
    const [{ status: { members } }] = JSON.parse(stdout);
    // deno-lint-ignore no-explicit-any
    assert.deepEqual(members.map(({ node, state, epoch }: any) => [node, state, epoch]), [
      [names[0], "current", 0],
      [names[1], "current", 0],
      [names[2], "silent", undefined],
    ]);
    assert.match(members[0].envoy, /^1\.\d+\.\d+$/);
    assert.notEqual(
      members[0].bootstrap,
      members[1].bootstrap,
      "the digests must differ, because the bootstraps use different ports",
    );
    const reported = (await runStatusAs(alice)).stdout;
    assert.match(reported, new RegExp(`${names[0]} +current +1\\.\\d+\\.\\d+ +${members[0].bootstrap}`));
    assert.match((await runStatusAs(stranger)).stdout, new RegExp(`${names[0]} +silent .* returned status 401`));
    // A certificate from a CA that neither host trusts.
    makeAuthority(directory, "rogue");
    assert.match((await runStatusAs(makeCertificate(directory, "forged", { issuer: "rogue" }))).stdout, /silent/);
  },
});

Deno.test({
  name: "fleet status --hosts prints one line for each service of a supervisor",
  ignore: !hasOpenssl,
  fn: async () => {
    await using directory = tempDir();
    await using fixture = createFixture();
    const ca = makeAuthority(directory);
    const server = makeCertificate(directory, "server", { altNames: "IP:127.0.0.1" });
    const alice = makeCertificate(directory, "alice");
    const [apiPort, listenPort, adminPort] = freePorts(3) as [number, number, number];
    const buildService = (name: string, envoy_config: string) => ({
      envoy_path: envoyPath(),
      envoy_config,
      base_id: freeBaseId(),
      concurrency: 1,
      state_dir: directory.at(`state-${name}`),
    });
    const core = fixture.editBootstrap({ listenPort, adminPort }, directory.at("core.yaml"));
    const services = { edge: buildService("edge", fixture.bootstrapPath), core: buildService("core", core) };
    const configPath = directory.write("epochd.yaml", JSON.stringify({ services }));
    await using epochd = startEpochd({
      envoyPath: "",
      bootstrapPath: "",
      configPath,
      program: "source",
      extraArguments: [
        ...["--api-listen", `127.0.0.1:${apiPort}`, "--api-tls-cert", server.certPath, "--api-tls-key", server.keyPath],
        ...["--api-client-ca", ca.certPath, "--api-client-role", "read:CN=alice"],
      ],
    });
    for (const name of ["edge", "core"]) await epochd.waitForEvent("epoch_live", ({ service }) => service === name);
    assert.equal((await epochd.command("restart", "--service", "core", "--wait=live")).code, 0);
    const host = `127.0.0.1:${apiPort}`;
    const runFleetStatus = async (...more: string[]) =>
      (await runEpochd([
        ...["fleet", "status", "--hosts", directory.write("hosts", `${host}\n`), "--ca", ca.certPath],
        ...["--cert", alice.certPath, "--cert-key", alice.keyPath, ...more],
      ])).stdout;
    const [{ status: { members } }] = JSON.parse(await runFleetStatus("--json"));
    // deno-lint-ignore no-explicit-any
    assert.deepEqual(members.map(({ node, service, state, epoch }: any) => [node, service, state, epoch]), [
      [host, "edge", "current", 0],
      [host, "core", "current", 1],
    ]);
    assert.notEqual(members[0].bootstrap, members[1].bootstrap);
    assert.match(await runFleetStatus(), new RegExp(`${host} edge +current .*\n +${host} core +current `));
  },
});

Deno.test("fleet status --hosts exits with 2 and names an invalid flag or file", async () => {
  await using directory = tempDir();
  const hosts = directory.write("hosts", "node-1:9902\n");
  const wrong = directory.write("wrong", "node-1\n");
  const pem = directory.write("pem", "-----BEGIN CERTIFICATE-----\n");
  const cases: readonly (readonly [args: readonly string[], stderrPattern: RegExp])[] = [
    [["--hosts", hosts], /--hosts: expected --key, or --cert and --cert-key/],
    [["--hosts", hosts, "--cert", pem], /--cert: expected --cert-key with it/],
    [["--hosts", hosts, "--cert-key", pem], /--cert-key: expected --cert with it/],
    [["--hosts", hosts, "--cert", pem, "--cert-key", hosts], /--cert-key \S+hosts: expected PEM/],
    [["--hosts", hosts, "--key", pem], /--key \S+pem: expected a key as printed by epochd key create/],
    [["--hosts", "/nowhere", "--key", pem], /--hosts \/nowhere: no such file or directory/],
    [["--hosts", wrong, "--key", pem], /--hosts: node-1: expected HOST:PORT/],
    [["--hosts", "/dev/null", "--key", pem], /--hosts/],
    [["--key", pem], /--key: expected --hosts with it/],
  ];
  for (const [args, stderrPattern] of cases) {
    const { code, stdout, stderr } = await runEpochd(["fleet", "status", ...args]);
    assert.deepEqual([code, stdout], [2, ""], args.join(" "));
    assert.match(stderr, stderrPattern);
  }
});
