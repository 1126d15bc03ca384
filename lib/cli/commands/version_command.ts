import type { Command } from "commander";
import { describeRuntime, readBuild } from "../../base/build.ts";
import { version } from "../../base/version.ts";
import { exitCode } from "../exit_code.ts";
import type { Terminal } from "../output/terminal.ts";

/** Defines `epochd version`, which prints the build information of this binary without contacting a supervisor. */
export function defineVersionCommand(command: Command, terminal: Terminal, setExitCode: (code: number) => void): void {
  command.option("--json", "print the result as JSON").action(({ json }: { json?: true }) => {
    const build = readBuild();
    const info = {
      version,
      commit: build?.commit ?? "source",
      deno: Deno.version.deno,
      runtime: build === undefined ? "source" : describeRuntime(build),
      bundler: build?.bundler ?? Deno.version.deno,
      relay: build?.relaySha256 ?? "source",
      processor: Deno.build.arch,
    };
    const lines = Object.entries(info).map(([name, value]) =>
      `${name === "version" ? "epochd" : `${name}:`} ${value}\n`
    );
    terminal.out(json ? `${JSON.stringify(info)}\n` : lines.join(""));
    setExitCode(exitCode.ok);
  });
}
