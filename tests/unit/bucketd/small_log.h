/* A log of three small segments, for tests that need to know each entry. After entry 1, each
 * segment has a vote with its no-op, and then three transactions with a batch each:
 *
 *   segment   0        1        2
 *   entries   1 to 5   6 to 9   10 to 13
 *   term      1        2        3
 *
 * A batch's mark (its header) says that all entries before it are committed. */
#pragma once

#include "tests/unit/bucketd/wal_support.h"
#include "tests/unit/run.h"

#define SMALL_LAST_IDX   13U
#define SMALL_DATA_START (3U * FORMAT_BLOCK)

static inline struct wal_recovery small_log_reopen(struct run *run)
{
    struct wal_recovery recovery;
    run_kill(run);
    ck_assert_int_eq(run_open(run, &recovery), ERR_OK);
    return recovery;
}

static inline void small_log_commit(struct run *run)
{
    run_flush(run);
    wal_commit(run->wal, wal_last_idx(run->wal));
}

static inline struct run *small_log_new(uint32_t replicas)
{
    struct run *run = run_new(6 * FORMAT_BLOCK, 20, NULL);
    run->config.replica_count = replicas;
    for (uint32_t node = 0; node < replicas; node++)
        run->config.replicas[node] = node;
    small_log_reopen(run);
    for (uint64_t segment = 0; segment < 3; segment++) {
        ck_assert_uint_eq(wal_leave(run->wal), segment);
        for (int batch = 0; batch < 4; batch++) {
            ck_assert(batch == 0 ? run_term(run) : run_append(run));
            small_log_commit(run);
        }
    }
    return run;
}

static inline const char *small_log_path(uint64_t segment)
{
    static char path[48];
    wal_data_path(segment, false, path);
    return path;
}

static inline struct buf *small_log_file(struct run *run, uint64_t segment)
{
    return mem_disk_bytes(run->mem, small_log_path(segment));
}

/* Returns the file offset at which the batch of this transaction begins. */
static inline uint64_t small_log_batch(const struct run *run, uint64_t idx)
{
    return run->positions[idx][0] - BATCH_MARK_BYTES;
}

static inline void small_log_flip(struct run *run, uint64_t segment, uint64_t offset)
{
    struct buf *file = small_log_file(run, segment);
    file->ptr[offset] ^= 1;
    mem_disk_resize(run->mem, small_log_path(segment), file->len); /* makes it durable */
}

static inline void small_log_flip_checkpoints(struct run *run, uint64_t segment)
{
    small_log_flip(run, segment, FORMAT_BLOCK);
    small_log_flip(run, segment, 2 * FORMAT_BLOCK);
}

static inline void small_log_remove(struct run *run, uint64_t segment)
{
    struct disk *disk = &run->mem->disk;
    ck_assert_int_eq(disk->ops->unlink(disk, small_log_path(segment)), ERR_OK);
}
