/*
 * The copies of listen sockets that epochd has kept, for an Envoy that is starting
 * (docs/design/adr/0028-kept-sockets.md). Part of relay.c.
 * The copies of one address are in the order of the workers.
 */
#include <arpa/inet.h>
#include <sys/stat.h>

enum { MAX_URL_BYTES = 128, MAX_PIPE_PATH_BYTES = 2 * MAX_URL_BYTES };

static struct kept_socket {
  int fd;
  char url[MAX_URL_BYTES]; /* As in a PassListenSocket request. */
} *kept_sockets;
static size_t kept_socket_count;

static void format_socket_url(int fd, char *url) {
  union {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
    struct sockaddr_un local;
  } address;
  socklen_t length = sizeof address;
  char host[INET6_ADDRSTRLEN];
  memset(&address, 0, sizeof address);
  if (getsockname(fd, &address.any, &length) != 0) return;
  if (address.any.sa_family == AF_INET && inet_ntop(AF_INET, &address.v4.sin_addr, host, sizeof host) != NULL) {
    snprintf(url, MAX_URL_BYTES, "tcp://%s:%d", host, ntohs(address.v4.sin_port));
  } else if (address.any.sa_family == AF_INET6 && inet_ntop(AF_INET6, &address.v6.sin6_addr, host, sizeof host) != NULL) {
    snprintf(url, MAX_URL_BYTES, "tcp://[%s]:%d", host, ntohs(address.v6.sin6_port));
  } else if (address.any.sa_family == AF_UNIX) {
    if (address.local.sun_path[0] == 0) address.local.sun_path[0] = '@';
    snprintf(url, MAX_URL_BYTES, "unix://%.*s", (int)sizeof address.local.sun_path, address.local.sun_path);
  }
}

/* Rewrites an IPv6 address as `format_socket_url` prints it. C libraries abbreviate some addresses differently. */
static void normalize_url(char *url) {
  char host[INET6_ADDRSTRLEN], port[6];
  struct in6_addr address;
  if (sscanf(url, "tcp://[%45[^]]]:%5s", host, port) != 2 || inet_pton(AF_INET6, host, &address) != 1) return;
  if (inet_ntop(AF_INET6, &address, host, sizeof host) != NULL) snprintf(url, MAX_URL_BYTES, "tcp://[%s]:%s", host, port);
}

static void add_kept_socket(int fd) {
  kept_sockets[kept_socket_count].fd = fd;
  format_socket_url(fd, kept_sockets[kept_socket_count++].url);
}

/* Copies the URL of a PassListenSocket request into a zeroed buffer. Returns the rest of the request, or NULL. */
static const uint8_t *read_socket_url(const uint8_t *request, size_t size, char *url) {
  const uint8_t *at = request + LENGTH_BYTES, *end = request + size;
  if (enter_field(&at, end) != REQUEST_FIELD || enter_field(&at, end) != PASS_LISTEN_SOCKET) return NULL;
  if (end - at < 2 || at[0] != 0x0A || at[1] >= MAX_URL_BYTES || end - at < 2 + at[1]) return NULL;
  memcpy(url, at + 2, at[1]);
  return at + 2 + at[1];
}

/* Writes the path of the socket file in a URL, as seen from this process. Returns its length, or -1 for another URL. */
static int format_pipe_path(const char *url, char *path) {
  if (strncmp(url, "unix://", 7) != 0 || url[7] == '@') return -1;
  return url[7] == '/' ? snprintf(path, MAX_PIPE_PATH_BYTES, "%s", url + 7)
                       : snprintf(path, MAX_PIPE_PATH_BYTES, "/proc/%d/cwd/%s", (int)envoy_pid, url + 7);
}

static bool stat_pipe(const char *url, struct stat *info) {
  char path[MAX_PIPE_PATH_BYTES];
  return format_pipe_path(url, path) >= 0 && stat(path, info) == 0;
}

/*
 * Envoy compares paths as text. For /var/run/a after /run/a, it would bind again and so unlink its predecessor's file.
 */
static bool is_same_socket(const char *url, const char *other_url) {
  struct stat one, other;
  return strcmp(url, other_url) == 0 ||
         (stat_pipe(url, &one) && stat_pipe(other_url, &other) && one.st_dev == other.st_dev && one.st_ino == other.st_ino);
}

/* Whether a PassListenSocket request names a unix socket whose file no longer leads to it. Envoy must then bind a new one. */
static bool is_unreachable_pipe(const uint8_t *request, size_t size) {
  char url[MAX_URL_BYTES] = {0}, path[MAX_PIPE_PATH_BYTES];
  if (read_socket_url(request, size, url) == NULL) return false;
  struct sockaddr_un address = {.sun_family = AF_UNIX};
  int length = format_pipe_path(url, path);
  if (length < 0 || (size_t)length >= sizeof address.sun_path) return false;
  memcpy(address.sun_path, path, (size_t)length);
  /* A datagram socket gets EPROTOTYPE from a stream socket that is in use, and Envoy sees no connection. */
  int fd = socket(AF_UNIX, SOCK_DGRAM, 0);
  bool is_unreachable = connect(fd, (struct sockaddr *)&address, sizeof address) != 0 && (errno == ENOENT || errno == ECONNREFUSED);
  close_fd(&fd);
  return is_unreachable;
}

/* Returns a new descriptor for the socket that a PassListenSocket request names, or -1 if none is kept. */
static int copy_kept_socket(const uint8_t *request, size_t size) {
  char url[MAX_URL_BYTES] = {0};
  const uint8_t *at = read_socket_url(request, size, url), *end = request + size;
  if (at == NULL) return -1;
  normalize_url(url);
  size_t worker = 0;
  if (at < end && *at == 0x10) {
    int shift = 0;
    for (at++; at < end && shift < 28; shift += 7) {
      worker |= (size_t)(*at & 0x7F) << shift;
      if ((*at++ & 0x80) == 0) break;
    }
  }
  /* Any further field, such as a network namespace, makes it another socket. */
  for (size_t i = 0; at == end && i < kept_socket_count; i++) {
    if (is_same_socket(url, kept_sockets[i].url) && worker-- == 0) return dup(kept_sockets[i].fd);
  }
  return -1;
}

static void close_kept_sockets(void) {
  while (kept_socket_count > 0) close(kept_sockets[--kept_socket_count].fd);
}
