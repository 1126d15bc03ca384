import type { SupervisorFact } from "../../observe/log/supervisor_fact.ts";
import { livingHolder, moveLink } from "./socket_path.ts";
import { parseSocketPid, type SocketLocation } from "../../config/api_socket.ts";
import { reason } from "../../base/errors.ts";

const LOOK_MS = 1_000;

export interface SocketLinkOptions {
  readonly place: SocketLocation;
  /** The socket that this supervisor listens on. */
  readonly socket: string;
  readonly tell: (fact: SupervisorFact) => void;
  /** Once this resolves, this supervisor has taken over and may take the link from a running supervisor, one time. */
  readonly turn?: Promise<void>;
  readonly lookMs?: number;
}

/**
 * Keeps the API's well-known symlink pointing at this supervisor's socket. Polls the link and claims it whenever no
 * other running supervisor holds it.
 */
export class SocketLink {
  readonly #options: SocketLinkOptions;
  /** The link holder or error that was logged last, to avoid repeating it. */
  #told: string | undefined;
  #isItsTurn = false;
  #isClosed = false;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(options: SocketLinkOptions) {
    this.#options = options;
  }

  /**
   * Checks the link, then keeps polling until closed. Resolves to an error message if the link cannot be read or
   * created.
   */
  async begin(): Promise<string | undefined> {
    const problem = await this.#look();
    if (problem !== undefined) return problem;
    this.#plan();
    void this.#options.turn?.then(() => {
      this.#isItsTurn = true;
      this.#plan(0);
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

  #plan(waitMs = this.#options.lookMs ?? LOOK_MS): void {
    clearTimeout(this.#timer);
    if (this.#isClosed) return;
    this.#timer = setTimeout(async () => {
      const problem = await this.#look();
      if (problem !== undefined && problem !== this.#told) {
        this.#told = problem;
        this.#options.tell({ kind: "api_failed", path: this.#options.place.link, problem });
      }
      this.#plan();
    }, waitMs);
  }

  /** Reads the link and claims it if allowed. Resolves to an error message on failure. */
  async #look(): Promise<string | undefined> {
    const { place, socket, tell } = this.#options;
    let holder: string | undefined;
    try {
      holder = await livingHolder(place, socket);
    } catch (error) {
      return `cannot read ${place.link}: ${reason(error)}`;
    }
    if (this.#isClosed) return undefined;
    if (holder === undefined || (this.#isItsTurn && holder !== socket)) {
      const problem = moveLink(place, socket);
      if (problem !== undefined) return problem;
      holder = socket;
    }
    // Take the link by force only once. A supervisor that takes it after this is newer and keeps it.
    this.#isItsTurn = false;
    if (holder === this.#told) return undefined;
    this.#told = holder;
    if (holder === socket) tell({ kind: "api_listening", path: place.link });
    else tell({ kind: "api_link_held", path: place.link, holder, pid: parseSocketPid(place, holder), socket });
    return undefined;
  }
}
