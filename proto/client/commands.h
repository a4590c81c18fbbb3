/* Blocking RESP helpers for the command line and the console. They send commands and inspect
 * replies. Their results are views into the reply. */
#pragma once

#include "proto/resp_client.h"

struct client_login {
    const char *user; /* NULL to skip authentication */
    const char *password;
};

/* Sends one command and waits for its reply, which is valid until the next read. Returns false if
 * the connection has closed or timed out, but true for an error reply. */
bool client_ask(struct resp_client *client, const struct span words[], size_t count,
                struct span *ret_reply);
/* Sends HELLO for RESP 2 or 3, as client_ask does. The reply describes the node, or is an error. */
bool client_log_in(struct resp_client *client, unsigned protocol, struct client_login login,
                   struct span *ret_reply);
/* Acknowledges a subscription's events up to this cursor. The reply comes among its pushes. If the
 * connection has ended, the next read says so. */
void client_acknowledge(struct resp_client *client, struct span subscription, uint64_t cursor);

/* The text of an error reply; empty for any other. */
struct span client_error_of(struct span reply);
/* Whether the reply is an error that begins with `code`. */
bool client_error_is(struct span reply, const char *code);
/* The value of a field in a map, or in an array of names and values. False: there is none. */
bool client_field_of(struct span reply, const char *name, struct resp_item *ret_value);
