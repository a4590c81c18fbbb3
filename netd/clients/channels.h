/* The Sentinel channels and patterns that a connection has subscribed to, in that order. Pure. */
#pragma once

#include "common/buf.h"

/* The limits count names and patterns together. Libraries take up to six, and Sentinel's longest
 * name has 33 bytes. */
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

/* A zeroed set is empty. */
struct channels {
    struct buf entries; /* each text after a byte with its kind and one with its length */
    uint32_t count;     /* names and patterns together */
    uint32_t pattern_count;
};

/* Adds an entry unless it is there. Returns false if its text is too long, or the set is full. */
bool channels_add(struct channels *channels, struct channel_entry entry);
void channels_remove(struct channels *channels, struct channel_entry entry);
/* Returns the entry at *offset, which begins as 0, and advances *offset. Returns false at the end.
 * The text is valid until the set changes. */
bool channels_next(const struct channels *channels, size_t *offset,
                   struct channel_entry *ret_entry);
/* Whether the entry gets this channel's messages. */
bool channel_entry_matches(struct channel_entry entry, struct span channel);
/* The caller releases the copy. */
struct channels channels_copy(const struct channels *channels);
/* Leaves the set empty and usable. */
void channels_release(struct channels *channels);
