/* A segment written anew. */
#include "bucketd/core/repair/rewrite.h"

#include <stdio.h>
#include <stdlib.h>

#include "bucketd/core/index/terms.h"
#include "bucketd/core/log/prepare.h"
#include "common/partition_map.h"

#define REWRITE_BATCH_BYTES (64u << 10)

static enum err add_record(struct rewrite *rewrite, const struct wal_record *record);
static enum err begin_entry(struct rewrite *rewrite, uint64_t term, size_t len);
static void end_entry(struct rewrite *rewrite, const struct wal_record *record);
static enum err write_batch(struct rewrite *rewrite);
static void vote_add(struct rewrite *rewrite, uint64_t term, uint64_t voted_for);

void rewrite_start_take(struct rewrite_start *start, const struct wal_config *config,
                        const struct wal_pass *pass, const struct wal_front *front)
{
    uint32_t slots = slot_count(config->bucket, config->bucket_count, config->partition_count);
    if (!front->header_bad)
        start->begun_ms = front->header.begun_ms;
    start->state = pass->state;
    start->config = *wal_undo_in_force(&pass->undo);
    start->state.next_seq = malloc((slots + 1) * sizeof(uint64_t));
    ASSERT(start->state.next_seq != NULL);
    memcpy(start->state.next_seq, pass->state.next_seq, slots * sizeof(uint64_t));
}

enum err rewrite_begin(struct rewrite *rewrite, struct disk *disk, const struct wal_config *config,
                       const struct rewrite_start *start, uint64_t commit_idx, struct index *index)
{
    uint32_t slots = slot_count(config->bucket, config->bucket_count, config->partition_count);
    rewrite_release(rewrite);
    *rewrite = (struct rewrite){
        .disk = disk,
        .config = *config,
        .salt = wal_salt(config, start->segment),
        .commit_idx = commit_idx,
        .state = start->state,
        .batch_bytes = REWRITE_BATCH_BYTES,
        .index = index,
    };
    rewrite->base = wal_salt_base(&rewrite->salt);
    rewrite->state.next_seq = malloc((slots + 1) * sizeof(uint64_t));
    ASSERT(rewrite->state.next_seq != NULL);
    memcpy(rewrite->state.next_seq, start->state.next_seq, slots * sizeof(uint64_t));

    enum err err = rewrite_remove(disk);
    if (err == ERR_OK)
        err = disk->ops->mkdir(disk, REWRITE_DIR);
    if (err == ERR_OK)
        err = disk->ops->open(disk, REWRITE_PATH, OPEN_CREATE, &rewrite->file);
    if (err != ERR_OK)
        return err;
    struct segment_header header = wal_header_make(config, start->segment, start->disk_id);
    header.begun_ms = start->begun_ms;
    header.edition = start->edition;
    header.trimmed = start->trimmed;
    struct buf checkpoint = {0};
    wal_checkpoint_render(config, start->disk_id, &start->state, &start->config, &checkpoint);
    err = wal_front_write(disk, rewrite->file, rewrite->base, &header, &checkpoint);
    buf_release(&checkpoint);
    batch_begin(&rewrite->batch,
                (struct lsn){.segment = start->segment, .offset = wal_data_start(slots)},
                &rewrite->state);
    return err;
}

void rewrite_release(struct rewrite *rewrite)
{
    if (rewrite->file != NULL)
        rewrite->disk->ops->close(rewrite->disk, rewrite->file);
    if (rewrite->index != NULL)
        index_free(rewrite->index);
    free(rewrite->state.next_seq);
    buf_release(&rewrite->batch.bytes);
    *rewrite = (struct rewrite){0};
}

enum err rewrite_remove(struct disk *disk)
{
    enum err err = disk->ops->unlink(disk, REWRITE_PATH);
    if (err == ERR_OK) /* it may hold erased content, which no power cut may bring back */
        return disk->ops->sync_dir(disk, REWRITE_DIR);
    return err == ERR_NOTFOUND ? ERR_OK : err;
}

enum err rewrite_add(struct rewrite *rewrite, struct span bytes)
{
    const struct wal_config *config = &rewrite->config;
    struct wal_group_id group = {.cluster_id = config->cluster_id,
                                 .bucket = config->bucket,
                                 .bucket_count = config->bucket_count,
                                 .partition_count = config->partition_count};
    struct wal_voters voters;
    struct wal_record record;
    enum err err = wal_entry_follows(&group, &rewrite->state, bytes, &record, &voters);
    return err == ERR_OK ? add_record(rewrite, &record) : err;
}

enum err rewrite_add_records(struct rewrite *rewrite, struct span records)
{
    struct wal_point point = wal_state_point(&rewrite->state);
    struct wal_record record;
    if (wal_record_read(records, &point, &record) != NULL ||
        record.entry.partition >= rewrite->config.partition_count)
        return ERR_CORRUPT;
    return add_record(rewrite, &record);
}

enum err rewrite_add_short(struct rewrite *rewrite, enum entry_kind kind, uint64_t term,
                           struct span body)
{
    struct wal_record record;
    enum err err = begin_entry(rewrite, term, body.len);
    if (err != ERR_OK)
        return err;
    batch_add_short(&rewrite->batch, rewrite->base, &rewrite->state, kind, body, &record);
    end_entry(rewrite, &record);
    return ERR_OK;
}

enum err rewrite_flush(struct rewrite *rewrite)
{
    return rewrite->batch.records > 0 ? write_batch(rewrite) : ERR_OK;
}

enum err rewrite_sync(struct rewrite *rewrite)
{
    enum err err = rewrite_flush(rewrite);
    return err == ERR_OK ? rewrite->disk->ops->sync(rewrite->disk, rewrite->file) : err;
}

enum err rewrite_seal(struct rewrite *rewrite)
{
    enum err err = rewrite_flush(rewrite);
    if (err != ERR_OK)
        return err;
    struct segment_footer footer = {
        .magic = FOOTER_MAGIC,
        .cuts = rewrite->has_prepares ? CUTS_SOME : CUTS_NONE,
        .emptied = rewrite->emptied & MARK_ENTRIES_MAX,
        .data_end = rewrite->batch.at.offset,
        .batches = rewrite->batches,
        .last_batch = rewrite->state.batch_no,
        .entries = rewrite->entries,
        .events = rewrite->events,
        .first_idx = rewrite->first_idx,
        .last_idx = rewrite->state.last_idx,
        .last_term = rewrite->state.last_term,
        .last_chain = rewrite->state.last_chain,
        .term = rewrite->state.term,
        .voted_for = rewrite->state.voted_for,
    };
    return wal_footer_write(rewrite->disk, rewrite->file, rewrite->base, &footer);
}

/* The witness tells that all before it was synced, as it is when the file gets its name: what is
 * damaged from then on isn't torn. */
enum err rewrite_end(struct rewrite *rewrite, uint64_t term, uint64_t voted_for)
{
    const struct wal_state *state = &rewrite->state;
    ASSERT(term >= state->term);
    if (term != state->term || voted_for != state->voted_for)
        vote_add(rewrite, term, voted_for);
    enum err err = rewrite_flush(rewrite);
    if (err == ERR_OK)
        err = write_batch(rewrite);
    return err == ERR_OK ? rewrite->disk->ops->sync(rewrite->disk, rewrite->file) : err;
}

enum err rewrite_publish(struct rewrite *rewrite)
{
    struct disk *disk = rewrite->disk;
    char path[48], dir[32];
    wal_data_path(rewrite->salt.segment, false, path);
    wal_segment_dir(rewrite->salt.segment, dir);
    disk->ops->close(disk, rewrite->file);
    rewrite->file = NULL;
    enum err err = disk->ops->mkdir(disk, dir);
    if (err == ERR_OK)
        err = disk->ops->rename(disk, REWRITE_PATH, path);
    if (err == ERR_OK)
        err = disk->ops->sync_dir(disk, dir);
    if (err == ERR_OK)
        err = disk->ops->sync_dir(disk, "segments");
    return err == ERR_OK ? disk->ops->sync_dir(disk, REWRITE_DIR) : err;
}

enum err rewrite_exchange(struct rewrite *rewrite, struct index **ret_index)
{
    struct disk *disk = rewrite->disk;
    char dir[32];
    wal_segment_dir(rewrite->salt.segment, dir);
    enum err err = disk->ops->mkdir(disk, dir); /* it may have been lost with its files */
    if (err == ERR_OK)
        err = staged_drop(disk, rewrite->salt.segment);
    if (err == ERR_OK && rewrite->has_index_files) {
        disk->ops->close(disk, rewrite->file);
        rewrite->file = NULL;
        err = staged_exchange(disk, rewrite->salt.segment, index_term_count(rewrite->index) > 0);
    } else if (err == ERR_OK) {
        err = staged_remove_index(disk, dir);
        if (err == ERR_OK)
            err = rewrite_publish(rewrite);
    }
    if (err == ERR_OK) {
        *ret_index = rewrite->index;
        rewrite->index = NULL;
    }
    return err;
}

/* --- entries --- */

static enum err add_record(struct rewrite *rewrite, const struct wal_record *record)
{
    const struct entry_head *head = &record->entry;
    bool is_tx = head->kind == ENTRY_TX;
    uint32_t slot = slot_of(head->partition, rewrite->config.bucket_count);
    if (is_tx && head->first_seq != rewrite->state.next_seq[slot])
        return ERR_CORRUPT;
    enum err err = begin_entry(rewrite, head->term, record->bytes.len);
    if (err != ERR_OK)
        return err;
    uint64_t where = batch_next_offset(&rewrite->batch);
    struct span copy = batch_add_copy(&rewrite->batch, rewrite->base, record->bytes);
    end_entry(rewrite, record);
    struct wal_entry entry = {
        .segment = rewrite->salt.segment, .offset = where, .head = head, .bytes = copy};
    if (is_tx && rewrite->index != NULL)
        index_add_entry(rewrite->index, &entry);
    return ERR_OK;
}

static enum err begin_entry(struct rewrite *rewrite, uint64_t term, size_t len)
{
    const struct batch *batch = &rewrite->batch;
    bool is_full = batch->records > 0 && batch->bytes.len + len > rewrite->batch_bytes;
    enum err err = is_full ? write_batch(rewrite) : ERR_OK;
    if (err == ERR_OK && term > rewrite->state.term)
        vote_add(rewrite, term, 0);
    return err;
}

static void end_entry(struct rewrite *rewrite, const struct wal_record *record)
{
    struct prepare prepare;
    if (entry_traits(record->kind).has_content)
        rewrite->has_prepares |= record->kind != ENTRY_PREPARE ||
                                 (prepare_read(record->bytes, &prepare, NULL) && !prepare.emptied);
    if (rewrite->entries++ == 0)
        rewrite->first_idx = record->entry.idx;
    rewrite->events += record->entry.count;
    wal_state_move(&rewrite->state, &record->entry, record->position, rewrite->config.bucket_count);
}

/* --- batches --- */

static enum err write_batch(struct rewrite *rewrite)
{
    struct batch *batch = &rewrite->batch;
    struct wal_state *state = &rewrite->state;
    state->batch_no++;
    rewrite->batches++;
    batch_close(batch, state, min_u64(rewrite->commit_idx, state->last_idx));
    enum err err = batch_write(batch, rewrite->base, rewrite->disk, rewrite->file);
    batch_begin(batch,
                (struct lsn){.segment = batch->at.segment, .offset = batch_next_offset(batch)},
                state);
    return err;
}

static void vote_add(struct rewrite *rewrite, uint64_t term, uint64_t voted_for)
{
    batch_add_vote(&rewrite->batch, rewrite->base, term, voted_for);
    rewrite->state.term = term;
    rewrite->state.voted_for = voted_for;
}
