/* Encodes and decodes what a deletion does to one stream. Decoding rejects a record unless
 * erased_below <= first <= next, on which deletion_next_taken relies. */
#include "bucketd/core/log/deletion.h"

#include "common/varint.h"

void deletion_write(struct buf *out, const struct deletion *deletion)
{
    *buf_extend(out, 1) = (uint8_t)deletion->stream.len;
    buf_append_span(out, deletion->stream);
    buf_append(out, &deletion->partition_key, sizeof deletion->partition_key);
    varint_append(out, deletion->next);
    varint_append(out, deletion->first_before);
    varint_append(out, deletion->first - deletion->first_before);
    varint_append(out, deletion->erased_below);
    varint_append(out, deletion->count);
    varint_append(out, deletion_version_count(deletion->versions));
    buf_append_span(out, deletion->versions);
}

bool deletion_next(struct span *list, struct deletion *ret_deletion)
{
    if (list->len == 0)
        return false;
    struct varint_reader at = {.at = list->ptr + 1, .end = list->ptr + list->len};
    struct deletion read = {.stream = span_of(varint_take_bytes(&at, list->ptr[0]), list->ptr[0])};
    const uint8_t *key = varint_take_bytes(&at, sizeof read.partition_key);
    read.next = varint_take(&at);
    read.first_before = varint_take(&at);
    read.first = read.first_before + varint_take(&at);
    read.erased_below = varint_take(&at);
    read.count = varint_take(&at);
    const uint64_t len = min_u64(varint_take(&at), list->len) * sizeof(uint64_t);
    read.versions = span_of(varint_take_bytes(&at, len), len);
    if (at.bad || key == NULL || read.stream.len == 0 || read.next == 0 ||
        read.first < read.first_before || read.first > read.next || read.erased_below > read.first)
        return false;
    memcpy(&read.partition_key, key, sizeof read.partition_key);
    *list = span_of(at.at, (size_t)(at.end - at.at));
    *ret_deletion = read;
    return true;
}

uint64_t deletion_next_taken(const struct deletion *deletion, uint64_t version)
{
    if (version < deletion->first)
        return version;
    const size_t count = deletion_version_count(deletion->versions);
    size_t low = 0;
    for (size_t high = count; low < high;) {
        const size_t middle = low + (high - low) / 2;
        if (deletion_version(deletion->versions, middle) < version)
            low = middle + 1;
        else
            high = middle;
    }
    return low < count ? deletion_version(deletion->versions, low) : UINT64_MAX;
}

bool deletion_takes(const struct deletion *deletion, uint64_t version)
{
    return version != UINT64_MAX && deletion_next_taken(deletion, version) == version;
}
