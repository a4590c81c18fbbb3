/* The state of a running log: what its users ask of it, and what its other files share. */
#include "bucketd/core/log/internal.h"
#include "common/partition_map.h"

#include <lz4.h>
#include <stdlib.h>

static struct wal_group *flight_group(const struct wal *wal);

struct wal *wal_new(const struct wal_config *config, struct env *env,
                    const struct wal_callbacks *callbacks)
{
    ASSERT(config->bucket < config->bucket_count && config->partition_count <= PARTITION_COUNT_MAX);
    struct wal *wal = calloc(1, sizeof *wal);
    ASSERT(wal != NULL);
    wal->config = *config;
    wal->env = env;
    wal->callbacks = *callbacks;
    wal->slots = slot_count(config->bucket, config->bucket_count, config->partition_count);
    wal->data_limit = wal_limit(config, wal_data_start(wal->slots));
    wal->step = wal_space_step(config->segment_bytes);
    wal->tail.next_seq = calloc(wal->slots + 1, sizeof(uint64_t));
    wal->checkpoint_seq = calloc(wal->slots + 1, sizeof(uint64_t));
    wal->zeros = calloc(1, WAL_ZERO_BYTES);
    wal->lz4 = LZ4_createStream();
    ASSERT(wal->tail.next_seq && wal->checkpoint_seq && wal->zeros && wal->lz4);
    wal->open = &wal->groups[0];
    wal->flush.wal = wal;
    wal->flush.salt = wal_salt(config, 0);
    wal->ahead.wal = wal;
    wal->spare_job.wal = wal;
    return wal;
}

void wal_free(struct wal *wal)
{
    if (wal == NULL)
        return;
    struct disk *disk = wal->env->disk;
    /* A job that never came to its end may have opened the spare's file. */
    if (wal->spare_job.running && wal->spare.log == NULL)
        wal_handles_close(disk, &wal->spare_job.files);
    wal_handles_close(disk, &wal->files);
    wal_handles_close(disk, &wal->spare);
    wal_handles_close(disk, &wal->roll.old);
    wal_undo_release(&wal->undo);
    buf_release(&wal->groups[0].batch.bytes);
    buf_release(&wal->groups[1].batch.bytes);
    buf_release(&wal->roll.checkpoint);
    buf_release(&wal->compressed);
    LZ4_freeStream(wal->lz4);
    free(wal->tail.next_seq);
    free(wal->checkpoint_seq);
    free(wal->zeros);
    free(wal);
}

/* --- what it knows --- */

const struct wal_config *wal_settings(const struct wal *wal)
{
    return &wal->config;
}

uint64_t wal_term(const struct wal *wal)
{
    return wal->tail.term;
}

uint64_t wal_voted_for(const struct wal *wal)
{
    return wal->tail.voted_for;
}

uint64_t wal_last_idx(const struct wal *wal)
{
    return wal->tail.last_idx;
}

uint64_t wal_last_term(const struct wal *wal)
{
    return wal->tail.last_term;
}

uint64_t wal_last_chain(const struct wal *wal)
{
    return wal->tail.last_chain;
}

uint64_t wal_reached(const struct wal *wal)
{
    return wal->tail.stamps.reached;
}

uint64_t wal_high(const struct wal *wal)
{
    return wal->tail.stamps.high;
}

uint32_t wal_step(const struct wal *wal)
{
    return wal->tail.stamps.step;
}

uint32_t wal_open_prepares(const struct wal *wal)
{
    return wal->tail.stamps.open_prepares;
}

uint32_t wal_checkpoint_prepares(const struct wal *wal)
{
    return wal->checkpoint_prepares;
}

uint64_t wal_durable_idx(const struct wal *wal)
{
    return wal->durable_idx;
}

uint64_t wal_open_batch(const struct wal *wal)
{
    return wal->tail.batch_no + 1;
}

uint64_t wal_durable_batch(const struct wal *wal)
{
    return wal->durable_batch;
}

uint64_t wal_disk_id(const struct wal *wal)
{
    return wal->disk_id;
}

uint64_t wal_new_disk_id(struct env *env)
{
    uint64_t id = 0;
    while (id == 0)
        env->ops->random(env, &id, sizeof id);
    return id;
}

uint64_t wal_segment(const struct wal *wal)
{
    return wal->head.segment;
}

uint64_t wal_events_before(const struct wal *wal)
{
    return wal->events_before;
}

uint64_t wal_disk_bytes(const struct wal *wal)
{
    return wal->disk_bytes;
}

enum err wal_data_bytes(struct disk *disk, uint64_t segment, uint64_t *ret_bytes)
{
    char path[48];
    struct file *file = NULL;
    wal_data_path(segment, false, path);
    enum err err = disk->ops->open(disk, path, OPEN_READ, &file);
    if (err != ERR_OK)
        return err;
    err = disk->ops->size(disk, file, ret_bytes);
    disk->ops->close(disk, file);
    return err;
}

void wal_count_segment(struct wal *wal, uint64_t segment, enum err err, uint64_t bytes)
{
    char path[48];
    wal_data_path(segment, false, path);
    if (err == ERR_OK)
        wal->disk_bytes += bytes;
    else if (err == ERR_NOTFOUND)
        log_error(wal->env->log, "wal.segment_missing", "path=%s help=\"%s\"", path,
                  wal_replicated(wal) ? "it is fetched from the other replicas"
                                      : "put it back, or restore a backup");
}

void wal_on_resized(struct wal *wal, uint64_t bytes_before, uint64_t bytes)
{
    wal->disk_bytes += bytes;
    wal->disk_bytes -= min_u64(wal->disk_bytes, bytes_before);
}

uint64_t wal_written_bytes(const struct wal *wal)
{
    uint64_t ahead = wal->sealed ? 0 : wal->zeroed_end - min_u64(wal->zeroed_end, wal->head.offset);
    return wal->disk_bytes - min_u64(wal->disk_bytes, ahead + wal->spare_zeroed);
}

uint64_t wal_next_seq(const struct wal *wal, uint32_t partition)
{
    ASSERT(bucket_of(partition, wal->config.bucket_count) == wal->config.bucket);
    return wal->tail.next_seq[slot_of(partition, wal->config.bucket_count)];
}

uint64_t wal_checkpoint_seq(const struct wal *wal, uint32_t partition)
{
    ASSERT(bucket_of(partition, wal->config.bucket_count) == wal->config.bucket);
    return wal->checkpoint_seq[slot_of(partition, wal->config.bucket_count)];
}

uint64_t wal_checkpoint_reached(const struct wal *wal)
{
    return wal->checkpoint_reached;
}

bool wal_pending(const struct wal *wal)
{
    return wal->open->batch.records > 0 || wal->open->leaves;
}

bool wal_flushing(const struct wal *wal)
{
    return wal->flushing;
}

bool wal_busy(const struct wal *wal)
{
    return wal->flush.running || wal->ahead.running || wal->spare_job.running;
}

bool wal_disk_full(const struct wal *wal)
{
    return wal->disk_full;
}

bool wal_stuck(const struct wal *wal)
{
    return wal->no_room && !wal->flush.running;
}

struct lsn wal_durable(const struct wal *wal)
{
    return wal->durable;
}

uint64_t wal_durable_end(const struct wal *wal, uint64_t segment)
{
    if (segment < wal->durable.segment)
        return UINT64_MAX;
    return segment == wal->durable.segment ? wal->durable.offset : 0;
}

struct span wal_tail_bytes(const struct wal *wal, uint64_t segment, uint64_t offset, size_t len)
{
    const struct wal_group *groups[] = {wal->open, flight_group(wal)};
    for (size_t i = 0; i < 2; i++) {
        if (groups[i] == NULL)
            continue;
        const struct batch *batch = &groups[i]->batch;
        if (batch->at.segment != segment || offset < batch->at.offset)
            continue;
        uint64_t from = offset - batch->at.offset;
        if (from <= batch->bytes.len && len <= batch->bytes.len - from)
            return span_of(batch->bytes.ptr + from, len);
    }
    return (struct span){0};
}

static struct wal_group *flight_group(const struct wal *wal)
{
    return wal->flushing ? wal->flush.group : NULL;
}

uint64_t wal_commit_idx(const struct wal *wal)
{
    return wal->undo.commit_idx;
}

uint64_t wal_commit_reached(const struct wal *wal)
{
    return wal->undo.commit_stamps.reached;
}

struct wal_stamps wal_commit_stamps(const struct wal *wal)
{
    return wal->undo.commit_stamps;
}

void wal_commit(struct wal *wal, uint64_t idx)
{
    ASSERT(idx <= wal->tail.last_idx);
    wal_undo_commit(&wal->undo, idx);
}

const struct tail_entry *wal_tail_entry(const struct wal *wal, uint64_t idx)
{
    return wal_undo_find(&wal->undo, idx);
}

bool wal_point(const struct wal *wal, uint64_t idx, uint64_t *ret_term, uint64_t *ret_chain)
{
    return wal_undo_point(&wal->undo, idx, ret_term, ret_chain);
}

const struct wal_voters *wal_voters(const struct wal *wal)
{
    return &wal_undo_in_force(&wal->undo)->voters;
}

uint64_t wal_config_idx(const struct wal *wal)
{
    return wal_undo_in_force(&wal->undo)->idx;
}

/* --- for the files that write --- */

void wal_group_open(struct wal *wal, struct wal_group *group)
{
    batch_begin(&group->batch, wal->head, &wal->tail);
    group->file = wal->files.log;
    group->number = group->last_idx = 0;
    group->rolls = group->leaves = false;
}

void wal_group_close(struct wal *wal, struct wal_group *group)
{
    group->number = ++wal->tail.batch_no;
    group->last_idx = wal->tail.last_idx;
    batch_close(&group->batch, &wal->tail, wal->undo.commit_idx);
}

struct end_record wal_end_of(const struct wal *wal)
{
    return (struct end_record){.segment = wal->head.segment,
                               .disk_id = wal->disk_id,
                               .edition = wal->edition,
                               .allocated = wal->zeroed_end};
}

void wal_failed(struct wal *wal, enum err err, const char *what)
{
    wal->failed = true;
    wal->env->ops->fatal(wal->env, err, what);
}

void wal_flush_again(struct wal *wal)
{
    if (wal->flush.running || wal->failed)
        return;
    wal->flush.running = true;
    wal->flush.started_ns = wal->env->ops->now_ns(wal->env);
    wal->flush.job.brief = false;
    env_start_job(wal->env, &wal->flush.job);
}

void wal_set_full(struct wal *wal, bool full)
{
    full |= wal->no_room;
    const unsigned long long segment = wal->head.segment;
    if (full && !wal->disk_full)
        log_warn(wal->env->log, "disk.full", "segment=%llu reason=\"%s\"", segment,
                 disk_shortage(wal->env->disk));
    else if (!full && wal->disk_full)
        log_info(wal->env->log, "disk.space", "segment=%llu", segment);
    wal->disk_full = full;
}

void wal_handles_close(struct disk *disk, struct wal_handles *handles)
{
    if (handles->log != NULL)
        disk->ops->close(disk, handles->log);
    if (handles->space != NULL)
        disk->ops->close(disk, handles->space);
    *handles = (struct wal_handles){0};
}
