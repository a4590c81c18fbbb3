/* Moves the watermarks, then sends the new events to the links that follow their partitions. */
#include "bucketd/core/events/commit.h"

#include <stdlib.h>
#include <string.h>

#include "bucketd/core/scan/fetch.h"
#include "common/assert.h"

/* A message of new events gets no further event when it has so many bytes. */
#define TAIL_BYTES SCAN_CHUNK_BYTES

static void publish(struct partitions *partitions, const struct tail_entry *entry, struct lsn at,
                    struct span written);
static void show(struct partitions *partitions, const struct wal_entry *entry);
static struct span entry_bytes(struct partitions *partitions, const struct tail_entry *entry,
                               struct lsn at, struct span written);
static struct span read_entry(struct partitions *partitions, const struct tail_entry *entry);
static void send_tail(struct partitions *partitions, uint32_t partition, struct partition *p);

struct partition *commit_partition(const struct partitions *partitions, uint64_t partition)
{
    uint64_t i = partition / partitions->bucket_count;
    bool own = i < partitions->count && partition % partitions->bucket_count == partitions->bucket;
    return own ? &partitions->list[i] : NULL;
}

/* netd reads it after an event on the shelf, so it moves before that event is shown. */
static void set_reached(struct partitions *partitions, uint64_t reached)
{
    partitions->reached = reached;
    if (partitions->shelf != NULL)
        shelf_set_reached(partitions->shelf, reached);
}

static void find_watermarks(struct partitions *partitions, bool damaged)
{
    struct wal *wal = partitions->log;
    /* With damage in the newest segment, only the segments before it are surely committed. */
    bool unsure = damaged && !raft_is_alone(partitions->raft);
    for (uint32_t i = 0; i < partitions->count; i++) {
        uint32_t partition = partitions->bucket + i * partitions->bucket_count;
        partitions->list[i].watermark =
            unsure ? wal_checkpoint_seq(wal, partition) : wal_next_seq(wal, partition);
    }
    set_reached(partitions, unsure ? wal_checkpoint_reached(wal) : wal_commit_reached(wal));
    if (unsure)
        return;
    for (uint64_t idx = wal_last_idx(wal); idx > wal_commit_idx(wal); idx--) {
        const struct tail_entry *entry = wal_tail_entry(wal, idx);
        if (entry->kind == ENTRY_TX)
            commit_partition(partitions, entry->partition)->watermark = entry->first_seq;
    }
}

void commit_open(struct partitions *partitions, bool damaged)
{
    find_watermarks(partitions, damaged);
    for (uint32_t i = 0; i < partitions->count && partitions->shelf != NULL; i++)
        shelf_set_watermark(partitions->shelf, partitions->bucket + i * partitions->bucket_count,
                            partitions->list[i].watermark);
}

uint64_t commit_up_to(struct partitions *partitions, uint64_t idx, struct lsn at,
                      struct span written)
{
    struct wal *wal = partitions->log;
    uint64_t events = 0;
    for (uint64_t i = wal_commit_idx(wal) + 1; i <= idx; i++) {
        const struct tail_entry *entry = wal_tail_entry(wal, i);
        set_reached(partitions, entry->stamps.reached);
        if (entry->kind != ENTRY_TX)
            continue;
        struct partition *p = commit_partition(partitions, entry->partition);
        ASSERT(p != NULL && p->watermark == entry->first_seq);
        if (deletions_are_queued(partitions->deletions))
            deletions_on_commit(partitions->deletions, i);
        p->watermark += entry->count;
        events += entry->count;
        bool followed = p->followers_len > 0;
        if (followed || (partitions->shelf != NULL && partitions->shelf->used))
            publish(partitions, entry, at, written);
        partitions->published += followed;
        if (partitions->shelf != NULL)
            shelf_set_watermark(partitions->shelf, entry->partition, p->watermark);
    }
    wal_commit(wal, idx);
    for (uint32_t i = 0; i < partitions->count; i++) {
        if (partitions->list[i].tail_count > 0)
            send_tail(partitions, partitions->bucket + i * partitions->bucket_count,
                      &partitions->list[i]);
    }
    return events;
}

void commit_follow(struct partition *p, uint32_t link)
{
    for (uint32_t i = 0; i < p->followers_len; i++) {
        if (p->followers[i] == link)
            return;
    }
    p->followers = realloc(p->followers, (p->followers_len + 1) * sizeof *p->followers);
    ASSERT(p->followers != NULL);
    p->followers[p->followers_len++] = link;
}

void commit_unfollow(struct partition *p, uint32_t link)
{
    for (uint32_t i = 0; i < p->followers_len; i++) {
        if (p->followers[i] == link) {
            p->followers[i] = p->followers[--p->followers_len];
            return;
        }
    }
}

void commit_link_lost(struct partitions *partitions, uint32_t link)
{
    for (uint32_t i = 0; i < partitions->count; i++)
        commit_unfollow(&partitions->list[i], link);
}

void commit_release(struct partitions *partitions)
{
    for (uint32_t i = 0; i < partitions->count; i++) {
        free(partitions->list[i].followers);
        buf_release(&partitions->list[i].tail);
    }
    buf_release(&partitions->scratch);
    buf_release(&partitions->entry);
    free(partitions->list);
}

/* Packs an entry's events for its partition's followers, and shows them. */
static void publish(struct partitions *partitions, const struct tail_entry *tail, struct lsn at,
                    struct span written)
{
    struct partition *p = commit_partition(partitions, tail->partition);
    struct span bytes = entry_bytes(partitions, tail, at, written);
    if (bytes.ptr == NULL)
        return;
    const struct entry_head head = wal_tail_head(tail);
    struct wal_entry entry = {.offset = tail->at.offset, .head = &head, .bytes = bytes};
    uint64_t at_event = 0;
    struct event_view event;
    uint32_t position;
    if (partitions->shelf != NULL)
        show(partitions, &entry);
    while (p->followers_len > 0 &&
           wal_entry_event(&entry, &at_event, &partitions->scratch, &event, &position) == ERR_OK) {
        if (p->tail_count == 0)
            p->tail_first = event.sequence;
        commit_pack_event(&p->tail, &event, 0);
        p->tail_count++;
        if (p->tail.len >= TAIL_BYTES)
            send_tail(partitions, tail->partition, p);
    }
}

/* Only streams that are there already, so what nobody reads isn't even decompressed. */
static void show(struct partitions *partitions, const struct wal_entry *entry)
{
    uint64_t at = 0;
    struct event_view event;
    uint32_t position;
    for (uint64_t next = 0; wal_entry_event(entry, &next, NULL, &event, &position) == ERR_OK;
         at = next) {
        if (!shelf_shows(partitions->shelf, event.partition, event.stream) ||
            wal_entry_event(entry, &at, &partitions->scratch, &event, &position) != ERR_OK)
            continue;
        struct rec_stored_event record = commit_record(&event, 0);
        shelf_add(partitions->shelf, &record);
    }
}

/* The bytes of an entry: from the flush that has just ended, from memory, or from the disk. Only
 * entries of before this start are read from there, if they were too many to be kept. */
static struct span entry_bytes(struct partitions *partitions, const struct tail_entry *entry,
                               struct lsn at, struct span written)
{
    uint64_t from = entry->at.offset - at.offset;
    if (written.len > 0 && entry->at.segment == at.segment && entry->at.offset >= at.offset &&
        from + entry->len <= written.len)
        return span_of(written.ptr + from, entry->len);
    struct recent_entry known;
    const struct recent *recent = raft_recent(partitions->raft);
    if (recent != NULL && recent_get(recent, entry->idx, &known))
        return known.bytes;
    struct span tail =
        wal_tail_bytes(partitions->log, entry->at.segment, entry->at.offset, entry->len);
    return tail.ptr != NULL ? tail : read_entry(partitions, entry);
}

static struct span read_entry(struct partitions *partitions, const struct tail_entry *entry)
{
    struct buf *bytes = &partitions->entry;
    enum err err =
        fetch_read(partitions->env->disk, entry->at.segment, entry->at.offset, entry->len, bytes);
    if (err == ERR_OK && bytes->len == entry->len)
        return span_of(bytes->ptr, bytes->len);
    /* Otherwise a subscription would miss this event without knowing it. */
    partitions->env->ops->fatal(partitions->env, err == ERR_OK ? ERR_CORRUPT : err,
                                "an uncommitted entry can't be read");
    return (struct span){0};
}

static void send_tail(struct partitions *partitions, uint32_t partition, struct partition *p)
{
    if (p->tail_count == 0)
        return;
    for (uint32_t i = 0; i < p->followers_len; i++) {
        struct buf *out = partitions->env->ops->outbox(partitions->env, p->followers[i]);
        if (out != NULL)
            msg_pack_tail(out, &(struct msg_tail){.partition = partition,
                                                  .first = p->tail_first,
                                                  .count = p->tail_count,
                                                  .events = buf_span(&p->tail)});
    }
    buf_clear(&p->tail, 4 * TAIL_BYTES);
    p->tail_count = 0;
}

struct rec_stored_event commit_record(const struct event_view *event, uint64_t omit)
{
    static const struct uuid no_id;
    const struct span nothing = {0};
    return (struct rec_stored_event){
        .event_id = event->event_id,
        .partition_key = (omit & PART_PARTITION_KEY) != 0 ? no_id : event->partition_key,
        .transaction_id = (omit & PART_TRANSACTION_ID) != 0 ? no_id : event->transaction_id,
        .partition = event->partition,
        .sequence = event->sequence,
        .version = event->version,
        .timestamp_ms = event->timestamp_ms,
        .position = event->position,
        .stream = (omit & PART_STREAM) != 0 ? nothing : event->stream,
        .name = event->name,
        .metadata = (omit & PART_METADATA) != 0 ? nothing : event->metadata,
        .payload = (omit & PART_PAYLOAD) != 0 ? nothing : event->payload,
    };
}

void commit_pack_event(struct buf *out, const struct event_view *event, uint64_t omit)
{
    struct rec_stored_event record = commit_record(event, omit);
    rec_pack_stored_event(out, &record);
}
