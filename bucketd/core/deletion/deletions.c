/* Tracks a bucket's deletions on every replica. Each deletion has three states:
 * 1. Queued: the entry is in the log. Its events are in the set `queued`, and readers still see
 *    them.
 * 2. Committed: a trim has now taken effect, and an erasure moves to `waiting`, which hides its
 *    events.
 * 3. Carried out: a pass of compaction has ended, and its erasures leave `waiting`.
 *
 * A set can't remove single records. A commit therefore only narrows the stream's range in
 * `queued`, and that set is rebuilt from the queue after a truncation, when the queue is empty, or
 * when the set has doubled. `touched` collects the streams with committed deletions, so that a pass
 * of compaction knows where to look. Recovery fills only that, because the committed deletions are
 * read from `$deletions` afterwards (deletions_take). */
#include "bucketd/core/deletion/deletions.h"

#include <xxhash.h>

#include "bucketd/core/log/decode.h"
#include "bucketd/core/log/event.h"
#include "common/partition_map.h"

/* Names may be long, so the set also counts as full at this many bytes for each erasure it may
 * hold. */
#define BYTES_PER_ERASURE 64U
/* While the queue never empties, its set is rebuilt when it has doubled and grown by this much
 * more. */
#define QUEUED_SLACK_BYTES (64U << 10)
/* Enough for about 200,000 streams. */
#define TOUCHED_BYTES_MAX (8000U << 10)

/* The head of a queue item: an event that deletes or trims, or a placeholder of one, which an
 * import stores without content. The item's body is the event's deletions. */
struct queued {
    uint64_t version, timestamp_ms, fingerprint;
    uint32_t partition;
    /* true for an event of `$deletions`; false for an append that trims its stream */
    bool is_listed;
};

static void push(struct deletions *deletions, uint64_t idx, const struct event_view *event);
static void add_queued(struct deletions *deletions, const struct uncommitted_item *item);
static void rebuild_queued(struct deletions *deletions);
static void touch(struct deletions *deletions, uint32_t partition, const struct deletion *deletion);
static void apply(struct deletions *deletions, const struct queued *head, struct span list);
static void add_erasures(struct deletions *deletions, const struct queued *head,
                         const struct deletion *deletion);

static bool is_listed(const struct event_view *event)
{
    return (event->more & MORE_DELETES) != 0 || is_deletions(&event->partition_key, event->stream);
}

static struct queued head_of(const struct event_view *event)
{
    return (struct queued){.version = event->version,
                           .timestamp_ms = event->timestamp_ms,
                           .fingerprint = deletion_fingerprint(event),
                           .partition = event->partition,
                           .is_listed = is_listed(event)};
}

/* Returns the partition's place in a list by slot, which grows to have it. */
static uint64_t *slot_in(const struct deletions *deletions, struct buf *list, uint32_t partition)
{
    const uint32_t slot = slot_of(partition, wal_settings(deletions->wal)->bucket_count);
    while (BUF_COUNT(uint64_t, list) <= slot)
        BUF_PUSH(uint64_t, list, 0);
    return BUF_ITEMS(uint64_t, list) + slot;
}

void touched_add(struct touched *touched, uint32_t partition, struct span stream,
                 struct erasure_range range)
{
    if (!touched->has_overflowed)
        erasures_add_range(&touched->streams, partition, stream, range);
    if (touched->streams.records.len > TOUCHED_BYTES_MAX) {
        erasures_clear(&touched->streams);
        touched->has_overflowed = true;
    }
}

void deletions_release(struct deletions *deletions)
{
    uncommitted_release(&deletions->queue);
    erasures_clear(&deletions->queued);
    buf_release(&deletions->scratch);
    buf_release(&deletions->lengths);
    buf_release(&deletions->fingerprints);
    buf_release(&deletions->withheld);
    erasures_clear(&deletions->waiting);
    erasures_clear(&deletions->touched.streams);
    last_erasures_release(&deletions->last);
    erased_clear(&deletions->done);
}

/* --- the log goes on --- */

void deletions_on_entry(struct deletions *deletions, const struct wal_entry *entry)
{
    struct span rest = entry->bytes;
    struct event_read event;
    for (uint32_t left = entry->head->count; left > 0; left--) {
        if ((event_has_more(rest) || event_may_be_placeholder(rest)) && event_read(rest, &event)) {
            if (is_listed(&event.view) || event.view.first > event.view.first_before)
                push(deletions, entry->head->idx, &event.view);
        }
        const uint64_t len = left > 1 ? wal_record_len(rest) : 0;
        rest = span_of(rest.ptr + len, rest.len - len);
    }
}

void deletions_on_cut(struct deletions *deletions, uint64_t from_idx)
{
    uncommitted_cut(&deletions->queue, from_idx);
    rebuild_queued(deletions);
}

void deletions_on_commit(struct deletions *deletions, uint64_t idx)
{
    struct uncommitted_item item;
    while (uncommitted_take(&deletions->queue, idx, &item)) {
        struct queued head;
        memcpy(&head, item.head.ptr, sizeof head);
        struct deletion deletion;
        for (struct span list = item.body; deletion_next(&list, &deletion);) {
            erasures_drop_below(&deletions->queued, head.partition, deletion.stream,
                                deletion.first);
            if (deletions->recovering)
                touch(deletions, head.partition, &deletion);
        }
        if (!deletions->recovering)
            apply(deletions, &head, item.body);
    }
    const size_t bytes_max =
        deletions_are_queued(deletions) ? (2 * deletions->queued_bytes) + QUEUED_SLACK_BYTES : 0;
    if (deletions->queued.records.len > bytes_max)
        rebuild_queued(deletions);
}

void deletions_take(struct deletions *deletions, const struct event_view *event)
{
    const struct queued head = head_of(event);
    apply(deletions, &head, event->deletes);
}

void deletions_set_length(struct deletions *deletions, uint32_t partition, uint64_t length,
                          uint64_t fingerprint)
{
    *slot_in(deletions, &deletions->lengths, partition) = length;
    *slot_in(deletions, &deletions->fingerprints, partition) = fingerprint;
}

/* An idempotency key gives a deletion the same id in two copies of a store, but not the same
 * time. */
uint64_t deletion_fingerprint(const struct event_view *event)
{
    return XXH3_64bits_withSeed(&event->event_id, sizeof event->event_id,
                                (event->sequence << 32) + event->timestamp_ms);
}

void deletions_withhold(struct deletions *deletions, uint32_t partition, uint64_t below)
{
    if (below == 0)
        return;
    uint64_t *withheld = slot_in(deletions, &deletions->withheld, partition);
    *withheld = max_u64(*withheld, below);
}

static void push(struct deletions *deletions, uint64_t idx, const struct event_view *event)
{
    const struct queued head = head_of(event);
    struct uncommitted_item item = {idx, span_of(&head, sizeof head), event->deletes};
    deletions->has_any = true;
    if (!head.is_listed) {
        deletions->scratch.len = 0;
        deletion_write(&deletions->scratch, &(struct deletion){.stream = event->stream,
                                                               .next = event->version + 1,
                                                               .first_before = event->first_before,
                                                               .first = event->first});
        item.body = buf_span(&deletions->scratch);
    }
    struct deletion deletion;
    for (struct span list = event->deletes; deletion_next(&list, &deletion);) {
        if (deletion_erases(&deletion))
            last_erasures_add(&deletions->last, event->partition, &deletion, event->sequence + 1);
    }
    uncommitted_push(&deletions->queue, &item);
    add_queued(deletions, &item);
}

static void add_queued(struct deletions *deletions, const struct uncommitted_item *item)
{
    struct queued head;
    struct deletion deletion;
    memcpy(&head, item->head.ptr, sizeof head);
    for (struct span list = item->body; deletion_next(&list, &deletion);) {
        if (deletion.first > deletion.first_before)
            erasures_add_range(&deletions->queued, head.partition, deletion.stream,
                               (struct erasure_range){deletion.first_before, deletion.first});
        for (size_t i = 0; i < deletion_version_count(deletion.versions); i++)
            erasures_add(&deletions->queued, head.partition, deletion.stream,
                         deletion_version(deletion.versions, i));
    }
}

static void rebuild_queued(struct deletions *deletions)
{
    struct uncommitted_item item;
    erasures_clear(&deletions->queued);
    for (size_t at = 0; uncommitted_next(&deletions->queue, &at, &item);)
        add_queued(deletions, &item);
    deletions->queued_bytes = deletions->queued.records.len;
}

static void touch(struct deletions *deletions, uint32_t partition, const struct deletion *deletion)
{
    struct touched *touched = &deletions->touched;
    const size_t count = deletion_version_count(deletion->versions);
    const uint64_t from = deletion->erased_below > 0 ? 0 : deletion->first_before;
    if (from < deletion->first)
        touched_add(touched, partition, deletion->stream,
                    (struct erasure_range){from, deletion->first});
    if (count > 0)
        touched_add(touched, partition, deletion->stream,
                    (struct erasure_range){deletion_version(deletion->versions, 0),
                                           deletion_version(deletion->versions, count - 1) + 1});
}

static void apply(struct deletions *deletions, const struct queued *head, struct span list)
{
    struct deletion deletion;
    deletions->changes++;
    deletions->newer += head->is_listed;
    if (head->is_listed)
        deletions_set_length(deletions, head->partition, head->version + 1, head->fingerprint);
    while (deletion_next(&list, &deletion)) {
        touch(deletions, head->partition, &deletion);
        deletions->rises += deletion.first > deletion.first_before;
        /* An append that trims updates the shared read cache (`shelf`) by itself. */
        if (deletions->shelf != NULL && head->is_listed)
            shelf_hide(deletions->shelf, head->partition, deletion.stream);
        if (deletion_erases(&deletion))
            add_erasures(deletions, head, &deletion);
    }
}

static void add_erasures(struct deletions *deletions, const struct queued *head,
                         const struct deletion *deletion)
{
    uint64_t *const times[] = {&deletions->since_ms, &deletions->newer_ms};
    for (unsigned i = 0; i < 2; i++) {
        if (*times[i] == 0 || head->timestamp_ms < *times[i])
            *times[i] = max_u64(head->timestamp_ms, 1);
    }
    if (deletion->erased_below > 0)
        erasures_add_below(&deletions->waiting, head->partition, deletion->stream,
                           deletion->erased_below);
    for (size_t i = 0; i < deletion_version_count(deletion->versions); i++)
        erasures_add(&deletions->waiting, head->partition, deletion->stream,
                     deletion_version(deletion->versions, i));
}

/* --- what others ask --- */

uint64_t deletions_first(const struct deletions *deletions, uint32_t partition, struct span stream,
                         uint64_t newest)
{
    if (newest == 0)
        return newest;
    const struct erasure_range range = erasures_range(&deletions->queued, partition, stream);
    return range.from < range.below ? range.from : newest;
}

bool deletions_will_take(const struct deletions *deletions, uint32_t partition, struct span stream,
                         uint64_t version)
{
    return erasures_have(&deletions->queued, partition, stream, version);
}

void deletions_hide(const struct deletions *deletions, struct event_view *event)
{
    if (erasures_have(&deletions->waiting, event->partition, event->stream, event->version))
        event_show_emptied(event);
}

/* Nobody can delete the events of `$deletions` itself. */
bool deletions_withholds(const struct deletions *deletions, const struct event_view *event)
{
    const uint32_t slot = slot_of(event->partition, wal_settings(deletions->wal)->bucket_count);
    return event->sequence < slot_value(&deletions->withheld, slot) &&
           (event->more & MORE_EMPTIED) == 0 && !is_listed(event);
}

uint64_t deletions_fullness(const struct deletions *deletions)
{
    const uint64_t places = max_u64(erasures_count(&deletions->waiting),
                                    deletions->waiting.records.len / BYTES_PER_ERASURE);
    return 100 * places / deletions->erasures_max;
}

/* --- passes --- */

void deletions_begin_pass(struct deletions *deletions, struct erased *ret_goal)
{
    const struct wal_config *config = wal_settings(deletions->wal);
    const size_t slots = slot_count(config->bucket, config->bucket_count, config->partition_count);
    erased_clear(ret_goal);
    ret_goal->idx = wal_commit_idx(deletions->wal);
    ret_goal->uncut = deletions->done.uncut;
    ret_goal->planned_end = deletions->done.planned_end;
    ret_goal->minds_tags = deletions->done.minds_tags;
    ret_goal->stamp = deletions->done.stamp;
    ret_goal->heritage = deletions->done.heritage;
    ret_goal->heritage_idx = deletions->done.heritage_idx;
    buf_append_span(&ret_goal->versions, buf_span(&deletions->lengths));
    buf_append_zeros(&ret_goal->versions, slots * sizeof(uint64_t) - deletions->lengths.len);
    buf_append_span(&ret_goal->fingerprints, buf_span(&deletions->fingerprints));
    buf_append_zeros(&ret_goal->fingerprints, ret_goal->versions.len - deletions->fingerprints.len);
    deletions->waiting.pass++;
    deletions->newer = deletions->newer_ms = 0;
}

void deletions_end_pass(struct deletions *deletions, struct erased *goal)
{
    erased_clear(&deletions->done);
    deletions->done = *goal;
    *goal = (struct erased){0};
    erasures_drop_older(&deletions->waiting);
    deletions->since_ms = deletions->newer_ms;
}
