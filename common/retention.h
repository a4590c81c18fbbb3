/* Parses and applies two settings, both lists with spaces between their items, or with a comma and
 * a space. deletion.rules has the retention policies, and deletion.streams the glob patterns of the
 * streams in which clients may delete. Pure. */
#pragma once

#include "common/buf.h"

#define RETENTION_RULES_MAX 64U
#define RETENTION_DAY_MS    (24ULL * 3600 * 1000)

/* A policy by age (`session-*=30d`) or by count (`sensor-*=1000`). The other number is 0. */
struct retention_rule {
    struct span pattern;
    uint64_t count; /* the newest events that are kept */
    uint64_t age_ms;
};

/* A zeroed struct has no rules. */
struct retention_rules {
    struct retention_rule list[RETENTION_RULES_MAX];
    uint32_t count;
};

/* Parses deletion.rules; the patterns are views into the text. Returns NULL on success. Otherwise
 * *ret_word is the invalid item, and the result says what was expected. */
const char *retention_parse(struct span text, struct retention_rules *ret_rules,
                            struct span *ret_word);
/* The first rule whose pattern matches a stream's name; NULL: none does. */
const struct retention_rule *retention_find(const struct retention_rules *rules,
                                            struct span stream);
/* Returns the first item with a comma or a semicolon, which was probably meant as a separator but
 * isn't one. The result is empty if there is no such item. */
struct span retention_find_joined(struct span text);
/* Whether one of the patterns of deletion.streams matches. */
bool retention_allows(struct span patterns, struct span stream);
/* Keeps a comma or semicolon at the end of these patterns from becoming a separator when another
 * pattern is appended. `patterns` must not be empty. */
void retention_escape_end(struct buf *patterns);
