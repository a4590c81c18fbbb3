/* The deletions of a bucket, kept in step with its log. A *trim* raises a stream's first version,
 * and an *erasure* removes the content of events. A client's deletion is logged as an event of its
 * partition's stream `$deletions`.
 *
 * The index knows where each stream begins at the end of the log, including deletions that aren't
 * committed. Those wait in a queue. A set of the events that the queue deletes tells readers where
 * a stream began before, so no question walks the queue. A committed erasure goes into the set
 * `waiting`, which hides its events until compaction has rewritten their files
 * (repair/reclaim.h).
 *
 * If an event of `$deletions` can't be read, nobody knows what it erases. All earlier events of its
 * partition that have content are then *withheld*: reading them fails, and no pass is recorded.
 *
 * An erasure also takes the hidden copies of other events out of its whole bucket. When a bucket is
 * divided (split/share.h), the erasure's record goes to one child, but every child has such copies.
 * So a divided log has a *heritage*: a number that is 0 in other logs, and changes with each mark
 * of a division. A pass erases if the last one has seen another heritage. */
#pragma once

#include "bucketd/core/deletion/erasures.h"
#include "bucketd/core/deletion/erased.h"
#include "bucketd/core/deletion/last_erasures.h"
#include "bucketd/core/log/deletion.h"
#include "bucketd/core/log/uncommitted.h"
#include "proto/shelf.h"

/* The streams that had deletions in some period, each with a range that covers its deleted
 * versions. */
struct touched {
    struct erasures streams;
    bool has_overflowed; /* There were too many streams, so the set was emptied. */
};

void touched_add(struct touched *touched, uint32_t partition, struct span stream,
                 struct erasure_range range);

/* The bucket sets the first group of fields, and the seeds of the sets. */
struct deletions {
    const struct wal *wal;
    struct shelf *shelf;   /* NULL if the bucket has none */
    uint64_t erasures_max; /* how many erasures may wait */
    bool are_allowed;      /* The settings let clients or retention policies delete. */
    bool has_any;          /* The log is known to have had a deletion or a trim. */
    bool recovering;       /* Committed deletions will be read from `$deletions` afterwards. */

    struct uncommitted queue;
    /* The events that the queue deletes. The set may also have erasures that have left the
     * queue. */
    struct erasures queued;
    size_t queued_bytes; /* the size of that set when it was last rebuilt from the queue */
    struct buf scratch;
    struct last_erasures last; /* includes erasures that aren't committed, or were cut */

    /* The following fields describe the committed deletions. */
    uint64_t changes, rises; /* counters of all deletions, and of those that trim */
    struct buf lengths;      /* uint64_t by slot: the length of `$deletions` */
    struct buf fingerprints; /* uint64_t by slot: that of its last event (erased.h) */
    struct buf withheld;     /* uint64_t by slot: the events below this sequence are withheld */
    struct erasures waiting; /* the erasures that no pass has carried out yet */
    /* the deletions since the last pass, and those that recovery has met */
    struct touched touched;
    uint64_t since_ms;  /* the time of the oldest waiting erasure, or 0 */
    uint64_t newer_ms;  /* the same, among the erasures since the last pass began */
    uint64_t newer;     /* the events of `$deletions` since the last pass began */
    bool incomplete;    /* Some deletions couldn't be read, and may be readable later. */
    uint64_t heritage;  /* set by the bucket before each turn of compaction */
    struct erased done; /* the record of the last pass */
};

void deletions_release(struct deletions *deletions);

/* Queues the deletions and trims of a new entry. */
void deletions_on_entry(struct deletions *deletions, const struct wal_entry *entry);
void deletions_on_cut(struct deletions *deletions, uint64_t from_idx);
/* Applies the queue up to idx. Call it before readers can see that entry. */
void deletions_on_commit(struct deletions *deletions, uint64_t idx);
static inline bool deletions_are_queued(const struct deletions *deletions)
{
    return !uncommitted_is_empty(&deletions->queue);
}

/* Applies a committed event of `$deletions` that no pass has carried out yet. */
void deletions_take(struct deletions *deletions, const struct event_view *event);
/* Notes how many events of this partition's `$deletions` are committed, and the last one's
 * fingerprint. */
void deletions_set_length(struct deletions *deletions, uint32_t partition, uint64_t length,
                          uint64_t fingerprint);
uint64_t deletion_fingerprint(const struct event_view *event);

/* Whether a stretch of the log that nobody can read must be suspected of having deletions. */
static inline bool deletions_are_used(const struct deletions *deletions)
{
    return deletions->has_any || deletions->are_allowed;
}
/* Withholds the partition's events below this sequence. */
void deletions_withhold(struct deletions *deletions, uint32_t partition, uint64_t below);
static inline bool deletions_lack_some(const struct deletions *deletions)
{
    return deletions->withheld.len > 0;
}
static inline bool deletions_are_known(const struct deletions *deletions)
{
    return !deletions->incomplete && !deletions_lack_some(deletions);
}
/* Whether this event must not be shown or copied. deletions_hide must have seen it. */
bool deletions_withholds(const struct deletions *deletions, const struct event_view *event);

/* Returns a stream's first version as readers must see it. `newest` is what the index says. */
uint64_t deletions_first(const struct deletions *deletions, uint32_t partition, struct span stream,
                         uint64_t newest);
/* Whether an entry that isn't committed yet erases or trims this event. The answer may also be true
 * for an event that a committed entry has erased. */
bool deletions_will_take(const struct deletions *deletions, uint32_t partition, struct span stream,
                         uint64_t version);
/* Empties the view of an event whose erasure waits, as compaction will empty its record. */
void deletions_hide(const struct deletions *deletions, struct event_view *event);
/* Returns how much of their limit the waiting erasures take, in percent. */
uint64_t deletions_fullness(const struct deletions *deletions);

/* Begins a pass. *ret_goal describes all that is committed now, which the pass will carry out. */
void deletions_begin_pass(struct deletions *deletions, struct erased *ret_goal);
/* Ends a pass whose goal is recorded in the file. Takes over *goal. */
void deletions_end_pass(struct deletions *deletions, struct erased *goal);
