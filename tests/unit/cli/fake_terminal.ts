import type { Terminal } from "../../../lib/cli/output/terminal.ts";

/** A terminal that captures stdout and stderr in strings. */
export class FakeTerminal implements Terminal {
  stdout = "";
  stderr = "";

  constructor(readonly interactive = false, readonly colour = false) {}

  out(text: string): void {
    this.stdout += text;
  }

  err(text: string): void {
    this.stderr += text;
  }
}
