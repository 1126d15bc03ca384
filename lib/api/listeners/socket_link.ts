// Owns: whether the API's link leads to this supervisor, from its start to its end. Must not: take it from a living one
// that was not left to it.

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
  /** Once it resolves, the link may be taken from a living holder, one time: the other supervisor's turn is over. */
  readonly turn?: Promise<void>;
  readonly lookMs?: number;
}

export class SocketLink {
  readonly #options: SocketLinkOptions;
  /** The holder or the problem that was told last. */
  #told: string | undefined;
  #isItsTurn = false;
  #isClosed = false;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(options: SocketLinkOptions) {
    this.#options = options;
  }

  /** Resolves to the problem where there can't be a link at all; else looks on until it is closed. */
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

  /** The link stays: by now it may be another supervisor's, and looking first would leave a gap. */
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

  /** Reads the link once; where it leads here, no other supervisor is asked. */
  async #look(): Promise<string | undefined> {
    const { place, socket, tell } = this.#options;
    let holder: string | undefined;
    try {
      holder = await livingHolder(place, socket);
    } catch (error) {
      return `${place.link} can't be read: ${reason(error)}`;
    }
    if (this.#isClosed) return undefined;
    if (holder === undefined || (this.#isItsTurn && holder !== socket)) {
      const problem = moveLink(place, socket);
      if (problem !== undefined) return problem;
      holder = socket;
    }
    // A supervisor that takes it after this one's turn began is a later one, and keeps it.
    this.#isItsTurn = false;
    if (holder === this.#told) return undefined;
    this.#told = holder;
    if (holder === socket) tell({ kind: "api_listening", path: place.link });
    else tell({ kind: "api_link_held", path: place.link, holder, pid: parseSocketPid(place, holder), socket });
    return undefined;
  }
}
