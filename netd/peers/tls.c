/* Implements the TLS between nodes (tls.h) with OpenSSL. The listener finds a key only for an
 * identity that it would print the same way. A connection counts as open only if the handshake has
 * used that key. */
#include "netd/peers/tls.h"

#include <openssl/core_names.h>
#include <openssl/err.h>
#include <openssl/kdf.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/assert.h"
#include "common/hex.h"

#define KEY_BYTES    32u
#define IDENTITY_LEN 80u
/* The length of "sierradb 1 01234567", which the nodes' numbers follow. */
#define IDENTITY_HEAD_LEN 19u
#define RECORD_BYTES      (16u << 10)
#define MARK_HEX_BYTES    4u

struct secret {
    struct buf bytes;
    char mark[2 * MARK_HEX_BYTES + 1];
};

struct peer_tls_keys {
    SSL_CTX *ctx;
    BIO_METHOD *buffers;
    EVP_KDF *hkdf;
    struct secret list[2]; /* the present one, and the old one */
    unsigned count;
    uint32_t node;
    uint64_t key_bytes_max;
};

struct peer_tls {
    const struct peer_tls_keys *keys;
    SSL *ssl;
    struct span in;              /* the input that OpenSSL hasn't read yet, during a call */
    struct buf *out;             /* OpenSSL's output, during a call */
    uint32_t node;               /* the other node */
    unsigned secret;             /* the index of the secret to dial with */
    char identity[IDENTITY_LEN]; /* the identity to dial with */
    bool open, joins, asks;
    enum peer_refusal refusal; /* the reason if it fails now */
    uint64_t taken;            /* bytes of the handshake */
    uint64_t given;            /* bytes with the present key */
};

static BIO_METHOD *new_buffers(void);
static int use_key(SSL *ssl, const EVP_MD *digest, const unsigned char **ret_identity,
                   size_t *ret_len, SSL_SESSION **ret_session);
static int find_key(SSL *ssl, const unsigned char *identity, size_t len, SSL_SESSION **ret_session);
static void derive(const struct peer_tls_keys *keys, struct span secret, const char *label,
                   struct span context, uint8_t ret_key[static KEY_BYTES]);

/* --- Keys --- */

static SSL_CTX *new_context(void)
{
    SSL_CTX *ctx = SSL_CTX_new(TLS_method());
    ASSERT(ctx != NULL && SSL_CTX_set_min_proto_version(ctx, TLS1_3_VERSION) == 1 &&
           SSL_CTX_set_max_proto_version(ctx, TLS1_3_VERSION) == 1 &&
           SSL_CTX_set_ciphersuites(ctx, "TLS_AES_128_GCM_SHA256") == 1 &&
           SSL_CTX_set1_groups_list(ctx, "X25519") == 1 && SSL_CTX_set_num_tickets(ctx, 0) == 1);
    SSL_CTX_set_options(ctx, SSL_OP_NO_TICKET);
    SSL_CTX_set_session_cache_mode(ctx, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_mode(ctx, SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_set_psk_use_session_callback(ctx, use_key);
    SSL_CTX_set_psk_find_session_callback(ctx, find_key);
    return ctx;
}

static void add_secret(struct peer_tls_keys *keys, struct span bytes, struct span cluster_name)
{
    struct secret *secret = &keys->list[keys->count++];
    uint8_t mark[KEY_BYTES];
    buf_append_span(&secret->bytes, bytes);
    derive(keys, bytes, "sierradb which secret", cluster_name, mark);
    hex_format(span_of(mark, MARK_HEX_BYTES), secret->mark);
}

struct peer_tls_keys *peer_tls_keys_new(struct span secret, struct span old_secret,
                                        struct span cluster_name, uint32_t node,
                                        uint64_t key_bytes_max)
{
    struct peer_tls_keys *keys = calloc(1, sizeof *keys);
    ASSERT(keys != NULL);
    keys->node = node;
    keys->key_bytes_max = key_bytes_max;
    keys->ctx = new_context();
    keys->buffers = new_buffers();
    keys->hkdf = EVP_KDF_fetch(NULL, "HKDF", NULL);
    ASSERT(keys->hkdf != NULL);
    add_secret(keys, secret, cluster_name);
    if (old_secret.len > 0)
        add_secret(keys, old_secret, cluster_name);
    return keys;
}

void peer_tls_keys_free(struct peer_tls_keys *keys)
{
    if (keys == NULL)
        return;
    SSL_CTX_free(keys->ctx);
    BIO_meth_free(keys->buffers);
    EVP_KDF_free(keys->hkdf);
    for (unsigned i = 0; i < keys->count; i++) {
        OPENSSL_cleanse(keys->list[i].bytes.ptr, keys->list[i].bytes.len);
        buf_release(&keys->list[i].bytes);
    }
    free(keys);
}

unsigned peer_tls_secrets(const struct peer_tls_keys *keys)
{
    return keys->count;
}

/* Derives a key from the secret by HKDF-SHA256, with the info `label` NUL `context`. */
static void derive(const struct peer_tls_keys *keys, struct span secret, const char *label,
                   struct span context, uint8_t ret_key[static KEY_BYTES])
{
    struct buf info = {0};
    char digest[] = "SHA256", salt[] = "sierradb";
    buf_append(&info, label, strlen(label) + 1);
    buf_append_span(&info, context);
    void *bytes = (void *)(uintptr_t)secret.ptr; /* OSSL_PARAM knows no const */
    OSSL_PARAM params[] = {
        OSSL_PARAM_construct_utf8_string(OSSL_KDF_PARAM_DIGEST, digest, 0),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_KEY, bytes, secret.len),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_SALT, salt, sizeof salt - 1),
        OSSL_PARAM_construct_octet_string(OSSL_KDF_PARAM_INFO, info.ptr, info.len),
        OSSL_PARAM_construct_end(),
    };
    EVP_KDF_CTX *ctx = EVP_KDF_CTX_new(keys->hkdf);
    ASSERT(ctx != NULL && EVP_KDF_derive(ctx, ret_key, KEY_BYTES, params) == 1);
    EVP_KDF_CTX_free(ctx);
    buf_release(&info);
}

static void print_identity(const struct secret *secret, uint32_t from, uint32_t to,
                           char text[static IDENTITY_LEN])
{
    snprintf(text, IDENTITY_LEN, "sierradb 1 %s %u %u", secret->mark, from, to);
}

/* Derives an identity's key, and wraps it in a session, as OpenSSL wants a pre-shared key. */
static SSL_SESSION *make_key(const struct peer_tls *tls, const struct secret *secret,
                             const char *identity)
{
    static const uint8_t aes_128_gcm_sha256[] = {0x13, 0x01};
    uint8_t key[KEY_BYTES];
    derive(tls->keys, buf_span(&secret->bytes), "sierradb nodes", span_str(identity), key);
    SSL_SESSION *session = SSL_SESSION_new();
    ASSERT(session != NULL && SSL_SESSION_set1_master_key(session, key, sizeof key) == 1 &&
           SSL_SESSION_set_cipher(session, SSL_CIPHER_find(tls->ssl, aes_128_gcm_sha256)) == 1 &&
           SSL_SESSION_set_protocol_version(session, TLS1_3_VERSION) == 1);
    OPENSSL_cleanse(key, sizeof key);
    return session;
}

static int use_key(SSL *ssl, const EVP_MD *digest, const unsigned char **ret_identity,
                   size_t *ret_len, SSL_SESSION **ret_session)
{
    (void)digest; /* the suite has just one */
    struct peer_tls *tls = SSL_get_app_data(ssl);
    const struct secret *secret = &tls->keys->list[tls->secret];
    print_identity(secret, tls->keys->node, tls->node, tls->identity);
    *ret_identity = (const unsigned char *)tls->identity;
    *ret_len = strlen(tls->identity);
    *ret_session = make_key(tls, secret, tls->identity);
    return 1;
}

/* Finds the key for a dialler's identity, which is untrusted input. */
static int find_key(SSL *ssl, const unsigned char *identity, size_t len, SSL_SESSION **ret_session)
{
    struct peer_tls *tls = SSL_get_app_data(ssl);
    const struct peer_tls_keys *keys = tls->keys;
    char text[IDENTITY_LEN], expected[IDENTITY_LEN];
    *ret_session = NULL;
    if (len >= sizeof text || len < IDENTITY_HEAD_LEN)
        return 1;
    memcpy(text, identity, len);
    text[len] = '\0';
    char *rest;
    uint32_t from = (uint32_t)strtoul(text + IDENTITY_HEAD_LEN, &rest, 10);
    uint32_t to = (uint32_t)strtoul(rest, NULL, 10);
    tls->joins = to == PEER_ANY;
    tls->asks = to == PEER_WHO;
    /* A wrong secret is reported before a wrong number, because its node tries other nodes' numbers
     * here too. */
    tls->refusal = PEER_REFUSED_MAC;
    for (unsigned i = 0; i < keys->count; i++) {
        print_identity(&keys->list[i], from, to, expected);
        if (strlen(expected) != len || memcmp(text, expected, len) != 0)
            continue;
        if (!tls->joins && !tls->asks && (from == keys->node || to != keys->node)) {
            tls->refusal = from == keys->node ? PEER_REFUSED_FROM_NODE : PEER_REFUSED_TO_NODE;
            break;
        }
        tls->node = from;
        *ret_session = make_key(tls, &keys->list[i], text);
        break;
    }
    return 1;
}

/* --- OpenSSL reads and writes the caller's buffers: its own would be two copies more --- */

static int buffers_read(BIO *bio, char *to, size_t len, size_t *ret_read)
{
    struct span *in = &((struct peer_tls *)BIO_get_data(bio))->in;
    *ret_read = min_u64(len, in->len);
    if (*ret_read == 0)
        return 0;
    memcpy(to, in->ptr, *ret_read);
    *in = span_of(in->ptr + *ret_read, in->len - *ret_read);
    return 1;
}

static int buffers_write(BIO *bio, const char *from, size_t len, size_t *ret_written)
{
    buf_append(((struct peer_tls *)BIO_get_data(bio))->out, from, len);
    *ret_written = len;
    return 1;
}

static long buffers_control(BIO *, int command, long, void *)
{
    return command == BIO_CTRL_FLUSH;
}

static BIO_METHOD *new_buffers(void)
{
    BIO_METHOD *method = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "buffers");
    ASSERT(method != NULL && BIO_meth_set_read_ex(method, buffers_read) == 1 &&
           BIO_meth_set_write_ex(method, buffers_write) == 1 &&
           BIO_meth_set_ctrl(method, buffers_control) == 1);
    return method;
}

/* --- Connections --- */

static struct peer_tls *new_connection(const struct peer_tls_keys *keys)
{
    struct peer_tls *tls = calloc(1, sizeof *tls);
    ASSERT(tls != NULL);
    *tls = (struct peer_tls){.keys = keys, .ssl = SSL_new(keys->ctx), .refusal = PEER_REFUSED_TLS};
    BIO *bio = BIO_new(keys->buffers);
    ASSERT(tls->ssl != NULL && bio != NULL);
    BIO_set_data(bio, tls);
    BIO_set_retry_read(bio); /* A read fails only for lack of input. */
    SSL_set_bio(tls->ssl, bio, bio);
    SSL_set_app_data(tls->ssl, tls);
    return tls;
}

struct peer_tls *peer_tls_dial(const struct peer_tls_keys *keys, uint32_t node, unsigned secret)
{
    ASSERT(secret < keys->count);
    struct peer_tls *tls = new_connection(keys);
    tls->node = node;
    tls->secret = secret;
    SSL_set_connect_state(tls->ssl);
    /* There is no CA, so this rejects a listener that shows a certificate in place of the secret. A
     * listener must not set it, or OpenSSL would refuse the key. */
    SSL_set_verify(tls->ssl, SSL_VERIFY_PEER, NULL);
    return tls;
}

struct peer_tls *peer_tls_listen(const struct peer_tls_keys *keys)
{
    struct peer_tls *tls = new_connection(keys);
    SSL_set_accept_state(tls->ssl);
    return tls;
}

void peer_tls_free(struct peer_tls *tls)
{
    if (tls == NULL)
        return;
    SSL_free(tls->ssl);
    free(tls);
}

bool peer_tls_open(const struct peer_tls *tls)
{
    return tls->open;
}

uint32_t peer_tls_node(const struct peer_tls *tls)
{
    return tls->node;
}

bool peer_tls_joins(const struct peer_tls *tls)
{
    return tls->joins;
}

bool peer_tls_has_told(const struct peer_tls *tls)
{
    return tls->asks && tls->open;
}

static void tell_number(struct peer_tls *tls, struct buf *out)
{
    uint8_t number[sizeof(uint32_t)];
    store_u32(number, tls->keys->node);
    peer_tls_give(tls, span_of(number, sizeof number), out);
}

/* Clears the errors that other code has left, which SSL_get_error would see. Looking first is
 * cheaper than clearing. */
static void forget_errors(void)
{
    if (ERR_peek_error() != 0)
        ERR_clear_error();
}

enum peer_refusal peer_tls_take(struct peer_tls *tls, struct span bytes, struct buf *plain,
                                struct buf *out)
{
    int done = 1;
    tls->in = bytes;
    tls->out = out;
    forget_errors();
    if (!tls->open) {
        tls->taken += bytes.len;
        done = SSL_do_handshake(tls->ssl);
        /* A handshake that hasn't used the key can only have used a certificate. */
        tls->open = done == 1 && SSL_session_reused(tls->ssl) == 1;
        if (done == 1 && !tls->open)
            return PEER_REFUSED_TLS;
        if (tls->open) /* Only unauthenticated connections are too many to keep their buffers. */
            SSL_clear_mode(tls->ssl, SSL_MODE_RELEASE_BUFFERS);
        if (tls->open && tls->asks)
            tell_number(tls, out);
    }
    /* OpenSSL doesn't read ahead, and each read takes a whole record. */
    while (done == 1 && tls->in.len > 0) {
        size_t taken;
        uint8_t *to = buf_reserve(plain, RECORD_BYTES);
        done = SSL_read_ex(tls->ssl, to, RECORD_BYTES, &taken);
        if (done == 1)
            plain->len += taken;
    }
    bool waits = done == 1 || SSL_get_error(tls->ssl, done) == SSL_ERROR_WANT_READ;
    if (done != 1)
        forget_errors();
    if (tls->open)
        return waits ? PEER_OK : PEER_REFUSED_TLS;
    return !waits                                  ? tls->refusal
           : tls->taken > PEER_HANDSHAKE_BYTES_MAX ? PEER_REFUSED_LENGTH
                                                   : PEER_OK;
}

void peer_tls_give(struct peer_tls *tls, struct span plain, struct buf *out)
{
    size_t given;
    ASSERT(tls->open);
    tls->out = out;
    tls->given += plain.len;
    if (tls->given > tls->keys->key_bytes_max) {
        ASSERT(SSL_key_update(tls->ssl, SSL_KEY_UPDATE_NOT_REQUESTED) == 1);
        tls->given = plain.len;
    }
    ASSERT(SSL_write_ex(tls->ssl, plain.ptr, plain.len, &given) == 1 && given == plain.len);
}
