/* Usage warnings ("doubts"): arguments that are valid, but probably not what their client means. A
 * working client may send them, so the reply is the usual one, and the log warns once of each kind.
 * Of mismatches it names each one, up to a limit. */
#pragma once

#include "common/buf.h"
#include "common/log.h"

enum doubt {
    DOUBT_NONE,
    DOUBT_SECONDS,      /* a version or a sequence that looks like a time */
    DOUBT_MILLISECONDS, /* a computed position that looks like a time */
    DOUBT_NO_EVENT,     /* an id that no event can have */
    DOUBT_MISMATCH,     /* a key or a filter that matches nothing: proto/mismatch.h */
    DOUBT_EXISTENCE,    /* whether a category, an event type or a tag exists */
    DOUBT_UNUSED_START, /* an entry of FROM MAP for something that isn't subscribed to */
    DOUBT_TAGS_IN_ESUB, /* TAGS among the streams of ESUB */
    DOUBT_CAUGHTUP_IN_ESUB,
    /* A guard that guards nothing (mistakes.h): */
    DOUBT_CONDITION_KEY,
    DOUBT_PLAIN_ENTRY,
    DOUBT_WATCH_KEY,
    DOUBT_NO_MULTI,
    DOUBT_TAGS_IN_EMAPPEND,
    DOUBT_OPTION_IN_EMAPPEND,
};

/* The parser's facts about the store while it reads one command, and the doubt that it has
 * found. */
struct doubts {
    uint32_t partition_count;
    enum doubt found;
    struct span stream; /* the stream concerned; may be empty */
    /* The next fields describe a DOUBT_MISMATCH. The argument's beginning is copied, since a
     * command may free its own. */
    const char *advice;
    uint8_t argument_len, argument[63];
};

struct doubts_told;

bool doubt_is_told(const struct doubts_told *told, enum doubt doubt);
/* Notes a mismatch, with the advice that proto/mismatch.h has returned. Does nothing if `advice` or
 * `doubts` is NULL. */
void doubts_note_mismatch(struct doubts *doubts, struct span argument, const char *advice);
void doubts_tell(const struct doubts *doubts, const char *command, const struct log *log,
                 struct doubts_told *told);
