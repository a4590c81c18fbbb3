/* Serves TLS 1.2 and 1.3, without session resumption. Once a second, tls_server_tick checks the
 * certificate's files. Reading goes on even while the socket is full; see "The backlog" below. */
#include "netd/tls/server.h"

#include <errno.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <time.h>

#include "common/assert.h"

#define LOOK_MS 1000u
/* The limit of a connection's backlog. It fits the rest of a record, and replies to thousands of
 * key updates. */
#define BACKLOG_BYTES_MAX (128u << 10)
/* The ciphers for TLS 1.2. They have forward secrecy and authenticated encryption, as all of TLS
 * 1.3 do. */
#define CIPHERS "ECDHE+AESGCM:ECDHE+CHACHA20"

static void load(struct tls_server *server, const struct config *config, const struct log *log);
static SSL_CTX *new_context(const struct certificate *certificate);
static int choose_groups(SSL *tls, int *alert, void *ctx);
static void set_owed(SSL *tls, size_t bytes);
static bool has_backlog(const SSL *tls);
static bool begin_backlog(SSL *tls, int result);
static bool send_backlog(SSL *tls);
static ssize_t failed(SSL *tls, int result, int waits_for);

void tls_server_tick(struct tls_server *server, const struct config *config, const struct log *log,
                     uint64_t now_ms)
{
    if (!certificate_is_configured(config) || now_ms < server->look_at_ms)
        return;
    server->look_at_ms = now_ms + LOOK_MS;
    if (certificate_has_changed(config, &server->look) || server->tries_again)
        load(server, config, log);
}

void tls_server_release(struct tls_server *server)
{
    SSL_CTX_free(server->context);
    server->context = NULL;
    buf_release(&server->wrong);
}

enum tls_state tls_server_get_state(const struct tls_server *server, struct span *ret_why)
{
    *ret_why = buf_span(&server->wrong);
    if (server->wrong.len == 0)
        return TLS_FINE;
    return server->context != NULL ? TLS_STALE : TLS_UNSERVED;
}

static void load(struct tls_server *server, const struct config *config, const struct log *log)
{
    struct certificate certificate;
    struct buf error = {0};
    SSL_CTX *context = NULL;
    enum err err = certificate_read(config, server->opener, &certificate, &error);
    bool is_told = err == ERR_AGAIN && server->tries_again;
    server->tries_again = err == ERR_AGAIN;
    const bool is_copy = err == ERR_CONFIG && server->context == NULL &&
                         certificate_read_copy(config, server->opener, &certificate);
    if (err == ERR_OK || is_copy) {
        context = new_context(&certificate);
        if (context == NULL) {
            buf_printf(&error, "OpenSSL refuses it: %s", ERR_reason_error_string(ERR_peek_error()));
        } else {
            server->begins_s = certificate.begins_s;
            server->expires_s = certificate.expires_s;
        }
        certificate_release(&certificate);
    }
    ERR_clear_error();
    server->wrong.len = 0;
    if (context != NULL) {
        SSL_CTX_free(server->context); /* connections that use it keep it */
        server->context = context;
    }
    if (context != NULL && !is_copy) {
        log_info(log, "certificate.loaded", "file=\"%s\" expires_s=%lu",
                 config->network.tls_cert_file, server->expires_s);
        if ((uint64_t)time(NULL) >= server->expires_s)
            log_warn(log, "certificate.expired",
                     "file=\"%s\" effect=\"clients that check it don't connect\"",
                     config->network.tls_cert_file);
    } else {
        const char *effect =
            server->context != NULL ? "the last one stays in use" : "nobody can connect with TLS";
        if (!is_told)
            log_error(log, "certificate.refused", "reason=\"%.*s\" effect=\"%s\"", (int)error.len,
                      (const char *)error.ptr, effect);
        buf_printf(&server->wrong, "the certificate can't be loaded: %.*s; %s", (int)error.len,
                   (const char *)error.ptr, effect);
    }
    buf_release(&error);
}

/* Returns NULL on failure, and OpenSSL's first error says why. */
static SSL_CTX *new_context(const struct certificate *certificate)
{
    ERR_clear_error();
    SSL_CTX *context = SSL_CTX_new(TLS_server_method());
    ASSERT(context != NULL);
    /* SSL_read by default keeps reading while records without data arrive, so a client that sends
     * many of them would hold up all others. */
    SSL_CTX_clear_mode(context, SSL_MODE_AUTO_RETRY);
    /* An idle connection gives its buffers back. Output may move and grow between two writes. */
    SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_ENABLE_PARTIAL_WRITE |
                                  SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    /* Many clients just close. A request has its length, so nothing cut off is carried out. */
    SSL_CTX_set_options(context, SSL_OP_IGNORE_UNEXPECTED_EOF | SSL_OP_NO_TICKET);
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_client_hello_cb(context, choose_groups, NULL);
    bool done = SSL_CTX_set_num_tickets(context, 0) == 1 &&
                SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION) == 1 &&
                SSL_CTX_set_max_proto_version(context, TLS1_3_VERSION) == 1 &&
                SSL_CTX_set1_groups_list(context, "X25519:P-256") == 1 &&
                SSL_CTX_set_cipher_list(context, CIPHERS) == 1 &&
                SSL_CTX_use_cert_and_key(context, certificate->own, certificate->key,
                                         certificate->chain, 1) == 1;
    if (done)
        return context;
    SSL_CTX_free(context);
    return NULL;
}

/* A handshake takes six times as long with P-384, which a client's openssl.cnf may prefer. So it is
 * only for clients that have nothing faster. */
static int choose_groups(SSL *tls, int *alert, void *ctx)
{
    enum { P_256 = 23, X25519 = 29 }; /* RFC 8446, 4.2.7 */
    const uint8_t *list;
    size_t len;
    (void)ctx;
    if (SSL_client_hello_get0_ext(tls, TLSEXT_TYPE_supported_groups, &list, &len) != 1)
        return SSL_CLIENT_HELLO_SUCCESS;
    for (size_t at = 2; at + 1 < len; at += 2) /* The first two bytes are the list's length. */
        if (list[at] == 0 && (list[at + 1] == P_256 || list[at + 1] == X25519))
            return SSL_CLIENT_HELLO_SUCCESS;
    if (SSL_set1_groups_list(tls, "P-384") == 1)
        return SSL_CLIENT_HELLO_SUCCESS;
    *alert = SSL_AD_INTERNAL_ERROR;
    return SSL_CLIENT_HELLO_ERROR;
}

SSL *tls_new(const struct tls_server *server, int fd)
{
    SSL *tls = SSL_new(server->context);
    ASSERT(tls != NULL && SSL_set_fd(tls, fd) == 1);
    SSL_set_accept_state(tls);
    return tls;
}

enum err tls_shake_hands(SSL *tls, const char **ret_why)
{
    ERR_clear_error();
    int result = SSL_do_handshake(tls);
    if (result == 1)
        return ERR_OK;
    const char *why = ERR_reason_error_string(ERR_peek_error());
    if (failed(tls, result, SSL_ERROR_WANT_READ) < 0 && errno == EAGAIN)
        return ERR_AGAIN;
    *ret_why = why != NULL ? why : "the connection ended";
    return ERR_PROTOCOL;
}

ssize_t tls_read(SSL *tls, void *to, size_t room)
{
    size_t len;
    ASSERT(room >= TLS_RECORD_BYTES);
    ERR_clear_error();
    int result = SSL_read_ex(tls, to, room, &len);
    if (begin_backlog(tls, result))
        result = SSL_read_ex(tls, to, room, &len);
    if (has_backlog(tls) && BIO_ctrl_pending(SSL_get_wbio(tls)) > BACKLOG_BYTES_MAX) {
        SSL_set_quiet_shutdown(tls, 1);
        errno = EPROTO;
        return -1;
    }
    return result == 1 ? (ssize_t)len : failed(tls, result, SSL_ERROR_WANT_READ);
}

ssize_t tls_write(SSL *tls, const void *from, size_t len)
{
    if (has_backlog(tls) && !send_backlog(tls))
        return -1;
    size_t sent = (uintptr_t)SSL_get_app_data(tls);
    if (sent > 0) {
        set_owed(tls, 0);
        return (ssize_t)sent;
    }
    ERR_clear_error();
    int result = SSL_write_ex(tls, from, len, &sent);
    bool is_full = begin_backlog(tls, result);
    if (is_full)
        result = SSL_write_ex(tls, from, len, &sent);
    if (is_full && result == 1) {
        set_owed(tls, sent);
        errno = EAGAIN;
        return -1;
    }
    return result == 1 ? (ssize_t)sent : failed(tls, result, SSL_ERROR_WANT_WRITE);
}

/* --- The backlog. OpenSSL can't read on while one of its writes waits to be repeated, if the
 * client asks for new keys. And we must read on, or a client that sends a whole pipeline before it
 * reads would wait for ever. So when the socket is full, OpenSSL finishes its record into memory,
 * and writes there until all of that is sent. --- */

/* Notes how many of the caller's bytes are in the backlog. tls_write reports them as written once
 * the backlog is sent. */
static void set_owed(SSL *tls, size_t bytes)
{
    /* NOLINTNEXTLINE(performance-no-int-to-ptr): the one word that a connection has for us */
    ASSERT(SSL_set_app_data(tls, (void *)bytes) == 1);
}

static bool has_backlog(const SSL *tls)
{
    return SSL_get_wbio(tls) != SSL_get_rbio(tls);
}

/* Returns true if the call with this result found the socket full. Output then goes to a new
 * backlog, and the call must be repeated. */
static bool begin_backlog(SSL *tls, int result)
{
    if (result == 1 || SSL_get_error(tls, result) != SSL_ERROR_WANT_WRITE)
        return false;
    BIO *backlog = BIO_new(BIO_s_mem());
    ASSERT(backlog != NULL);
    SSL_set0_wbio(tls, backlog);
    return true;
}

/* Sends the backlog, and then makes OpenSSL write to the socket again. If it returns false, errno
 * is EAGAIN or EPROTO. */
static bool send_backlog(SSL *tls)
{
    BIO *backlog = SSL_get_wbio(tls), *socket = SSL_get_rbio(tls);
    char *bytes, done[4096];
    for (long len; (len = BIO_get_mem_data(backlog, &bytes)) > 0;) {
        int sent = BIO_write(socket, bytes, (int)min_u64((uint64_t)len, sizeof done));
        if (sent <= 0) {
            errno = BIO_should_retry(socket) ? EAGAIN : EPROTO;
            return false;
        }
        ASSERT(BIO_read(backlog, done, sent) == sent);
    }
    ASSERT(BIO_up_ref(socket) == 1);
    SSL_set0_wbio(tls, socket);
    return true;
}

/* Turns an OpenSSL failure into errno and -1, or into 0 at the end of the input. Only `waits_for`
 * gives EAGAIN. A handshake that has to wait for a full socket ends the connection, and so does a
 * write that first has to read: only a client that sends half a message gets there, and waiting for
 * it would keep the loop busy. */
static ssize_t failed(SSL *tls, int result, int waits_for)
{
    int why = SSL_get_error(tls, result);
    ERR_clear_error();
    if (why == SSL_ERROR_ZERO_RETURN && waits_for == SSL_ERROR_WANT_READ)
        return 0;
    errno = why == waits_for ? EAGAIN : EPROTO;
    if (why != waits_for)
        SSL_set_quiet_shutdown(tls, 1); /* Nothing may be sent after an error. */
    return -1;
}

uint64_t tls_received(const SSL *tls)
{
    return BIO_number_read(SSL_get_rbio(tls));
}

void tls_end(SSL *tls)
{
    if ((SSL_get_shutdown(tls) & SSL_SENT_SHUTDOWN) == 0)
        SSL_shutdown(tls);
    if (has_backlog(tls) && SSL_get_quiet_shutdown(tls) == 0)
        (void)send_backlog(tls);
    ERR_clear_error();
}

void tls_free(SSL *tls)
{
    SSL_free(tls);
}
