/* The state with which a segment begins: its checkpoint's, or, where both copies of that are
 * damaged, the one at the end of the segment before. */
#include "bucketd/core/log/segment.h"
#include "common/partition_map.h"

#include <stdlib.h>

static enum err end_read(struct disk *disk, const struct wal_config *config, uint64_t segment,
                         struct wal_state *ret_state, struct wal_config_at *ret_config);
static enum err take_first_batch(struct wal_reader *reader, uint32_t base, bool replicated,
                                 struct wal_front *front);

enum err wal_front_find(struct wal_reader *reader, const struct wal_config *config,
                        uint64_t segment, struct wal_front *ret, uint64_t **ret_next_seq,
                        struct buf *what)
{
    struct format_salt salt = wal_salt(config, segment);
    struct segment_header expected = wal_header_make(config, segment, 0);
    enum err err = wal_front_read(reader, &salt, &expected, ret, ret_next_seq, what);
    if (err != ERR_CORRUPT || !wal_front_unknown(ret))
        return err;
    struct wal_state state;
    struct wal_config_at in_force;
    err = wal_start_read(reader->disk, config, segment, &state, &in_force);
    if (err != ERR_OK)
        return err;
    ret->checkpoint = wal_checkpoint_of(config, ret->header.disk_id, &state, &in_force);
    *ret_next_seq = state.next_seq;
    err = take_first_batch(reader, wal_salt_base(&salt), wal_config_replicated(config), ret);
    return err == ERR_OK ? wal_footer_read(reader, wal_salt_base(&salt), ret) : err;
}

/* The segment before may have been written anew: then its batches have other numbers, and it
 * doesn't tell of votes. This segment's first batch does. ERR_CORRUPT: there is none, and a vote
 * may be forgotten. */
static enum err take_first_batch(struct wal_reader *reader, uint32_t base, bool replicated,
                                 struct wal_front *front)
{
    uint64_t start = front->header.data_start;
    const uint8_t *bytes = NULL;
    struct batch_mark mark;
    enum err err = wal_reader_get(reader, start, BATCH_MARK_BYTES, &bytes);
    if (err != ERR_OK && err != ERR_TRUNCATED)
        return err;
    if (err != ERR_OK || !batch_read_mark(base, start, bytes, &mark))
        return replicated ? ERR_CORRUPT : ERR_OK;
    front->checkpoint.batch_no = mark.number - 1;
    front->checkpoint.term = mark.term;
    front->checkpoint.voted_for = (uint32_t)mark.voted_for;
    return ERR_OK;
}

enum err wal_start_read(struct disk *disk, const struct wal_config *config, uint64_t segment,
                        struct wal_state *ret_state, struct wal_config_at *ret_config)
{
    if (segment > 0)
        return end_read(disk, config, segment - 1, ret_state, ret_config);
    uint32_t slots = slot_count(config->bucket, config->bucket_count, config->partition_count);
    *ret_state = (struct wal_state){.next_seq = calloc(slots + 1, sizeof(uint64_t))};
    ASSERT(ret_state->next_seq != NULL);
    *ret_config = (struct wal_config_at){0};
    return ERR_OK;
}

/* State and configuration at the end of a whole segment that another one follows. */
static enum err end_read(struct disk *disk, const struct wal_config *config, uint64_t segment,
                         struct wal_state *ret_state, struct wal_config_at *ret_config)
{
    struct wal_scan scan = {0};
    struct wal_reader reader;
    struct wal_front front;
    struct wal_pass pass;
    enum err err = wal_pass_open(&pass, &reader, disk, config, segment, &scan, &front);
    if (err != ERR_OK)
        return err == ERR_NOTFOUND ? ERR_CORRUPT : err;
    pass.complete = true;
    err = wal_pass_run(&pass);
    if (err == ERR_OK && pass.rots > 0)
        err = ERR_CORRUPT;
    if (err == ERR_OK) {
        *ret_state = pass.state;
        *ret_config = *wal_undo_in_force(&pass.undo);
        pass.state.next_seq = NULL;
    }
    wal_pass_close(&pass);
    return err;
}

enum err wal_pass_open(struct wal_pass *pass, struct wal_reader *reader, struct disk *disk,
                       const struct wal_config *config, uint64_t segment,
                       const struct wal_scan *scan, struct wal_front *ret_front)
{
    struct buf what = {0};
    char path[48];
    *pass = (struct wal_pass){
        .reader = reader,
        .salt = wal_salt(config, segment),
        .bucket_count = config->bucket_count,
        .partition_count = config->partition_count,
        .config = config,
        .scan = scan,
        .deep = true,
    };
    wal_data_path(segment, false, path);
    enum err err = wal_reader_open(reader, disk, path);
    if (err != ERR_OK)
        return err;
    err = wal_front_find(reader, config, segment, ret_front, &pass->state.next_seq, &what);
    buf_release(&what);
    if (err == ERR_OK)
        wal_pass_begin(pass, ret_front);
    else
        wal_pass_close(pass);
    return err;
}

void wal_pass_close(struct wal_pass *pass)
{
    wal_reader_close(pass->reader);
    wal_pass_release(pass);
}
