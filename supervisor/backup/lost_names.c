/* Gives a stream and a version to those lost events of which only the sequence is known.
 *
 * A walk over the log follows each stream's versions. A skipped version must lie at a missing
 * sequence between the stream's events before and after it, and takes the first such sequence that
 * is free. The skips come in the order of their upper bounds, so this greedy choice succeeds
 * whenever any assignment does. Deletions and sorted runs also tell a stream's next version, which
 * reveals events that were lost at its end.
 *
 * The assignment is consistent, but need not be the original one. If none exists, the result is
 * ERR_INVALID. */
#include <stdlib.h>

#include "bucketd/core/log/deletion.h"
#include "bucketd/core/runs/stream_record.h"
#include "common/assert.h"
#include "common/partition_map.h"
#include "supervisor/backup/lost_events.h"
#include "supervisor/files/verify_streams.h"

struct naming {
    struct lost_events *lost;
    struct verify_streams *streams;
    size_t *passed; /* each partition's number of lost events that the walk has passed */
    struct buf record;
};

/* A stream has had the versions below `next` before this sequence. */
struct evidence {
    uint32_t partition;
    struct span stream;
    struct uuid partition_key;
    uint64_t next, sequence;
};

static bool lacks_names(const struct lost_partition *partition);
static enum err on_entry(void *ctx, const struct wal_entry *entry, bool follows_gap);
static enum err pass_lost(struct naming *naming, uint32_t partition, uint64_t sequence);
static enum err pass_event(struct naming *naming, const struct event_view *event);
static lost_stream_fn on_stream_record;
static struct verify_stream *name_skipped(struct naming *naming, const struct evidence *evidence);
static size_t find_free(const struct lost_partition *partition, size_t from);

static uint32_t slot_in(const struct naming *naming, uint32_t partition)
{
    return slot_of(partition, naming->lost->remnants->config->bucket_count);
}

enum err lost_names_deduce(struct lost_events *lost)
{
    const struct wal_config *config = lost->remnants->config;
    bool is_needed = false;
    for (uint32_t slot = 0; slot < lost->slots; slot++)
        is_needed |= lacks_names(&lost->partitions[slot]);
    if (!is_needed)
        return ERR_OK;
    struct naming naming = {.lost = lost,
                            .streams = verify_streams_new(),
                            .passed = calloc(lost->slots, sizeof(size_t))};
    ASSERT(naming.passed != NULL);
    enum err err = remnants_walk(lost->remnants,
                                 &(struct remnants_visitor){.ctx = &naming, .on_entry = on_entry});
    for (uint32_t slot = 0; err == ERR_OK && slot < lost->slots; slot++)
        err = pass_lost(&naming, partition_at(config->bucket, slot, config->bucket_count),
                        UINT64_MAX);
    if (err == ERR_OK)
        lost_events_read_runs(lost, on_stream_record, &naming);
    verify_streams_free(naming.streams);
    free(naming.passed);
    buf_release(&naming.record);
    return err;
}

static bool lacks_names(const struct lost_partition *partition)
{
    return find_free(partition, 0) < lost_partition_count(partition);
}

static enum err on_entry(void *ctx, const struct wal_entry *entry, bool follows_gap)
{
    struct naming *naming = ctx;
    const struct entry_head *head = entry->head;
    struct event_read event;
    (void)follows_gap;
    if (head->kind != ENTRY_TX)
        return ERR_OK;
    enum err err = pass_lost(naming, head->partition, head->first_seq);
    for (struct span rest = entry->bytes; err == ERR_OK && remnants_next_event(&rest, &event);)
        err = pass_event(naming, &event.view);
    return err;
}

/* Passes the lost events before this sequence whose streams are known, as if they were in the
 * log. */
static enum err pass_lost(struct naming *naming, uint32_t partition, uint64_t sequence)
{
    const struct lost_partition *own = &naming->lost->partitions[slot_in(naming, partition)];
    size_t *passed = &naming->passed[slot_in(naming, partition)];
    enum err err = ERR_OK;
    for (; err == ERR_OK && *passed < lost_partition_count(own) &&
           lost_partition_at(own, *passed)->sequence < sequence;
         ++*passed) {
        const struct lost_event *lost = lost_partition_at(own, *passed);
        naming->record.len = 0; /* The bytes are copied, because adding a name may move them. */
        buf_append_span(&naming->record, lost_events_bytes(naming->lost, lost->bytes));
        struct event_read event = {.view = {.partition_key = lost->partition_key,
                                            .partition = partition,
                                            .sequence = lost->sequence,
                                            .version = lost->version,
                                            .stream = buf_span(&naming->record)}};
        if (lost->known == KNOWN_STREAM ||
            (lost->known == KNOWN_RECORD && event_read(buf_span(&naming->record), &event)))
            err = pass_event(naming, &event.view);
    }
    return err;
}

static enum err pass_event(struct naming *naming, const struct event_view *event)
{
    struct evidence evidence = {event->partition, event->stream, event->partition_key,
                                event->version, event->sequence};
    struct verify_stream *stream = name_skipped(naming, &evidence);
    if (stream->next_version != event->version)
        return ERR_INVALID;
    stream->next_version++;
    stream->next_seq = event->sequence + 1;
    struct deletion deletion;
    for (struct span list = event->deletes; deletion_next(&list, &deletion);) {
        evidence.stream = deletion.stream;
        evidence.partition_key = deletion.partition_key;
        evidence.next = deletion.next;
        name_skipped(naming, &evidence)->next_seq = event->sequence;
    }
    return ERR_OK;
}

/* A sorted run also knows the streams that have ended within a gap. */
static void on_stream_record(void *ctx, const struct stream_record *stream, uint64_t)
{
    (void)name_skipped(ctx, &(struct evidence){stream->partition, stream->name,
                                               stream->partition_key, stream->next, UINT64_MAX});
}

/* Assigns the versions that the stream has skipped, and returns the stream. Its next version is
 * then the evidence's, unless no sequence was left for one. */
static struct verify_stream *name_skipped(struct naming *naming, const struct evidence *evidence)
{
    const struct lost_partition *partition =
        &naming->lost->partitions[slot_in(naming, evidence->partition)];
    bool is_known;
    struct verify_stream *stream =
        verify_streams_find(naming->streams, evidence->partition, evidence->stream, &is_known);
    if (!is_known)
        stream->key = evidence->partition_key;
    struct lost_bytes name = {0};
    while (stream->next_version < evidence->next) {
        const size_t i = find_free(partition, lost_partition_seek(partition, stream->next_seq));
        if (i == lost_partition_count(partition) ||
            lost_partition_at(partition, i)->sequence >= evidence->sequence)
            break;
        struct lost_event *event = lost_partition_at(partition, i);
        if (name.len == 0)
            name = lost_events_keep(naming->lost, evidence->stream);
        event->known = KNOWN_STREAM;
        event->bytes = name;
        event->partition_key = stream->key;
        event->version = stream->next_version++;
        stream->next_seq = event->sequence + 1;
    }
    return stream;
}

/* Returns the index of the first event from this one on that has no stream yet, or else the count.
 * The events on the way remember it (path compression), so that many searches don't take quadratic
 * time. */
static size_t find_free(const struct lost_partition *partition, size_t from)
{
    size_t found = from;
    while (found < lost_partition_count(partition) &&
           lost_partition_at(partition, found)->known != KNOWN_NOTHING)
        found += max_u64(lost_partition_at(partition, found)->skip, 1);
    while (from < found) {
        struct lost_event *event = lost_partition_at(partition, from);
        const size_t next = from + max_u64(event->skip, 1);
        event->skip = (uint32_t)min_u64(found - from, UINT32_MAX);
        from = next;
    }
    return found;
}
