/**
 * Builds a gateway's controller from its published Go module and wraps it in a container image.
 *
 * @module
 */
import { clusterDir } from "../cluster/support/binaries.ts";
import { IMAGE_USER } from "../../tools/release/image.ts";
import { runGo, runGoBuildOrSkipReason } from "../support/system/go.ts";
import type { ImageSpec } from "../support/image.ts";

export class GatewayController {
  /** `command` is the path of the main package within the module. Its last element is the executable's name. */
  constructor(readonly module: string, readonly version: string, readonly command: string) {}

  get name(): string {
    return this.command.slice(this.command.lastIndexOf("/") + 1);
  }

  /** Builds the program if necessary, and returns why that failed, or undefined. A cold build takes ten CPU minutes. */
  async buildOrSkipReason(): Promise<string | undefined> {
    const flags = ["-gcflags=all=-dwarf=false", "-ldflags=-s -w"];
    const target = `${this.module}/${this.command}@${this.version}`;
    return await runGoBuildOrSkipReason(() =>
      runGo(["install", ...flags, target], { env: { GOBIN: `${clusterDir}/bin` } })
    );
  }

  /** Returns the read-only directory with the module's source files. */
  async getSourceDir(): Promise<string> {
    return JSON.parse(await runGo(["mod", "download", "-json", `${this.module}@${this.version}`])).Dir;
  }

  buildImageSpec(name: string): ImageSpec {
    const path = `/bin/${this.name}`;
    return {
      name,
      files: [{ path, from: `${clusterDir}/bin/${this.name}`, mode: 0o755 }],
      directories: { "/tmp": 0o1777 },
      entrypoint: [path],
      user: IMAGE_USER,
    };
  }
}
