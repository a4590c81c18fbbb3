/* Groups of records go to the disk: one flush at a time, in a job. segments/newest follows them. */
#include "bucketd/core/log/internal.h"

/* A flush writes the end record at most so often, and a witness always does. Neither syncs it. */
#define END_INTERVAL_NS (100 * NS_PER_MS)

static void flush_start(struct wal *wal);
static void prepare_end(struct wal *wal, const struct wal_group *group);
static void flush_work(struct job *job, struct disk *disk);
static enum err record_end(struct wal_flush_job *job, struct disk *disk);
static void flush_done(struct job *job);

void wal_flush(struct wal *wal)
{
    if (!wal->flushing && !wal->failed && wal_pending(wal))
        flush_start(wal);
}

void wal_set_brief(struct wal *wal, bool brief)
{
    wal->brief = brief;
}

uint64_t wal_flush_ended_ns(const struct wal *wal)
{
    return wal->flush.ended_ns;
}

uint64_t wal_flush_started_ns(const struct wal *wal)
{
    return wal->flush.started_ns;
}

uint64_t wal_flush_waits_ns(const struct wal *wal, uint64_t now_ns)
{
    return wal->flush.running && now_ns > wal->flush.started_ns ? now_ns - wal->flush.started_ns
                                                                : 0;
}

bool wal_flush_witness(struct wal *wal)
{
    bool room = wal->head.offset + WAL_RESERVE_BYTES <= wal->zeroed_end;
    if (!wal->witness_due || wal->flushing || wal->failed || wal->open->batch.records > 0 ||
        wal->sealed || !room)
        return false;
    flush_start(wal);
    return true;
}

/* The length may be less than the recorded one, after a clean stop. So the record of that stop is
 * replaced last. */
enum err wal_record_start(struct wal *wal, uint64_t synced)
{
    struct wal_flush_job *job = &wal->flush;
    job->end = wal_end_of(wal);
    job->end.synced = synced;
    wal->durable_end = job->end;
    const enum err err = wal_end_write(wal->env->disk, &job->salt, END_BY_SPACE, &job->end, true);
    return err == ERR_OK ? wal_newest_write_with_end(wal->env->disk, &job->salt, &job->end) : err;
}

void wal_record_stop(struct wal *wal)
{
    struct wal_flush_job *job = &wal->flush;
    if (job->end.stopped_at != 0 || wal->flushing || wal->failed || wal->damaged || job->unrecorded)
        return;
    job->end.stopped_at = wal->durable.offset;
    const enum err err = wal_end_write(wal->env->disk, &job->salt, END_BY_FLUSH, &job->end, true);
    if (err != ERR_OK) /* The next start is then one as after a crash. */
        log_warn(wal->env->log, "wal.stop_not_recorded", "error=%s", err_name(err));
}

struct file *wal_newest_file(const struct wal *wal, struct end_record *ret_end)
{
    *ret_end = wal->durable_end;
    return ret_end->disk_id != 0 && ret_end->segment == wal->head.segment ? wal->files.log : NULL;
}

static void flush_start(struct wal *wal)
{
    struct wal_group *group = wal->open;
    ASSERT((!wal->damaged || wal->votes_only) && !wal->sealed);
    wal_group_close(wal, group);
    ASSERT(batch_next_offset(&group->batch) + sizeof(struct segment_footer) <= wal->zeroed_end);
    struct wal_flush_job *job = &wal->flush;
    job->job.work = flush_work;
    job->job.done = flush_done;
    job->job.kind = JOB_FLUSH;
    job->job.brief = wal->brief && !group->rolls;
    job->group = group;
    job->roll = group->rolls ? &wal->roll : NULL;
    job->rolled = false;
    job->base = wal->base;
    job->zeros_end = wal->zeroed_end;
    job->started_ns = wal->env->ops->now_ns(wal->env);
    prepare_end(wal, group);
    wal->flushing = job->running = true;
    wal->witness_due = group->batch.records > 0;
    wal->segment_batches++;
    wal->head.offset = batch_next_offset(&group->batch);
    wal->open = group == &wal->groups[0] ? &wal->groups[1] : &wal->groups[0];
    wal_group_open(wal, wal->open);
    env_start_job(wal->env, &job->job);
    wal_space_poll(wal);
}

static void prepare_end(struct wal *wal, const struct wal_group *group)
{
    struct wal_flush_job *job = &wal->flush;
    const uint64_t synced = group->rolls ? 0 : job->end.synced;
    job->unrecorded |= job->end.stopped_at != 0;
    job->end = wal_end_of(wal);
    job->end.synced = synced;
    job->writes_end =
        group->batch.records == 0 || job->started_ns - job->end_written_ns >= END_INTERVAL_NS;
}

/* In the pool: touches only the job and its group, and asks for the time. */
static void flush_work(struct job *base, struct disk *disk)
{
    struct wal_flush_job *job = (struct wal_flush_job *)base;
    struct wal_group *group = job->group;
    if (job->roll != NULL && !job->rolled) {
        job->result = wal_roll_write(job, disk);
        if (job->result != ERR_OK)
            return;
        job->rolled = true;
    }
    if (job->unrecorded) {
        job->what = "record of the newest segment";
        job->result = wal_newest_write_with_end(disk, &job->salt, &job->end);
        if (job->result != ERR_OK)
            return;
        job->unrecorded = false;
    }
    job->what = "write of a batch";
    job->result = batch_write_sync(&group->batch, job->base, disk, group->file, job->zeros_end);
    if (job->result == ERR_OK && group->batch.records > 0)
        job->end.synced = batch_next_offset(&group->batch);
    if (job->result == ERR_OK && job->writes_end)
        job->result = record_end(job, disk);
    job->ended_ns = job->wal->env->ops->now_ns(job->wal->env);
}

/* The batch is durable, so a full disk is no reason to hold it back. */
static enum err record_end(struct wal_flush_job *job, struct disk *disk)
{
    job->what = "record of the log's end";
    job->end_written_ns = job->started_ns;
    const enum err err = wal_end_write(disk, &job->salt, END_BY_FLUSH, &job->end, false);
    return err == ERR_FULL ? ERR_OK : err;
}

static void flush_done(struct job *base)
{
    struct wal_flush_job *job = (struct wal_flush_job *)base;
    struct wal *wal = job->wal;
    struct wal_group *group = job->group;
    bool waited = wal->no_room;
    job->running = false;
    wal->no_room = job->result == ERR_FULL;
    if (waited || wal->no_room)
        wal_set_full(wal, wal->no_room);
    if (wal->no_room) { /* those who wait for room are refused now */
        if (wal->callbacks.on_space != NULL)
            wal->callbacks.on_space(wal->callbacks.ctx);
        return;
    }
    if (job->result != ERR_OK) {
        wal->flushing = false;
        wal_failed(wal, job->result, job->what);
        return;
    }
    struct lsn at = group->batch.at;
    wal->durable = (struct lsn){.segment = at.segment, .offset = batch_next_offset(&group->batch)};
    wal->durable_idx = max_u64(wal->durable_idx, group->last_idx);
    wal->durable_batch = group->number;
    wal->durable_end = job->end;
    if (wal->callbacks.on_durable != NULL)
        wal->callbacks.on_durable(wal->callbacks.ctx, wal->durable_idx, at,
                                  buf_span(&group->batch.bytes));
    if (!wal_replicated(wal))
        wal_commit(wal, wal->durable_idx);
    wal->flushing = false;
    wal_space_poll(wal);
}
