/* Moves the watermarks, then sends the new events to the links that follow them. */
#include "bucketd/core/events/commit.h"

#include <stdlib.h>
#include <string.h>

#include "bucketd/core/log/event.h"
#include "bucketd/core/scan/fetch.h"
#include "common/assert.h"
#include "common/partition_map.h"

/* A message of new events gets no further event when it has so many bytes. */
#define TAIL_BYTES SCAN_CHUNK_BYTES
/* When no scan has used a gap for so many events, appends stop keeping the gaps open. */
#define GAPS_UNUSED_EVENTS 1000000u

static void show_to_filters(struct partitions *partitions, const struct tail_entry *tail,
                            struct lsn at, struct span written);
static void publish(struct partitions *partitions, const struct tail_entry *entry, struct lsn at,
                    struct span written);
static void show(struct partitions *partitions, const struct wal_entry *entry);
static struct span entry_bytes(struct partitions *partitions, const struct tail_entry *entry,
                               struct lsn at, struct span written);
static struct span bytes_in_memory(struct partitions *partitions, const struct tail_entry *entry,
                                   struct lsn at, struct span written);
static struct span read_entry(struct partitions *partitions, const struct tail_entry *entry);
static void send_tail(struct partitions *partitions, uint32_t partition, struct feed *feed);
static void send_order_tail(struct partitions *partitions, uint64_t reached);
static void feed_add(struct feed *feed, const struct event_view *event);
static void feed_send(struct feed *feed, struct env *env, const struct msg *msg);
static void feed_remove(struct feed *feed, uint32_t link);
static void feed_release(struct feed *feed);

struct partition *commit_partition(const struct partitions *partitions, uint64_t partition)
{
    const uint32_t i = slot_of((uint32_t)partition, partitions->bucket_count);
    bool own = partition <= UINT32_MAX && i < partitions->count &&
               bucket_of((uint32_t)partition, partitions->bucket_count) == partitions->bucket;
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
        uint32_t partition = partition_at(partitions->bucket, i, partitions->bucket_count);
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

/* Reads of a prepared part's streams must come to the gate, from before the prepare is answered. */
static void hide_parts(void *ctx, const struct hold *hold)
{
    struct partitions *partitions = ctx;
    struct span keys = hold->prepare.keys;
    struct rec_prepared_key key;
    struct rec_new_event event;
    if (!partitions->shelf->used)
        return;
    while (rec_next_prepared_key(&keys, &key) == ERR_OK) {
        const uint32_t partition =
            uuid_hash(&key.partition_key) % partitions->config->partition_count;
        while (rec_next_new_event(&key.events, &event) == ERR_OK)
            shelf_hide(partitions->shelf, partition, event.stream);
    }
}

void commit_open(struct partitions *partitions, bool damaged)
{
    if (partitions->shelf != NULL)
        partitions->derived->holds->callbacks =
            (struct holds_callbacks){.ctx = partitions, .on_begin = hide_parts};
    find_watermarks(partitions, damaged);
    for (uint32_t i = 0; i < partitions->count && partitions->shelf != NULL; i++)
        shelf_set_watermark(partitions->shelf,
                            partition_at(partitions->bucket, i, partitions->bucket_count),
                            partitions->list[i].watermark);
}

uint64_t commit_up_to(struct partitions *partitions, uint64_t idx, struct lsn at,
                      struct span written)
{
    struct wal *wal = partitions->log;
    const bool awaited = derived_awaits_commit(partitions->derived);
    uint64_t events = 0;
    for (uint64_t i = wal_commit_idx(wal) + 1; i <= idx; i++) {
        const struct tail_entry *entry = wal_tail_entry(wal, i);
        if ((gaps_are_open(&partitions->gaps) || partitions->wakeups->count > 0) &&
            entry->kind == ENTRY_TX)
            show_to_filters(partitions, entry, at, written);
        set_reached(partitions, entry->stamps.reached);
        if (awaited)
            derived_on_commit(partitions->derived, i);
        if (entry->kind != ENTRY_TX)
            continue;
        struct partition *p = commit_partition(partitions, entry->partition);
        ASSERT(p != NULL && p->watermark == entry->first_seq);
        p->watermark += entry->count;
        events += entry->count;
        bool followed = (p->feed.links_len | partitions->feed.links_len) > 0;
        if (followed || partitions->shelf != NULL)
            publish(partitions, entry, at, written);
        partitions->published += followed;
        if (partitions->shelf != NULL)
            shelf_set_watermark(partitions->shelf, entry->partition, p->watermark);
    }
    wal_commit(wal, idx);
    for (uint32_t i = 0; i < partitions->count; i++) {
        if (partitions->list[i].feed.count > 0)
            send_tail(partitions, partition_at(partitions->bucket, i, partitions->bucket_count),
                      &partitions->list[i].feed);
    }
    if (partitions->feed.links_len > 0 && partitions->feed.from != partitions->reached)
        send_order_tail(partitions, partitions->reached);
    return events;
}

uint64_t commit_end(const struct partitions *partitions, uint32_t partition)
{
    return partition == GAP_OF_ORDER ? partitions->reached + 1
                                     : commit_partition(partitions, partition)->watermark;
}

bool commit_is_end_unknown(const struct partitions *partitions)
{
    for (uint32_t i = 0; raft_is_damaged(partitions->raft) && i < partitions->count; i++) {
        if (partitions->list[i].end_unknown)
            return true;
    }
    return false;
}

bool commit_may_show(const struct partitions *partitions, uint32_t partition, struct span stream)
{
    const struct holds *holds = partitions->derived->holds;
    return !holds->lost && !partitions->derived->deletions->incomplete &&
           !commit_partition(partitions, partition)->end_unknown &&
           (holds_none(holds) || holds_part_of_stream(holds, partition, stream) == 0);
}

uint64_t commit_follow(struct partitions *partitions, uint64_t partition, uint32_t link)
{
    struct partition *p = commit_partition(partitions, partition);
    struct feed *feed = p != NULL ? &p->feed : &partitions->feed;
    feed_remove(feed, link);
    feed->links = realloc(feed->links, (feed->links_len + 1) * sizeof *feed->links);
    ASSERT(feed->links != NULL);
    feed->links[feed->links_len++] = link;
    feed->from = p != NULL ? p->watermark : partitions->reached;
    return feed->from;
}

void commit_unfollow(struct partitions *partitions, uint64_t partition, uint32_t link)
{
    struct partition *p = commit_partition(partitions, partition);
    if (p != NULL)
        feed_remove(&p->feed, link);
    else if (partition == FOLLOW_BUCKET)
        feed_remove(&partitions->feed, link);
}

void commit_link_lost(struct partitions *partitions, uint32_t link)
{
    for (uint32_t i = 0; i < partitions->count; i++)
        feed_remove(&partitions->list[i].feed, link);
    feed_remove(&partitions->feed, link);
}

void commit_release(struct partitions *partitions)
{
    for (uint32_t i = 0; i < partitions->count; i++)
        feed_release(&partitions->list[i].feed);
    feed_release(&partitions->feed);
    gaps_release(&partitions->gaps);
    buf_release(&partitions->scratch);
    buf_release(&partitions->entry);
    free(partitions->list);
}

static uint64_t end_of_gap(void *ctx, uint32_t partition)
{
    return commit_end(ctx, partition);
}

/* Before the entry counts as committed. Filters don't look at contents, so nothing is decompressed.
 */
static void show_to_filters(struct partitions *partitions, const struct tail_entry *tail,
                            struct lsn at, struct span written)
{
    const struct entry_head head = wal_tail_head(tail);
    const struct wal_entry entry = {.offset = tail->at.offset,
                                    .head = &head,
                                    .bytes = entry_bytes(partitions, tail, at, written)};
    struct gaps *gaps = &partitions->gaps;
    struct wakeups *wakeups = partitions->wakeups;
    const bool has_gaps = gaps_are_open(gaps);
    uint64_t shown = 0;
    struct event_view event;
    uint32_t offset;
    for (uint64_t next = 0; wal_entry_event(&entry, &next, NULL, &event, &offset) == ERR_OK;
         shown++) {
        if (wakeups->count > 0)
            wakeups_on_event(wakeups, tail->idx, event.partition, FILTER_EVENT(&event));
        if (has_gaps)
            gaps_show_event(gaps, event.partition, event.sequence, event.position,
                            FILTER_EVENT(&event));
    }
    if (shown != tail->count && wakeups->count > 0)
        wakeups_on_event(wakeups, tail->idx, tail->partition, NULL);
    if (has_gaps && (shown != tail->count || gaps->unused_for >= GAPS_UNUSED_EVENTS))
        gaps_close_all(gaps, end_of_gap, partitions);
}

/* Packs an entry's events for their followers, and shows them. */
static void publish(struct partitions *partitions, const struct tail_entry *tail, struct lsn at,
                    struct span written)
{
    struct feed *own = &commit_partition(partitions, tail->partition)->feed;
    struct feed *all = &partitions->feed;
    /* An empty shelf can't miss an event, so the disk isn't read for it. */
    const bool is_needed = (own->links_len | all->links_len) > 0 || partitions->shelf->used;
    struct span bytes = is_needed ? entry_bytes(partitions, tail, at, written)
                                  : bytes_in_memory(partitions, tail, at, written);
    if (bytes.ptr == NULL)
        return;
    const struct entry_head head = wal_tail_head(tail);
    struct wal_entry entry = {.offset = tail->at.offset, .head = &head, .bytes = bytes};
    uint64_t at_event = 0;
    struct event_view event;
    uint32_t position;
    if (partitions->shelf != NULL)
        show(partitions, &entry);
    while ((own->links_len | all->links_len) > 0 &&
           wal_entry_event(&entry, &at_event, &partitions->scratch, &event, &position) == ERR_OK) {
        if (own->count == 0)
            own->from = event.sequence;
        if (own->links_len > 0)
            feed_add(own, &event);
        if (own->events.len >= TAIL_BYTES)
            send_tail(partitions, tail->partition, own);
        if (all->links_len > 0 && event.position != 0)
            feed_add(all, &event);
        if (all->events.len >= TAIL_BYTES)
            send_order_tail(partitions, event.position);
    }
}

/* It is all that its stream has. An emptied event is of a stream that a later entry deletes. */
static bool begins_stream(const struct partitions *partitions, const struct event_view *event)
{
    return event->version == event->first && (event->more & MORE_EMPTIED) == 0 &&
           commit_may_show(partitions, event->partition, event->stream);
}

/* New streams, and those that are there already. The others aren't even decompressed. */
static void show(struct partitions *partitions, const struct wal_entry *entry)
{
    uint64_t at = 0;
    struct event_view event;
    uint32_t position;
    for (uint64_t next = 0; wal_entry_event(entry, &next, NULL, &event, &position) == ERR_OK;
         at = next) {
        const bool begins = begins_stream(partitions, &event);
        if ((!begins && !shelf_shows(partitions->shelf, event.partition, event.stream)) ||
            wal_entry_event(entry, &at, &partitions->scratch, &event, &position) != ERR_OK)
            continue;
        struct rec_stored_event record = commit_record(&event, 0);
        if (begins)
            shelf_begin(partitions->shelf, &record);
        else
            shelf_add(partitions->shelf, &record, event.first);
    }
}

/* The bytes of an entry. Only entries of before this start are read from the disk, if they were too
 * many to be kept. */
static struct span entry_bytes(struct partitions *partitions, const struct tail_entry *entry,
                               struct lsn at, struct span written)
{
    const struct span bytes = bytes_in_memory(partitions, entry, at, written);
    return bytes.ptr != NULL ? bytes : read_entry(partitions, entry);
}

/* From the flush that has just ended, or from what Raft or the log keep. NULL: they don't. */
static struct span bytes_in_memory(struct partitions *partitions, const struct tail_entry *entry,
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
    return wal_tail_bytes(partitions->log, entry->at.segment, entry->at.offset, entry->len);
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

static void send_tail(struct partitions *partitions, uint32_t partition, struct feed *feed)
{
    const struct msg msg = {.tag = TAG_tail,
                            .u.tail = {.partition = partition,
                                       .first = feed->from,
                                       .count = feed->count,
                                       .events = buf_span(&feed->events)}};
    feed_send(feed, partitions->env, &msg);
}

static void send_order_tail(struct partitions *partitions, uint64_t reached)
{
    struct feed *feed = &partitions->feed;
    const struct msg msg = {.tag = TAG_order_tail,
                            .u.order_tail = {.after = feed->from,
                                             .reached = reached,
                                             .events = buf_span(&feed->events)}};
    feed->from = reached;
    feed_send(feed, partitions->env, &msg);
}

static void feed_add(struct feed *feed, const struct event_view *event)
{
    commit_pack_event(&feed->events, event, 0);
    feed->count++;
}

static void feed_send(struct feed *feed, struct env *env, const struct msg *msg)
{
    for (uint32_t i = 0; i < feed->links_len; i++) {
        struct buf *out = env_reply_to(env, feed->links[i]);
        if (out != NULL)
            msg_pack(out, msg);
    }
    buf_clear(&feed->events, 4 * TAIL_BYTES);
    feed->count = 0;
}

static void feed_remove(struct feed *feed, uint32_t link)
{
    for (uint32_t i = 0; i < feed->links_len; i++) {
        if (feed->links[i] == link) {
            feed->links[i] = feed->links[--feed->links_len];
            return;
        }
    }
}

static void feed_release(struct feed *feed)
{
    free(feed->links);
    buf_release(&feed->events);
}

void commit_pack_event(struct buf *out, const struct event_view *event, uint64_t omit)
{
    struct rec_stored_event record = commit_record(event, omit);
    rec_pack_stored_event(out, &record);
}
