/* Finds a stream's retention setting, even if it was evicted from memory to the log because the
 * stream is empty (timers/retentions.h). Any replica may call these functions. They return the
 * errors of query_read. */
#pragma once

#include "bucketd/core/events/events.h"

/* A stream and its range of versions, as of the end of the log. */
struct stream_ref {
    uint32_t partition;
    const struct uuid *key;
    struct span name;
    struct stream_ends ends;
};

/* Returns a setting without values if the stream has none. */
enum err evicted_find_setting(struct events *events, const struct stream_ref *stream,
                              struct stored_retention *ret_setting);
/* Returns the id for the stream's next eviction, or ERR_NOTFOUND if all generations are used. */
enum err evicted_find_free_id(struct events *events, const struct stream_ref *stream,
                              struct uuid *ret_id);
/* Completes a table entry that is marked RETENTION_UNLOADED with the evicted setting, or frees the
 * entry if the stream has none. */
enum err evicted_load(struct events *events, struct retention_timer *retention);
