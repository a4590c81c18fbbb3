/* The log's start: creates the first segment, or recovers from the newest. After a crash at any
 * disk operation in here the next start recovers the same state. */
#include "bucketd/core/log/internal.h"

#include <stdlib.h>

/* A start looks at so many sealed segments. A crash leaves fewer than these without an index. */
#define CHECKED_SEGMENTS 8u

static enum err find_newest(struct wal *wal, const struct newest_record *record, bool *ret_found,
                            uint64_t *ret_newest);
static enum err segment_remove(struct disk *disk, uint64_t segment);
static enum err measure(struct wal *wal, const struct wal_recovery *recovery);
static enum err create_first(struct wal *wal);
static enum err create_write(struct wal *wal, struct disk *disk);
static enum err newest_open(struct wal *wal, struct wal_recovery *recovery);
static enum err newest_read(struct wal *wal, struct wal_reader *reader,
                            struct wal_recovery *recovery, struct wal_front *front,
                            struct wal_pass *pass);
static void newest_adopt(struct wal *wal, const struct wal_reader *reader,
                         const struct wal_front *front, struct wal_pass *pass);
static enum err newest_settle(struct wal *wal, struct wal_reader *reader, struct wal_front *front,
                              const struct wal_pass *pass);
static enum err settle_at_once(struct wal *wal, struct wal_reader *reader, struct wal_front *front,
                               const struct wal_pass *pass);
static enum err settle_later(struct wal *wal, struct wal_reader *reader,
                             const struct wal_pass *pass);
static void again_work(struct job *base, struct disk *disk);
static void again_done(struct job *base);
static enum err newest_mend(struct wal *wal, struct wal_front *front);
static enum err newest_zero(struct wal *wal, struct wal_reader *reader);
static enum err zero_leftovers(struct wal *wal, struct wal_reader *reader, uint64_t *ret_reached);
static enum err newest_lost(struct wal *wal, struct wal_recovery *recovery, bool missing);
static void recover_entry(void *ctx, const struct wal_entry *entry);
static void recover_cut(void *ctx, uint64_t from_idx);
static void recover_problem(void *ctx, enum wal_problem kind, uint64_t offset, const char *what);

enum err wal_open(struct wal *wal, struct wal_recovery *ret_recovery)
{
    struct disk *disk = wal->env->disk;
    struct format_salt salt = wal_salt(&wal->config, 0);
    struct newest_record record = {0};
    struct wal_recovery recovery = {0};
    bool found = false, is_inferred = false;
    *ret_recovery = recovery;
    enum err err = disk->ops->mkdir(disk, "segments");
    if (err != ERR_OK)
        return err;
    enum err recorded = wal_newest_find(disk, &salt, &record, &is_inferred);
    if (recorded != ERR_OK && recorded != ERR_NOTFOUND && recorded != ERR_CORRUPT)
        return recorded;
    if (is_inferred)
        err = wal_newest_write_loss(
            disk, &salt, (struct end_record){.segment = record.segment, .disk_id = record.disk_id});
    if (err == ERR_OK)
        err = find_newest(wal, &record, &found, &recovery.segment);
    if (err != ERR_OK)
        return err;
    /* With other replicas a lost log is like a new one, on a new disk. */
    bool had_log = recorded == ERR_OK || wal->config.had_log;
    if (!found && (wal_replicated(wal) || !had_log)) {
        recovery.created = true;
        recovery.segment = record.segment = 0;
        err = wal_newest_forget(disk);
        if (err == ERR_OK)
            err = create_first(wal);
    }
    recovery.segment = max_u64(recovery.segment, record.segment);
    wal->disk_id = recovery.created ? wal->disk_id : record.disk_id;
    recovery.unchecked = recovery.segment - min_u64(recovery.segment, CHECKED_SEGMENTS);
    if (err == ERR_OK)
        err = measure(wal, &recovery);
    if (err == ERR_OK)
        err = newest_open(wal, &recovery);
    *ret_recovery = recovery;
    return err;
}

/* --- which segments there are --- */

/* The newest segment that has its data. Directories behind it that the record doesn't know are what
 * a crash left of the next one in preparation: they are removed. So are all where no data is left
 * and other replicas have it: a new log begins here. */
static enum err find_newest(struct wal *wal, const struct newest_record *record, bool *ret_found,
                            uint64_t *ret_newest)
{
    struct disk *disk = wal->env->disk;
    struct buf numbers = {0}; /* uint64_t, ascending */
    size_t count = 0;
    enum err err = wal_segments_list(disk, &numbers);
    *ret_found = false;
    for (count = numbers.len / sizeof(uint64_t); err == ERR_OK && !*ret_found && count > 0;) {
        char path[48];
        struct file *file = NULL;
        uint64_t number = load_u64(numbers.ptr + --count * sizeof(uint64_t));
        wal_data_path(number, false, path);
        err = disk->ops->open(disk, path, OPEN_READ, &file);
        if (err == ERR_OK) {
            disk->ops->close(disk, file);
            *ret_found = true;
            *ret_newest = number;
        } else if (err == ERR_NOTFOUND) {
            bool leftover = record->magic == 0 || number > record->segment;
            err = leftover ? segment_remove(disk, number) : ERR_OK;
        }
    }
    bool begins_anew = !*ret_found && wal_replicated(wal);
    for (count = 0; err == ERR_OK && begins_anew && count < numbers.len / sizeof(uint64_t); count++)
        err = segment_remove(disk, load_u64(numbers.ptr + count * sizeof(uint64_t)));
    buf_release(&numbers);
    return err;
}

/* Its directory, with all in it; may be gone already. */
static enum err segment_remove(struct disk *disk, uint64_t segment)
{
    char dir[32];
    enum err err = wal_dir_remove(disk, wal_segment_dir(segment, dir), false);
    return err == ERR_NOTFOUND ? ERR_OK : err;
}

/* Sums up sizes; names the files that are missing. */
static enum err measure(struct wal *wal, const struct wal_recovery *recovery)
{
    wal->disk_bytes = 0;
    for (uint64_t segment = recovery->unchecked; segment <= recovery->segment; segment++) {
        uint64_t bytes = 0;
        const enum err err = wal_data_bytes(wal->env->disk, segment, &bytes);
        if (err != ERR_OK && err != ERR_NOTFOUND)
            return err;
        wal_count_segment(wal, segment, err, bytes);
    }
    return ERR_OK;
}

/* --- the first start --- */

/* Writes segment 0, then it is recovered like any other. */
static enum err create_first(struct wal *wal)
{
    struct disk *disk = wal->env->disk;
    struct wal_space_job *job = &wal->spare_job;
    uint64_t data_start = wal_data_start(wal->slots);
    char path[48];
    wal_data_path(0, true, path);
    enum err err = disk->ops->unlink(disk, path); /* of a start that was cut short */
    if (err == ERR_OK || err == ERR_NOTFOUND)
        err = disk->ops->sync_dir(disk, ".");
    if (err != ERR_OK)
        return err;
    job->segment = 0;
    job->zeros = wal->zeros;
    job->need = align_up(data_start + WAL_DATA_BYTES_MIN, FORMAT_BLOCK);
    job->to = max_u64(job->need,
                      min_u64(align_up(data_start + wal->step, FORMAT_BLOCK), wal->data_limit));
    err = wal_spare_prepare(job, disk);
    if (err == ERR_OK) {
        wal_segment_begin(wal, 0, job->files, job->reached);
        err = create_write(wal, disk);
    }
    wal_handles_close(disk, &job->files);
    wal->files = job->files;
    job->need = 0;
    wal->tail = (struct wal_state){.next_seq = wal->tail.next_seq};
    return err;
}

static enum err create_write(struct wal *wal, struct disk *disk)
{
    struct wal_group *group = wal->open;
    wal->disk_id = wal_new_disk_id(wal->env);
    struct segment_header header = wal_header_make(&wal->config, 0, wal->disk_id);
    header.begun_ms = wal->env->ops->clock_ms(wal->env);
    wal_undo_begin(&wal->undo, &wal->tail, &(struct wal_config_at){0});
    wal_checkpoint_make(wal, &wal->roll.checkpoint);
    enum err err = wal_front_write(disk, wal->files.log, wal->base, &header, &wal->roll.checkpoint);
    if (err != ERR_OK)
        return err;
    wal_group_open(wal, group);
    if (wal->config.listed && wal->config.had_log) {
        /* A newcomer can't know the first entry: a restored node has that of another cluster. The
         * record keeps the next start from taking this log for damaged. */
        wal_append_vote(wal, 1, 0);
    } else {
        wal_append_settings(wal);
        wal_commit(wal, wal_last_idx(wal)); /* it is the same on all replicas */
    }
    wal_group_close(wal, group);
    err = batch_write(&group->batch, wal->base, disk, wal->files.log);
    if (err == ERR_OK)
        err = disk->ops->sync(disk, wal->files.log);
    return err == ERR_OK ? wal_publish(disk, 0) : err; /* wal_open writes the record */
}

/* --- the newest segment --- */

/* Reads the newest segment, takes its state for the writer, and makes its end good. */
static enum err newest_open(struct wal *wal, struct wal_recovery *recovery)
{
    struct disk *disk = wal->env->disk;
    char path[48];
    wal_data_path(recovery->segment, false, path);
    struct wal_reader reader;
    struct wal_front front = {0};
    struct wal_pass pass = {0};
    enum err err = wal_reader_open(&reader, disk, path);
    bool missing = err == ERR_NOTFOUND;
    if (err == ERR_OK)
        err = newest_read(wal, &reader, recovery, &front, &pass);
    if (err == ERR_OK) {
        wal->damaged = recovery->damaged;
        newest_adopt(wal, &reader, &front, &pass);
        err = newest_settle(wal, &reader, &front, &pass);
    }
    /* Even what segments/newest says already may be in the page cache only, and go with the power.
     * It stays as it is while it proves a loss, or the last batch may not be durable. */
    if (err == ERR_OK && !recovery->is_cut_short && !wal->no_room) {
        err = wal_record_start(wal, wal->witness_due ? pass.data_end : pass.last_offset);
        wal->flush.unrecorded = err == ERR_FULL;
        err = wal->flush.unrecorded ? ERR_OK : err;
    }
    if (err == ERR_OK && recovery->is_cut_short && pass.is_unrecorded)
        err = wal_newest_write_loss(disk, &pass.salt, wal_end_of(wal));
    wal_pass_release(&pass);
    wal_reader_close(&reader);
    recovery->lost_end = missing || (err == ERR_CORRUPT && wal_front_unknown(&front));
    return recovery->lost_end ? newest_lost(wal, recovery, missing) : err;
}

/* The end of the log is lost: the newest segment is missing, or nothing tells how it begins. The
 * older ones can be read; nothing can be written. */
static enum err newest_lost(struct wal *wal, struct wal_recovery *recovery, bool missing)
{
    struct format_salt salt = wal_salt(&wal->config, recovery->segment);
    struct wal_state state = {0};
    struct wal_config_at in_force;
    enum err err = ERR_CORRUPT;
    log_error(wal->env->log, "wal.end_lost",
              "segment=%llu what=\"%s\" effect=\"older segments can be read, nothing is written\"",
              (unsigned long long)recovery->segment,
              missing ? "the newest data.evts is missing"
                      : "both copies of its checkpoint and the segment before");
    for (uint64_t at = recovery->segment; err == ERR_CORRUPT; at--)
        err = wal_start_read(wal->env->disk, &wal->config, at, &state, &in_force);
    if (err != ERR_OK)
        return err;
    uint64_t data_start = wal_data_start(wal->slots);
    free(wal->tail.next_seq);
    wal->tail = state;
    memcpy(wal->checkpoint_seq, state.next_seq, wal->slots * sizeof(uint64_t));
    wal->checkpoint_reached = state.stamps.reached;
    wal->events_before = state.events;
    wal_undo_begin(&wal->undo, &wal->tail, &in_force);
    wal->damaged = true;
    wal->votes_only = false;
    if (wal->disk_id == 0)
        wal->disk_id = wal_new_disk_id(wal->env);
    wal->durable_idx = state.last_idx;
    wal->durable_batch = state.batch_no;
    wal->head = wal->durable = (struct lsn){.segment = recovery->segment, .offset = data_start};
    wal->base = wal_salt_base(&salt);
    wal_group_open(wal, wal->open);
    recovery->damaged = true;
    recovery->data_start = recovery->data_end = data_start;
    recovery->damage_offset = recovery->damage_last = data_start;
    recovery->hole_first = state.last_idx + 1;
    recovery->hole_last = UINT64_MAX;
    return ERR_OK;
}

static enum err newest_read(struct wal *wal, struct wal_reader *reader,
                            struct wal_recovery *recovery, struct wal_front *front,
                            struct wal_pass *pass)
{
    struct wal_ends ends;
    struct wal_scan scan = {.ctx = wal,
                            .ends = &ends,
                            .on_entry = recover_entry,
                            .on_cut = recover_cut,
                            .on_problem = recover_problem};
    struct buf what = {0};
    *pass = (struct wal_pass){
        .reader = reader,
        .salt = wal_salt(&wal->config, recovery->segment),
        .bucket_count = wal->config.bucket_count,
        .partition_count = wal->config.partition_count,
        .config = &wal->config,
        .scan = &scan,
    };
    enum err err = wal_ends_read(reader->disk, &pass->salt, &ends);
    if (err == ERR_OK)
        err = wal_front_find(reader, &wal->config, recovery->segment, front, &pass->state.next_seq,
                             &what);
    if (err == ERR_CORRUPT)
        log_error(wal->env->log, "wal.refused", "segment=%llu what=\"%.*s\"",
                  (unsigned long long)recovery->segment, (int)what.len, (const char *)what.ptr);
    buf_release(&what);
    if (err != ERR_OK)
        return err;
    if (front->header_bad)
        recover_problem(wal, WAL_ROT, 0, "segment header; it is written again");
    if (front->checkpoint_bad[0] || front->checkpoint_bad[1])
        recover_problem(wal, WAL_ROT, FORMAT_BLOCK, "checkpoint; it is written again");
    memcpy(wal->checkpoint_seq, pass->state.next_seq, wal->slots * sizeof(uint64_t));
    wal->checkpoint_reached = wal_checkpoint_stamps(&front->checkpoint).reached;
    wal->checkpoint_prepares = front->checkpoint.open_prepares;
    wal->events_before = front->checkpoint.events;
    pass->complete = front->sealed;
    wal_pass_begin(pass, front);
    struct wal_point before = wal_state_point(&pass->state);
    if (wal->callbacks.on_begin != NULL)
        wal->callbacks.on_begin(wal->callbacks.ctx, recovery->segment, &before);
    err = wal_pass_run(pass);
    pass->scan = NULL;
    bool newcomer = wal->config.listed && pass->batches > 0 && pass->rots == 0;
    bool empty = err == ERR_OK && pass->state.last_idx == 0 && !newcomer;
    if (empty)
        recover_problem(wal, WAL_ROT, pass->data_start,
                        "the first entry, which was synced before the file had its name");
    recovery->data_start = pass->data_start;
    recovery->data_end = pass->data_end;
    recovery->entries = pass->entries;
    recovery->events = pass->events;
    recovery->torn_bytes = pass->torn_bytes;
    recovery->is_cut_short = pass->shortfall != NULL;
    recovery->damaged = empty || pass->rots > 0;
    if (recovery->damaged)
        recovery->damage_offset = empty ? pass->data_start : pass->rot_offset;
    recovery->damage_last = empty ? pass->data_start : pass->rot_last;
    recovery->hole_first = empty ? 1 : pass->hole_first;
    recovery->hole_last = empty ? UINT64_MAX : pass->hole_last;
    /* A replica that doesn't know its last entry must not vote. */
    wal->votes_only = recovery->damaged && wal_replicated(wal) && !empty &&
                      pass->hole_last != UINT64_MAX && !front->sealed;
    return err;
}

/* What the segment says becomes the writer's state. */
static void newest_adopt(struct wal *wal, const struct wal_reader *reader,
                         const struct wal_front *front, struct wal_pass *pass)
{
    uint64_t *next_seq = wal->tail.next_seq;
    memcpy(next_seq, pass->state.next_seq, wal->slots * sizeof(uint64_t));
    wal->tail = pass->state;
    wal->tail.next_seq = next_seq;
    wal_undo_release(&wal->undo);
    wal->undo = pass->undo;
    pass->undo = (struct wal_undo){0};
    /* A segment is sealed when all in it is committed. */
    if (!wal_replicated(wal) || (front->sealed && !wal->damaged))
        wal_commit(wal, wal->tail.last_idx);
    if (!front->header_bad)
        wal->disk_id = front->header.disk_id;
    else if (front->checkpoint.disk_id != 0)
        wal->disk_id = front->checkpoint.disk_id;
    wal->edition = front->header.edition;
    wal->durable_idx = wal->tail.last_idx;
    wal->durable_batch = wal->tail.batch_no;
    uint64_t offset = wal->damaged ? pass->write_at : pass->data_end;
    wal->head = wal->durable = (struct lsn){.segment = pass->salt.segment, .offset = offset};
    wal->base = pass->base;
    wal->sealed = front->sealed;
    wal->zeroed_end = reader->size;
    wal->segment_batches = pass->batches;
    wal->segment_entries = pass->entries;
    wal->segment_events = pass->events;
    wal->segment_first_idx = pass->first_idx;
    wal->witness_due = pass->batches > 0 && pass->last_bytes > BATCH_MARK_BYTES;
}

/* The last batch may be in the page cache only (a failed sync drops it there in silence): it is
 * written again and synced before anything rests on it. Nothing of a torn batch stays behind it. */
static enum err newest_settle(struct wal *wal, struct wal_reader *reader, struct wal_front *front,
                              const struct wal_pass *pass)
{
    enum err err = settle_at_once(wal, reader, front, pass);
    return err == ERR_FULL ? settle_later(wal, reader, pass) : err;
}

/* There is no room even for bytes that are there already, as where a file system copies on write.
 * What was found can be read. The last batch counts as in flight: it is written again and again,
 * and when there is room, the log begins anew. */
static enum err settle_later(struct wal *wal, struct wal_reader *reader,
                             const struct wal_pass *pass)
{
    struct wal_group *group = &wal->groups[1];
    struct lsn at = wal->head;
    /* A single replica shows the last batch to readers. If the process ended before it was synced,
     * a sync alone may still make it durable. */
    if (!wal_replicated(wal) && wal->files.log != NULL) {
        enum err err = wal->env->disk->ops->sync(wal->env->disk, wal->files.log);
        if (err != ERR_OK && err != ERR_FULL)
            return err;
    }
    wal->open = &wal->groups[0];
    wal_group_open(wal, wal->open);
    wal_group_open(wal, group);
    buf_clear(&group->batch.bytes, 0);
    if (pass->batches == 0) {
        buf_append_zeros(&group->batch.bytes,
                         BATCH_MARK_BYTES); /* there is nothing, or a torn end */
    } else {
        const uint8_t *bytes = NULL;
        struct batch_mark mark;
        enum err err = wal_reader_get(reader, pass->last_offset, pass->last_bytes, &bytes);
        if (err != ERR_OK)
            return err;
        if (!batch_read_mark(wal->base, pass->last_offset, bytes, &mark))
            return ERR_CORRUPT; /* it was whole a moment ago */
        buf_append(&group->batch.bytes, bytes, pass->last_bytes);
        at.offset = pass->last_offset;
        /* Other replicas must not count on it. */
        if (wal_replicated(wal)) {
            wal->durable_idx = min_u64(wal->durable_idx, mark.before.idx);
            wal->durable_batch = mark.number - 1;
        }
    }
    group->batch.at = at;
    wal->flush.job = (struct job){.work = again_work, .done = again_done, .kind = JOB_FLUSH};
    wal->flush.group = group;
    wal->flushing = wal->no_room = true;
    wal_set_full(wal, true);
    return ERR_OK;
}

static void again_work(struct job *base, struct disk *disk)
{
    struct wal_flush_job *job = (struct wal_flush_job *)base;
    const struct batch *batch = &job->group->batch;
    job->result = disk->ops->pwrite(disk, job->group->file, batch->at.offset, batch->bytes.ptr,
                                    batch->bytes.len);
    if (job->result == ERR_OK)
        job->result = disk->ops->sync(disk, job->group->file);
}

static void again_done(struct job *base)
{
    struct wal_flush_job *job = (struct wal_flush_job *)base;
    job->running = false;
    if (job->result != ERR_FULL)
        wal_failed(job->wal, job->result,
                   job->result == ERR_OK ? "the disk has room again" : "write of the last batch");
}

static enum err settle_at_once(struct wal *wal, struct wal_reader *reader, struct wal_front *front,
                               const struct wal_pass *pass)
{
    struct disk *disk = wal->env->disk;
    char path[48], dir[32];
    wal_data_path(wal->head.segment, false, path);
    enum err err = disk->ops->open(disk, path, OPEN_WRITE, &wal->files.log);
    if (err == ERR_OK)
        err = disk->ops->open(disk, path, OPEN_WRITE, &wal->files.space);
    if (err != ERR_OK)
        return err;
    if (pass->batches > 0) {
        const uint8_t *bytes = NULL;
        err = wal_reader_get(reader, pass->last_offset, pass->last_bytes, &bytes);
        if (err == ERR_OK)
            err =
                disk->ops->pwrite(disk, wal->files.log, pass->last_offset, bytes, pass->last_bytes);
    }
    /* Beside damage nothing else is touched, but what readers will see must stay there. */
    if (err == ERR_OK && wal->damaged)
        err = disk->ops->sync(disk, wal->files.log);
    if (err == ERR_OK && wal->damaged)
        wal_group_open(wal, wal->open);
    if (wal->damaged)
        return err;
    if (err == ERR_OK)
        err = newest_mend(wal, front);
    if (err == ERR_OK && front->sealed)
        err = wal_footer_write(disk, wal->files.log, wal->base, &front->footer);
    else if (err == ERR_OK)
        err = disk->ops->sync(disk, wal->files.log);
    if (err == ERR_OK && !front->sealed)
        err = newest_zero(wal, reader);
    if (err == ERR_OK)
        err = disk->ops->sync_dir(disk, wal_segment_dir(wal->head.segment, dir));
    if (err == ERR_OK)
        err = disk->ops->sync_dir(disk, "segments");
    if (err != ERR_OK)
        return err;
    wal_group_open(wal, wal->open);
    /* Room for the next term's records is had at once, all other space later, by jobs. */
    uint64_t term_end = wal->head.offset + WAL_TERM_BOUND + WAL_RESERVE_BYTES;
    if (wal->zeroed_end < term_end) {
        wal->opening = true;
        wal_space_poll(wal);
        wal->opening = false;
    }
    return wal->failed ? ERR_IO : ERR_OK;
}

/* Writes the damaged parts of the front again. */
static enum err newest_mend(struct wal *wal, struct wal_front *front)
{
    if (!front->header_bad && !front->checkpoint_bad[0] && !front->checkpoint_bad[1])
        return ERR_OK;
    struct disk *disk = wal->env->disk;
    struct segment_header header = front->header;
    struct buf checkpoint = {0};
    header.disk_id = front->checkpoint.disk_id = wal->disk_id;
    header.begun_ms = wal->env->ops->clock_ms(wal->env); /* too late is harmless */
    wal_checkpoint_pack(&wal->config, &front->checkpoint, wal->checkpoint_seq, &checkpoint);
    enum err err = ERR_OK;
    if (front->header_bad)
        err = wal_header_write(disk, wal->files.log, wal->base, &header);
    for (unsigned copy = 0; copy < 2 && err == ERR_OK; copy++) {
        if (front->checkpoint_bad[copy])
            err = wal_checkpoint_write(disk, wal->files.log, wal->base, copy, &checkpoint);
    }
    buf_release(&checkpoint);
    return err == ERR_OK ? disk->ops->sync(disk, wal->files.log) : err;
}

/* Where even zeros over existing blocks find no room (a sparse copy), the file is cut instead. */
static enum err newest_zero(struct wal *wal, struct wal_reader *reader)
{
    struct disk *disk = wal->env->disk;
    uint64_t reached;
    enum err err = zero_leftovers(wal, reader, &reached);
    if (err == ERR_FULL) {
        wal->disk_full = true;
        wal->disk_bytes -= reader->size - reached;
        wal->zeroed_end = reached;
        err = wal_record_start(wal, 0); /* or the cut would pass for a loss */
        if (err == ERR_OK)
            err = disk->ops->truncate(disk, wal->files.log, reached);
    }
    return err == ERR_OK ? disk->ops->sync(disk, wal->files.log) : err;
}

/* Writes zeros over what a torn batch left behind the head. Mostly there is nothing: zeros are left
 * as they are, since to write and sync some 16 MiB of them took longer than all the rest of a
 * start. */
static enum err zero_leftovers(struct wal *wal, struct wal_reader *reader, uint64_t *ret_reached)
{
    struct disk *disk = wal->env->disk;
    enum err err = ERR_OK;
    for (*ret_reached = wal->head.offset; *ret_reached < reader->size && err == ERR_OK;) {
        const uint8_t *bytes;
        size_t len = min_u64(WAL_ZERO_BYTES, reader->size - *ret_reached);
        err = wal_reader_get(reader, *ret_reached, len, &bytes);
        if (err == ERR_OK && memcmp(bytes, wal->zeros, len) != 0)
            err = disk->ops->pwrite(disk, wal->files.log, *ret_reached, wal->zeros, len);
        if (err == ERR_OK)
            *ret_reached += len;
    }
    return err;
}

static void recover_entry(void *ctx, const struct wal_entry *entry)
{
    struct wal *wal = ctx;
    wal->has_cuts |= entry_traits(entry->head->kind).has_content;
    if (wal->callbacks.on_entry != NULL)
        wal->callbacks.on_entry(wal->callbacks.ctx, entry);
}

static void recover_cut(void *ctx, uint64_t from_idx)
{
    struct wal *wal = ctx;
    wal->has_cuts = true;
    if (wal->callbacks.on_cut != NULL)
        wal->callbacks.on_cut(wal->callbacks.ctx, from_idx);
}

static void recover_problem(void *ctx, enum wal_problem kind, uint64_t offset, const char *what)
{
    struct wal *wal = ctx;
    log_event(wal->env->log, kind == WAL_TORN ? LOG_WARN : LOG_ERROR,
              kind == WAL_TORN ? "wal.torn" : "wal.damaged", "offset=%llu what=\"%s\"",
              (unsigned long long)offset, what);
}
