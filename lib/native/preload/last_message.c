/*
 * Saves the last message that Envoy writes to stderr before it exits or aborts, in the file named by
 * EPOCHD_LAST_MESSAGE. It only keeps a copy: Envoy's own output is never changed or delayed.
 *
 * Envoy (1.38.3 to 1.40.0) writes the reason in a single fwrite before it exits with 1, and a `panic: ` line before it aborts.
 */
#include "environment.h"

typedef struct stream stream;
typedef unsigned long size;

/*
 * Declarations from Envoy's C library. They are weak so that the loader also accepts a program without one, such as a
 * position-independent Go launcher. The open flags are the same on x86-64 and arm64.
 */
#define WEAK __attribute__((weak))
extern stream *stderr WEAK;
size fwrite_unlocked(const void *data, size width, size count, stream *to) WEAK;
void flockfile(stream *of) WEAK;
void funlockfile(stream *of) WEAK;
void *dlsym(void *from, const char *name) WEAK;
int open(const char *path, int flags, ...) WEAK;
long write(int file, const void *data, size length) WEAK;
int close(int file) WEAK;

enum { O_WRONLY = 01, O_CREAT = 0100, O_EXCL = 0200, O_CLOEXEC = 02000000 };
#define RTLD_NEXT ((void *)-1)

static const char *path;
/* Of a longer message both ends are kept: Envoy prints some errors before a dump of the bootstrap, and some after it. */
static char message[8192];
static size length;

__attribute__((constructor)) static void take_path(void) { path = variable("EPOCHD_LAST_MESSAGE"); }

/*
 * Saves the last stderr message to the file. O_EXCL avoids following another user's symlink, and keeps the first saved
 * message.
 */
__attribute__((destructor)) static void leave_message(void) {
  if (path == 0 || length == 0) return;
  int file = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  if (file < 0) return;
  if (write(file, message, length) < 0) length = 0;
  close(file);
}

__attribute__((visibility("default"))) size fwrite(const void *data, size width, size count, stream *to) {
  flockfile(to);
  /* Ignore one-byte writes, because Envoy writes the trailing newline separately. */
  if (to == stderr && path != 0 && width * count > 1) {
    length = width * count < sizeof message ? width * count : sizeof message;
    size omitted = width * count - length;
    for (size i = 0; i < length; i++) message[i] = ((const char *)data)[i < length / 2 ? i : i + omitted];
  }
  size written = fwrite_unlocked(data, width, count, to);
  funlockfile(to);
  return written;
}

__attribute__((visibility("default"), noreturn)) void abort(void) {
  leave_message();
  void (*next)(void) = &dlsym == 0 ? 0 : (void (*)(void))dlsym(RTLD_NEXT, "abort");
  if (next != 0) next();
  __builtin_trap();
}
