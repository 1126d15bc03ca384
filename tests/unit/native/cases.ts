/**
 * The expected exit code and output of epochd-probe for each input, shared by the tests of the TypeScript and C
 * implementations.
 *
 * @module
 */

import { tempDir } from "../../support/tempdir.ts";

export interface ProbeCase {
  readonly name: string;
  readonly args: readonly string[];
  readonly exitCode: 0 | 1 | 2;
  /** The expected output line: on stdout for exit codes 0 and 1, on stderr for 2. If unset, no output is expected. */
  readonly line?: RegExp;
  /**
   * Set if the case needs a real process, run as the user `uid` or through the command `shell`, in which "$@" is the
   * probe.
   */
  readonly process?: { readonly uid?: number; readonly shell?: string };
  /** Set if only the C probe can pass: Deno exits 101 on any argument that is not UTF-8, before the program starts. */
  readonly isNativeOnly?: true;
}

export interface ProbeCases extends AsyncDisposable {
  readonly cases: readonly ProbeCase[];
  /**
   * Resets the markers' modification times. Call it before each case, because their ages are relative to the current
   * time.
   */
  refresh(): void;
}

const nobody = 65534;

export function createProbeCases(): ProbeCases {
  const dir = tempDir();
  const ages = new Map<string, number>();
  const createMarker = (name: string, ageMs: number) => {
    const path = dir.write(name, "");
    ages.set(path, ageMs);
    return path;
  };
  const markerArgs = (path: string, ...more: string[]) => ["--ready-marker", path, ...more];
  const fresh = createMarker("fresh", 0);
  const old = createMarker("old", 110_000);
  const link = dir.at("link");
  Deno.symlinkSync(fresh, link);
  const dangling = dir.at("dangling");
  Deno.symlinkSync("nowhere", dangling);
  const circle = dir.at("circle");
  Deno.symlinkSync("circle", circle);
  const pipe = dir.at("pipe");
  new Deno.Command("mkfifo", { args: [pipe] }).outputSync();
  const secret = createMarker("secret", 0);
  Deno.chmodSync(secret, 0);
  const hidden = createMarker("closed/marker", 0);
  Deno.chmodSync(dir.at("closed"), 0o700);
  Deno.chmodSync(dir.path, 0o755);
  // Use /dev/shm, because not every file system can store a timestamp beyond the range of a JavaScript Date.
  const far = createReadyMarkerAt(
    `${Deno.makeTempDirSync({ dir: "/dev/shm", prefix: "epd-" })}/far`,
    99_999_999_999_999_000,
  );

  const cases: ProbeCase[] = [
    { name: "fresh marker", args: markerArgs(fresh), exitCode: 0 },
    { name: "fresh marker, values after =", args: [`--ready-marker=${fresh}`, "--max-age=10s"], exitCode: 0 },
    { name: "flags in the other order", args: ["--max-age", "10s", ...markerArgs(fresh)], exitCode: 0 },
    { name: "marker within --max-age", args: markerArgs(old, "--max-age", "3m"), exitCode: 0 },
    { name: "link to a fresh marker", args: markerArgs(link), exitCode: 0 },
    { name: "marker dated a second in the future", args: markerArgs(createMarker("soon", -1_000)), exitCode: 0 },
    { name: "marker with an = in its name", args: [`--ready-marker=${createMarker("a=b", 0)}`], exitCode: 0 },
    {
      name: "marker named like a flag",
      args: markerArgs("--max-age"),
      exitCode: 1,
      line: /^not ready: --max-age does not exist$/,
    },

    {
      name: "marker older than a minute",
      args: markerArgs(old),
      exitCode: 1,
      line: /^not ready: .*old is too old by 5\d{4} ms/,
    },
    {
      name: "marker older than --max-age",
      args: markerArgs(old, "--max-age", "59s"),
      exitCode: 1,
      line: /too old by \d+ ms/,
    },
    {
      name: "marker dated 1970",
      args: markerArgs(createReadyMarkerAt(dir.at("first"), 0)),
      exitCode: 1,
      line: /too old by 1\d{12} ms: written/,
    },
    {
      name: "marker dated 1969",
      args: markerArgs(createReadyMarkerAt(dir.at("1969"), -86_400_000)),
      exitCode: 1,
      line: /too old by 1\d{12} ms/,
    },
    {
      name: "missing marker",
      args: markerArgs(dir.at("none")),
      exitCode: 1,
      line: /^not ready: .*none does not exist$/,
    },
    { name: "dangling link", args: markerArgs(dangling), exitCode: 1, line: /does not exist/ },
    { name: "missing directory", args: markerArgs(dir.at("no", "dir")), exitCode: 1, line: /does not exist/ },
    {
      name: "marker dated a minute in the future",
      args: markerArgs(createMarker("later", -60_000)),
      exitCode: 1,
      line: /was modified [56]\d{4} ms in the future$/,
    },
    { name: "directory", args: markerArgs(dir.path), exitCode: 1, line: /is not a regular file$/ },
    { name: "device", args: markerArgs("/dev/null"), exitCode: 1, line: /is not a regular file/ },
    { name: "pipe", args: markerArgs(pipe), exitCode: 1, line: /is not a regular file/ },
    {
      name: "path below a regular file",
      args: markerArgs(`${fresh}/marker`),
      exitCode: 1,
      line: /accessed: a part of the path is not a directory$/,
    },
    {
      name: "symlink loop",
      args: markerArgs(circle),
      exitCode: 1,
      line: /cannot be accessed: too many symbolic links$/,
    },
    {
      name: "name too long",
      args: markerArgs(dir.at("n".repeat(300))),
      exitCode: 1,
      line: /cannot be accessed: the name is too long$/,
    },
    {
      name: "path too long",
      args: markerArgs("/tmp/.".repeat(1_000)),
      exitCode: 1,
      line: /cannot be accessed: the name is too long$/,
    },
    {
      name: "path of 120,000 bytes",
      args: markerArgs("/a".repeat(60_000)),
      exitCode: 1,
      line: /(\/a)+ cannot be accessed: the name/,
    },
    {
      name: "path with a newline",
      args: markerArgs(dir.at("a\nb")),
      exitCode: 1,
      line: /^not ready: .*a b does not exist$/,
    },
    {
      name: "path that ends in control characters",
      args: markerArgs("/a\r\n\x1b\x7f"),
      exitCode: 1,
      line: /^not ready: \/a {2}does not exist$/,
    },
    {
      name: "path with C1 control characters",
      args: markerArgs("/a\x80\x9f-\xa0"),
      exitCode: 1,
      line: /^not ready: \/a -\xa0 does not/,
    },
    {
      name: "path with non-ASCII characters",
      args: markerArgs("/é\u2028\u{1f680}"),
      exitCode: 1,
      line: /^not ready: \/é\u2028\u{1f680} does not exist$/u,
    },

    { name: "no arguments", args: [], exitCode: 2, line: /^error: --ready-marker is missing/ },
    { name: "only --max-age", args: ["--max-age=1s"], exitCode: 2, line: /^error: --ready-marker is missing/ },
    { name: "unknown flag", args: markerArgs(fresh, "--maxage", "1s"), exitCode: 2, line: /unknown argument --maxage/ },
    {
      name: "unknown flag with value",
      args: markerArgs(fresh, "--ready-marke=1"),
      exitCode: 2,
      line: /argument --ready-marke=1$/,
    },
    {
      name: "flag with an extra letter",
      args: ["--ready-markers", fresh],
      exitCode: 2,
      line: /unknown argument --ready-markers$/,
    },
    { name: "stray argument", args: markerArgs(fresh, "x"), exitCode: 2, line: /unknown argument x/ },
    { name: "empty argument", args: markerArgs(fresh, ""), exitCode: 2, line: /^error: unknown argument $/ },
    { name: "two dashes", args: markerArgs(fresh, "--"), exitCode: 2, line: /unknown argument --$/ },
    { name: "argument with control characters", args: ["-\n-"], exitCode: 2, line: /unknown argument - -$/ },
    { name: "flag without value", args: ["--ready-marker"], exitCode: 2, line: /--ready-marker has no value/ },
    {
      name: "--max-age without a value",
      args: markerArgs(fresh, "--max-age"),
      exitCode: 2,
      line: /--max-age has no value/,
    },
    { name: "flag with empty value", args: ["--ready-marker="], exitCode: 2, line: /--ready-marker has no value/ },
    { name: "flag with empty argument", args: markerArgs(""), exitCode: 2, line: /--ready-marker has no value/ },
    {
      name: "--ready-marker twice",
      args: markerArgs(fresh, ...markerArgs(fresh)),
      exitCode: 2,
      line: /--ready-marker is given twice/,
    },
    {
      name: "--max-age twice",
      args: ["--max-age=1s", "--max-age=1s"],
      exitCode: 2,
      line: /--max-age is given twice/,
    },

    { name: "help", args: ["--help"], exitCode: 0, line: /^Usage: epochd-probe/ },
    { name: "short help", args: markerArgs(fresh, "-h"), exitCode: 0, line: /^Usage: epochd-probe/ },
    { name: "--help after an invalid argument", args: ["x", "--help"], exitCode: 2, line: /unknown argument x/ },
    { name: "--help as a flag's value", args: markerArgs("--help"), exitCode: 1, line: /--help does not exist/ },
    { name: "version", args: ["--version"], exitCode: 0, line: /^epochd-probe \d+\.\d+\.\d+/ },

    ...[
      "2m",
      "900s",
      "10m30s",
      "1h0m0s0ms",
      "150.5s",
      "0.5h",
      "700000ms",
      "1440h",
      "99999999999999999999h",
      "700.0000000001s",
    ].map((
      age,
    ): ProbeCase => ({
      name: `old marker within --max-age ${age}`,
      args: markerArgs(old, "--max-age", age),
      exitCode: 0,
    })),
    ...[
      ...[
        "0",
        "0s",
        "0.0s",
        "0h0m",
        "10",
        "s",
        "ms",
        "10S",
        "-1s",
        "+1s",
        "1e3s",
        " 10s",
        "10s ",
        "10 s",
        "10s\n",
        "10d",
      ],
      ...[
        "1.s",
        ".5s",
        "1..5s",
        "1,5s",
        "1s1s",
        "1s1m",
        "0.1ms",
        "1.0005s",
        "0x10s",
        "infs",
        "nans",
        "Infinity",
        "10µs",
      ],
      ...["１０s", "10ſ", `${"9".repeat(400)}h`, "1s".repeat(20_000)],
    ].map((age): ProbeCase => ({
      name: `invalid --max-age ${JSON.stringify(age.slice(0, 20))}`,
      args: markerArgs(fresh, "--max-age", age),
      exitCode: 2,
      line: /^error: --max-age .*: expected a duration over 0 such as 500ms, 10s or 1m30s$/,
    })),

    { name: "unreadable marker", args: markerArgs(secret), exitCode: 0, process: { uid: nobody } },
    {
      name: "marker in an inaccessible directory",
      args: markerArgs(hidden),
      exitCode: 1,
      line: /^not ready: .*marker cannot be accessed: permission denied$/,
      process: { uid: nobody },
    },
    {
      name: "SIGTERM during --hold",
      args: ["--hold"],
      exitCode: 0,
      process: {
        // A SIGTERM that arrives before the probe handles signals kills it with 143, and /proc does not show when it is
        // ready: Deno (2.6.10) installs its signal handler before the listener is registered. So each attempt waits
        // twice as long as the previous one. A probe that never handles SIGTERM fails with 143, and one that exits
        // early fails with 3.
        shell: `for seconds in 0.5 1 2 4 8; do
          "$@" & sleep $seconds
          kill $! || exit 3
          wait $! 2>/dev/null; code=$?
          [ $code = 143 ] || break
        done; exit $code`,
      },
    },
    { name: "closed stdout", args: markerArgs(dir.at("none")), exitCode: 1, process: { shell: 'exec "$@" >&-' } },
    { name: "closed stderr", args: ["x"], exitCode: 2, process: { shell: 'exec "$@" 2>&-' } },
    {
      name: "fresh marker with all standard streams closed",
      args: markerArgs(fresh),
      exitCode: 0,
      process: { shell: 'exec "$@" <&- >&- 2>&-' },
    },
    {
      name: "--help with all standard streams closed",
      args: ["--help"],
      exitCode: 0,
      process: { shell: 'exec "$@" <&- >&- 2>&-' },
    },
    { name: "full stdout", args: markerArgs(dir.at("none")), exitCode: 1, process: { shell: 'exec "$@" >/dev/full' } },
    {
      // The pipe's only read end is closed before the probe starts.
      name: "stdout is a broken pipe",
      args: markerArgs(dir.at("none")),
      exitCode: 1,
      process: {
        shell: `rm -f ${dir.at("broken")}; mkfifo ${dir.at("broken")}; exec 3<>${dir.at("broken")} 4>${
          dir.at("broken")
        } 3<&-; exec "$@" >&4`,
      },
    },
    {
      name: "marker whose name is not UTF-8",
      args: [],
      exitCode: 0,
      process: {
        shell: `cd ${dir.path} && name="$(printf 'caf\\351')" && touch "$name" && exec "$@" --ready-marker "$name"`,
      },
      isNativeOnly: true,
    },
    {
      name: "missing path that is not UTF-8",
      args: [],
      exitCode: 1,
      line: /^not ready: \/\ufffd\( \ufffd\ufffd\ufffdé\ufffd does not exist$/,
      process: { shell: String.raw`exec "$@" --ready-marker "$(printf '/\303(\302\205\355\240\200\303\251\360')"` },
      isNativeOnly: true,
    },
  ];
  if (Number.isNaN(Deno.statSync(far).mtime?.getTime() ?? NaN)) {
    cases.push({
      name: "marker dated in the year 3,000,000",
      args: markerArgs(far),
      exitCode: 1,
      line: /has no usable modification time/,
    });
  }
  return {
    cases,
    refresh() {
      for (const [path, ageMs] of ages) setModificationTime(path, Date.now() - ageMs);
    },
    async [Symbol.asyncDispose]() {
      await Deno.remove(far.slice(0, far.lastIndexOf("/")), { recursive: true });
      await dir[Symbol.asyncDispose]();
    },
  };
}

function createReadyMarkerAt(path: string, writtenMs: number): string {
  Deno.writeTextFileSync(path, "");
  setModificationTime(path, writtenMs);
  return path;
}

function setModificationTime(path: string, unixMs: number): void {
  Deno.utimeSync(path, unixMs / 1000, unixMs / 1000);
}
