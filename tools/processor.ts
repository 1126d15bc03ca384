/**
 * The CPU architectures that epochd is built for, and their names in different tools.
 *
 * @module
 */

/** A CPU architecture, named as in Deno, the kernel and rpm. */
export type Processor = typeof Deno.build.arch;

interface Names {
  /** The architecture's name in container images, Go and Debian. */
  readonly image: "amd64" | "arm64";
  /** The GNU triplet, used as Debian's library directory and as the prefix of a compiler target. */
  readonly triplet: string;
}

export const PROCESSORS: Readonly<Record<Processor, Names>> = {
  x86_64: { image: "amd64", triplet: "x86_64-linux-gnu" },
  aarch64: { image: "arm64", triplet: "aarch64-linux-gnu" },
};

export const OWN_PROCESSOR: Processor = Deno.build.arch;

/** Parses an architecture name such as `x86_64` or `amd64`. Returns undefined for an unknown name. */
export function parseCpuArchitecture(name: string): Processor | undefined {
  const all = Object.keys(PROCESSORS) as Processor[];
  return all.find((processor) => processor === name || PROCESSORS[processor].image === name);
}
