/* Compaction ("reclaim") takes what was deleted off this replica's disk, in rounds. Each replica
 * does so in its own time.
 *
 * A round carries out all deletions that are committed when it begins:
 *   1. The log leaves its newest segment, so that all their events stand in sealed ones.
 *   2. With erasures, the sorted runs lose their content. No merge runs during a round.
 *   3. For each segment that may have such events (scope.h), its index tells which are erased or
 *      trimmed. It is written anew (segment_compaction.h) if it has erased content, or if half of
 *      its bytes or of the clients' events with content are trimmed. With erasures, so is any that
 *      has entries that were cut: their appends were usually repeated, so they hold the same
 *      content. So do settled prepares. One that is open keeps its content, and the next round with
 *      erasures looks at its segment again.
 *      Nobody can find a trimmed event afterwards, to erase it. So its other copies go before it:
 *      those in the runs, and the prepares and cut entries that lead up to its segment.
 *      With erasures, a segment with tags also loses all trimmed events, however few they are.
 *      Erasing by tag finds its events on any one replica, which may have compacted them already.
 *      So once an erasure is gone, no replica has an event with tags that was trimmed before it.
 *      If it loses terms, the table of terms that covers it goes before it, too.
 *   4. With erasures, the logs that were set aside are removed.
 *   5. segments/erased says so (deletion/erased.h), and other replicas get older entries only from
 *      the files from now on.
 * A crash, a repair or a full disk only makes the round come again.
 *
 * A start reads all of `$deletions` after the last round. So while no erasure waits, a checkpoint
 * comes between the rounds: a round that has only step 5. */
#pragma once

#include "bucketd/core/deletion/deletions.h"
#include "bucketd/core/holds/holds.h"
#include "bucketd/core/repair/scope.h"
#include "bucketd/core/repair/segment_compaction.h"
#include "bucketd/core/runs/jobs.h"
#include "bucketd/core/tables/jobs.h"

struct reclaim_config {
    struct env *env;
    struct wal *wal;
    struct segments *segments;
    struct run_jobs *runs;
    struct table_jobs *terms;
    struct deletions *deletions;
    const struct holds *holds;
    uint64_t within_ns, bytes_per_s;
    void *ctx;
    /* As in struct repairer_callbacks. */
    bool (*may_replace)(void *ctx, uint64_t segment);
    void (*on_replaced)(void *ctx, uint64_t segment, struct index *index);
    void (*on_damage)(void *ctx, uint64_t segment);
    /* The files have none of the content that the entries up to idx erase. Memory may. */
    void (*on_erased)(void *ctx, uint64_t idx);
    /* This replica has all that logs which were set aside may be needed for. */
    bool (*is_whole)(void *ctx);
};

enum reclaim_phase {
    RECLAIM_IDLE,
    RECLAIM_LEAVE,   /* the newest segment */
    RECLAIM_RUNS,    /* they are rewritten: for all erasures, or for the segment at hand */
    RECLAIM_PLAN,    /* which events of a segment are deleted */
    RECLAIM_EMPTY,   /* jobs read it and write the new file */
    RECLAIM_RELEASE, /* a job closes its files */
    RECLAIM_NOTE,    /* a job ends the round */
};

struct reclaim {
    struct job job; /* first */
    struct reclaim_config config;
    enum reclaim_phase phase;
    bool running;
    enum err err;                   /* of the job */
    uint64_t due_ns;                /* of the next round; UINT64_MAX: none is needed */
    uint64_t not_before_ns;         /* the next step */
    uint64_t changes;               /* of the deletions, in the last turn */
    uint64_t rises;                 /* when the last round began that came to its end */
    uint64_t checkpointed;          /* events of `$deletions` since the last full round */
    uint64_t segments, freed_bytes; /* counts what was written anew */
    bool lacks_room;
    struct retry retry; /* of a round that the disk has failed */
    bool has_failed;    /* the last round has, so the next one's scope is the whole log */
    bool trusts_runs;   /* a round that minds tags has ended since the start */

    /* The round. */
    struct erased goal;
    uint64_t goal_rises, end; /* the segment behind its last one */
    struct scope scope;
    bool erases, trims;
    bool minds_tags; /* it erases, and the log may have tags */
    bool is_whole;
    bool has_dropped_terms; /* no table of terms is made until it ends */
    enum err failed;        /* a segment has been left as it is */
    struct wal_config wal;
    uint64_t disk_id;
    struct buf open; /* struct kept_prepare */
    struct kept kept;

    /* Without erasures, it goes back for the prepares that a segment commits. */
    uint64_t back_end;  /* while it does: that segment; else 0 */
    uint64_t back_from; /* of a job: where its oldest prepare may be */
    uint64_t clear;     /* this segment has none with content before it */

    /* The segment at hand. */
    bool has_trimmed; /* its plan has events that the runs may still have */
    struct stream_cursor cursor;
    uint64_t version;       /* the next one of the cursor's stream to be looked at */
    struct pager_wait wait; /* for the pages of indexes */
    struct segment_compaction compaction;
};

void reclaim_init(struct reclaim *reclaim, const struct reclaim_config *config);
void reclaim_release(struct reclaim *reclaim);
/* After a start or a repair, nobody knows what is left to do: a round comes soon. */
void reclaim_look_soon(struct reclaim *reclaim, uint64_t now);
/* Next steps; returns the next wanted time. gives_way: a repair needs REWRITE_DIR, or the log takes
 * nothing. Then the round ends at once, unless a job runs. */
uint64_t reclaim_turn(struct reclaim *reclaim, uint64_t now, bool gives_way);
