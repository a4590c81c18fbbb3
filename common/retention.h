/* What the configuration says about deleting: where clients may, and what goes by itself. Pure. */
#pragma once

#include "common/bytes.h"

#define RETENTION_RULES_MAX 64U
#define RETENTION_DAY_MS    (24ULL * 3600 * 1000)

/* `session-*=30d` or `sensor-*=1000`: one of the two numbers is 0. */
struct retention_rule {
    struct span pattern;
    uint64_t count; /* the newest events that are kept */
    uint64_t age_ms;
};

/* Zeroed: there are none. */
struct retention_rules {
    struct retention_rule list[RETENTION_RULES_MAX];
    uint32_t count;
};

/* Reads deletion.rules; the patterns are views into the text. Returns NULL, or what was expected
 * in the place of *ret_word. */
const char *retention_parse(struct span text, struct retention_rules *ret_rules,
                            struct span *ret_word);
/* The first rule whose pattern matches a stream's name; NULL: none does. */
const struct retention_rule *retention_find(const struct retention_rules *rules,
                                            struct span stream);
/* The first pattern or rule with a comma or a semicolon, which separate nothing; empty: none. */
struct span retention_find_joined(struct span text);
/* Whether one of the patterns of deletion.streams matches. */
bool retention_allows(struct span patterns, struct span stream);
