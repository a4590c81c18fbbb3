/* Makes an item for each of a stream's newest untrimmed events, up to STREAM_RECORD_ITEMS_MAX, and
 * only addresses unless `copies` is set. The sorter works in batches of bounded memory. For each,
 * it:
 *   1. lists the next streams of the segment's index, until their events would fill its memory;
 *   2. sorts those events by their offsets, and copies them in large sequential reads;
 *   3. hands out the streams in the index's order, which is that of their hashes.
 * An event that is too large or can't be read gets an address in place of a copy. */
#include "bucketd/core/runs/sorter.h"

#include "bucketd/core/index/index.h"
#include "bucketd/core/log/segment.h"
#include "bucketd/core/runs/file.h"

#define WINDOW_BYTES (256U << 10)
/* Copying a gap of up to this size between two events costs less than a further read. */
#define GAP_BYTES_MAX (8U << 10)
/* Copies lie in the order of the file, so they are prefetched this many events ahead. */
#define EXPECTED_AHEAD 8U

struct sorted_stream {
    struct index_stream stream;
    uint32_t hash, partition;
    uint32_t name_at, name_len;
    uint32_t events_at, count;
};

struct sorted_event {
    uint32_t offset;
    uint32_t len; /* the length of the event's copy, or 0 without one */
    size_t at;    /* the copy's offset in sorter->records */
};

static enum err fill(struct sorter *sorter, struct disk *disk);
static enum err list_streams(struct sorter *sorter, struct index *index, uint64_t event_bytes);
static enum err list_stream(struct sorter *sorter, struct index *index,
                            const struct stream_cursor *cursor, uint32_t hash);
static enum err copy_events(struct sorter *sorter, struct disk *disk, struct file *data);
static void copy_event(struct sorter *sorter, uint32_t base, struct sorted_event *event,
                       struct span bytes);
static int compare_numbers(const void *a, const void *b);

static inline __attribute__((always_inline)) void expect_event(const struct sorter *sorter,
                                                               size_t i)
{
    if (i >= BUF_COUNT(struct sorted_event, &sorter->events))
        return;
    const struct sorted_event *event = BUF_ITEMS(struct sorted_event, &sorter->events) + i;
    for (size_t at = 0; at < event->len; at += CACHE_LINE_BYTES)
        __builtin_prefetch(sorter->records.ptr + event->at + at);
}

enum err sorter_next(struct sorter *sorter, struct disk *disk, struct stream_record *ret_record)
{
    while (sorter->streams_done == BUF_COUNT(struct sorted_stream, &sorter->streams)) {
        const enum err err = sorter->has_listed_all ? ERR_NOTFOUND : fill(sorter, disk);
        if (err != ERR_OK)
            return err;
    }
    const struct sorted_stream *at =
        BUF_ITEMS(struct sorted_stream, &sorter->streams) + sorter->streams_done++;
    sorter->items.len = 0;
    for (uint32_t i = 0; i < at->count; i++) {
        const struct sorted_event *event =
            BUF_ITEMS(struct sorted_event, &sorter->events) + at->events_at + i;
        expect_event(sorter, at->events_at + i + EXPECTED_AHEAD);
        const struct run_address address = {.segment = (uint32_t)sorter->salt.segment,
                                            .offset = event->offset,
                                            .edition = sorter->edition};
        buf_append_span(&sorter->items, event->len > 0
                                            ? span_of(sorter->records.ptr + event->at, event->len)
                                            : span_of(&address, sizeof address));
    }
    sorter->hash = at->hash;
    sorter->read_bytes += sizeof *at + sorter->items.len;
    *ret_record =
        (struct stream_record){.partition = at->partition,
                               .name = span_of(sorter->names.ptr + at->name_at, at->name_len),
                               .partition_key = at->stream.partition_key,
                               .first = at->stream.first,
                               .begin = at->stream.first_version,
                               .next = at->stream.first_version + at->stream.count,
                               .count = at->count,
                               .items_len = (uint32_t)sorter->items.len,
                               .stored = buf_span(&sorter->items)};
    return ERR_OK;
}

void sorter_release(struct sorter *sorter)
{
    buf_release(&sorter->streams);
    buf_release(&sorter->names);
    buf_release(&sorter->events);
    buf_release(&sorter->records);
    buf_release(&sorter->items);
}

/* A segment that has lost its data gets only addresses, so that later ones still get into runs.
 * Without the segment's header, the addresses get edition 0. Readers then find them stale, and ask
 * its index. */
static enum err fill(struct sorter *sorter, struct disk *disk)
{
    struct segment_header header;
    struct index *index = NULL;
    struct file *data = NULL;
    uint64_t size = 0;
    char dir[32], path[48];
    sorter->streams.len = sorter->names.len = sorter->events.len = sorter->records.len = 0;
    sorter->streams_done = 0;
    sorter->edition =
        wal_header_peek(disk, &sorter->salt, &header) == ERR_OK ? (uint32_t)header.edition : 0;
    wal_data_path(sorter->salt.segment, false, path);
    enum err err = disk->ops->open(disk, path, OPEN_READ, &data);
    if (err != ERR_OK && err != ERR_NOTFOUND)
        return err;
    sorter->met_damage |= data == NULL;
    err = data != NULL ? disk->ops->size(disk, data, &size) : ERR_OK;
    if (err == ERR_OK)
        err = index_open(disk, wal_segment_dir(sorter->salt.segment, dir), &sorter->salt, &index);
    if (err == ERR_OK) {
        const uint64_t event_bytes = size / max_u64(index_event_count(index), 1);
        err = list_streams(sorter, index,
                           sorter->copies ? min_u64(event_bytes, STREAM_RECORD_COPY_BYTES_MAX) : 0);
        index_free(index);
    }
    if (err == ERR_OK && sorter->copies && data != NULL)
        err = copy_events(sorter, disk, data);
    if (data != NULL)
        disk->ops->close(disk, data);
    return err == ERR_NOTFOUND ? ERR_CORRUPT : err;
}

/* The copy of an event takes event_bytes on average. */
static enum err list_streams(struct sorter *sorter, struct index *index, uint64_t event_bytes)
{
    struct stream_cursor cursor = {.at = sorter->index_at, .in_files = true};
    enum err err = ERR_OK;
    for (uint64_t bytes = 0; err == ERR_OK && bytes <= sorter->memory_bytes;) {
        err = *sorter->is_cancelled ? ERR_AGAIN : index_next_stream(index, &cursor);
        if (err != ERR_OK)
            break;
        const uint32_t hash =
            run_hash(&sorter->salt, cursor.partition, stream_cursor_name(&cursor));
        err = hash >= sorter->hash_from ? list_stream(sorter, index, &cursor, hash) : ERR_OK;
        bytes = sorter->streams.len + sorter->names.len + 2 * sorter->events.len +
                BUF_COUNT(struct sorted_event, &sorter->events) * event_bytes;
    }
    sorter->index_at = cursor.at;
    sorter->has_listed_all = err == ERR_NOTFOUND;
    return err == ERR_NOTFOUND ? ERR_OK : err;
}

static enum err list_stream(struct sorter *sorter, struct index *index,
                            const struct stream_cursor *cursor, uint32_t hash)
{
    const struct index_stream *stream = &cursor->stream;
    const uint64_t untrimmed = stream->first_version + stream->count - stream->first;
    const struct sorted_stream listed = {
        .stream = *stream,
        .hash = hash,
        .partition = cursor->partition,
        .name_at = (uint32_t)sorter->names.len,
        .name_len = cursor->name_len,
        .events_at = (uint32_t)BUF_COUNT(struct sorted_event, &sorter->events),
        .count = (uint32_t)min_u64(min_u64(stream->count, untrimmed), STREAM_RECORD_ITEMS_MAX)};
    BUF_PUSH(struct sorted_stream, &sorter->streams, listed);
    buf_append_span(&sorter->names, stream_cursor_name(cursor));
    for (uint32_t i = stream->count - listed.count; i < stream->count; i++) {
        struct sorted_event event = {0};
        const enum err err = index_stream_position(index, stream, i, &event.offset);
        if (err != ERR_OK)
            return err;
        BUF_PUSH(struct sorted_event, &sorter->events, event);
    }
    return ERR_OK;
}

/* A read that fails is damage like any other: it must not keep all later segments out of runs. */
static enum err copy_events(struct sorter *sorter, struct disk *disk, struct file *data)
{
    struct sorted_event *events = BUF_ITEMS(struct sorted_event, &sorter->events);
    const size_t count = BUF_COUNT(struct sorted_event, &sorter->events);
    const uint32_t base = wal_salt_base(&sorter->salt);
    uint64_t *order = malloc(count * sizeof *order + 1); /* offset << 32 | index in the events */
    uint8_t *window = malloc(WINDOW_BYTES + STREAM_RECORD_COPY_BYTES_MAX);
    ASSERT(order != NULL && window != NULL);
    for (size_t i = 0; i < count; i++)
        order[i] = (uint64_t)events[i].offset << 32 | i;
    qsort(order, count, sizeof *order, compare_numbers);
    size_t done = 0;
    while (done < count && !*sorter->is_cancelled) {
        const uint64_t from = order[done] >> 32;
        size_t end = done + 1, got = 0;
        while (end < count && (order[end] >> 32) - from <= WINDOW_BYTES &&
               (order[end] >> 32) - (order[end - 1] >> 32) <= GAP_BYTES_MAX)
            end++;
        const size_t len = (order[end - 1] >> 32) - from + STREAM_RECORD_COPY_BYTES_MAX;
        if (disk->ops->pread(disk, data, from, window, len, &got) != ERR_OK)
            got = 0;
        for (; done < end; done++) {
            const size_t at = min_u64((order[done] >> 32) - from, got);
            copy_event(sorter, base, &events[(uint32_t)order[done]],
                       span_of(window + at, got - at));
        }
    }
    free(window);
    free(order);
    return done == count ? ERR_OK : ERR_AGAIN;
}

/* Verifies the record's CRC, and then replaces that by its length (format.h). */
static void copy_event(struct sorter *sorter, uint32_t base, struct sorted_event *event,
                       struct span bytes)
{
    const uint64_t len = bytes.len >= WAL_RECORD_BEGIN ? wal_record_len(bytes) : 0;
    if (len > STREAM_RECORD_COPY_BYTES_MAX)
        return;
    if (len < sizeof(struct run_address) || len > bytes.len ||
        load_u32(bytes.ptr) != wal_record_crc(base, event->offset, bytes.ptr, len)) {
        sorter->met_damage = true;
        return;
    }
    event->at = sorter->records.len;
    event->len = (uint32_t)len;
    buf_append(&sorter->records, bytes.ptr, len);
    store_u32(sorter->records.ptr + event->at, event->len);
}

static int compare_numbers(const void *a, const void *b)
{
    const uint64_t left = *(const uint64_t *)a, right = *(const uint64_t *)b;
    return (left > right) - (left < right);
}
