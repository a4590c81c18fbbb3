/* The log's files: space prepared ahead of the head, the next segment's file, and the change from
 * one to the next. */
#include "bucketd/core/log/internal.h"

#include <stdio.h>

static enum err await_space(struct wal *wal, struct wal_space_job *job, uint64_t need);
static enum err await_job(struct wal *wal, struct wal_space_job *job);
static void space_ahead(struct wal *wal, uint64_t need, bool awaited);
static void space_spare(struct wal *wal, uint64_t need);
static unsigned memory_used(const struct wal *wal);
static bool must_stay(const struct wal *wal);
static bool may_grow(const struct wal *wal, enum wal_room room);
static enum err space_roll(struct wal *wal, uint64_t bound);
static void roll(struct wal *wal);
static void ahead_work(struct job *base, struct disk *disk);
static enum err record_length(struct wal_space_job *job, struct disk *disk);
static void ahead_done(struct job *base);
static void spare_work(struct job *base, struct disk *disk);
static enum err spare_create(struct wal_space_job *job, struct disk *disk);
static void spare_done(struct job *base);
static void space_start(struct wal *wal, struct wal_space_job *job);
static void space_done(struct wal *wal, struct wal_space_job *job, uint64_t *zeroed);
static enum err space_get(struct wal_space_job *job, struct disk *disk);
static enum err write_zeros(struct disk *disk, struct file *file, const uint8_t *zeros,
                            uint64_t from, uint64_t to, uint64_t *ret_reached);

/* --- room for the next record --- */

enum err wal_space_fits(struct wal *wal, uint64_t bound, enum wal_room room)
{
    const struct wal_group *open = wal->open;
    uint64_t end = batch_next_offset(&open->batch) + bound + WAL_RESERVE_BYTES;
    bool full = end > wal->data_limit || wal->leaving || memory_used(wal) >= 100;
    if (wal->sealed || (full && !may_grow(wal, room))) {
        if (open->batch.records > 0 || must_stay(wal))
            return ERR_AGAIN;
        ASSERT(!open->rolls); /* an empty segment grows, or wal_entry_max fits into it */
        enum err err = space_roll(wal, bound);
        /* The limit of the new one may be too small as well. */
        return err == ERR_OK && wal_replicated(wal) ? wal_space_fits(wal, bound, room) : err;
    }
    if (end > WAL_SEGMENT_BYTES_MAX)
        return ERR_FULL;
    return end <= wal->zeroed_end ? ERR_OK : await_space(wal, &wal->ahead, end);
}

uint64_t wal_leave(struct wal *wal)
{
    wal->leaving = wal->segment_events > 0 || wal->has_cuts;
    return wal->head.segment + wal->leaving;
}

/* The new segment begins with an empty batch. */
void wal_go_on_leaving(struct wal *wal)
{
    if (!wal->leaving || wal->damaged || wal->failed || wal->no_room)
        return;
    enum err err = wal_space_fits(wal, 0, ROOM_WAIT);
    (void)err; /* what it waits for brings a turn */
}

static unsigned memory_used(const struct wal *wal)
{
    return wal->callbacks.memory_used != NULL ? wal->callbacks.memory_used(wal->callbacks.ctx) : 0;
}

/* A cut must not reach into an older segment. */
static bool must_stay(const struct wal *wal)
{
    return wal_replicated(wal) && wal->undo.commit_idx < wal->tail.last_idx;
}

/* Whether the configured size doesn't bind: for an entry that no segment here would hold, for what
 * commits the tail, for votes behind damage, and until a newcomer has its first entry. */
static bool may_grow(const struct wal *wal, enum wal_room room)
{
    if (!wal_replicated(wal))
        return false;
    bool empty = wal->head.offset == wal_data_start(wal->slots) && wal->open->batch.records == 0;
    return empty || wal->damaged || wal->tail.last_idx == 0 ||
           (room == ROOM_MUST && must_stay(wal));
}

void wal_space_poll(struct wal *wal)
{
    if (wal->failed || wal->damaged || wal->disk_full || wal->awaits_room)
        return;
    uint64_t used = batch_next_offset(&wal->open->batch);
    uint64_t wanted = min_u64(used + wal->step, wal->data_limit);
    if (!wal->sealed && wal->zeroed_end < wanted)
        space_ahead(wal, wanted, false);
    bool spare_soon = wal->sealed || wal->data_limit <= WAL_SPARE_AT_ONCE_BYTES ||
                      used > wal->data_limit / 2 || memory_used(wal) > 50;
    if (spare_soon && wal->spare.log == NULL)
        space_spare(wal, 0);
}

void wal_retry_space(struct wal *wal)
{
    wal->tried = false;
    if (wal->no_room) {
        wal_flush_again(wal);
        return;
    }
    if (!wal->disk_full || wal->failed || (wal->damaged && !wal->votes_only) ||
        wal->ahead.running || wal->spare_job.running)
        return;
    uint64_t used = batch_next_offset(&wal->open->batch);
    uint64_t wanted = max_u64(min_u64(used + wal->step, wal->data_limit), wal->ahead.need);
    if (!wal->sealed && wal->zeroed_end < wanted)
        space_ahead(wal, wanted, false);
    else if (wal->spare.log == NULL || wal->spare_zeroed < wal->spare_job.need)
        space_spare(wal, wal->spare_job.need);
    else
        wal->disk_full = false;
}

void wal_on_room_made(struct wal *wal)
{
    wal->awaits_room = false;
    wal_retry_space(wal);
    wal->callbacks.on_space(wal->callbacks.ctx);
    wal_space_poll(wal);
}

/* A record needs space up to `need` in the job's file. The job's end brings a turn, and in it the
 * record may ask again. So on a full disk, records get one job between two calls of
 * wal_retry_space. */
static enum err await_space(struct wal *wal, struct wal_space_job *job, uint64_t need)
{
    if (!job->running && !wal->awaits_room && !(wal->disk_full && wal->tried)) {
        wal->tried = wal->disk_full;
        if (job == &wal->ahead)
            space_ahead(wal, need, true);
        else
            space_spare(wal, need);
    }
    return await_job(wal, job);
}

static enum err await_job(struct wal *wal, struct wal_space_job *job)
{
    if (job->running)
        env_await_job(wal->env, &job->job);
    return wal->disk_full ? ERR_FULL : ERR_AGAIN;
}

/* awaited: a record waits for the space up to `need`. It fills that itself, so nothing is gained by
 * zeros there, and a large record would wait long for them. */
static void space_ahead(struct wal *wal, uint64_t need, bool awaited)
{
    struct wal_space_job *job = &wal->ahead;
    if (job->running)
        return;
    job->job.work = ahead_work;
    job->job.done = ahead_done;
    job->files = wal->files;
    job->segment = wal->head.segment;
    job->zeros = wal->zeros;
    job->end = wal_end_of(wal);
    job->from = wal->zeroed_end;
    job->need = align_up(need, FORMAT_BLOCK);
    uint64_t step_end = align_up(wal->zeroed_end + wal->step, FORMAT_BLOCK);
    /* Beyond the limit by steps too, or each record there would wait for a job of its own. */
    bool grows = job->need > wal->data_limit;
    job->to = max_u64(job->need, grows ? step_end : min_u64(step_end, wal->data_limit));
    job->zeros_from = awaited ? job->need : job->from;
    space_start(wal, job);
}

/* need 0: whatever the first step gives. */
static void space_spare(struct wal *wal, uint64_t need)
{
    struct wal_space_job *job = &wal->spare_job;
    if (job->running)
        return;
    uint64_t data_start = wal_data_start(wal->slots);
    uint64_t limit = wal->data_limit;
    job->job.work = spare_work;
    job->job.done = spare_done;
    job->files = wal->spare;
    job->segment = wal->head.segment + 1;
    job->zeros = wal->zeros;
    job->from = job->zeros_from = wal->spare.log != NULL ? wal->spare_zeroed : 0;
    job->need =
        min_u64(align_up(max_u64(need, data_start + WAL_DATA_BYTES_MIN), FORMAT_BLOCK), limit);
    job->to = max_u64(job->need, min_u64(align_up(data_start + wal->step, FORMAT_BLOCK), limit));
    space_start(wal, job);
}

/* Recovery has no turns to wait for jobs: there it is done at once. */
static void space_start(struct wal *wal, struct wal_space_job *job)
{
    job->running = true;
    job->job.kind = JOB_SPACE;
    if (!wal->opening) {
        env_start_job(wal->env, &job->job);
        return;
    }
    job->job.work(&job->job, wal->env->disk);
    job->job.done(&job->job);
}

/* The open group is empty and the record doesn't fit behind it: it goes to the next segment. */
static enum err space_roll(struct wal *wal, uint64_t bound)
{
    uint64_t data_start = wal_data_start(wal->slots);
    uint64_t need =
        min_u64(data_start + BATCH_MARK_BYTES + bound + WAL_RESERVE_BYTES, wal->data_limit);
    uint64_t footer_end = wal->head.offset + sizeof(struct segment_footer);
    /* A job that extends the old file must not do so behind its footer; one change at a time. */
    bool changing = wal->ahead.running || (wal->flushing && wal->flush.roll != NULL);
    if (changing)
        return await_job(wal, &wal->ahead);
    if (!wal->sealed && footer_end > wal->zeroed_end)
        return await_space(wal, &wal->ahead, footer_end);
    if (wal->spare_job.running || wal->spare.log == NULL || wal->spare_zeroed < need)
        return await_space(wal, &wal->spare_job, need);
    roll(wal);
    return ERR_OK;
}

/* --- rollover --- */

static void roll(struct wal *wal)
{
    struct wal_roll *roll = &wal->roll;
    uint64_t data_end = wal->head.offset;
    bool leaves = wal->leaving;
    ASSERT(roll->old.log == NULL);
    if (wal->callbacks.on_roll != NULL)
        wal->callbacks.on_roll(wal->callbacks.ctx, wal->head.segment + 1);
    roll->old = wal->files;
    roll->footer_needed = !wal->sealed;
    roll->footer = (struct segment_footer){
        .magic = FOOTER_MAGIC,
        .cuts = wal->has_cuts ? CUTS_SOME : CUTS_NONE,
        .data_end = data_end,
        .batches = wal->segment_batches,
        .last_batch = wal->tail.batch_no,
        .entries = wal->segment_entries,
        .events = wal->segment_events,
        .first_idx = wal->segment_first_idx,
        .last_idx = wal->tail.last_idx,
        .last_term = wal->tail.last_term,
        .last_chain = wal->tail.last_chain,
        .term = wal->tail.term,
        .voted_for = wal->tail.voted_for,
    };
    roll->old_base = wal->base;
    if (!wal->sealed)
        wal->disk_bytes -=
            wal->zeroed_end - min_u64(wal->zeroed_end, data_end + sizeof roll->footer);
    wal_segment_begin(wal, wal->head.segment + 1, wal->spare, wal->spare_zeroed);
    wal->spare = (struct wal_handles){0};
    wal->spare_zeroed = 0;
    wal->spare_job.need = 0;
    roll->header = wal_header_make(&wal->config, wal->head.segment, wal->disk_id);
    roll->header.begun_ms = wal->env->ops->clock_ms(wal->env);
    wal_checkpoint_make(wal, &roll->checkpoint);
    wal_group_open(wal, wal->open);
    wal->open->rolls = true;
    wal->open->leaves = leaves;
}

/* The tail's state becomes that of a new segment's checkpoint. */
void wal_segment_begin(struct wal *wal, uint64_t segment, struct wal_handles files,
                       uint64_t zeroed_end)
{
    struct format_salt salt = wal_salt(&wal->config, segment);
    uint64_t data_start = wal_data_start(wal->slots);
    wal->files = files;
    wal->zeroed_end = zeroed_end;
    wal->head = (struct lsn){.segment = segment, .offset = data_start};
    wal->base = wal_salt_base(&salt);
    wal->sealed = wal->has_cuts = wal->leaving = false;
    wal->ahead.need = wal->edition = 0;
    wal->segment_batches = wal->segment_entries = wal->segment_events = wal->segment_first_idx = 0;
    wal->events_before = wal->tail.events;
    wal->checkpoint_reached = wal->tail.stamps.reached;
    memcpy(wal->checkpoint_seq, wal->tail.next_seq, wal->slots * sizeof(uint64_t));
}

void wal_checkpoint_make(const struct wal *wal, struct buf *out)
{
    wal_checkpoint_render(&wal->config, wal->disk_id, &wal->tail, wal_undo_in_force(&wal->undo),
                          out);
}

/* In the pool. The old segment is complete and synced before the new one can be seen; the new one's
 * front is synced before it gets its name. */
enum err wal_roll_write(struct wal_flush_job *job, struct disk *disk)
{
    struct wal_roll *roll = job->roll;
    uint64_t new_segment = job->group->batch.at.segment;
    enum err err = ERR_OK;
    job->what = "sealing of a segment";
    if (roll->footer_needed)
        err = wal_footer_write(disk, roll->old.log, roll->old_base, &roll->footer);
    if (err != ERR_OK)
        return err;
    job->what = "opening of a segment";
    err = wal_front_write(disk, job->group->file, job->base, &roll->header, &roll->checkpoint);
    if (err == ERR_OK)
        err = disk->ops->sync(disk, job->group->file);
    if (err == ERR_OK)
        err = wal_publish(disk, new_segment);
    if (err != ERR_OK)
        return err;
    job->unrecorded = true;
    wal_handles_close(disk, &roll->old);
    return ERR_OK;
}

/* --- jobs --- */

static void ahead_work(struct job *base, struct disk *disk)
{
    struct wal_space_job *job = (struct wal_space_job *)base;
    job->result = space_get(job, disk);
    if (job->reached == job->from || (job->result != ERR_OK && job->result != ERR_FULL))
        return;
    const enum err err = record_length(job, disk);
    if (err != ERR_OK)
        job->result = err;
}

/* The new length is durable, and then recorded, before any batch enters the new space. So a file
 * that has lost a batch by a cut is shorter than its record. A full disk may leave the old record:
 * the space is needed more, since deletions are appended too. */
static enum err record_length(struct wal_space_job *job, struct disk *disk)
{
    const bool is_synced = job->reached > job->zeros_from; /* with its zeros */
    enum err err = is_synced ? ERR_OK : disk->ops->sync(disk, job->files.space);
    if (err != ERR_OK) {
        job->reached = job->from;
        return err;
    }
    job->end.allocated = job->reached;
    err = wal_end_write(disk, &job->wal->flush.salt, END_BY_SPACE, &job->end, true);
    return err == ERR_FULL ? ERR_OK : err;
}

static void ahead_done(struct job *base)
{
    struct wal_space_job *job = (struct wal_space_job *)base;
    space_done(job->wal, job, &job->wal->zeroed_end);
}

static void spare_work(struct job *base, struct disk *disk)
{
    struct wal_space_job *job = (struct wal_space_job *)base;
    job->result = wal_spare_prepare(job, disk);
}

static void spare_done(struct job *base)
{
    struct wal_space_job *job = (struct wal_space_job *)base;
    job->wal->spare = job->files;
    space_done(job->wal, job, &job->wal->spare_zeroed);
}

static void space_done(struct wal *wal, struct wal_space_job *job, uint64_t *zeroed)
{
    job->running = false;
    if (job->result != ERR_OK && job->result != ERR_FULL) {
        wal_failed(wal, job->result, "preparing space");
        return;
    }
    wal->disk_bytes += job->reached;
    wal->disk_bytes -= *zeroed;
    *zeroed = job->reached;
    if (job->result == ERR_FULL && !wal->opening && wal->callbacks.make_room != NULL &&
        wal->callbacks.make_room(wal->callbacks.ctx)) {
        wal->awaits_room = true;
        return;
    }
    wal_set_full(wal, job->result == ERR_FULL);
    if (!wal->opening && wal->callbacks.on_space != NULL)
        wal->callbacks.on_space(wal->callbacks.ctx);
    wal_space_poll(wal);
}

/* Makes the spare's file where there is none yet. Where the disk is full nothing of it stays. */
enum err wal_spare_prepare(struct wal_space_job *job, struct disk *disk)
{
    bool is_new = job->files.space == NULL;
    enum err err = is_new ? spare_create(job, disk) : ERR_OK;
    if (err == ERR_OK)
        err = space_get(job, disk);
    char dir[32], path[48];
    wal_segment_dir(job->segment, dir);
    wal_data_path(job->segment, true, path);
    if (err == ERR_OK && is_new)
        err = disk->ops->sync_dir(disk, dir);
    if (err == ERR_OK && is_new)
        err = disk->ops->sync_dir(disk, "segments");
    if (err != ERR_FULL || !is_new)
        return err;
    wal_handles_close(disk, &job->files);
    job->reached = 0;
    enum err undo = disk->ops->unlink(disk, path);
    if (undo != ERR_OK && undo != ERR_NOTFOUND)
        return undo;
    undo = disk->ops->unlink(disk, dir);
    return undo != ERR_OK && undo != ERR_NOTFOUND ? undo : ERR_FULL;
}

static enum err spare_create(struct wal_space_job *job, struct disk *disk)
{
    char dir[32], path[48];
    job->reached = 0;
    enum err err = disk->ops->mkdir(disk, wal_segment_dir(job->segment, dir));
    wal_data_path(job->segment, true, path);
    if (err == ERR_OK)
        err = disk->ops->open(disk, path, OPEN_CREATE, &job->files.space);
    return err == ERR_OK ? disk->ops->open(disk, path, OPEN_WRITE, &job->files.log) : err;
}

/* As much of [from, to) as can be had, [from, need) at least; else ERR_FULL. */
static enum err space_get(struct wal_space_job *job, struct disk *disk)
{
    job->reached = job->from;
    for (uint64_t to = job->to;;) {
        enum err err = disk->ops->allocate(disk, job->files.space, job->from, to - job->from);
        if (err == ERR_OK)
            return write_zeros(disk, job->files.space, job->zeros, job->zeros_from, to,
                               &job->reached);
        if (err != ERR_FULL || to <= job->need)
            return err;
        uint64_t half = align_up(job->from + (to - job->from) / 2, FORMAT_BLOCK);
        to = half < to ? max_u64(job->need, half) : job->need;
    }
}

static enum err write_zeros(struct disk *disk, struct file *file, const uint8_t *zeros,
                            uint64_t from, uint64_t to, uint64_t *ret_reached)
{
    *ret_reached = from;
    for (uint64_t at = from; at < to;) {
        uint64_t len = min_u64(WAL_ZERO_BYTES, to - at);
        enum err err = disk->ops->pwrite(disk, file, at, zeros, len);
        if (err == ERR_OK)
            err = disk->ops->sync(disk, file);
        if (err != ERR_OK)
            return err;
        at += len;
        *ret_reached = at;
    }
    return ERR_OK;
}
