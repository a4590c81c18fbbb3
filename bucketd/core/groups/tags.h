/* Tags: hashes of partition keys, or with ORDER STREAM of the names of streams. In an ordered
 * group, events with one tag follow each other. */
#pragma once

#include <xxhash.h>

#include "common/buf.h"
#include "common/uuid.h"

/* Neither is ever 0. They are stored, so they must stay as they are. */
static inline uint32_t tag_of_stream(struct span name)
{
    const uint32_t tag = (uint32_t)XXH3_64bits(name.ptr, name.len);
    return tag != 0 ? tag : 1;
}

static inline uint32_t tag_of(const struct uuid *partition_key)
{
    return tag_of_stream(span_of(partition_key, sizeof *partition_key));
}

/* A set of tags, or of other numbers that aren't 0. Zeroed is empty. */
struct tags {
    struct buf cells; /* uint64_t, open addressing; 0: empty */
    uint32_t count;
    uint64_t seed; /* random: clients choose the keys */
};

bool tags_have(const struct tags *tags, uint64_t tag);
void tags_add(struct tags *tags, uint64_t tag);
void tags_clear(struct tags *tags);
