/*
 * If EPOCHD_SUPERVISOR_PID is set, changes Envoy's parent-death signal from SIGTERM to SIGKILL. It depends only on the
 * kernel and the C library's environment, and intercepts no other call.
 *
 * On SIGTERM, an Envoy (1.38.3 to 1.40.0) also terminates its hot restart parent, even before it is LIVE itself.
 */
#include "environment.h"

#define PR_SET_PDEATHSIG 1
#define SIGKILL 9
#define SIGTERM 15

/* The system call numbers of prctl, getppid, getpid and kill. */
#if defined(__x86_64__)
enum { PRCTL = 157, GETPPID = 110, GETPID = 39, KILL = 62 };
#elif defined(__aarch64__)
enum { PRCTL = 167, GETPPID = 173, GETPID = 172, KILL = 129 };
#endif

static long ask_kernel(long number, long a, long b, long c, long d, long e) {
#if defined(__x86_64__)
  long result = number;
  register long fourth __asm__("r10") = d;
  register long fifth __asm__("r8") = e;
  __asm__ volatile("syscall"
                   : "+a"(result)
                   : "D"(a), "S"(b), "d"(c), "r"(fourth), "r"(fifth)
                   : "rcx", "r11", "memory");
  return result;
#elif defined(__aarch64__)
  register long call __asm__("x8") = number;
  register long result __asm__("x0") = a;
  register long second __asm__("x1") = b;
  register long third __asm__("x2") = c;
  register long fourth __asm__("x3") = d;
  register long fifth __asm__("x4") = e;
  __asm__ volatile("svc 0"
                   : "+r"(result)
                   : "r"(call), "r"(second), "r"(third), "r"(fourth), "r"(fifth)
                   : "memory");
  return result;
#endif
}

static int follows = 0;

/*
 * Requests the parent-death signal before Envoy's code runs, and kills the process if the supervisor has already died.
 * Envoy itself requests the signal only about 20 ms after exec, and would be orphaned if the supervisor died before
 * that.
 */
__attribute__((constructor)) static void follow_supervisor(void) {
  char *value = variable("EPOCHD_SUPERVISOR_PID");
  if (value == 0) return;
  follows = 1;
  long supervisor = 0;
  for (char *digit = value; *digit >= '0' && *digit <= '9'; digit++) supervisor = supervisor * 10 + (*digit - '0');
  if (supervisor == 0) return;
  /* Clear the variable, so that child processes do not compare their own parent with the supervisor's pid. */
  *value = 0;
  ask_kernel(PRCTL, PR_SET_PDEATHSIG, SIGKILL, 0, 0, 0);
  if (ask_kernel(GETPPID, 0, 0, 0, 0, 0) != supervisor) ask_kernel(KILL, ask_kernel(GETPID, 0, 0, 0, 0, 0), SIGKILL, 0, 0, 0);
}

__attribute__((visibility("default"))) int prctl(int option, long a, long b, long c, long d) {
  if (follows && option == PR_SET_PDEATHSIG && a == SIGTERM) a = SIGKILL;
  long result = ask_kernel(PRCTL, option, a, b, c, d);
  /* Do not set errno, which would need the C library. Envoy checks only the return value. */
  return result < 0 ? -1 : (int)result;
}
