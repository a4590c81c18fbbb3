/* Parses the replies of S3 and of the providers of credentials, in XML or JSON. The module is
 * pure. */
#pragma once

#include "archived/storage/credentials.h"

#define REPLY_TEXT_SIZE  1100U /* a key, or any other text but a token */
#define REPLY_TOKEN_SIZE 4096U /* a continuation token, which encodes a key and more */

struct reply_item {
    char key[REPLY_TEXT_SIZE]; /* an object's key, or a common prefix */
    uint64_t bytes;
    uint64_t modified_ms; /* Unix time, or 0 if the reply has none */
    bool is_cold;         /* The storage class requires a thaw before a GET. */
    /* Only a listing of versions sets these two. */
    bool is_latest, is_delete_marker;
};

/* A page of a listing, an error, or the state of versioning. */
struct reply {
    void (*on_item)(void *ctx, const struct reply_item *item); /* may be NULL */
    void *ctx;
    /* Texts that the reply doesn't have are empty, and longer ones are cut. */
    char root[REPLY_TEXT_SIZE]; /* the name of the root element */
    char code[REPLY_TEXT_SIZE], message[REPLY_TEXT_SIZE];
    char is_truncated[REPLY_TEXT_SIZE];
    /* Where the next page begins. Among versions, the token is the last key. */
    char token[REPLY_TOKEN_SIZE], version_id[REPLY_TEXT_SIZE];
    char status[REPLY_TEXT_SIZE]; /* the state of versioning */
};

/* Fills *reply, which the caller has zeroed except for on_item and ctx. Returns false if the text
 * isn't XML, or has a DOCTYPE. */
bool reply_parse(struct span xml, struct reply *reply);
/* Sets `code` and `message` of a zeroed reply from any body. They will be logged, so one that
 * quotes a piece of `secret` stays empty. */
void reply_parse_error(struct span body, struct span secret, struct reply *reply);
/* The same for a reply whose status is an error. Such a body has no credentials, so plain text or
 * the title of a page may serve as the message. */
void reply_parse_refusal(struct span body, struct span secret, struct reply *reply);
/* Empties a `code` or `message` that quotes a piece of a further secret. A secret of less than 16
 * bytes never empties the code, because a word may contain it by chance. */
void reply_hide(struct reply *reply, struct span secret);
/* Parses any provider's credentials. *ret_end_ms is when they expire, since 1970. Returns false if
 * a part is missing or wrong. */
bool reply_parse_credentials(struct span body, struct credentials *credentials,
                             uint64_t *ret_end_ms);
/* Returns the first line of the instance metadata service's list of roles, or an empty span if that
 * isn't a valid role name. */
struct span reply_role_name(struct span body);
