import { createApiClient } from "../../api/client/client.ts";
import type { StoredBinary } from "../../runtime/binaries/binaries.ts";
import { exitCode } from "../exit_code.ts";
import { reportFailure } from "../output/failure.ts";
import { chooseService } from "../choose_service.ts";
import { formatTable } from "../output/table.ts";
import type { Terminal } from "../output/terminal.ts";

export interface BinariesOptions {
  readonly socket: string;
  readonly service?: string;
  readonly json: boolean;
}

/** Runs `epochd binaries`, which lists a service's uploaded Envoy binaries. Resolves to the exit code. */
export async function listBinariesCommand(options: BinariesOptions, terminal: Terminal): Promise<number> {
  const client = createApiClient(options.socket);
  const chosen = await chooseService(client, options, terminal);
  if (typeof chosen === "number") return chosen;
  const response = await client.listBinaries(chosen.service);
  if (response.kind !== "ok") return reportFailure(response, terminal, options.json);
  if (options.json) {
    terminal.out(`${JSON.stringify(response.value)}\n`);
    return exitCode.ok;
  }
  const { binaries, probation, installed, isOverridden } = response.value;
  const rows = binaries.map((binary) => [
    binary.digest.slice(0, 16),
    binary.version ?? "unknown",
    (binary.sizeBytes / 1_000_000).toFixed(1),
    new Date(binary.atMs).toISOString().slice(0, 19).replace("T", " "),
    binary.signed ? "yes" : "no",
    getBinaryStatusLabels(binary, probation?.to).join(", "),
  ]);
  for (const line of formatTable([["DIGEST", "VERSION", "MB", "ADDED (UTC)", "SIGNED", ""], ...rows])) {
    terminal.out(`${line.trimEnd()}\n`);
  }
  terminal.out(`installed: ${installed}${isOverridden ? ", overridden by the current binary" : ""}\n`);
  return exitCode.ok;
}

function getBinaryStatusLabels(
  { digest, running, current }: StoredBinary,
  digestOnProbation: string | undefined,
): readonly string[] {
  return [
    ...(running ? ["running"] : []),
    ...(current ? ["current"] : []),
    ...(digest === digestOnProbation ? ["on probation"] : []),
  ];
}
