import { checkAddressesBindable } from "../adapters/preflight/address_check.ts";
import { readHotRestartSockets } from "../adapters/envoy/hot_restart_sockets.ts";
import { runStandalonePreflight } from "../adapters/preflight/standalone_preflight.ts";
import { AdminListeners } from "../adapters/relay/admin_listeners.ts";
import { EpochDirectories } from "../adapters/relay/epoch_directories.ts";
import { countUsableCpus } from "../adapters/system/cpus.ts";
import { shortDigest } from "../observe/format.ts";
import type { RefusalName } from "../core/model/refusal.ts";
import { type CheckedService, type CheckResult, fail, type Finding, ok, unknown } from "./check.ts";

/** Runs a handoff's preflight on the binary and the bootstrap now on disk. */
export async function checkPreflight({ config, serving, root }: CheckedService): Promise<readonly Finding[]> {
  const admins = new AdminListeners(new EpochDirectories(config.stateDir, config.baseId));
  const servingVersion = serving?.identity?.hotRestartVersion;
  const outcome = await runStandalonePreflight(config, {
    defaultConcurrency: serving?.identity?.concurrency ?? countUsableCpus(root),
    hotRestartVersion: servingVersion,
    checkBindable: (addresses, executable) =>
      checkAddressesBindable(
        addresses.filter(({ of, socket }) => of !== "admin" || !admins.mayBeHeldByPredecessor(socket)),
        {
          sockets: () => readHotRestartSockets(config.baseId, { stateDir: config.stateDir }),
          executable,
        },
      ),
  });
  if (outcome.kind === "passed") {
    const { plan, filesUnchecked: why } = outcome;
    const resources = why === undefined ? [] : [unknown(`file-based xDS was not fully checked: ${why}`)];
    return [
      ...buildPassedFindings(plan.bootstrap, plan.binaryPath, servingVersion),
      ...resources.map((result) => ({ check: "resources", ...result })),
    ];
  }
  // This concerns doctor's own temporary directory, which the supervisor does not use.
  if (outcome.refusal.name === "snapshot_failed") {
    return [{ check: "preflight", ...unknown(`${outcome.refusal.detail}; set TMPDIR to a writable directory`) }];
  }
  const { check, todo } = getAdviceForRefusal(outcome.refusal.name);
  return [{ check, ...fail(outcome.refusal.detail, todo) }];
}

function buildPassedFindings(
  bootstrapDigest: string,
  envoyPath: string,
  servingVersion: string | undefined,
): readonly Finding[] {
  const version: CheckResult = servingVersion === undefined
    ? unknown(`${envoyPath} runs and supports hot restart; there is no serving Envoy to compare its version with`)
    : ok(`${envoyPath} has hot restart version ${servingVersion}, the same as the serving epoch`);
  return [
    { check: "hot_restart_version", ...version },
    { check: "preflight", ...ok(`bootstrap ${shortDigest(bootstrapDigest)} is valid`) },
  ];
}

function getAdviceForRefusal(name: RefusalName): { readonly check: string; readonly todo: string } {
  switch (name) {
    case "hot_restart_version_differs":
      return {
        check: "hot_restart_version",
        todo:
          "this binary cannot take over: stop the service and start it with this binary, or install one with the same hot restart version",
      };
    case "address_in_use":
      return { check: "addresses", todo: "free the address, or give the listener another one" };
    case "address_unavailable":
      return { check: "addresses", todo: "add the address to this machine, or change the listener to a local address" };
    case "resource_invalid":
      return {
        check: "resources",
        todo: "fix the file: the serving Envoy keeps the old resource, but the next one would start without it",
      };
    case "validation_crashed":
      return { check: "preflight", todo: "run the check again; if Envoy crashes every time, try another version" };
    case "binary_hangs":
    case "binary_missing":
    case "binary_not_elf":
    case "binary_not_executable":
    case "binary_wrong_architecture":
    case "spawn_failed":
      return { check: "preflight", todo: "install an Envoy that runs here, or correct --envoy-path" };
    default:
      return {
        check: "preflight",
        todo: "fix the bootstrap: until then handoffs are refused and the current epoch keeps serving",
      };
  }
}
