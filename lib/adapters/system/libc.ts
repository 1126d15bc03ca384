/**
 * FFI bindings for the libc functions that Deno does not provide.
 *
 * @module
 */

export const SOCK_STREAM = 1;
export const SOCK_DGRAM = 2;
export const SOCK_SEQPACKET = 5;
export const SOCK_NONBLOCK = 0o4000;
export const SOCK_CLOEXEC = 0o2000000;

export const ENOENT = 2;
export const EACCES = 13;
export const ENOTDIR = 20;
export const EADDRINUSE = 98;
export const EADDRNOTAVAIL = 99;
export const ECONNREFUSED = 111;

export type Libc = Deno.StaticForeignLibraryInterface<typeof FUNCTIONS>;

let opened: { readonly calls: Libc; readonly errnoAt: Deno.PointerObject | null } | undefined;

/**
 * Returns the libc bindings. The library is opened once and never closed, because each Deno.dlopen leaks 33 kB (2.9.8).
 *
 * @throws {Error} If the C library is not glibc, or FFI is not permitted.
 */
export function libc(): Libc {
  if (opened === undefined) {
    const calls = Deno.dlopen("libc.so.6", FUNCTIONS).symbols;
    // Look up the address of errno now. Calling into libc after a failure could overwrite the value.
    opened = { calls, errnoAt: calls.__errno_location() };
  }
  return opened.calls;
}

/** Returns the errno of the last failed libc call, or -1 if libc has not been loaded. */
export function errno(): number {
  const at = opened?.errnoAt ?? null;
  return at === null ? -1 : new Deno.UnsafePointerView(at).getInt32();
}

/** Creates an error for an errno, in the format that Deno.Command uses: `No such file or directory (os error 2)`. */
export function createOsError(errno: number): Error {
  return new Error(`${describeErrno(errno)} (os error ${errno})`);
}

/** Returns the strerror(3) text for the errors that an exec or a bind can fail with. */
function describeErrno(errno: number): string {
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
    28: "No space left on device",
    30: "Read-only file system",
    40: "Too many levels of symbolic links",
    98: "Address already in use",
    99: "Cannot assign requested address",
  };
  return texts[errno] ?? "System call failed";
}

/** The `struct pollfd` of each poll(2) in progress. */
const pendingPolls = new Set<Int32Array>();

/**
 * Waits on another thread until a descriptor is readable or closed. Resolves to false after `timeoutMs` or a signal.
 *
 * Deno (2.6.10) does not keep the argument of a non-blocking call alive, and the kernel would write to freed memory.
 */
export async function waitUntilReadable(fd: number, timeoutMs: number): Promise<boolean> {
  const POLLIN = 1;
  const request = Int32Array.of(fd, POLLIN);
  pendingPolls.add(request);
  try {
    return await libc().poll(request, 1, timeoutMs) > 0;
  } finally {
    pendingPolls.delete(request);
  }
}

const encoder = new TextEncoder();

/** Encodes a string as NUL-terminated UTF-8. */
export function toCString(text: string): Uint8Array<ArrayBuffer> {
  return encoder.encode(`${text}\0`);
}

/**
 * Encodes a NULL-terminated array of C strings, such as argv. The strings follow the pointers in the same buffer, so
 * they cannot be garbage-collected separately.
 */
export function toCStringArray(list: readonly string[]): Uint8Array<ArrayBuffer> {
  const texts = list.map(toCString);
  const headBytes = 8 * (texts.length + 1);
  const buffer = new ArrayBuffer(texts.reduce((sum, { length }) => sum + length, headBytes));
  const bytes = new Uint8Array(buffer);
  const base = BigInt(Deno.UnsafePointer.value(Deno.UnsafePointer.of(bytes)));
  const pointers = new BigUint64Array(buffer, 0, texts.length);
  let at = headBytes;
  for (const [i, text] of texts.entries()) {
    pointers[i] = base + BigInt(at);
    bytes.set(text, at);
    at += text.length;
  }
  return bytes;
}

const FUNCTIONS = {
  // libc functions for sockets.
  socket: { parameters: ["i32", "i32", "i32"], result: "i32" },
  setsockopt: { parameters: ["i32", "i32", "i32", "buffer", "u32"], result: "i32" },
  getsockopt: { parameters: ["i32", "i32", "i32", "buffer", "buffer"], result: "i32" },
  getsockname: { parameters: ["i32", "buffer", "buffer"], result: "i32" },
  bind: { parameters: ["i32", "buffer", "u32"], result: "i32" },
  listen: { parameters: ["i32", "i32"], result: "i32" },
  connect: { parameters: ["i32", "buffer", "u32"], result: "i32" },
  sendto: { parameters: ["i32", "buffer", "usize", "i32", "buffer", "u32"], result: "isize" },
  recvmsg: { parameters: ["i32", "buffer", "i32"], result: "isize" },
  shutdown: { parameters: ["i32", "i32"], result: "i32" },
  // libc functions for file descriptors and files.
  read: { parameters: ["i32", "buffer", "u32"], result: "i32" },
  poll: { parameters: ["buffer", "u32", "i32"], result: "i32", nonblocking: true },
  close: { parameters: ["i32"], result: "i32" },
  fcntl: { parameters: ["i32", "i32", "i32"], result: "i32" },
  dup: { parameters: ["i32"], result: "i32" },
  open: { parameters: ["buffer", "i32"], result: "i32" },
  memfd_create: { parameters: ["buffer", "u32"], result: "i32" },
  inotify_init1: { parameters: ["i32"], result: "i32" },
  inotify_add_watch: { parameters: ["i32", "buffer", "u32"], result: "i32" },
  inotify_rm_watch: { parameters: ["i32", "i32"], result: "i32" },
  access: { parameters: ["buffer", "i32"], result: "i32" },
  getxattr: { parameters: ["buffer", "buffer", "buffer", "usize"], result: "isize" },
  // libc functions that change the state of this process.
  execv: { parameters: ["buffer", "buffer"], result: "i32" },
  setgroups: { parameters: ["usize", "buffer"], result: "i32" },
  setgid: { parameters: ["u32"], result: "i32" },
  setuid: { parameters: ["u32"], result: "i32" },
  signal: { parameters: ["i32", "pointer"], result: "pointer" },
  pthread_sigmask: { parameters: ["i32", "buffer", "pointer"], result: "i32" },
  malloc_trim: { parameters: ["usize"], result: "i32" },
  clock_gettime: { parameters: ["i32", "buffer"], result: "i32" },
  __errno_location: { parameters: [], result: "pointer" },
} as const;

/**
 * Replaces this process with another program through execv(3), keeping the pid, environment and open files. Returns the
 * errno if the exec fails, and does not return otherwise.
 */
export function exec(path: string, args: readonly string[]): number {
  libc().execv(toCString(path), toCStringArray([path, ...args]));
  return errno();
}
