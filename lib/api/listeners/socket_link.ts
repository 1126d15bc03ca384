import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import { findLiveSymlinkTarget, repointSymlink } from "./socket_path.ts";
import { parseSocketPid, type SocketLocation } from "../../config/api_socket.ts";
import { describeError } from "../../base/errors.ts";

const POLL_MS = 1_000;

export interface ApiSocketSymlinkOptions {
  readonly location: SocketLocation;
  /** The socket that this supervisor listens on. */
  readonly socket: string;
  readonly log: (fact: SupervisorFact) => void;
  /**
   * Resolves when this supervisor has taken over from another one. It may then repoint the API socket symlink to its
   * own socket once, even though the other supervisor is still running.
   */
  readonly takeover?: Promise<void>;
  readonly pollMs?: number;
}

/**
 * Keeps the API's well-known symlink pointing at this supervisor's socket. Polls the link and claims it whenever no
 * other running supervisor holds it.
 */
export class ApiSocketSymlink {
  readonly #options: ApiSocketSymlinkOptions;
  /** The symlink target or error that was logged last, to avoid repeating it. */
  #lastLogged: string | undefined;
  #canTakeOver = false;
  #isClosed = false;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(options: ApiSocketSymlinkOptions) {
    this.#options = options;
  }

  /**
   * Points the API socket symlink at this supervisor unless another running one owns it, then keeps polling until
   * closed. Resolves to an error message if the symlink cannot be read or created.
   */
  async claimAndStartPolling(): Promise<string | undefined> {
    const problem = await this.#claimSymlinkIfAllowed();
    if (problem !== undefined) return problem;
    this.#schedulePoll();
    void this.#options.takeover?.then(() => {
      this.#canTakeOver = true;
      this.#schedulePoll(0);
    });
    return undefined;
  }

  /**
   * Stops polling and leaves the API socket symlink in place. Another supervisor may own it by now, and checking before
   * removal would race.
   */
  stopPolling(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
  }

  #schedulePoll(waitMs = this.#options.pollMs ?? POLL_MS): void {
    clearTimeout(this.#timer);
    if (this.#isClosed) return;
    this.#timer = setTimeout(async () => {
      const problem = await this.#claimSymlinkIfAllowed();
      if (problem !== undefined && problem !== this.#lastLogged) {
        this.#lastLogged = problem;
        this.#options.log({ kind: "api_failed", path: this.#options.location.link, problem });
      }
      this.#schedulePoll();
    }, waitMs);
  }

  /**
   * Points the API socket symlink at this supervisor if no running supervisor owns it, or after a takeover. Resolves to
   * an error message on failure.
   */
  async #claimSymlinkIfAllowed(): Promise<string | undefined> {
    const { location, socket, log } = this.#options;
    let holder: string | undefined;
    try {
      holder = await findLiveSymlinkTarget(location, socket);
    } catch (error) {
      return `cannot read ${location.link}: ${describeError(error)}`;
    }
    if (this.#isClosed) return undefined;
    if (holder === undefined || (this.#canTakeOver && holder !== socket)) {
      const problem = repointSymlink(location, socket);
      if (problem !== undefined) return problem;
      holder = socket;
    }
    // Take the symlink from a running supervisor only once. A supervisor that repoints it after this is newer and keeps
    // it.
    this.#canTakeOver = false;
    if (holder === this.#lastLogged) return undefined;
    this.#lastLogged = holder;
    if (holder === socket) log({ kind: "api_listening", path: location.link });
    else log({ kind: "api_link_held", path: location.link, holder, pid: parseSocketPid(location, holder), socket });
    return undefined;
  }
}
