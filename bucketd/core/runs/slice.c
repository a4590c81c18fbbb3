/* Encodes and decodes a stream's record in a sorted run.
 *
 * slice_read checks every field against the limits of format.h, and slice_unpack checks that the
 * items fill their length exactly. Other code may therefore walk an unpacked slice without bounds.
 *
 * A merge usually appends items to a slice that was compressed before. slice_compress then keeps
 * the old lz4 sequences, and compresses only the rest, so that a merge's work follows the new
 * bytes. */
#include "bucketd/core/runs/slice.h"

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

enum err slice_read(struct span *slot, struct slice *ret_slice)
{
    if (slice_is_end(*slot))
        return ERR_NOTFOUND;
    struct varint_reader at = {.at = slot->ptr + 1, .end = slot->ptr + slot->len};
    struct slice slice = {.name = span_of(varint_take_bytes(&at, slot->ptr[0]), slot->ptr[0])};
    const uint64_t flagged = varint_take(&at);
    slice.first = varint_take(&at);
    slice.begin = varint_take(&at);
    const uint64_t versions = varint_take(&at), count = varint_take(&at);
    const uint64_t items_len = varint_take(&at), stored_len = varint_take(&at);
    const size_t key_len = flagged % 2 * sizeof(struct uuid);
    const uint8_t *key = varint_take_bytes(&at, key_len);
    slice.stored = span_of(varint_take_bytes(&at, stored_len), stored_len);
    slice.next = slice.begin + versions;
    if (at.bad || slice.name.len > STREAM_ID_LEN_MAX || flagged / 2 > UINT16_MAX ||
        slice.next < max_u64(max_u64(slice.begin, slice.first), 1) ||
        count > min_u64(versions, SLICE_ITEMS_MAX) || items_len > SLICE_BYTES_MAX ||
        stored_len > items_len)
        return ERR_CORRUPT;
    memcpy(&slice.partition_key, key, key_len);
    slice.partition = (uint32_t)(flagged / 2);
    slice.count = (uint32_t)count;
    slice.items_len = (uint32_t)items_len;
    *slot = span_of(at.at, (size_t)(at.end - at.at));
    *ret_slice = slice;
    return ERR_OK;
}

enum err slice_unpack(struct slice *slice, struct buf *out)
{
    const struct span stored = slice->stored;
    const int len = (int)slice->items_len;
    uint8_t *to = buf_reserve(out, slice->items_len + 1); /* Even no items need a valid pointer. */
    if (slice_is_compressed(slice)) {
        if (LZ4_decompress_safe((const char *)stored.ptr, (char *)to, (int)stored.len, len) != len)
            return ERR_CORRUPT;
    } else if (len > 0) {
        memcpy(to, stored.ptr, stored.len);
    }
    if (!are_whole(span_of(to, slice->items_len), slice->count))
        return ERR_CORRUPT;
    out->len += slice->items_len;
    slice->stored = span_of(to, slice->items_len);
    return ERR_OK;
}

void slice_keep(struct slice *slice, uint64_t count, size_t bytes)
{
    struct span *items = &slice->stored;
    for (; slice->count > count || items->len > bytes; slice->count--) {
        const size_t len = slice_item_len(items->ptr);
        *items = span_of(items->ptr + len, items->len - len);
    }
    slice->items_len = (uint32_t)items->len;
}

/* A match refers to earlier bytes by their distance, so the known sequences stay valid. The rest is
 * compressed with their bytes as its dictionary, and its sequences follow them. */
void slice_compress(struct slice *slice, struct span known, char block[static SLICE_BYTES_MAX])
{
    ASSERT(!slice_is_compressed(slice) && slice->items_len <= SLICE_BYTES_MAX);
    if (slice->count < COMPRESSED_ITEMS_MIN || slice->items_len < COMPRESSED_BYTES_MIN)
        return;
    const char *items = (const char *)slice->stored.ptr;
    const int len = (int)slice->items_len, len_max = len - (len / (int)COMPRESSED_GAIN_PART);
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
        slice->stored = span_of(block, (size_t)kept.stored_len + (size_t)added);
}

/* A nil partition key, which stands for the one that follows from the stream's name, isn't stored.
 * The lowest bit of the first number tells that. */
void slice_write(struct buf *out, const struct slice *slice)
{
    const bool has_key = !uuid_is_nil(&slice->partition_key);
    const struct span stored = slice->stored;
    const uint64_t numbers[] = {2ULL * slice->partition + has_key,
                                slice->first,
                                slice->begin,
                                slice->next - slice->begin,
                                slice->count,
                                slice->items_len,
                                stored.len};
    *buf_extend(out, 1) = (uint8_t)slice->name.len;
    buf_append_span(out, slice->name);
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++)
        varint_append(out, numbers[i]);
    if (has_key)
        buf_append(out, &slice->partition_key, sizeof slice->partition_key);
    buf_append_span(out, stored);
}

/* An item is a struct run_address, which begins with 0, or a copy, which begins with its length. No
 * copy is shorter than an address. */
static bool are_whole(struct span items, uint32_t count)
{
    for (; count > 0; count--) {
        const size_t len = items.len >= sizeof(struct run_address) ? slice_item_len(items.ptr) : 0;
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
