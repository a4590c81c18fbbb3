/* TLS for clients. This folder alone knows OpenSSL, and how it must be used so that one client
 * can't hold up the others. */
#pragma once

#include <openssl/types.h>

#include "common/config.h"
#include "common/log.h"
#include "netd/tls/certificate.h"

/* The first byte of a TLS connection. No command begins with it. */
#define TLS_FIRST_BYTE 0x16
/* tls_read needs this much space, so that OpenSSL keeps back nothing that it has read. */
#define TLS_RECORD_BYTES 16384u

struct tls_server {
    SSL_CTX *context; /* NULL: no certificate, or none that can be served */
    uint64_t begins_s, expires_s;
    struct opener *opener; /* set when the sandbox is entered */
    bool tries_again;      /* the files couldn't be opened just now */
    struct certificate_look look;
    uint64_t look_at_ms;
    struct buf wrong; /* what is wrong with the files, or empty */
};

enum tls_state {
    TLS_FINE,     /* also where no certificate is configured */
    TLS_STALE,    /* the files can't be served, and the last good certificate is */
    TLS_UNSERVED, /* nobody can connect with TLS */
};

/* Call it at least every 100 ms. It reads the files again if they have changed, and new connections
 * get the new certificate. If that can't be served, the log says why, and the last one stays. */
void tls_server_tick(struct tls_server *server, const struct config *config, const struct log *log,
                     uint64_t now_ms);
void tls_server_release(struct tls_server *server);
/* *ret_why: a sentence that names the file, valid until the next tick; empty if all is fine. An
 * expired certificate is served: see expires_s. */
enum tls_state tls_server_get_state(const struct tls_server *server, struct span *ret_why);

/* Wraps a socket whose first byte is still unread. The connection never blocks if the socket
 * doesn't. */
SSL *tls_new(const struct tls_server *server, int fd);
/* Continues the handshake. ERR_AGAIN: it needs more input. ERR_PROTOCOL: it has failed, and
 * *ret_why says why. */
enum err tls_shake_hands(SSL *tls, const char **ret_why) MUST_CHECK;
/* These work like recv and send, and return -1 with EAGAIN, or with EPROTO if the connection is
 * lost. One call reads one record at most. The bytes that tls_write didn't take must come first in
 * its next call; reads may come in between. */
ssize_t tls_read(SSL *tls, void *to, size_t room);
ssize_t tls_write(SSL *tls, const void *from, size_t len);
/* Returns the number of all received bytes, also of those that carry no data. */
uint64_t tls_received(const SSL *tls);
/* Tells the client that nothing more comes. */
void tls_end(SSL *tls);
/* Accepts NULL. */
void tls_free(SSL *tls);
