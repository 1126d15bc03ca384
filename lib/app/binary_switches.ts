import { runProgramWithTimeout } from "../adapters/system/run_with_timeout.ts";
import { checkBinaryHeader } from "../adapters/processes/child_process.ts";
import { type Refusal, refusal } from "../core/model/refusal.ts";
import { extractEnvoyReleaseNumber } from "../core/model/epoch.ts";
import type {
  Binaries,
  BinarySwitchRequestOptions,
  ListResult,
  SwitchResult,
  Upload,
} from "../runtime/binaries/binaries.ts";
import type { Service } from "../runtime/service/service.ts";
import type { ServiceAdapters } from "./assemble.ts";
import { BinaryPushes } from "../runtime/binaries/push.ts";
import { buildPreflightRequest } from "../core/desired/plans.ts";
import { desiredPlan } from "../core/model/inputs.ts";
import type { Log } from "../observe/log/log.ts";
import type { RunningServices } from "../runtime/configuration/running_services.ts";

const VERSION_TIMEOUT_MS = 5_000;

/** The supervisor's services, as far as a push needs them. */
interface PushableServices extends Pick<RunningServices, "request"> {
  readonly log: Log;
  findService(name: string): { readonly service: Service; readonly adapters: ServiceAdapters } | undefined;
}

/** Implements binary push and listing for every service that has a binary store. */
export class ServiceBinaries implements Binaries {
  readonly #pushes = new WeakMap<Service, BinaryPushes>();

  constructor(private readonly services: PushableServices) {}

  async push(name: string, upload: Upload, options: BinarySwitchRequestOptions): Promise<SwitchResult | undefined> {
    const found = this.#find(name);
    return found instanceof BinaryPushes ? await found.push(upload, options) : found;
  }

  async list(name: string): Promise<ListResult | undefined> {
    const found = this.#find(name);
    return found instanceof BinaryPushes ? { kind: "listed", list: await found.list() } : found;
  }

  #find(name: string): BinaryPushes | Extract<ListResult, { kind: "refused" }> | undefined {
    const entry = this.services.findService(name);
    if (entry === undefined) return undefined;
    const { service, adapters, adapters: { contents: { store, digests } } } = entry;
    if (store === undefined) {
      const detail =
        `service ${name} has no binary_dir: set it in epochd.yaml or with --binary-dir, and restart epochd`;
      return { kind: "refused", refusal: refusal("binary_dir_unset", detail) };
    }
    const pushes = this.#pushes.get(service) ?? new BinaryPushes({
      service,
      store,
      digests,
      check: (binary, options) => preflightEnvoyBinary(service, adapters, binary, options),
      request: (request) => this.services.request(name, request),
      log: (fact) => this.services.log.supervisor(fact),
    });
    this.#pushes.set(service, pushes);
    return pushes;
  }
}

/**
 * Checks that a hot restart into the binary at `path` could succeed, and returns its Envoy version or a refusal. It
 * checks the ELF header first, then runs `--version`, and validates the bootstrap last.
 */
async function preflightEnvoyBinary(
  service: Service,
  adapters: ServiceAdapters,
  { path, digest }: { readonly path: string; readonly digest: string },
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
  // It was hashed while it was received.
  await adapters.contents.digests.addVerifiedFile(path, digest);
  const file = await adapters.contents.finder.inspect(path);
  if (file.kind === "unusable") return refusal("binary_not_executable", file.problem);
  const plan = { ...desiredPlan(service.state), binary: file.digest };
  const request = buildPreflightRequest(service.state, { plan, source: "push", cold });
  const outcome = await adapters.ports.preflight.run(request, clientDisconnected);
  return outcome.kind === "refused" ? outcome.refusal : { version: extractEnvoyReleaseNumber(version) };
}
