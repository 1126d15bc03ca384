/*
 * Forwards connections from the admin address of the bootstrap to Envoy's private admin socket, which is `admin` in the
 * working directory (docs/design/adr/0027-private-admin.md). Part of relay.c.
 *
 * It has no buffers: it peeks at the data, and consumes as much as the other side has taken.
 *
 * A draining Envoy 1.40 leaves its admin connections open, so a scraper would read its frozen statistics until it exits.
 * After the commit this forwarder therefore closes each connection when it is idle, or after its next response.
 */
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/resource.h>

enum {
  MAX_ADMIN_LINKS = 4096,
  ADMIN_RETRY_MS = 20,
  ADMIN_ACCEPT_MS = 250, /* How long Envoy may take to accept a connection before it is told to close its socket. */
  ADMIN_IDLE_MS = 1000,  /* After this long without data, a link is between two requests. */
};
enum side { CLIENT, ENVOY };

struct admin_link {
  int fds[2];
  bool is_blocked[2]; /* This side has sent more than the other one takes. */
  bool has_client_closed;
  bool has_response;       /* Envoy has sent something, so it has accepted this connection. */
  bool is_waiting;         /* The client was the last to send. */
  bool has_response_ended; /* Envoy was the last to send, and that was the end of a chunked response. */
  int64_t opened_at_ms, active_at_ms;
};

static int admin_listener = -1; /* Shared with the relays of other epochs. Only that of the serving epoch accepts. */
static int admin_socket_file = -1; /* An O_PATH descriptor, which still leads to Envoy if the file is removed. */
static int64_t admin_retry_at_ms; /* 0 unless an accept has just failed. */
static struct admin_link admin_links[MAX_ADMIN_LINKS];
static size_t admin_link_count, max_admin_links;

/* Returns a new connection to Envoy's admin, or -1 if that does not listen yet or has a full backlog. */
static int connect_to_admin(void) {
  struct sockaddr_un address = {.sun_family = AF_UNIX, .sun_path = "admin"};
  if (admin_socket_file >= 0) snprintf(address.sun_path, sizeof address.sun_path, "/proc/self/fd/%d", admin_socket_file);
  int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0);
  if (fd >= 0 && connect(fd, (struct sockaddr *)&address, sizeof address) != 0) close_fd(&fd);
  return fd;
}

/* Leaves half of the descriptors to the hot restart protocol, however many clients connect. */
static void limit_admin_links(void) {
  struct rlimit limit;
  bool is_low = getrlimit(RLIMIT_NOFILE, &limit) == 0 && limit.rlim_cur / 4 < MAX_ADMIN_LINKS;
  max_admin_links = is_low ? limit.rlim_cur / 4 : MAX_ADMIN_LINKS;
}

/* Whether a connection may still be in the backlog of Envoy's socket, where ShutdownAdmin would reset it. */
static bool has_unaccepted_admin_link(void) {
  int64_t since_ms = now_ms() - ADMIN_ACCEPT_MS;
  for (size_t i = 0; i < admin_link_count; i++) {
    if (!admin_links[i].has_response && admin_links[i].opened_at_ms > since_ms) return true;
  }
  return false;
}

/* Whether a request would fail if Envoy exited now. */
static bool is_admin_busy(void) {
  int64_t since_ms = now_ms() - ADMIN_IDLE_MS;
  for (size_t i = 0; i < admin_link_count; i++) {
    const struct admin_link *link = &admin_links[i];
    if (link->is_waiting || link->is_blocked[ENVOY] || link->active_at_ms > since_ms) return true;
  }
  return false;
}

static bool is_admin_link_idle(const struct admin_link *link) {
  return link->has_response_ended && now_ms() - link->active_at_ms >= ADMIN_IDLE_MS;
}

static void close_admin_link(struct admin_link *link) {
  close(link->fds[CLIENT]);
  close(link->fds[ENVOY]);
  *link = admin_links[--admin_link_count];
}

/* Makes room for a new client, so that silent connections cannot lock out a health checker. */
static void close_longest_idle_admin_link(void) {
  struct admin_link *oldest = admin_links;
  for (size_t i = 1; i < admin_link_count; i++) {
    if (admin_links[i].active_at_ms < oldest->active_at_ms) oldest = &admin_links[i];
  }
  close_admin_link(oldest);
}

/* Connects to Envoy before it accepts, so that a client stays queued as long as Envoy cannot take it. */
static void accept_admin_client(void) {
  int envoy = connect_to_admin();
  /* The marker is read last, so that a connection that was opened after the commit does not reach this Envoy. */
  int client = envoy < 0 || is_draining() ? -1 : accept4(admin_listener, NULL, NULL, SOCK_NONBLOCK);
  if (client < 0) {
    close_fd(&envoy);
    admin_retry_at_ms = now_ms() + ADMIN_RETRY_MS;
    return;
  }
  int on = 1;
  setsockopt(client, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  /* Otherwise an out-of-band byte makes a unix socket permanently readable. */
  setsockopt(client, SOL_SOCKET, SO_OOBINLINE, &on, sizeof on);
  if (admin_link_count > 0 && admin_link_count >= max_admin_links) close_longest_idle_admin_link();
  int64_t now = now_ms();
  admin_links[admin_link_count++] =
      (struct admin_link){.fds = {[CLIENT] = client, [ENVOY] = envoy}, .opened_at_ms = now, .active_at_ms = now};
}

static bool ends_with(const uint8_t *bytes, size_t size, const char *suffix) {
  size_t length = strlen(suffix);
  return size >= length && memcmp(bytes + size - length, suffix, length) == 0;
}

/* Returns the length of the HTTP/1.1 request line that the bytes start with, or 0. */
static size_t measure_request_line(const uint8_t *bytes, size_t size) {
  const uint8_t *newline = memchr(bytes, '\n', size);
  size_t length = newline == NULL ? 0 : (size_t)(newline - bytes) + 1;
  return ends_with(bytes, length, " HTTP/1.1\r\n") ? length : 0;
}

/* Passes on what one side has sent. Returns false when the link is finished. */
static bool pump_admin_link(struct admin_link *link, enum side from) {
  static uint8_t bytes[1 << 16];
  if (from == CLIENT && link->has_client_closed) return true;
  ssize_t count = recv(link->fds[from], bytes, sizeof bytes, MSG_PEEK);
  if (count < 0) return errno == EAGAIN;
  if (count == 0 && from == ENVOY) return false;
  bool is_last_request = from == CLIENT && !link->is_waiting && is_draining();
  ssize_t line = is_last_request ? (ssize_t)measure_request_line(bytes, (size_t)count) : 0;
  ssize_t sent = count == 0 ? 0 : send(link->fds[!from], bytes, (size_t)(line > 0 ? line : count), 0);
  link->is_blocked[from] = sent < 0 && errno == EAGAIN;
  if (sent > 0) {
    static const char CLOSE_HEADER[] = "connection: close\r\n";
    if (sent == line && send(link->fds[ENVOY], CLOSE_HEADER, strlen(CLOSE_HEADER), 0) < 0) return false;
    link->is_waiting = from == CLIENT;
    link->has_response_ended = from == ENVOY && ends_with(bytes, (size_t)sent, "\r\n0\r\n\r\n");
    link->has_response |= from == ENVOY;
    link->active_at_ms = now_ms();
    return recv(link->fds[from], bytes, (size_t)sent, 0) == sent;
  }
  if (link->is_blocked[from]) return true;
  if (from == ENVOY) return false;
  /* Envoy may still have a response for this client. */
  shutdown(link->fds[ENVOY], SHUT_WR);
  return link->has_client_closed = true;
}

/* Fills in the listener and then two entries for each link, and returns their number. */
static size_t watch_admin_sockets(struct pollfd *watched, bool is_serving) {
  if (now_ms() >= admin_retry_at_ms) admin_retry_at_ms = 0;
  bool accepts = is_serving && admin_retry_at_ms == 0;
  watched[0] = (struct pollfd){accepts ? admin_listener : -1, POLLIN, 0};
  for (size_t i = 0; i < admin_link_count; i++) {
    const struct admin_link *link = &admin_links[i];
    for (int side = CLIENT; side <= ENVOY; side++) {
      bool reads = !link->is_blocked[side] && !(side == CLIENT && link->has_client_closed);
      short events = (short)((reads ? POLLIN : 0) | (link->is_blocked[!side] ? POLLOUT : 0));
      watched[1 + 2 * i + (size_t)side] = (struct pollfd){events == 0 ? -1 : link->fds[side], events, 0};
    }
  }
  return 1 + 2 * admin_link_count;
}

/* Serves the links for which poll(2) has reported an event in the entries of `watch_admin_sockets`. */
static void serve_admin_links(const struct pollfd *watched) {
  if (admin_listener >= 0 && admin_socket_file < 0 && access("/proc/self/fd", F_OK) == 0) {
    admin_socket_file = open("admin", O_PATH);
  }
  for (size_t i = admin_link_count; i-- > 0;) {
    struct admin_link *link = &admin_links[i];
    bool is_ready = (watched[1 + 2 * i].revents | watched[2 + 2 * i].revents) != 0;
    if (is_ready && pump_admin_link(link, CLIENT) && pump_admin_link(link, ENVOY)) continue;
    if (!is_ready && !(journal->is_draining && is_admin_link_idle(link))) continue;
    close_admin_link(link);
  }
}
