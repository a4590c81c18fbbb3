/* Arguments that are valid, but probably not what their client means. A working client may send
 * them, so the reply is the usual one, and the log warns once of each kind. */
#pragma once

#include "common/log.h"

enum doubt {
    DOUBT_NONE,
    DOUBT_SECONDS,      /* a version or a sequence that looks like a time */
    DOUBT_MILLISECONDS, /* a computed position that looks like a time */
    DOUBT_NO_EVENT,     /* an id that no event can have */
    DOUBT_RESERVED,     /* a subscription to a name with $, to which nobody can append */
    DOUBT_PATTERN,      /* a key that looks like a pattern */
    DOUBT_EXISTENCE,    /* whether a category, an event type or a tag exists */
    DOUBT_UNUSED_START, /* an entry of FROM MAP for something that isn't subscribed to */
};

/* What the grammar knows of the store while it reads one command, and what it has noticed. */
struct doubts {
    uint32_t partition_count;
    enum doubt found;
};

/* *told: a bit for each kind that was logged. */
void doubts_tell(const struct doubts *doubts, const char *command, const struct log *log,
                 uint32_t *told);
