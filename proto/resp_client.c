/* The socket of a Redis client, and TLS on it. */
#include "proto/resp_client.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#include "common/address.h"
#include "common/assert.h"

#define READ_BYTES   (64u << 10)
#define DEFAULT_PORT "9090"

static int connect_to(struct resp_client *client, const struct sockaddr *to, socklen_t len,
                      unsigned timeout_ms);
static bool split_address(const char *address, char **ret_host, char **ret_port);
static enum err begin_tls(struct resp_client *client, const struct resp_server *server,
                          const char *host, struct buf *why);
static SSL_CTX *new_context(const struct resp_server *server, struct buf *why);
static bool expect_name(SSL *tls, const char *host);
static enum err explain(SSL *tls, int result, struct buf *why);
static BIO *new_bio(struct resp_client *client);

int resp_client_open(struct resp_client *client, const char *address)
{
    return resp_client_open_within(client, address, 0);
}

int resp_client_open_within(struct resp_client *client, const char *address, unsigned timeout_ms)
{
    struct sockaddr_storage to;
    socklen_t len;
    *client = (struct resp_client){.fd = -1};
    if (!address_parse(address, &to, &len))
        return EINVAL;
    return connect_to(client, (struct sockaddr *)&to, len, timeout_ms);
}

static int connect_to(struct resp_client *client, const struct sockaddr *to, socklen_t len,
                      unsigned timeout_ms)
{
    int on = 1;
    client->fd = socket(to->sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (client->fd < 0)
        return errno;
    if (timeout_ms > 0)
        resp_client_limit(client, timeout_ms);
    if (connect(client->fd, to, len) != 0) {
        int error = errno == EINPROGRESS ? ETIMEDOUT : errno;
        close(client->fd);
        client->fd = -1;
        return error;
    }
    setsockopt(client->fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    return 0;
}

enum err resp_client_reach(struct resp_client *client, const struct resp_server *server,
                           unsigned timeout_ms, struct buf *why)
{
    char *host, *port;
    struct addrinfo *found = NULL, hints = {.ai_socktype = SOCK_STREAM};
    *client = (struct resp_client){.fd = -1};
    if (!split_address(server->address, &host, &port)) {
        buf_printf(why, "expected HOST:PORT, such as db.example.com:%s or [::1]:%s", DEFAULT_PORT,
                   DEFAULT_PORT);
        return ERR_INVALID;
    }
    int problem = getaddrinfo(host, port, &hints, &found), error = 0;
    for (const struct addrinfo *to = found; to != NULL && client->fd < 0; to = to->ai_next)
        error = connect_to(client, to->ai_addr, to->ai_addrlen, timeout_ms);
    enum err err = client->fd >= 0 ? ERR_OK : ERR_DOWN;
    if (err != ERR_OK)
        buf_printf(why, "%s", problem != 0 ? gai_strerror(problem) : strerror(error));
    else if (server->tls)
        err = begin_tls(client, server, host, why);
    if (problem == 0)
        freeaddrinfo(found);
    free(host);
    free(port);
    if (err != ERR_OK)
        resp_client_close(client);
    return err;
}

/* Both are to be freed. */
static bool split_address(const char *address, char **ret_host, char **ret_port)
{
    bool v6 = address[0] == '[';
    size_t len = strcspn(address + v6, v6 ? "]" : ":");
    bool closed = address[v6 + len] == ']';
    const char *rest = address + v6 + len + (v6 && closed);
    if (len == 0 || v6 != closed || (rest[0] != '\0' && (rest[0] != ':' || rest[1] == '\0')) ||
        strchr(rest + (rest[0] == ':'), ':') != NULL)
        return false;
    *ret_host = strndup(address + v6, len);
    *ret_port = strdup(rest[0] == ':' ? rest + 1 : DEFAULT_PORT);
    ASSERT(*ret_host != NULL && *ret_port != NULL);
    return true;
}

void resp_client_close(struct resp_client *client)
{
    if (client->tls != NULL) {
        SSL_shutdown(client->tls);
        SSL_free(client->tls);
        BIO_meth_free(client->socket);
    }
    if (client->fd >= 0)
        close(client->fd);
    buf_release(&client->in);
    *client = (struct resp_client){.fd = -1};
}

void resp_client_limit(struct resp_client *client, unsigned timeout_ms)
{
    struct timeval time = {.tv_sec = timeout_ms / 1000, .tv_usec = timeout_ms % 1000 * 1000};
    setsockopt(client->fd, SOL_SOCKET, SO_RCVTIMEO, &time, sizeof time);
    setsockopt(client->fd, SOL_SOCKET, SO_SNDTIMEO, &time, sizeof time);
}

void resp_command(struct buf *out, const struct span args[], size_t count)
{
    resp_command_head(out, count);
    for (size_t i = 0; i < count; i++)
        resp_command_add(out, args[i]);
}

/* An import writes a dozen of these for each event, so this does without printf. */
static void add_header(struct buf *out, char type, size_t number)
{
    char text[24];
    char *at = text + sizeof text;
    *--at = '\n';
    *--at = '\r';
    do {
        *--at = (char)('0' + number % 10);
        number /= 10;
    } while (number > 0);
    *--at = type;
    buf_append(out, at, (size_t)(text + sizeof text - at));
}

void resp_command_head(struct buf *out, size_t count)
{
    add_header(out, '*', count);
}

void resp_command_add(struct buf *out, struct span arg)
{
    add_header(out, '$', arg.len);
    buf_append_span(out, arg);
    buf_append(out, "\r\n", 2);
}

/* Whether the system call that has just failed is to be repeated. */
static bool is_retried(const struct resp_client *client)
{
    return errno == EINTR || (errno == EAGAIN && client->gives_up != NULL && !client->gives_up());
}

bool resp_client_send(struct resp_client *client, struct span commands)
{
    while (commands.len > 0) {
        ssize_t len =
            client->tls != NULL
                ? SSL_write(client->tls, commands.ptr, (int)min_u64(commands.len, READ_BYTES))
                : send(client->fd, commands.ptr, commands.len, MSG_NOSIGNAL);
        if (len <= 0 && (client->tls != NULL || !is_retried(client)))
            return false;
        if (len > 0)
            commands = span_of(commands.ptr + len, commands.len - (size_t)len);
    }
    return true;
}

static struct span unread(const struct resp_client *client)
{
    return span_of(client->in.ptr + client->used, client->in.len - client->used);
}

bool resp_client_has_reply(struct resp_client *client)
{
    return client->in.len > client->used && resp_end_find(&client->end, unread(client)) == ERR_OK;
}

bool resp_client_wait(struct resp_client *client, int timeout_ms)
{
    return client->in.len > client->used || (client->tls != NULL && SSL_pending(client->tls) > 0) ||
           poll(&(struct pollfd){.fd = client->fd, .events = POLLIN}, 1, timeout_ms) != 0;
}

enum err resp_client_read(struct resp_client *client, struct span *ret_reply)
{
    enum err err;
    while ((err = resp_end_find(&client->end, unread(client))) == ERR_AGAIN) {
        buf_consume(&client->in, client->used);
        client->used = 0;
        uint8_t *room = buf_reserve(&client->in, READ_BYTES);
        ssize_t len = client->tls != NULL ? SSL_read(client->tls, room, READ_BYTES)
                                          : recv(client->fd, room, READ_BYTES, 0);
        if (len < 0 && client->tls == NULL && is_retried(client))
            continue;
        if (len <= 0)
            return ERR_DOWN;
        client->in.len += (size_t)len;
    }
    if (err != ERR_OK)
        return err;
    *ret_reply = span_of(client->in.ptr + client->used, client->end.at);
    client->used += client->end.at;
    client->end = (struct resp_end){0};
    return ERR_OK;
}

/* --- TLS --- */

static enum err begin_tls(struct resp_client *client, const struct resp_server *server,
                          const char *host, struct buf *why)
{
    SSL_CTX *context = new_context(server, why);
    if (context == NULL)
        return ERR_INVALID;
    SSL *tls = SSL_new(context);
    SSL_CTX_free(context); /* tls holds it */
    ASSERT(tls != NULL && expect_name(tls, host));
    client->tls = tls;
    BIO *bio = new_bio(client);
    SSL_set_bio(tls, bio, bio);
    ERR_clear_error();
    int result = SSL_connect(tls);
    return result == 1 ? ERR_OK : explain(tls, result, why);
}

static SSL_CTX *new_context(const struct resp_server *server, struct buf *why)
{
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    ASSERT(context != NULL && SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION) == 1);
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER, NULL);
    SSL_CTX_set_options(context, SSL_OP_IGNORE_UNEXPECTED_EOF); /* a reply has its length */
    ERR_clear_error();
    if (server->ca_file == NULL ? SSL_CTX_set_default_verify_paths(context) == 1
                                : SSL_CTX_load_verify_file(context, server->ca_file) == 1)
        return context;
    buf_printf(why, "expected a file with certificates (PEM), got '%s': %s",
               server->ca_file != NULL ? server->ca_file : "the system's",
               ERR_reason_error_string(ERR_get_error()));
    SSL_CTX_free(context);
    return NULL;
}

static bool expect_name(SSL *tls, const char *host)
{
    if (X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(tls), host) == 1)
        return true;
    return SSL_set1_host(tls, host) == 1 && SSL_set_tlsext_host_name(tls, host) == 1;
}

static enum err explain(SSL *tls, int result, struct buf *why)
{
    long verified = SSL_get_verify_result(tls);
    int kind = SSL_get_error(tls, result);
    if (verified != X509_V_OK) {
        buf_printf(why, "its certificate isn't trusted: %s",
                   X509_verify_cert_error_string(verified));
        return ERR_INVALID;
    }
    if (kind != SSL_ERROR_SSL) {
        buf_printf(why, "the connection ended before TLS began");
        return ERR_DOWN;
    }
    int reason = ERR_GET_REASON(ERR_peek_error());
    if (reason == SSL_R_WRONG_VERSION_NUMBER)
        buf_printf(why, "the server doesn't speak TLS on this port");
    else
        buf_printf(why, "no TLS: %s", ERR_reason_error_string(ERR_peek_error()));
    return ERR_INVALID;
}

/* OpenSSL's own way to a socket raises SIGPIPE where the other side has closed it. */
static int bio_write(BIO *bio, const char *bytes, int len)
{
    const struct resp_client *client = BIO_get_data(bio);
    ssize_t sent;
    do
        sent = send(client->fd, bytes, (size_t)len, MSG_NOSIGNAL);
    while (sent < 0 && is_retried(client));
    return (int)sent;
}

static int bio_read(BIO *bio, char *bytes, int len)
{
    const struct resp_client *client = BIO_get_data(bio);
    ssize_t got;
    do
        got = recv(client->fd, bytes, (size_t)len, 0);
    while (got < 0 && is_retried(client));
    return (int)got;
}

static long bio_control(BIO *bio, int command, long number, void *pointer)
{
    (void)bio;
    (void)number;
    (void)pointer;
    return command == BIO_CTRL_FLUSH;
}

static BIO *new_bio(struct resp_client *client)
{
    client->socket = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "client's socket");
    ASSERT(client->socket != NULL);
    BIO_meth_set_write(client->socket, bio_write);
    BIO_meth_set_read(client->socket, bio_read);
    BIO_meth_set_ctrl(client->socket, bio_control);
    BIO *bio = BIO_new(client->socket);
    ASSERT(bio != NULL);
    BIO_set_data(bio, client);
    BIO_set_init(bio, 1);
    return bio;
}
