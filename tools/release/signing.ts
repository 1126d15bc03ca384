/**
 * Signs release files with the `minisign` program, which must be installed. MINISIGN_SECRET_KEY holds the content of
 * the key file, so that a CI secret can supply it. MINISIGN_PASSWORD holds the key's password, if it has one.
 *
 * @module
 */

export interface Signer {
  /** Signs a file and returns the content of its .minisig signature. */
  sign(path: string, comment: string): Promise<string>;
}

/** Creates a signer from the environment, or returns undefined if MINISIGN_SECRET_KEY is not set. */
export function createSigner(environment: Pick<typeof Deno.env, "get">): Signer | undefined {
  const key = environment.get("MINISIGN_SECRET_KEY");
  if (key === undefined || key === "") return undefined;
  const password = environment.get("MINISIGN_PASSWORD") ?? "";
  return {
    async sign(path, comment) {
      const folder = await Deno.makeTempDir({ prefix: "epochd-sign-" });
      try {
        const [secret, signature] = [`${folder}/key`, `${folder}/signature`];
        await Deno.writeTextFile(secret, key.endsWith("\n") ? key : `${key}\n`, { mode: 0o600 });
        const child = new Deno.Command("minisign", {
          args: ["-S", "-s", secret, "-m", path, "-x", signature, "-t", comment],
          stdin: "piped",
          stdout: "null",
          stderr: "piped",
        }).spawn();
        const writer = child.stdin.getWriter();
        // The write can fail, because minisign does not read stdin if the key has no password.
        await writer.write(new TextEncoder().encode(`${password}\n`)).catch(() => {});
        await writer.close().catch(() => {});
        const { success, stderr } = await child.output();
        if (!success) throw new Error(`minisign cannot sign ${path}: ${new TextDecoder().decode(stderr).trim()}`);
        return await Deno.readTextFile(signature);
      } finally {
        await Deno.remove(folder, { recursive: true });
      }
    },
  };
}
