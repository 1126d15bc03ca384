/**
 * Builds the release in two directories and checks that the results are identical and readable by standard tools.
 *
 * @module
 */
import assert from "node:assert/strict";
import { dirname, join } from "node:path";
import { version } from "../../lib/base/version.ts";
import { ALLOW_SUBSTITUTE_FLAG } from "../../tools/compile_toolchain.ts";
import { imageHome } from "../../tools/image_root.ts";
import { projectDir, toolsDir } from "../../tools/toolchain.ts";
import { debianProgram } from "../support/system/debian_program.ts";
import { type TempDir, tempDir } from "../support/tempdir.ts";

const skipReason = ["minisign", "skopeo", "rpm"].map((name) => debianProgram(name))
  .find(({ skipReason }) => skipReason !== undefined)?.skipReason;

Deno.test({
  name: `make release is reproducible, signed, and readable by dpkg, rpm and skopeo${
    skipReason ? ` (skipped: ${skipReason})` : ""
  }`,
  ignore: skipReason !== undefined,
  async fn() {
    await using first = tempDir();
    await using second = tempDir();
    await using keys = tempDir();
    await runOrThrow("minisign", "-G", "-W", "-p", keys.at("public"), "-s", keys.at("secret"));
    const secret = Deno.readTextFileSync(keys.at("secret"));
    for (const folder of [first, second]) await buildReleaseIn(folder, secret);
    const [one, other] = [first, second].map((folder) => folder.at("dist/release")) as [string, string];
    for (const name of ["SHA256SUMS", "SHA256SUMS.minisig"]) {
      assert.equal(Deno.readTextFileSync(join(one, name)), Deno.readTextFileSync(join(other, name)));
    }

    await runOrThrow("sh", "-c", 'cd "$0" && sha256sum --check --strict --quiet SHA256SUMS', one);
    await runOrThrow("minisign", "-V", "-q", "-p", keys.at("public"), "-m", join(one, "SHA256SUMS"));
    const names = Array.from(Deno.readDirSync(one), ({ name }) => name).sort();
    assert.deepEqual(names, [
      "SHA256SUMS",
      "SHA256SUMS.minisig",
      `epochd-${version}-1.aarch64.rpm`,
      `epochd-${version}-1.x86_64.rpm`,
      `epochd-${version}-image.tar`,
      `epochd-${version}-linux-amd64.tar.gz`,
      `epochd-${version}-linux-arm64.tar.gz`,
      `epochd-${version}.cdx.json`,
      `epochd-${version}.tgz`,
      `epochd-operator-${version}-image.tar`,
      `epochd_${version}-1_amd64.deb`,
      `epochd_${version}-1_arm64.deb`,
    ]);
    const { components } = JSON.parse(Deno.readTextFileSync(join(one, `epochd-${version}.cdx.json`)));
    const parts = components.map(({ name }: { name: string }) => name);
    // The SBOM must list a dependency of epochd and one of the operator.
    for (const name of ["hono", "@kubernetes/client-node"]) assert.ok(parts.includes(name), `${name} in ${parts}`);
    for (const [deb, rpm, image] of [["amd64", "x86_64", "amd64"], ["arm64", "aarch64", "arm64"]] as const) {
      const debian = await runOrThrow(
        "dpkg-deb",
        "--field",
        join(one, `epochd_${version}-1_${deb}.deb`),
        "Architecture",
      );
      assert.equal(debian.trim(), deb);
      const listed = await runOrThrow("rpm", "-qpl", join(one, `epochd-${version}-1.${rpm}.rpm`));
      assert.ok(listed.includes("/usr/lib/epochd/epochd.minisig\n"), listed);
      for (const program of ["epochd", "epochd-operator"]) {
        const archive = `oci-archive:${join(one, `${program}-${version}-image.tar`)}`;
        const inspected = JSON.parse(
          await runOrThrow("skopeo", `--override-arch=${image}`, "inspect", "--config", archive),
        );
        assert.equal(inspected.architecture, image);
        assert.deepEqual(inspected.config.Entrypoint, [`${imageHome}/${program}`]);
      }
      const folder = `epochd-${version}-linux-${image}`;
      await runOrThrow("tar", "-xzf", join(one, `${folder}.tar.gz`), "-C", keys.path);
      await runOrThrow("minisign", "-V", "-q", "-p", keys.at("public"), "-m", keys.at(folder, "epochd"));
      await runOrThrow("sh", "-c", 'cd "$0" && sha256sum --check --strict --quiet SHA256SUMS', keys.at(folder));
    }
  },
});

/** Copies the sources into `folder` without .git, as in a source archive, and builds the release there. */
async function buildReleaseIn(folder: TempDir, secretKey: string): Promise<void> {
  const list = await runOrThrow("git", "-C", projectDir, "ls-files", "--cached", "--others", "--exclude-standard");
  for (const path of list.trim().split("\n")) {
    await Deno.mkdir(dirname(folder.at(path)), { recursive: true });
    await Deno.copyFile(join(projectDir, path), folder.at(path));
  }
  await runOrThrow(Deno.execPath(), "run", "-A", "--quiet", folder.at("tools/release.ts"), ALLOW_SUBSTITUTE_FLAG, {
    TOOLS_DIR: toolsDir,
    EPOCHD_COMMIT: "one",
    SOURCE_DATE_EPOCH: "1750000000",
    MINISIGN_SECRET_KEY: secretKey,
  });
}

async function runOrThrow(command: string, ...rest: readonly (string | Record<string, string>)[]): Promise<string> {
  const args = rest.filter((one) => typeof one === "string");
  const env = rest.find((one) => typeof one !== "string") ?? {};
  const { success, stdout, stderr } = await new Deno.Command(command, { args, env, stdin: "null" }).output();
  const decoder = new TextDecoder();
  assert.ok(success, `${command} ${args.join(" ")}: ${decoder.decode(stderr)}${decoder.decode(stdout)}`);
  return decoder.decode(stdout);
}
