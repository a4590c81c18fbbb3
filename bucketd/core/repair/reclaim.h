/* Compaction ("reclaim") takes deleted content off this replica's disk, in passes. Each replica
 * does so in its own time.
 *
 * A pass carries out all deletions that are committed when it begins:
 * 1. The log leaves its newest segment, so that all deleted events are in sealed segments.
 * 2. If the pass has erasures, the sorted runs lose the erased content. No runs are merged during a
 *    pass.
 * 3. The pass plans each segment that may have deleted events (scope.h), and rewrites it if needed
 *    (segment_compaction.h).
 * 4. If the pass has erasures, the quarantined logs are removed.
 * 5. The file segments/erased records the pass (deletion/erased.h). From then on, other replicas
 *    get older entries only from the files.
 *
 * The first pass after a division of the log counts as one with erasures (deletion/deletions.h).
 *
 * A crash, a repair or a full disk only makes the pass come again.
 *
 * Step 3 rewrites a segment in these cases:
 * - The segment has erased content.
 * - Half of its bytes are trimmed, or half of the clients' events that have content.
 * - The pass has erasures, and the segment has entries that were truncated from the log, or
 *   settled prepares of two-phase commits. Both hold copies of events: a cut append was usually
 *   repeated. An open prepare keeps its content, and the next pass with erasures looks at its
 *   segment again.
 * - The pass has erasures, and the segment has tags and any trimmed event. Erasing by tag finds
 *   its events on any one replica, which may have compacted them already. So once an erasure is
 *   done, no replica may have an event with tags that was trimmed before it.
 *
 * Nobody can find a trimmed event afterwards, to erase it. Its other copies therefore go first:
 * those in the runs, and the prepares and cut entries that lead up to its segment. If a segment
 * loses terms, the lookup table of terms that covers it goes first, too.
 *
 * A start reads all of `$deletions` after the last pass. While no erasure waits, a checkpoint
 * keeps that short: a pass that has only step 5. */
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
    /* The next three are as in struct repairer_callbacks. */
    bool (*may_replace)(void *ctx, uint64_t segment);
    void (*on_replaced)(void *ctx, uint64_t segment, struct index *index);
    void (*on_damage)(void *ctx, uint64_t segment);
    /* Reports that no file has content that the entries up to idx erase. Memory may still have
     * some. */
    void (*on_erased)(void *ctx, uint64_t idx);
    /* Whether this replica has everything that the logs set aside may be needed for. */
    bool (*is_whole)(void *ctx);
};

enum reclaim_phase {
    RECLAIM_IDLE,
    RECLAIM_LEAVE,   /* waiting for the log to leave its newest segment */
    RECLAIM_RUNS,    /* The runs are rewritten, for all erasures or for the current segment. */
    RECLAIM_PLAN,    /* finding a segment's deleted events */
    RECLAIM_EMPTY,   /* Jobs read the segment, and write the new file. */
    RECLAIM_RELEASE, /* A job closes the segment's files. */
    RECLAIM_NOTE,    /* A job records the pass. */
};

struct reclaim {
    struct job job; /* must be the first member */
    struct reclaim_config config;
    enum reclaim_phase phase;
    bool running;                   /* A job is under way. */
    enum err err;                   /* the result of the last job */
    uint64_t due_ns;                /* when the next pass is due; UINT64_MAX if none is needed */
    uint64_t not_before_ns;         /* the earliest time for the next step */
    uint64_t changes;               /* deletions->changes in the last turn */
    uint64_t rises;                 /* deletions->rises when the last complete pass began */
    uint64_t checkpointed;          /* events of `$deletions` since the last full pass */
    uint64_t segments, freed_bytes; /* totals of the rewritten segments */
    uint64_t began_ns;              /* when the last pass began */
    uint64_t busy_since_ns;         /* when the gapless passes began; UINT64_MAX after a gap */
    uint64_t yields_until_ns;       /* The next pass waits until then for merges that are due. */
    bool lacks_room;
    struct retry retry; /* the backoff after a pass that the disk has failed */
    bool has_failed;    /* The last pass failed, so the next one's scope is the whole log. */
    bool trusts_runs;   /* A pass that minds tags has ended since the start. */

    /* The following fields describe the current pass. */
    struct erased goal;
    uint64_t goal_rises, end; /* `end` is the first segment after the pass's last */
    struct scope scope;
    bool erases, trims;
    bool minds_tags; /* The pass erases, and the log may have tags. */
    bool removes_aside, is_whole;
    bool has_dropped_terms; /* No table of terms is made until the pass ends. */
    enum err failed;        /* why a segment has been left as it is, or ERR_OK */
    struct wal_config wal;
    uint64_t disk_id;
    struct buf open; /* struct kept_prepare */
    struct kept kept;

    /* A pass without erasures goes back before it rewrites a segment, to empty the prepares whose
     * events that segment commits. */
    uint64_t back_end;  /* the segment that the pass went back from, or 0 */
    uint64_t back_from; /* a job's result: the oldest segment that may have such a prepare */
    uint64_t clear;     /* a segment before which no such prepare has content */

    /* The following fields describe the current segment. */
    bool has_trimmed; /* The plan has trimmed events that the runs may still have. */
    struct stream_cursor cursor;
    uint64_t version;       /* the next version of the cursor's stream to check */
    struct pager_wait wait; /* waits for the pages of indexes */
    struct segment_compaction compaction;
};

void reclaim_init(struct reclaim *reclaim, const struct reclaim_config *config);
void reclaim_release(struct reclaim *reclaim);
/* Makes a pass due soon. After a start or a repair, nobody knows what is left to do. */
void reclaim_look_soon(struct reclaim *reclaim, uint64_t now);
/* Takes the next steps, and returns when it wants to be called again. `gives_way` means that a
 * repair needs REWRITE_DIR, or that the log takes no entries. The pass then ends as soon as no job
 * runs. */
uint64_t reclaim_turn(struct reclaim *reclaim, uint64_t now, bool gives_way);
