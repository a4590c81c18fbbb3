/* The acknowledgement floor of a stream is the first event that a consumer group still needs. Trims
 * and erasures with the option ACKED stop there. Only a leader asks for it.
 *
 * A group needs the events that it hasn't reached, and those that are pending in it. A group on a
 * virtual key, such as $all, counts if the stream's name may pass its filter. A schedule that
 * hasn't fired is needed too, although groups skip it: it is a job that no consumer has seen. */
#pragma once

#include "bucketd/core/groups/chains.h"

struct bisection;
struct events;

/* A walk through a chain of pending events leaps after this many events of other streams. A leap
 * takes about as many reads, so it does little harm where streams alternate. */
#define ACK_FLOOR_LEAP_AFTER 16U

/* The caller sets the first three fields, and ack_floor_begin the rest. The result is valid until a
 * group changes. */
struct ack_floor {
    uint32_t partition;
    const struct uuid *key;
    struct span stream;

    const struct groups *groups;
    /* The lowest version that a group on the stream hasn't reached, and the lowest sequence that an
     * ordered group hasn't reached. UINT64_MAX means that there is no such group. */
    uint64_t version, sequence;
};

/* Returns ERR_READ if the state of the groups is lost. */
enum err ack_floor_begin(struct events *events, struct ack_floor *floor);

/* Returns true if the stream has a group of its own, which makes it a queue. The caller needn't
 * call ack_floor_begin. */
bool ack_floor_has_own_group(struct events *events, struct ack_floor floor);
/* Returns true if the stream's last event in the log is a schedule that hasn't fired. */
bool ack_floor_keeps_schedule(struct events *events, uint32_t partition, struct span stream);

/* The next two functions take the stream's next version in the log as `stored`. Both return the
 * errors of query_read. */
/* Lowers *end to the first version from `first` on that a group needs. */
enum err ack_floor_limit(struct events *events, const struct ack_floor *floor, uint64_t first,
                         uint64_t stored, uint64_t *end);
/* Tells whether a group or a schedule needs this version. An event that is pending only in the
 * group `acknowledging`, which may be NULL, isn't needed. */
enum err ack_floor_keeps_event(struct events *events, const struct ack_floor *floor,
                               uint64_t version, uint64_t stored, const struct group *acknowledging,
                               bool *ret_is_needed);

/* Leaps ahead in an ordered group's chain, for a walk that wants only these versions of one stream.
 * Raises versions->low to the first version that was stored after *pending, and moves *pending to
 * the chain's first event from there on. *pending becomes NULL if none of the versions can be
 * pending any more. Returns the errors of query_read. */
enum err ack_floor_leap(struct events *events, const struct chain *chain,
                        struct bisection *versions, const struct pending **pending);
