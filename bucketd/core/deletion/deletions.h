/* What was deleted in a bucket, in step with its log.
 *
 * The index knows where each stream begins at the end of the log. What isn't committed yet waits in
 * a queue. A set of the events that the queue deletes tells readers where a stream began before,
 * so no question walks the queue. An erasure that is committed goes into another set, and hides its
 * events until their files are written anew (repair/reclaim.h). */
#pragma once

#include "bucketd/core/deletion/erasures.h"
#include "bucketd/core/deletion/erased.h"
#include "bucketd/core/deletion/last_erasures.h"
#include "bucketd/core/log/deletion.h"
#include "bucketd/core/log/uncommitted.h"
#include "proto/shelf.h"

/* For each stream, a range with all of its versions that were deleted in some period. */
struct touched {
    struct erasures streams;
    bool has_overflowed; /* there were too many streams, and the set is empty */
};

void touched_add(struct touched *touched, uint32_t partition, struct span stream,
                 struct erasure_range range);

/* The first group is set by the bucket, and so are the seeds of the sets. */
struct deletions {
    const struct wal *wal;
    struct shelf *shelf;   /* NULL: none */
    uint64_t erasures_max; /* that may wait */
    bool possible;         /* false: the data's format says that the log has none so far */
    bool recovering;       /* what is committed will be read from `$deletions` afterwards */

    struct uncommitted queue;
    /* The events that the queue deletes. It may also have erasures that have left the queue. */
    struct erasures queued;
    size_t queued_bytes; /* of that set, when it was last made from the queue */
    struct buf scratch;
    struct last_erasures last; /* committed or not, and also those that were cut */

    /* Of those that are committed: */
    uint64_t changes, rises; /* count all, and those that trim */
    struct buf lengths;      /* uint64_t by slot: events of `$deletions` */
    struct erasures waiting;
    struct touched touched; /* since the last round took them; also those that recovery has met */
    uint64_t since_ms;      /* time of the oldest erasure that waits; 0: none does */
    uint64_t newer_ms;      /* the same of those since the last round began */
    uint64_t newer;         /* events of `$deletions` since then */
    bool incomplete;        /* some of them couldn't be read, and may be later */
    struct erased done;
};

void deletions_release(struct deletions *deletions);

/* The log has an entry more. */
void deletions_on_entry(struct deletions *deletions, const struct wal_entry *entry);
void deletions_on_cut(struct deletions *deletions, uint64_t from_idx);
/* Before readers see this entry. */
void deletions_on_commit(struct deletions *deletions, uint64_t idx);
static inline bool deletions_are_queued(const struct deletions *deletions)
{
    return !uncommitted_is_empty(&deletions->queue);
}

/* A committed event of `$deletions` that isn't carried out yet. */
void deletions_take(struct deletions *deletions, const struct event_view *event);
/* So many events of this partition's `$deletions` are committed. */
void deletions_set_length(struct deletions *deletions, uint32_t partition, uint64_t length);

/* Where a stream begins for readers. newest: what the index says. */
uint64_t deletions_first(const struct deletions *deletions, uint32_t partition, struct span stream,
                         uint64_t newest);
/* An entry that isn't committed yet erases or trims this event. It may be true of one that a
 * committed entry has erased, too. */
bool deletions_will_take(const struct deletions *deletions, uint32_t partition, struct span stream,
                         uint64_t version);
/* An event whose erasure waits loses its content, as it will in its file. */
void deletions_hide(const struct deletions *deletions, struct event_view *event);
/* How much of their room the waiting erasures take, in percent. */
uint64_t deletions_fullness(const struct deletions *deletions);

/* A round begins, which carries out all that is committed now: *ret_goal. */
void deletions_begin_round(struct deletions *deletions, struct erased *ret_goal);
/* It has come to its end, and the file says so. Takes *goal. */
void deletions_end_round(struct deletions *deletions, struct erased *goal);
