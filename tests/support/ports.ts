/**
 * Allocates free TCP ports for tests.
 *
 * Ports lie below the ephemeral range, so an outgoing connection cannot take one by chance. Each port is claimed with a
 * file that holds the owner's pid, so that parallel test files cannot pick the same port before it is bound.
 *
 * @module
 */

const FIRST_PORT = 20_000;
const LAST_PORT = 32_000;
const claimedHere = new Set<number>();

/** Returns a port on which nothing listens. No other test gets the same port while this process is running. */
export function freePort(): number {
  for (let attempt = 0; attempt < 2_000; attempt++) {
    const port = FIRST_PORT + Math.floor(Math.random() * (LAST_PORT - FIRST_PORT));
    // Claim the port first: `canBind` listens briefly, which could break another test that already owns the port.
    if (claimedHere.has(port) || !claimPort(port) || !canBind(port)) continue;
    return port;
  }
  throw new Error(`no free TCP port found between ${FIRST_PORT} and ${LAST_PORT} in 2000 attempts`);
}

export function freePorts(count: number): number[] {
  return Array.from({ length: count }, freePort);
}

/**
 * Returns the first of two consecutive free ports. In a pod with two Envoy containers, the second container's epochd
 * listens on the port after the first one's.
 */
export function freePortPair(): number {
  while (true) {
    const port = freePort();
    if (claimPort(port + 1) && canBind(port + 1)) return port;
  }
}

/** Checks whether the port can be bound. SO_REUSEPORT is not set, since that would succeed even while Envoy listens. */
export function canBind(port: number): boolean {
  try {
    Deno.listen({ hostname: "0.0.0.0", port }).close();
    return true;
  } catch (error) {
    if (error instanceof Deno.errors.AddrInUse) return false;
    throw error;
  }
}

function claimDirectory(): string {
  return `${Deno.env.get("TMPDIR") ?? "/tmp"}/epochd-test-ports-${Deno.uid() ?? 0}`;
}

function claimPort(port: number): boolean {
  const path = `${claimDirectory()}/${port}`;
  Deno.mkdirSync(claimDirectory(), { recursive: true });
  try {
    const owner = Deno.readTextFileSync(path);
    if (owner === "" || isAlive(owner)) return false;
    Deno.removeSync(path);
  } catch (error) {
    if (!(error instanceof Deno.errors.NotFound)) throw error;
  }
  try {
    Deno.writeTextFileSync(path, String(Deno.pid), { createNew: true });
  } catch (error) {
    if (error instanceof Deno.errors.AlreadyExists) return false;
    throw error;
  }
  if (claimedHere.size === 0) globalThis.addEventListener("unload", releaseClaims);
  claimedHere.add(port);
  return true;
}

function releaseClaims(): void {
  for (const port of claimedHere) {
    try {
      Deno.removeSync(`${claimDirectory()}/${port}`);
    } catch { /* another program has cleaned the temporary directory */ }
  }
}

function isAlive(pid: string): boolean {
  try {
    Deno.statSync(`/proc/${pid}`);
    return true;
  } catch {
    return false;
  }
}
