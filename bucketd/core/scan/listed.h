/* The code that the sources of a partition and of a stream share. For both, the index of each part
 * has a list of offsets, whose events have consecutive numbers: sequences or versions. The errors
 * are those of source.h. */
#pragma once

#include "bucketd/core/scan/fetch.h"

/* The two lookups in which a partition and a stream differ. */
struct listing {
    /* Moves the cursor to the part that holds the current event. If it fails but leaves the cursor
     * valid, the error comes from that part's index. */
    enum err (*find_part)(struct scans *, struct fetcher *, struct source *);
    /* Returns the offset of the i-th event of the cursor's part. */
    enum err (*offset_of)(struct index *, const struct source_cursor *, uint32_t i,
                          uint32_t *ret_offset);
    bool ends_at_watermark; /* The numbers are sequences, so the watermark limits them. */
};

/* Returns true if the cursor's part has the current event. */
static inline bool listed_holds_at(const struct source *source)
{
    const struct source_cursor *cursor = &source->cursor;
    return cursor->valid && source->at >= cursor->part_first &&
           source->at - cursor->part_first < cursor->part_count;
}

/* The next three functions do the work of the members of struct source_ops with the same names. */
enum err listed_seek(struct scans *scans, const struct listing *listing, struct fetcher *fetcher,
                     struct source *source, uint64_t count);
uint64_t listed_last_neighbour(struct scans *scans, const struct listing *listing,
                               const struct source *source, uint64_t count, uint32_t event_bytes);
enum err listed_skip_to_names(struct scans *scans, const struct listing *listing,
                              struct source *source, const struct span *names, uint32_t name_count);

/* Fetches the current event. If the pager must read, the next events join the same round trip. */
static inline enum err listed_fetch(struct scans *scans, struct fetcher *fetcher,
                                    const struct source *source, struct event_view *ret_event)
{
    const enum err err = fetch_event(scans, fetcher, source_place(scans, source), ret_event);
    if (err == ERR_AGAIN)
        fetch_ahead(scans, fetcher);
    return err;
}

/* Finds the number of the first event in the cursor's part that lies at or after an offset. */
enum err listed_number_at(struct scans *scans, const struct listing *listing,
                          const struct source *source, uint64_t offset, uint64_t *ret_number);
