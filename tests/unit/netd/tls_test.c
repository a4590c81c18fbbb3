/* Tests the TLS of netd, the process that serves clients, against a real OpenSSL client, on socket
 * pairs: what one client may cost in time and memory, that all bytes arrive however they are
 * fragmented, and which certificates are served. Each test starts with a valid key and certificate
 * in a temporary folder. The server looks for changed files once a second, which tick()
 * simulates. */

#include <errno.h>
#include <fcntl.h>
#include <malloc.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/assert.h"
#include "netd/tls/server.h"
#include "tests/unit/run.h"

#define ROUNDS 300u

static char folder[] = "/tmp/sierradb-tls-XXXXXX";
static char cert_path[64], key_path[64];
static struct config config;
static struct log quiet = {.level = LOG_ERROR + 1};
static struct tls_server server;
static SSL_CTX *dialler;
static uint64_t now_ms;

static EVP_PKEY *write_key(const char *path, const char *type, unsigned bits)
{
    EVP_PKEY *key = bits == 0 ? EVP_EC_gen(type) : EVP_RSA_gen(bits);
    FILE *file = fopen(path, "w");
    ASSERT(key != NULL && file != NULL && fchmod(fileno(file), 0600) == 0);
    ASSERT(PEM_write_PrivateKey(file, key, NULL, NULL, 0, NULL, NULL) == 1 && fclose(file) == 0);
    return key;
}

static void write_signed(const char *path, EVP_PKEY *key, long seconds, const EVP_MD *digest)
{
    X509 *cert = X509_new();
    X509_set_version(cert, 2);
    X509_gmtime_adj(X509_getm_notBefore(cert), 0);
    X509_gmtime_adj(X509_getm_notAfter(cert), seconds);
    X509_set_pubkey(cert, key);
    X509_NAME_add_entry_by_txt(X509_get_issuer_name(cert), "CN", MBSTRING_ASC,
                               (const uint8_t *)"a CA", -1, -1, 0);
    ASSERT(X509_sign(cert, key, digest) > 0);
    FILE *file = fopen(path, "w");
    ASSERT(file != NULL && PEM_write_X509(file, cert) == 1 && fclose(file) == 0);
    X509_free(cert);
}

static void write_cert(const char *path, EVP_PKEY *key, long seconds)
{
    write_signed(path, key, seconds, EVP_sha256());
}

static void write_pair(long seconds)
{
    EVP_PKEY *key = write_key(key_path, "P-256", 0);
    write_cert(cert_path, key, seconds);
    EVP_PKEY_free(key);
}

static void tick(void)
{
    now_ms += 1000;
    tls_server_tick(&server, &config, &quiet, now_ms);
}

static void setup(void)
{
    ASSERT(mkdtemp(folder) != NULL);
    snprintf(cert_path, sizeof cert_path, "%s/cert", folder);
    snprintf(key_path, sizeof key_path, "%s/key", folder);
    config.network.tls_cert_file = cert_path;
    config.network.tls_key_file = key_path;
    write_pair(86400);
    tick();
    dialler = SSL_CTX_new(TLS_client_method());
}

static void teardown(void)
{
    tls_server_release(&server);
    SSL_CTX_free(dialler);
    unlink(cert_path);
    unlink(key_path);
    rmdir(folder);
}

/* --- A connection: what the client writes stays in memory until the test sends it --- */

struct pair {
    SSL *client, *served;
    int fds[2]; /* the client's end, the server's */
};

static void move_to_client(struct pair *pair)
{
    uint8_t bytes[65536];
    ssize_t len;
    while ((len = recv(pair->fds[0], bytes, sizeof bytes, MSG_DONTWAIT)) > 0)
        BIO_write(SSL_get_rbio(pair->client), bytes, (int)len);
}

/* Sends up to `most` of the bytes that the client has written. */
static void move_to_server(struct pair *pair, size_t most)
{
    char bytes[65536];
    int len = BIO_read(SSL_get_wbio(pair->client), bytes, (int)min_u64(most, sizeof bytes));
    ASSERT(len <= 0 || send(pair->fds[0], bytes, (size_t)len, 0) == len);
}

static enum err shake(struct pair *pair, const char **ret_why)
{
    enum err err = ERR_AGAIN;
    for (unsigned i = 0; i < 10 && (err == ERR_AGAIN || !SSL_is_init_finished(pair->client)); i++) {
        SSL_do_handshake(pair->client);
        move_to_server(pair, SIZE_MAX);
        if (err == ERR_AGAIN)
            err = tls_shake_hands(pair->served, ret_why);
        if (err == ERR_PROTOCOL)
            break;
        move_to_client(pair);
    }
    return err;
}

static void open_pair(struct pair *pair)
{
    ASSERT(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, pair->fds) == 0);
    pair->served = tls_new(&server, pair->fds[1]);
    pair->client = SSL_new(dialler);
    SSL_set_bio(pair->client, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    SSL_set_connect_state(pair->client);
}

static void open_session(struct pair *pair)
{
    const char *why;
    open_pair(pair);
    ck_assert_int_eq(shake(pair, &why), ERR_OK);
}

static void close_pair(struct pair *pair)
{
    tls_free(pair->served);
    SSL_free(pair->client);
    close(pair->fds[0]);
    close(pair->fds[1]);
}

/* --- What one client may cost --- */

/* Records without data, such as key updates, must not keep the event loop in one read. */
START_TEST(one_read_takes_one_record)
{
    struct pair pair;
    uint8_t bytes[TLS_RECORD_BYTES];
    open_session(&pair);
    for (unsigned i = 0; i < 1000; i++) {
        ck_assert_int_eq(SSL_key_update(pair.client, SSL_KEY_UPDATE_NOT_REQUESTED), 1);
        ck_assert_int_eq(SSL_do_handshake(pair.client), 1);
    }
    ck_assert_int_eq(SSL_write(pair.client, "PING", 4), 4);
    move_to_server(&pair, SIZE_MAX);
    for (unsigned i = 0; i < 1000; i++) {
        uint64_t before = tls_received(pair.served);
        ck_assert_int_eq(tls_read(pair.served, bytes, sizeof bytes), -1);
        ck_assert_int_eq(errno, EAGAIN);
        ck_assert_uint_gt(tls_received(pair.served), before);
        ck_assert_uint_lt(tls_received(pair.served), before + 64);
    }
    ck_assert_int_eq(tls_read(pair.served, bytes, sizeof bytes), 4);
    close_pair(&pair);
}
END_TEST

/* The bound is less than a connection would take that kept OpenSSL's two record buffers of 16
 * KiB. */
START_TEST(an_idle_connection_gives_its_buffers_back)
{
    enum { PAIRS = 100 };
    static SSL *served[PAIRS];
    struct pair pair;
    uint8_t bytes[TLS_RECORD_BYTES] = {0};
    open_session(&pair); /* the first session makes one-time allocations */
    close_pair(&pair);
    size_t before = mallinfo2().uordblks;
    for (unsigned i = 0; i < PAIRS; i++) {
        open_session(&pair);
        SSL_write(pair.client, bytes, sizeof bytes);
        move_to_server(&pair, SIZE_MAX);
        ck_assert_int_eq(tls_read(pair.served, bytes, sizeof bytes), sizeof bytes);
        ck_assert_int_eq(tls_write(pair.served, bytes, sizeof bytes), sizeof bytes);
        served[i] = pair.served;
        pair.served = NULL;
        close_pair(&pair);
    }
    size_t each = (mallinfo2().uordblks - before) / PAIRS;
    printf("an idle connection takes %zu bytes\n", each);
    ck_assert_uint_lt(each, 20 << 10);
    for (unsigned i = 0; i < PAIRS; i++)
        tls_free(served[i]);
}
END_TEST

/* The server prefers the cheap groups, takes P-384 only if it must, refuses costlier ones, and lets
 * no session be resumed. */
START_TEST(handshakes_are_cheap_and_leave_nothing)
{
    struct pair pair;
    const char *why;
    SSL_CTX_set1_groups_list(dialler, "P-384:P-256:X25519");
    open_session(&pair);
    ck_assert_int_ne(SSL_get_negotiated_group(pair.client), NID_secp384r1);
    ck_assert_int_eq(SSL_version(pair.client), TLS1_3_VERSION);
    SSL_write(pair.client, "x", 1);
    move_to_client(&pair);
    ck_assert_int_eq(SSL_read(pair.client, (char[1]){0}, 1), -1);
    ck_assert(!SSL_SESSION_is_resumable(SSL_get_session(pair.client)));
    close_pair(&pair);
    SSL_CTX_set1_groups_list(dialler, "P-384");
    open_session(&pair);
    ck_assert_int_eq(SSL_get_negotiated_group(pair.client), NID_secp384r1);
    close_pair(&pair);
    SSL_CTX_set1_groups_list(dialler, "P-521:ffdhe8192");
    open_pair(&pair);
    ck_assert_int_eq(shake(&pair, &why), ERR_PROTOCOL);
    close_pair(&pair);
}
END_TEST

START_TEST(versions)
{
    static const struct {
        int version;
        enum err result;
    } cases[] = {
        {TLS1_1_VERSION, ERR_PROTOCOL}, {TLS1_2_VERSION, ERR_OK}, {TLS1_3_VERSION, ERR_OK}};
    for (unsigned i = 0; i < 3; i++) {
        struct pair pair;
        const char *why = NULL;
        open_pair(&pair);
        SSL_set_security_level(pair.client, 0);
        SSL_set_min_proto_version(pair.client, cases[i].version);
        SSL_set_max_proto_version(pair.client, cases[i].version);
        ck_assert_int_eq(shake(&pair, &why), cases[i].result);
        if (cases[i].result == ERR_PROTOCOL)
            ck_assert_str_eq(why, "unsupported protocol");
        close_pair(&pair);
    }
}
END_TEST

/* --- Bytes --- */

/* The client's writes have random sizes, and the network cuts them at random. */
START_TEST(all_bytes_arrive_however_they_are_cut)
{
    static uint8_t sent[1 << 20], got[sizeof sent + TLS_RECORD_BYTES];
    struct pair pair;
    size_t written = 0, have = 0;
    for (size_t i = 0; i < sizeof sent; i++)
        sent[i] = (uint8_t)rand();
    open_session(&pair);
    while (have < sizeof sent) {
        size_t len = min_u64((size_t)rand() % 40000 + 1, sizeof sent - written);
        if (len > 0)
            ck_assert_int_eq(SSL_write(pair.client, sent + written, (int)len), (int)len);
        written += len;
        move_to_server(&pair, (size_t)rand() % 60000 + 1);
        for (ssize_t n; (n = tls_read(pair.served, got + have, TLS_RECORD_BYTES)) >= 0;) {
            have += (size_t)n;
            /* a poll wouldn't wake the server for buffered bytes */
            ck_assert_int_eq(SSL_pending(pair.served), 0);
        }
        ck_assert_int_eq(errno, EAGAIN);
    }
    ck_assert_mem_eq(sent, got, sizeof sent);
    close_pair(&pair);
}
END_TEST

/* The output moves and grows while the socket is full. */
START_TEST(output_may_move_and_grow)
{
    static uint8_t all[4 << 20], got[sizeof all];
    struct pair pair;
    struct buf out = {0};
    size_t have = 0, given = 0, blocked = 0, made = 0;
    for (size_t i = 0; i < sizeof all; i++)
        all[i] = (uint8_t)rand();
    open_session(&pair);
    while (have < sizeof got) {
        size_t more = min_u64((size_t)rand() % 50000, sizeof all - made);
        buf_append(&out, all + made, more);
        made += more;
        struct buf moved = {0};
        buf_append_span(&moved, buf_span(&out));
        buf_release(&out);
        out = moved;
        while (out.len > 0) {
            ssize_t n = tls_write(pair.served, out.ptr, out.len);
            if (n < 0)
                ck_assert_int_eq(errno, EAGAIN);
            blocked += n < 0;
            if (n < 0)
                break;
            given += (size_t)n;
            buf_consume(&out, (size_t)n);
        }
        if (rand() % 8 != 0 && made < sizeof got)
            continue; /* the client is slow */
        move_to_client(&pair);
        for (int n; have < sizeof got &&
                    (n = SSL_read(pair.client, got + have, (int)(sizeof got - have))) > 0;)
            have += (size_t)n;
    }
    ck_assert_uint_eq(given, sizeof got);
    ck_assert_uint_gt(blocked, 0);
    ck_assert_mem_eq(got, all, sizeof all);
    buf_release(&out);
    close_pair(&pair);
}
END_TEST

/* The client requests a key update, and the server reads as long as a poll would wake it. Returns
 * the errno of the last read. */
static int ask_for_new_keys(struct pair *pair)
{
    uint8_t room[TLS_RECORD_BYTES];
    int error = EAGAIN;
    ck_assert_int_eq(SSL_key_update(pair->client, SSL_KEY_UPDATE_REQUESTED), 1);
    ck_assert_int_eq(SSL_do_handshake(pair->client), 1);
    move_to_server(pair, SIZE_MAX);
    for (unsigned i = 0; error == EAGAIN && recv(pair->fds[1], room, 1, MSG_PEEK) == 1; i++) {
        ck_assert_uint_lt(i, 3);
        ck_assert_int_eq(tls_read(pair->served, room, sizeof room), -1);
        error = errno;
    }
    return error;
}

/* Requests are read all the same: a client may send a whole pipeline before it reads. */
START_TEST(keys_may_change_while_the_socket_is_full)
{
    static uint8_t all[2 << 20], got[sizeof all];
    uint8_t request[TLS_RECORD_BYTES];
    struct pair pair;
    size_t given = 0, have = 0, rounds = 0;
    for (size_t i = 0; i < sizeof all; i++)
        all[i] = (uint8_t)rand();
    open_session(&pair);
    for (; have < sizeof got; rounds++) {
        ssize_t n = 0;
        while (given < sizeof all &&
               (n = tls_write(pair.served, all + given, sizeof all - given)) > 0)
            given += (size_t)n;
        ck_assert(given == sizeof all || errno == EAGAIN);
        for (unsigned i = 0; i < 3; i++)
            ck_assert_int_eq(ask_for_new_keys(&pair), EAGAIN);
        ck_assert_int_eq(SSL_write(pair.client, "PING", 4), 4);
        move_to_server(&pair, SIZE_MAX);
        n = tls_read(pair.served, request, sizeof request);
        if (n < 0 && errno == EAGAIN)
            /* the server has sent its own key update */
            n = tls_read(pair.served, request, sizeof request);
        ck_assert_int_eq(n, 4);
        move_to_client(&pair);
        while (have < sizeof got &&
               (n = SSL_read(pair.client, got + have, (int)(sizeof got - have))) > 0)
            have += (size_t)n;
    }
    ck_assert_uint_gt(rounds, 2);
    ck_assert_mem_eq(got, all, sizeof all);
    close_pair(&pair);
}
END_TEST

/* Some versions of OpenSSL reply to each request, others only before the next data. The server's
 * backlog is limited to 128 KiB. */
START_TEST(unread_replies_to_key_updates_have_a_bound)
{
    struct pair pair;
    open_session(&pair);
    for (unsigned i = 0; i < 12000 && ask_for_new_keys(&pair) == EAGAIN; i++)
        continue;
    ck_assert_uint_lt(BIO_ctrl_pending(SSL_get_wbio(pair.served)), 130 << 10);
    close_pair(&pair);
}
END_TEST

/* The server gets a hello, or a record of a session, with some bits flipped. It refuses most, and
 * never returns data from them. */
START_TEST(nonsense_is_refused)
{
    unsigned refused = 0;
    for (unsigned i = 0; i < ROUNDS; i++) {
        struct pair pair;
        const char *why = NULL;
        char bytes[4096], room[TLS_RECORD_BYTES];
        bool in_session = i % 2 == 1;
        if (in_session)
            open_session(&pair);
        else
            open_pair(&pair);
        if (in_session)
            SSL_write(pair.client, "*1\r\n$4\r\nPING\r\n", 14);
        else
            SSL_do_handshake(pair.client);
        int len = BIO_read(SSL_get_wbio(pair.client), bytes, sizeof bytes);
        ck_assert_int_gt(len, 0);
        for (int k = rand() % 4; k >= 0; k--)
            bytes[rand() % len] ^= (char)(1 << rand() % 8);
        ck_assert_int_eq(send(pair.fds[0], bytes, (size_t)len, 0), len);
        shutdown(pair.fds[0], SHUT_WR);
        errno = 0;
        if (in_session) {
            ssize_t n = tls_read(pair.served, room, sizeof room);
            ck_assert_int_le(n, 0);
            refused += n < 0 && errno == EPROTO;
        } else {
            refused += tls_shake_hands(pair.served, &why) == ERR_PROTOCOL && why != NULL;
        }
        bool ended = errno == EPROTO;
        while (recv(pair.fds[0], room, sizeof room, MSG_DONTWAIT) > 0)
            continue;
        tls_end(pair.served);
        if (ended) /* the server sends nothing more after an error */
            ck_assert_int_eq(recv(pair.fds[0], room, sizeof room, MSG_DONTWAIT), -1);
        close_pair(&pair);
    }
    ck_assert_uint_gt(refused, ROUNDS / 2);
}
END_TEST

START_TEST(ends)
{
    struct pair pair;
    uint8_t bytes[TLS_RECORD_BYTES];
    for (unsigned says_so = 0; says_so < 2; says_so++) {
        open_session(&pair);
        if (says_so)
            SSL_shutdown(pair.client);
        move_to_server(&pair, SIZE_MAX);
        shutdown(pair.fds[0], SHUT_WR);
        ck_assert_int_eq(tls_read(pair.served, bytes, sizeof bytes), 0);
        /* The server still answers earlier requests, and then tells the client that it closes. */
        ck_assert_int_eq(tls_write(pair.served, "+OK", 3), 3);
        tls_end(pair.served);
        tls_end(pair.served);
        move_to_client(&pair);
        ck_assert_int_eq(SSL_read(pair.client, bytes, sizeof bytes), 3);
        ck_assert_int_eq(SSL_read(pair.client, bytes, sizeof bytes), 0);
        ck_assert_int_eq(SSL_get_error(pair.client, 0), SSL_ERROR_ZERO_RETURN);
        close_pair(&pair);
    }
}
END_TEST

/* --- Certificates --- */

START_TEST(a_pair_that_fits_is_served)
{
    struct pair old, new;
    open_session(&old);
    SSL_CTX *context = server.context;
    uint64_t expires_s = server.expires_s;
    tick();
    ck_assert_ptr_eq(server.context, context);
    EVP_PKEY *key = write_key(key_path, "P-256", 0); /* a new key without its certificate */
    tick();
    ck_assert_ptr_eq(server.context, context);
    write_cert(cert_path, key, 2 * 86400);
    EVP_PKEY_free(key);
    tls_server_tick(&server, &config, &quiet, now_ms + 999); /* too early to look again */
    ck_assert_ptr_eq(server.context, context);
    tick();
    ck_assert_uint_ge(server.expires_s, expires_s + 86400);
    open_session(&new);
    SSL_write(old.client, "PING", 4);
    move_to_server(&old, SIZE_MAX);
    ck_assert_int_eq(tls_read(old.served, (char[TLS_RECORD_BYTES]){0}, TLS_RECORD_BYTES), 4);
    close_pair(&old);
    close_pair(&new);
    unlink(cert_path);
    tick();
    ck_assert_ptr_nonnull(server.context);
}
END_TEST

static void count_expired(void *ctx, enum log_level level, const char *line)
{
    unsigned *count = ctx;
    *count += level == LOG_WARN && strstr(line, "event=certificate.expired") != NULL;
}

/* The clock may be wrong, and some clients don't look at it. */
START_TEST(an_expired_certificate_is_served_with_a_warning)
{
    unsigned count = 0;
    const struct log log = {.level = LOG_WARN, .sink = count_expired, .sink_ctx = &count};
    struct pair pair;
    for (long seconds = 3600; seconds > -10000; seconds -= 3601) {
        write_pair(seconds);
        now_ms += 1000;
        tls_server_tick(&server, &config, &log, now_ms);
        ck_assert_uint_eq(count, seconds < 0);
        open_session(&pair);
        close_pair(&pair);
        count = 0;
    }
}
END_TEST

static void expect_refusal(const char *part)
{
    struct buf error = {0};
    ck_assert_int_eq(certificate_check(&config, &error), ERR_CONFIG);
    buf_append_zeros(&error, 1);
    ck_assert_msg(strstr((char *)error.ptr, part) != NULL, "%s\nnot in\n%s", part, error.ptr);
    buf_release(&error);
}

/* A key may be readable by its group, but not by others. */
START_TEST(what_is_wrong_with_the_files)
{
    struct buf error = {0};
    ck_assert_int_eq(certificate_check(&config, &error), ERR_OK);
    ck_assert_int_eq(chmod(key_path, 0644), 0);
    expect_refusal("network.tls_key_file: expected a file that nobody else may use (chmod 600), "
                   "got mode 644");
    ck_assert_int_eq(chmod(key_path, 0640), 0);
    ck_assert_int_eq(certificate_check(&config, &error), ERR_OK);
    EVP_PKEY *key = write_key(key_path, "P-256", 0);
    write_signed(cert_path, key, 86400, EVP_sha1());
    expect_refusal("network.tls_cert_file: expected a certificate that OpenSSL serves, got '/tmp/");
    write_cert(cert_path, key, 86400);
    ck_assert_int_eq(certificate_check(&config, &error), ERR_OK);
    EVP_PKEY_free(key);
    EVP_PKEY_free(write_key(key_path, "P-256", 0));
    expect_refusal("network.tls_key_file: expected the key of the certificate in '/tmp/");
    EVP_PKEY *weak = write_key(key_path, NULL, 1024);
    write_cert(cert_path, weak, 86400);
    expect_refusal("network.tls_key_file: expected a stronger key");
    FILE *file = fopen(key_path, "w");
    ASSERT(PEM_write_PKCS8PrivateKey(file, weak, EVP_aes_128_cbc(), "x", 1, NULL, NULL) == 1);
    ck_assert_int_eq(fclose(file), 0);
    expect_refusal("without a passphrase");
    EVP_PKEY_free(weak);
    struct stat status;
    ck_assert_int_eq(stat(cert_path, &status), 0);
    ck_assert_int_eq(truncate(cert_path, status.st_size - 40), 0);
    expect_refusal("network.tls_cert_file: expected a certificate in PEM format");
    unlink(cert_path);
    expect_refusal("No such file");
    ck_assert_int_eq(mkfifo(cert_path, 0600), 0);
    expect_refusal("expected a regular file");
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("tls");
    tcase_set_timeout(tcase, 120);
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, one_read_takes_one_record);
    SLOW(tcase_add_test(tcase, an_idle_connection_gives_its_buffers_back));
    tcase_add_test(tcase, handshakes_are_cheap_and_leave_nothing);
    tcase_add_test(tcase, versions);
    tcase_add_test(tcase, all_bytes_arrive_however_they_are_cut);
    tcase_add_test(tcase, output_may_move_and_grow);
    tcase_add_test(tcase, keys_may_change_while_the_socket_is_full);
    SLOW(tcase_add_test(tcase, unread_replies_to_key_updates_have_a_bound));
    SLOW(tcase_add_test(tcase, nonsense_is_refused));
    tcase_add_test(tcase, ends);
    tcase_add_test(tcase, a_pair_that_fits_is_served);
    tcase_add_test(tcase, an_expired_certificate_is_served_with_a_warning);
    tcase_add_test(tcase, what_is_wrong_with_the_files);
    return run_case(tcase);
}
