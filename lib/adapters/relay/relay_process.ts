/**
 * Creates the sockets of one epochd-relay, runs it and restarts it. lib/native/relay/relay.c describes the sockets.
 *
 * @module
 */

import { join } from "node:path";
import { describeError } from "../../base/errors.ts";
import { prepareChildDirectory } from "../../base/start_directory.ts";
import { createOsError, errno, libc, SOCK_DGRAM, SOCK_SEQPACKET, SOCK_STREAM, toCString } from "../system/libc.ts";
import { bindUnixSocket, withInheritableCopies } from "../system/unix_socket_names.ts";
import { type EpochDirectory, getSocketName, getSocketSuffix } from "./epoch_directories.ts";

const MFD_CLOEXEC = 1;
/** The first restart is immediate, because Envoy's main thread may be waiting. */
const RESTART_BACKOFF_FIRST_MS = 100;
const RESTART_BACKOFF_MAX_MS = 5_000;
/**
 * Interval of SIGCONT. A relay that was stopped with SIGSTOP blocks Envoy's main thread, though not its workers. It also
 * resumes itself, but only once it has started its timer.
 */
const RESUME_INTERVAL_MS = 500;

export interface RelayOptions {
  readonly directory: EpochDirectory;
  readonly baseId: number;
  readonly program: () => string;
  /** Returns the socket that listens on the admin address, if there is one. Called at each start, like the next. */
  readonly getAdminListener?: () => number | undefined;
  /** Returns the listen sockets that Envoy may inherit. */
  readonly listKeptSockets?: () => readonly number[];
  /** Called when the relay has died or cannot be started. It is then started again. */
  readonly onFailure: (problem: string) => void;
}

/** The relay of one Envoy. This process keeps its descriptors open, so that no message is lost in a restart. */
export class RelayProcess {
  /** In the order of `enum descriptor` in relay.c. */
  readonly #fds: number[] = [];
  #child: Deno.ChildProcess | undefined;
  #restartTimer: ReturnType<typeof setTimeout> | undefined;
  #resumeTimer: ReturnType<typeof setInterval> | undefined;
  #failures = 0;
  /** Why the latest start failed. Repeats of it are not reported. */
  #startProblem: string | undefined;
  #isClosed = false;
  #isReplacing = false;

  /**
   * Binds the sockets. Envoy's messages are queued there until `start`.
   *
   * @throws {Error} If a socket cannot be bound.
   */
  constructor(private readonly options: RelayOptions) {
    const { directory: { path, number, socketPath }, baseId } = options;
    const sockets = [
      // A foreign Envoy has no parent any more when it gets a successor, so its name is not needed.
      [getSocketName(join(path, "e"), "parent", baseId, number + 2), SOCK_DGRAM],
      [getSocketName(socketPath, "child", baseId, number + 1), SOCK_DGRAM],
      [getSocketName(socketPath, "udp_child", baseId, number + 1), SOCK_DGRAM],
      [join(path, "rpc"), SOCK_STREAM],
      [join(path, "udp"), SOCK_SEQPACKET],
      [join(path, "stats"), SOCK_STREAM],
      [join(path, "signal"), SOCK_DGRAM],
    ] as const;
    try {
      for (const [name, type] of sockets) this.#fds.push(bindUnixSocket(name, type));
      const journal = libc().memfd_create(toCString("epochd-relay"), MFD_CLOEXEC);
      if (journal < 0) throw createOsError(errno());
      this.#fds.push(journal);
    } catch (error) {
      this.close();
      throw error;
    }
  }

  /**
   * The sockets to which Envoy sends. It inherits them, so that they stay bound even if both the relay and epochd are
   * killed. Envoy aborts if one of them is closed for ten seconds (1.38.3 to 1.40.0).
   */
  get envoyPeerFds(): readonly number[] {
    return this.#fds.slice(0, 3);
  }

  /**
   * Starts the relay.
   *
   * @param mode `adopted` if Envoy was started before these sockets existed.
   * @param pid Envoy's pid, or 0 if it is unknown.
   * @param onEnvoyGone Called if the relay exits because Envoy has. Without it, the relay is restarted then too.
   */
  start(mode: "spawned" | "adopted", pid: number, onEnvoyGone?: () => void): void {
    const { directory: { path, number, socketPath }, baseId, program, onFailure } = this.options;
    const startedAtMs = performance.now();
    const restart = (problem: string | undefined) => {
      if (problem !== undefined) onFailure(problem);
      if (performance.now() - startedAtMs > RESTART_BACKOFF_MAX_MS) this.#failures = 0;
      const isFirst = this.#failures++ === 0 && problem !== undefined;
      const waitMs = isFirst ? 0 : Math.min(RESTART_BACKOFF_MAX_MS, RESTART_BACKOFF_FIRST_MS * this.#failures);
      this.#restartTimer = setTimeout(() => this.start(mode, pid, onEnvoyGone), waitMs);
    };
    this.#resumeTimer ??= setInterval(() => this.#signal("SIGCONT"), RESUME_INTERVAL_MS);
    try {
      const admin = this.options.getAdminListener?.();
      const inherited = [
        ...admin === undefined ? [] : [admin],
        ...this.#fds,
        ...this.options.listKeptSockets?.() ?? [],
      ];
      const fixedArgs = [mode, pid, socketPath, getSocketSuffix(baseId, number), ...admin === undefined ? ["-"] : []];
      this.#child = withInheritableCopies(inherited, (fds) =>
        new Deno.Command(program(), {
          args: [...fixedArgs, ...fds].map(String),
          cwd: prepareChildDirectory(path),
          // If this process dies, Envoy needs the relay while it exits.
          detached: true,
          stdin: "null",
          stdout: "null",
          stderr: "null",
        }).spawn());
    } catch (error) {
      const previous = this.#startProblem;
      this.#startProblem = `cannot run ${program()}: ${describeError(error)}`;
      return restart(this.#startProblem === previous ? undefined : this.#startProblem);
    }
    this.#startProblem = undefined;
    void this.#child.status.catch(() => ({ code: 128, signal: "a signal" })).then(({ code, signal }) => {
      this.#child = undefined;
      if (this.#isClosed) return;
      if (this.#isReplacing) {
        this.#isReplacing = false;
        this.start(mode, pid, onEnvoyGone);
      } else if (code !== 0) restart(signal === null ? `exit code ${code}` : `killed by ${signal}`);
      else if (onEnvoyGone === undefined) restart(undefined);
      else onEnvoyGone();
    });
  }

  /** Replaces the relay, so that it gets the current descriptors. */
  replace(): void {
    this.#isReplacing = this.#child !== undefined;
    this.#signal("SIGKILL");
  }

  /** Kills the relay and closes its sockets. Resolves when the relay has exited. */
  async close(): Promise<void> {
    this.#isClosed = true;
    clearTimeout(this.#restartTimer);
    clearInterval(this.#resumeTimer);
    this.#signal("SIGKILL");
    for (const fd of this.#fds.splice(0)) libc().close(fd);
    await this.#child?.status.catch(() => {});
  }

  #signal(signal: Deno.Signal): void {
    try {
      this.#child?.kill(signal);
    } catch {
      // The relay has just exited.
    }
  }
}
