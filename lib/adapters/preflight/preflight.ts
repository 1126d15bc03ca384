import { type Plan, snapshotName } from "../../core/model/epoch.ts";
import { type Refusal, refusal } from "../../core/model/refusal.ts";
import type { Preflight, PreflightOutcome } from "../../runtime/service/ports.ts";
import { checkResourceFiles, type ResourceCheckResult } from "./resource_check.ts";
import {
  type Bootstrap,
  type BootstrapSummary,
  canParseConfigYaml,
  hasListeners,
  parseBootstrap,
  summarizeBootstrap,
} from "./bootstrap.ts";
import { removeAdminSocketOptions } from "../bootstrap/merged_bootstrap.ts";
import { parsePrintedMessage } from "../bootstrap/text_proto.ts";
import { fingerprintFileStats, sha256 } from "../../base/content.ts";
import { type EpochFlags, serializeEnvoyFlags } from "../bootstrap/argv.ts";
import { findFlagValue } from "../../config/rules/envoy_args.ts";
import type { CheckedFiles, EnvoyChecks } from "./checks.ts";
import { checkBinaryHeader } from "../processes/child_process.ts";
import type { ReferencedFile } from "../bootstrap/referenced_files.ts";
import type { StaticAddress } from "../bootstrap/static_addresses.ts";
import type { BootstrapContent, Snapshots } from "../bootstrap/snapshots.ts";
import { toConnectableAddress } from "../bootstrap/admin_address.ts";
import type { PreflightRequest } from "../../core/model/effect.ts";
import { BinaryFinder } from "../rollback/binary_finder.ts";
import { type Inputs, NO_CONTENT } from "../../core/model/inputs.ts";
import type { ServiceConfig } from "../../settings/service_config.ts";
import { shortDigest } from "../../observe/format.ts";

type Paths = Pick<ServiceConfig, "envoyConfig" | "envoyPath">;

/** The inputs and dependencies of `EnvoyPreflight`. */
export interface EnvoyPreflightOptions {
  /** The current paths of the files. `envoyPath` must contain a slash, because PATH is not searched. */
  readonly getPaths: () => Paths;
  readonly getFlags: (plan: Inputs) => EpochFlags;
  /** The socket path for the admin that epochd adds to a bootstrap without one (`getAddedAdminPath`). */
  readonly addedAdminPath: string;
  /** Called when a bootstrap passes that epochd cannot parse, so that only Envoy has checked it. */
  readonly onUnparsed?: (bootstrapDigest: string, problem: string) => void;
  /**
   * Called with the files that a plan names, before Envoy reads them. Resolves to the problem of a half-written one.
   */
  readonly watchFiles?: (plan: Inputs, files: readonly ReferencedFile[]) => Promise<string | undefined> | undefined;
  /** Called with what is known about a bootstrap that has passed, for the warnings about it. */
  readonly onPassed?: (plan: Plan, bootstrap: BootstrapSummary) => void;
  readonly finder: BinaryFinder;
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
  /** Returns a refusal if the serving epoch's listen sockets cannot be passed on to the listeners of this bootstrap. */
  readonly checkInheritable?: (bootstrap: BootstrapSummary) => Promise<Refusal | undefined>;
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
interface KnownSockets extends BootstrapSummary {
  readonly admin: Exclude<BootstrapSummary["admin"], "unknown">;
  /** The content of `Plan.derivedBootstrapPath`. */
  readonly derivedText?: string;
}

/** The content that a preflight checks. */
interface Candidate {
  readonly request: PreflightRequest;
  readonly signal: AbortSignal;
  readonly bootstrap: BootstrapContent;
  readonly parsed: Bootstrap;
  readonly binary: Pick<Plan, "binary" | "binaryPath">;
  readonly flags: EpochFlags;
  /** Why content was taken from its file instead of by its digest. */
  readonly unavailable?: string;
}

/** A candidate whose plan is known. */
interface Planned extends Candidate {
  readonly plan: Plan;
  readonly sockets: KnownSockets;
  /** A fingerprint of the referenced files. It never repeats for an unparsed bootstrap, which may refer to any file. */
  readonly files: string;
}

type Passed = Omit<Extract<PreflightOutcome, { kind: "passed" }>, "kind" | "plan" | "cached">;

const CANCELLED = refusal("stopping", "preflight was cancelled");

const BOOTSTRAP_REFUSALS = {
  missing: "bootstrap_missing",
  unreadable: "bootstrap_unreadable",
  empty: "bootstrap_invalid",
} as const;
const NOT_PRINTED = refusal(
  "bootstrap_invalid",
  "Envoy accepts the bootstrap, but epochd cannot get its admin address from Envoy; write it and any --config-yaml " +
    "in standard YAML or JSON, without admin.socket_options",
);
const NO_LISTENERS = refusal(
  "no_listeners",
  "the bootstrap has neither static listeners nor LDS, so it may be truncated; to close all listeners, use " +
    "`epochd restart --force`",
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
  /** Caches the most recently parsed bootstrap. */
  #parsed: { readonly of: string; readonly bootstrap: Bootstrap } | undefined;
  /** Caches the bootstrap that Envoy has most recently printed. */
  #printed: { readonly of: string; readonly sockets: KnownSockets } | undefined;
  /** Identifies the error in an xDS file with which the first epoch started, if there was one. */
  #initialResourceError: string | undefined;

  constructor(private readonly options: EnvoyPreflightOptions) {}

  async run(request: PreflightRequest, signal: AbortSignal): Promise<PreflightOutcome> {
    const refuse = (refusal: Refusal) => ({ kind: "refused", refusal: signal.aborted ? CANCELLED : refusal }) as const;
    const candidate = await this.#findContent(request, signal);
    if ("name" in candidate) return refuse(candidate);
    // Nothing may be written before this: the state directory may belong to another supervisor that uses the base id.
    const obstacle = checkBinaryHeader(candidate.binary.binaryPath) ?? await this.#checkBaseId(candidate);
    if (obstacle !== undefined) return refuse(obstacle);
    const planned = await this.#buildPlan(candidate);
    if ("name" in planned) return refuse(planned);
    const unfinished = await this.options.watchFiles?.(planned.plan, planned.sockets.namedFiles);
    if (unfinished !== undefined && !request.force) return refuse(refusal("bootstrap_unreadable", unfinished));
    const result = await this.#checkPredecessor(planned) ?? await this.#checkPlan(planned);
    if ("name" in result) return refuse(result);
    if (await this.#removesAllListeners(planned)) {
      // A start has not validated the bootstrap, and Envoy's reason is more useful if the cause is a typo.
      const validated = await this.#validate(planned);
      return refuse("name" in validated ? validated : NO_LISTENERS);
    }
    if (signal.aborted) return refuse(CANCELLED);
    const { plan, unavailable } = planned;
    this.options.onPassed?.(plan, planned.sockets);
    return { kind: "passed", plan, cached: result.known !== undefined, ...result, unavailable };
  }

  /** Returns a refusal if a path is about to change to an unusable file. A plan has no digest for such a file. */
  async checkNewPaths({ envoyConfig, envoyPath }: Paths): Promise<Refusal | undefined> {
    const current = this.options.getPaths();
    const files = [
      envoyConfig === current.envoyConfig ? undefined : await this.#readBootstrap(envoyConfig),
      envoyPath === current.envoyPath ? undefined : await this.#inspectBinary(envoyPath),
    ];
    return files.find((file) => file !== undefined && "name" in file);
  }

  async fingerprintReferencedFiles(plan: Inputs): Promise<string | undefined> {
    const bootstrap = this.options.snapshots.get(plan.bootstrap);
    const parsed = bootstrap && this.#parseBootstrap(bootstrap, this.options.getFlags(plan));
    return parsed && await fingerprintNamedFiles(parsed);
  }

  /** Finds the bootstrap and the binary by their digests. Content that is gone is replaced by its file, if allowed. */
  async #findContent(request: PreflightRequest, signal: AbortSignal): Promise<Candidate | Refusal> {
    const { snapshots, finder, getFlags, getPaths } = this.options;
    const { plan, isExact } = request;
    const stored = await snapshots.find(plan.bootstrap) ??
      refusal(
        "bootstrap_missing",
        `the snapshot of the bootstrap ${shortDigest(plan.bootstrap)} is missing or damaged`,
      );
    const bootstrap = "name" in stored && (!isExact || plan.bootstrap === NO_CONTENT)
      ? await this.#readBootstrap(getPaths().envoyConfig)
      : stored;
    if ("name" in bootstrap) return bootstrap;
    // What has appeared since has been neither accepted nor approved.
    if (plan.bootstrap === NO_CONTENT) {
      return refusal("bootstrap_missing", `${bootstrap.path} could not be read at the time of the request`);
    }
    const path = await finder.find(plan.binary);
    const binary = typeof path === "string"
      ? { binary: plan.binary, binaryPath: path }
      : !isExact || plan.binary === NO_CONTENT
      ? await this.#inspectBinary(getPaths().envoyPath)
      : path;
    if ("name" in binary) return binary;
    const problems = [stored, path].flatMap((one) => typeof one === "object" && "name" in one ? one.detail : []);
    const flags = getFlags(plan);
    const parsed = this.#parseBootstrap(bootstrap, flags);
    return { request, signal, bootstrap, parsed, binary, flags, unavailable: problems.join("; ") || undefined };
  }

  async #readBootstrap(path: string): Promise<BootstrapContent | Refusal> {
    const file = await this.options.snapshots.readFile(path);
    return file.kind === "unusable" ? refusal(BOOTSTRAP_REFUSALS[file.why], file.problem) : { ...file, path };
  }

  async #inspectBinary(binaryPath: string): Promise<Candidate["binary"] | Refusal> {
    const file = await this.options.finder.inspect(binaryPath);
    if (file.kind === "usable") return { binary: file.digest, binaryPath };
    return refusal(file.why === "missing" ? "binary_missing" : "binary_not_executable", file.problem);
  }

  async #checkBaseId({ request, binary, signal }: Candidate): Promise<Refusal | undefined> {
    if (request.depth !== "first") return undefined;
    return await this.options.checkFirstStart?.(async () => {
      const printed = await this.options.checks.readHotRestartVersion(binary, signal);
      return printed.kind === "printed" ? printed.version : undefined;
    });
  }

  /** Takes the snapshot, and finds the sockets. */
  async #buildPlan(candidate: Candidate): Promise<Planned | Refusal> {
    const { snapshots, onUnparsed } = this.options;
    const { request, bootstrap, parsed, binary, flags } = candidate;
    const snapshot = await snapshots.save(bootstrap);
    if (snapshot.kind === "failed") return refusal("snapshot_failed", snapshot.problem);
    const referencedFiles = await fingerprintNamedFiles(parsed);
    const files = referencedFiles ?? crypto.randomUUID();
    const checked = { ...binary, bootstrap: bootstrap.digest, bootstrapPath: snapshot.path };
    const sockets = await this.#findSockets(candidate, checked, files);
    if ("name" in sockets) {
      return parsed.kind === "parsed" ? sockets : addSyntaxErrorPosition(sockets, bootstrap.path, parsed.problem);
    }
    if (parsed.kind === "unparsed") onUnparsed?.(bootstrap.digest, parsed.problem);
    const derived = sockets.derivedText && await snapshots.saveDerived(bootstrap.digest, sockets.derivedText) ||
      undefined;
    if (derived?.kind === "failed") return refusal("snapshot_failed", derived.problem);
    const plan: Plan = {
      ...checked,
      ...this.#describeSockets(sockets),
      flags: request.plan.flags,
      drainTimeMs: flags.drainTimeMs,
      parentShutdownTimeMs: flags.parentShutdownTimeMs,
      derivedBootstrapPath: derived?.path,
      referencedFiles,
      proof: await this.#computeProof(candidate),
    };
    return { ...candidate, plan, sockets, files };
  }

  /** Checks that the running Envoy, if there is one to succeed, can hand over to this plan. */
  async #checkPredecessor({ request: { joining, hotRestartVersion }, sockets }: Planned): Promise<Refusal | undefined> {
    const { checkHandoff, checkInheritable, checkJoin } = this.options;
    if (!joining && hotRestartVersion === undefined) return undefined;
    return await checkHandoff?.() ??
      (hotRestartVersion === undefined ? undefined : await checkInheritable?.(sockets)) ??
      (joining ? await checkJoin?.() : undefined);
  }

  /** Whether an unforced plan without listeners replaces one with some, as after a generator died halfway. */
  async #removesAllListeners(planned: Planned): Promise<boolean> {
    const { request: { replaces, force }, plan, sockets } = planned;
    if (force || replaces === undefined || hasListeners(sockets)) return false;
    const { snapshots, getFlags, checks } = this.options;
    const content = await snapshots.find(replaces.bootstrap);
    if (content === undefined) return false;
    const flags = replaces.flags === NO_CONTENT ? planned.flags : getFlags(replaces);
    const before = this.#parseBootstrap(content, flags);
    if (before.kind === "parsed") return hasListeners(before);
    const snapshot = await snapshots.save(content);
    const text = snapshot.kind === "taken" &&
      await checks.printBootstrap({ ...plan, bootstrapPath: snapshot.path }, flags, planned.signal);
    const tree = typeof text === "string" ? parsePrintedMessage(text) : undefined;
    return tree === undefined || hasListeners(summarizeBootstrap([tree]));
  }

  /** Validates the bootstrap, then its xDS files, then its addresses, as far as the request's depth asks for that. */
  async #checkPlan(planned: Planned): Promise<Passed | Refusal> {
    const { request, plan, sockets } = planned;
    if (request.joining && plan.proof !== undefined && plan.proof === request.proven) {
      return { known: "runs_elsewhere" };
    }
    if (request.depth === "first") {
      this.#initialResourceError = await identifyResourceError(await this.#checkResources(planned));
    }
    if (request.depth !== "full") return {};
    const isProven = request.provenWith === planned.files && planned.unavailable === undefined;
    const validated = isProven ? { known: "live_before" } as const : await this.#validate(planned);
    if ("name" in validated) return validated;
    const resources = request.force ? undefined : await this.#excuseInitialError(await this.#checkResources(planned));
    if (resources?.kind === "refused") return resources.refusal;
    return await this.options.checkBindable?.(sockets.addresses, plan.binaryPath) ??
      { ...validated, filesUnchecked: resources?.kind === "unknown" ? resources.why : undefined };
  }

  #checkResources({ plan, flags, bootstrap, signal }: Planned): Promise<ResourceCheckResult> {
    return checkResourceFiles(this.options.checks, plan, flags, bootstrap.bytes, signal);
  }

  /** No epoch has loaded a resource that was invalid from the start, so a successor loses nothing by rejecting it. */
  async #excuseInitialError(result: ResourceCheckResult): Promise<ResourceCheckResult> {
    if (result.kind !== "refused" || this.#initialResourceError === undefined) return result;
    if (await identifyResourceError(result) !== this.#initialResourceError) return result;
    return { kind: "unknown", why: `invalid since the first epoch started: ${result.refusal.detail}` };
  }

  /**
   * Computes a hash of bootstrap, binary and flags, which lets a pod skip validation if its peer already runs the same.
   * Returns undefined if the bootstrap refers to other files, because those can differ between pods.
   */
  async #computeProof({ parsed, bootstrap, binary, flags }: Candidate): Promise<string | undefined> {
    if (parsed.kind !== "parsed" || parsed.namedFiles.length > 0) return undefined;
    const fingerprint = await this.options.fingerprint?.(binary.binaryPath);
    return fingerprint && sha256([bootstrap.digest, fingerprint, serializeEnvoyFlags(flags)].join("\n"));
  }

  /** Compares the hot restart versions, and runs `envoy --mode validate`. */
  async #validate({ request, plan, flags, files, signal }: Planned): Promise<Passed | Refusal> {
    const { checks } = this.options;
    const validate = () => checks.validate(plan, flags, files, signal);
    // When taking over from another pod, run both checks in parallel: a rollout is waiting, and the new pod's CPUs are
    // idle.
    const [printed, validated] = await Promise.all([
      checks.readHotRestartVersion(plan, signal),
      request.joining ? validate() : undefined,
    ]);
    if (printed.kind === "refused") return printed.refusal;
    const wanted = request.hotRestartVersion;
    if (wanted && printed.version !== wanted) {
      const versions =
        `${plan.binaryPath} prints hot restart version ${printed.version}, the serving epoch has ${wanted}`;
      const advice = request.joining
        ? "the new Envoy can start only after the running one has exited"
        : "use `epochd restart --cold` to switch to it";
      return refusal(
        "hot_restart_version_differs",
        `${versions}: a hot restart between them is not possible; ${advice}`,
      );
    }
    const { refusal: invalid, cached } = validated ?? await validate();
    return invalid ?? { known: cached ? "checked_before" : undefined };
  }

  #parseBootstrap({ digest, bytes, path }: BootstrapContent, { userArgs }: EpochFlags): Bootstrap {
    const configYaml = findFlagValue(userArgs, "--config-yaml");
    const of = `${snapshotName(digest, path)} ${configYaml}`;
    // Parse only when the content has changed: YAML parsing blocks the event loop for about 1 ms per kilobyte.
    if (this.#parsed?.of !== of) {
      this.#parsed = { of, bootstrap: parseBootstrap(new TextDecoder().decode(bytes), path, configYaml) };
    }
    return this.#parsed.bootstrap;
  }

  /** Returns the sockets of a bootstrap. Envoy runs only if epochd's own parser is not enough. */
  async #findSockets(
    { parsed, flags, signal }: Candidate,
    checked: CheckedFiles,
    files: string,
  ): Promise<KnownSockets | Refusal> {
    const of = [checked.bootstrapPath, checked.binary, serializeEnvoyFlags(flags)].join("\n");
    if (this.#printed?.of === of) return this.#printed.sockets;
    const { checks } = this.options;
    const validate = async () => (await checks.validate(checked, flags, files, signal)).refusal;
    if (parsed.kind === "unparsed" || parsed.admin === "unknown") {
      const invalid = await validate();
      if (invalid !== undefined) return invalid;
    } else if (!parsed.hasAdminSocketOptions) return { ...parsed, admin: parsed.admin };
    const text = await checks.printBootstrap(checked, flags, signal);
    if (typeof text === "object") return text;
    const tree = text === undefined ? undefined : parsePrintedMessage(text);
    if (text === undefined || tree === undefined) return await validate() ?? NOT_PRINTED;
    const found = summarizeBootstrap([tree]);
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
    this.#printed = { of, sockets };
    return sockets;
  }

  #describeSockets({ admin: configured, listeners, ...content }: KnownSockets): Pick<Plan, "admin"> & Partial<Plan> {
    const admin = configured === "none"
      ? { kind: "unix", path: this.options.addedAdminPath, mode: 0o600, options: [] } as const
      : configured;
    return {
      admin: admin.kind === "tcp" ? toConnectableAddress(admin.host, admin.port) : { kind: "unix", path: admin.path },
      sockets: { admin, listeners },
      hasDynamicListeners: content.hasDynamicListeners || undefined,
      buffersTelemetry: content.hasDynamicListeners || content.hasTelemetry || undefined,
      canStopAccepting: content.canStopAccepting || undefined,
      adminLayer: content.adminLayer,
    };
  }
}

async function fingerprintNamedFiles(parsed: Bootstrap): Promise<string | undefined> {
  return parsed.kind === "parsed" ? await fingerprintFileStats(parsed.namedFiles.map(({ path }) => path)) : undefined;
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
