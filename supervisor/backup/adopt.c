/* Adopts a restored log: makes the segments of a backup those of a new node that is alone
 * (adopt.h).
 *
 * 1. The log gets a new random disk id. Replicas know each other by disk id, so the restored log
 *    can't pass for a replica of the old cluster.
 * 2. Each segment's front, which is its header and its checkpoint, is rewritten in place with that
 *    id and the new node's number, and synced. No entry changes, so the hash chain stays valid.
 * 3. A new segment begins after the last one. Its checkpoint has the next term, no vote, and this
 *    disk as the only voter. Its entries are a bound, which keeps new positions above all old ones,
 *    and the change of the lineage, if there are any.
 * 4. The file that names the newest segment is written, so that a start can tell if segments are
 *    missing.
 *
 * Corrupt or missing segments are passed over only if the caller has announced them. If the last
 * segment is corrupt, its end is unknown and step 3 is left out: the log is then read-only. If
 * that segment was cut short, which its bytes may not show, segments/newest records the loss.
 *
 * The steps aren't atomic. The restore runs them on its own copy, which becomes the data directory
 * only when it is complete. */
#include "supervisor/backup/adopt.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <time.h>

#include "bucketd/core/log/entries.h"
#include "bucketd/core/repair/rewrite.h"
#include "bucketd/disk_posix.h"
#include "bucketd/readonly/disk_read.h"
#include "common/assert.h"
#include "common/partition_map.h"

static enum err adopt_segment(struct disk *disk, const struct wal_config *config, uint64_t segment,
                              uint64_t disk_id);
static bool is_cut_short(struct disk *disk, const struct wal_config *config, uint64_t segment);
static enum err begin_segment(struct disk *disk, const struct adoption *adoption, uint64_t disk_id,
                              struct buf *sequences);
static enum err write_segment(struct disk *disk, const struct adoption *adoption,
                              const struct rewrite_start *start);

bool adopt_read_end(const char *dir, const struct wal_config *config, uint64_t segments,
                    struct log_end *ret_end)
{
    struct disk *disk = disk_read_open(dir);
    const struct wal_scan scan = {0};
    struct wal_reader reader;
    struct wal_front front;
    struct wal_pass pass;
    enum err err = ERR_NOTFOUND;
    while (err != ERR_OK && segments > 0)
        err = wal_pass_open(&pass, &reader, disk, config, --segments, &scan, &front);
    struct log_end end = {0};
    if (err == ERR_OK) {
        pass.deep = false;
        pass.complete = front.sealed;
        end = log_end_of(&pass.state);
        if (wal_pass_run(&pass) == ERR_OK)
            end = log_end_of(&pass.state);
        end.voters = wal_undo_in_force(&pass.undo)->voters;
        wal_pass_close(&pass);
    }
    if (!disk_read_finish(disk))
        return false;
    *ret_end = end;
    return true;
}

bool adopt_read_birth(const char *dir, const struct wal_config *config, uint64_t *ret_birth)
{
    struct disk *disk = disk_read_open(dir);
    struct entries entries;
    struct entry_head head = {0};
    struct span bytes;
    enum err err = entries_open(&entries, disk, config, 0);
    if (err == ERR_OK) {
        while (err == ERR_OK && entries.idx < LOG_BEGUN_IDX)
            err = entries_next(&entries, LOG_BEGUN_IDX, &head, &bytes);
        entries_close(&entries);
    }
    if (!disk_read_finish(disk))
        return false;
    *ret_birth = err == ERR_OK ? head.chain : 0;
    return true;
}

bool adopt_log(const struct adoption *adoption, const struct log *log, struct buf *sequences,
               bool *ret_read_only)
{
    const struct wal_config *config = adoption->config;
    struct disk *disk = disk_posix_open(adoption->dir, log);
    uint64_t disk_id = 0, segment = 0;
    if (disk == NULL)
        return false;
    while (disk_id == 0)
        ASSERT(getrandom(&disk_id, sizeof disk_id, 0) == sizeof disk_id);
    enum err err = ERR_OK;
    while (err == ERR_OK && segment < adoption->segments) {
        err = adopt_segment(disk, config, segment, disk_id);
        if (adoption->corrupt && (err == ERR_CORRUPT || err == ERR_NOTFOUND))
            err = ERR_OK;
        segment += err == ERR_OK;
    }
    const bool is_cut =
        err == ERR_OK && adoption->corrupt && is_cut_short(disk, config, segment - 1);
    if (err == ERR_OK)
        err = is_cut ? ERR_CORRUPT : begin_segment(disk, adoption, disk_id, sequences);
    *ret_read_only = adoption->corrupt && err == ERR_CORRUPT;
    if (*ret_read_only) {
        struct format_salt salt = wal_salt(config, 0);
        const struct end_record end = {
            .segment = segment - 1, .disk_id = disk_id, .synced = is_cut ? UINT64_MAX : 0};
        err = wal_newest_write_with_end(disk, &salt, &end);
    }
    disk_posix_close(disk);
    if (err != ERR_OK)
        fprintf(stderr, "sierradb: %s: segment %" PRIu64 ": %s\n", adoption->dir, segment,
                err_text(err));
    return err == ERR_OK;
}

/* Step 2 for one segment. Returns ERR_CORRUPT if the segment isn't sealed or its checkpoint is
 * lost. The readable part of its front is rewritten even then. */
static enum err adopt_segment(struct disk *disk, const struct wal_config *config, uint64_t segment,
                              uint64_t disk_id)
{
    struct format_salt salt = wal_salt(config, segment);
    struct wal_reader reader;
    struct wal_front front;
    struct buf what = {0}, checkpoint = {0};
    struct file *file = NULL;
    uint64_t *next_seq = NULL;
    char path[48];
    wal_data_path(segment, false, path);
    enum err err = wal_reader_open(&reader, disk, path);
    if (err != ERR_OK)
        return err;
    err = wal_front_read(&reader, &salt, NULL, &front, &next_seq, &what);
    /* A new header replaces the damaged one. */
    if (err == ERR_CORRUPT && !wal_front_unknown(&front)) {
        struct segment_header header = wal_header_make(config, segment, disk_id);
        header.begun_ms = (uint64_t)time(NULL) * 1000; /* A time that is too late is harmless. */
        err = wal_front_read(&reader, &salt, &header, &front, &next_seq, &what);
    }
    wal_reader_close(&reader);
    const bool begins = err == ERR_OK;
    if (begins || (err == ERR_CORRUPT && wal_front_unknown(&front)))
        err = disk->ops->open(disk, path, OPEN_WRITE, &file);
    front.header.node = config->node;
    front.header.trimmed = 0; /* The restore may have undone trims. */
    front.header.disk_id = front.checkpoint.disk_id = disk_id;
    if (err == ERR_OK && begins) {
        wal_checkpoint_pack(config, &front.checkpoint, next_seq, &checkpoint);
        err = wal_front_write(disk, file, wal_salt_base(&salt), &front.header, &checkpoint);
    } else if (err == ERR_OK) {
        err = wal_header_write(disk, file, wal_salt_base(&salt), &front.header);
    }
    if (err == ERR_OK)
        err = disk->ops->sync(disk, file);
    if (file != NULL)
        disk->ops->close(disk, file);
    free(next_seq);
    buf_release(&what);
    buf_release(&checkpoint);
    return err == ERR_OK && !(begins && front.sealed) ? ERR_CORRUPT : err;
}

/* A backup seals its last segment unless entries are missing in it. If no corruption explains why
 * it didn't, they were missing at the end. */
static bool is_cut_short(struct disk *disk, const struct wal_config *config, uint64_t segment)
{
    const struct wal_scan scan = {0};
    struct wal_reader reader;
    struct wal_front front;
    struct wal_pass pass;
    if (wal_pass_open(&pass, &reader, disk, config, segment, &scan, &front) != ERR_OK)
        return false;
    const bool is_cut = !front.sealed && wal_pass_run(&pass) == ERR_OK && pass.hole_first == 0;
    wal_pass_close(&pass);
    return is_cut;
}

/* Steps 3 and 4. The old cluster's votes and members end here. Also prints each partition's last
 * sequence into `sequences`. */
static enum err begin_segment(struct disk *disk, const struct adoption *adoption, uint64_t disk_id,
                              struct buf *sequences)
{
    const struct wal_config *config = adoption->config;
    struct rewrite_start start = {
        .segment = adoption->segments, .disk_id = disk_id, .begun_ms = (uint64_t)time(NULL) * 1000};
    struct wal_state *state = &start.state;
    enum err err = wal_start_read(disk, config, start.segment, state, &start.config);
    if (err != ERR_OK)
        return err;
    state->term++;
    state->voted_for = 0;
    start.config.voters = (struct wal_voters){
        .count = 1,
        .list = {{.node = config->node,
                  .generation = (uint32_t)state->last_idx + 1,
                  .disk_id = disk_id}},
    };
    err = write_segment(disk, adoption, &start);
    uint32_t slots = slot_count(config->bucket, config->bucket_count, config->partition_count);
    for (uint32_t slot = 0; slot < slots; slot++) {
        if (state->next_seq[slot] > 0)
            buf_printf(sequences, " %" PRIu32 ":%" PRIu64,
                       partition_at(config->bucket, slot, config->bucket_count),
                       state->next_seq[slot] - 1);
    }
    free(state->next_seq);
    return err;
}

static enum err write_segment(struct disk *disk, const struct adoption *adoption,
                              const struct rewrite_start *start)
{
    struct rewrite rewrite = {0};
    const struct format_salt salt = wal_salt(adoption->config, start->segment);
    enum err err = rewrite_begin(&rewrite, disk, adoption->config, start, UINT64_MAX, NULL);
    /* A split ends with its generation, and so does its fence. */
    const uint32_t first_step = 0;
    if (err == ERR_OK && start->state.stamps.step != first_step)
        err = rewrite_add_short(&rewrite, ENTRY_STEP, start->state.term,
                                span_of(&first_step, sizeof first_step));
    if (err == ERR_OK && adoption->high != 0)
        err = rewrite_add_short(&rewrite, ENTRY_BOUND, start->state.term,
                                span_of(&adoption->high, sizeof adoption->high));
    if (err == ERR_OK && adoption->changes.len > 0)
        err = rewrite_add_short(&rewrite, ENTRY_GROUP, start->state.term, adoption->changes);
    if (err == ERR_OK)
        err = rewrite_end(&rewrite, start->state.term, 0);
    if (err == ERR_OK)
        err = rewrite_publish(&rewrite);
    rewrite_release(&rewrite);
    if (err == ERR_OK)
        err = disk->ops->unlink(disk, REWRITE_DIR);
    return err == ERR_OK ? wal_newest_write(disk, &salt, start->segment, start->disk_id) : err;
}
