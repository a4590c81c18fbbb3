/* The XML with which S3 answers: a page of a listing, an error, or the state of versioning. Pure.
 */
#pragma once

#include "common/buf.h"

#define REPLY_TEXT_SIZE 1100U /* a key or a token */

struct reply_item {
    char key[REPLY_TEXT_SIZE]; /* or a common prefix */
    uint64_t bytes;
    uint64_t modified_ms; /* since 1970; 0: not told */
    bool is_cold;         /* its storage class must be thawed before a GET */
};

struct reply {
    void (*on_item)(void *ctx, const struct reply_item *item); /* may be NULL */
    void *ctx;
    /* Texts that the XML doesn't have are empty. */
    char root[REPLY_TEXT_SIZE];
    char code[REPLY_TEXT_SIZE], message[REPLY_TEXT_SIZE];
    char is_truncated[REPLY_TEXT_SIZE], token[REPLY_TEXT_SIZE];
    char status[REPLY_TEXT_SIZE];
};

/* *reply is zeroed but for its first two fields. False: it isn't XML, or has a DOCTYPE. */
bool reply_parse(struct span xml, struct reply *reply);
