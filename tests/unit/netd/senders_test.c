/* Tests the threads that help netd, the process that serves clients, send to them, on real socket
 * pairs, with and without TLS. Each client gets its own bytes in their order, whichever thread
 * sends them, and no thread touches anything once senders_send has returned, which only
 * ThreadSanitizer checks. A machine with at most two CPUs gets no helper threads, and others up to
 * three. */

#include <errno.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>
#include <uv.h>

#include "common/assert.h"
#include "common/buf.h"
#include "netd/clients/senders.h"
#include "netd/tls/server.h"
#include "tests/unit/run.h"

#define CLIENTS      40u
#define LEAVES       1u /* the client that disconnects */
#define TURNS        100u
#define OUTPUT_MAX   40000u
#define SOCKET_BYTES 8192
#define PARTS        4u /* threads that send, with 4 CPUs or more */
#define TOGETHER     (4u * PARTS)

static struct tls_server server;
static SSL_CTX *dialler;

struct peer {
    int fds[2]; /* the client's end, netd's */
    SSL *client, *served;
    struct buf out;
    uint64_t made, got; /* bytes produced, and received */
    bool gone;
};

static void write_certificate(const char *path, const char *key_path)
{
    EVP_PKEY *key = EVP_EC_gen("P-256");
    X509 *cert = X509_new();
    X509_gmtime_adj(X509_getm_notBefore(cert), 0);
    X509_gmtime_adj(X509_getm_notAfter(cert), 3600);
    ASSERT(X509_set_pubkey(cert, key) == 1 && X509_sign(cert, key, EVP_sha256()) > 0);
    umask(077);
    FILE *file = fopen(path, "w"), *key_file = fopen(key_path, "w");
    ASSERT(file != NULL && PEM_write_X509(file, cert) == 1 && fclose(file) == 0);
    ASSERT(key_file != NULL &&
           PEM_write_PrivateKey(key_file, key, NULL, NULL, 0, NULL, NULL) == 1 &&
           fclose(key_file) == 0);
    X509_free(cert);
    EVP_PKEY_free(key);
}

static void setup(void)
{
    char folder[] = "/tmp/sierradb-senders-XXXXXX", cert[64], key[64];
    static const struct log quiet = {.level = LOG_ERROR + 1};
    ASSERT(mkdtemp(folder) != NULL);
    snprintf(cert, sizeof cert, "%s/cert", folder);
    snprintf(key, sizeof key, "%s/key", folder);
    write_certificate(cert, key);
    const struct config config = {.network = {.tls_cert_file = cert, .tls_key_file = key}};
    tls_server_tick(&server, &config, &quiet, 1000);
    ASSERT(server.context != NULL);
    dialler = SSL_CTX_new(TLS_client_method());
    unlink(cert);
    unlink(key);
    rmdir(folder);
}

static void teardown(void)
{
    tls_server_release(&server);
    SSL_CTX_free(dialler);
}

static void open_peer(struct peer *peer, bool tls)
{
    const int bytes = SOCKET_BYTES;
    const char *why;
    *peer = (struct peer){0};
    ASSERT(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, peer->fds) == 0);
    setsockopt(peer->fds[1], SOL_SOCKET, SO_SNDBUF, &bytes, sizeof bytes);
    if (!tls)
        return;
    peer->served = tls_new(&server, peer->fds[1]);
    peer->client = SSL_new(dialler);
    ASSERT(SSL_set_fd(peer->client, peer->fds[0]) == 1);
    while (SSL_connect(peer->client) != 1)
        ck_assert_int_ne(tls_shake_hands(peer->served, &why), ERR_PROTOCOL);
    while (tls_shake_hands(peer->served, &why) != ERR_OK)
        continue;
}

static void close_peer(struct peer *peer)
{
    tls_free(peer->served);
    SSL_free(peer->client);
    close(peer->fds[0]);
    close(peer->fds[1]);
    buf_release(&peer->out);
}

static struct sending sending_of(struct peer *peer)
{
    return (struct sending){.fd = peer->fds[1], .tls = peer->served, .bytes = buf_span(&peer->out)};
}

/* Returns byte `at` of what this client gets. */
static uint8_t byte_of(unsigned client, uint64_t at)
{
    return (uint8_t)((at * 2654435761u + client) >> 8);
}

static void make_output(struct peer *peer, unsigned client)
{
    size_t len = rand() % 4 == 0 ? (size_t)rand() % OUTPUT_MAX : (size_t)rand() % 100;
    uint8_t *to = buf_extend(&peer->out, len);
    for (size_t i = 0; i < len; i++)
        to[i] = byte_of(client, peer->made++);
}

/* Reads and checks some of a client's bytes. Returns false if there are none now. */
static bool take_some(struct peer *peer, unsigned client)
{
    uint8_t bytes[4096];
    ssize_t len = peer->client == NULL ? recv(peer->fds[0], bytes, sizeof bytes, 0)
                                       : SSL_read(peer->client, bytes, sizeof bytes);
    bool right = true;
    for (ssize_t i = 0; i < len; i++)
        right &= bytes[i] == byte_of(client, peer->got++);
    ck_assert(right);
    return len > 0;
}

/* --- Bytes --- */

/* Sends all outputs, as one of netd's event-loop iterations does. Returns how many sockets were
 * full. */
static unsigned run_turn(struct senders *senders, struct peer *peers)
{
    struct sending list[CLIENTS];
    struct peer *of[CLIENTS];
    size_t count = 0;
    unsigned full = 0;
    for (unsigned i = 0; i < CLIENTS; i++) {
        if (peers[i].gone || peers[i].out.len == 0)
            continue;
        of[count] = &peers[i];
        list[count++] = sending_of(&peers[i]);
    }
    senders_send(senders, list, count);
    for (size_t i = 0; i < count; i++) {
        ck_assert_int_eq(list[i].error == 0, list[i].sent == list[i].bytes.len);
        of[i]->gone = list[i].error != 0 && list[i].error != EAGAIN;
        full += list[i].error == EAGAIN;
        buf_consume(&of[i]->out, list[i].sent);
    }
    return full;
}

/* Outputs grow and move, clients are slow, and one of them leaves. */
static void serve(struct senders *senders)
{
    struct peer peers[CLIENTS];
    unsigned full = 0;
    for (unsigned i = 0; i < CLIENTS; i++)
        open_peer(&peers[i], i % 3 == 0);
    for (unsigned turn = 0; turn < TURNS; turn++) {
        for (unsigned i = 0; i < CLIENTS; i++)
            if (rand() % 4 != 0)
                make_output(&peers[i], i);
        full += run_turn(senders, peers);
        for (unsigned i = 0; i < CLIENTS; i++)
            while (rand() % 8 != 0 && take_some(&peers[i], i))
                continue;
        if (turn == TURNS / 2)
            shutdown(peers[LEAVES].fds[0], SHUT_RDWR);
    }
    ck_assert_uint_gt(full, 0);
    ck_assert(peers[LEAVES].gone);
    for (unsigned i = 0; i < CLIENTS; i++) {
        while (i != LEAVES && peers[i].got < peers[i].made) {
            run_turn(senders, peers);
            take_some(&peers[i], i);
        }
        close_peer(&peers[i]);
        peers[i].gone = true;
    }
}

START_TEST(everybody_gets_all_bytes)
{
    static const unsigned processors[] = {1, 2, 3, 4, 64};
    for (unsigned i = 0; i < sizeof processors / sizeof *processors; i++) {
        struct senders *senders = senders_new(processors[i]);
        ck_assert_int_eq(senders == NULL, processors[i] <= 2);
        serve(senders);
        senders_free(senders);
    }
}
END_TEST

/* --- Who sends --- */

/* The first sends of a round wait for each other at a barrier, which proves that they run in
 * parallel. */
static struct {
    uv_barrier_t barrier;
    uv_thread_t netd;
    atomic_uint sends, by_others;
    unsigned together;
} meeting;

static long meet(BIO *bio, int what, const char *bytes, size_t len, int number, long more,
                 int result, size_t *done)
{
    (void)bio, (void)bytes, (void)len, (void)number, (void)more, (void)done;
    if (what != BIO_CB_WRITE)
        return result;
    uv_thread_t self = uv_thread_self();
    if (!uv_thread_equal(&self, &meeting.netd))
        meeting.by_others++;
    if (meeting.sends++ < meeting.together)
        uv_barrier_wait(&meeting.barrier);
    return result;
}

/* Sends `count` outputs, of which the first `together` must be sent at the same time. */
static void send_together(struct senders *senders, unsigned count, unsigned together)
{
    struct peer peers[TOGETHER];
    struct sending list[TOGETHER];
    meeting.together = together;
    meeting.netd = uv_thread_self();
    meeting.sends = meeting.by_others = 0;
    ASSERT(uv_barrier_init(&meeting.barrier, together) == 0);
    for (unsigned i = 0; i < count; i++) {
        open_peer(&peers[i], true);
        make_output(&peers[i], i);
        make_output(&peers[i], i);
        list[i] = sending_of(&peers[i]);
        BIO_set_callback_ex(SSL_get_wbio(peers[i].served), meet);
    }
    senders_send(senders, list, count);
    for (unsigned i = 0; i < count; i++)
        close_peer(&peers[i]);
    uv_barrier_destroy(&meeting.barrier);
}

START_TEST(all_send_at_the_same_time)
{
    struct senders *senders = senders_new(PARTS);
    for (unsigned i = 0; i < 20; i++) {
        send_together(senders, TOGETHER, PARTS);
        ck_assert_uint_ge(meeting.by_others, PARTS - 1);
    }
    senders_free(senders);
}
END_TEST

/* Each thread, netd's own included, needs four outputs, so the first helper wakes at eight. */
START_TEST(few_outputs_need_no_thread)
{
    struct senders *senders = senders_new(PARTS);
    send_together(senders, 7, 1);
    ck_assert_uint_ge(meeting.sends, 7);
    ck_assert_uint_eq(meeting.by_others, 0);
    senders_free(senders);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("senders");
    tcase_set_timeout(tcase, 120);
    tcase_add_unchecked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, everybody_gets_all_bytes);
    SLOW(tcase_add_test(tcase, all_send_at_the_same_time));
    tcase_add_test(tcase, few_outputs_need_no_thread);
    return run_case(tcase);
}
