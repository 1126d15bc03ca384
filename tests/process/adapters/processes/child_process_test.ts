import { deepStrictEqual, strictEqual } from "node:assert/strict";
import type { EpochFlags } from "../../../../lib/adapters/bootstrap/argv.ts";
import {
  checkBinaryHeader,
  EnvoyProcesses,
  execErrorToRefusal,
} from "../../../../lib/adapters/processes/child_process.ts";
import type { Plan } from "../../../../lib/core/model/epoch.ts";
import type { ChildProcess, SpawnRequest } from "../../../../lib/runtime/service/ports.ts";
import { NO_RELAYS } from "../../../support/envoy/no_relays.ts";
import { writeExecutableScript } from "../../../support/system/program.ts";
import { type TempDir, tempDir } from "../../../support/tempdir.ts";
import { within } from "../../../support/until.ts";
import { signalName } from "../../../../lib/adapters/system/signals.ts";

const flags: EpochFlags = {
  baseId: 7,
  concurrency: 1,
  drainTimeMs: 1000,
  parentShutdownTimeMs: 2000,
  userArgs: ["-l", "debug"],
};

const findBinary = ({ binaryPath }: Plan) => binaryPath;

function makeEnvoyLaunchPlan(binaryPath: string): Plan {
  return {
    flags: "",
    bootstrap: "b",
    binary: "d",
    bootstrapPath: "/state/b.yaml",
    binaryPath,
    admin: { kind: "tcp", host: "127.0.0.1", port: 1 },
  };
}

function writeEnvoyScript(dir: TempDir, text: string): string {
  return writeExecutableScript(dir.at("envoy"), `#!/bin/sh\n${text}\n`);
}

function spawnOrThrow(request: SpawnRequest): ChildProcess {
  const spawned = new EnvoyProcesses({ relays: NO_RELAYS, getFlags: () => flags, findBinary })
    .spawn(request);
  if (spawned.kind === "failed") throw new Error(spawned.refusal.detail);
  return spawned.process;
}

function expectSpawnRefusal(binaryPath: string) {
  const spawned = new EnvoyProcesses({ relays: NO_RELAYS, getFlags: () => flags, findBinary }).spawn({
    epoch: 0,
    plan: makeEnvoyLaunchPlan(binaryPath),
  });
  if (spawned.kind === "spawned") throw new Error("the process was spawned");
  return spawned.refusal;
}

Deno.test("Envoy is spawned with its arguments, RESTART_EPOCH, the inherited environment and no stdin", async () => {
  await using dir = tempDir();
  const out = dir.at("out");
  const path = writeEnvoyScript(
    dir,
    `{ printf '%s\\n' "$@" "$RESTART_EPOCH" "$HOME"; cat; } > ${out}.part; mv ${out}.part ${out}`,
  );
  const child = spawnOrThrow({ epoch: 5, plan: makeEnvoyLaunchPlan(path) });
  deepStrictEqual(await within("the child to exit", child.exit), { code: 0 });
  const lines = Deno.readTextFileSync(out).trimEnd().split("\n");
  deepStrictEqual(lines.slice(0, 4), ["-c", "/state/b.yaml", "--restart-epoch", "5"]);
  const privateAdmin = JSON.stringify({
    admin: { address: { pipe: { path: "/state/sockets/admin", mode: 0o600 } }, ignore_global_conn_limit: true },
  });
  deepStrictEqual(lines.slice(-6), ["-l", "debug", "--config-yaml", privateAdmin, "5", Deno.env.get("HOME")]);
});

Deno.test("a new Envoy has the highest OOM score until it serves", async () => {
  await using dir = tempDir();
  const processes = new EnvoyProcesses({ relays: NO_RELAYS, getFlags: () => flags, findBinary });
  const spawned = processes.spawn({ epoch: 0, plan: makeEnvoyLaunchPlan(writeEnvoyScript(dir, "exec sleep 600")) });
  if (spawned.kind === "failed") throw new Error(spawned.refusal.detail);
  const readOomScoreAdj = (pid: number | "self") => Number(Deno.readTextFileSync(`/proc/${pid}/oom_score_adj`));
  const { pid } = spawned.process;
  try {
    strictEqual(readOomScoreAdj(pid), Math.min(1_000, readOomScoreAdj("self") + 1_000));
    processes.markServing(pid);
    strictEqual(readOomScoreAdj(pid), readOomScoreAdj("self"));
  } finally {
    spawned.process.signal("SIGKILL");
    await spawned.process.exit;
  }
});

Deno.test("Envoy runs in its own session", async () => {
  await using dir = tempDir();
  const child = spawnOrThrow({ epoch: 0, plan: makeEnvoyLaunchPlan(writeEnvoyScript(dir, "exec sleep 600")) });
  const readSessionId = (pid: number | "self") =>
    Deno.readTextFileSync(`/proc/${pid}/stat`).split(") ")[1]?.split(" ")[3];
  try {
    strictEqual(readSessionId(child.pid), String(child.pid));
  } finally {
    child.signal("SIGKILL");
    await child.exit;
  }
});

Deno.test("Envoy's exit status is reported, and a reaped pid is never signalled", async () => {
  await using dir = tempDir();
  const plan = makeEnvoyLaunchPlan(writeEnvoyScript(dir, "exec sleep 600"));
  for (const [signal, code] of [["SIGTERM", 143], ["SIGKILL", 137]] as const) {
    const child = spawnOrThrow({ epoch: 0, plan });
    strictEqual(child.signal(signal), true);
    deepStrictEqual(await within("the child to exit", child.exit), { code, signal });
    strictEqual(child.signal(signal), false);
  }
  const exits = spawnOrThrow({ epoch: 0, plan: makeEnvoyLaunchPlan(writeEnvoyScript(dir, "exit 9")) });
  deepStrictEqual(await within("the child to exit", exits.exit), { code: 9 });
});

Deno.test("an Envoy that a real-time signal kills is reported as killed by that signal", async () => {
  await using dir = tempDir();
  const child = spawnOrThrow({ epoch: 0, plan: makeEnvoyLaunchPlan(writeEnvoyScript(dir, "kill -35 $$")) });
  deepStrictEqual(await within("the child to exit", child.exit), { code: 163, signal: signalName(35) });
});

Deno.test("each reason why Envoy cannot be spawned has its own refusal", async () => {
  await using dir = tempDir();
  const missing = expectSpawnRefusal(dir.at("no"));
  deepStrictEqual(missing, { name: "binary_missing", detail: `cannot run ${dir.at("no")}: no such file` });
  strictEqual(expectSpawnRefusal(`${writeEnvoyScript(dir, "")}/below`).name, "binary_missing");
  const plain = dir.write("plain", "#!/bin/sh\n");
  deepStrictEqual(expectSpawnRefusal(plain), {
    name: "binary_not_executable",
    detail: `cannot run ${plain}: permission denied`,
  });
  strictEqual(expectSpawnRefusal(dir.path).name, "binary_not_executable");
  const text = writeExecutableScript(dir.at("text"), "just some text, executable by its mode");
  deepStrictEqual(expectSpawnRefusal(text), {
    name: "binary_not_elf",
    detail: `cannot run ${text}: not an ELF executable`,
  });
  const loaderless = writeExecutableScript(dir.at("loaderless"), "#!/nowhere/sh\n");
  deepStrictEqual(expectSpawnRefusal(loaderless), {
    name: "spawn_failed",
    detail: `cannot run ${loaderless}: the loader or interpreter that it names is missing`,
  });
});

Deno.test("a full process table is reported as spawn_failed, not blamed on the binary", () => {
  deepStrictEqual(
    execErrorToRefusal(
      "/bin/envoy",
      new Error("Failed to spawn '/bin/envoy': Resource temporarily unavailable (os error 11)"),
    ),
    {
      name: "spawn_failed",
      detail: "cannot run /bin/envoy: resource temporarily unavailable",
    },
  );
});

Deno.test("the executable header check accepts the running Deno binary", () => {
  strictEqual(checkBinaryHeader(Deno.execPath()), undefined);
});

Deno.test("a binary that has been replaced and was not kept is refused, and the new file is not run", () => {
  const processes = new EnvoyProcesses({ relays: NO_RELAYS, getFlags: () => flags, findBinary: () => undefined });
  const spawned = processes.spawn({ epoch: 1, plan: makeEnvoyLaunchPlan("/bin/true") });
  strictEqual(spawned.kind === "failed" && spawned.refusal.name, "binary_missing");
});
