import type { Plan } from "../../core/model/epoch.ts";
import type { BinaryReference, Substitutes, WatchedFile } from "../../core/model/probation.ts";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import type { ValidationShortcut } from "../../core/model/event.ts";
import type { Preflight, PreflightOutcome, PreflightRequest } from "../../runtime/service/ports.ts";
import type { Executable } from "../../runtime/binaries/binary_store.ts";
import { checkResourceFiles, type ResourceCheckResult } from "./resource_check.ts";
import {
  type Bootstrap,
  type BootstrapSockets,
  canParseConfigYaml,
  findBootstrapSockets,
  parseBootstrap,
} from "./bootstrap.ts";
import { removeAdminSocketOptions } from "../bootstrap/merged_bootstrap.ts";
import { parsePrintedMessage } from "../bootstrap/text_proto.ts";
import { type FileContent, fingerprintFileStats, readAndHashFile, sha256 } from "../../base/content.ts";
import type { BinaryDigests, BinaryInspection } from "../files/binary_digests.ts";
import { type EpochFlags, serializeEnvoyFlags } from "../bootstrap/argv.ts";
import { findFlagValue } from "../../config/rules/envoy_args.ts";
import type { CheckedFiles, EnvoyChecks } from "./checks.ts";
import { checkBinaryHeader } from "../processes/child_process.ts";
import type { StaticAddress } from "../bootstrap/static_addresses.ts";
import type { Snapshots } from "../bootstrap/snapshots.ts";
import { toConnectableAddress } from "../bootstrap/admin_address.ts";
import type { StaticListener } from "../../core/model/sockets.ts";

/** The inputs and dependencies of `EnvoyPreflight`. */
export interface EnvoyPreflightOptions {
  /** The path of the Envoy binary. It must contain a slash, because PATH is not searched. */
  readonly envoyPath: string;
  /**
   * Resolves the verified binary to run, if it can differ from `envoyPath`. Returns the file's real path, not a
   * symbolic link.
   */
  readonly executable?: () => Promise<Executable>;
  /** Returns a path that runs an earlier binary (`BinaryFinder.findExecutable`). */
  readonly findExecutable?: (binary: BinaryReference) => Promise<Executable>;
  /** Whether a path is that of a binary in the binary store. */
  readonly isBinaryStored?: (path: string) => boolean;
  /** Called when a first start uses the configured file at `path`, because its substitute is unavailable. */
  readonly onSubstituteUnavailable?: (path: string, problem: string) => void;
  readonly bootstrapPath: string;
  readonly flags: () => EpochFlags;
  /** The socket path for the admin that epochd adds to a bootstrap without one (`getAddedAdminPath`). */
  readonly addedAdminPath: string;
  /** Called when a bootstrap passes that epochd cannot parse, so that only Envoy has checked it. */
  readonly onUnparsed?: (bootstrapDigest: string, problem: string) => void;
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
  /** Returns a refusal if the serving epoch's listen sockets cannot be given the properties of these listeners. */
  readonly checkInheritable?: (listeners: readonly StaticListener[]) => Refusal | undefined;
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

/** The sockets of a bootstrap whose admin address epochd can bind. */
interface KnownSockets extends BootstrapSockets {
  readonly admin: Exclude<BootstrapSockets["admin"], "unknown">;
  /** The content of `Plan.derivedBootstrapPath`. */
  readonly derivedText?: string;
}

interface ChosenBootstrap {
  readonly bootstrapPath: string;
  readonly bootstrap: FileContent;
}

interface ChosenBinary {
  /** The path to execute. */
  readonly envoyPath: string;
  /** The path in the plan. It differs from `envoyPath` if the file has been replaced or deleted. */
  readonly originalPath: string;
  readonly binary: BinaryInspection;
}

const NOT_PRINTED = refusal(
  "bootstrap_invalid",
  "Envoy accepts the bootstrap, but epochd cannot get its admin address from Envoy; write it and any --config-yaml " +
    "in standard YAML or JSON, without admin.socket_options",
);
const UNSUPPORTED_ADMIN = refusal(
  "bootstrap_invalid",
  "epochd cannot listen on admin.address: use a pipe, or a numeric IP address without a zone or a custom resolver",
);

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
  /** Caches the bootstrap that Envoy has most recently printed. */
  #printed: { readonly of: string; readonly sockets: KnownSockets } | undefined;
  /** Identifies the error in an xDS file with which the first epoch started, if there was one. */
  #initialResourceError: string | undefined;

  constructor(private readonly options: EnvoyPreflightOptions) {}

  async run(request: PreflightRequest, signal: AbortSignal): Promise<PreflightOutcome> {
    const bootstrap = await this.#chooseBootstrap(request);
    if ("name" in bootstrap) return toRefusedOutcome(bootstrap);
    const binary = await this.#chooseBinary(request);
    if ("name" in binary) return toRefusedOutcome(binary);
    const outcome = await this.#check(request, bootstrap, binary, signal);
    if (outcome.kind === "refused") return outcome;
    // The path of a descriptor or a copy is short-lived, so the spawn resolves it again.
    const binaryPath = binary.originalPath;
    const stored = this.options.isBinaryStored?.(binaryPath) ? { isBinaryStored: true } as const : {};
    return { ...outcome, plan: { ...outcome.plan, binaryPath, ...stored } };
  }

  async identifyInputs(substitutes: Substitutes): Promise<string | undefined> {
    const request = { depth: "full", provenKeys: [], joining: false, ...substitutes } as const;
    const [file, executable] = [await this.#chooseBootstrap(request), await this.#chooseBinary(request)];
    if ("name" in file || "name" in executable) return undefined;
    const [{ bootstrap, bootstrapPath }, { binary }] = [file, executable];
    if (bootstrap.kind === "unusable" || binary.kind === "unusable") return undefined;
    const parsed = this.#parseBootstrap(bootstrap, bootstrapPath);
    if (parsed.kind === "unparsed") return undefined;
    return `${this.#computeKey(bootstrap.digest, binary.digest)} ${await fingerprintFileStats(parsed.namedFiles)}`;
  }

  #computeKey(bootstrapDigest: string, binaryDigest: string): string {
    return sha256([bootstrapDigest, binaryDigest, serializeEnvoyFlags(this.options.flags())].join("\n"));
  }

  async #check(
    request: PreflightRequest,
    { bootstrapPath, bootstrap }: ChosenBootstrap,
    { envoyPath, binary }: ChosenBinary,
    signal: AbortSignal,
  ): Promise<PreflightOutcome> {
    const { snapshots } = this.options;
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
    const parsed = this.#parseBootstrap(bootstrap, bootstrapPath);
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
    // An unparsed bootstrap may refer to any file, so no earlier validation applies to it.
    const files = parsed.kind === "parsed" ? await fingerprintFileStats(parsed.namedFiles) : crypto.randomUUID();
    const proof = parsed.kind === "parsed"
      ? await this.#computeConfigFingerprint(envoyPath, bootstrap.digest, parsed.namedFiles)
      : undefined;
    const key = this.#computeKey(bootstrap.digest, binary.digest);
    const checked = { ...checkedDigests, bootstrapPath: snapshot.path, binaryPath: envoyPath };
    const content = await this.#findSockets(parsed, checked, key, files, signal);
    if (signal.aborted) return toRefusedOutcome(refusal("stopping", "preflight was cancelled"));
    if ("name" in content) {
      return refuse(
        parsed.kind === "parsed" ? content : addSyntaxErrorPosition(content, bootstrapPath, parsed.problem),
      );
    }
    if (parsed.kind === "unparsed") this.options.onUnparsed?.(bootstrap.digest, parsed.problem);
    const { derivedText } = content;
    const derived = derivedText === undefined ? undefined : await snapshots.saveDerived(bootstrap.digest, derivedText);
    if (derived?.kind === "failed") return toRefusedOutcome(refusal("snapshot_failed", derived.problem));
    const plan: Plan = {
      proof,
      key,
      inputs: parsed.kind === "parsed" ? `${key} ${files}` : undefined,
      ...checked,
      ...(derived && { derivedBootstrapPath: derived.path }),
      ...this.#planSockets(content),
      ...(content.hasDynamicListeners ? { hasDynamicListeners: true } : {}),
      ...(content.hasDynamicListeners || content.hasTelemetry ? { buffersTelemetry: true } : {}),
      ...(content.canStopAccepting ? { canStopAccepting: true } : {}),
      adminLayer: content.adminLayer,
    };
    if (request.joining || request.hotRestartVersion !== undefined) {
      const missing = await this.options.checkHandoff?.();
      if (missing !== undefined) return toRefusedOutcome(missing);
      const fixed = request.hotRestartVersion === undefined
        ? undefined
        : this.options.checkInheritable?.(content.listeners);
      if (fixed !== undefined) return refuse(fixed);
    }
    if (request.joining) {
      const problem = await this.options.checkJoin?.();
      if (problem !== undefined) return toRefusedOutcome(problem);
      if (plan.proof !== undefined && plan.proof === request.proven) {
        return this.#recordSuccessfulValidation(plan, files, "runs_elsewhere");
      }
    }
    const checkResources = () =>
      checkResourceFiles(this.options.checks, plan, this.options.flags(), bootstrap.bytes, signal);
    if (request.depth === "first") {
      this.#initialResourceError = await identifyResourceError(await checkResources());
      return this.#recordSuccessfulValidation(plan, files);
    }
    const isProven = request.provenKeys.includes(plan.key) && (this.#fileStatsAtLastPass.get(plan.key) ?? "") === files;
    const outcome = isProven
      ? this.#recordSuccessfulValidation(plan, files, "live_before")
      : await this.#checkHotRestartVersionAndValidate(plan, files, request, signal);
    if (outcome.kind === "refused") return outcome;
    const resources = request.force === true ? undefined : await this.#excuseInitialError(await checkResources());
    const obstacle = resources?.kind === "refused" ? resources.refusal : await this.options.checkBindable?.(
      content.addresses,
      envoyPath,
    );
    if (signal.aborted) return toRefusedOutcome(refusal("stopping", "preflight was cancelled"));
    if (obstacle === undefined) {
      return resources?.kind === "unknown" ? { ...outcome, filesUnchecked: resources.why } : outcome;
    }
    return obstacle.name === "snapshot_failed" ? toRefusedOutcome(obstacle) : refuse(obstacle);
  }

  /** Reads the configured bootstrap, or the snapshot that replaces it. */
  async #chooseBootstrap(request: PreflightRequest): Promise<ChosenBootstrap | Refusal> {
    const { bootstrapPath, snapshots } = this.options;
    const { snapshot, insteadOf } = request;
    const configured = { bootstrapPath, bootstrap: await readAndHashFile(bootstrapPath) };
    const digest = configured.bootstrap.kind === "read" ? configured.bootstrap.digest : undefined;
    if (snapshot === undefined || !isSubstituted(digest, insteadOf?.bootstrap)) return configured;
    const kept = await snapshots.read(snapshot);
    if (kept !== undefined) return { bootstrapPath: snapshot, bootstrap: kept };
    const missing = refusal("bootstrap_missing", `the bootstrap snapshot ${snapshot} is missing or damaged`);
    return this.#refuseUnlessFirstStart(request, "bootstrap", missing) ?? configured;
  }

  /** Inspects the configured binary, or the earlier one that replaces it. */
  async #chooseBinary(request: PreflightRequest): Promise<ChosenBinary | Refusal> {
    const { binary: substitute, insteadOf } = request;
    const configured = await this.#inspectConfiguredBinary();
    const digest = "binary" in configured && configured.binary.kind === "usable" ? configured.binary.digest : undefined;
    if (substitute === undefined || !isSubstituted(digest, insteadOf?.binary)) return configured;
    const found = await this.options.findExecutable?.(substitute);
    if (found?.kind === "found") {
      const binary = { kind: "usable", digest: substitute.digest } as const;
      return { envoyPath: found.path, originalPath: substitute.path, binary };
    }
    const missing = found?.refusal ?? refusal("binary_missing", `cannot run an earlier version of ${substitute.path}`);
    return this.#refuseUnlessFirstStart(request, "binary", missing) ?? configured;
  }

  async #inspectConfiguredBinary(): Promise<ChosenBinary | Refusal> {
    const executable = await this.options.executable?.() ?? { kind: "found", path: this.options.envoyPath };
    if (executable.kind === "refused") return executable.refusal;
    const { path } = executable;
    return {
      envoyPath: path,
      originalPath: path,
      binary: await this.options.binaries.checkExecutableAndGetDigest(path),
    };
  }

  /**
   * Decides what happens if a substitute is unavailable. A start or failover uses the configured file, because nothing
   * else would serve. A join never falls back to a file in `insteadOf`, because the peer keeps serving.
   */
  #refuseUnlessFirstStart(request: PreflightRequest, subject: WatchedFile, missing: Refusal): Refusal | undefined {
    const isFirstStart = request.depth === "first" || (request.joining && request.insteadOf?.[subject] === undefined);
    if (!isFirstStart) return missing;
    const { bootstrapPath, envoyPath, onSubstituteUnavailable } = this.options;
    onSubstituteUnavailable?.(subject === "bootstrap" ? bootstrapPath : envoyPath, missing.detail);
    return undefined;
  }

  /** No epoch has loaded a resource that was invalid from the start, so a successor loses nothing by rejecting it. */
  async #excuseInitialError(result: ResourceCheckResult): Promise<ResourceCheckResult> {
    if (result.kind !== "refused" || this.#initialResourceError === undefined) return result;
    if (await identifyResourceError(result) !== this.#initialResourceError) return result;
    return { kind: "unknown", why: `invalid since the first epoch started: ${result.refusal.detail}` };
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
    if (fingerprint === undefined || namedFiles.length > 0) return undefined;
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
        : "use `epochd restart --cold` to switch to it";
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

  #parseBootstrap({ digest, bytes }: { readonly digest: string; readonly bytes: Uint8Array }, path: string): Bootstrap {
    const configYaml = findFlagValue(this.options.flags().userArgs, "--config-yaml");
    const of = `${digest} ${configYaml}`;
    // Parse only when the content has changed: YAML parsing blocks the event loop for about 1 ms per kilobyte.
    if (this.#parsed?.of !== of) {
      this.#parsed = { of, bootstrap: parseBootstrap(new TextDecoder().decode(bytes), path, configYaml) };
    }
    return this.#parsed.bootstrap;
  }

  /** Returns the sockets of a bootstrap. Envoy runs only if epochd's own parser is not enough. */
  async #findSockets(
    parsed: Bootstrap,
    checked: CheckedFiles,
    planKey: string,
    filesFingerprint: string,
    signal: AbortSignal,
  ): Promise<KnownSockets | Refusal> {
    if (this.#printed?.of === planKey) return this.#printed.sockets;
    const { checks } = this.options;
    const flags = this.options.flags();
    const validate = async () => (await checks.validate(checked, flags, filesFingerprint, signal)).refusal;
    if (parsed.kind === "unparsed" || parsed.admin === "unknown") {
      const invalid = await validate();
      if (invalid !== undefined) return invalid;
    } else if (!parsed.hasAdminSocketOptions) return { ...parsed, admin: parsed.admin };
    const text = await checks.printBootstrap(checked, flags, signal);
    if (typeof text === "object") return text;
    const tree = text === undefined ? undefined : parsePrintedMessage(text);
    if (text === undefined || tree === undefined) return await validate() ?? NOT_PRINTED;
    const found = findBootstrapSockets([tree]);
    if (found.admin === "unknown") return await validate() ?? UNSUPPORTED_ADMIN;
    // Envoy would set the options on its private socket too, and exit if they do not apply to a unix socket. A merge
    // cannot remove them.
    const isDerived = found.hasAdminSocketOptions ||
      !canParseConfigYaml(findFlagValue(flags.userArgs, "--config-yaml"));
    const sockets = {
      ...found,
      admin: found.admin,
      derivedText: isDerived ? removeAdminSocketOptions(text) : undefined,
    };
    this.#printed = { of: planKey, sockets };
    return sockets;
  }

  #planSockets({ admin: configured, listeners }: KnownSockets): Pick<Plan, "admin" | "sockets"> {
    const admin = configured === "none"
      ? { kind: "unix", path: this.options.addedAdminPath, mode: 0o600, options: [] } as const
      : configured;
    return {
      admin: admin.kind === "tcp" ? toConnectableAddress(admin.host, admin.port) : { kind: "unix", path: admin.path },
      sockets: { admin, listeners },
    };
  }
}

/** Whether a substitute applies to a configured file with this digest. */
function isSubstituted(configuredDigest: string | undefined, insteadOf: string | undefined): boolean {
  return insteadOf === undefined || insteadOf === configuredDigest;
}

/** Returns a string that stays equal while the same version of an xDS file has the same error. */
async function identifyResourceError(result: ResourceCheckResult): Promise<string | undefined> {
  if (result.kind !== "refused" || result.path === undefined) return undefined;
  return `${await fingerprintFileStats([result.path])}\n${result.refusal.detail}`;
}

/** Adds the file to Envoy's refusal of a bootstrap, and the position of epochd's syntax error if Envoy gives none. */
function addSyntaxErrorPosition(reason: Refusal, path: string, problem: string): Refusal {
  if (reason.name !== "bootstrap_invalid") return reason;
  const hasPosition = (text: string) => /\b(?:line|near|position) \d/.test(text);
  const own = !hasPosition(reason.detail) && hasPosition(problem) ? `; epochd's own parser reports: ${problem}` : "";
  const hasKnownExtension = /\.(ya?ml|json|pb|pb_text)$/i.test(path);
  const hint = hasKnownExtension
    ? ""
    : "; Envoy reads a file as JSON unless its name ends in .yaml, .yml, .pb or .pb_text";
  return refusal(reason.name, `read ${path}: ${reason.detail}${own}${hint}`);
}

function toRefusedOutcome(reason: Refusal): PreflightOutcome {
  return { kind: "refused", refusal: reason };
}
