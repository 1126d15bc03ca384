// Owns: libc's functions that Deno has no call for. Must not: know what they are called for.
// Opened once and kept: each Deno.dlopen takes most of a millisecond, and 33 kB that closing it does not give back (2.9.8).

export const SOCK_DGRAM = 2;
export const SOCK_CLOEXEC = 0o2000000;

export const ENOENT = 2;
export const EACCES = 13;
export const ENOTDIR = 20;
export const EADDRINUSE = 98;
export const EADDRNOTAVAIL = 99;
export const ECONNREFUSED = 111;

export type Libc = Deno.StaticForeignLibraryInterface<typeof FUNCTIONS>;

let opened: { readonly calls: Libc; readonly errnoAt: Deno.PointerObject | null } | undefined;

/** Throws where libc can't be called: another libc than glibc, or no right to. */
export function libc(): Libc {
  if (opened === undefined) {
    const calls = Deno.dlopen("libc.so.6", FUNCTIONS).symbols;
    // Asked for now: a call between a failure and its number could change it.
    opened = { calls, errnoAt: calls.__errno_location() };
  }
  return opened.calls;
}

/** Why the last call failed; -1 where it can't be had. */
export function errno(): number {
  const at = opened?.errnoAt ?? null;
  return at === null ? -1 : new Deno.UnsafePointerView(at).getInt32();
}

/** As Deno.Command throws it; its names go by the number. */
export function osError(errno: number): Error {
  return new Error(`${errnoText(errno)} (os error ${errno})`);
}

/** The texts that execRefusal shows; its names go by the number. */
function errnoText(errno: number): string {
  const texts: Readonly<Record<number, string>> = {
    2: "No such file or directory",
    7: "Argument list too long",
    8: "Exec format error",
    11: "Resource temporarily unavailable",
    12: "Cannot allocate memory",
    13: "Permission denied",
    20: "Not a directory",
    21: "Is a directory",
    23: "Too many open files in system",
    24: "Too many open files",
    26: "Text file busy",
    40: "Too many levels of symbolic links",
  };
  return texts[errno] ?? "Exec failed";
}

const encoder = new TextEncoder();

export function cText(text: string): Uint8Array<ArrayBuffer> {
  return encoder.encode(`${text}\0`);
}

/** A list as argv is one: pointers, a null at their end, and behind them the texts, so that all live as long as the list. */
export function cTexts(list: readonly string[]): Uint8Array<ArrayBuffer> {
  const texts = list.map(cText);
  const headBytes = 8 * (texts.length + 1);
  const whole = new ArrayBuffer(texts.reduce((sum, { length }) => sum + length, headBytes));
  const bytes = new Uint8Array(whole);
  const base = BigInt(Deno.UnsafePointer.value(Deno.UnsafePointer.of(bytes)));
  const pointers = new BigUint64Array(whole, 0, texts.length);
  let at = headBytes;
  for (const [i, text] of texts.entries()) {
    pointers[i] = base + BigInt(at);
    bytes.set(text, at);
    at += text.length;
  }
  return bytes;
}

const FUNCTIONS = {
  // Sockets
  socket: { parameters: ["i32", "i32", "i32"], result: "i32" },
  setsockopt: { parameters: ["i32", "i32", "i32", "buffer", "u32"], result: "i32" },
  getsockopt: { parameters: ["i32", "i32", "i32", "buffer", "buffer"], result: "i32" },
  getsockname: { parameters: ["i32", "buffer", "buffer"], result: "i32" },
  bind: { parameters: ["i32", "buffer", "u32"], result: "i32" },
  connect: { parameters: ["i32", "buffer", "u32"], result: "i32" },
  sendto: { parameters: ["i32", "buffer", "usize", "i32", "buffer", "u32"], result: "isize" },
  // Descriptors and files
  read: { parameters: ["i32", "buffer", "u32"], result: "i32" },
  poll: { parameters: ["buffer", "u32", "i32"], result: "i32", nonblocking: true },
  close: { parameters: ["i32"], result: "i32" },
  inotify_init1: { parameters: ["i32"], result: "i32" },
  inotify_add_watch: { parameters: ["i32", "buffer", "u32"], result: "i32" },
  inotify_rm_watch: { parameters: ["i32", "i32"], result: "i32" },
  getxattr: { parameters: ["buffer", "buffer", "pointer", "usize"], result: "isize" },
  // This process
  execv: { parameters: ["buffer", "buffer"], result: "i32" },
  setgroups: { parameters: ["usize", "buffer"], result: "i32" },
  setgid: { parameters: ["u32"], result: "i32" },
  setuid: { parameters: ["u32"], result: "i32" },
  signal: { parameters: ["i32", "pointer"], result: "pointer" },
  pthread_sigmask: { parameters: ["i32", "buffer", "pointer"], result: "i32" },
  clock_gettime: { parameters: ["i32", "buffer"], result: "i32" },
  __errno_location: { parameters: [], result: "pointer" },
} as const;
