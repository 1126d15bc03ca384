// LD_PRELOAD library that shifts the wall clock of epochd and its children. The file named by CLOCK_OFFSET_FILE holds
// the offset in seconds as a 64-bit integer. The monotonic clock is unchanged.
//
// No libc is linked, so the declarations below replace its headers and assume a 64-bit process.
typedef long time_t;
struct timespec { long tv_sec, tv_nsec; };
struct timeval { long tv_sec, tv_usec; };
char *getenv(const char *name);
int open(const char *path, int flags, ...);
int close(int file);
void *mmap(void *at, unsigned long bytes, int protection, int flags, int file, long offset);
long syscall(long number, ...);

#define O_RDONLY 0
#define PROT_READ 1
#define MAP_SHARED 1
#define CLOCK_REALTIME 0
#define CLOCK_REALTIME_COARSE 5
#ifdef __x86_64__
#define SYS_clock_gettime 228
#else
#define SYS_clock_gettime 113
#endif

static const volatile long long *offset_s;

__attribute__((constructor)) static void begin(void) {
  const char *path = getenv("CLOCK_OFFSET_FILE");
  int file = path == 0 ? -1 : open(path, O_RDONLY);
  if (file < 0) return;
  void *mapped = mmap(0, sizeof *offset_s, PROT_READ, MAP_SHARED, file, 0);
  close(file);
  if (mapped != (void *)-1) offset_s = mapped;
}

int clock_gettime(int clock, struct timespec *now) {
  int failed = (int)syscall(SYS_clock_gettime, clock, now);
  if (!failed && offset_s != 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) now->tv_sec += *offset_s;
  return failed;
}

int gettimeofday(struct timeval *restrict now, void *restrict zone) {
  (void)zone;
  struct timespec exact;
  clock_gettime(CLOCK_REALTIME, &exact);
  now->tv_sec = exact.tv_sec;
  now->tv_usec = exact.tv_nsec / 1000;
  return 0;
}

time_t time(time_t *result) {
  struct timespec exact;
  clock_gettime(CLOCK_REALTIME, &exact);
  if (result != 0) *result = exact.tv_sec;
  return exact.tv_sec;
}
