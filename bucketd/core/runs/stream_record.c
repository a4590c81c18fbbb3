/* Encodes and decodes a stream's record in a sorted run.
 *
 * stream_record_read checks every field against the limits of format.h, and stream_record_unpack
 * checks that the items fill their length exactly. Other code may therefore walk an unpacked stream
 * record without bounds.
 *
 * A merge usually appends items to a stream record that was compressed before.
 * stream_record_compress then keeps the old lz4 sequences, and compresses only the rest, so that a
 * merge's work follows the new bytes. */
#include "bucketd/core/runs/stream_record.h"

#include <lz4.h>

#include "common/assert.h"
#include "common/limits.h"
#include "common/varint.h"

/* Items are stored as they are if they are few or short, or lose less than this part. The log has
 * tried each event alone. */
#define COMPRESSED_ITEMS_MIN 3U
#define COMPRESSED_BYTES_MIN 256U
#define COMPRESSED_GAIN_PART 8U
/* An lz4 token counts a match from this length on, and this value says that a length goes on. */
#define LZ4_MATCH_MIN      4
#define LZ4_LENGTH_GOES_ON 15

/* The lengths of an lz4 block without its last sequence. */
struct lz4_prefix {
    int stored_len, plain_len;
};

static bool are_whole(struct span items, uint32_t count);
static struct lz4_prefix prefix_of(struct span block);
static int take_length(const uint8_t **at, int length);

enum err stream_record_read(struct span *slot, struct stream_record *ret_record)
{
    if (stream_record_is_end(*slot))
        return ERR_NOTFOUND;
    struct varint_reader at = {.at = slot->ptr + 1, .end = slot->ptr + slot->len};
    struct stream_record record = {.name =
                                       span_of(varint_take_bytes(&at, slot->ptr[0]), slot->ptr[0])};
    const uint64_t flagged = varint_take(&at);
    record.first = varint_take(&at);
    record.begin = varint_take(&at);
    const uint64_t versions = varint_take(&at), count = varint_take(&at);
    const uint64_t items_len = varint_take(&at), stored_len = varint_take(&at);
    const size_t key_len = flagged % 2 * sizeof(struct uuid);
    const uint8_t *key = varint_take_bytes(&at, key_len);
    record.stored = span_of(varint_take_bytes(&at, stored_len), stored_len);
    record.next = record.begin + versions;
    if (at.bad || record.name.len > STREAM_ID_LEN_MAX || flagged / 2 > UINT16_MAX ||
        record.next < max_u64(max_u64(record.begin, record.first), 1) ||
        count > min_u64(versions, STREAM_RECORD_ITEMS_MAX) || items_len > STREAM_RECORD_BYTES_MAX ||
        stored_len > items_len)
        return ERR_CORRUPT;
    memcpy(&record.partition_key, key, key_len);
    record.partition = (uint32_t)(flagged / 2);
    record.count = (uint32_t)count;
    record.items_len = (uint32_t)items_len;
    *slot = span_of(at.at, (size_t)(at.end - at.at));
    *ret_record = record;
    return ERR_OK;
}

enum err stream_record_unpack(struct stream_record *record, struct buf *out)
{
    const struct span stored = record->stored;
    const int len = (int)record->items_len;
    uint8_t *to = buf_reserve(out, record->items_len + 1); /* Even no items need a valid pointer. */
    if (stream_record_is_compressed(record)) {
        if (LZ4_decompress_safe((const char *)stored.ptr, (char *)to, (int)stored.len, len) != len)
            return ERR_CORRUPT;
    } else if (len > 0) {
        memcpy(to, stored.ptr, stored.len);
    }
    if (!are_whole(span_of(to, record->items_len), record->count))
        return ERR_CORRUPT;
    out->len += record->items_len;
    record->stored = span_of(to, record->items_len);
    return ERR_OK;
}

void stream_record_keep(struct stream_record *record, uint64_t count, size_t bytes)
{
    struct span *items = &record->stored;
    for (; record->count > count || items->len > bytes; record->count--) {
        const size_t len = stream_record_item_len(items->ptr);
        *items = span_of(items->ptr + len, items->len - len);
    }
    record->items_len = (uint32_t)items->len;
}

/* A match refers to earlier bytes by their distance, so the known sequences stay valid. The rest is
 * compressed with their bytes as its dictionary, and its sequences follow them. */
void stream_record_compress(struct stream_record *record, struct span known,
                            char block[static STREAM_RECORD_BYTES_MAX])
{
    ASSERT(!stream_record_is_compressed(record) && record->items_len <= STREAM_RECORD_BYTES_MAX);
    if (record->count < COMPRESSED_ITEMS_MIN || record->items_len < COMPRESSED_BYTES_MIN)
        return;
    const char *items = (const char *)record->stored.ptr;
    const int len = (int)record->items_len, len_max = len - (len / (int)COMPRESSED_GAIN_PART);
    const struct lz4_prefix kept = known.len > 0 ? prefix_of(known) : (struct lz4_prefix){0};
    int added = 0;
    if (kept.stored_len == 0) {
        added = LZ4_compress_default(items, block, len, len_max);
    } else if (kept.stored_len < len_max) {
        LZ4_stream_t stream;
        ASSERT(kept.plain_len < len);
        memcpy(block, known.ptr, (size_t)kept.stored_len);
        (void)LZ4_loadDict(LZ4_initStream(&stream, sizeof stream), items, kept.plain_len);
        added = LZ4_compress_fast_continue(&stream, items + kept.plain_len, block + kept.stored_len,
                                           len - kept.plain_len, len_max - kept.stored_len, 1);
    }
    if (added > 0)
        record->stored = span_of(block, (size_t)kept.stored_len + (size_t)added);
}

/* A nil partition key, which stands for the one that follows from the stream's name, isn't stored.
 * The lowest bit of the first number tells that. */
void stream_record_write(struct buf *out, const struct stream_record *record)
{
    const bool has_key = !uuid_is_nil(&record->partition_key);
    const struct span stored = record->stored;
    const uint64_t numbers[] = {2ULL * record->partition + has_key,
                                record->first,
                                record->begin,
                                record->next - record->begin,
                                record->count,
                                record->items_len,
                                stored.len};
    *buf_extend(out, 1) = (uint8_t)record->name.len;
    buf_append_span(out, record->name);
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++)
        varint_append(out, numbers[i]);
    if (has_key)
        buf_append(out, &record->partition_key, sizeof record->partition_key);
    buf_append_span(out, stored);
}

/* No copy is shorter than an address. */
static bool are_whole(struct span items, uint32_t count)
{
    for (; count > 0; count--) {
        const size_t len =
            items.len >= sizeof(struct run_address) ? stream_record_item_len(items.ptr) : 0;
        if (len < sizeof(struct run_address) || len > items.len)
            return false;
        items = span_of(items.ptr + len, items.len - len);
    }
    return items.len == 0;
}

/* The block has been unpacked, so it is valid. Each of its sequences has a token with two lengths,
 * literals, and a match's distance. The last one ends behind its literals, so no other can follow
 * it. The format is in lz4's lz4_Block_format.md. */
static struct lz4_prefix prefix_of(struct span block)
{
    const uint8_t *at = block.ptr;
    struct lz4_prefix prefix = {0};
    for (;;) {
        const uint8_t token = *at++;
        const int literals = take_length(&at, token >> 4);
        at += literals;
        if (at >= block.ptr + block.len)
            return prefix;
        at += sizeof(uint16_t);
        prefix.plain_len += literals + LZ4_MATCH_MIN + take_length(&at, token & LZ4_LENGTH_GOES_ON);
        prefix.stored_len = (int)(at - block.ptr);
    }
}

/* Adds the further bytes of a length to the four bits that its token has. */
static int take_length(const uint8_t **at, int length)
{
    for (bool goes_on = length == LZ4_LENGTH_GOES_ON; goes_on; (*at)++) {
        length += **at;
        goes_on = **at == UINT8_MAX;
    }
    return length;
}
