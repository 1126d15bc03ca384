import { envoyPath } from "./envoys.ts";

/**
 * Installs a wrapper around a real Envoy that reports a different hot restart version, so it cannot take over from
 * other Envoys. The file is renamed into place, so it can replace a running binary.
 *
 * @param start Shell command that the wrapper runs when it is started to serve traffic.
 */
export function installIncompatibleEnvoy(path: string, start = `exec ${envoyPath("1.39.3")} "$@"`): string {
  const draft = `${path}.new`;
  Deno.writeTextFileSync(
    draft,
    `#!/bin/sh
case "$*" in
  *--hot-restart-version*) echo 99.104 ;;
  *--mode*validate*) exec ${envoyPath("1.39.3")} "$@" ;;
  *) ${start} ;;
esac
`,
  );
  Deno.chmodSync(draft, 0o755);
  Deno.renameSync(draft, path);
  return path;
}
