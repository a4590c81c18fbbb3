/* The record of what a deletion does to one stream. The event that logs the deletion stores it
 * (MORE_DELETES in event.h), with varints for numbers that have no width here:
 *
 *   stream's length u8 | stream | partition key | next | first_before | first - first_before |
 *   erased_below | count | number of versions | versions, u64 each
 *
 * An event has one of these for each stream, all of its own partition. */
#pragma once

#include "common/buf.h"
#include "common/uuid.h"

struct deletion {
    struct span stream;
    struct uuid partition_key;
    uint64_t next; /* the stream's next version */
    /* The stream's first untrimmed version, before and after the deletion. */
    uint64_t first_before, first;
    uint64_t erased_below; /* The versions below it are erased. */
    struct span versions;  /* further erased versions, ascending; see deletion_version */
    uint64_t count;        /* the number of deleted events, for the client's reply */
};

void deletion_write(struct buf *out, const struct deletion *deletion);
/* Takes the next deletion off the list. Returns false at the list's end, or if the bytes are
 * malformed. */
bool deletion_next(struct span *list, struct deletion *ret_deletion);

static inline size_t deletion_version_count(struct span versions)
{
    return versions.len / sizeof(uint64_t);
}

static inline uint64_t deletion_version(struct span versions, size_t i)
{
    return load_u64(versions.ptr + i * sizeof(uint64_t));
}

static inline bool deletion_erases(const struct deletion *deletion)
{
    return deletion->erased_below > 0 || deletion->versions.len > 0;
}

/* Tells whether this version of the stream is trimmed or erased after the deletion. */
bool deletion_takes(const struct deletion *deletion, uint64_t version);
/* Returns the first trimmed or erased version at or above `version`, or UINT64_MAX if none is. */
uint64_t deletion_next_taken(const struct deletion *deletion, uint64_t version);
