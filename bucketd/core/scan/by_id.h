/* Finds an event by its id, in the whole log of a bucket. The check for duplicates depends on it,
 * so it never reports "not found" for an event that may be stored. */
#pragma once

#include "bucketd/core/scan/fetch.h"

struct id_query {
    const struct uuid *event_id;
    uint32_t from;  /* The parts of the log below this index are known not to have it. */
    uint64_t count; /* the hint for fetch_alone */
};

/* ERR_NOTFOUND: the event was never stored. ERR_CORRUPT: it can't be read, or may lie in a corrupt
 * stretch. ERR_AGAIN: the pager must read first. */
enum err by_id_find(struct scans *scans, struct fetcher *fetcher, struct id_query query,
                    struct event_view *ret_event);
