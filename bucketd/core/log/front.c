/* The fixed front of a segment file (header, checkpoint) and its footer; reading a file through a
 * window. */
#include "bucketd/core/log/segment.h"
#include "common/limits.h"
#include "common/partition_map.h"

#include <stdio.h>
#include <stdlib.h>

static enum err header_read(struct wal_reader *reader, const struct format_salt *salt,
                            const struct segment_header *expected, struct wal_front *ret,
                            struct buf *what);
static enum err header_compare(const struct segment_header *header, const struct format_salt *salt,
                               const struct segment_header *expected, struct buf *what);
static enum err checkpoint_read(struct wal_reader *reader, uint32_t base, struct wal_front *ret,
                                uint64_t **ret_next_seq, struct buf *what);
static bool checkpoint_plausible(const struct checkpoint *checkpoint);

/* --- names and sizes --- */

void wal_data_path(uint64_t segment, bool is_new, char text[static 48])
{
    stpcpy(text + strlen(wal_segment_dir(segment, text)), is_new ? "/data.new" : "/data.evts");
}

struct format_salt wal_salt(const struct wal_config *config, uint64_t segment)
{
    return (struct format_salt){
        .cluster_id = config->cluster_id, .bucket = config->bucket, .segment = segment};
}

static size_t checkpoint_len(uint32_t slots)
{
    return sizeof(struct checkpoint) + slots * sizeof(struct partition_state);
}

uint64_t wal_data_start(uint32_t slots)
{
    return FORMAT_BLOCK + 2 * align_up(checkpoint_len(slots), FORMAT_BLOCK);
}

/* The configured size, but never so little that the front leaves no room: half of it is for data in
 * any case. */
static void listing_each(void *ctx, const char *name)
{
    struct buf *numbers = ctx;
    uint64_t number = 0;
    size_t len = strlen(name);
    for (size_t i = 0; i < len; i++) {
        if (name[i] < '0' || name[i] > '9')
            return;
        number = number * 10 + (uint64_t)(name[i] - '0');
    }
    if (len == 10)
        buf_append(numbers, &number, sizeof number);
}

enum err wal_segments_list(struct disk *disk, struct buf *numbers)
{
    return disk->ops->list(disk, "segments", listing_each, numbers);
}

uint64_t wal_space_step(uint64_t segment_bytes)
{
    return align_up(min_u64(max_u64(segment_bytes / 16, WAL_STEP_MIN), WAL_STEP_MAX), FORMAT_BLOCK);
}

uint64_t wal_limit(const struct wal_config *config, uint64_t data_start)
{
    uint64_t data_min = max_u64(config->segment_bytes / 2, WAL_DATA_BYTES_MIN);
    return align_up(max_u64(config->segment_bytes, data_start + data_min), FORMAT_BLOCK);
}

/* --- reading --- */

enum err wal_front_read(struct wal_reader *reader, const struct format_salt *salt,
                        const struct segment_header *expected, struct wal_front *ret,
                        uint64_t **ret_next_seq, struct buf *what)
{
    *ret = (struct wal_front){0};
    enum err err = header_read(reader, salt, expected, ret, what);
    if (err != ERR_OK)
        return err;
    err = checkpoint_read(reader, wal_salt_base(salt), ret, ret_next_seq, what);
    if (err != ERR_OK)
        return err;
    return wal_footer_read(reader, wal_salt_base(salt), ret);
}

/* The salt is part of the CRC, so a header of another cluster would look damaged: its own claim is
 * what it is checked with, then the claim is compared. */
static enum err header_read(struct wal_reader *reader, const struct format_salt *salt,
                            const struct segment_header *expected, struct wal_front *ret,
                            struct buf *what)
{
    const uint8_t *bytes = NULL;
    enum err err = wal_reader_get(reader, 0, FORMAT_BLOCK, &bytes);
    if (err != ERR_OK && err != ERR_TRUNCATED)
        return err;
    if (err == ERR_OK) {
        struct segment_header *header = &ret->header;
        memcpy(header, bytes, sizeof *header);
        struct format_salt own = {
            .cluster_id = header->cluster_id, .bucket = header->bucket, .segment = header->segment};
        uint32_t crc = wal_crc_struct(wal_salt_base(&own), 0, bytes, FORMAT_BLOCK,
                                      offsetof(struct segment_header, crc));
        if (header->magic == SEGMENT_MAGIC && header->crc == crc)
            return header_compare(header, salt, expected, what);
    }
    if (expected == NULL) {
        buf_printf(what, "segment header");
        return ERR_CORRUPT;
    }
    ret->header_bad = true;
    ret->header = *expected;
    return ERR_OK;
}

static enum err header_compare(const struct segment_header *header, const struct format_salt *salt,
                               const struct segment_header *expected, struct buf *what)
{
    if (!uuid_equal(&header->cluster_id, &salt->cluster_id)) {
        char found[UUID_TEXT_LEN], wanted[UUID_TEXT_LEN];
        uuid_format(&header->cluster_id, found);
        uuid_format(&salt->cluster_id, wanted);
        buf_printf(what, "cluster id: expected %.36s, found %.36s", wanted, found);
        return ERR_CORRUPT;
    }
    const struct {
        const char *name;
        uint64_t expected, found;
        bool always;
    } facts[] = {
        {"format version", FORMAT_VERSION, header->version, true},
        {"bucket", salt->bucket, header->bucket, true},
        {"segment number", salt->segment, header->segment, true},
        {"node", expected ? expected->node : 0, header->node, false},
        {"bucket count", expected ? expected->bucket_count : 0, header->bucket_count, false},
        {"partition count", expected ? expected->partition_count : 0, header->partition_count,
         false},
    };
    for (size_t i = 0; i < sizeof facts / sizeof facts[0]; i++) {
        if (facts[i].expected != facts[i].found && (facts[i].always || expected != NULL)) {
            buf_printf(what, "%s: expected %llu, found %llu", facts[i].name,
                       (unsigned long long)facts[i].expected, (unsigned long long)facts[i].found);
            return ERR_CORRUPT;
        }
    }
    bool plausible = header->bucket_count > 0 && header->partition_count <= PARTITION_COUNT_MAX &&
                     header->bucket < header->bucket_count;
    uint32_t slots =
        plausible ? slot_count(header->bucket, header->bucket_count, header->partition_count) : 0;
    if (!plausible || header->data_start != wal_data_start(slots)) {
        buf_printf(what, "segment header contradicts itself");
        return ERR_CORRUPT;
    }
    return ERR_OK;
}

/* bytes: one copy, of checkpoint_len(slots). False: it is corrupt. */
static bool checkpoint_decode(const uint8_t *bytes, uint32_t base, uint32_t slots,
                              struct checkpoint *checkpoint)
{
    memcpy(checkpoint, bytes, sizeof *checkpoint);
    return checkpoint->magic == CHECKPOINT_MAGIC && checkpoint->partitions == slots &&
           checkpoint->crc == wal_crc_struct(base, FORMAT_BLOCK, bytes, checkpoint_len(slots),
                                             offsetof(struct checkpoint, crc)) &&
           checkpoint_plausible(checkpoint);
}

static enum err checkpoint_read(struct wal_reader *reader, uint32_t base, struct wal_front *ret,
                                uint64_t **ret_next_seq, struct buf *what)
{
    const struct segment_header *header = &ret->header;
    uint32_t slots = slot_count(header->bucket, header->bucket_count, header->partition_count);
    size_t len = checkpoint_len(slots);
    for (unsigned copy = 0; copy < 2; copy++) {
        const uint8_t *bytes = NULL;
        enum err err =
            wal_reader_get(reader, FORMAT_BLOCK + copy * align_up(len, FORMAT_BLOCK), len, &bytes);
        if (err != ERR_OK && err != ERR_TRUNCATED)
            return err;
        struct checkpoint checkpoint;
        if (err != ERR_OK || !checkpoint_decode(bytes, base, slots, &checkpoint)) {
            ret->checkpoint_bad[copy] = true;
            continue;
        }
        if (copy == 1 && !ret->checkpoint_bad[0])
            continue;
        ret->checkpoint = checkpoint;
        uint64_t *next_seq = calloc(slots + 1, sizeof *next_seq);
        ASSERT(next_seq != NULL);
        for (uint32_t i = 0; i < slots; i++) {
            struct partition_state state;
            memcpy(&state, bytes + sizeof checkpoint + i * sizeof state, sizeof state);
            next_seq[i] = state.next_seq;
        }
        *ret_next_seq = next_seq;
    }
    if (wal_front_unknown(ret))
        buf_printf(what, "both copies of the checkpoint");
    return wal_front_unknown(ret) ? ERR_CORRUPT : ERR_OK;
}

/* No arithmetic on what follows from it can overflow, and it doesn't contradict itself. */
static bool checkpoint_plausible(const struct checkpoint *checkpoint)
{
    bool stamps_fit = checkpoint->high == 0 ? checkpoint->commit_hint <= checkpoint->last_idx
                                            : POSITION_OLD_END <= checkpoint->reached &&
                                                  checkpoint->reached <= checkpoint->high &&
                                                  checkpoint->high <= POSITION_MAX;
    return checkpoint->term <= WAL_NUMBER_MAX && checkpoint->last_idx <= WAL_NUMBER_MAX &&
           checkpoint->batch_no <= WAL_NUMBER_MAX && checkpoint->events <= WAL_NUMBER_MAX &&
           checkpoint->last_term <= checkpoint->term &&
           checkpoint->config_idx <= checkpoint->last_idx && stamps_fit &&
           checkpoint->voters <= REPLICAS_MAX &&
           (checkpoint->voters == 0) == (checkpoint->config_idx == 0) &&
           (checkpoint->last_idx == 0) == (checkpoint->batch_no == 0);
}

enum err wal_footer_read(struct wal_reader *reader, uint32_t base, struct wal_front *front)
{
    if (reader->size < front->header.data_start + sizeof front->footer)
        return ERR_OK;
    return wal_footer_read_at(reader, base, reader->size - sizeof front->footer, front);
}

enum err wal_footer_read_at(struct wal_reader *reader, uint32_t base, uint64_t where,
                            struct wal_front *front)
{
    const uint8_t *bytes = NULL;
    if (reader->size < where + sizeof front->footer)
        return ERR_OK;
    enum err err = wal_reader_get(reader, where, sizeof front->footer, &bytes);
    if (err != ERR_OK)
        return err;
    struct segment_footer footer;
    memcpy(&footer, bytes, sizeof footer);
    uint32_t crc =
        wal_crc_struct(base, where, &footer, sizeof footer, offsetof(struct segment_footer, crc));
    front->sealed = footer.magic == FOOTER_MAGIC && footer.crc == crc && footer.data_end == where;
    if (front->sealed)
        front->footer = footer;
    return ERR_OK;
}

enum err wal_header_peek(struct disk *disk, const struct format_salt *salt,
                         struct segment_header *ret_header)
{
    char path[48];
    struct wal_reader reader;
    struct wal_front front;
    struct buf what = {0};
    wal_data_path(salt->segment, false, path);
    enum err err = wal_reader_open(&reader, disk, path);
    if (err != ERR_OK)
        return err;
    reader.size = min_u64(reader.size, FORMAT_BLOCK); /* nothing is read ahead */
    err = header_read(&reader, salt, NULL, &front, &what);
    if (err == ERR_OK)
        *ret_header = front.header;
    buf_release(&what);
    wal_reader_close(&reader);
    return err;
}

/* The offset counts from the checkpoint's first copy. */
static enum err peek_checkpoint(struct disk *disk, uint64_t segment, uint64_t offset, void *to,
                                size_t len)
{
    char path[48];
    struct file *file;
    size_t got = 0;
    wal_data_path(segment, false, path);
    enum err err = disk->ops->open(disk, path, OPEN_READ, &file);
    if (err != ERR_OK)
        return err;
    err = disk->ops->pread(disk, file, FORMAT_BLOCK + offset, to, len, &got);
    disk->ops->close(disk, file);
    return err == ERR_OK && got < len ? ERR_CORRUPT : err;
}

/* A search for a position calls this for ten segments, so it reads no more than one copy. */
enum err wal_read_start(struct disk *disk, const struct wal_config *config, uint64_t segment,
                        struct wal_start *ret_start)
{
    const struct format_salt salt = wal_salt(config, segment);
    const uint32_t slots =
        slot_count(config->bucket, config->bucket_count, config->partition_count);
    const size_t len = checkpoint_len(slots);
    struct checkpoint checkpoint = {0};
    uint8_t *bytes = malloc(len);
    ASSERT(bytes != NULL);
    enum err err = ERR_CORRUPT;
    for (unsigned copy = 0; copy < 2 && err == ERR_CORRUPT; copy++) {
        err = peek_checkpoint(disk, segment, copy * align_up(len, FORMAT_BLOCK), bytes, len);
        if (err == ERR_OK && !checkpoint_decode(bytes, wal_salt_base(&salt), slots, &checkpoint))
            err = ERR_CORRUPT;
    }
    free(bytes);
    if (err == ERR_OK)
        *ret_start =
            (struct wal_start){checkpoint.last_idx, wal_checkpoint_stamps(&checkpoint).reached};
    return err;
}

enum err wal_peek_next_seq(struct disk *disk, uint64_t segment, uint32_t partition,
                           uint32_t bucket_count, uint64_t *ret_next_seq)
{
    struct partition_state state = {0};
    uint64_t offset =
        sizeof(struct checkpoint) + slot_of(partition, bucket_count) * (uint64_t)sizeof state;
    enum err err = peek_checkpoint(disk, segment, offset, &state, sizeof state);
    if (err == ERR_OK && state.partition != partition)
        return ERR_CORRUPT;
    *ret_next_seq = state.next_seq;
    return err;
}

enum err wal_peek_chain(struct disk *disk, uint64_t segment, uint64_t *ret_chain)
{
    return peek_checkpoint(disk, segment, offsetof(struct checkpoint, last_chain), ret_chain,
                           sizeof *ret_chain);
}

/* --- writing --- */

struct segment_header wal_header_make(const struct wal_config *config, uint64_t segment,
                                      uint64_t disk_id)
{
    uint32_t slots = slot_count(config->bucket, config->bucket_count, config->partition_count);
    return (struct segment_header){
        .magic = SEGMENT_MAGIC,
        .version = FORMAT_VERSION,
        .cluster_id = config->cluster_id,
        .node = config->node,
        .bucket = config->bucket,
        .bucket_count = config->bucket_count,
        .partition_count = config->partition_count,
        .segment = segment,
        .data_start = wal_data_start(slots),
        .checkpoint_len = checkpoint_len(slots),
        .segment_bytes = config->segment_bytes,
        .disk_id = disk_id,
    };
}

struct checkpoint wal_checkpoint_of(const struct wal_config *config, uint64_t disk_id,
                                    const struct wal_state *state,
                                    const struct wal_config_at *in_force)
{
    const struct wal_voters *voters = &in_force->voters;
    struct checkpoint checkpoint = {
        .magic = CHECKPOINT_MAGIC,
        .partitions = slot_count(config->bucket, config->bucket_count, config->partition_count),
        .term = state->term,
        .voted_for = (uint32_t)state->voted_for,
        .step = state->stamps.step,
        .last_idx = state->last_idx,
        .last_term = state->last_term,
        .last_chain = state->last_chain,
        .commit_hint = state->last_idx,
        .batch_no = state->batch_no,
        .events = state->events,
        .config_idx = in_force->idx,
        .disk_id = disk_id,
        .voters = voters->count,
    };
    if (state->stamps.high != 0) {
        checkpoint.open_prepares = state->stamps.open_prepares;
        checkpoint.reached = state->stamps.reached;
        checkpoint.high = state->stamps.high;
    }
    for (uint32_t i = 0; i < voters->count; i++)
        checkpoint.voter[i] = (struct config_voter){.node = voters->list[i].node,
                                                    .generation = voters->list[i].generation,
                                                    .disk_id = voters->list[i].disk_id};
    return checkpoint;
}

void wal_checkpoint_pack(const struct wal_config *config, const struct checkpoint *checkpoint,
                         const uint64_t *next_seq, struct buf *out)
{
    buf_clear(out, SIZE_MAX);
    buf_append(out, checkpoint, sizeof *checkpoint);
    for (uint32_t slot = 0; slot < checkpoint->partitions; slot++) {
        struct partition_state partition = {
            .partition = partition_at(config->bucket, slot, config->bucket_count),
            .next_seq = next_seq[slot],
        };
        buf_append(out, &partition, sizeof partition);
    }
}

void wal_checkpoint_render(const struct wal_config *config, uint64_t disk_id,
                           const struct wal_state *state, const struct wal_config_at *in_force,
                           struct buf *out)
{
    struct checkpoint checkpoint = wal_checkpoint_of(config, disk_id, state, in_force);
    wal_checkpoint_pack(config, &checkpoint, state->next_seq, out);
}

enum err wal_front_write(struct disk *disk, struct file *file, uint32_t base,
                         struct segment_header *header, struct buf *checkpoint)
{
    enum err err = wal_header_write(disk, file, base, header);
    for (unsigned copy = 0; copy < 2 && err == ERR_OK; copy++)
        err = wal_checkpoint_write(disk, file, base, copy, checkpoint);
    return err;
}

enum err wal_header_write(struct disk *disk, struct file *file, uint32_t base,
                          struct segment_header *header)
{
    uint8_t block[FORMAT_BLOCK] = {0};
    header->crc = 0;
    memcpy(block, header, sizeof *header);
    header->crc = wal_crc(base, 0, block, sizeof block);
    memcpy(block, header, sizeof *header);
    return disk->ops->pwrite(disk, file, 0, block, sizeof block);
}

enum err wal_checkpoint_write(struct disk *disk, struct file *file, uint32_t base, unsigned copy,
                              struct buf *checkpoint)
{
    size_t crc_at = offsetof(struct checkpoint, crc);
    store_u32(checkpoint->ptr + crc_at,
              wal_crc_struct(base, FORMAT_BLOCK, checkpoint->ptr, checkpoint->len, crc_at));
    uint64_t where = FORMAT_BLOCK + copy * align_up(checkpoint->len, FORMAT_BLOCK);
    return disk->ops->pwrite(disk, file, where, checkpoint->ptr, checkpoint->len);
}

enum err wal_footer_write(struct disk *disk, struct file *file, uint32_t base,
                          struct segment_footer *footer)
{
    uint64_t where = footer->data_end;
    footer->crc =
        wal_crc_struct(base, where, footer, sizeof *footer, offsetof(struct segment_footer, crc));
    enum err err = disk->ops->pwrite(disk, file, where, footer, sizeof *footer);
    if (err == ERR_OK)
        err = disk->ops->sync(disk, file);
    if (err == ERR_OK)
        err = disk->ops->truncate(disk, file, where + sizeof *footer);
    return err == ERR_OK ? disk->ops->sync(disk, file) : err;
}

enum err wal_publish(struct disk *disk, uint64_t segment)
{
    char from[48], to[48], dir[32];
    wal_data_path(segment, true, from);
    wal_data_path(segment, false, to);
    enum err err = disk->ops->rename(disk, from, to);
    if (err == ERR_NOTFOUND) { /* an earlier try may have met a full disk after its rename */
        struct wal_reader renamed;
        err = wal_reader_open(&renamed, disk, to);
        wal_reader_close(&renamed);
    }
    if (err == ERR_OK)
        err = disk->ops->sync_dir(disk, wal_segment_dir(segment, dir));
    return err == ERR_OK ? disk->ops->sync_dir(disk, "segments") : err;
}

/* --- reading through a window --- */

enum err wal_reader_open(struct wal_reader *reader, struct disk *disk, const char *path)
{
    *reader = (struct wal_reader){.disk = disk, .ahead = WAL_READ_BYTES};
    enum err err = disk->ops->open(disk, path, OPEN_READ, &reader->file);
    if (err != ERR_OK)
        return err;
    err = disk->ops->size(disk, reader->file, &reader->size);
    if (err != ERR_OK)
        wal_reader_close(reader);
    return err;
}

void wal_reader_close(struct wal_reader *reader)
{
    if (reader->file != NULL)
        reader->disk->ops->close(reader->disk, reader->file);
    buf_release(&reader->window);
    *reader = (struct wal_reader){0};
}

enum err wal_reader_get(struct wal_reader *reader, uint64_t offset, size_t len,
                        const uint8_t **ret_bytes)
{
    if (offset > reader->size || len > reader->size - offset)
        return ERR_TRUNCATED;
    if (offset < reader->start || offset + len > reader->start + reader->window.len) {
        size_t want = (size_t)min_u64(max_u64(len, reader->ahead), reader->size - offset);
        size_t got = 0;
        buf_clear(&reader->window, WAL_BATCH_BYTES * 2);
        reader->start = offset;
        buf_reserve(&reader->window, want);
        enum err err = reader->disk->ops->pread(reader->disk, reader->file, offset,
                                                reader->window.ptr, want, &got);
        if (err != ERR_OK)
            return err;
        reader->window.len = got;
        if (got < len)
            return ERR_TRUNCATED; /* shrank meanwhile */
    }
    *ret_bytes = reader->window.ptr + (offset - reader->start);
    return ERR_OK;
}

static void on_entry(void *ctx, const char *name)
{
    buf_append(ctx, name, strlen(name) + 1);
}

enum err wal_dir_remove(struct disk *disk, const char *path, bool of_log)
{
    struct buf names = {0};
    enum err err = disk->ops->list(disk, path, on_entry, &names);
    for (size_t at = 0; at < names.len && err == ERR_OK;) {
        const char *name = (const char *)names.ptr + at;
        char entry[96];
        snprintf(entry, sizeof entry, "%s/%s", path, name);
        bool is_dir = of_log && strcmp(name, "newest") != 0 &&
                      strncmp(name, ERASED_FILE, strlen(ERASED_FILE)) != 0;
        err = is_dir ? wal_dir_remove(disk, entry, false) : disk->ops->unlink(disk, entry);
        at += strlen(name) + 1;
    }
    buf_release(&names);
    return err == ERR_OK ? disk->ops->unlink(disk, path) : err;
}

enum err wal_file_write(struct disk *disk, const char *dir, const char *name, struct span bytes)
{
    char path[256], path_new[256];
    int len = snprintf(path, sizeof path, "%s/%s", dir, name);
    int len_new = snprintf(path_new, sizeof path_new, "%s/%s.new", dir, name);
    ASSERT(len > 0 && len_new > len && (size_t)len_new < sizeof path_new);

    enum err err = disk->ops->unlink(disk, path_new); /* left by a crash */
    if (err != ERR_OK && err != ERR_NOTFOUND)
        return err;
    struct file *file;
    err = disk->ops->open(disk, path_new, OPEN_CREATE, &file);
    if (err != ERR_OK)
        return err;
    err = disk->ops->pwrite(disk, file, 0, bytes.ptr, bytes.len);
    if (err == ERR_OK)
        err = disk->ops->sync(disk, file);
    disk->ops->close(disk, file);
    if (err == ERR_OK)
        err = disk->ops->rename(disk, path_new, path);
    if (err != ERR_OK) {
        /* Only room is lost if this fails too. */
        enum err cleanup = disk->ops->unlink(disk, path_new);
        (void)cleanup;
    }
    return err;
}
