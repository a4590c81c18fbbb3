/* Floods a port of 127.0.0.1 with connections, for tests that a node still serves others.
 *
 * Usage: flood PORT FILE RATE SECONDS SOURCE
 *
 * The program opens RATE connections a second from the address SOURCE, sends the bytes of FILE on
 * each, and closes it when a reply comes. At the end, or at SIGTERM, it prints how many were
 * opened, answered, and closed without a reply. */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

/* While so many connections are open, further ones wait, and the rate isn't reached. */
#define OPEN_MAX_COUNT 4000
#define BYTES_MAX      65536

struct flood {
    struct sockaddr_in from, to;
    char bytes[BYTES_MAX];
    size_t len;
    int poll;
    long open, begun, answered, closed;
};

static volatile sig_atomic_t enough;

static void on_signal(int)
{
    enough = 1;
}

static void check(int good, const char *what)
{
    if (good)
        return;
    perror(what);
    exit(EXIT_FAILURE);
}

static double now_s(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec * 1e-9;
}

/* Closes with a reset, which spares the connection its minute in TIME_WAIT. */
static void leave(struct flood *flood, int fd)
{
    struct linger at_once = {.l_onoff = 1};
    setsockopt(fd, SOL_SOCKET, SO_LINGER, &at_once, sizeof at_once);
    close(fd);
    flood->open--;
}

static void begin(struct flood *flood)
{
    int on = 1, fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    check(fd >= 0, "socket");
    /* The port is chosen with the connection: thousands of them can be used again at once. */
    setsockopt(fd, SOL_IP, IP_BIND_ADDRESS_NO_PORT, &on, sizeof on);
    check(bind(fd, (struct sockaddr *)&flood->from, sizeof flood->from) == 0, "bind");
    flood->begun++;
    flood->open++;
    if (connect(fd, (struct sockaddr *)&flood->to, sizeof flood->to) != 0 && errno != EINPROGRESS) {
        flood->closed++;
        leave(flood, fd);
        return;
    }
    struct epoll_event event = {.events = EPOLLOUT, .data.fd = fd};
    check(epoll_ctl(flood->poll, EPOLL_CTL_ADD, fd, &event) == 0, "epoll_ctl");
}

static void go_on(struct flood *flood, const struct epoll_event *event)
{
    int fd = event->data.fd;
    char answer[64];
    bool sent = event->events == EPOLLOUT &&
                send(fd, flood->bytes, flood->len, MSG_NOSIGNAL) == (ssize_t)flood->len;
    if (sent) {
        struct epoll_event wanted = {.events = EPOLLIN, .data.fd = fd};
        check(epoll_ctl(flood->poll, EPOLL_CTL_MOD, fd, &wanted) == 0, "epoll_ctl");
        return;
    }
    bool answered = (event->events & EPOLLIN) != 0 && recv(fd, answer, sizeof answer, 0) > 0;
    flood->answered += answered;
    flood->closed += !answered;
    leave(flood, fd);
}

static void allow_files(void)
{
    struct rlimit files;
    getrlimit(RLIMIT_NOFILE, &files);
    files.rlim_cur = files.rlim_max;
    setrlimit(RLIMIT_NOFILE, &files);
}

int main(int argc, char **argv)
{
    static struct flood flood;
    check(argc == 6, "arguments");
    allow_files();
    FILE *file = fopen(argv[2], "re");
    check(file != NULL, argv[2]);
    flood.len = fread(flood.bytes, 1, sizeof flood.bytes, file);
    fclose(file);
    double rate = strtod(argv[3], NULL), seconds = strtod(argv[4], NULL);
    flood.from = (struct sockaddr_in){.sin_family = AF_INET};
    check(inet_pton(AF_INET, argv[5], &flood.from.sin_addr) == 1, "an address");
    flood.to = (struct sockaddr_in){.sin_family = AF_INET,
                                    .sin_port = htons((uint16_t)strtoul(argv[1], NULL, 10)),
                                    .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    flood.poll = epoll_create1(0);
    double start_s = now_s(), passed_s;
    signal(SIGTERM, on_signal);
    while (!enough && (passed_s = now_s() - start_s) < seconds) {
        struct epoll_event events[256];
        for (int i = 0; i < 64; i++)
            if (flood.open < OPEN_MAX_COUNT && (double)flood.begun < rate * passed_s)
                begin(&flood);
        bool late = flood.open < OPEN_MAX_COUNT && (double)flood.begun < rate * passed_s;
        int ready = epoll_wait(flood.poll, events, 256, late ? 0 : 1);
        for (int i = 0; i < ready; i++)
            go_on(&flood, &events[i]);
    }
    printf("%ld %ld %ld\n", flood.begun, flood.answered, flood.closed);
    return EXIT_SUCCESS;
}
