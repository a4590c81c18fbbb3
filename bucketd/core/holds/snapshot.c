/* Finds the holds again at a start, without reading the whole log. When a segment is sealed, its
 * file `holds` lists where they lie. A start does this:
 *
 * 1. If the newest segment's checkpoint counts no open prepare, there is nothing to do.
 * 2. If the previous segment's file is intact and fits the log, the listed entries are read. One
 *    that has moved, because its segment was rewritten, is searched for.
 * 3. Otherwise ever longer stretches at the log's end are replayed, until as many open prepares are
 *    found as the checkpoint counts. The file is then written again.
 *
 * A lock is never dropped in silence. A prepare that can't be read stays as an *unreadable* hold,
 * and one that can't be found sets `incomplete`. Either keeps this replica from taking appends. */
#include "bucketd/core/holds/snapshot.h"

#include <inttypes.h>

#include "bucketd/core/holds/file.h"
#include "bucketd/core/index/segment_files.h"
#include "bucketd/core/log/segment.h"
#include "bucketd/core/log/snapshot.h"

/* A file whose reads fail is tried this often. */
#define READ_TRIES 3U

/* The listed prepares of one segment. */
struct run {
    struct stored_hold *list;
    size_t count;
};

static bool load(struct holds *holds, struct run run);
static enum err read_prepare(struct wal_reader *reader, uint32_t base,
                             const struct stored_hold *stored, struct prepare *ret_prepare);
static void find_moved(const struct holds *holds, struct run run);
static void on_moved(void *ctx, const struct wal_entry *entry);
static void rebuild(struct holds *holds, uint64_t newest, const struct wal_point *before);
static bool replay_segment(struct holds *holds, uint64_t segment, bool *has_all);
static void replay_entry(void *ctx, const struct wal_entry *entry);
static void replay_cut(void *ctx, uint64_t from_idx);
static void write_file(struct holds *holds, uint64_t segment, const struct wal_point *end);

void holds_snapshot_on_roll(struct holds *holds, uint64_t segment)
{
    const struct wal *wal = holds->wal;
    if (wal_open_prepares(wal) > 0)
        write_file(holds, segment,
                   &(struct wal_point){.idx = wal_last_idx(wal), .chain = wal_last_chain(wal)});
}

void holds_snapshot_load(struct holds *holds, uint64_t segment, const struct wal_point *before)
{
    const struct wal_config *config = wal_settings(holds->wal);
    if (segment == 0 || wal_checkpoint_prepares(holds->wal) == 0)
        return;
    const struct format_salt salt = wal_salt(config, segment - 1);
    struct buf listed = {0};
    struct wal_point end;
    if (holds_file_read(holds->env->disk, &salt, &listed, &end) == ERR_OK &&
        end.idx == before->idx && end.chain == before->chain) {
        struct stored_hold *list = BUF_ITEMS(struct stored_hold, &listed);
        const size_t count = BUF_COUNT(struct stored_hold, &listed);
        bool moved = false;
        for (size_t from = 0, to = 0; from < count; from = to) {
            while (to < count && list[to].segment == list[from].segment)
                to++;
            moved |= load(holds, (struct run){list + from, to - from});
        }
        if (moved)
            write_file(holds, segment - 1, before);
    } else {
        rebuild(holds, segment, before);
    }
    buf_release(&listed);
    holds_on_commit(holds, before->idx);
}

void holds_snapshot_open(struct holds *holds)
{
    const bool alone = !wal_config_replicated(wal_settings(holds->wal));
    const char *effect = "this replica takes no appends";
    /* The prepares that couldn't be found may have been settled since, by entries that can't be
     * truncated. */
    if (alone && holds->count >= wal_open_prepares(holds->wal))
        holds->incomplete = false;
    holds_open(holds);
    if (holds->incomplete)
        log_error(holds->env->log, "holds.lost",
                  "segment=%" PRIu64 " why=\"the segment is damaged, and may hide a prepare\""
                  " effect=\"%s\" remedy=\"%s\"",
                  holds->damaged_segment, effect,
                  alone ? "restore a backup" : "it is repaired from other replicas");
    for (const struct hold *hold = TAILQ_FIRST(&holds->all); hold != NULL;
         hold = TAILQ_NEXT(hold, by_age)) {
        if (!hold->unreadable)
            continue;
        char id[UUID_TEXT_LEN + 1] = {0};
        uuid_format(&hold->prepare.transaction_id, id);
        holds->damaged_segment = hold->at.segment;
        log_error(holds->env->log, "holds.lost",
                  "segment=%" PRIu64 " offset=%" PRIu64 " transaction=%s"
                  " why=\"its prepare is damaged\" effect=\"%s\" remedy=\"%s\"",
                  hold->at.segment, hold->at.offset, id, effect,
                  alone ? "restore a backup, or give up its parts here with"
                          " sierradb transactions settle ID abort"
                        : "it is repaired from other replicas");
    }
}

/* --- step 2: from the file --- */

/* Returns true if the segment had to be searched, because a rewrite has changed its offsets. */
static bool load(struct holds *holds, struct run run)
{
    const struct format_salt salt = wal_salt(wal_settings(holds->wal), run.list[0].segment);
    const uint32_t base = wal_salt_base(&salt);
    struct wal_reader reader = {0};
    bool searched = false;
    char path[48];
    wal_data_path(salt.segment, false, path);
    for (size_t i = 0; i < run.count; i++) {
        const struct stored_hold *stored = &run.list[i];
        /* The initial value stands in for a prepare that can't be read. It has no keys, but can be
         * aborted. */
        struct prepare prepare = {.transaction_id = stored->transaction_id,
                                  .commit_event = stored->commit_event,
                                  .deadline = stored->deadline,
                                  .position = POSITION_FLOOR,
                                  .emptied = true};
        enum err err = ERR_IO;
        for (unsigned tries = 0; err != ERR_OK && tries < READ_TRIES; tries++) {
            err = reader.file != NULL ? ERR_OK : wal_reader_open(&reader, holds->env->disk, path);
            if (err == ERR_OK)
                err = read_prepare(&reader, base, stored, &prepare);
            if (err != ERR_OK && !searched) {
                find_moved(holds, run);
                searched = true;
            }
        }
        holds_add(holds, stored->idx, (struct lsn){stored->segment, stored->offset}, &prepare,
                  err != ERR_OK);
    }
    if (reader.file != NULL)
        wal_reader_close(&reader);
    return searched;
}

/* *ret_prepare has views into the reader. */
static enum err read_prepare(struct wal_reader *reader, uint32_t base,
                             const struct stored_hold *stored, struct prepare *ret_prepare)
{
    const uint8_t *bytes = NULL;
    struct prepare prepare;
    enum err err = wal_reader_get(reader, stored->offset, WAL_RECORD_BEGIN, &bytes);
    if (err != ERR_OK)
        return err;
    const uint64_t len = wal_record_len(span_of(bytes, WAL_RECORD_BEGIN));
    err = len > 0 ? wal_reader_get(reader, stored->offset, len, &bytes) : ERR_CORRUPT;
    if (err != ERR_OK)
        return err;
    if (!prepare_read(span_of(bytes, len), &prepare, NULL) ||
        !uuid_equal(&prepare.transaction_id, &stored->transaction_id) ||
        load_u32(bytes) != wal_record_crc(base, stored->offset, bytes, len))
        return ERR_CORRUPT;
    *ret_prepare = prepare;
    return ERR_OK;
}

static void find_moved(const struct holds *holds, struct run run)
{
    const struct wal_config *config = wal_settings(holds->wal);
    const struct format_salt salt = wal_salt(config, run.list[0].segment);
    const struct wal_scan scan = {.ctx = &run, .on_entry = on_moved, .config = config};
    struct wal_scan_result result;
    enum err err = ERR_IO;
    for (unsigned tries = 0; err == ERR_IO && tries < READ_TRIES; tries++)
        err = wal_scan_segment(holds->env->disk, salt.segment, &salt, &scan, &result);
}

/* Several entries may have one idx. The last is the one that wasn't truncated. */
static void on_moved(void *ctx, const struct wal_entry *entry)
{
    const struct run *run = ctx;
    size_t from = 0;
    size_t to = entry->head->kind == ENTRY_PREPARE ? run->count : 0;
    while (from < to) {
        const size_t middle = from + (to - from) / 2;
        if (run->list[middle].idx == entry->head->idx)
            run->list[middle].offset = entry->offset;
        if (run->list[middle].idx < entry->head->idx)
            from = middle + 1;
        else
            to = middle;
    }
}

/* --- step 3: from the segments --- */

/* Any stretch of the log that reaches to the newest segment tells which of its own prepares are
 * open. Each try takes one that is twice as long. */
static void rebuild(struct holds *holds, uint64_t newest, const struct wal_point *before)
{
    const uint32_t wanted = wal_checkpoint_prepares(holds->wal);
    unsigned tries = 0;
    for (uint64_t length = 1;;) {
        const uint64_t from = newest - min_u64(length, newest);
        bool has_all = false;
        bool whole = true;
        log_info(holds->env->log, "holds.rebuild", "segment=%" PRIu64 " remaining=%" PRIu64, from,
                 newest - from);
        holds_release(holds);
        for (uint64_t segment = from; segment < newest; segment++) {
            if (replay_segment(holds, segment, &has_all))
                continue;
            holds_release(holds); /* The corruption may hide their settlements. */
            holds->damaged_segment = segment;
            has_all = whole = false;
        }
        if (has_all || holds->count >= wanted)
            break;
        if (whole && from > 0) {
            length *= 2;
        } else if (++tries == READ_TRIES) {
            holds->incomplete = true;
            return;
        }
    }
    write_file(holds, newest - 1, before);
}

/* Returns false if the segment lacks entries. Sets *has_all if no prepare was open before it. */
static bool replay_segment(struct holds *holds, uint64_t segment, bool *has_all)
{
    const struct snapshot_replay replay = {
        .ctx = holds, .on_entry = replay_entry, .on_cut = replay_cut};
    struct wal_scan_result result;
    if (snapshot_replay(holds->env->disk, wal_settings(holds->wal), segment, &replay, &result) !=
        ERR_OK)
        return false;
    holds_on_commit(holds, result.last_idx);
    *has_all |= result.checkpoint.open_prepares == 0;
    return true;
}

static void replay_entry(void *ctx, const struct wal_entry *entry)
{
    holds_on_commit(ctx, entry->commit_idx);
    holds_on_entry(ctx, entry);
}

static void replay_cut(void *ctx, uint64_t from_idx)
{
    holds_on_cut(ctx, from_idx);
}

/* No file is written while holds are missing, because it would be taken for the truth. */
static void write_file(struct holds *holds, uint64_t segment, const struct wal_point *end)
{
    const struct format_salt salt = wal_salt(wal_settings(holds->wal), segment);
    struct buf bytes = {0};
    if (holds->incomplete)
        return;
    holds_file_make(holds, &salt, end, &bytes);
    if (holds->is_open)
        segment_file_submit(holds->env, SEGMENT_FILE_HOLDS, segment, &bytes);
    else
        segment_file_write(holds->env, SEGMENT_FILE_HOLDS, segment, &bytes);
}
