/*
 * epochd-relay is the only hot restart peer of one Envoy: it has the socket names of that Envoy's parent and child. It
 * never blocks, always gives its Envoy a reply, and exits with it. docs/design/adr/0014-relay.md has the design.
 *
 *   epochd-relay MODE PID SOCKET_PATH SUFFIX ADMIN_FD FD... KEPT_FD...
 *
 * MODE         `spawned` if the relay has had these sockets since Envoy started, or else `adopted`.
 * PID          Envoy's pid, or 0 if it is not known.
 * SOCKET_PATH  Envoy's --socket-path. A leading `@` means abstract sockets.
 * SUFFIX       The number at the end of Envoy's own socket names.
 * ADMIN_FD     The socket that listens on the admin address, or `-`.
 * FD...        The inherited descriptors, in the order of `enum descriptor`. epochd keeps them open, so that a restarted
 *              relay finds every queued message.
 * KEPT_FD...   Listen sockets for Envoy to inherit.
 *
 * The working directory is the epoch's socket directory. Its symlink `parent` leads to the predecessor's. epochd commits
 * a handoff by creating the file `draining` there, and aborts one by creating the file `aborted` here.
 */
#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

/* The same order as in lib/adapters/relay/relay_process.ts. */
enum descriptor {
  REQUESTS,       /* Datagram socket with the name of Envoy's parent. */
  REPLIES,        /* Datagram socket with the name of Envoy's child. */
  PACKETS,        /* Datagram socket with the child's name for forwarded UDP packets. */
  RPC_LISTENER,   /* Stream socket `rpc`: each connection passes one request to Envoy and gets the reply. */
  UDP_LISTENER,   /* Seqpacket socket `udp`: the newest connection gets the UDP packets that Envoy forwards. */
  STATS_LISTENER, /* Stream socket `stats`: the newest connection supplies the replies to Envoy's Stats requests. */
  SIGNALS,        /* Datagram socket `signal`: each byte is a signal for Envoy, or an `enum command`. */
  JOURNAL,        /* A memfd for `struct journal`. */
  DESCRIPTOR_COUNT
};

/* The same values as in lib/adapters/relay/relay_client.ts. */
enum command { COMMIT = 'C', DRAIN = 'D', SHARE_ADMIN_LISTENER = 'A' };
enum rpc_flag { HAS_SUPERVISOR = 1, IS_ADMIN_BUSY = 2 };

/* Field numbers in Envoy's HotRestartMessage (source/server/hot_restart.proto). */
enum { REQUEST_FIELD = 1, REPLY_FIELD = 2 };
enum { PASS_LISTEN_SOCKET = 1, SHUTDOWN_ADMIN, STATS, DRAIN_LISTENERS, TERMINATE, FORWARDED_UDP_PACKET, TEST_CONNECTION };

enum {
  LENGTH_BYTES = 8,     /* Each message starts with its big-endian length. */
  CHUNK_BYTES = 4096,   /* Envoy sends and expects a longer message in datagrams of this size. */
  HEADER_BYTES = 16,    /* An `rpc` response starts with two big-endian numbers; see `finish_rpc`. */
  MAX_PACKET_BYTES = 1 << 17,
  MAX_STATS_BYTES = 1 << 26,
  TICK_MS = 250,
  IDLE_TICK_MS = 1000,
  REPLY_TIMEOUT_MS = 1000,  /* For epochd's statistics, and for a request that may have no reply. */
  CLIENT_TIMEOUT_MS = 5000, /* For an `rpc` client that neither writes nor reads. */
  DRAINING_PARENT_TIMEOUT_MS = 3000,
  ORPHAN_EXIT_MS = 5000, /* How long Envoy may take to exit after its supervisor has died. */
  PACKETS_PER_ROUND = 64,
};

static const uint8_t EMPTY_STATS_REPLY[] = {0, 0, 0, 0, 0, 0, 0, 4, 0x12, 2, STATS << 3 | 2, 0};
static const uint8_t NOT_RECOGNIZED_REPLY[] = {0, 0, 0, 0, 0, 0, 0, 2, 0x18, 1};
static const uint8_t SOCKET_REPLY[] = {0, 0, 0, 0, 0, 0, 0, 4, 0x12, 2, PASS_LISTEN_SOCKET << 3 | 2, 0};
static const uint8_t TERMINATE_REQUEST[] = {0, 0, 0, 0, 0, 0, 0, 4, 0x0A, 2, TERMINATE << 3 | 2, 0};
/* A request without a type. Envoy responds with NOT_RECOGNIZED_REPLY, after its replies to all earlier requests. */
static const uint8_t BARRIER_REQUEST[] = {0, 0, 0, 0, 0, 0, 0, 2, 0x0A, 0};

/*
 * The progress of a message that is being sent to Envoy. Envoy aborts or hangs if a chunk is missing or repeated, so a
 * restarted relay must know exactly what was sent. sendmmsg(2) stores `msg_len` before it returns, which no SIGKILL can
 * interrupt. Chunks use the two headers in turn, so that the single store to `chunks_sent` completes each step.
 */
struct outbox {
  volatile size_t length; /* 0 if there is no message. */
  volatile size_t chunks_sent;
  struct mmsghdr headers[2];
};

/* The state that survives a restart of the relay. */
struct journal {
  bool has_run;
  bool is_live;        /* Envoy has sent DrainListeners. */
  bool is_committed;   /* The predecessor is draining or gone. */
  bool is_draining;
  size_t drain_requests_sent;
  bool has_udp_socket; /* Envoy has inherited a UDP socket. */
  bool is_detached;    /* Envoy has sent Terminate, and so expects nothing more from a parent. */
  bool reply_has_fd;
  volatile bool is_envoy_busy; /* Envoy may owe a reply. */
  uint64_t dropped_packets;
  struct mmsghdr request_header; /* `msg_len` is 0 unless a request from Envoy is being handled. */
  uint8_t request[CHUNK_BYTES];
  struct outbox reply, packet;
  uint8_t packet_bytes[MAX_PACKET_BYTES];
  uint8_t reply_bytes[MAX_STATS_BYTES];
};

/* A message that is being received in pieces. */
struct inbox {
  uint8_t *bytes;
  size_t capacity, received;
};

static int fds[DESCRIPTOR_COUNT];
static struct journal *journal;
static pid_t envoy_pid;
static const char *socket_path, *suffix;

/* ------------------------------------------------------------------ messages */

static uint64_t read_u64(const uint8_t *bytes) {
  uint64_t value = 0;
  for (int i = 0; i < 8; i++) value = value << 8 | bytes[i];
  return value;
}

static void write_u64(uint8_t *bytes, uint64_t value) {
  for (int i = 7; i >= 0; i--, value >>= 8) bytes[i] = (uint8_t)value;
}

/* Returns the size of the message that starts here, including its length field, or 0 if it exceeds `limit`. */
static size_t message_size(const uint8_t *bytes, size_t limit) {
  uint64_t length = read_u64(bytes);
  return length > limit - LENGTH_BYTES ? 0 : LENGTH_BYTES + (size_t)length;
}

static bool is_whole_message(const uint8_t *bytes, size_t size) {
  return size >= LENGTH_BYTES && message_size(bytes, size) == size;
}

/* Moves `*at` into the length-delimited protobuf field there, and returns its number. Returns 0 for anything else. */
static int enter_field(const uint8_t **at, const uint8_t *end) {
  if (*at >= end || (**at & 0x87) != 2) return 0;
  int number = *(*at)++ >> 3;
  while (*at < end && (**at & 0x80) != 0) (*at)++;
  if (*at == end) return 0;
  (*at)++;
  return number;
}

/* Returns the type of a request or reply, or 0 if it is unknown or the message is not of this `kind`. */
static int message_type(const uint8_t *bytes, size_t size, int kind) {
  const uint8_t *at = bytes + LENGTH_BYTES, *end = bytes + size;
  if (size < LENGTH_BYTES || enter_field(&at, end) != kind) return 0;
  int type = enter_field(&at, end);
  return type <= TEST_CONNECTION ? type : 0;
}

static bool has_reply(int type) { return type == PASS_LISTEN_SOCKET || type == SHUTDOWN_ADMIN || type == STATS; }

/* Whether a PassListenSocket request names a UDP address. */
static bool is_for_udp(const uint8_t *bytes, size_t size) {
  const uint8_t *at = bytes + LENGTH_BYTES, *end = bytes + size;
  for (int depth = 0; depth < 3; depth++) {
    if (enter_field(&at, end) != 1) return false;
  }
  return end - at >= 4 && memcmp(at, "udp:", 4) == 0;
}

/* ------------------------------------------------------------------- sockets */

static int64_t now_ms(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static void close_fd(int *fd) {
  if (*fd >= 0) close(*fd);
  *fd = -1;
}

static void create_marker(const char *path) {
  int fd = open(path, O_WRONLY | O_CREAT | O_NOFOLLOW, 0600);
  close_fd(&fd);
}

/* Connects a datagram socket to the Envoy socket with this role. It then receives from no other sender. */
static bool connect_to_envoy(int fd, const char *role) {
  struct sockaddr_un address = {.sun_family = AF_UNIX};
  snprintf(address.sun_path, sizeof address.sun_path, "%s_%s_%s", socket_path, role, suffix);
  if (address.sun_path[0] == '@') address.sun_path[0] = 0;
  return connect(fd, (struct sockaddr *)&address, sizeof address) == 0;
}

/* Connects to a socket of the predecessor's relay. Returns -1 and sets errno on failure. */
static int connect_to_parent(const char *name, int type) {
  struct sockaddr_un address = {.sun_family = AF_UNIX};
  snprintf(address.sun_path, sizeof address.sun_path, "parent/%s", name);
  int fd = socket(AF_UNIX, type | SOCK_NONBLOCK, 0);
  if (fd < 0 || connect(fd, (struct sockaddr *)&address, sizeof address) == 0) return fd;
  int error = errno;
  close(fd);
  errno = error;
  return -1;
}

/* Replaces `*connection` with a newer one, if the listener has any. */
static bool accept_connection(enum descriptor listener, int *connection) {
  int fd = accept4(fds[listener], NULL, NULL, SOCK_NONBLOCK);
  if (fd < 0) return false;
  close_fd(connection);
  *connection = fd;
  return true;
}

union fd_control {
  struct cmsghdr header;
  uint8_t bytes[CMSG_SPACE(sizeof(int))];
};

static void attach_fd(struct msghdr *message, union fd_control *control, int fd) {
  if (fd < 0) return;
  *control = (union fd_control){.bytes = {0}};
  control->header = (struct cmsghdr){.cmsg_len = CMSG_LEN(sizeof fd), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
  memcpy(CMSG_DATA(&control->header), &fd, sizeof fd);
  message->msg_control = control;
  message->msg_controllen = CMSG_LEN(sizeof fd);
}

/* Like recv(2), and stores a descriptor that comes with the data in `*passed_fd`, or drops it if that is NULL. */
static ssize_t receive(int fd, uint8_t *into, size_t capacity, int *passed_fd) {
  union fd_control control = {.bytes = {0}};
  struct iovec data = {into, capacity};
  struct msghdr message = {.msg_iov = &data, .msg_iovlen = 1};
  if (passed_fd != NULL) {
    message.msg_control = &control;
    message.msg_controllen = CMSG_LEN(sizeof(int));
  }
  ssize_t count = recvmsg(fd, &message, MSG_DONTWAIT);
  if (count >= 0 && passed_fd != NULL && control.header.cmsg_type == SCM_RIGHTS &&
      control.header.cmsg_len == CMSG_LEN(sizeof(int))) {
    close_fd(passed_fd);
    memcpy(passed_fd, CMSG_DATA(&control.header), sizeof(int));
  }
  return count;
}

/*
 * Receives Envoy's datagrams until a message is complete, and returns its size. Returns 0 if more is needed. A datagram
 * that cannot start a message is dropped: it belongs to one whose start an earlier relay has read.
 */
static size_t receive_message(int fd, struct inbox *inbox, int *passed_fd) {
  for (;;) {
    ssize_t count = receive(fd, inbox->bytes + inbox->received, CHUNK_BYTES, passed_fd);
    if (count < 0) return 0;
    inbox->received += (size_t)count;
    size_t size = inbox->received < LENGTH_BYTES ? 0 : message_size(inbox->bytes, inbox->capacity - CHUNK_BYTES);
    if (inbox->received < size && count == CHUNK_BYTES) continue;
    bool is_complete = size > 0 && inbox->received == size;
    inbox->received = 0;
    if (is_complete) return size;
    if (passed_fd != NULL) close_fd(passed_fd);
  }
}

static void fill_outbox(struct outbox *outbox, size_t length) {
  outbox->chunks_sent = 0;
  outbox->headers[0].msg_len = 0;
  __sync_synchronize();
  outbox->length = length;
}

/* Sends as many chunks as the connected socket takes. Returns true once all are sent, or Envoy has exited. */
static bool flush_outbox(int fd, struct outbox *outbox, uint8_t *bytes, int passed_fd) {
  for (size_t at; (at = outbox->chunks_sent * CHUNK_BYTES) < outbox->length; outbox->chunks_sent++) {
    struct mmsghdr *header = &outbox->headers[outbox->chunks_sent % 2];
    if (header->msg_len == 0) {
      union fd_control control;
      struct iovec data = {bytes + at, outbox->length - at < CHUNK_BYTES ? outbox->length - at : CHUNK_BYTES};
      header->msg_hdr = (struct msghdr){.msg_iov = &data, .msg_iovlen = 1};
      attach_fd(&header->msg_hdr, &control, passed_fd);
      /* Not musl's sendmmsg, which calls sendmsg and stores `msg_len` itself. */
      if (syscall(SYS_sendmmsg, fd, header, 1, MSG_DONTWAIT) < 0) return errno != EAGAIN && errno != ENOBUFS;
    }
    outbox->headers[(outbox->chunks_sent + 1) % 2].msg_len = 0;
    __sync_synchronize();
  }
  return true;
}

/* Returns the pages of a large message to the kernel, so that an idle relay stays small. */
static void release_pages(uint8_t *bytes, size_t length, int advice) {
  size_t page = (size_t)sysconf(_SC_PAGESIZE), skipped = page - (uintptr_t)bytes % page;
  if (length >= skipped + page) madvise(bytes + skipped, (length - skipped) / page * page, advice);
}

static bool is_draining(void) {
  if (!journal->is_draining) journal->is_draining = access("draining", F_OK) == 0;
  return journal->is_draining;
}

static bool is_aborted(void) { return journal->is_draining && access("aborted", F_OK) == 0; }

#include "admin_forwarder.h"
#include "kept_sockets.h"

/* ----------------------------------------------- requests from Envoy, as a child */

static int reply_fd = -1;
static int upstream = -1; /* The connection to the `rpc` socket of the predecessor's relay. */
static uint8_t upstream_response[HEADER_BYTES + CHUNK_BYTES + 1];
static size_t upstream_received;
static int64_t upstream_asked_at_ms;
static bool is_parent_hung;

static int supplier = -1; /* epochd's connection to `stats`. */
static struct inbox supplied;
static int64_t supplier_asked_at_ms; /* 0 unless a reply from the supplier is outstanding. */

static int udp_link = -1; /* The connection to the `udp` socket of the predecessor's relay. */
static int64_t udp_link_retry_at_ms;
static int udp_output; /* A datagram socket connected to the one on which Envoy takes forwarded packets. */
static bool is_udp_output_connected;

static void finish_request(void) {
  journal->request_header.msg_len = 0;
  close_fd(&reply_fd);
}

static void queue_reply(const uint8_t *bytes, size_t size) {
  memcpy(journal->reply_bytes, bytes, size);
  journal->reply_has_fd = reply_fd >= 0;
  fill_outbox(&journal->reply, size);
}

/* Whether this Envoy has taken over, so that no predecessor accepts connections any more. */
static bool is_committed(void) {
  if (journal->is_committed || is_aborted()) return journal->is_committed;
  journal->is_committed = access("parent/rpc", F_OK) != 0 || access("parent/draining", F_OK) == 0;
  return journal->is_committed;
}

/* Returns when the first epoch of the chain started, in Unix seconds. epochd stores that in the symlink `started`. */
static uint64_t read_start_time(void) {
  char text[24] = {0};
  return readlink("started", text, sizeof text - 1) > 0 ? strtoull(text, NULL, 10) : (uint64_t)time(NULL);
}

/* Replies as if the predecessor had no sockets and no statistics. */
static void answer_without_parent(int type) {
  close_fd(&reply_fd);
  if (type == SHUTDOWN_ADMIN) {
    /* original_start_time_unix_seconds is a varint of five bytes, and enable_reuse_port_default is true. */
    uint8_t reply[] = {0, 0, 0, 0, 0, 0, 0, 12, 0x12, 10, SHUTDOWN_ADMIN << 3 | 2, 8, 0x08, 0, 0, 0, 0, 0, 0x10, 1};
    uint64_t started = read_start_time();
    for (int i = 0; i < 5; i++) reply[13 + i] = (uint8_t)(((started >> 7 * i) & 0x7F) | (i < 4 ? 0x80 : 0));
    queue_reply(reply, sizeof reply);
  } else if (has_reply(type)) {
    /* Envoy binds a new socket if PassListenSocket gets any other reply. With a single reply, one too many is harmless. */
    queue_reply(EMPTY_STATS_REPLY, sizeof EMPTY_STATS_REPLY);
  } else if (type == 0) {
    queue_reply(NOT_RECOGNIZED_REPLY, sizeof NOT_RECOGNIZED_REPLY);
  } else {
    finish_request();
  }
}

/* Passes the request to the predecessor's relay. If that dies, the request is repeated for its replacement. */
static void forward_to_parent(int type) {
  size_t size = journal->request_header.msg_len;
  /*
   * Neither a LIVE Envoy nor the replacement of a crashed one, whose parent is draining, may wait for long. The request
   * stays queued, so a parent that continues still gets it.
   */
  bool is_overdue = upstream >= 0 && now_ms() - upstream_asked_at_ms >= DRAINING_PARENT_TIMEOUT_MS;
  if (is_overdue && (journal->is_live || access("parent/draining", F_OK) == 0)) {
    is_parent_hung = true;
    close_fd(&upstream);
    answer_without_parent(type);
    return;
  }
  if (is_parent_hung && type != TERMINATE) {
    answer_without_parent(type);
    return;
  }
  if (upstream < 0) {
    upstream_asked_at_ms = now_ms();
    upstream_received = 0;
    close_fd(&reply_fd);
    upstream = connect_to_parent("rpc", SOCK_STREAM);
    if (upstream < 0) {
      if (errno == ECONNREFUSED || errno == ENOENT) answer_without_parent(type);
      return;
    }
    if (send(upstream, journal->request, size, MSG_DONTWAIT) != (ssize_t)size) close_fd(&upstream);
    return;
  }
  ssize_t count;
  while ((count = receive(upstream, upstream_response + upstream_received, sizeof upstream_response - upstream_received,
                          &reply_fd)) > 0) {
    upstream_received += (size_t)count;
  }
  if (count < 0 && errno == EAGAIN) return;
  close_fd(&upstream);
  if (upstream_received < HEADER_BYTES) return;
  const uint8_t *reply = upstream_response + HEADER_BYTES;
  size_t reply_size = upstream_received - HEADER_BYTES;
  bool is_expected = type == 0 || (has_reply(type) && message_type(reply, reply_size, REPLY_FIELD) == type);
  if (!is_whole_message(reply, reply_size) || !is_expected) {
    if (type == 0) finish_request();
    else answer_without_parent(type);
    return;
  }
  if (type != PASS_LISTEN_SOCKET) close_fd(&reply_fd);
  if (reply_fd >= 0 && is_for_udp(journal->request, size)) journal->has_udp_socket = true;
  queue_reply(reply, reply_size);
}

static void reset_supplied_stats(void) {
  release_pages(supplied.bytes, supplied.received, MADV_DONTNEED);
  supplied.received = 0;
  supplier_asked_at_ms = 0;
}

/* Reads what epochd has supplied so far. Returns true if that is a whole message. */
static bool read_supplied_stats(void) {
  if (accept_connection(STATS_LISTENER, &supplier)) {
    reset_supplied_stats();
    if (journal->is_detached) (void)send(supplier, "T", 1, MSG_DONTWAIT);
  }
  while (supplier >= 0) {
    size_t size = supplied.received < LENGTH_BYTES ? LENGTH_BYTES : message_size(supplied.bytes, supplied.capacity);
    /* Read on after a whole message too, to notice that epochd has died. */
    size_t missing = size > supplied.received ? size - supplied.received : 0;
    uint8_t excess;
    ssize_t count = missing > 0 ? read(supplier, supplied.bytes + supplied.received, missing) : read(supplier, &excess, 1);
    if (count < 0 && errno == EAGAIN) return is_whole_message(supplied.bytes, supplied.received);
    if (count > 0 && missing > 0) {
      supplied.received += (size_t)count;
    } else {
      close_fd(&supplier);
      reset_supplied_stats();
    }
  }
  return false;
}

/* Replies with epochd's statistics, or with none if it is absent or slow. A late reply serves the next request. */
static void answer_stats_request(bool is_supplied) {
  if (is_supplied) {
    if (message_type(supplied.bytes, supplied.received, REPLY_FIELD) == STATS) queue_reply(supplied.bytes, supplied.received);
    else answer_without_parent(STATS);
    reset_supplied_stats();
    return;
  }
  if (supplier >= 0 && supplier_asked_at_ms == 0 && write(supplier, "S", 1) == 1) supplier_asked_at_ms = now_ms();
  if (supplier_asked_at_ms == 0 || now_ms() - supplier_asked_at_ms >= REPLY_TIMEOUT_MS) answer_without_parent(STATS);
}

static void connect_udp_link(void) {
  if (udp_link >= 0 || !journal->is_live || journal->is_detached || now_ms() < udp_link_retry_at_ms) return;
  /* The predecessor's packets go to its newest connection, which must be that of the next successor. */
  if (!is_aborted()) udp_link = connect_to_parent("udp", SOCK_SEQPACKET);
  if (udp_link < 0) udp_link_retry_at_ms = now_ms() + IDLE_TICK_MS;
}

static void handle_request(bool is_supplied) {
  size_t size = journal->request_header.msg_len;
  int type = message_type(journal->request, size, REQUEST_FIELD);
  if (!is_whole_message(journal->request, size)) {
    finish_request();
  } else if (type == STATS) {
    answer_stats_request(is_supplied);
  } else if (type == DRAIN_LISTENERS) {
    journal->is_live = true;
    close_kept_sockets();
    /* The marker tells every supervisor that the predecessor must run until this Envoy sends Terminate. */
    if (journal->has_udp_socket) create_marker("parent/shares-udp");
    else unlink("parent/shares-udp");
    connect_udp_link();
    create_marker("live");
    finish_request();
  } else if (type == TERMINATE) {
    if (!journal->is_detached && supplier >= 0) (void)send(supplier, "T", 1, MSG_DONTWAIT);
    journal->is_detached = true;
    /* Envoy now reads the shared UDP sockets, and would take the predecessor's packets. Otherwise epochd decides. */
    if (journal->is_live && journal->has_udp_socket && is_committed()) forward_to_parent(type);
    else finish_request();
  } else if (type == SHUTDOWN_ADMIN || type == TEST_CONNECTION || (journal->is_live && has_reply(type))) {
    /* The predecessor keeps its admin until the commit, and a LIVE Envoy must not wait for it. */
    answer_without_parent(type);
  } else if (upstream < 0 && is_unreachable_pipe(journal->request, size)) {
    answer_without_parent(type);
  } else if (type == PASS_LISTEN_SOCKET && upstream < 0 && (reply_fd = copy_kept_socket(journal->request, size)) >= 0) {
    queue_reply(SOCKET_REPLY, sizeof SOCKET_REPLY);
  } else {
    forward_to_parent(type);
  }
}

static void serve_envoy_requests(void) {
  for (;;) {
    bool is_supplied = read_supplied_stats();
    struct mmsghdr *header = &journal->request_header;
    if (journal->reply.length > 0) {
      connect_to_envoy(fds[REQUESTS], "child");
      if (!flush_outbox(fds[REQUESTS], &journal->reply, journal->reply_bytes, reply_fd)) return;
      finish_request();
      release_pages(journal->reply_bytes, journal->reply.length, MADV_REMOVE);
      journal->reply.length = 0;
    }
    if (header->msg_len == 0) {
      struct iovec data = {journal->request, sizeof journal->request};
      header->msg_hdr = (struct msghdr){.msg_iov = &data, .msg_iovlen = 1};
      if (recvmmsg(fds[REQUESTS], header, 1, MSG_DONTWAIT, NULL) <= 0) return;
    }
    handle_request(is_supplied);
    if (header->msg_len > 0 && journal->reply.length == 0) return;
  }
}

/* Gives Envoy the UDP packets that its predecessor has forwarded, as fast as it takes them. */
static void deliver_packets(void) {
  connect_udp_link();
  for (int i = 0; i < PACKETS_PER_ROUND; i++) {
    if (journal->packet.length > 0) {
      if (!is_udp_output_connected) is_udp_output_connected = connect_to_envoy(udp_output, "udp_child");
      if (!flush_outbox(udp_output, &journal->packet, journal->packet_bytes, -1)) return;
      journal->packet.length = 0;
    }
    if (udp_link < 0) return;
    ssize_t count = recv(udp_link, journal->packet_bytes, sizeof journal->packet_bytes, MSG_DONTWAIT);
    if (count < 0 && errno == EAGAIN) return;
    if (count <= 0) close_fd(&udp_link);
    else if (is_whole_message(journal->packet_bytes, (size_t)count)) fill_outbox(&journal->packet, (size_t)count);
  }
}

/* ------------------------------------------------ requests to Envoy, as a parent */

/* The one `rpc` request in progress. Envoy handles them one at a time too. */
static struct {
  enum { IDLE, READING, SENDING, AWAITING, WRITING } step;
  int client, passed_fd, type;
  bool is_barrier;
  int64_t active_at_ms;
  uint8_t request[CHUNK_BYTES];
  size_t request_size, response_size, written;
  uint8_t *response; /* The header, followed by `reply.bytes`. */
  struct inbox reply;
} rpc = {.client = -1, .passed_fd = -1};

static int udp_successor = -1; /* The successor's connection to `udp`. */
static struct inbox forwarded;

/* The requests that the successor's relay has held back. ShutdownAdmin also stops Envoy's stats flushes. */
static const uint8_t DRAIN_REQUEST_TYPES[] = {SHUTDOWN_ADMIN, DRAIN_LISTENERS};

static bool has_unsent_drain_requests(void) {
  return journal->is_draining && journal->drain_requests_sent < sizeof DRAIN_REQUEST_TYPES;
}

/* Releases the admin address, and sends Envoy those of the drain requests that it has not got yet. */
static void drain_envoy(void) {
  close_fd(&admin_listener);
  /* No other Envoy takes over the statistics of an aborted one, so it must flush them itself: skip ShutdownAdmin. */
  if (journal->drain_requests_sent == 0 && is_aborted()) journal->drain_requests_sent++;
  for (; has_unsent_drain_requests() && !has_unaccepted_admin_link(); journal->drain_requests_sent++) {
    uint8_t tag = (uint8_t)(DRAIN_REQUEST_TYPES[journal->drain_requests_sent] << 3 | 2);
    uint8_t request[] = {0, 0, 0, 0, 0, 0, 0, 4, 0x0A, 2, tag, 0};
    if (!connect_to_envoy(fds[REPLIES], "parent") || send(fds[REPLIES], request, sizeof request, MSG_DONTWAIT) < 0) return;
  }
}

/* Starts the response. Its header has the number of dropped UDP packets, and the bits of `enum rpc_flag`. */
static void finish_rpc(size_t reply_size) {
  journal->is_envoy_busy = false;
  write_u64(rpc.response, journal->dropped_packets);
  write_u64(rpc.response + 8, (supplier >= 0 ? HAS_SUPERVISOR : 0) | (is_admin_busy() ? IS_ADMIN_BUSY : 0));
  rpc.response_size = HEADER_BYTES + reply_size;
  rpc.written = 0;
  rpc.active_at_ms = now_ms();
  rpc.step = WRITING;
}

static void close_rpc(void) {
  close_fd(&rpc.client);
  close_fd(&rpc.passed_fd);
  release_pages(rpc.response, rpc.response_size, MADV_DONTNEED);
  rpc.request_size = rpc.response_size = 0;
  rpc.is_barrier = false;
  rpc.step = IDLE;
}

static void read_rpc_request(void) {
  ssize_t count = read(rpc.client, rpc.request + rpc.request_size, sizeof rpc.request - rpc.request_size);
  if (count > 0) rpc.request_size += (size_t)count;
  if (is_whole_message(rpc.request, rpc.request_size)) {
    rpc.type = message_type(rpc.request, rpc.request_size, REQUEST_FIELD);
    rpc.step = SENDING;
  } else if (count == 0 || (count < 0 && errno != EAGAIN) || now_ms() - rpc.active_at_ms >= CLIENT_TIMEOUT_MS) {
    close_rpc();
  }
}

static void send_rpc_request(void) {
  bool may_reply = rpc.type == 0 || has_reply(rpc.type);
  journal->is_envoy_busy = may_reply;
  bool is_sent = connect_to_envoy(fds[REPLIES], "parent") && send(fds[REPLIES], rpc.request, rpc.request_size, MSG_DONTWAIT) >= 0;
  if (!is_sent && errno == EAGAIN) return;
  rpc.active_at_ms = now_ms();
  if (is_sent && may_reply) rpc.step = AWAITING;
  else finish_rpc(0);
}

static void receive_rpc_reply(void) {
  for (size_t size; (size = receive_message(fds[REPLIES], &rpc.reply, &rpc.passed_fd)) > 0;) {
    /* The reply to a barrier or to an unknown request has type 0 as well. */
    if (rpc.step == AWAITING && message_type(rpc.reply.bytes, size, REPLY_FIELD) == rpc.type) {
      finish_rpc(size);
      return;
    }
    close_fd(&rpc.passed_fd);
    release_pages(rpc.reply.bytes, size, MADV_DONTNEED);
  }
  bool may_have_no_reply = rpc.type == 0 && !rpc.is_barrier;
  if (rpc.step == AWAITING && may_have_no_reply && now_ms() - rpc.active_at_ms >= REPLY_TIMEOUT_MS) finish_rpc(0);
}

static void write_rpc_response(void) {
  while (rpc.client >= 0 && rpc.written < rpc.response_size) {
    union fd_control control;
    struct iovec data = {rpc.response + rpc.written, rpc.response_size - rpc.written};
    struct msghdr message = {.msg_iov = &data, .msg_iovlen = 1};
    attach_fd(&message, &control, rpc.passed_fd);
    ssize_t count = sendmsg(rpc.client, &message, MSG_DONTWAIT);
    if (count < 0 && errno == EAGAIN && now_ms() - rpc.active_at_ms < CLIENT_TIMEOUT_MS) return;
    if (count < 0) break;
    close_fd(&rpc.passed_fd);
    rpc.written += (size_t)count;
    rpc.active_at_ms = now_ms();
  }
  close_rpc();
}

static void serve_rpc_clients(void) {
  if (rpc.step == IDLE && accept_connection(RPC_LISTENER, &rpc.client)) {
    rpc.active_at_ms = now_ms();
    rpc.step = READING;
  }
  if (rpc.step == READING) read_rpc_request();
  /* A Stats request must not overtake the drain requests, or epochd could find an epoch empty that still accepts. */
  if (rpc.step == SENDING && is_draining()) drain_envoy();
  if (rpc.step == SENDING && !has_unsent_drain_requests()) send_rpc_request();
  if (rpc.step != WRITING) receive_rpc_reply();
  if (rpc.step == WRITING) write_rpc_response();
}

/* Passes on the UDP packets that a draining Envoy forwards. Drops them if the successor is dead or too slow. */
static void forward_packets(void) {
  if (accept_connection(UDP_LISTENER, &udp_successor)) {
    int bytes = 1 << 21;
    setsockopt(udp_successor, SOL_SOCKET, SO_SNDBUF, &bytes, sizeof bytes);
    connect_to_envoy(fds[PACKETS], "udp_parent");
  }
  size_t size;
  for (int i = 0; i < PACKETS_PER_ROUND && (size = receive_message(fds[PACKETS], &forwarded, NULL)) > 0; i++) {
    if (udp_successor < 0 || send(udp_successor, forwarded.bytes, size, MSG_DONTWAIT) < 0) journal->dropped_packets++;
  }
}

/* Without a pid, only termination is possible. */
static void signal_envoy(int number) {
  if (envoy_pid > 0) {
    kill(envoy_pid, number);
  } else if ((number == SIGTERM || number == SIGKILL) && connect_to_envoy(fds[REPLIES], "parent")) {
    (void)send(fds[REPLIES], TERMINATE_REQUEST, sizeof TERMINATE_REQUEST, MSG_DONTWAIT);
  }
}

/* Sends the admin listener, if this relay has one, to the supervisor that has bound the socket `reply`. */
static void share_admin_listener(void) {
  struct sockaddr_un address = {.sun_family = AF_UNIX, .sun_path = "reply"};
  union fd_control control;
  struct msghdr message = {.msg_name = &address, .msg_namelen = sizeof address};
  attach_fd(&message, &control, admin_listener);
  (void)sendmsg(fds[SIGNALS], &message, MSG_DONTWAIT);
}

/* Handles epochd's commands, and the signals of a supervisor in another PID namespace. */
static void receive_commands(void) {
  /* A command is removed only after it has been handled, in case this relay is killed. */
  for (uint8_t byte = 0; recv(fds[SIGNALS], &byte, 1, MSG_DONTWAIT | MSG_PEEK) >= 0; byte = 0) {
    if (byte == SHARE_ADMIN_LISTENER) share_admin_listener();
    if (byte == COMMIT) {
      journal->is_committed = true;
      /* Epoch 0 sends no DrainListeners. */
      create_marker("live");
    }
    if (byte == DRAIN) journal->is_draining = true;
    if (byte == SIGTERM || byte == SIGKILL || byte == SIGUSR1 || byte == SIGCONT) signal_envoy(byte);
    (void)recv(fds[SIGNALS], &byte, 1, MSG_DONTWAIT);
  }
}

/* ----------------------------------------------------------------- main loop */

static bool has_abstract_sockets(void) { return socket_path[0] == '@'; }

static bool is_envoy_running(void) {
  if (envoy_pid > 0 && kill(envoy_pid, 0) != 0 && errno == ESRCH) return false;
  /* This also detects a zombie. The socket file does not exist yet while Envoy is being loaded. */
  return connect_to_envoy(fds[REPLIES], "parent") || (envoy_pid > 0 && errno != ECONNREFUSED);
}

/* Returns epochd's pid. It may have died before this program could call getppid(2), so ask who created a socket. */
static pid_t find_supervisor(void) {
  struct ucred creator = {0};
  getsockopt(fds[RPC_LISTENER], SOL_SOCKET, SO_PEERCRED, &creator, &(socklen_t){sizeof creator});
  return creator.pid > 0 ? creator.pid : getppid();
}

/*
 * Kills an Envoy that does not exit with its supervisor, because it hangs or had not yet set its parent-death signal.
 * An uncommitted successor gets no time, since it would accept connections without having been checked.
 */
static void kill_orphan_if_due(void) {
  static int64_t kill_at_ms;
  if (kill_at_ms == 0) kill_at_ms = now_ms() + (is_committed() ? ORPHAN_EXIT_MS : 0);
  if (now_ms() >= kill_at_ms) signal_envoy(SIGKILL);
}

/* Waits for any socket, and serves the admin connections that are ready. */
static void wait_for_work(void) {
  bool has_request = journal->request_header.msg_len > 0, is_replying = journal->reply.length > 0;
  bool uses_client = rpc.step == READING || rpc.step == WRITING;
  bool is_sending = rpc.step == SENDING && !has_unsent_drain_requests();
  const struct pollfd protocol[] = {
      {is_replying || !has_request ? fds[REQUESTS] : -1, is_replying ? POLLOUT : POLLIN, 0},
      {upstream, POLLIN, 0},
      {fds[STATS_LISTENER], POLLIN, 0},
      {supplier, POLLIN, 0},
      {journal->packet.length > 0 ? udp_output : udp_link, journal->packet.length > 0 ? POLLOUT : POLLIN, 0},
      {rpc.step == IDLE ? fds[RPC_LISTENER] : -1, POLLIN, 0},
      {uses_client ? rpc.client : -1, rpc.step == WRITING ? POLLOUT : POLLIN, 0},
      {rpc.step == WRITING ? -1 : fds[REPLIES], is_sending ? POLLIN | POLLOUT : POLLIN, 0},
      {fds[UDP_LISTENER], POLLIN, 0},
      {fds[PACKETS], POLLIN, 0},
      {fds[SIGNALS], POLLIN, 0},
  };
  enum { PROTOCOL_COUNT = sizeof protocol / sizeof *protocol };
  static struct pollfd watched[PROTOCOL_COUNT + 1 + 2 * MAX_ADMIN_LINKS];
  struct pollfd *admin = watched + PROTOCOL_COUNT;
  memcpy(watched, protocol, sizeof protocol);
  size_t count = PROTOCOL_COUNT + watch_admin_sockets(admin, is_committed());
  bool is_busy = has_request || rpc.step != IDLE || !journal->is_committed;
  bool retries = admin_retry_at_ms != 0 || has_unsent_drain_requests();
  poll(watched, count, retries ? ADMIN_RETRY_MS : is_busy ? TICK_MS : IDLE_TICK_MS);
  serve_admin_links(admin);
  if (admin[0].revents != 0) accept_admin_client();
}

/* Continues where the previous relay stopped. */
static void recover(bool is_adopted) {
  struct outbox *reply = &journal->reply;
  /* The descriptor was lost with the previous relay, so the request must be forwarded again. */
  if (journal->reply_has_fd && reply->chunks_sent == 0 && reply->headers[0].msg_len == 0) reply->length = 0;
  if (journal->is_envoy_busy) {
    memcpy(rpc.request, BARRIER_REQUEST, rpc.request_size = sizeof BARRIER_REQUEST);
    rpc.is_barrier = true;
    rpc.step = SENDING;
  }
  if (!journal->has_run && has_abstract_sockets()) {
    /* Any user can send to an abstract name until its socket is connected. */
    connect_to_envoy(fds[REPLIES], "parent");
    connect_to_envoy(fds[PACKETS], "udp_parent");
    for (int i = REPLIES; i <= PACKETS; i++) {
      while (recv(fds[i], NULL, 0, MSG_DONTWAIT) >= 0) continue;
    }
  } else if (!journal->has_run && is_adopted) {
    /* Envoy may be waiting for the reply to a request that was lost with the old sockets. */
    journal->is_live = true;
    queue_reply(EMPTY_STATS_REPLY, sizeof EMPTY_STATS_REPLY);
  }
  if (journal->is_live) close_kept_sockets();
  journal->has_run = true;
}

/* Removes the socket directory, which epochd does while it is running. */
static void remove_directory(void) {
  char path[PATH_MAX];
  DIR *directory = access("rpc", F_OK) == 0 ? opendir(".") : NULL;
  if (directory == NULL) return;
  for (struct dirent *entry; (entry = readdir(directory)) != NULL;) unlink(entry->d_name);
  closedir(directory);
  if (getcwd(path, sizeof path) != NULL) rmdir(path);
}

static void on_sigcont(int number) { (void)number; }

/* Makes the kernel send SIGCONT every second, so that a stopped relay continues even if epochd is dead or stopped. */
static void start_resume_timer(void) {
  /* Linux does not repeat a timer whose signal is ignored. */
  signal(SIGCONT, on_sigcont);
  struct sigevent event = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = SIGCONT};
  struct itimerspec every_second = {.it_interval = {1, 0}, .it_value = {1, 0}};
  timer_t timer;
  if (timer_create(CLOCK_MONOTONIC, &event, &timer) == 0) timer_settime(timer, 0, &every_second, NULL);
}

/* Allocates the buffers, whose pages take no memory until they are used. Returns false and sets errno on failure. */
static bool allocate_buffers(void) {
  /* With transparent huge pages, the first byte in each buffer would take 2 MB. */
  prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0);
  if (ftruncate(fds[JOURNAL], sizeof *journal) != 0) return false;
  journal = mmap(NULL, sizeof *journal, PROT_READ | PROT_WRITE, MAP_SHARED, fds[JOURNAL], 0);
  supplied = (struct inbox){malloc(MAX_STATS_BYTES), MAX_STATS_BYTES, 0};
  forwarded = (struct inbox){malloc(MAX_PACKET_BYTES), MAX_PACKET_BYTES, 0};
  rpc.response = malloc(HEADER_BYTES + MAX_STATS_BYTES);
  if (journal == MAP_FAILED || supplied.bytes == NULL || forwarded.bytes == NULL || rpc.response == NULL) return false;
  rpc.reply = (struct inbox){rpc.response + HEADER_BYTES, MAX_STATS_BYTES, 0};
  return true;
}

/* Parses a number that is not negative. Returns -1 for any other text. */
static int parse_number(const char *text) {
  char *end;
  long number = strtol(text, &end, 10);
  return *text < '0' || *text > '9' || *end != 0 || number > INT32_MAX ? -1 : (int)number;
}

static bool parse_arguments(int argc, char **argv) {
  if (argc < 6 + DESCRIPTOR_COUNT || (strcmp(argv[1], "spawned") != 0 && strcmp(argv[1], "adopted") != 0)) return false;
  for (int i = 0; i < DESCRIPTOR_COUNT; i++) {
    fds[i] = parse_number(argv[6 + i]);
    if (fcntl(fds[i], F_GETFD) < 0) return false;
  }
  if ((kept_sockets = calloc((size_t)argc, sizeof *kept_sockets)) == NULL) return false;
  for (int i = 6 + DESCRIPTOR_COUNT; i < argc; i++) add_kept_socket(parse_number(argv[i]));
  admin_listener = parse_number(argv[5]);
  socket_path = argv[3];
  suffix = argv[4];
  return (envoy_pid = parse_number(argv[2])) >= 0;
}

int main(int argc, char **argv) {
  if (!parse_arguments(argc, argv)) {
    fputs("epochd-relay: internal helper of epochd. Usage: spawned|adopted PID SOCKET_PATH SUFFIX ADMIN_FD FD...\n", stderr);
    return 2;
  }
  /* `pkill epochd` matches this program too. */
  const int ignored[] = {SIGHUP, SIGINT, SIGPIPE, SIGTERM, SIGUSR1, SIGUSR2};
  for (size_t i = 0; i < sizeof ignored / sizeof *ignored; i++) signal(ignored[i], SIG_IGN);
  udp_output = socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK, 0);
  if (udp_output < 0 || !allocate_buffers()) {
    perror("epochd-relay");
    return 1;
  }
  pid_t supervisor = find_supervisor();
  start_resume_timer();
  prctl(PR_SET_PDEATHSIG, SIGCONT); /* This interrupts poll(2). */
  limit_admin_links();
  bool is_adopted = strcmp(argv[1], "adopted") == 0;
  recover(is_adopted);
  for (int64_t checked_at_ms = 0;; wait_for_work()) {
    bool is_tick = now_ms() - checked_at_ms >= TICK_MS;
    bool is_orphan = (is_tick || !journal->is_committed) && getppid() != supervisor;
    /* An adopted Envoy is not this supervisor's child. It is killed only if its own supervisor never committed it. */
    if (is_adopted ? !is_committed() : is_orphan) kill_orphan_if_due();
    if (is_tick) {
      checked_at_ms = now_ms();
      /* Release the abstract names of an Envoy that still serves, because its own supervisor needs them. */
      if ((!is_draining() && is_orphan && has_abstract_sockets()) || !is_envoy_running()) {
        if (is_orphan) remove_directory();
        return 0;
      }
    }
    serve_envoy_requests();
    deliver_packets();
    forward_packets();
    serve_rpc_clients();
    receive_commands();
    if (journal->is_draining) drain_envoy();
  }
}
