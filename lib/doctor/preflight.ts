import { getPipedBootstrapDir } from "../adapters/bootstrap/piped_bootstrap.ts";
import { createBinaryStore } from "../adapters/binary_store/binary_store.ts";
import { BinaryDigests } from "../adapters/files/binary_digests.ts";
import { EnvoyChecks } from "../adapters/envoy/checks.ts";
import { checkAddressesBindable } from "../adapters/envoy/address_check.ts";
import { readHotRestartSockets } from "../adapters/envoy/hot_restart_sockets.ts";
import { getAddedAdminPath } from "../adapters/envoy/admin_address.ts";
import { EnvoyPreflight } from "../adapters/envoy/preflight.ts";
import { Snapshots } from "../adapters/envoy/snapshots.ts";
import { AdminListeners } from "../adapters/relay/admin_listeners.ts";
import { EpochDirectories } from "../adapters/relay/epoch_directories.ts";
import { countUsableCpus } from "../adapters/system/cpus.ts";
import { shortDigest } from "../observe/format.ts";
import type { RefusalName } from "../core/model/refusal.ts";
import { type CheckedService, type CheckResult, fail, type Finding, ok, unknown } from "./check.ts";

/** Runs a handoff's preflight on the binary and the bootstrap now on disk, using a temporary state directory. */
export async function checkPreflight({ config, serving, root }: CheckedService): Promise<readonly Finding[]> {
  const directory = await Deno.makeTempDir({ dir: getPipedBootstrapDir(config.envoyConfig), prefix: "epochd-doctor-" });
  const binaryStore = createBinaryStore(config);
  const admins = new AdminListeners(new EpochDirectories(config.stateDir, config.baseId));
  try {
    const preflight = new EnvoyPreflight({
      envoyPath: config.envoyPath,
      executable: binaryStore && (() => binaryStore.resolveExecutable()),
      bootstrapPath: config.envoyConfig,
      flags: () => ({
        baseId: config.baseId,
        concurrency: config.concurrency ?? serving?.identity?.concurrency ?? countUsableCpus(root),
        drainTimeMs: config.drainTimeMs,
        parentShutdownTimeMs: config.parentShutdownTimeMs,
        userArgs: config.envoyArgs,
      }),
      addedAdminPath: getAddedAdminPath(config.stateDir, config.baseId),
      binaries: new BinaryDigests(),
      snapshots: new Snapshots(directory),
      checks: new EnvoyChecks(),
      checkBindable: (addresses, executable) =>
        checkAddressesBindable(
          addresses.filter(({ of, socket }) => of !== "admin" || !admins.mayBeHeldByPredecessor(socket)),
          {
            sockets: () => readHotRestartSockets(config.baseId, { stateDir: config.stateDir }),
            executable,
          },
        ),
    });
    const servingVersion = serving?.identity?.hotRestartVersion;
    const outcome = await preflight.run({
      depth: "full",
      provenKeys: [],
      joining: false,
      hotRestartVersion: servingVersion,
    }, new AbortController().signal);
    if (outcome.kind === "passed") {
      const { plan, filesUnchecked: why } = outcome;
      const resources = why === undefined ? [] : [unknown(`file-based xDS was not fully checked: ${why}`)];
      return [
        ...buildPassedFindings(plan.bootstrapDigest, plan.binaryPath, servingVersion),
        ...resources.map((result) => ({ check: "resources", ...result })),
      ];
    }
    const { name, detail } = outcome.refusal;
    const { check, todo } = getAdviceForRefusal(name);
    return [{ check, ...fail(detail.replaceAll(directory, "the snapshot directory"), todo) }];
  } finally {
    await Deno.remove(directory, { recursive: true }).catch(() => {});
  }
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
