const PROBE = decodeURIComponent(new URL("../../../../probe.ts", import.meta.url).pathname);

/** Runs epochd-probe on a ready marker, as kubelet does. Returns its exit code (0 if ready, else 1) and its output. */
export async function probeMarker(path: string, maxAge = "5s"): Promise<{ readonly code: number; readonly why: string }> {
  const args = ["run", "-A", "--quiet", PROBE, "--ready-marker", path, "--max-age", maxAge];
  const { code, stdout, stderr } = await new Deno.Command(Deno.execPath(), { args, stdout: "piped", stderr: "piped" })
    .output();
  const text = new TextDecoder();
  return { code, why: text.decode(stdout) + text.decode(stderr) };
}
