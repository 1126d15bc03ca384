/**
 * The executables must start in a read-only root file system with only glibc and Envoy, like Envoy's distroless image.
 * The native probe needs no other files.
 *
 * @module
 */
import assert from "node:assert/strict";
import { dirname, join } from "node:path";
import { version } from "../../lib/base/version.ts";
import { programFiles } from "../../lib/install/manifest.ts";
import { compile, distDir } from "../../tools/compile.ts";
import { envoyPath } from "../../tools/toolchain.ts";
import { freeBaseId } from "../support/envoy/base_ids.ts";
import { LoggedProcess } from "../support/logged_process.ts";
import { within } from "../support/until.ts";

interface CommandOutput {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

const GLIBC = /\s(\/\S+\/(?:ld-linux-x86-64|lib(?:c|m|dl|rt|pthread))\.so\.\d)\s/g;
// Shell commands that enter the read-only chroot. Their mounts need no cleanup: they disappear with the mount
// namespace.
const ENTER = [
  'PATH="$PATH:/usr/sbin:/sbin"',
  'mount --bind "$0" "$0"',
  'mount -t proc proc "$0/proc"',
  'mount -t tmpfs none "$0/dev"',
  'ln -s /proc/self/fd "$0/dev/fd"',
  'mkdir -m 1777 "$0/dev/shm"',
  'for name in null urandom; do touch "$0/dev/$name" && mount --bind "/dev/$name" "$0/dev/$name"; done',
  'mount -o remount,bind,ro "$0"',
  'exec chroot "$0" "$@"',
].join(" && ");

const skipReason = await findSkipReason();

Deno.test({
  name: `epochd and epochd-probe start in a chroot with only glibc and Envoy${skipReason ? ` (${skipReason})` : ""}`,
  ignore: skipReason !== undefined,
  async fn(t) {
    await compile();
    const root = await Deno.makeTempDir({ prefix: "epochd-root-" });
    try {
      await populateChroot(root);

      await t.step("Envoy runs in the chroot", async () => {
        const envoy = await runInChroot(root, "/usr/local/bin/envoy", "--version");
        assert.equal(envoy.code, 0, envoy.stderr);
      });

      await t.step("epochd --version", async () => {
        const { code, stdout, stderr } = await runInChroot(root, "/opt/epochd/epochd", "--version");
        assert.deepEqual({ code, stderr }, { code: 0, stderr: "" });
        assert.match(stdout, /^epochd [^\n]*\n$/);
        assert.equal(stdout.split(" ")[1], version);
      });

      await t.step("epochd hot restarts Envoy through epochd-relay", async () => {
        await Deno.writeTextFile(join(root, "envoy.yaml"), "admin: {address: {pipe: {path: /dev/shm/admin}}}");
        const epochd = new LoggedProcess([
          "unshare",
          ...["--mount", "sh", "-c", ENTER, root, "/opt/epochd/epochd", "run", "--log-format", "json"],
          ...["--envoy-path", "/usr/local/bin/envoy", "--envoy-config", "/envoy.yaml"],
          ...["--base-id", String(freeBaseId()), "--concurrency", "1"],
        ], { name: "epochd" });
        try {
          await epochd.waitForEvent("epoch_live");
          epochd.signal("SIGHUP");
          await epochd.waitForEvent("handoff_done");
        } finally {
          epochd.signal("SIGTERM");
          await within("epochd's exit", epochd.exit);
        }
        assert.deepEqual(epochd.log.events.filter(({ event }) => event === "relay_failed"), []);
      });

      for (const name of ["epochd-probe", "epochd-probe-portable"]) {
        await t.step(`${name} reports a missing ready marker`, async () => {
          const ended = await runInChroot(root, `/opt/epochd/${name}`, "--ready-marker", "/x");
          assert.deepEqual(ended, { code: 1, stdout: "not ready: /x does not exist\n", stderr: "" });
        });
      }
    } finally {
      await Deno.remove(root, { recursive: true });
    }
  },
});

Deno.test({
  name: "epochd-probe works in a chroot that contains only itself and a ready marker",
  ignore: Deno.uid() !== 0,
  async fn() {
    await compile();
    const root = await Deno.makeTempDir({ prefix: "epochd-root-" });
    try {
      await Deno.copyFile(join(distDir, "epochd-probe"), join(root, "probe"));
      await Deno.writeTextFile(join(root, "ready"), "");
      const ready = await runAndCapture("chroot", root, "/probe", "--ready-marker", "/ready");
      assert.deepEqual(ready, { code: 0, stdout: "", stderr: "" });
      const absent = await runAndCapture("chroot", root, "/probe", "--ready-marker", "/none");
      assert.deepEqual(absent, { code: 1, stdout: "not ready: /none does not exist\n", stderr: "" });
    } finally {
      await Deno.remove(root, { recursive: true });
    }
  },
});

async function findSkipReason(): Promise<string | undefined> {
  if (Deno.uid() !== 0) return "chroot needs root";
  const { code, stderr } = await runAndCapture("unshare", "--mount", "true");
  return code === 0 ? undefined : `mount namespaces are unavailable: ${stderr.trim()}`;
}

async function populateChroot(root: string): Promise<void> {
  const libraries = Array.from((await runAndCapture("ldd", envoyPath())).stdout.matchAll(GLIBC), (match) => match[1]!);
  const files: [from: string, to: string][] = [
    ...libraries.map((path): [string, string] => [path, path]),
    [envoyPath(), "/usr/local/bin/envoy"],
    ...[...programFiles, "epochd-probe-portable"].map((
      name,
    ): [string, string] => [join(distDir, name), `/opt/epochd/${name}`]),
  ];
  for (const name of ["proc", "dev"]) await Deno.mkdir(join(root, name));
  for (const [from, to] of files) {
    await Deno.mkdir(join(root, dirname(to)), { recursive: true });
    await Deno.copyFile(from, join(root, to));
  }
}

async function runInChroot(root: string, ...command: string[]): Promise<CommandOutput> {
  return await runAndCapture("unshare", "--mount", "sh", "-c", ENTER, root, ...command);
}

async function runAndCapture(command: string, ...args: string[]): Promise<CommandOutput> {
  const { code, stdout, stderr } = await new Deno.Command(command, { args, stdin: "null" }).output();
  return { code, stdout: new TextDecoder().decode(stdout), stderr: new TextDecoder().decode(stderr) };
}
