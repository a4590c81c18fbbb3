/* Writes and reads batches. */
#include "bucketd/core/log/batch.h"

#include "common/varint.h"

static uint8_t *record_begin(struct batch *batch, uint8_t kind, size_t bound);
static void record_end(struct batch *batch, uint32_t base, const uint8_t *end);

/* --- writing --- */

void batch_begin(struct batch *batch, struct lsn at, const struct wal_state *state)
{
    buf_clear(&batch->bytes, 2 * WAL_BATCH_BYTES);
    buf_append_zeros(&batch->bytes, BATCH_MARK_BYTES);
    batch->at = at;
    batch->is = *state;
    batch->is.next_seq = NULL;
    batch->records = batch->entries = 0;
}

void batch_add(struct batch *batch, uint32_t base, uint64_t len)
{
    uint8_t *record = batch->bytes.ptr + batch->bytes.len;
    uint64_t where = batch_next_offset(batch), record_len;
    for (uint64_t at = 0; at < len; at += record_len) {
        record_len = wal_record_len(span_of(record + at, len - at));
        ASSERT(record_len > 0);
        store_u32(record + at, wal_record_crc(base, where + at, record + at, record_len));
    }
    batch->bytes.len += len;
    batch->records++;
    batch->entries++;
}

struct span batch_add_copy(struct batch *batch, uint32_t base, struct span records)
{
    uint8_t *copy = buf_reserve(&batch->bytes, records.len);
    memcpy(copy, records.ptr, records.len);
    batch_add(batch, base, records.len);
    return span_of(copy, records.len);
}

void batch_add_short(struct batch *batch, uint32_t base, const struct wal_state *state,
                     enum entry_kind kind, struct span body, struct wal_record *ret_record)
{
    struct wal_point point = wal_state_point(state);
    uint8_t *entry = buf_reserve(&batch->bytes, RECORD_HEAD_BOUND + VARINT_BYTES_MAX + body.len);
    uint8_t *to = varint_put(entry + RECORD_CRC_BYTES, 1 + varint_len(state->term) + body.len);
    *to++ = (uint8_t)kind;
    to = varint_put(to, state->term);
    if (body.len > 0)
        memcpy(to, body.ptr, body.len);
    struct span bytes = span_of(entry, (size_t)(to - entry) + body.len);
    const char *what = wal_record_read(bytes, &point, ret_record);
    ASSERT(what == NULL);
    batch_add(batch, base, bytes.len);
}

void batch_add_vote(struct batch *batch, uint32_t base, uint64_t term, uint64_t voted_for)
{
    uint8_t *at = record_begin(batch, RECORD_VOTE, BATCH_VOTE_BOUND);
    at = varint_put(at, term);
    record_end(batch, base, varint_put(at, voted_for));
}

void batch_add_cut(struct batch *batch, uint32_t base, uint64_t by_term,
                   const struct wal_point *before)
{
    uint8_t *at = record_begin(batch, RECORD_CUT, BATCH_CUT_BOUND);
    at = varint_put(at, before->idx + 1);
    at = varint_put(at, by_term);
    at = varint_put(at, before->idx);
    at = varint_put(at, before->term);
    store_u64(at, before->chain);
    record_end(batch, base, at + sizeof before->chain);
}

/* These are short: their length takes one byte. */
static uint8_t *record_begin(struct batch *batch, uint8_t kind, size_t bound)
{
    uint8_t *record = buf_reserve(&batch->bytes, bound);
    record[RECORD_CRC_BYTES + 1] = kind;
    return record + RECORD_CRC_BYTES + 2;
}

static void record_end(struct batch *batch, uint32_t base, const uint8_t *end)
{
    uint8_t *record = batch->bytes.ptr + batch->bytes.len;
    uint64_t len = (uint64_t)(end - record);
    record[RECORD_CRC_BYTES] = (uint8_t)(len - RECORD_CRC_BYTES - 1);
    batch_add(batch, base, len);
    batch->entries--;
}

void batch_close(struct batch *batch, const struct wal_state *state, uint64_t commit_idx)
{
    const struct wal_state *is = &batch->is;
    struct stored_mark mark = {
        .magic = BATCH_MAGIC,
        .bytes = (uint32_t)batch->bytes.len,
        .entries = batch->entries & MARK_ENTRIES_MAX,
        .others = batch->records > batch->entries,
        .older = state->last_term < is->term,
        .prev_chain = is->last_chain,
        .number = state->batch_no & MARK_NUMBER_MAX,
        .prev_idx = is->last_idx & MARK_NUMBER_MAX,
        .prev_term = is->last_term & MARK_NUMBER_MAX,
        .term = is->term & MARK_NUMBER_MAX,
        .voted_for = (uint16_t)is->voted_for,
        .commit_hint = commit_idx & MARK_NUMBER_MAX,
    };
    memcpy(batch->bytes.ptr, &mark, sizeof mark);
}

static void set_mark_crc(struct batch *batch, uint32_t base)
{
    const size_t covered = offsetof(struct stored_mark, bytes);
    uint8_t *mark = batch->bytes.ptr;
    store_u32(mark + offsetof(struct stored_mark, crc),
              wal_crc(base, batch->at.offset, mark + covered, BATCH_MARK_BYTES - covered));
}

enum err batch_write(struct batch *batch, uint32_t base, struct disk *disk, struct file *file)
{
    set_mark_crc(batch, base);
    return disk->ops->pwrite(disk, file, batch->at.offset, batch->bytes.ptr, batch->bytes.len);
}

enum err batch_write_sync(struct batch *batch, uint32_t base, struct disk *disk, struct file *file,
                          uint64_t zeros_end)
{
    set_mark_crc(batch, base);
    return disk->ops->pwrite_sync(disk, file, batch->at.offset, batch->bytes.ptr, batch->bytes.len,
                                  zeros_end);
}

/* --- reading --- */

void batch_move(uint32_t base, uint64_t offset, struct buf *bytes)
{
    store_u32(bytes->ptr + offsetof(struct stored_mark, bytes), (uint32_t)bytes->len);
    set_mark_crc(&(struct batch){.bytes = *bytes, .at.offset = offset}, base);
}

bool batch_read_mark(uint32_t base, uint64_t offset, const uint8_t *bytes,
                     struct batch_mark *ret_mark)
{
    const size_t covered = offsetof(struct stored_mark, bytes);
    struct stored_mark mark;
    memcpy(&mark, bytes, sizeof mark);
    if (mark.magic != BATCH_MAGIC || mark.bytes < sizeof mark ||
        mark.crc != wal_crc(base, offset, bytes + covered, sizeof mark - covered))
        return false;
    *ret_mark = (struct batch_mark){
        .offset = offset,
        .bytes = mark.bytes,
        .number = mark.number,
        .before = {.idx = mark.prev_idx, .term = mark.prev_term, .chain = mark.prev_chain},
        .term = mark.term,
        .voted_for = mark.voted_for,
        .commit_hint = mark.commit_hint,
        .entries = mark.entries,
        .others = mark.others,
        .older = mark.older,
    };
    return ret_mark->number <= WAL_NUMBER_MAX && ret_mark->before.idx <= WAL_NUMBER_MAX &&
           ret_mark->term <= WAL_NUMBER_MAX && ret_mark->before.term <= ret_mark->term;
}

size_t batch_find_magic(struct span bytes, size_t at)
{
    static const uint32_t magic = BATCH_MAGIC;
    const uint8_t *found = memmem(bytes.ptr + at, bytes.len - at, &magic, sizeof magic);
    return found == NULL ? bytes.len : (size_t)(found - bytes.ptr);
}

const char *batch_check(uint32_t base, const struct batch_mark *mark, const uint8_t *bytes)
{
    uint64_t len;
    for (uint64_t at = BATCH_MARK_BYTES; at < mark->bytes; at += len) {
        const uint8_t *record = bytes + at;
        len = wal_record_len(span_of(record, mark->bytes - at));
        if (len == 0 || len > mark->bytes - at)
            return "record length";
        if (load_u32(record) != wal_record_crc(base, mark->offset + at, record, len))
            return "record";
    }
    return NULL;
}
