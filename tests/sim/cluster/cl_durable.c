/* Reading a log from the durable bytes of a simulated disk. */
#include "tests/sim/cluster/cl_durable.h"

#include <stdlib.h>

#include "bucketd/core/log/internal.h"
#include "tests/sim/disk_internal.h"

static const struct inode *find_segment(const struct sim_disk *disk, uint64_t number,
                                        uint64_t *ret_newest);
static const struct inode *data_file(const struct sim_disk *disk, const struct dir_entry *segment);
static const struct dir_entry *find_name(const struct dir_list *list, const char *name);
static bool begin_segment(struct durable_log *log, const struct inode *file, uint64_t number,
                          const struct bucket_config *config);
static bool read_batch(struct durable_log *log, const struct inode *file, uint32_t base);
static void apply_record(struct durable_log *log, const struct wal_record *record);
static void push(struct durable_log *log, const struct wal_record *record);

void durable_log_release(struct durable_log *log)
{
    free(log->points);
    *log = (struct durable_log){0};
}

void durable_log_forget(struct durable_log *log)
{
    log->valid = false;
}

bool durable_log_read(struct durable_log *log, struct sim_disk *disk,
                      const struct bucket_config *config)
{
    uint64_t newest = 0;
    const struct inode *file = NULL;
    if (log->valid) {
        /* Segments are begun one at a time, but several may have come since. */
        const struct inode *next = find_segment(disk, log->segment + 1, NULL);
        if (next == NULL)
            file = find_segment(disk, log->segment, NULL);
    }
    if (file == NULL) {
        file = find_segment(disk, UINT64_MAX, &newest);
        if (file == NULL || !begin_segment(log, file, newest, config))
            return log->valid = false;
    }
    uint32_t base = durable_log_salt_base(config, log->segment);
    while (read_batch(log, file, base))
        continue;
    return true;
}

bool durable_log_begin_of(struct sim_disk *disk, const struct bucket_config *config,
                          uint64_t segment, uint64_t *ret_idx)
{
    struct durable_log log = {0};
    const struct inode *file = find_segment(disk, segment, NULL);
    bool there = file != NULL && begin_segment(&log, file, segment, config);
    if (there)
        *ret_idx = log.base_idx;
    durable_log_release(&log);
    return there;
}

const struct durable_point *durable_log_find(const struct durable_log *log, uint64_t idx,
                                             uint64_t chain)
{
    if (idx < log->base_idx || !durable_log_holds(log, idx, chain))
        return NULL;
    return &log->points[idx - log->base_idx];
}

struct durable_point durable_log_last(const struct durable_log *log)
{
    return log->points[log->last_idx - log->base_idx];
}

bool durable_log_holds(const struct durable_log *log, uint64_t idx, uint64_t chain)
{
    if (!log->valid || idx > log->last_idx)
        return false;
    return idx < log->base_idx || log->points[idx - log->base_idx].chain == chain;
}

uint32_t durable_log_salt_base(const struct bucket_config *config, uint64_t segment)
{
    struct format_salt salt = {
        .cluster_id = config->cluster_id, .bucket = config->bucket, .segment = segment};
    return wal_salt_base(&salt);
}

/* The data file with this number whose name is durable too; UINT64_MAX: the newest. */
static const struct inode *find_segment(const struct sim_disk *disk, uint64_t number,
                                        uint64_t *ret_newest)
{
    const struct dir_entry *entry = find_name(&disk->inodes[0].kept, "segments");
    if (entry == NULL)
        return NULL;
    const struct dir_list *list = &disk->inodes[entry->inode].kept;
    if (number != UINT64_MAX) {
        char name[DISK_NAME_MAX];
        snprintf(name, sizeof name, "%010lu", number);
        return data_file(disk, find_name(list, name));
    }
    for (unsigned i = list->count; i-- > 0;) {
        const struct inode *file = data_file(disk, &list->entries[i]);
        if (file != NULL) {
            *ret_newest = strtoull(list->entries[i].name, NULL, 10);
            return file;
        }
    }
    return NULL;
}

static const struct inode *data_file(const struct sim_disk *disk, const struct dir_entry *segment)
{
    if (segment == NULL || !disk->inodes[segment->inode].is_dir)
        return NULL;
    const struct dir_entry *data = find_name(&disk->inodes[segment->inode].kept, "data.evts");
    return data == NULL ? NULL : &disk->inodes[data->inode];
}

/* Directories are sorted, and this one grows long. */
static const struct dir_entry *find_name(const struct dir_list *list, const char *name)
{
    unsigned low = 0, high = list->count;
    while (low < high) {
        unsigned middle = (low + high) / 2;
        int order = strcmp(list->entries[middle].name, name);
        if (order == 0)
            return &list->entries[middle];
        if (order < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return NULL;
}

static bool begin_segment(struct durable_log *log, const struct inode *file, uint64_t number,
                          const struct bucket_config *config)
{
    struct segment_header header;
    struct checkpoint checkpoint;
    uint32_t base = durable_log_salt_base(config, number);
    const uint8_t *bytes = file->durable;
    if (file->durable_size < 2 * FORMAT_BLOCK)
        return false;
    memcpy(&header, bytes, sizeof header);
    if (header.magic != SEGMENT_MAGIC ||
        header.crc !=
            wal_crc_struct(base, 0, bytes, FORMAT_BLOCK, offsetof(struct segment_header, crc)))
        return false;
    for (uint64_t at = FORMAT_BLOCK;; at = (header.data_start + FORMAT_BLOCK) / 2) {
        memcpy(&checkpoint, bytes + at, sizeof checkpoint);
        if (checkpoint.magic == CHECKPOINT_MAGIC &&
            checkpoint.crc == wal_crc_struct(base, FORMAT_BLOCK, bytes + at, header.checkpoint_len,
                                             offsetof(struct checkpoint, crc)))
            break;
        if (at != FORMAT_BLOCK)
            return false; /* both copies */
    }
    log->valid = true;
    log->segment = number;
    log->batch_no = checkpoint.batch_no;
    log->offset = header.data_start;
    log->term = checkpoint.term;
    log->voted_for = checkpoint.voted_for;
    log->base_idx = log->last_idx = checkpoint.last_idx;
    if (log->cap == 0) {
        log->cap = 64;
        log->points = malloc(log->cap * sizeof *log->points);
        ASSERT(log->points != NULL);
    }
    log->points[0] =
        (struct durable_point){checkpoint.last_term, checkpoint.last_chain, checkpoint.high};
    return true;
}

/* The next batch, where it is whole. */
static bool read_batch(struct durable_log *log, const struct inode *file, uint32_t base)
{
    struct batch_mark mark;
    uint64_t size = file->durable_size, at = log->offset;
    if (at + BATCH_MARK_BYTES > size)
        return false;
    const uint8_t *bytes = file->durable + at;
    if (!batch_read_mark(base, at, bytes, &mark) || mark.number != log->batch_no + 1 ||
        mark.bytes > size - at || batch_check(base, &mark, bytes) != NULL)
        return false;
    struct wal_point point = mark.before;
    struct wal_record record;
    for (uint64_t i = BATCH_MARK_BYTES; i < mark.bytes; i += record.bytes.len) {
        const char *what = wal_record_read(span_of(bytes + i, mark.bytes - i), &point, &record);
        ASSERT(what == NULL);
        apply_record(log, &record);
    }
    log->batch_no = mark.number;
    log->offset += mark.bytes;
    return true;
}

static void apply_record(struct durable_log *log, const struct wal_record *record)
{
    if (record->kind == RECORD_VOTE) {
        log->term = record->term;
        log->voted_for = record->voted_for;
    } else if (record->kind == RECORD_CUT) {
        if (record->from_idx > log->base_idx && record->from_idx <= log->last_idx)
            log->last_idx = record->from_idx - 1;
    } else {
        push(log, record);
    }
}

static void push(struct durable_log *log, const struct wal_record *record)
{
    const struct entry_head *head = &record->entry;
    if (head->idx != log->last_idx + 1)
        return; /* behind damage */
    uint64_t at = ++log->last_idx - log->base_idx;
    if (at == log->cap) {
        log->cap *= 2;
        log->points = realloc(log->points, log->cap * sizeof *log->points);
        ASSERT(log->points != NULL);
    }
    log->points[at] = (struct durable_point){head->term, head->chain,
                                             max_u64(log->points[at - 1].high, record->position)};
}
