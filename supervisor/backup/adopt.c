/* Changes the segments of a backup for the node that it is restored to. */
#include "supervisor/backup/adopt.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <time.h>

#include "bucketd/core/log/segment.h"
#include "bucketd/disk_posix.h"
#include "common/assert.h"

static enum err adopt_segment(struct disk *disk, const struct wal_config *config, uint64_t segment,
                              uint64_t disk_id);
static enum err begin_segment(struct disk *disk, const struct wal_config *config, uint64_t segment,
                              uint64_t disk_id, struct buf *sequences);
static enum err write_segment(struct disk *disk, const struct wal_config *config, uint64_t segment,
                              uint64_t disk_id, struct buf *checkpoint);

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
    if (err == ERR_OK)
        err = begin_segment(disk, config, segment, disk_id, sequences);
    *ret_read_only = adoption->corrupt && err == ERR_CORRUPT;
    if (*ret_read_only) {
        struct format_salt salt = wal_salt(config, 0);
        err = wal_newest_write(disk, &salt, segment - 1, disk_id);
    }
    disk_posix_close(disk);
    if (err != ERR_OK)
        fprintf(stderr, "sierradb: %s: segment %" PRIu64 ": %s\n", adoption->dir, segment,
                err_text(err));
    return err == ERR_OK;
}

/* Its front says whose it is. ERR_CORRUPT: it isn't sealed, or its checkpoint is lost; what there
 * is of its front was changed all the same. */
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
    if (err == ERR_CORRUPT && !wal_front_unknown(&front)) { /* its header is made anew */
        struct segment_header header = wal_header_make(config, segment, disk_id);
        header.begun_ms = (uint64_t)time(NULL) * 1000; /* too late is harmless */
        err = wal_front_read(&reader, &salt, &header, &front, &next_seq, &what);
    }
    wal_reader_close(&reader);
    const bool begins = err == ERR_OK;
    if (begins || (err == ERR_CORRUPT && wal_front_unknown(&front)))
        err = disk->ops->open(disk, path, OPEN_WRITE, &file);
    front.header.node = config->node;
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

/* Behind the last one. What the old cluster had voted and who belonged to it ends here. */
static enum err begin_segment(struct disk *disk, const struct wal_config *config, uint64_t segment,
                              uint64_t disk_id, struct buf *sequences)
{
    struct wal_state state;
    struct wal_config_at in_force;
    struct buf checkpoint = {0};
    enum err err = wal_start_read(disk, config, segment, &state, &in_force);
    if (err != ERR_OK)
        return err;
    state.term++;
    state.voted_for = 0;
    in_force.voters = (struct wal_voters){
        .count = 1,
        .list = {{.node = config->node,
                  .generation = (uint32_t)state.last_idx + 1,
                  .disk_id = disk_id}},
    };
    wal_checkpoint_render(config, disk_id, &state, &in_force, &checkpoint);
    err = write_segment(disk, config, segment, disk_id, &checkpoint);
    uint32_t slots = wal_slot_count(config->bucket, config->bucket_count, config->partition_count);
    for (uint32_t slot = 0; slot < slots; slot++) {
        if (state.next_seq[slot] > 0)
            buf_printf(sequences, " %" PRIu32 ":%" PRIu64,
                       slot * config->bucket_count + config->bucket, state.next_seq[slot] - 1);
    }
    free(state.next_seq);
    buf_release(&checkpoint);
    return err;
}

static enum err write_segment(struct disk *disk, const struct wal_config *config, uint64_t segment,
                              uint64_t disk_id, struct buf *checkpoint)
{
    struct format_salt salt = wal_salt(config, segment);
    struct segment_header header = wal_header_make(config, segment, disk_id);
    header.begun_ms = (uint64_t)time(NULL) * 1000;
    struct file *file = NULL;
    char path[48], dir[32];
    wal_data_path(segment, true, path);
    enum err err = disk->ops->mkdir(disk, wal_segment_dir(segment, dir));
    if (err == ERR_OK)
        err = disk->ops->open(disk, path, OPEN_CREATE, &file);
    if (err != ERR_OK)
        return err;
    err = wal_front_write(disk, file, wal_salt_base(&salt), &header, checkpoint);
    if (err == ERR_OK)
        err = disk->ops->sync(disk, file);
    disk->ops->close(disk, file);
    if (err == ERR_OK)
        err = wal_publish(disk, segment);
    return err == ERR_OK ? wal_newest_write(disk, &salt, segment, disk_id) : err;
}
