import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import { findLinkHolder, moveLink } from "./socket_path.ts";
import { parseSocketPid, type SocketLocation } from "../../config/api_socket.ts";
import { describeError } from "../../base/errors.ts";

const POLL_MS = 1_000;

export interface SocketLinkOptions {
  readonly location: SocketLocation;
  /** The socket that this supervisor listens on. */
  readonly socket: string;
  readonly log: (fact: SupervisorFact) => void;
  /** Once this resolves, this supervisor has taken over and may take the link from a running supervisor, one time. */
  readonly takeover?: Promise<void>;
  readonly pollMs?: number;
}

/**
 * Keeps the API's well-known symlink pointing at this supervisor's socket. Polls the link and claims it whenever no
 * other running supervisor holds it.
 */
export class SocketLink {
  readonly #options: SocketLinkOptions;
  /** The link holder or error that was logged last, to avoid repeating it. */
  #lastLogged: string | undefined;
  #canTakeOver = false;
  #isClosed = false;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(options: SocketLinkOptions) {
    this.#options = options;
  }

  /**
   * Checks the link, then keeps polling until closed. Resolves to an error message if the link cannot be read or
   * created.
   */
  async start(): Promise<string | undefined> {
    const problem = await this.#checkLink();
    if (problem !== undefined) return problem;
    this.#schedulePoll();
    void this.#options.takeover?.then(() => {
      this.#canTakeOver = true;
      this.#schedulePoll(0);
    });
    return undefined;
  }

  /**
   * Stops polling and leaves the link in place. Another supervisor may own it by now, and checking before removal would
   * race.
   */
  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
  }

  #schedulePoll(waitMs = this.#options.pollMs ?? POLL_MS): void {
    clearTimeout(this.#timer);
    if (this.#isClosed) return;
    this.#timer = setTimeout(async () => {
      const problem = await this.#checkLink();
      if (problem !== undefined && problem !== this.#lastLogged) {
        this.#lastLogged = problem;
        this.#options.log({ kind: "api_failed", path: this.#options.location.link, problem });
      }
      this.#schedulePoll();
    }, waitMs);
  }

  /** Reads the link and claims it if allowed. Resolves to an error message on failure. */
  async #checkLink(): Promise<string | undefined> {
    const { location, socket, log } = this.#options;
    let holder: string | undefined;
    try {
      holder = await findLinkHolder(location, socket);
    } catch (error) {
      return `cannot read ${location.link}: ${describeError(error)}`;
    }
    if (this.#isClosed) return undefined;
    if (holder === undefined || (this.#canTakeOver && holder !== socket)) {
      const problem = moveLink(location, socket);
      if (problem !== undefined) return problem;
      holder = socket;
    }
    // Take the link by force only once. A supervisor that takes it after this is newer and keeps it.
    this.#canTakeOver = false;
    if (holder === this.#lastLogged) return undefined;
    this.#lastLogged = holder;
    if (holder === socket) log({ kind: "api_listening", path: location.link });
    else log({ kind: "api_link_held", path: location.link, holder, pid: parseSocketPid(location, holder), socket });
    return undefined;
  }
}
