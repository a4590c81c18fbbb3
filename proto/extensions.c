/* Writes, checks and reads lists of extensions. The kinds below EXTENSION_RETENTION are content. */
#include "proto/extensions.h"

#include "common/limits.h"
#include "common/varint.h"

#define RETENTION_FIXED_BYTES ((2 * sizeof(uint64_t)) + 1 + sizeof(struct uuid))

static void begin(struct buf *list, enum extension_kind kind, size_t len);
static bool take(struct span *list, unsigned *ret_kind, struct span *ret_bytes);
static bool is_valid(unsigned kind, struct span bytes);

void extensions_add(struct buf *list, enum extension_kind kind, struct span bytes)
{
    begin(list, kind, bytes.len);
    buf_append_span(list, bytes);
}

void extensions_add_schedule(struct buf *list, const struct schedule *schedule)
{
    begin(list, EXTENSION_SCHEDULE, sizeof schedule->due_ms + schedule->name.len);
    store_u64(buf_extend(list, sizeof schedule->due_ms), schedule->due_ms);
    buf_append_span(list, schedule->name);
}

void extensions_add_command(struct buf *list, const struct command_record *record)
{
    begin(list, EXTENSION_COMMAND, COMMAND_RECORD_BYTES);
    store_u64(buf_extend(list, sizeof record->request_hash), record->request_hash);
    *buf_extend(list, 1) = record->is_copy;
}

void extensions_add_retention(struct buf *list, const struct retention_change *change)
{
    begin(list, EXTENSION_RETENTION, RETENTION_FIXED_BYTES + change->stream.len);
    store_u64(buf_extend(list, sizeof(uint64_t)), change->retention.max_len);
    store_u64(buf_extend(list, sizeof(uint64_t)), change->retention.max_age_s);
    *buf_extend(list, 1) = change->retention.acked;
    buf_append(list, &change->partition_key, sizeof change->partition_key);
    buf_append_span(list, change->stream);
}

bool extensions_are_valid(struct span list)
{
    const bool is_content = extensions_are_content(list);
    const uint8_t *start = list.ptr;
    unsigned kind = 0;
    struct span bytes;
    if (is_content && list.len > EXTENSIONS_CONTENT_BYTES_MAX)
        return false;
    while (list.len > 0) {
        if (!take(&list, &kind, &bytes) || !is_valid(kind, bytes) ||
            (kind < EXTENSION_RETENTION) != is_content ||
            (kind == EXTENSION_COMMAND && bytes.ptr != start + 2))
            return false;
    }
    return true;
}

bool extensions_find(struct span list, enum extension_kind kind, struct span *ret_bytes)
{
    for (unsigned found = 0; take(&list, &found, ret_bytes);) {
        if (found == (unsigned)kind)
            return is_valid(found, *ret_bytes);
    }
    return false;
}

bool extensions_schedule(struct span list, struct schedule *ret_schedule)
{
    struct span bytes;
    if (!extensions_find(list, EXTENSION_SCHEDULE, &bytes))
        return false;
    ret_schedule->due_ms = load_u64(bytes.ptr);
    ret_schedule->name = span_of(bytes.ptr + sizeof(uint64_t), bytes.len - sizeof(uint64_t));
    return true;
}

bool extensions_command(struct span list, struct command_record *ret_record)
{
    struct span bytes;
    if (!extensions_find(list, EXTENSION_COMMAND, &bytes))
        return false;
    *ret_record = (struct command_record){.request_hash = load_u64(bytes.ptr),
                                          .is_copy = bytes.ptr[sizeof(uint64_t)] != 0};
    return true;
}

bool extensions_retention(struct span list, struct retention_change *ret_change)
{
    struct span bytes;
    if (!extensions_find(list, EXTENSION_RETENTION, &bytes))
        return false;
    const uint8_t *acked = bytes.ptr + (2 * sizeof(uint64_t));
    ret_change->retention =
        (struct rec_stream_retention){.max_len = load_u64(bytes.ptr),
                                      .max_age_s = load_u64(bytes.ptr + sizeof(uint64_t)),
                                      .acked = *acked != 0};
    memcpy(&ret_change->partition_key, acked + 1, sizeof ret_change->partition_key);
    ret_change->stream =
        span_of(bytes.ptr + RETENTION_FIXED_BYTES, bytes.len - RETENTION_FIXED_BYTES);
    return true;
}

static void begin(struct buf *list, enum extension_kind kind, size_t len)
{
    *buf_extend(list, 1) = (uint8_t)kind;
    varint_append(list, len);
}

static bool take(struct span *list, unsigned *ret_kind, struct span *ret_bytes)
{
    if (list->len == 0)
        return false;
    struct varint_reader at = {.at = list->ptr + 1, .end = list->ptr + list->len};
    *ret_kind = list->ptr[0];
    *ret_bytes = varint_take_text(&at);
    *list = span_of(at.at, (size_t)(at.end - at.at));
    return !at.bad;
}

/* Times must stay below 2^63 nanoseconds. */
static bool is_valid(unsigned kind, struct span bytes)
{
    if (kind == EXTENSION_SCHEDULE)
        return bytes.len >= sizeof(uint64_t) &&
               bytes.len - sizeof(uint64_t) <= EVENT_NAME_LEN_MAX &&
               load_u64(bytes.ptr) < POSITION_MAX / POSITIONS_PER_MS;
    if (kind == EXTENSION_RETENTION)
        return bytes.len > RETENTION_FIXED_BYTES &&
               bytes.len - RETENTION_FIXED_BYTES <= STREAM_ID_LEN_MAX &&
               load_u64(bytes.ptr + sizeof(uint64_t)) <= RETENTION_AGE_S_MAX;
    if (kind == EXTENSION_COMMAND)
        return bytes.len == COMMAND_RECORD_BYTES;
    return kind == EXTENSION_OUTCOMES;
}
