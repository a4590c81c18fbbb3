/* Where a query's next event is: its segment, and its position there. */
#pragma once

#include "bucketd/core/events/events.h"

/* Where a scan is; good only until the query waits. */
struct cursor {
    uint32_t i; /* part */
    bool valid;
    bool newest; /* the stream has no further part */
    struct index_partition partition;
    struct index_stream stream;
    uint64_t last_version;      /* the stream's, committed or not; UINT64_MAX: not known */
    uint64_t named;             /* number + 1 of the segment that `stretches` are of; 0: of none */
    struct stretches stretches; /* where there may be events with one of the filter's names */
    uint32_t positions[FETCH_TOGETHER_MAX]; /* of the next events */
    unsigned count, at;
};

/* The position of the event at query->at, or of the next one in the query's direction where the
 * range begins outside of what there is (then query->at moves). ERR_NOTFOUND: there is none. */
enum err locate(struct events *events, struct query *query, struct cursor *cursor,
                uint32_t *ret_position) MUST_CHECK;
/* The same for a scan, which goes on by one from event to event. The positions behind it are found
 * at the same time. */
enum err locate_next(struct events *events, struct query *query, struct cursor *cursor,
                     uint32_t *ret_position) MUST_CHECK;
/* With a filter. Passes over events whose segment tells that they have none of the filter's names:
 * moves query->at on, to the range's end at most. `position`: of the event at query->at. False:
 * that one may have such a name. */
bool locate_pass_over(struct events *events, struct query *query, struct cursor *cursor,
                      uint32_t position);

/* Both read at once, and also what isn't committed or is trimmed. The view lives until the next
 * one, or the next append. With an empty stream, `number` is a sequence. */
enum err locate_read(struct events *events, uint32_t partition, const struct uuid *key,
                     struct span stream, uint64_t number, struct event_view *ret_event) MUST_CHECK;
/* The last event of a segment; ERR_NOTFOUND: it has none. */
enum err locate_last(struct events *events, uint64_t segment,
                     struct event_view *ret_event) MUST_CHECK;
