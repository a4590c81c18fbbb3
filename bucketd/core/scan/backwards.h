/* The source of all events of the bucket, from a place in the log back to its beginning. Unlike the
 * other sources, it passes over corrupt stretches without an error.
 *
 * Its numbers are addresses: the segment in the upper 32 bits, and the offset in the lower ones. An
 * address is void once its segment is rewritten, which scans->layout counts. */
#pragma once

#include "bucketd/core/scan/merged.h"

extern const struct source_ops backwards_source;

static inline uint64_t backwards_number(uint64_t segment, uint32_t offset)
{
    return segment << 32 | offset;
}

/* Returns a number above all events of the previous segment, or 0 if there is no such segment. */
static inline uint64_t backwards_before(uint64_t segment)
{
    return backwards_number(segment, 0) - (segment > 0);
}

/* Returns a source for the events at or before this number, within its segment. All of them must be
 * committed. */
static inline struct source source_of_segment(uint64_t number)
{
    return (struct source){.ops = &backwards_source,
                           .reverse = true,
                           .at = number,
                           .end = backwards_number(number >> 32, 1),
                           .watermark = UINT64_MAX};
}

/* An event as the indexes describe it. */
struct backwards_event {
    uint64_t number;
    uint32_t part;
    struct merged_event event;
};
/* Finds the last event at or before a number, in whichever segment, without reading it. Returns
 * ERR_NOTFOUND if there is none, or an error of source.h. */
enum err backwards_find(struct scans *scans, uint64_t number, struct backwards_event *ret_found);
