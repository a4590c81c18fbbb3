/* Parses the replies of S3 and of the providers of credentials, in XML or JSON. The module is
 * pure. */
#pragma once

#include "archived/storage/credentials.h"

#define REPLY_TEXT_SIZE  1100U /* a key, or any other text but a token */
#define REPLY_TOKEN_SIZE 4096U /* servers make one by encoding a key, and more */

struct reply_item {
    char key[REPLY_TEXT_SIZE]; /* or a common prefix */
    uint64_t bytes;
    uint64_t modified_ms; /* since 1970; 0: not told */
    bool is_cold;         /* its storage class must be thawed before a GET */
    /* In a listing of versions, each key's come from the newest to the oldest. */
    bool is_latest, is_delete_marker;
};

/* A page of a listing, an error, or the state of versioning. */
struct reply {
    void (*on_item)(void *ctx, const struct reply_item *item); /* may be NULL */
    void *ctx;
    /* Texts that the reply doesn't have are empty, and longer ones are cut. */
    char root[REPLY_TEXT_SIZE];
    char code[REPLY_TEXT_SIZE], message[REPLY_TEXT_SIZE];
    char is_truncated[REPLY_TEXT_SIZE];
    /* Where the next page begins. Among versions, the token is the last key. */
    char token[REPLY_TOKEN_SIZE], version_id[REPLY_TEXT_SIZE];
    char status[REPLY_TEXT_SIZE];
};

/* *reply is zeroed but for its first two fields. False: it isn't XML, or has a DOCTYPE. */
bool reply_parse(struct span xml, struct reply *reply);
/* Sets `code` and `message` of a zeroed reply from any body. They will be logged, so one that
 * quotes a piece of `secret` stays empty. */
void reply_parse_error(struct span body, struct span secret, struct reply *reply);
/* The same for a reply whose status is an error. Such a body has no credentials, so plain text or
 * the title of a page may serve as the message. */
void reply_parse_refusal(struct span body, struct span secret, struct reply *reply);
/* Empties a `code` or `message` that quotes a piece of a further secret. */
void reply_hide(struct reply *reply, struct span secret);
/* Parses any provider's credentials. *ret_end_ms is when they expire, since 1970. Returns false if
 * a part is missing or wrong. */
bool reply_parse_credentials(struct span body, struct credentials *credentials,
                             uint64_t *ret_end_ms);
/* The first line of IMDS's list of roles. Empty: that is no role's name. */
struct span reply_role_name(struct span body);
