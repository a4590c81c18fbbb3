/* The acknowledgement floor of a stream, for ACKED: the first event that a consumer group still
 * needs. A group needs the events that it hasn't reached, and those that are pending in it. Groups
 * on virtual keys count if the stream's name may pass their filter. A schedule that waits is
 * needed, too, although groups skip it: it is a job that none has seen. Only a leader asks. */
#pragma once

#include "bucketd/core/groups/chains.h"

struct bisection;
struct events;

/* A walk through a chain leaps once in so many events that it doesn't want. A leap takes about as
 * many reads, so it can't do much harm where streams alternate. */
#define ACK_FLOOR_LEAP_AFTER 16U

/* The first three fields are set before ack_floor_begin. It is valid until a group changes. */
struct ack_floor {
    uint32_t partition;
    const struct uuid *key;
    struct span stream;

    const struct groups *groups;
    /* Some group hasn't reached the events from these on; UINT64_MAX: there is no such group. */
    uint64_t version, sequence;
};

/* ERR_READ: the groups are lost. */
enum err ack_floor_begin(struct events *events, struct ack_floor *floor) MUST_CHECK;

/* The stream has a group of its own, which makes it a queue. Works without ack_floor_begin. */
bool ack_floor_has_own_group(struct events *events, struct ack_floor floor);
/* The stream's last event in the log is a schedule that waits. */
bool ack_floor_keeps_schedule(struct events *events, uint32_t partition, struct span stream);

/* In these two, `stored` is the stream's next version in the log. Errors as of query_read. */
/* Lowers *end to the first version from `first` on that a group needs. */
enum err ack_floor_limit(struct events *events, const struct ack_floor *floor, uint64_t first,
                         uint64_t stored, uint64_t *end) MUST_CHECK;
/* What is pending in `acknowledging` doesn't count; that may be NULL. */
enum err ack_floor_keeps_event(struct events *events, const struct ack_floor *floor,
                               uint64_t version, uint64_t stored, const struct group *acknowledging,
                               bool *ret_is_needed) MUST_CHECK;

/* For a walk through the chain of an ordered group that wants only these versions of one stream.
 * Raises versions->low to the first one behind *pending, and moves *pending on to where that would
 * be in the chain; NULL: none of them can be pending any more. Errors as of query_read. */
enum err ack_floor_leap(struct events *events, const struct chain *chain,
                        struct bisection *versions, const struct pending **pending) MUST_CHECK;
