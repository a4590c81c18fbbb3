/* The source of all events of the bucket, from a place in the log back to its beginning. It passes
 * over damaged stretches.
 *
 * Its numbers are addresses, which are void once their segment is written anew (scans->layout). */
#pragma once

#include "bucketd/core/scan/merged.h"

extern const struct source_ops backwards_source;

static inline uint64_t backwards_number(uint64_t segment, uint32_t offset)
{
    return segment << 32 | offset;
}

/* Behind all events of the segment before this one; 0: there is none. */
static inline uint64_t backwards_before(uint64_t segment)
{
    return backwards_number(segment, 0) - (segment > 0);
}

/* Of the events at or before this number, in its segment. All of them must be committed. */
static inline struct source source_of_segment(uint64_t number)
{
    return (struct source){.ops = &backwards_source,
                           .reverse = true,
                           .at = number,
                           .end = backwards_number(number >> 32, 1),
                           .watermark = UINT64_MAX};
}

/* The last event at or before a number, in whichever segment, by the indexes alone. */
struct backwards_event {
    uint64_t number;
    uint32_t part;
    struct merged_event event;
};
/* ERR_NOTFOUND, and the errors of source.h. */
enum err backwards_find(struct scans *scans, uint64_t number,
                        struct backwards_event *ret_found) MUST_CHECK;
