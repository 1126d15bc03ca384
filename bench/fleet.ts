/**
 * Measures the operator's CPU and memory use with simulated nodes and a real API server, and prints the result as JSON.
 *
 *     fleet.ts [NODES]   default: 200 nodes
 *
 * @module
 */
import { digestOf, OperatorFixture } from "../tests/operator/fixture.ts";
import { pause } from "../tests/support/until.ts";

const count = Number(Deno.args[0] ?? 200);
const IDLE_MS = 30_000;

/** Returns the CPU time that a process has used since it started. */
function cpuMs(pid: number): number {
  const fields = Deno.readTextFileSync(`/proc/${pid}/stat`).replace(/^.*\) /, "").split(" ");
  return (Number(fields[11]) + Number(fields[12])) * 10;
}

function residentMb(pid: number): number {
  return Math.round(Number(/^VmRSS:\s+(\d+)/m.exec(Deno.readTextFileSync(`/proc/${pid}/status`))![1]) / 1024);
}

const fixture = await OperatorFixture.start(count);
try {
  await fixture.createFleet({ canary: 1, wave: "25%" });
  const { pid } = fixture.startOperator("one");
  await fixture.waitForPhase("Current", ({ proven }) => proven.bootstrap !== undefined);
  await pause(5_000);
  const measureDuring = async (act: () => Promise<unknown>) => {
    const [cpu, asked, atMs] = [cpuMs(pid), fixture.nodes.requestCount, performance.now()];
    await act();
    const seconds = (performance.now() - atMs) / 1_000;
    return {
      seconds: Math.round(seconds),
      cpuPercent: Math.round((cpuMs(pid) - cpu) / seconds) / 10,
      epochdsAsked: fixture.nodes.requestCount - asked,
    };
  };
  const idle = await measureDuring(() => pause(IDLE_MS));
  const roll = await measureDuring(async () => {
    await fixture.editBootstrap("two");
    await fixture.waitForPhase("Current", ({ proven }) => proven.bootstrap === digestOf("two"), { timeoutMs: 600_000 });
  });
  const statusBytes = JSON.stringify(await fixture.fetchEnvoyFleetStatus()).length;
  const text = JSON.stringify({ nodes: count, idle, roll, residentMb: residentMb(pid), statusBytes });
  Deno.stdout.writeSync(new TextEncoder().encode(`${text}\n`));
} finally {
  await fixture[Symbol.asyncDispose]();
}
