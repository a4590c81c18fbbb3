/* Tests the TLS between two nodes, with the bytes passed in memory: who gets a connection, who
 * doesn't, and why. There are no certificates. The dialler sends an identity with both nodes'
 * numbers, and the pre-shared key is derived from that, the cluster's name and its secret. While
 * the secret is being changed, a node accepts the old one too. A *stranger* is an unauthenticated
 * peer. */
#include "netd/peers/tls.h"

#include <openssl/ssl.h>
#include <openssl/x509.h>

#include "tests/sim/prng.h"
#include "tests/unit/run.h"

#define SECRET "8f0c5a1d8f0c5a1d"
#define OTHER  "000000000000000b"

/* One end of a connection. */
struct end {
    struct peer_tls_keys *keys;
    struct peer_tls *tls;
    struct buf plain, out; /* the plaintext received, and the bytes to send */
    enum peer_refusal refusal;
};

static struct end dialler, listener;

static void start_changing(struct end *end, const char *secret, const char *old, uint32_t node)
{
    end->keys =
        peer_tls_keys_new(span_str(secret), span_str(old), span_str("c"), node, PEER_KEY_BYTES_MAX);
}

static void start(struct end *end, const char *secret, const char *cluster, uint32_t node)
{
    end->keys = peer_tls_keys_new(span_str(secret), span_str(""), span_str(cluster), node,
                                  PEER_KEY_BYTES_MAX);
}

static void stop(struct end *end)
{
    peer_tls_free(end->tls);
    peer_tls_keys_free(end->keys);
    buf_release(&end->plain);
    buf_release(&end->out);
    *end = (struct end){0};
}

static void teardown(void)
{
    stop(&dialler);
    stop(&listener);
}

/* Delivers the bytes that `from` has for `to`, `piece` bytes at a time. */
static void pass(struct end *from, struct end *to, size_t piece)
{
    struct buf bytes = from->out;
    from->out = (struct buf){0};
    for (size_t at = 0; at < bytes.len && to->refusal == PEER_OK; at += piece)
        to->refusal = peer_tls_take(
            to->tls, span_of(bytes.ptr + at, min_u64(piece, bytes.len - at)), &to->plain, &to->out);
    buf_release(&bytes);
}

/* Dials `node`, with the present secret (0) or the old one (1), and runs the handshake. */
static void shake_hands(uint32_t node, unsigned secret, size_t piece)
{
    peer_tls_free(dialler.tls);
    peer_tls_free(listener.tls);
    dialler.tls = peer_tls_dial(dialler.keys, node, secret);
    listener.tls = peer_tls_listen(listener.keys);
    dialler.refusal = peer_tls_take(dialler.tls, (struct span){0}, &dialler.plain, &dialler.out);
    listener.refusal = PEER_OK;
    for (int i = 0; i < 3; i++) {
        pass(&dialler, &listener, piece);
        pass(&listener, &dialler, piece);
    }
}

static void check_open(uint32_t node)
{
    ck_assert_int_eq(dialler.refusal, PEER_OK);
    ck_assert_int_eq(listener.refusal, PEER_OK);
    ck_assert(peer_tls_open(dialler.tls) && peer_tls_open(listener.tls));
    ck_assert_uint_eq(peer_tls_node(listener.tls), node);
}

static void check_talk(size_t len)
{
    struct buf said = {0};
    memset(buf_reserve(&said, len), 'e', len);
    said.len = len;
    peer_tls_give(dialler.tls, buf_span(&said), &dialler.out);
    ck_assert_uint_gt(dialler.out.len, len);
    ck_assert_ptr_null(memmem(dialler.out.ptr, dialler.out.len, "eeee", 4));
    pass(&dialler, &listener, 5000);
    ck_assert_int_eq(listener.refusal, PEER_OK);
    ck_assert(span_equal(buf_span(&listener.plain), buf_span(&said)));
    listener.plain.len = 0;
    buf_release(&said);
}

START_TEST(the_secret_opens_a_connection)
{
    static const size_t pieces[] = {1, 7, 100000};
    start(&dialler, SECRET, "c", 0);
    start(&listener, SECRET, "c", 1);
    for (unsigned i = 0; i < 3; i++) {
        shake_hands(1, 0, pieces[i]);
        check_open(0);
        check_talk(100);
        check_talk(PEER_FRAME_BYTES_MAX);
    }
}
END_TEST

static const struct {
    const char *secret, *cluster;
    uint32_t own, dialled; /* the dialler's; the listener is node 1 */
    enum peer_refusal refusal;
} strangers[] = {
    {OTHER, "c", 0, 1, PEER_REFUSED_MAC},
    {SECRET, "another", 0, 1, PEER_REFUSED_MAC},
    {SECRET, "c", 0, 2, PEER_REFUSED_TO_NODE},  /* node 1 answers in place of node 2 */
    {SECRET, "c", 1, 2, PEER_REFUSED_FROM_NODE} /* node 1's hello seems reflected */
};

START_TEST(strangers_are_refused)
{
    start(&dialler, strangers[_i].secret, strangers[_i].cluster, strangers[_i].own);
    start(&listener, SECRET, "c", 1);
    shake_hands(strangers[_i].dialled, 0, 100000);
    ck_assert_int_eq(listener.refusal, strangers[_i].refusal);
    ck_assert_int_eq(dialler.refusal, PEER_REFUSED_TLS);
    ck_assert(!peer_tls_open(listener.tls) && !peer_tls_open(dialler.tls));
}
END_TEST

/* Node 1 may also ask itself, by an address that it doesn't know to be its own. PEER_WHO asks the
 * listener for its number. */
START_TEST(a_node_tells_who_it_is_only_to_those_with_the_secret)
{
    const bool has_secret = _i < 2;
    start(&dialler, has_secret ? SECRET : OTHER, "c", (uint32_t)_i);
    start(&listener, SECRET, "c", 1);
    shake_hands(PEER_WHO, 0, 7);
    ck_assert_int_eq(listener.refusal, has_secret ? PEER_OK : PEER_REFUSED_MAC);
    ck_assert_int_eq(peer_tls_has_told(listener.tls), has_secret);
    ck_assert_uint_eq(dialler.plain.len, has_secret ? sizeof(uint32_t) : 0);
    ck_assert(!has_secret || load_u32(dialler.plain.ptr) == 1);
}
END_TEST

/* --- Peers that aren't nodes --- */

static char overheard[80];

/* Offers the overheard identity with a wrong key. 0x1301 is TLS_AES_128_GCM_SHA256. */
static int use_overheard(SSL *ssl, const EVP_MD *digest, const unsigned char **ret_identity,
                         size_t *ret_len, SSL_SESSION **ret_session)
{
    static const uint8_t suite[] = {0x13, 0x01}, key[32] = {7};
    (void)digest;
    *ret_identity = (unsigned char *)overheard;
    *ret_len = strlen(overheard);
    *ret_session = SSL_SESSION_new();
    ck_assert_int_eq(SSL_SESSION_set1_master_key(*ret_session, key, sizeof key), 1);
    ck_assert_int_eq(SSL_SESSION_set_cipher(*ret_session, SSL_CIPHER_find(ssl, suite)), 1);
    ck_assert_int_eq(SSL_SESSION_set_protocol_version(*ret_session, TLS1_3_VERSION), 1);
    return 1;
}

static SSL *new_stranger(SSL_CTX *ctx)
{
    SSL *ssl = SSL_new(ctx);
    SSL_set_bio(ssl, BIO_new(BIO_s_mem()), BIO_new(BIO_s_mem()));
    return ssl;
}

START_TEST(an_identity_that_was_overheard_is_not_enough)
{
    start(&dialler, SECRET, "c", 0);
    start(&listener, SECRET, "c", 1);
    dialler.tls = peer_tls_dial(dialler.keys, 1, 0);
    listener.tls = peer_tls_listen(listener.keys);
    ck_assert_int_eq(peer_tls_take(dialler.tls, (struct span){0}, &dialler.plain, &dialler.out),
                     PEER_OK);
    const char *at = memmem(dialler.out.ptr, dialler.out.len, "sierradb 1 ", 11);
    ck_assert_ptr_nonnull(at);
    memcpy(overheard, at, strlen("sierradb 1 01234567 0 1"));
    SSL_CTX *ctx = SSL_CTX_new(TLS_client_method());
    SSL_CTX_set_psk_use_session_callback(ctx, use_overheard);
    SSL *ssl = new_stranger(ctx);
    ck_assert_int_eq(SSL_connect(ssl), -1);
    char *hello;
    long len = BIO_get_mem_data(SSL_get_wbio(ssl), &hello);
    enum peer_refusal refusal = peer_tls_take(listener.tls, span_of((uint8_t *)hello, (size_t)len),
                                              &listener.plain, &listener.out);
    ck_assert_int_eq(refusal, PEER_REFUSED_MAC);
    SSL_free(ssl);
    SSL_CTX_free(ctx);
}
END_TEST

/* OpenSSL alone would accept the certificate, because nobody has asked it to check for a CA. */
START_TEST(a_certificate_is_not_enough)
{
    SSL_CTX *ctx = SSL_CTX_new(TLS_server_method());
    EVP_PKEY *key = EVP_EC_gen("P-256");
    X509 *certificate = X509_new();
    X509_set_pubkey(certificate, key);
    X509_gmtime_adj(X509_getm_notBefore(certificate), 0);
    X509_gmtime_adj(X509_getm_notAfter(certificate), 99999);
    ck_assert_int_gt(X509_sign(certificate, key, EVP_sha256()), 0);
    ck_assert_int_eq(SSL_CTX_use_certificate(ctx, certificate), 1);
    ck_assert_int_eq(SSL_CTX_use_PrivateKey(ctx, key), 1);
    SSL *ssl = new_stranger(ctx);
    start(&dialler, SECRET, "c", 0);
    dialler.tls = peer_tls_dial(dialler.keys, 1, 0);
    ck_assert_int_eq(peer_tls_take(dialler.tls, (struct span){0}, &dialler.plain, &dialler.out),
                     PEER_OK);
    BIO_write(SSL_get_rbio(ssl), dialler.out.ptr, (int)dialler.out.len);
    (void)SSL_accept(ssl);
    char *answer;
    long len = BIO_get_mem_data(SSL_get_wbio(ssl), &answer);
    ck_assert_int_gt(len, 300); /* the server has sent its certificate */
    ck_assert_int_eq(peer_tls_take(dialler.tls, span_of((uint8_t *)answer, (size_t)len),
                                   &dialler.plain, &dialler.out),
                     PEER_REFUSED_TLS);
    ck_assert(!peer_tls_open(dialler.tls));
    SSL_free(ssl);
    SSL_CTX_free(ctx);
    X509_free(certificate);
    EVP_PKEY_free(key);
}
END_TEST

/* The listener gets a real hello with a byte changed, or noise. It opens no connection, and sends
 * little back. */
START_TEST(noise_opens_nothing)
{
    struct prng prng = {.state = 5};
    start(&dialler, SECRET, "c", 0);
    start(&listener, SECRET, "c", 1);
    for (int i = 0; i < 2000; i++) {
        uint8_t bytes[600];
        struct buf hello = {0};
        dialler.tls = peer_tls_dial(dialler.keys, 1, 0);
        ck_assert_int_eq(peer_tls_take(dialler.tls, (struct span){0}, &dialler.plain, &hello),
                         PEER_OK);
        ck_assert_uint_lt(hello.len, sizeof bytes);
        for (size_t at = 0; at < sizeof bytes; at++)
            bytes[at] = at < hello.len && i % 4 != 0 ? hello.ptr[at] : (uint8_t)prng_next(&prng);
        bytes[prng_below(&prng, hello.len)] ^= (uint8_t)(1 + prng_below(&prng, 255));
        listener.tls = peer_tls_listen(listener.keys);
        (void)peer_tls_take(listener.tls, span_of(bytes, sizeof bytes), &listener.plain,
                            &listener.out);
        ck_assert(!peer_tls_open(listener.tls));
        ck_assert_uint_eq(listener.plain.len, 0);
        ck_assert_uint_lt(listener.out.len, 1000);
        listener.out.len = 0;
        buf_release(&hello);
        peer_tls_free(dialler.tls);
        peer_tls_free(listener.tls);
    }
    dialler.tls = listener.tls = NULL;
}
END_TEST

/* A stranger sends a first message of 100 KiB, which TLS allows, piece by piece. A handshake may
 * have 16 KiB, so the second record of 16,000 bytes is refused. */
START_TEST(a_stranger_may_not_go_on_for_ever)
{
    start(&listener, SECRET, "c", 1);
    listener.tls = peer_tls_listen(listener.keys);
    static uint8_t record[5 + 16000] = {0x16, 3, 1, 16000 >> 8, 16000 & 255, 1, 1, 0x90, 0};
    enum peer_refusal refusal = PEER_OK;
    unsigned count = 0;
    while (refusal == PEER_OK && count++ < 7) {
        refusal = peer_tls_take(listener.tls, span_of(record, sizeof record), &listener.plain,
                                &listener.out);
        memset(record + 5, 0, 4);
    }
    ck_assert_int_eq(refusal, PEER_REFUSED_LENGTH);
    ck_assert_uint_eq(count, 2);
}
END_TEST

/* --- Keys that change --- */

START_TEST(an_old_secret_is_believed_too)
{
    static const struct {
        const char *secret, *old, *listener, *listener_old;
        bool taken[2]; /* whether the present and the old secret connect */
    } steps[] = {
        {OTHER, SECRET, SECRET, "", {false, true}},   {SECRET, "", OTHER, SECRET, {true, false}},
        {OTHER, SECRET, OTHER, SECRET, {true, true}}, {OTHER, SECRET, OTHER, "", {true, false}},
        {OTHER, "", OTHER, SECRET, {true, false}},
    };
    for (unsigned i = 0; i < sizeof steps / sizeof *steps; i++) {
        start_changing(&dialler, steps[i].secret, steps[i].old, 0);
        start_changing(&listener, steps[i].listener, steps[i].listener_old, 1);
        ck_assert_uint_eq(peer_tls_secrets(dialler.keys), steps[i].old[0] != '\0' ? 2 : 1);
        for (unsigned secret = 0; secret < peer_tls_secrets(dialler.keys); secret++) {
            shake_hands(1, secret, 100000);
            ck_assert_int_eq(peer_tls_open(dialler.tls), steps[i].taken[secret]);
            ck_assert_int_eq(peer_tls_open(listener.tls), steps[i].taken[secret]);
        }
        teardown();
    }
}
END_TEST

/* The dialler's key may encrypt 50,000 bytes here. A key update shows as an extra record. */
START_TEST(a_key_is_renewed_before_it_is_worn_out)
{
    dialler.keys = peer_tls_keys_new(span_str(SECRET), span_str(""), span_str("c"), 0, 50000);
    start(&listener, SECRET, "c", 1);
    shake_hands(1, 0, 100000);
    check_open(0);
    size_t bytes = 0;
    unsigned renewed = 0;
    for (int i = 0; i < 100; i++) {
        uint8_t said[1000] = {0};
        peer_tls_give(dialler.tls, span_of(said, sizeof said), &dialler.out);
        bytes = max_u64(bytes, dialler.out.len);
        renewed += dialler.out.len > sizeof said + 22; /* a record's head, type and tag */
        pass(&dialler, &listener, 100000);
    }
    ck_assert_uint_eq(renewed, 1);
    ck_assert_int_eq(listener.refusal, PEER_OK);
    ck_assert_uint_eq(listener.plain.len, 100000);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("peer_tls");
    tcase_add_checked_fixture(tcase, NULL, teardown);
    tcase_set_timeout(tcase, 60);
    tcase_add_test(tcase, the_secret_opens_a_connection);
    tcase_add_loop_test(tcase, strangers_are_refused, 0, sizeof strangers / sizeof *strangers);
    tcase_add_loop_test(tcase, a_node_tells_who_it_is_only_to_those_with_the_secret, 0, 3);
    tcase_add_test(tcase, an_identity_that_was_overheard_is_not_enough);
    tcase_add_test(tcase, a_certificate_is_not_enough);
    SLOW(tcase_add_test(tcase, noise_opens_nothing));
    tcase_add_test(tcase, a_stranger_may_not_go_on_for_ever);
    tcase_add_test(tcase, an_old_secret_is_believed_too);
    tcase_add_test(tcase, a_key_is_renewed_before_it_is_worn_out);
    return run_case(tcase);
}
