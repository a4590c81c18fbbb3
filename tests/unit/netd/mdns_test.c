/* Nodes that know no peers find one another by multicast DNS on loopback, whoever else talks there.
 */
#include <arpa/inet.h>
#include <dirent.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/assert.h"
#include "netd/discovery/socket.h"
#include "netd/peers/frame.h"
#include "tests/sim/prng.h"
#include "tests/unit/netd/peers_support.h"
#include "tests/unit/run.h"

/* Somebody at 127.0.0.66 who wants to be node 1. */
struct liar {
    int fd;
    struct mdns_interface interface;
    struct mdns_self self;
    int silent;           /* listens, and says nothing */
    uv_tcp_t closing;     /* takes connections and closes them */
    unsigned connections; /* so many */
};

static struct test_cluster cluster;
static struct liar liar;
static char cluster_name[32]; /* The name is this process's own: others may run on this machine. */
static char settings[160];

static void setup(void)
{
    test_cluster_init(&cluster, 3);
    snprintf(cluster_name, sizeof cluster_name, "mdns test %d", getpid());
    snprintf(settings, sizeof settings,
             "cluster: {name: '%s'}\nnode: {count: 3}\n"
             "network: {peers: '', mdns: true}\n",
             cluster_name);
}

static void teardown(void)
{
    test_cluster_release(&cluster);
}

static void start(uint32_t index, uint64_t boot)
{
    test_node_start(&cluster, index, boot, settings);
}

static struct peer_info info_of(unsigned at, unsigned node)
{
    struct peer_info info;
    ck_assert(peers_get_node(cluster.nodes[at].peers, node, &info));
    return info;
}

static unsigned free_port(int *ret_fd)
{
    struct sockaddr_in at = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t len = sizeof at;
    *ret_fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    ASSERT(bind(*ret_fd, (struct sockaddr *)&at, sizeof at) == 0);
    ASSERT(getsockname(*ret_fd, (struct sockaddr *)&at, &len) == 0);
    return ntohs(at.sin_port);
}

static unsigned datagram_sockets(void)
{
    unsigned count = 0;
    DIR *dir = opendir("/proc/self/fd");
    ASSERT(dir != NULL);
    for (struct dirent *entry = readdir(dir); entry != NULL; entry = readdir(dir)) {
        int type, domain;
        socklen_t len = sizeof type, domain_len = sizeof domain;
        int fd = (int)strtol(entry->d_name, NULL, 10);
        if (getsockopt(fd, SOL_SOCKET, SO_TYPE, &type, &len) == 0 &&
            getsockopt(fd, SOL_SOCKET, SO_DOMAIN, &domain, &domain_len) == 0)
            count += type == SOCK_DGRAM || domain == AF_NETLINK;
    }
    closedir(dir);
    return count;
}

START_TEST(nodes_without_peers_find_one_another)
{
    for (uint32_t i = 0; i < 3; i++)
        start(i, 10 + i);
    test_run_until(&cluster, test_all_alive);
    for (unsigned a = 0; a < 3; a++) {
        for (unsigned b = 0; b < 3; b++) {
            if (a == b)
                continue;
            struct peer_info info = info_of(a, b);
            ck_assert(span_equal(info.found, span_str("mdns")));
            ck_assert_uint_eq(info.name.len, 0);
            ck_assert_uint_gt(info.address.len, 0);
        }
    }
    ck_assert_uint_eq(datagram_sockets(), 6);
}
END_TEST

START_TEST(a_node_with_another_address_is_found_again)
{
    for (uint32_t i = 0; i < 3; i++)
        start(i, 10 + i);
    test_run_until(&cluster, test_all_alive);
    for (unsigned round = 1; round <= 2; round++) {
        int fd;
        test_node_stop(&cluster.nodes[1]);
        test_run_for(&cluster, 300);
        ck_assert(!cluster.nodes[0].alive[1]);
        cluster.ports[1] = free_port(&fd);
        close(fd);
        start(1, 20 + round);
        test_run_until(&cluster, test_all_alive);
        char port[16];
        snprintf(port, sizeof port, ":%u", cluster.ports[1]);
        struct span address = info_of(0, 1).address;
        ck_assert_ptr_nonnull(memmem(address.ptr, address.len, port, strlen(port)));
    }
}
END_TEST

START_TEST(names_come_first_and_hints_help)
{
    /* Node 1's port in network.peers is one where nobody is. */
    char more[700], peers[300];
    int fd;
    unsigned empty = free_port(&fd);
    close(fd);
    snprintf(peers, sizeof peers, "127.0.0.1:%u,127.0.0.1:%u,127.0.0.1:%u", cluster.ports[0], empty,
             cluster.ports[2]);
    snprintf(more, sizeof more, "cluster: {name: '%s'}\nnetwork: {peers: '%s', mdns: true}\n",
             cluster_name, peers);
    for (uint32_t i = 0; i < 3; i++)
        test_node_start(&cluster, i, 10 + i, more);
    test_run_until(&cluster, test_all_alive);
    ck_assert(span_equal(info_of(0, 1).found, span_str("mdns")));
    ck_assert(span_equal(info_of(0, 2).found, span_str("peers")));
    ck_assert(span_equal(info_of(1, 0).found, span_str("peers")));
}
END_TEST

START_TEST(switched_off_it_opens_nothing)
{
    for (uint32_t i = 0; i < 3; i++)
        test_node_start(&cluster, i, 10 + i, "");
    test_run_until(&cluster, test_all_alive);
    ck_assert(span_equal(info_of(0, 1).found, span_str("peers")));
    ck_assert_uint_eq(datagram_sockets(), 0);
}
END_TEST

/* --- Somebody else --- */

static void close_at_once(uv_stream_t *listener, int status)
{
    uv_tcp_t *tcp = malloc(sizeof *tcp);
    ASSERT(status == 0 && uv_tcp_init(listener->loop, tcp) == 0);
    ASSERT(uv_accept(listener, (uv_stream_t *)tcp) == 0);
    liar.connections++;
    uv_close((uv_handle_t *)tcp, (uv_close_cb)free);
}

/* Port 0 is one of the kernel's choice. */
static unsigned listen_closing(unsigned port)
{
    struct sockaddr_in at;
    int len = sizeof at;
    ASSERT(uv_ip4_addr("127.0.0.1", (int)port, &at) == 0);
    ASSERT(uv_tcp_init(&cluster.loop, &liar.closing) == 0);
    ASSERT(uv_tcp_bind(&liar.closing, (struct sockaddr *)&at, 0) == 0);
    ASSERT(uv_listen((uv_stream_t *)&liar.closing, 8, close_at_once) == 0);
    ASSERT(uv_tcp_getsockname(&liar.closing, (struct sockaddr *)&at, &len) == 0);
    return ntohs(at.sin_port);
}

static void liar_init(void)
{
    const char *step;
    liar = (struct liar){.fd = mdns_open(false, &step),
                         .interface = {.index = if_nametoindex("lo"), .v4 = true},
                         .self = {.cluster_id = uuid_of_cluster(span_str(cluster_name)),
                                  .cluster_name = span_str("x"),
                                  .node = 1,
                                  .node_count = 3}};
    ASSERT(liar.fd >= 0);
    mdns_make_label(&liar.self, 666);
}

/* From 127.0.0.`from`: node 1 is at 127.0.0.1, this port. */
static void lie(unsigned from, unsigned port, bool goodbye)
{
    struct buf packet = {0};
    struct mdns_address here = {.ip = {127, 0, 0, 1}};
    liar.self.port = (uint16_t)port;
    liar.interface.addresses[0] = (struct mdns_address){.ip = {127, 0, 0, (uint8_t)from}};
    liar.interface.address_count = 1;
    mdns_write_announcement(&packet, &liar.self, &here, 1, goodbye);
    ck_assert(mdns_send(liar.fd, false, &liar.interface, buf_span(&packet)));
    buf_release(&packet);
}

/* As `dig -p 5353 @224.0.0.251` does: from any port, with whatever time to live. */
START_TEST(other_programs_get_answers)
{
    const struct mdns_address everybody = {.ip = {224, 0, 0, 251}};
    int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    struct ip_mreqn lo = {.imr_ifindex = (int)if_nametoindex("lo")};
    struct sockaddr_storage group;
    struct buf question = {0};
    struct mdns_announcement heard = {0};
    uint8_t reply[MDNS_PACKET_BYTES_MAX];
    ssize_t len = -1;
    liar_init();
    start(0, 10);
    mdns_to_sockaddr(&everybody, MDNS_PORT, &group);
    ASSERT(setsockopt(fd, IPPROTO_IP, IP_MULTICAST_IF, &lo, sizeof lo) == 0);
    mdns_write_query(&question, &liar.self, NULL, 0);
    for (unsigned i = 0; i < 100 && len < 0; i++) {
        ASSERT(sendto(fd, question.ptr, question.len, 0, (struct sockaddr *)&group,
                      sizeof(struct sockaddr_in)) == (ssize_t)question.len);
        test_run_for(&cluster, 50);
        len = recv(fd, reply, sizeof reply, 0);
    }
    ck_assert_int_gt(len, 0);
    ck_assert_int_eq(mdns_read(span_of(reply, (size_t)len), &liar.self, &heard), MDNS_ANNOUNCES);
    ck_assert_uint_eq(heard.port, cluster.ports[0]);
    buf_release(&question);
    close(liar.fd);
    close(fd);
}
END_TEST

START_TEST(false_addresses_are_tried_and_left)
{
    liar_init();
    unsigned silent = free_port(&liar.silent);
    ASSERT(listen(liar.silent, 100) == 0);
    unsigned closing = listen_closing(0);
    start(0, 10);
    start(2, 12);
    test_run_until(&cluster, test_all_alive);
    lie(66, silent, false);
    lie(67, closing, false);
    lie(68, cluster.ports[2], false); /* a node, but another one */
    test_run_for(&cluster, 6000);
    ck_assert_uint_gt(liar.connections, 0);
    ck_assert_uint_lt(liar.connections, 20); /* not all the time */
    ck_assert(!cluster.nodes[0].alive[1]);
    start(1, 11);
    test_run_until(&cluster, test_all_alive);
    ck_assert(cluster.nodes[0].alive[1] && cluster.nodes[2].alive[1]);
    ck_assert_uint_eq(cluster.nodes[0].downs[2], 0);
    close(liar.silent);
    close(liar.fd);
    uv_close((uv_handle_t *)&liar.closing, NULL);
}
END_TEST

static bool liar_is_dialled(struct test_cluster *unused)
{
    (void)unused;
    return poll(&(struct pollfd){.fd = liar.silent, .events = POLLIN}, 1, 0) == 1;
}

/* After a handshake has failed, the node at that address is asked who it is. If the address then
 * counted as learned, it would enter the membership list. */
START_TEST(a_hint_stays_one_after_a_broken_handshake)
{
    liar_init();
    cluster.ports[1] = free_port(&liar.silent);
    ASSERT(setsockopt(liar.silent, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)) == 0);
    ASSERT(listen(liar.silent, 1) == 0);
    start(0, 10);
    lie(1, cluster.ports[1], false);
    test_run_until(&cluster, liar_is_dialled);
    const int broken = accept(liar.silent, NULL, NULL);
    close(liar.silent);
    start(1, 11);
    ASSERT(write(broken, "no handshake", 12) == 12);
    test_run_until(&cluster, test_all_alive);
    ck_assert(span_equal(info_of(0, 1).found, span_str("mdns")));
    close(broken);
    close(liar.fd);
}
END_TEST

/* One pass over the addresses makes two connections to the liar: with TLS, and without. */
static bool third_pass_has_begun(struct test_cluster *unused)
{
    (void)unused;
    return liar.connections > 4;
}

static bool one_is_gone(struct test_cluster *unused)
{
    (void)unused;
    return cluster.nodes[0].gones[1] > 0;
}

/* Anybody can announce an address, so its refusal says nothing about the node. */
START_TEST(a_refused_hint_makes_no_node_gone)
{
    char more[300];
    int fd;
    const unsigned refusing = free_port(&fd);
    snprintf(more, sizeof more, "cluster: {name: '%s'}\nnetwork: {mdns: true}\n", cluster_name);
    liar_init();
    test_node_start(&cluster, 0, 10, more);
    test_node_start(&cluster, 1, 11, more);
    test_run_until(&cluster, test_all_alive);
    test_node_stop(&cluster.nodes[1]);
    listen_closing(cluster.ports[1]);
    lie(66, refusing, false);
    test_run_until(&cluster, third_pass_has_begun);
    ck_assert(!cluster.nodes[0].alive[1]);
    ck_assert_uint_eq(cluster.nodes[0].gones[1], 0);
    /* The refusal of the address in network.peers does count. */
    uv_close((uv_handle_t *)&liar.closing, NULL);
    test_run_until(&cluster, one_is_gone);
    close(fd);
    close(liar.fd);
}
END_TEST

START_TEST(sessions_outlast_lies_and_noise)
{
    struct prng prng = {.state = 5};
    liar_init();
    for (uint32_t i = 0; i < 3; i++)
        start(i, 10 + i);
    test_run_until(&cluster, test_all_alive);
    uint64_t before = test_memory_bytes();
    for (unsigned round = 0; round < 200; round++) {
        for (unsigned i = 0; i < 50; i++) {
            struct buf noise = {0};
            uint64_t len = prng_below(&prng, 1600);
            for (uint64_t k = 0; k < len; k++)
                buf_append(&noise, &(uint8_t){(uint8_t)prng_next(&prng)}, 1);
            if (noise.len > 3)
                noise.ptr[2] = 0x84, noise.ptr[3] = 0;
            (void)mdns_send(liar.fd, false, &liar.interface, buf_span(&noise));
            buf_release(&noise);
            lie(2 + (unsigned)prng_below(&prng, 250), 1 + (unsigned)prng_below(&prng, 65535),
                i % 10 == 0);
        }
        lie(1, 9, true); /* node 1 leaves, says who isn't it */
        test_run_for(&cluster, 10);
    }
    ck_assert(test_all_alive(&cluster));
    for (unsigned i = 0; i < 3; i++)
        ck_assert_uint_eq(
            cluster.nodes[i].downs[0] + cluster.nodes[i].downs[1] + cluster.nodes[i].downs[2], 0);
    ck_assert_uint_le(test_memory_bytes(), before + (4u << 20));
    /* And it is found where it was. */
    test_node_stop(&cluster.nodes[1]);
    test_run_for(&cluster, 200);
    start(1, 31);
    test_run_until(&cluster, test_all_alive);
    close(liar.fd);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("mdns");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_set_timeout(tcase, 120);
    tcase_add_test(tcase, nodes_without_peers_find_one_another);
    tcase_add_test(tcase, a_node_with_another_address_is_found_again);
    tcase_add_test(tcase, names_come_first_and_hints_help);
    tcase_add_test(tcase, switched_off_it_opens_nothing);
    tcase_add_test(tcase, other_programs_get_answers);
    SLOW(tcase_add_test(tcase, false_addresses_are_tried_and_left));
    tcase_add_test(tcase, a_hint_stays_one_after_a_broken_handshake);
    tcase_add_test(tcase, a_refused_hint_makes_no_node_gone);
    tcase_add_test(tcase, sessions_outlast_lies_and_noise);
    return run_case(tcase);
}
