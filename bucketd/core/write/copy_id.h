/* The id of a schedule's copy, the event that it fires (schedules.c).
 *
 * It is an ordinary time-based id, with its time and 12 random bits in the first half. The second
 * half is a digest of the schedule's id, with the same partition hash. Ids survive compaction and
 * imports, so an erasure can pair the two events when nothing else is left of the schedule. Stored
 * ids depend on the digest, so it must never change. Pure. */
#pragma once

#include "proto/extensions.h"

#define COPY_ID_DIGEST_AT 8U

/* Turns a new id from uuid_event_id into that of this schedule's copy. */
static inline struct uuid copy_id_make(const struct uuid *schedule_id, struct uuid new_id)
{
    const struct span none = span_str("");
    const struct uuid digest = uuid_of_token(schedule_id, none, none, span_str(SCHEDULED_NAME), 0);
    memcpy(new_id.bytes + COPY_ID_DIGEST_AT, digest.bytes + COPY_ID_DIGEST_AT,
           sizeof digest.bytes - COPY_ID_DIGEST_AT);
    return new_id;
}

/* Returns true if `event_id` was made for this schedule's copy. */
static inline bool copy_id_matches(const struct uuid *schedule_id, const struct uuid *event_id)
{
    const struct uuid expected = copy_id_make(schedule_id, *event_id);
    return uuid_equal(&expected, event_id);
}
