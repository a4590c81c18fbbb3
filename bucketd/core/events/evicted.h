/* Finds a stream's retention setting, also one that was evicted from memory (timers/retentions.h).
 * Any replica may ask. Errors are those of query_read. */
#pragma once

#include "bucketd/core/events/events.h"

/* A stream, as it is at the end of the log. */
struct stream_ref {
    uint32_t partition;
    const struct uuid *key;
    struct span name;
    struct stream_ends ends;
};

/* Returns a setting without values if the stream has none. */
enum err evicted_find_setting(struct events *events, const struct stream_ref *stream,
                              struct stored_retention *ret_setting) MUST_CHECK;
/* Returns the id for the stream's next eviction, or ERR_NOTFOUND if all generations are used. */
enum err evicted_find_free_id(struct events *events, const struct stream_ref *stream,
                              struct uuid *ret_id) MUST_CHECK;
/* Fills an unloaded setting, or frees it. */
enum err evicted_load(struct events *events, struct retention_timer *retention) MUST_CHECK;
