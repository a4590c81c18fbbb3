/* A tag is the hash of an event's partition key, or under ORDER STREAM of its stream's name. An
 * ordered group delivers the events with one tag in order. A collision only orders more events than
 * necessary. */
#pragma once

#include <xxhash.h>

#include "common/buf.h"
#include "common/uuid.h"

/* A tag is never 0. Tags are stored, so these two functions must not change. */
static inline uint32_t tag_of_stream(struct span name)
{
    const uint32_t tag = (uint32_t)XXH3_64bits(name.ptr, name.len);
    return tag != 0 ? tag : 1;
}

static inline uint32_t tag_of(const struct uuid *partition_key)
{
    return tag_of_stream(span_of(partition_key, sizeof *partition_key));
}

/* A set of tags, or of other numbers that aren't 0. A zeroed set is empty. */
struct tags {
    struct buf cells; /* uint64_t, open addressing; 0: empty */
    uint32_t count;
    uint64_t seed; /* random, because clients choose the keys */
};

bool tags_have(const struct tags *tags, uint64_t tag);
void tags_add(struct tags *tags, uint64_t tag);
void tags_clear(struct tags *tags);
