import { runProgramWithTimeout } from "../adapters/system/run_with_timeout.ts";
import { checkBinaryHeader } from "../adapters/processes/child_process.ts";
import { type Refusal, refusal } from "../core/model/refusal.ts";
import { extractEnvoyReleaseNumber } from "../core/model/epoch.ts";
import { EnvoyBinarySwitcher } from "../runtime/binaries/binary_switch.ts";
import type { BinarySymlinkManager } from "../runtime/binaries/switched_links.ts";
import type { Binaries, BinarySwitchRequestOptions, SwitchResult, Upload } from "../runtime/binaries/binaries.ts";
import type { Supervisor } from "../runtime/supervisor.ts";
import type { SupervisorFact } from "../observe/log/supervisor_fact.ts";
import type { Service } from "../runtime/service/service.ts";
import type { ServiceAdapters } from "./assemble.ts";

export interface SwitchableService {
  readonly service: Service;
  readonly adapters: ServiceAdapters;
  /** Undefined if the service has no binary store. */
  readonly links: BinarySymlinkManager | undefined;
}

const VERSION_TIMEOUT_MS = 5_000;

/** Implements binary push, rollback and listing for every service that has a binary store. */
export class ServiceBinaries implements Binaries {
  readonly #switches = new Map<
    string,
    { readonly change: EnvoyBinarySwitcher; readonly links: BinarySymlinkManager }
  >();

  constructor(readonly supervisor: Supervisor, readonly emit: (fact: SupervisorFact) => void) {}

  registerService(name: string, { service, adapters, links }: SwitchableService): void {
    const { binaryStore } = adapters;
    if (binaryStore === undefined || links === undefined) return;
    const { supervisor, emit } = this;
    const change = new EnvoyBinarySwitcher({
      service: name,
      store: binaryStore,
      links,
      getServingPlan: () => service.newest?.plan,
      getSwitchState: () => service.switched,
      findRestartBlocker: () => {
        const { phase, note } = service.status();
        if (phase === "serving" || phase === "replacing") return undefined;
        return `it is ${phase}${note === undefined ? "" : `, ${note}`}: expected a serving epoch`;
      },
      check: (path, options) => preflightEnvoyBinary(service, adapters, path, options),
      trigger: (source, options) => supervisor.trigger(name, source, options)?.request,
      log: emit,
    });
    this.#switches.set(name, { change, links });
  }

  /** Unregisters a service. Resolves once its binary store's symlinks have been written to disk. */
  async unregisterService(name: string): Promise<void> {
    const found = this.#switches.get(name);
    this.#switches.delete(name);
    await found?.links.flushWritesAndUnlock();
  }

  async unregisterAllServices(): Promise<void> {
    await Promise.all([...this.#switches.keys()].map((name) => this.unregisterService(name)));
  }

  async push(name: string, upload: Upload, options: BinarySwitchRequestOptions): Promise<SwitchResult | undefined> {
    return await this.#withBinarySwitch(name, (change) => change.storeUploadAndSwitchToIt(upload, options));
  }

  /** Returns undefined if the service has no binary store. */
  findSwitcher(name: string): EnvoyBinarySwitcher | undefined {
    return this.#switches.get(name)?.change;
  }

  async list(name: string) {
    return await this.#withBinarySwitch(name, (change) => change.list());
  }

  async #withBinarySwitch<T>(
    name: string,
    act: (change: EnvoyBinarySwitcher) => Promise<T>,
  ): Promise<T | { readonly kind: "refused"; readonly refusal: Refusal } | undefined> {
    const found = this.#switches.get(name);
    if (found !== undefined) return await act(found.change);
    if (!Object.hasOwn(this.supervisor.status().services, name)) return undefined;
    const detail = `service ${name} has no binary_dir: set it in epochd.yaml or with --binary-dir, and restart epochd`;
    return { kind: "refused", refusal: refusal("binary_dir_unset", detail) };
  }
}

/**
 * Checks that a hot restart into the binary at `path` could succeed, and returns its Envoy version or a refusal. It
 * checks the ELF header first, then runs `--version`, and validates the bootstrap last.
 */
async function preflightEnvoyBinary(
  service: Service,
  adapters: ServiceAdapters,
  path: string,
  { cold, clientDisconnected }: BinarySwitchRequestOptions,
): Promise<{ readonly version: string } | Refusal> {
  const headerRefusal = checkBinaryHeader(path);
  if (headerRefusal !== undefined) return headerRefusal;
  const ran = await runProgramWithTimeout(path, ["--version"], {
    timeoutMs: VERSION_TIMEOUT_MS,
    signal: clientDisconnected,
  });
  const version = ran.kind === "ended" && ran.code === 0 ? /version: (\S+)/.exec(ran.stdout)?.[1] : undefined;
  if (version === undefined) {
    const why = ran.kind === "timeout"
      ? `did not exit within ${VERSION_TIMEOUT_MS} ms`
      : ran.kind === "ended"
      ? `exited with ${ran.code} and printed no version; is it Envoy?`
      : ran.kind === "aborted"
      ? "was aborted before it printed a version"
      : String(ran.error);
    return refusal(ran.kind === "timeout" ? "binary_hangs" : "spawn_failed", `run ${path} --version: ${why}`);
  }
  // A cold restart has no handoff, so the hot restart versions need not match.
  const hotRestartVersion = cold ? undefined : service.newest?.hotRestartVersion;
  const outcome = await adapters.preflightForBinary(path).run({
    depth: "full",
    provenKeys: [],
    joining: false,
    hotRestartVersion,
    ...service.substitutes,
    binary: undefined,
  }, clientDisconnected);
  await adapters.closeBinaries();
  return outcome.kind === "refused" ? outcome.refusal : { version: extractEnvoyReleaseNumber(version) };
}
