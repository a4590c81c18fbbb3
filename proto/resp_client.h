/* A client of a node, or of any Redis server: one connection, which blocks. It may send many
 * commands before it reads their replies. */
#pragma once

#include "common/buf.h"
#include "proto/resp_reply.h"

/* Of OpenSSL. */
struct ssl_st;
struct bio_method_st;

struct resp_client {
    int fd;
    struct ssl_st *tls;           /* NULL: what is sent isn't encrypted */
    struct bio_method_st *socket; /* how tls reads and writes */
    struct buf in;                /* replies; the first `used` bytes were read */
    size_t used;
    struct resp_end end; /* of the next reply */
    /* If this is set, a read or write that reaches its time limit goes on until it returns true. */
    bool (*gives_up)(void);
};

/* A server on another machine. */
struct resp_server {
    const char *address; /* HOST, HOST:PORT, [IPV6]:PORT */
    bool tls;            /* its certificate must be for HOST */
    const char *ca_file; /* who may have signed that; NULL: whom this machine trusts */
};

/* address: IP:PORT. Returns 0, or the errno of what went wrong. */
int resp_client_open(struct resp_client *client, const char *address);
/* The same, and connecting, reading and writing fail after timeout_ms. */
int resp_client_open_within(struct resp_client *client, const char *address, unsigned timeout_ms);
/* Each step may take timeout_ms. *why says what went wrong. ERR_DOWN: it may work later. */
enum err resp_client_reach(struct resp_client *client, const struct resp_server *server,
                           unsigned timeout_ms, struct buf *why);
void resp_client_close(struct resp_client *client);
/* Reading and writing fail after so long without a byte; 0: never. */
void resp_client_limit(struct resp_client *client, unsigned timeout_ms);

/* Appends one command as it is sent; or its head, behind which `count` arguments have to follow. */
void resp_command(struct buf *out, const struct span args[], size_t count);
void resp_command_head(struct buf *out, size_t count);
void resp_command_add(struct buf *out, struct span arg);
/* False: the connection has ended. */
bool resp_client_send(struct resp_client *client, struct span commands);
/* The next reply is here in full: reading it won't wait. */
bool resp_client_has_reply(struct resp_client *client);
/* Waits until a part of it is here, or the connection has ended. False: not within timeout_ms. */
bool resp_client_wait(struct resp_client *client, int timeout_ms);
/* Waits for the next reply, which is valid until the next call. ERR_DOWN: the connection has ended,
 * or the time is over; ERR_PROTOCOL: what came is no reply. */
enum err resp_client_read(struct resp_client *client, struct span *ret_reply);
