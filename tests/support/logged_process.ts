/**
 * A child process whose stderr is parsed as log lines and whose stdout is captured.
 *
 * @module
 */
import { type LogEvent, LogLines } from "./log_lines.ts";
import { pause } from "./until.ts";

export interface LoggedProcessOptions {
  /** Name of the process in error messages. */
  readonly name: string;
  readonly environment?: Readonly<Record<string, string>>;
  /** Runs the process in its own session, so that Ctrl-C in the terminal does not reach it. */
  readonly detached?: boolean;
}

/** Event loop turns to wait for remaining output after exit. Each turn reads the pipe, however busy the machine is. */
const TURNS_FOR_LAST_LINES = 20;

export class LoggedProcess {
  readonly log = new LogLines();
  /** Resolves once the process has exited and the output that it wrote has been read. */
  readonly exit: Promise<Deno.CommandStatus>;
  /** Resolves when stdout and stderr close. This can be after `exit`, because Envoys inherit the process's stderr. */
  readonly outputClosed: Promise<void>;
  exitStatus: Deno.CommandStatus | undefined;
  #stdout = "";
  readonly #child: Deno.ChildProcess;

  constructor(command: readonly string[], { name, environment, detached = false }: LoggedProcessOptions) {
    const child = this.#child = new Deno.Command(command[0]!, {
      args: command.slice(1),
      env: { ...environment },
      detached,
      stdin: "null",
      stdout: "piped",
      stderr: "piped",
    }).spawn();
    const keep = async () => {
      for await (const text of child.stdout.pipeThrough(new TextDecoderStream())) this.#stdout += text;
    };
    this.outputClosed = Promise.all([this.log.collect(child.stderr), keep()]).then(() => {});
    let isRead = false;
    this.outputClosed.then(() => isRead = true, () => isRead = true);
    this.exit = child.status.then(async (status) => {
      this.exitStatus = status;
      // Do not wait for EOF, because an Envoy that is still running may hold the pipe open.
      for (let turn = 0; turn < TURNS_FOR_LAST_LINES && !isRead; turn++) await pause(1);
      this.log.markProcessExited(`${name} exited with ${JSON.stringify(status)}`);
      return status;
    });
  }

  get startedPid(): number {
    return this.#child.pid;
  }

  get stdout(): string {
    return this.#stdout;
  }

  signal(signal: Deno.Signal): void {
    try {
      if (this.exitStatus === undefined) this.#child.kill(signal);
    } catch (error) {
      // Deno throws a TypeError if the process has exited but its status has not been delivered yet.
      if (!(error instanceof TypeError)) throw error;
    }
  }

  waitForEvent(
    name: string,
    where?: (event: LogEvent) => boolean,
    timeoutMs?: number,
    since = 0,
  ): Promise<LogEvent> {
    return this.log.waitFor(name, { since, timeoutMs, where });
  }

  eventsNamed(...names: string[]): LogEvent[] {
    return this.log.events.filter(({ event }) => names.includes(event));
  }
}
