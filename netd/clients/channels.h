/* The Sentinel channels and patterns that a connection has subscribed to, in that order. Pure. */
#pragma once

#include "common/buf.h"

/* Of both kinds together. Libraries take up to six, and Sentinel's longest name has 33 bytes. */
#define CHANNELS_MAX    64U
#define CHANNEL_LEN_MAX 64U

enum channel_kind {
    CHANNEL_NAME,
    CHANNEL_PATTERN, /* common/glob.h */
};

struct channel_entry {
    enum channel_kind kind;
    struct span text;
};

/* Zeroed, it is empty. */
struct channels {
    struct buf entries; /* each text after a byte with its kind and one with its length */
    uint32_t count;     /* of both kinds */
    uint32_t pattern_count;
};

/* False: the text is too long, or there are too many. An entry that is there stays as it is. */
bool channels_add(struct channels *channels, struct channel_entry entry);
void channels_remove(struct channels *channels, struct channel_entry entry);
/* The entry at *offset, which begins at 0 and is moved on. False: there are no more. Its text is
 * valid until the next change. */
bool channels_next(const struct channels *channels, size_t *offset,
                   struct channel_entry *ret_entry);
/* Messages of this channel are for the entry. */
bool channel_entry_matches(struct channel_entry entry, struct span channel);
/* To be released by the caller. */
struct channels channels_copy(const struct channels *channels);
/* It is empty afterwards, and can be used again. */
void channels_release(struct channels *channels);
