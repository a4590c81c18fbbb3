/* Does the work of a phase of compaction on the files. reclaim.c has the phases. */
#include "bucketd/core/repair/reclaim_job.h"

#include "bucketd/core/holds/file.h"
#include "bucketd/core/repair/aside.h"

_Static_assert(offsetof(struct reclaim, job) == 0, "a job is its reclaim");

static void announce(const struct reclaim *reclaim, struct disk *disk);
static enum err note(struct reclaim *reclaim, struct disk *disk);
static uint64_t find_oldest_prepare(const struct reclaim *reclaim, struct disk *disk);

void reclaim_job_work(struct job *job, struct disk *disk)
{
    struct reclaim *reclaim = (struct reclaim *)job;
    if (reclaim->phase == RECLAIM_EMPTY) {
        reclaim->err = segment_compaction_piece(&reclaim->compaction, disk);
        if (reclaim_must_go_back(reclaim))
            reclaim->back_from = find_oldest_prepare(reclaim, disk);
        if (reclaim->err == ERR_OK && reclaim->compaction.state == COMPACTION_WRITTEN)
            announce(reclaim, disk);
    } else if (reclaim->phase == RECLAIM_RELEASE) {
        segment_compaction_release(&reclaim->compaction);
        reclaim->err = rewrite_remove(disk);
    } else {
        reclaim->err = note(reclaim, disk);
    }
}

bool reclaim_must_go_back(const struct reclaim *reclaim)
{
    return reclaim->err == ERR_OK && reclaim->compaction.state == COMPACTION_WRITES &&
           !reclaim->erases && reclaim->compaction.segment > reclaim->clear;
}

/* A failure is ignored. At worst, the next start looks at all deletions again. */
static void announce(const struct reclaim *reclaim, struct disk *disk)
{
    const struct segment_compaction *compaction = &reclaim->compaction;
    const struct erased_edition change = {compaction->segment, compaction->old_edition,
                                          compaction->start.edition};
    const enum err err = erased_announce(disk, &reclaim->wal, reclaim->disk_id, change);
    (void)err;
}

static enum err note(struct reclaim *reclaim, struct disk *disk)
{
    /* Quarantined logs go only if this replica is intact, and the pass fails otherwise. */
    enum err err = reclaim->removes_aside ? aside_remove_logs(disk, reclaim->is_whole) : ERR_OK;
    if (err == ERR_OK)
        err = rewrite_remove(disk); /* An earlier try may have failed. */
    if (err != ERR_OK)
        return err;
    erased_complete_editions(&reclaim->goal, disk, &reclaim->wal);
    if (reclaim->erases) {
        /* A failure is ignored: the next start drops a run without the stamp, and no erasure may
         * wait for that. */
        const enum err stamped = run_erase_stamp(disk, reclaim->goal.stamp);
        (void)stamped;
    }
    return erased_write(disk, &reclaim->wal, reclaim->disk_id, &reclaim->goal);
}

/* Returns the segment to go back to. That is at least the previous segment, which may end with
 * entries that were cut and repeated. */
static uint64_t find_oldest_prepare(const struct reclaim *reclaim, struct disk *disk)
{
    const struct format_salt salt = wal_salt(&reclaim->wal, reclaim->compaction.segment - 1);
    struct buf listed = {0};
    struct wal_point end;
    uint64_t segment = salt.segment;
    if (holds_file_read(disk, &salt, &listed, &end) == ERR_OK && listed.len > 0)
        segment = BUF_ITEMS(struct stored_hold, &listed)->segment;
    buf_release(&listed);
    return segment;
}
