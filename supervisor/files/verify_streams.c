/* Versions of all streams of a bucket, for `sierradb verify`: a hash table with open addressing. */
#include <stdlib.h>

#include "bucketd/core/log/deletion.h"
#include "common/assert.h"
#include "common/name_hash.h"
#include "supervisor/files/verify_streams.h"

struct verify_streams {
    struct verify_stream *slots; /* hash 0: free */
    uint64_t count, mask;
    struct buf names;
    struct buf blanks; /* struct blank_range, in the log's order */
    struct buf erased; /* struct event_name: what erasures have listed by version */
};

struct event_name {
    uint64_t name_at, version;
};

/* Consecutive versions of one stream that are emptied in one segment. */
struct blank_range {
    uint64_t name_at, from, end, segment;
    uint32_t partition;
    uint8_t name_len;
};

static int compare_events(const void *one, const void *other);
static void grow(struct verify_streams *streams);

struct verify_streams *verify_streams_new(void)
{
    struct verify_streams *streams = calloc(1, sizeof *streams);
    ASSERT(streams != NULL);
    streams->mask = 1023;
    streams->slots = calloc(streams->mask + 1, sizeof *streams->slots);
    ASSERT(streams->slots != NULL);
    return streams;
}

void verify_streams_free(struct verify_streams *streams)
{
    buf_release(&streams->names);
    buf_release(&streams->blanks);
    buf_release(&streams->erased);
    free(streams->slots);
    free(streams);
}

uint64_t verify_streams_count(const struct verify_streams *streams)
{
    return streams->count;
}

struct verify_stream *verify_streams_find(struct verify_streams *streams, uint32_t partition,
                                          struct span name, bool *ret_known)
{
    uint64_t hash = name_hash(partition, name) | 1;
    if (streams->count * 4 > streams->mask * 3)
        grow(streams);
    uint64_t at = hash & streams->mask;
    for (; streams->slots[at].hash != 0; at = (at + 1) & streams->mask) {
        struct verify_stream *slot = &streams->slots[at];
        if (slot->hash == hash && slot->partition == partition &&
            span_equal(name, span_of(streams->names.ptr + slot->name_at, slot->name_len))) {
            *ret_known = true;
            return slot;
        }
    }
    streams->slots[at] = (struct verify_stream){.hash = hash,
                                                .partition = partition,
                                                .name_at = streams->names.len,
                                                .name_len = (uint8_t)name.len};
    buf_append_span(&streams->names, name);
    streams->count++;
    *ret_known = false;
    return &streams->slots[at];
}

bool verify_streams_trim(struct verify_streams *streams, struct verify_stream *stream,
                         const struct event_view *event)
{
    bool follows = stream->first == event->first_before, known;
    struct span list = event->deletes;
    struct deletion deletion;
    stream->first = event->first;
    while (deletion_next(&list, &deletion)) {
        stream = verify_streams_find(streams, event->partition, deletion.stream, &known);
        follows &= stream->first == deletion.first_before && stream->next_version == deletion.next;
        if (!known)
            stream->key = deletion.partition_key;
        stream->first = deletion.first;
        for (size_t i = 0; stream->blanks > 0 && i < deletion_version_count(deletion.versions); i++)
            BUF_PUSH(
                struct event_name, &streams->erased,
                ((struct event_name){stream->name_at, deletion_version(deletion.versions, i)}));
    }
    return follows;
}

void verify_streams_on_emptied(struct verify_streams *streams, struct verify_stream *stream,
                               uint64_t version, uint64_t segment)
{
    struct blank_range *last =
        stream->blanks > 0 ? BUF_ITEMS(struct blank_range, &streams->blanks) + stream->blanks - 1
                           : NULL;
    if (last != NULL && last->end == version && last->segment == segment) {
        last->end++;
        return;
    }
    BUF_PUSH(struct blank_range, &streams->blanks,
             ((struct blank_range){stream->name_at, version, version + 1, segment,
                                   stream->partition, stream->name_len}));
    stream->blanks = BUF_COUNT(struct blank_range, &streams->blanks);
}

uint64_t verify_streams_count_unexplained(struct verify_streams *streams, uint64_t *ret_segment)
{
    const size_t erased = BUF_COUNT(struct event_name, &streams->erased);
    uint64_t count = 0;
    if (erased > 0)
        qsort(streams->erased.ptr, erased, sizeof(struct event_name), compare_events);
    for (size_t i = 0; i < BUF_COUNT(struct blank_range, &streams->blanks); i++) {
        const struct blank_range *range = BUF_ITEMS(struct blank_range, &streams->blanks) + i;
        const struct span name = span_of(streams->names.ptr + range->name_at, range->name_len);
        bool known;
        const uint64_t first = verify_streams_find(streams, range->partition, name, &known)->first;
        struct event_name event = {range->name_at, max_u64(range->from, first)};
        for (; event.version < range->end; event.version++) {
            const bool is_erased = erased > 0 && bsearch(&event, streams->erased.ptr, erased,
                                                         sizeof event, compare_events) != NULL;
            if (!is_erased && count++ == 0)
                *ret_segment = range->segment;
        }
    }
    return count;
}

/* Any total order serves the search. */
static int compare_events(const void *one, const void *other)
{
    return memcmp(one, other, sizeof(struct event_name));
}

static void grow(struct verify_streams *streams)
{
    struct verify_stream *old = streams->slots;
    uint64_t old_count = streams->mask + 1;
    streams->mask = old_count * 2 - 1;
    streams->slots = calloc(streams->mask + 1, sizeof *streams->slots);
    ASSERT(streams->slots != NULL);
    for (uint64_t i = 0; i < old_count; i++) {
        if (old[i].hash == 0)
            continue;
        uint64_t at = old[i].hash & streams->mask;
        while (streams->slots[at].hash != 0)
            at = (at + 1) & streams->mask;
        streams->slots[at] = old[i];
    }
    free(old);
}
