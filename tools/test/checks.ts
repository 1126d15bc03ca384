/**
 * The static checks of `make check`: format, lint, types, import layers, JSDoc in lib/core and generated files.
 *
 * @module
 */
import { existsSync, globSync } from "node:fs";
import { projectDir } from "../toolchain.ts";

/** Runs the static checks, printing each result, and returns the names of those that failed. */
export async function runStaticChecks(print: (line: string) => void): Promise<readonly string[]> {
  const checks: Record<string, () => Promise<Result>> = {
    "format": () => runDeno(["fmt", "--check"]),
    "lint": () => runDeno(["lint", "--quiet"]),
    "types": () => runDeno(["check", "--quiet", "."]),
    "layers": () => runDeno(["run", "--allow-all", "tools/layers.ts"]),
    "documentation of the core": checkCoreExportsHaveJsDoc,
  };
  if (existsSync("tools/generate.ts")) {
    checks["generated files"] = () => runDeno(["run", "--allow-all", "tools/generate.ts", "--check"]);
  }
  const failed: string[] = [];
  for (const [name, check] of Object.entries(checks)) {
    const { isOk, text } = await check();
    if (!isOk) {
      print(text.trimEnd());
      failed.push(name);
    }
    print(`${name} ... ${isOk ? "ok" : "FAILED"}`);
  }
  return failed;
}

interface Result {
  readonly isOk: boolean;
  readonly text: string;
}

/**
 * Checks that every export in lib/core has JSDoc. Findings of `deno doc --lint` about undocumented fields are ignored.
 */
async function checkCoreExportsHaveJsDoc(): Promise<Result> {
  const files = globSync("lib/core/**/*.ts");
  if (files.length === 0) return { isOk: true, text: "" };
  const { isOk, text } = await runDeno(["doc", "--quiet", "--lint", ...files]);
  const findings = text.split(/^(?=error)/m).filter((part) => part.startsWith("error["));
  const relevant = findings
    .filter((part) => !part.startsWith("error[missing-jsdoc]") || /^ *\d+ \| export /m.test(part))
    // `Settings` is derived from the schema, which is outside the core and therefore counts as private.
    .filter((part) => !part.startsWith("error[private-type-ref]: public type 'Settings' "));
  const isBroken = !isOk && findings.length === 0;
  return { isOk: !isBroken && relevant.length === 0, text: isBroken ? text : relevant.join("\n") };
}

async function runDeno(args: readonly string[]): Promise<Result> {
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: [...args],
    env: { NO_COLOR: "1" },
    cwd: projectDir,
    stdin: "null",
  }).output();
  const decoder = new TextDecoder();
  return { isOk: success, text: decoder.decode(stdout) + decoder.decode(stderr) };
}
