/* Finds an event by its id. */
#pragma once

#include "bucketd/core/scan/fetch.h"

struct id_query {
    const struct uuid *event_id;
    uint32_t from;  /* the parts before this one are known not to have it */
    uint64_t count; /* as for fetch_alone */
};

/* ERR_NOTFOUND: it was never stored. ERR_CORRUPT: it can't be read, or may lie in a damaged
 * stretch. ERR_AGAIN of the pager. */
enum err by_id_find(struct scans *scans, struct fetcher *fetcher, struct id_query query,
                    struct event_view *ret_event) MUST_CHECK;
