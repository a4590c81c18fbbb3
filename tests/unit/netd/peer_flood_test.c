/* Floods of connections to a node's cluster port: they keep no other node out. */
#include <arpa/inet.h>
#include <errno.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "netd/peers/tls.h"
#include "tests/unit/deadline.h"
#include "tests/unit/netd/peers_support.h"
#include "tests/unit/run.h"

/* What the flood may do at most. */
#define FLOOD_SECONDS     DEADLINE_S
#define FLOOD_CONNECTIONS 1000000u
#define FLOOD_OPEN        400u

static struct test_cluster cluster;
static unsigned *connections; /* shared with the flood's process */
static pid_t flood;

static void setup(void)
{
    test_cluster_init(&cluster, 3);
    connections =
        mmap(NULL, sizeof *connections, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    ck_assert_ptr_ne(connections, MAP_FAILED);
}

static void teardown(void)
{
    if (flood > 0) {
        kill(flood, SIGKILL);
        waitpid(flood, NULL, 0);
    }
    test_cluster_release(&cluster);
}

/* A connection that is on its way, from 127.0.0.1 (where the nodes are) or from elsewhere. */
static int begin_connection(unsigned port, bool elsewhere)
{
    static uint32_t number;
    struct sockaddr_in from = {.sin_family = AF_INET}, to = from;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    ck_assert_int_ge(fd, 0);
    from.sin_addr.s_addr = htonl(INADDR_LOOPBACK + (elsewhere ? 1 + ++number % 250 : 0));
    to.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    to.sin_port = htons((uint16_t)port);
    (void)bind(fd, (struct sockaddr *)&from, sizeof from);
    (void)connect(fd, (struct sockaddr *)&to, sizeof to);
    return fd;
}

static void reset_connection(int fd)
{
    struct linger reset = {.l_onoff = 1, .l_linger = 0};
    setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof reset);
    close(fd);
}

static bool is_open(int fd)
{
    uint8_t byte;
    return recv(fd, &byte, 1, MSG_DONTWAIT) < 0 && errno == EAGAIN;
}

/* So many connections that say nothing, one after the other. */
static void pass_strangers(unsigned count, bool elsewhere)
{
    int fds[300];
    ck_assert_uint_le(count, 300);
    for (unsigned i = 0; i < count; i++) {
        fds[i] = begin_connection(cluster.ports[0], elsewhere);
        uv_run(&cluster.loop, UV_RUN_NOWAIT);
    }
    test_run_for(&cluster, 50);
    ck_assert(!is_open(fds[0]));
    for (unsigned i = 0; i < count; i++)
        reset_connection(fds[i]);
}

static void start_two(void)
{
    test_node_start(&cluster, 0, 10, "");
    test_node_start(&cluster, 1, 11, "");
    test_run_until(&cluster, test_all_alive);
}

/* A node that needs its time to say something. */
START_TEST(a_known_address_has_places_of_its_own)
{
    start_two();
    int fd = begin_connection(cluster.ports[0], false);
    test_run_for(&cluster, 50);
    pass_strangers(300, true);
    ck_assert(is_open(fd));
    close(fd);
}
END_TEST

static struct {
    int fd;
    struct peer_tls *tls;
} dialler;

static bool has_shaken_hands(struct test_cluster *)
{
    uint8_t bytes[4096];
    struct buf said = {0}, out = {0};
    const ssize_t len = recv(dialler.fd, bytes, sizeof bytes, MSG_DONTWAIT);
    const struct span got = span_of(bytes, len > 0 ? (size_t)len : 0);
    ck_assert_int_eq(peer_tls_take(dialler.tls, got, &said, &out), PEER_OK);
    if (out.len > 0)
        ck_assert_int_eq(send(dialler.fd, out.ptr, out.len, 0), (ssize_t)out.len);
    buf_release(&said);
    buf_release(&out);
    return peer_tls_open(dialler.tls);
}

/* A node that has proved the secret, but has no session yet; strangers come from its address. */
START_TEST(a_finished_handshake_has_a_place_of_its_own)
{
    start_two();
    struct peer_tls_keys *keys = peer_tls_keys_new(span_str("the secret of the test"), span_str(""),
                                                   span_str("sierradb"), 2, PEER_KEY_BYTES_MAX);
    dialler.fd = test_connect(&cluster, 0);
    dialler.tls = peer_tls_dial(keys, 0, 0);
    test_run_until(&cluster, has_shaken_hands);
    test_run_for(&cluster, 50);
    pass_strangers(300, false);
    ck_assert(is_open(dialler.fd));
    close(dialler.fd);
    peer_tls_free(dialler.tls);
    peer_tls_keys_free(keys);
}
END_TEST

/* What node 1 once said to node 2, which can't be told from a new one by its first bytes. */
static struct buf record_hello(void)
{
    struct buf said = {0}, hello = {0};
    struct peer_tls_keys *keys = peer_tls_keys_new(span_str("the secret of the test"), span_str(""),
                                                   span_str("sierradb"), 1, PEER_KEY_BYTES_MAX);
    struct peer_tls *tls = peer_tls_dial(keys, 2, 0);
    ck_assert_int_eq(peer_tls_take(tls, (struct span){0}, &said, &hello), PEER_OK);
    peer_tls_free(tls);
    peer_tls_keys_free(keys);
    return hello;
}

/* Connects again and again without waiting, says that, and lets the oldest connection go. */
static void run_flood(unsigned port, bool elsewhere, struct span hello)
{
    int fds[FLOOD_OPEN] = {0};
    for (unsigned i = 0; i < FLOOD_CONNECTIONS; i++) {
        int *fd = &fds[i % FLOOD_OPEN];
        if (*fd > 0)
            reset_connection(*fd);
        *fd = begin_connection(port, elsewhere);
        (void)send(*fd, hello.ptr, hello.len, MSG_DONTWAIT | MSG_NOSIGNAL);
        *connections = i;
    }
}

static void start_flood(unsigned port, bool elsewhere, bool recorded)
{
    struct buf hello = recorded ? record_hello() : (struct buf){0};
    flood = fork();
    ck_assert_int_ge(flood, 0);
    if (flood > 0) {
        buf_release(&hello);
        return;
    }
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    alarm(FLOOD_SECONDS);
    run_flood(port, elsewhere, buf_span(&hello));
    _exit(0);
}

static unsigned wanted;

static bool flood_went_on(struct test_cluster *unused)
{
    (void)unused;
    return *connections >= wanted;
}

START_TEST(a_node_that_starts_in_a_flood_gets_in)
{
    start_two();
    start_flood(cluster.ports[2], _i % 2 == 1, _i >= 2);
    wanted = 1000;
    test_run_until(&cluster, flood_went_on);
    test_node_start(&cluster, 2, 12, "");
    test_run_until(&cluster, test_all_alive);
    /* And stays. */
    wanted = *connections + 5000;
    test_run_until(&cluster, flood_went_on);
    test_run_until(&cluster, test_all_alive);
    ck_assert_int_eq(waitpid(flood, NULL, WNOHANG), 0); /* it still goes on */
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("peer_flood");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_set_timeout(tcase, 60);
    tcase_add_test(tcase, a_known_address_has_places_of_its_own);
    tcase_add_test(tcase, a_finished_handshake_has_a_place_of_its_own);
    SLOW(tcase_add_loop_test(tcase, a_node_that_starts_in_a_flood_gets_in, 0, 4));
    return run_case(tcase);
}
