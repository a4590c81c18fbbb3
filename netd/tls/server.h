/* TLS for client connections, with a certificate that is reloaded when its files change. The module
 * wraps OpenSSL so that one client can't hold up the others: no call blocks, and a read takes at
 * most one record. */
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
    SSL_CTX *context;             /* NULL: no certificate, or none that can be served */
    uint64_t begins_s, expires_s; /* the served certificate's validity, in Unix time */
    struct opener *opener;
    bool tries_again; /* Opening the files has failed for now, so the next check retries. */
    struct certificate_look look;
    uint64_t look_at_ms; /* when the files are next checked for changes */
    struct buf wrong;    /* the fault of the files, or empty */
};

enum tls_state {
    TLS_FINE,     /* also where no certificate is configured */
    TLS_STALE,    /* the files are unusable, so the last good certificate is served */
    TLS_UNSERVED, /* nobody can connect with TLS */
};

/* Call it at least every 100 ms. It reads the files again if they have changed, and new connections
 * get the new certificate. If that can't be served, the log says why, and the last one stays. */
void tls_server_tick(struct tls_server *server, const struct config *config, const struct log *log,
                     uint64_t now_ms);
void tls_server_release(struct tls_server *server);
/* Sets *ret_why to a sentence that names the faulty file, valid until the next tick, or empty with
 * TLS_FINE. An expired certificate is still served: see expires_s. */
enum tls_state tls_server_get_state(const struct tls_server *server, struct span *ret_why);

/* Wraps a socket whose first byte is still unread. The connection never blocks if the socket
 * doesn't. */
SSL *tls_new(const struct tls_server *server, int fd);
/* Continues the handshake. ERR_AGAIN: it needs more input. ERR_PROTOCOL: it has failed, and
 * *ret_why says why. */
enum err tls_shake_hands(SSL *tls, const char **ret_why);
/* Both work like recv and send, and return -1 with EAGAIN, or with EPROTO if the connection is
 * lost. One call reads one record at most. The bytes that tls_write didn't take must come first in
 * its next call; reads may come in between. */
ssize_t tls_read(SSL *tls, void *to, size_t room);
ssize_t tls_write(SSL *tls, const void *from, size_t len);
/* Returns the number of all received bytes, also of those that carry no data. */
uint64_t tls_received(const SSL *tls);
/* Sends close_notify, unless the connection has failed. */
void tls_end(SSL *tls);
/* Accepts NULL. */
void tls_free(SSL *tls);
