/*
 * epochd-launch starts an Envoy as a child of init (or of a subreaper), and reports when such an Envoy exits.
 *
 * During startup Envoy (1.38.3 to 1.40.0) asks the kernel for SIGTERM when its parent dies. To outlive epochd, it must
 * therefore be reparented before the exec.
 *
 *   epochd-launch start RECORD SUFFIX -- PROGRAM [ARGUMENT...]
 *       Starts PROGRAM and writes "<pid> <start> <time> <supervisor pid> <supervisor start> SUFFIX" to the file RECORD.
 *       Start times are in clock ticks since boot, and <time> is in nanoseconds since boot. Exits with 0 on success,
 *       with the errno (1 to 199) if the exec fails, or with one of the codes from 200 up that are defined below.
 *   epochd-launch watch PID START
 *       Prints "exit <wait status>" or "unknown" when the process exits, or "gone" if it does not exist. Exits early if
 *       its standard input is closed.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { USAGE_ERROR = 200, NO_PROCESS = 201, NO_RECORD = 202, DISK_FULL = 203 };

/* The layout of struct pidfd_info in Linux 6.15, the first version that reports the exit status through a pidfd. */
struct pidfd_info {
  uint64_t mask, cgroup;
  uint32_t pid, tgid, ppid, ruid, rgid, euid, egid, suid, sgid, fsuid, fsgid;
  int32_t exit_code;
};
#define EXIT_KNOWN (UINT64_C(1) << 3)
#define GET_INFO _IOWR(0xFF, 11, struct pidfd_info)

/* How long to wait for an exited process to be reaped before reporting its exit status as unknown. */
#define REAP_TIMEOUT_MS 2000

extern char **environ;

/* ------------------------------------------------------------- text and I/O */

static char *put_text(char *at, const char *text) {
  size_t length = strlen(text);
  memcpy(at, text, length);
  return at + length;
}

static char *put_number(char *at, uint64_t number) {
  char digits[20];
  int count = 0;
  do digits[count++] = (char)('0' + number % 10);
  while ((number /= 10) > 0);
  while (count > 0) *at++ = digits[--count];
  return at;
}

/* Parses a decimal number. Returns 0 for invalid text, which is never a valid pid or start time. */
static uint64_t parse_number(const char *text) {
  uint64_t number = 0;
  if (*text == 0) return 0;
  for (; *text != 0; text++) {
    if (*text < '0' || *text > '9' || number > UINT64_MAX / 100) return 0;
    number = number * 10 + (uint64_t)(*text - '0');
  }
  return number;
}

static int write_all(int fd, const char *text, size_t length) {
  while (length > 0) {
    ssize_t written = write(fd, text, length);
    if (written < 0 && errno == EINTR) continue;
    if (written <= 0) return -1;
    text += written;
    length -= (size_t)written;
  }
  return 0;
}

/*
 * Calls read(2) and retries on EINTR. Returns 0 at EOF. Messages on the pipes are written atomically, so one read is
 * enough.
 */
static ssize_t read_retrying(int fd, void *into, size_t length) {
  ssize_t count;
  do count = read(fd, into, length);
  while (count < 0 && errno == EINTR);
  return count;
}

/* --------------------------------------------------------------------- proc */

/*
 * Reads /proc/PID/stat and returns the fields after the command name, which may contain any character. Returns NULL on
 * failure.
 */
static char *read_stat(pid_t pid, char *buffer, size_t size) {
  char path[40];
  *put_text(put_number(put_text(path, "/proc/"), (uint64_t)pid), "/stat") = 0;
  int fd = open(path, O_RDONLY | O_CLOEXEC);
  if (fd < 0) return NULL;
  ssize_t count = read_retrying(fd, buffer, size - 1);
  close(fd);
  if (count <= 0) return NULL;
  buffer[count] = 0;
  char *close_of_name = strrchr(buffer, ')');
  return close_of_name == NULL || close_of_name[1] == 0 ? NULL : close_of_name + 2;
}

static char *extract_field(char *fields, int number) {
  for (; number > 3; number--) {
    fields = strchr(fields, ' ');
    if (fields == NULL) return NULL;
    fields++;
  }
  char *end = fields + strcspn(fields, " \n");
  *end = 0;
  return fields;
}

static uint64_t read_start_ticks(pid_t pid) {
  char buffer[2048];
  char *fields = read_stat(pid, buffer, sizeof buffer);
  char *start = fields == NULL ? NULL : extract_field(fields, 22);
  return start == NULL ? 0 : parse_number(start);
}

/* -------------------------------------------------------------------- start */

static int write_record(const char *path, const char *suffix, pid_t pid, uint64_t start, pid_t supervisor) {
  char text[512], temporary[4096];
  if (strlen(suffix) > 256 || strlen(path) > sizeof temporary - 32) return -1;
  struct timespec now;
  clock_gettime(CLOCK_BOOTTIME, &now);
  char *at = put_text(put_number(text, (uint64_t)pid), " ");
  at = put_text(put_number(at, start), " ");
  at = put_text(put_number(at, (uint64_t)now.tv_sec * 1000000000u + (uint64_t)now.tv_nsec), " ");
  at = put_text(put_number(at, (uint64_t)supervisor), " ");
  at = put_text(put_number(at, read_start_ticks(supervisor)), " ");
  at = put_text(put_text(at, suffix), "\n");
  *put_text(put_number(put_text(put_text(temporary, path), "."), (uint64_t)getpid()), ".tmp") = 0;
  int fd = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0600);
  if (fd < 0) return -1;
  int failed = write_all(fd, text, (size_t)(at - text)) != 0;
  failed |= close(fd) != 0;
  if (!failed && rename(temporary, path) == 0) return 0;
  int error = errno;
  unlink(temporary);
  errno = error;
  return -1;
}

static int start_program(const char *path, const char *suffix, char **argv) {
  pid_t supervisor = getppid();
  int pids[2], go[2], failure[2];
  if (pipe2(pids, O_CLOEXEC) != 0 || pipe2(go, O_CLOEXEC) != 0 || pipe2(failure, O_CLOEXEC) != 0) return NO_PROCESS;
  pid_t middle = fork();
  if (middle < 0) return NO_PROCESS;
  if (middle == 0) {
    pid_t pid = fork();
    if (pid != 0) {
      if (pid > 0) write_all(pids[1], (const char *)&pid, sizeof pid);
      _exit(0);
    }
    close(go[1]);
    setsid();
    char byte;
    /* Wait for the launcher's go-ahead. EOF means that it died or failed, and no launch record names this process. */
    if (read_retrying(go[0], &byte, 1) != 1) _exit(0);
    execve(argv[0], argv, environ);
    int error = errno;
    write_all(failure[1], (const char *)&error, sizeof error);
    _exit(127);
  }
  close(pids[1]);
  close(failure[1]);
  pid_t pid;
  if (read_retrying(pids[0], &pid, sizeof pid) != (ssize_t)sizeof pid) return NO_PROCESS;
  /*
   * Reap the intermediate process. Linux reparents its child before it reports the exit, so the child then has its
   * final parent.
   */
  while (waitpid(middle, NULL, 0) < 0 && errno == EINTR) {
  }
  uint64_t start_ticks = read_start_ticks(pid);
  if (start_ticks == 0) return NO_PROCESS;
  /* Write the launch record before the exec, so that no Envoy ever runs without one. */
  if (write_record(path, suffix, pid, start_ticks, supervisor) != 0) return errno == ENOSPC || errno == EDQUOT ? DISK_FULL : NO_RECORD;
  if (write_all(go[1], "", 1) != 0) return NO_PROCESS;
  int error;
  if (read_retrying(failure[0], &error, sizeof error) != (ssize_t)sizeof error) return 0;
  unlink(path);
  return error > 0 && error < USAGE_ERROR ? error : NO_PROCESS;
}

/* -------------------------------------------------------------------- watch */

static int print_text(const char *text) {
  return write_all(1, text, strlen(text)) == 0 ? 0 : 1;
}

static int print_exit_status(int32_t status) {
  char text[40];
  char *at = put_number(put_text(text, "exit "), (uint64_t)(uint32_t)status);
  *put_text(at, "\n") = 0;
  return print_text(text);
}

/*
 * Reads the exit status of a zombie from field 52 of /proc/PID/stat. Init may be slow to reap it, and kernels before
 * 6.15 have no other source. Returns 1 if the status is known.
 */
static int read_zombie_status(pid_t pid, uint64_t start_ticks, int32_t *status) {
  char buffer[2048];
  char *fields = read_stat(pid, buffer, sizeof buffer);
  if (fields == NULL || *fields != 'Z') return 0;
  char copy[2048];
  memcpy(copy, fields, sizeof buffer - (size_t)(fields - buffer));
  char *start = extract_field(copy, 22), *code = extract_field(fields, 52);
  if (start == NULL || code == NULL || parse_number(start) != start_ticks) return 0;
  /* /proc shows 0 to users without permission, so trust a status of 0 only if the process belongs to this user. */
  *status = (int32_t)parse_number(code);
  char path[40];
  *put_number(put_text(path, "/proc/"), (uint64_t)pid) = 0;
  struct stat owner;
  return *status != 0 || (stat(path, &owner) == 0 && owner.st_uid == geteuid());
}

static int read_pidfd_status(int pidfd, int32_t *status) {
  struct pidfd_info info = {.mask = EXIT_KNOWN};
  if (ioctl(pidfd, GET_INFO, &info) != 0 || (info.mask & EXIT_KNOWN) == 0) return 0;
  *status = info.exit_code;
  return 1;
}

static int watch_process(pid_t pid, uint64_t start_ticks) {
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  int pidfd = (int)syscall(SYS_pidfd_open, pid, 0);
  if (pidfd < 0 && errno == ESRCH) return print_text("gone\n");
  if (pidfd < 0) return NO_PROCESS;
  /* Check the start time after pidfd_open, so that the pidfd cannot refer to a process that reused the pid. */
  if (read_start_ticks(pid) != start_ticks) return print_text("gone\n");
  struct pollfd ends[] = {{.fd = pidfd, .events = POLLIN}, {.fd = 0, .events = POLLIN}};
  do {
    if (poll(ends, 2, -1) < 0 && errno != EINTR) return NO_PROCESS;
    if (ends[1].revents != 0) {
      char byte;
      if (read_retrying(0, &byte, 1) <= 0) return 0;
    }
  } while (ends[0].revents == 0);
  int32_t zombie = 0, status = 0;
  int is_known = read_zombie_status(pid, start_ticks, &zombie);
  /* The pidfd reports the exit status only after the process has been reaped, so poll for it. */
  struct timespec pause = {.tv_nsec = 10000000};
  for (int waited = 0; waited < REAP_TIMEOUT_MS; waited += 10) {
    if (read_pidfd_status(pidfd, &status)) return print_exit_status(status);
    if (is_known) return print_exit_status(zombie);
    if (read_start_ticks(pid) != start_ticks) break;
    nanosleep(&pause, NULL);
  }
  return read_pidfd_status(pidfd, &status) ? print_exit_status(status) : print_text("unknown\n");
}

int main(int argc, char **argv) {
  if (argc >= 6 && strcmp(argv[1], "start") == 0 && strcmp(argv[4], "--") == 0) return start_program(argv[2], argv[3], argv + 5);
  if (argc == 4 && strcmp(argv[1], "watch") == 0) {
    uint64_t pid = parse_number(argv[2]), start_ticks = parse_number(argv[3]);
    if (pid > 0 && pid <= INT32_MAX && start_ticks > 0) return watch_process((pid_t)pid, start_ticks);
  }
  static const char help[] = "epochd-launch: internal helper of epochd. Usage: start RECORD SUFFIX -- PROGRAM [ARGUMENT...] | watch PID START\n";
  write_all(2, help, sizeof help - 1);
  return USAGE_ERROR;
}
