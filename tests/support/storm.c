/* Connects many clients to a port of 127.0.0.1 at once, as happens after a node's restart.
 *
 * Usage: storm PORT COUNT PASSWORD tls|plain
 *
 * Each client logs in as soon as it can, and then stays connected. The program prints how many were
 * logged in, how many were refused or closed, and the seconds that this took. */
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <time.h>

#define SECONDS_MAX 600

struct storm {
    struct sockaddr_in address;
    SSL_CTX *context; /* NULL: plain connections */
    const char *password;
    int poll;
    long count, begun, answered, closed;
};

struct visitor {
    int fd;
    SSL *tls; /* NULL: without */
    bool asked;
};

static void check(int good, const char *what)
{
    if (good)
        return;
    fprintf(stderr, "%s failed\n", what);
    exit(EXIT_FAILURE);
}

static double now_s(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec * 1e-9;
}

/* Sends the login, and returns the result of SSL_write or send. */
static int ask(struct storm *storm, struct visitor *visitor)
{
    char text[256];
    int len = snprintf(text, sizeof text, "AUTH default %s\r\nPING\r\n", storm->password);
    visitor->asked = true;
    return visitor->tls != NULL ? SSL_write(visitor->tls, text, len)
                                : (int)send(visitor->fd, text, (size_t)len, MSG_NOSIGNAL);
}

static bool must_wait(const struct visitor *visitor, int result)
{
    return visitor->tls != NULL ? SSL_get_error(visitor->tls, result) == SSL_ERROR_WANT_READ
                                : result < 0 && errno == EAGAIN;
}

/* Advances one client through handshake, login and reply, until it has to wait for input. */
static void go_on(struct storm *storm, struct visitor *visitor)
{
    char text[256];
    int result = 1;
    if (!visitor->asked && visitor->tls != NULL)
        result = SSL_do_handshake(visitor->tls);
    if (!visitor->asked && result == 1)
        result = ask(storm, visitor);
    if (result > 0)
        result = visitor->tls != NULL ? SSL_read(visitor->tls, text, sizeof text)
                                      : (int)recv(visitor->fd, text, sizeof text, 0);
    if (result <= 0 && must_wait(visitor, result))
        return;
    bool answered = result > 0 && memcmp(text, "+OK", 3) == 0;
    storm->answered += answered;
    storm->closed += !answered;
    epoll_ctl(storm->poll, EPOLL_CTL_DEL, visitor->fd, NULL);
}

static void begin(struct storm *storm)
{
    struct visitor *visitor = calloc(1, sizeof *visitor);
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    check(visitor != NULL && fd >= 0, "a socket");
    check(connect(fd, (struct sockaddr *)&storm->address, sizeof storm->address) == 0, "connect");
    check(fcntl(fd, F_SETFL, O_NONBLOCK) == 0, "fcntl");
    visitor->fd = fd;
    if (storm->context != NULL) {
        visitor->tls = SSL_new(storm->context);
        SSL_set_fd(visitor->tls, fd);
        SSL_set_connect_state(visitor->tls);
    }
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = visitor};
    check(epoll_ctl(storm->poll, EPOLL_CTL_ADD, fd, &event) == 0, "epoll");
    storm->begun++;
    go_on(storm, visitor);
}

int main(int argc, char **argv)
{
    check(argc == 5, "arguments");
    struct rlimit files;
    getrlimit(RLIMIT_NOFILE, &files);
    files.rlim_cur = files.rlim_max;
    setrlimit(RLIMIT_NOFILE, &files);
    struct storm storm = {
        .address = {.sin_family = AF_INET,
                    .sin_port = htons((uint16_t)strtoul(argv[1], NULL, 10)),
                    .sin_addr.s_addr = htonl(INADDR_LOOPBACK)},
        .context = strcmp(argv[4], "tls") == 0 ? SSL_CTX_new(TLS_client_method()) : NULL,
        .count = strtol(argv[2], NULL, 10),
        .password = argv[3],
        .poll = epoll_create1(0),
    };
    double start_s = now_s();
    while (storm.answered + storm.closed < storm.count && now_s() < start_s + SECONDS_MAX) {
        struct epoll_event events[256];
        if (storm.begun < storm.count)
            begin(&storm);
        int ready = epoll_wait(storm.poll, events, 256, storm.begun < storm.count ? 0 : 100);
        for (int i = 0; i < ready; i++)
            go_on(&storm, events[i].data.ptr);
    }
    printf("%ld %ld %.2f\n", storm.answered, storm.closed, now_s() - start_s);
    return EXIT_SUCCESS;
}
