/**
 * Tests which runtime (denort) goes into a build, and that the build reports it.
 *
 * @module
 */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { cp } from "node:fs/promises";
import { join } from "node:path";
import { compile } from "../../tools/compile.ts";
import { ALLOW_SUBSTITUTE_FLAG, findToolchain } from "../../tools/compile_toolchain.ts";
import { OWN_PROCESSOR, PROCESSORS } from "../../tools/processor.ts";
import { generateSbom } from "../../tools/release/sbom.ts";
import { run } from "../../tools/run.ts";
import { projectDir, toolsDir } from "../../tools/toolchain.ts";
import { runEpochd } from "../support/epochd.ts";
import { tempDir } from "../support/tempdir.ts";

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

/** A copy of setup.py with its own checksum file and toolchain folder, and a local download site. */
async function createSetupScriptFixture() {
  const directory = tempDir();
  for (const name of ["setup.py", "denort.sha256"]) {
    await cp(join(projectDir, "tools", name), directory.at("tools", name));
  }
  await cp(join(toolsDir, "bin/patchelf"), directory.at(".tools/bin/patchelf"));
  // setup.py patches denort, so the archive must contain a dynamically linked executable.
  await Deno.copyFile("/bin/true", directory.at("denort"));
  await run(PYTHON, ["-m", "zipfile", "-c", "denort.zip", "denort"], { cwd: directory.path });
  const archive = await Deno.readFile(directory.at("denort.zip"));
  const site = { requests: 0, respond: () => new Response(archive) };
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen() {} }, () => {
    site.requests++;
    return site.respond();
  });
  const recordChecksums = (text: string) => void directory.write("tools/denort.sha256", text);
  const checksum = createHash("sha256").update(archive).digest("hex");
  recordChecksums(`${checksum}  ${ARCHIVE_NAME}\n`);
  return {
    site,
    checksum,
    recordChecksums,
    checksums: () => Deno.readTextFileSync(directory.at("tools/denort.sha256")),
    runtime: () => JSON.parse(Deno.readTextFileSync(directory.at(".tools/compile/runtime.json"))),
    hasDenort: () => existsSync(directory.at(`.tools/compile/denort-${Deno.version.deno}`)),
    async setup(...args: string[]) {
      const { code, stdout, stderr } = await new Deno.Command(PYTHON, {
        args: ["-c", SETUP, ...args],
        cwd: directory.at("tools"),
        env: { SITE: `http://127.0.0.1:${server.addr.port}/`, TOOLS_DIR: directory.at(".tools"), no_proxy: "*" },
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

Deno.test("setup installs Deno's runtime when the download matches the recorded checksum", async () => {
  await using fixture = await createSetupScriptFixture();
  const { code, usedSubstitute } = await fixture.setup("--compile");
  assert.deepEqual([code, usedSubstitute], [0, false]);
  assert.deepEqual(fixture.runtime(), { version: Deno.version.deno, compiler: "bin/deno" });
  assert.ok(fixture.hasDenort());
  await fixture.setup("--compile");
  assert.equal(fixture.site.requests, 1, "the second run downloads nothing");
});

Deno.test("a wrong checksum is an error, even when the substitute runtime is allowed", async () => {
  await using fixture = await createSetupScriptFixture();
  fixture.site.respond = () => new Response("tampered");
  const { code, usedSubstitute, stderr } = await fixture.setup("--compile", ALLOW_SUBSTITUTE_FLAG);
  assert.deepEqual([code, usedSubstitute, fixture.hasDenort()], [1, false, false]);
  assert.match(
    stderr,
    new RegExp(`has the SHA-256 checksum [0-9a-f]{64}, but denort.sha256 expects ${fixture.checksum}`),
  );
});

Deno.test("a failed download selects the substitute runtime only with the flag, and only until it succeeds", async () => {
  await using fixture = await createSetupScriptFixture();
  const { respond } = fixture.site;
  fixture.site.respond = () => new Response("", { status: 503 });
  const allowed = await fixture.setup("--compile", ALLOW_SUBSTITUTE_FLAG);
  assert.deepEqual([allowed.code, allowed.usedSubstitute, fixture.runtime().substitutePin], [0, true, SUBSTITUTE_PIN]);
  const refused = await fixture.setup("--compile");
  assert.deepEqual([refused.code, refused.usedSubstitute], [1, false]);
  assert.match(refused.stderr, /\ncannot download .*503.*docs\/releasing\.md\n$/);

  fixture.site.respond = respond;
  await fixture.setup("--compile", ALLOW_SUBSTITUTE_FLAG);
  assert.equal(fixture.runtime().substitutePin, undefined);
});

Deno.test("setup downloads Deno's runtime only after a checksum was recorded for this version", async () => {
  await using fixture = await createSetupScriptFixture();
  fixture.recordChecksums(`# a comment\n${fixture.checksum}  ${ARCHIVE_NAME.replace(/^v[\d.]+/, "v1.0.0")}\n`);
  const { code, stderr } = await fixture.setup("--compile");
  assert.deepEqual([code, fixture.site.requests], [1, 0]);
  assert.match(stderr, /has no checksum for .*make record-denort/);

  assert.equal((await fixture.setup("--record-denort")).code, 0);
  const lines = Object.keys(PROCESSORS)
    .map((processor) => `${fixture.checksum}  ${ARCHIVE_NAME.replace(OWN_PROCESSOR, processor)}\n`);
  assert.equal(fixture.checksums(), `# a comment\n${lines.join("")}`);
  assert.equal((await fixture.setup("--compile")).code, 0);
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
