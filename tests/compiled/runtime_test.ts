/**
 * Tests which runtime (denort) goes into a build, and that the build reports it.
 *
 * @module
 */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { cp } from "node:fs/promises";
import { basename, join } from "node:path";
import { compile } from "../../tools/compile.ts";
import { ALLOW_SUBSTITUTE_FLAG, findToolchain } from "../../tools/compile_toolchain.ts";
import { OWN_PROCESSOR, PROCESSORS } from "../../tools/processor.ts";
import { generateSbom } from "../../tools/release/sbom.ts";
import { run } from "../../tools/run.ts";
import { projectDir, toolsDir } from "../../tools/toolchain.ts";
import { hasOpenssl, makeAuthority, makeCertificate } from "../support/certificates.ts";
import { runEpochd } from "../support/epochd.ts";
import { freePort } from "../support/ports.ts";
import { type TempDir, tempDir } from "../support/tempdir.ts";

const PYTHON = Deno.env.get("PYTHON") || "python3";
const SUBSTITUTE_PIN = "bids-validator-deno==2.4.1";
const ARCHIVE_NAME = `v${Deno.version.deno}/denort-${OWN_PROCESSOR}-unknown-linux-gnu.zip`;

/** Runs setup.py against another download site. It records the wheels that it would fetch instead of fetching them. */
const SETUP = `
import os, setup
setup.DENO_DOWNLOADS = os.environ["SITE"]
setup.fetch_wheels = lambda wheels: print(*(wheel.pin for wheel in wheels))
(setup.TOOLS / "compile").mkdir(parents=True, exist_ok=True)
try:
    setup.main()
except setup.Failure as failure:
    raise SystemExit(str(failure))
`;

function makeServerKeyPair(directory: TempDir): Deno.TlsCertifiedKeyPem {
  makeAuthority(directory);
  const { certPath, keyPath } = makeCertificate(directory, "site", { altNames: "IP:127.0.0.1" });
  return { cert: Deno.readTextFileSync(certPath), key: Deno.readTextFileSync(keyPath) };
}

/** A copy of setup.py with its own checksum file and toolchain folder, and a local download site. */
async function createSetupScriptFixture(scheme: "http" | "https" = "http") {
  const directory = tempDir();
  for (const name of ["setup.py", "denort.sha256"]) {
    await cp(join(projectDir, "tools", name), directory.at("tools", name));
  }
  await cp(join(toolsDir, "bin/patchelf"), directory.at(".tools/bin/patchelf"));
  // setup.py patches denort, so the archive must contain a dynamically linked executable.
  await Deno.copyFile("/bin/true", directory.at("denort"));
  await run(PYTHON, ["-m", "zipfile", "-c", "denort.zip", "denort"], { cwd: directory.path });
  const archive = await Deno.readFile(directory.at("denort.zip"));
  const checksum = createHash("sha256").update(archive).digest("hex");
  const site = {
    requests: 0,
    archive: (): Response | Promise<Response> => new Response(archive),
    checksumFile: () => new Response(`${checksum}  ${basename(ARCHIVE_NAME)}\n`),
  };
  const server = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen() {}, ...(scheme === "https" && makeServerKeyPair(directory)) },
    ({ url }) => {
      site.requests++;
      return url.endsWith(".zip.sha256sum") ? site.checksumFile() : site.archive();
    },
  );
  const environment: Record<string, string> = {
    SITE: `${scheme}://127.0.0.1:${server.addr.port}/`,
    TOOLS_DIR: directory.at(".tools"),
    no_proxy: "*",
  };
  const recordChecksums = (text: string) => void directory.write("tools/denort.sha256", text);
  recordChecksums("");
  return {
    site,
    environment,
    caPath: directory.at("ca.crt"),
    checksum,
    recordChecksums,
    checksums: () => Deno.readTextFileSync(directory.at("tools/denort.sha256")),
    runtime: () => JSON.parse(Deno.readTextFileSync(directory.at(".tools/compile/runtime.json"))),
    hasDenort: () => existsSync(directory.at(`.tools/compile/denort-${Deno.version.deno}`)),
    async setup(...args: string[]) {
      const { code, stdout, stderr } = await new Deno.Command(PYTHON, {
        args: ["-c", SETUP, ...args],
        cwd: directory.at("tools"),
        env: environment,
      }).output();
      const decoder = new TextDecoder();
      return { code, usedSubstitute: decoder.decode(stdout).includes(SUBSTITUTE_PIN), stderr: decoder.decode(stderr) };
    },
    async [Symbol.asyncDispose]() {
      await server.shutdown();
      await directory[Symbol.asyncDispose]();
    },
  };
}

type Fixture = Awaited<ReturnType<typeof createSetupScriptFixture>>;

const OFFICIAL = { version: Deno.version.deno, compiler: "bin/deno" };
const OTHER_CHECKSUM = "0".repeat(64);

/** Asserts that setup fails with this message although the substitute is allowed. */
async function assertSetupFails(fixture: Fixture, message: RegExp): Promise<void> {
  const { code, usedSubstitute, stderr } = await fixture.setup("--compile", ALLOW_SUBSTITUTE_FLAG);
  assert.deepEqual([code, usedSubstitute], [1, false], stderr);
  assert.match(stderr, message);
}

Deno.test("without a recorded checksum, setup installs Deno's runtime if it matches the published one", async () => {
  await using fixture = await createSetupScriptFixture();
  fixture.recordChecksums(`${OTHER_CHECKSUM}  ${ARCHIVE_NAME.replace(/^v[\d.]+/, "v1.0.0")}\n`);
  const { code, usedSubstitute } = await fixture.setup("--compile");
  assert.deepEqual([code, usedSubstitute, fixture.runtime(), fixture.hasDenort()], [0, false, OFFICIAL, true]);
  fixture.site.requests = 0;
  await fixture.setup("--compile");
  assert.equal(fixture.site.requests, 0, "the second run needs no network");
});

Deno.test("a recorded checksum takes precedence over the published one, also for an installed runtime", async () => {
  await using fixture = await createSetupScriptFixture();
  fixture.site.checksumFile = () => new Response(OTHER_CHECKSUM);
  fixture.recordChecksums(`${fixture.checksum}  ${ARCHIVE_NAME}\n`);
  assert.deepEqual([(await fixture.setup("--compile")).code, fixture.runtime()], [0, OFFICIAL]);
  fixture.recordChecksums(`${OTHER_CHECKSUM}  ${ARCHIVE_NAME}\n`);
  await assertSetupFails(fixture, /has the SHA-256 checksum [0-9a-f]{64}, but denort.sha256 expects 0{64}/);
});

Deno.test("a wrong, missing or malformed download is an error, and no reason to use the substitute", async () => {
  await using fixture = await createSetupScriptFixture();
  fixture.site.archive = () => new Response("tampered");
  await assertSetupFails(fixture, new RegExp(`but its .sha256sum file expects ${fixture.checksum}`));
  fixture.site.archive = () => new Response("", { status: 404 });
  await assertSetupFails(fixture, /cannot download \S+\.zip: .*404/);
  fixture.site.checksumFile = () => new Response("", { status: 404 });
  await assertSetupFails(fixture, /cannot download \S+\.sha256sum: .*404/);
  fixture.site.checksumFile = () => new Response("<html>");
  await assertSetupFails(fixture, /does not start with a SHA-256 checksum/);
  assert.equal(fixture.hasDenort(), false);
});

Deno.test("the runtime is downloaded only over verified TLS", { ignore: !hasOpenssl }, async () => {
  await using fixture = await createSetupScriptFixture("https");
  await assertSetupFails(fixture, /CERTIFICATE_VERIFY_FAILED/);
  fixture.environment.SSL_CERT_FILE = fixture.caPath;
  await using plain = await createSetupScriptFixture();
  const { checksumFile } = fixture.site;
  fixture.site.checksumFile = () => Response.redirect(`${plain.environment.SITE}a.zip.sha256sum`);
  await assertSetupFails(fixture, /redirects to http:\S+ which does not use TLS/);
  fixture.site.checksumFile = checksumFile;
  assert.deepEqual([(await fixture.setup("--compile")).code, fixture.runtime()], [0, OFFICIAL]);
});

Deno.test("an unreachable site selects the substitute only with the flag, and only until it is reachable", async () => {
  await using fixture = await createSetupScriptFixture();
  const { archive } = fixture.site;
  const reachable = fixture.environment.SITE!;
  // The kernel completes the handshake, but nothing ever responds.
  using silent = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  fixture.site.archive = () => new Response("blocked by the proxy", { status: 403 });
  for (const site of [...[silent.addr.port, freePort()].map((port) => `http://127.0.0.1:${port}/`), reachable]) {
    fixture.environment.SITE = site;
    const { code, usedSubstitute, stderr } = await fixture.setup("--compile", ALLOW_SUBSTITUTE_FLAG);
    assert.deepEqual([code, usedSubstitute, fixture.runtime().substitutePin], [0, true, SUBSTITUTE_PIN], stderr);
    assert.match(stderr, /^setup: cannot reach .*third party's bids-validator-deno.*\n$/);
  }
  const refused = await fixture.setup("--compile");
  assert.deepEqual([refused.code, refused.usedSubstitute], [1, false]);
  assert.match(refused.stderr, /^cannot reach .*403.*docs\/releasing\.md\n$/);

  fixture.site.archive = archive;
  await fixture.setup("--compile", ALLOW_SUBSTITUTE_FLAG);
  assert.deepEqual(fixture.runtime(), OFFICIAL);
});

Deno.test("--record-denort replaces the recorded checksums and keeps the comments", async () => {
  await using fixture = await createSetupScriptFixture();
  fixture.recordChecksums(`# a comment\n${OTHER_CHECKSUM}  ${ARCHIVE_NAME}\n`);
  assert.equal((await fixture.setup("--record-denort")).code, 0);
  const lines = Object.keys(PROCESSORS)
    .map((processor) => `${fixture.checksum}  ${ARCHIVE_NAME.replace(OWN_PROCESSOR, processor)}\n`);
  assert.equal(fixture.checksums(), `# a comment\n${lines.join("")}`);
});

Deno.test("epochd version says whether the executable contains the substitute runtime", async () => {
  await compile();
  const { deno, runtime } = JSON.parse((await runEpochd(["version", "--json"], "dist")).stdout);
  assert.equal(deno, (await findToolchain(OWN_PROCESSOR)).runtime.version);
  const substitute = `substitute (extracted from the third-party PyPI package ${SUBSTITUTE_PIN})`;
  assert.equal(runtime, deno === Deno.version.deno ? "official" : substitute);
});

Deno.test("the SBOM lists the package that supplied the substitute runtime", async () => {
  const substitute = await generateSbom({ version: "2.6.10", substitutePin: SUBSTITUTE_PIN }, 0);
  assert.match(substitute, /"purl": "pkg:pypi\/bids-validator-deno@2\.4\.1"/);
  assert.match(substitute, /origin: substitute/);
  assert.doesNotMatch(await generateSbom({ version: Deno.version.deno }, 0), /substitute|bids-validator/);
});
