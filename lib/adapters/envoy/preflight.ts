import { REQUIRED_ADMIN_PATHS } from "../bootstrap/admin_paths.ts";
import type { AdminAddress, Plan } from "../../core/model/epoch.ts";
import { type Refusal, refusal, type RefusalName } from "../../core/model/refusal.ts";
import type { ValidationShortcut } from "../../core/model/event.ts";
import type { Preflight, PreflightOutcome, PreflightRequest } from "../../runtime/service/ports.ts";
import type { Executable } from "../../runtime/binaries/binary_store.ts";
import { dirname, join } from "node:path";
import { inlineFileResources } from "../bootstrap/file_resources.ts";
import { type Bootstrap, collectInputFiles, parseBootstrap } from "./bootstrap.ts";
import { buildStatKey, readAndHashFile, sha256 } from "../../base/content.ts";
import { describeError } from "../../base/errors.ts";
import type { BinaryDigests } from "../files/binary_digests.ts";
import { type EpochFlags, serializeEnvoyFlags } from "./argv.ts";
import { findFlagValue } from "../../config/rules/envoy_args.ts";
import type { EnvoyChecks } from "./checks.ts";
import { checkBinaryHeader } from "../processes/child_process.ts";
import type { StaticAddress } from "../bootstrap/static_addresses.ts";
import type { Snapshots } from "./snapshots.ts";
import { formatAddress } from "../../base/address.ts";

/** The inputs and dependencies of `EnvoyPreflight`. */
export interface EnvoyPreflightOptions {
  /** The path of the Envoy binary. It must contain a slash, because PATH is not searched. */
  readonly envoyPath: string;
  /**
   * Resolves the verified binary to run, if it can differ from `envoyPath`. Returns the file's real path, not a
   * symbolic link.
   */
  readonly executable?: () => Promise<Executable>;
  readonly bootstrapPath: string;
  readonly flags: () => EpochFlags;
  /**
   * epochd's `--admin-address` setting. If set, epochd connects to it; its port or path must match the bootstrap's
   * admin address.
   */
  readonly adminAddress?: AdminAddress;
  readonly binaries: BinaryDigests;
  readonly snapshots: Snapshots;
  readonly checks: EnvoyChecks;
  /**
   * Returns a refusal if this user cannot hot restart from another supervisor's Envoy
   * (`SharedMemory.checkSegmentOwnedByThisUser`).
   */
  readonly checkJoin?: () => Promise<Refusal | undefined>;
  /** Returns a fingerprint of a binary that other supervisors can compare. Only set if the base id is shared. */
  readonly fingerprint?: (path: string) => Promise<string | undefined>;
  /** Returns a refusal if no hot restart from the running Envoy is possible (`SharedMemory.checkSegmentNotDeleted`). */
  readonly checkHandoff?: () => Promise<Refusal | undefined>;
  /**
   * Returns a refusal if epoch 0 must not start now (`SharedMemory.checkBaseIdFreeForEpochZero`). Called only for a
   * first start.
   */
  readonly checkFirstStart?: (readBinaryLayout: () => Promise<string | undefined>) => Promise<Refusal | undefined>;
  /**
   * Returns a refusal if an address cannot be bound (`checkAddressesBindable`). Called last, because its result goes
   * stale fastest.
   */
  readonly checkBindable?: (addresses: readonly StaticAddress[], executable: string) => Promise<Refusal | undefined>;
}

type Parsed = Extract<Bootstrap, { kind: "parsed" }>;
type StepResult<T> = { readonly kind: "ok"; readonly value: T } | { readonly kind: "no"; readonly refusal: Refusal };

/**
 * Checks that a new Envoy would start before it is spawned, and produces its plan: the exact binary, bootstrap snapshot
 * and admin address to use.
 */
export class EnvoyPreflight implements Preflight {
  /**
   * For each validated combination of binary, bootstrap and flags, a fingerprint of the files that the bootstrap
   * referenced at that time. The map is discarded when the settings change.
   */
  readonly #fileStatsAtLastPass = new Map<string, string>();

  /** Caches the most recently parsed bootstrap. */
  #parsed: { readonly of: string; readonly bootstrap: Bootstrap } | undefined;

  constructor(private readonly options: EnvoyPreflightOptions) {}

  async run(request: PreflightRequest, signal: AbortSignal): Promise<PreflightOutcome> {
    const { binaries, snapshots } = this.options;
    const kept = request.snapshot === undefined ? undefined : await snapshots.read(request.snapshot);
    const bootstrapPath = kept === undefined ? this.options.bootstrapPath : request.snapshot!;
    const executable = await this.options.executable?.() ?? { kind: "found", path: this.options.envoyPath };
    if (executable.kind === "refused") return toRefusedOutcome(executable.refusal);
    const envoyPath = executable.path;
    const [bootstrap, binary] = await Promise.all([
      kept ?? readAndHashFile(bootstrapPath),
      binaries.checkExecutableAndGetDigest(envoyPath),
    ]);
    if (bootstrap.kind === "unusable") {
      const names = {
        missing: "bootstrap_missing",
        unreadable: "bootstrap_unreadable",
        empty: "bootstrap_invalid",
      } as const;
      return toRefusedOutcome(refusal(names[bootstrap.why], bootstrap.problem));
    }
    if (binary.kind === "unusable") {
      const names = {
        missing: "binary_missing",
        not_executable: "binary_not_executable",
        unreadable: "binary_not_executable",
      } as const;
      return toRefusedOutcome(refusal(names[binary.why], binary.problem));
    }
    const checkedDigests = { bootstrapDigest: bootstrap.digest, binaryDigest: binary.digest };
    const refuse = (name: Refusal): PreflightOutcome => ({ kind: "refused", refusal: name, checkedDigests });
    const problem = checkBinaryHeader(envoyPath);
    if (problem !== undefined) return refuse(problem);
    const read = this.#parseBootstrapAndCheckAdmin(bootstrap);
    if (read.kind === "no") return refuse(read.refusal);
    // Check this before writing anything: the state directory may belong to another supervisor that uses the base id.
    if (request.depth === "first") {
      const layout = async () => {
        const printed = await this.options.checks.readHotRestartVersion(
          { ...checkedDigests, binaryPath: envoyPath },
          signal,
        );
        return printed.kind === "printed" ? printed.version : undefined;
      };
      const obstacle = await this.options.checkFirstStart?.(layout);
      if (obstacle !== undefined) return toRefusedOutcome(obstacle);
    }
    const snapshot = await snapshots.save(bootstrap.digest, bootstrapPath, bootstrap.bytes);
    // Failing to save a copy of the bootstrap (a full disk) does not make it invalid, so omit the digests that would
    // mark it as bad.
    if (snapshot.kind === "failed") return toRefusedOutcome(refusal("snapshot_failed", snapshot.problem));
    const proof = await this.#computeConfigFingerprint(envoyPath, bootstrap.digest, read.value.namedFiles);
    const plan: Plan = {
      proof,
      key: sha256([bootstrap.digest, binary.digest, serializeEnvoyFlags(this.options.flags())].join("\n")),
      ...checkedDigests,
      bootstrapPath: snapshot.path,
      binaryPath: envoyPath,
      admin: read.value.admin,
      ...(read.value.hasDynamicListeners ? { hasDynamicListeners: true } : {}),
    };
    const files = await fingerprintFileStats(read.value.namedFiles);
    if (request.joining || request.hotRestartVersion !== undefined) {
      const missing = await this.options.checkHandoff?.();
      if (missing !== undefined) return toRefusedOutcome(missing);
    }
    if (request.joining) {
      const problem = await this.options.checkJoin?.();
      if (problem !== undefined) return toRefusedOutcome(problem);
      if (plan.proof !== undefined && plan.proof === request.proven) {
        return this.#recordSuccessfulValidation(plan, files, "runs_elsewhere");
      }
    }
    if (request.depth === "first") return this.#recordSuccessfulValidation(plan, files);
    const isProven = request.provenKeys.includes(plan.key) && (this.#fileStatsAtLastPass.get(plan.key) ?? "") === files;
    const outcome = isProven
      ? this.#recordSuccessfulValidation(plan, files, "live_before")
      : await this.#checkHotRestartVersionAndValidate(plan, files, request, signal);
    if (outcome.kind === "refused") return outcome;
    const obstacle =
      (request.force === true ? undefined : await this.#validateFileBasedXds(plan, bootstrap.bytes, signal)) ??
        await this.options.checkBindable?.(
          omitAdminAddressIfHandedOver(read.value.addresses, plan, request),
          envoyPath,
        );
    if (signal.aborted) return toRefusedOutcome(refusal("stopping", "preflight was cancelled"));
    if (obstacle === undefined) return outcome;
    return obstacle.name === "snapshot_failed" ? toRefusedOutcome(obstacle) : refuse(obstacle);
  }

  /**
   * Validates file-based xDS resources. A running Envoy keeps the old resource when its file becomes invalid, but a new
   * Envoy would start without it. `--mode validate` ignores such files (1.38 to 1.40), so they are inlined into a
   * temporary bootstrap, which is validated instead.
   */
  async #validateFileBasedXds(
    plan: Plan,
    bytes: Uint8Array,
    signal: AbortSignal,
  ): Promise<Refusal | undefined> {
    const inlined = inlineFileResources(new TextDecoder().decode(bytes));
    if (inlined.kind === "none") return undefined;
    if (inlined.kind === "unreadable") {
      return refusal("resource_invalid", `read ${inlined.path}: ${inlined.problem}`);
    }
    const text = JSON.stringify(inlined.bootstrap);
    const files = await fingerprintFileStats([...new Set(collectInputFiles(inlined.bootstrap))]);
    const bootstrapPath = join(dirname(plan.bootstrapPath), `resources-${crypto.randomUUID()}.tmp`);
    try {
      try {
        // Envoy parses a file with an unknown extension, such as .tmp, as JSON.
        await Deno.writeTextFile(bootstrapPath, text, { mode: 0o600 });
      } catch (error) {
        return refusal("snapshot_failed", `write ${bootstrapPath}: ${describeError(error)}`);
      }
      const inlinedPlan = { ...plan, bootstrapPath, bootstrapDigest: sha256(text) };
      const { refusal: found } = await this.options.checks.validate(inlinedPlan, this.options.flags(), files, signal);
      if (found?.name !== "bootstrap_invalid") return undefined;
      return refusal("resource_invalid", `validate ${inlined.files.join(", ")}: ${found.detail}`);
    } finally {
      await Deno.remove(bootstrapPath).catch(() => {});
    }
  }

  /** Removes all bootstrap snapshots except those with the given digests. Errors are ignored. */
  prune(bootstrapDigestsToKeep: readonly string[]): Promise<void> {
    return this.options.snapshots.prune(bootstrapDigestsToKeep);
  }

  /**
   * Computes a hash of bootstrap, binary and flags, which lets a pod skip validation if its peer already runs the same.
   * Returns undefined if the bootstrap refers to other files, because those can differ between pods.
   */
  async #computeConfigFingerprint(
    envoyPath: string,
    bootstrapDigest: string,
    namedFiles: readonly string[],
  ): Promise<string | undefined> {
    const { fingerprint, flags } = this.options;
    if (fingerprint === undefined || namedFiles.length > 0 || this.#parsed?.bootstrap.kind !== "parsed") {
      return undefined;
    }
    const binary = await fingerprint(envoyPath);
    return binary === undefined
      ? undefined
      : sha256([bootstrapDigest, binary, serializeEnvoyFlags(flags())].join("\n"));
  }

  async #checkHotRestartVersionAndValidate(
    plan: Plan,
    filesFingerprint: string,
    request: PreflightRequest,
    signal: AbortSignal,
  ): Promise<PreflightOutcome> {
    const { checks, flags } = this.options;
    const checkedDigests = { bootstrapDigest: plan.bootstrapDigest, binaryDigest: plan.binaryDigest };
    const validate = () => checks.validate(plan, flags(), filesFingerprint, signal);
    // When taking over from another pod, run both checks in parallel: a rollout is waiting, and the new pod's CPUs are
    // idle.
    const [printed, validated] = await Promise.all([
      checks.readHotRestartVersion(plan, signal),
      request.joining ? validate() : undefined,
    ]);
    if (signal.aborted) return toRefusedOutcome(refusal("stopping", "preflight was cancelled"));
    if (printed.kind === "refused") return { kind: "refused", refusal: printed.refusal, checkedDigests };
    const wanted = request.hotRestartVersion;
    if (wanted !== undefined && wanted !== "" && printed.version !== wanted) {
      const versions =
        `${plan.binaryPath} prints hot restart version ${printed.version}, the serving epoch has ${wanted}`;
      const advice = request.joining
        ? "the new Envoy can start only after the running one has exited"
        : "use `epochd restart --drained` to switch to it";
      const detail = `${versions}: a hot restart between them is not possible; ${advice}`;
      return { kind: "refused", refusal: refusal("hot_restart_version_differs", detail), checkedDigests };
    }
    const verdict = validated ?? await validate();
    if (signal.aborted) return toRefusedOutcome(refusal("stopping", "preflight was cancelled"));
    if (verdict.refusal !== undefined) return { kind: "refused", refusal: verdict.refusal, checkedDigests };
    return this.#recordSuccessfulValidation(plan, filesFingerprint, verdict.cached ? "checked_before" : undefined);
  }

  #recordSuccessfulValidation(plan: Plan, filesFingerprint: string, known?: ValidationShortcut): PreflightOutcome {
    this.#fileStatsAtLastPass.set(plan.key, filesFingerprint);
    return { kind: "passed", plan, cached: known !== undefined, known };
  }

  #parseBootstrapAndCheckAdmin(
    bootstrap: { readonly digest: string; readonly bytes: Uint8Array },
  ): StepResult<Omit<Parsed, "kind" | "admin" | "missingAdminPaths"> & { readonly admin: AdminAddress }> {
    const { bootstrapPath, adminAddress, flags } = this.options;
    const refuse = (name: RefusalName, detail: string) => ({ kind: "no", refusal: refusal(name, detail) } as const);
    const configYaml = findFlagValue(flags().userArgs, "--config-yaml");
    const of = `${bootstrap.digest} ${configYaml}`;
    // Parse only when the content has changed: YAML parsing blocks the event loop for about 1 ms per kilobyte.
    if (this.#parsed?.of !== of) {
      this.#parsed = {
        of,
        bootstrap: parseBootstrap(new TextDecoder().decode(bootstrap.bytes), bootstrapPath, configYaml),
      };
    }
    const parsed = this.#parsed.bootstrap;
    if (parsed.kind === "malformed") return refuse("bootstrap_invalid", `read ${bootstrapPath}: ${parsed.problem}`);
    const { namedFiles, addresses, hasDynamicListeners } = parsed.kind === "parsed"
      ? parsed
      : { namedFiles: [], addresses: [], hasDynamicListeners: true };
    const value = { namedFiles, addresses, hasDynamicListeners };
    const ok = (admin: AdminAddress) => ({ kind: "ok", value: { ...value, admin } } as const);
    if (parsed.kind === "parsed") {
      const { admin, missingAdminPaths } = parsed;
      if (admin.kind === "missing") {
        const instead = adminAddress === undefined ? "" : `, so nothing would listen on --admin-address`;
        return refuse(
          "admin_address_missing",
          `read the admin address from ${bootstrapPath}: ${admin.why}${instead}; expected an admin with a fixed address`,
        );
      }
      // If epochd polled the wrong address, it would never see the successor become LIVE and would kill it while it
      // serves traffic.
      const differs = adminAddress === undefined ? undefined : describeAdminMismatch(admin.address, adminAddress);
      if (differs !== undefined) return refuse("admin_address_differs", `${bootstrapPath} ${differs}`);
      if (missingAdminPaths.length > 0) {
        const needed = REQUIRED_ADMIN_PATHS.map(({ path }) => path).join(", ");
        return refuse(
          "admin_paths_missing",
          `admin.allow_paths of ${bootstrapPath} does not allow ${
            missingAdminPaths.join(", ")
          }; expected it to allow ${needed}, with any query`,
        );
      }
      return ok(adminAddress ?? admin.address);
    }
    if (adminAddress !== undefined) return ok(adminAddress);
    return refuse(
      "admin_address_missing",
      `read the admin address from ${bootstrapPath}: ${parsed.why}; expected --admin-address`,
    );
  }
}

/**
 * Drops the admin address from the bind check if the serving epoch holds it. Checking it would read the kernel's socket
 * tables, which is the slowest step of a preflight.
 */
function omitAdminAddressIfHandedOver(addresses: readonly StaticAddress[], plan: Plan, { admin }: PreflightRequest) {
  const isHandedOver = admin !== undefined && formatAddress(admin) === formatAddress(plan.admin);
  return isHandedOver ? addresses.filter(({ of }) => of !== "admin") : addresses;
}

/**
 * Describes how `--admin-address` differs from the bootstrap's admin address, or returns undefined if they match. Hosts
 * are not compared, because a wildcard address is reachable under any local address.
 */
function describeAdminMismatch(bootstrap: AdminAddress, given: AdminAddress): string | undefined {
  const isSame = bootstrap.kind === "tcp"
    ? given.kind === "tcp" && given.port === bootstrap.port
    : given.kind === "unix" && given.path === bootstrap.path;
  if (isSame) return undefined;
  return `has its admin at ${formatAddress(bootstrap)}, but --admin-address is ${
    formatAddress(given)
  }; make them match or remove --admin-address`;
}

function toRefusedOutcome(reason: Refusal): PreflightOutcome {
  return { kind: "refused", refusal: reason };
}

/** Returns a string that changes whenever one of the files is modified, created or removed. */
async function fingerprintFileStats(paths: readonly string[]): Promise<string> {
  const stats = await Promise.all(paths.map(async (path) => {
    try {
      const info = await Deno.stat(path);
      return info.isFile ? `${path} ${buildStatKey(info)}` : `${path} other`;
    } catch {
      return `${path} absent`;
    }
  }));
  return stats.join("\n");
}
