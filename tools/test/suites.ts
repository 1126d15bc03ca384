/**
 * The test suites: which command runs each folder of tests/, and what it needs from the machine.
 *
 * @module
 */
import { existsSync, globSync } from "node:fs";
import { relative } from "node:path";
import { SMOKE_TESTS } from "../../tests/smoke.ts";
import { CLUSTER_PACKAGES, type Requirements } from "./requirements.ts";

/** The target that runs format, lint, types and the other static checks. It has no test files. */
export const CHECK = "check";

export interface Suite {
  /** The name of its folder in tests/, unless it has `repeats`. */
  readonly name: string;
  /**
   * `default` is `make test` and `system` is `make test-system`. A `manual` suite runs only when it is named. `make
   * test` also runs a {@link Subset} of some system suites.
   */
  readonly group: "default" | "system" | "manual";
  /**
   * The code under test runs in the test's own process, so a failed file is never rerun. The runner finishes these
   * suites before it starts any test with an Envoy, which they would starve of CPU.
   */
  readonly isInProcess?: true;
  readonly needs?: Requirements;
  /**
   * Makes this a second run of other suites' files (globs below tests/), with these environment variables. Only its
   * name or its group selects it.
   */
  readonly repeats?: { readonly globs: readonly string[]; readonly environment: Readonly<Record<string, string>> };
}

/** The part of a system suite's file that `make test` runs. */
export type Subset =
  | { readonly kind: "smoke_tests"; readonly nameParts: readonly string[] }
  | { readonly kind: "first_property_cases" };

export interface TestFile {
  /** Relative to the project's root. */
  readonly path: string;
  readonly suite: Suite;
  /** Undefined if the whole file runs. */
  readonly subset?: Subset;
}

const CLUSTER: Requirements = { root: true, kubernetes: true, packages: CLUSTER_PACKAGES };

/**
 * The suites in start order. Those with slow files come early, so that no slow file is left running alone at the end.
 */
export const SUITES: readonly Suite[] = [
  { name: "property", group: "system", isInProcess: true },
  { name: "unit", group: "default", isInProcess: true },
  { name: "transcripts", group: "default", isInProcess: true },
  { name: "cluster", group: "system", needs: { ...CLUSTER, go: true } },
  { name: "operator", group: "system", needs: { go: true, kubernetes: true, packages: ["openssl"] } },
  { name: "chart", group: "system", needs: { kubernetes: true, packages: ["openssl", "prometheus"] } },
  {
    name: "image",
    group: "system",
    needs: { root: true, packages: ["busybox-static", "docker-compose", "docker.io"] },
  },
  { name: "ansible", group: "system", needs: { packages: ["ansible-core"] } },
  { name: "systemd", group: "system", needs: { root: true, packages: ["logrotate", "systemd"] } },
  { name: "docs", group: "system", needs: { root: true, packages: ["curl", "iproute2", "systemd"] } },
  { name: "contract", group: "system" },
  { name: "differential", group: "system", needs: { packages: ["openssl"] } },
  { name: "meter", group: "system", needs: { http3: true, packages: ["wrk"] } },
  { name: "peers", group: "system", needs: { packages: ["chromium", "fish", "prometheus", "zsh"] } },
  { name: "compiled", group: "system" },
  { name: "integration", group: "system", needs: { packages: ["gcc", "iproute2", "libcap2-bin", "openssl"] } },
  { name: "attacks", group: "system", needs: { packages: ["openssl"] } },
  { name: "process", group: "system" },
  {
    // The fault tests with `reject_all` in every bootstrap. Left out are the files whose faults do not involve Envoy or
    // its statistics, and those that test a protection that needs statistics.
    name: "faults_no_stats",
    group: "manual",
    repeats: {
      environment: { EPOCHD_TEST_STATS: "off" },
      globs: [
        "compiled/upgrade_killed_test.ts",
        "integration/epochd_killed_test.ts",
        "integration/faults/!(kept_sockets|successor_check|xds_rejections)_test.ts",
        "integration/pods/{draining,hang,kill,start,stop}_test.ts",
        "integration/push/faults_test.ts",
        "integration/triggers/{draining,stopping,supervisor_killed}_test.ts",
      ],
    },
    needs: { root: true, packages: ["gcc", "openssl"] },
  },
  { name: "arm64", group: "manual", needs: { root: true, packages: ["qemu-user-static"] } },
  { name: "control_plane", group: "manual", needs: { go: true } },
  { name: "fleet", group: "manual", needs: CLUSTER },
  {
    name: "gateways",
    group: "manual",
    needs: { ...CLUSTER, go: true, packages: [...CLUSTER_PACKAGES, "dnsmasq-base"] },
  },
  { name: "packages", group: "manual", needs: { root: true, packages: ["minisign", "rpm", "skopeo", "systemd"] } },
  { name: "slots", group: "manual", needs: CLUSTER },
];

/** Files that overload the machine on purpose. Any test that ran at the same time would time out. */
const EXCLUSIVE_FILES = ["tests/cluster/slow_node_test.ts"];

/** What the smoke tests need, whichever suite they are from. */
const SMOKE_NEEDS: Requirements = { packages: ["openssl"] };

/**
 * Returns the files that command-line targets select, in the order of {@link SUITES}. A target is a group, a suite, a
 * folder or a file. The current directory must be the project's root.
 *
 * @throws If a target selects no file. Also if a file belongs to no suite or a smoke test's file is missing, so that a
 * rename cannot silently drop a test.
 */
export function selectTestFiles(targets: readonly string[]): readonly TestFile[] {
  const all = listTestFiles();
  const unknown = targets.find((target) => !all.some((file) => isSelectedBy(file, target)));
  if (unknown !== undefined) throw new Error(`${unknown}: expected a group, a suite, or a path with test files`);
  return all.flatMap((file) => {
    if (targets.some((target) => isSelectedBy(file, target))) return [file];
    const subset = targets.includes("default") ? findSubset(file) : undefined;
    return subset === undefined ? [] : [{ ...file, subset }];
  });
}

/** Whether `make test` runs the file in this way. */
export function isInDefaultGroup({ suite, subset }: TestFile): boolean {
  return suite.group === "default" || subset !== undefined;
}

/** Whether no other file may run at the same time. */
export function isExclusive({ path }: TestFile): boolean {
  return EXCLUSIVE_FILES.includes(path);
}

export function findRequirements({ suite, subset }: TestFile): Requirements {
  return subset?.kind === "smoke_tests" ? SMOKE_NEEDS : suite.needs ?? {};
}

function listTestFiles(): readonly TestFile[] {
  const paths = globSync("tests/**/*_test.ts").sort();
  const files = SUITES.flatMap((suite) =>
    (suite.repeats?.globs ?? [`${suite.name}/**/*_test.ts`]).flatMap((glob) => {
      const found = globSync(`tests/${glob}`).sort();
      if (found.length === 0) throw new Error(`suite ${suite.name}: no file matches tests/${glob}`);
      return found.map((path) => ({ path, suite }));
    })
  );
  const unassigned = paths.find((path) => !files.some((file) => file.path === path));
  if (unassigned !== undefined) throw new Error(`add a suite to tools/test/suites.ts for ${unassigned}`);
  const missing = Object.keys(SMOKE_TESTS).find((path) => !paths.includes(`tests/${path}`));
  if (missing !== undefined) throw new Error(`tests/smoke.ts lists tests/${missing}, which does not exist`);
  return files;
}

function findSubset({ path, suite }: TestFile): Subset | undefined {
  if (suite.repeats !== undefined) return undefined;
  if (suite.name === "property") return { kind: "first_property_cases" };
  const nameParts = SMOKE_TESTS[relative("tests", path)];
  return nameParts && { kind: "smoke_tests", nameParts };
}

function isSelectedBy({ path, suite }: TestFile, target: string): boolean {
  if (target === suite.name || target === suite.group) return true;
  if (suite.repeats !== undefined || !existsSync(target)) return false;
  const given = relative(".", target);
  return path === given || path.startsWith(`${given}/`);
}
