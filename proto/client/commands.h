/* What every client of a node does on its connection: the command line, and the console. */
#pragma once

#include "proto/resp_client.h"

struct client_login {
    const char *user; /* NULL: there is no AUTH */
    const char *password;
};

/* Sends one command and waits for its reply, which is valid until the next read. False: the
 * connection has ended, or the time is over. */
bool client_ask(struct resp_client *client, const struct span words[], size_t count,
                struct span *ret_reply);
/* HELLO, for RESP 2 or 3. The reply is the node's description, or an error. */
bool client_log_in(struct resp_client *client, unsigned protocol, struct client_login login,
                   struct span *ret_reply);
/* Acknowledges a subscription's events up to this cursor. The reply comes among its pushes. If the
 * connection has ended, the next read says so. */
void client_acknowledge(struct resp_client *client, struct span subscription, uint64_t cursor);

/* The text of an error reply; empty for any other. */
struct span client_error_of(struct span reply);
/* It is an error with this code. */
bool client_error_is(struct span reply, const char *code);
/* The value of a field in a map, or in an array of names and values. False: there is none. */
bool client_field_of(struct span reply, const char *name, struct resp_item *ret_value);
