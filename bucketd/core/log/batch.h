/* Batches, in which records are written to the disk (format.h has their layout). Only batch.c reads
 * and writes their marks.
 *
 * To write one: batch_begin, batch_add for each record, batch_close (the mark before the records),
 * batch_write (its CRC, and the bytes to the disk: the log's writer does it in a job). */
#pragma once

#include "bucketd/core/log/decode.h"

#define BATCH_MARK_BYTES sizeof(struct stored_mark)
/* A batch is written when it has grown to this, unless one entry alone is larger. */
#define WAL_BATCH_BYTES (4ull << 20)

struct batch {
    struct buf bytes;    /* room for the mark, then the records */
    struct lsn at;       /* where it will stand */
    struct wal_state is; /* the log's before it; without next_seq */
    uint32_t records, entries;
};

/* `state`: the log's, which the records will move. Keeps the memory of the batch that was there
 * before. */
void batch_begin(struct batch *batch, struct lsn at, const struct wal_state *state);
/* Where the next record will stand in the file. */
static inline uint64_t batch_next_offset(const struct batch *batch)
{
    return batch->at.offset + batch->bytes.len;
}
/* Takes the entry of `len` bytes that the caller has put behind the others, in memory that
 * buf_reserve gave, and sets the CRCs of its records. */
void batch_add(struct batch *batch, uint32_t base, uint64_t len);
/* Adds a copy of an entry's records. Returns it. */
struct span batch_add_copy(struct batch *batch, uint32_t base, struct span records);
/* Adds an entry that isn't a transaction, in the state's term and behind its last entry. The
 * caller moves the state. */
void batch_add_short(struct batch *batch, uint32_t base, const struct wal_state *state,
                     enum entry_kind kind, struct span body, struct wal_record *ret_record);
void batch_add_vote(struct batch *batch, uint32_t base, uint64_t term, uint64_t voted_for);
/* `before`: the entry before from_idx. */
void batch_add_cut(struct batch *batch, uint32_t base, uint64_t by_term,
                   const struct wal_point *before);
#define BATCH_VOTE_BOUND (RECORD_HEAD_BOUND + 2 * VARINT_BYTES_MAX)
#define BATCH_CUT_BOUND  (RECORD_HEAD_BOUND + 4 * VARINT_BYTES_MAX + sizeof(uint64_t))
/* `state`: the log's at the end of this batch, whose number it has. commit_idx: what is known to be
 * committed now. */
void batch_close(struct batch *batch, const struct wal_state *state, uint64_t commit_idx);
/* Not synced. */
enum err batch_write(struct batch *batch, uint32_t base, struct disk *disk,
                     struct file *file);
/* Durable afterwards. zeros_end: see disk_ops. */
enum err batch_write_sync(struct batch *batch, uint32_t base, struct disk *disk, struct file *file,
                          uint64_t zeros_end);

/* A batch as it was written, with its mark, has got other records and stands at this offset now:
 * sets the mark's length and CRC. */
void batch_move(uint32_t base, uint64_t offset, struct buf *bytes);

/* Whether a batch begins at this offset, where these bytes stand (as many as a mark has). What
 * follows them isn't looked at: ret_mark->bytes may go beyond the file. */
bool batch_read_mark(uint32_t base, uint64_t offset, const uint8_t *bytes,
                     struct batch_mark *ret_mark);
/* The first place from `at` on where the bytes have a mark's magic; their length: none. */
size_t batch_find_magic(struct span bytes, size_t at);
/* Checks the CRCs of a batch with this mark. `bytes`: all mark->bytes of it. Returns what is
 * damaged, NULL: nothing. */
const char *batch_check(uint32_t base, const struct batch_mark *mark, const uint8_t *bytes);
