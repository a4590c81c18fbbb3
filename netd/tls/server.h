/* TLS for clients. This folder alone knows OpenSSL, and how it must be used so that one client
 * can't hold up the others. */
#pragma once

#include <openssl/types.h>

#include "common/config.h"
#include "common/log.h"
#include "netd/tls/certificate.h"

/* What a TLS connection begins with; no command does. */
#define TLS_FIRST_BYTE 0x16
/* What tls_read needs room for: then OpenSSL keeps nothing back of what it has read. */
#define TLS_RECORD_BYTES 16384u

struct tls_server {
    SSL_CTX *context; /* NULL: no certificate, or none that can be served */
    uint64_t begins_s, expires_s;
    struct opener *opener; /* set when the sandbox is entered */
    bool tries_again;      /* the files couldn't be opened just now */
    struct certificate_look look;
    uint64_t look_at_ms;
    struct buf wrong; /* with the files; empty: nothing */
};

enum tls_state {
    TLS_FINE,     /* also where no certificate is configured */
    TLS_STALE,    /* the files can't be served, and the last good certificate is */
    TLS_UNSERVED, /* nobody can connect with TLS */
};

/* Every 100 ms or more often: reads the files again where they have changed. New connections get
 * the new certificate. If it can't be served, the log says why, and the last one stays. */
void tls_server_tick(struct tls_server *server, const struct config *config, const struct log *log,
                     uint64_t now_ms);
void tls_server_release(struct tls_server *server);
/* *ret_why: a sentence that names the file, valid until the next tick; empty if all is fine. An
 * expired certificate is served: see expires_s. */
enum tls_state tls_server_get_state(const struct tls_server *server, struct span *ret_why);

/* A connection whose first byte is still to be read. It never blocks if the socket doesn't. */
SSL *tls_new(const struct tls_server *server, int fd);
/* ERR_AGAIN: the client has to say more. ERR_PROTOCOL: it is over, and *ret_why says why. */
enum err tls_shake_hands(SSL *tls, const char **ret_why) MUST_CHECK;
/* Like recv and send: -1 with EAGAIN, or with EPROTO, and then it is over. One call reads one
 * record at most. What one call of tls_write didn't take stands first in the next one; reads may
 * come in between. */
ssize_t tls_read(SSL *tls, void *to, size_t room);
ssize_t tls_write(SSL *tls, const void *from, size_t len);
/* All bytes that came, also those that carry no data. */
uint64_t tls_received(const SSL *tls);
/* Tells the client that nothing more comes. */
void tls_end(SSL *tls);
/* tls: may be NULL. */
void tls_free(SSL *tls);
