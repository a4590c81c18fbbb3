/* Deletions wait in a queue until they are committed; erasures in a set until they are carried out.
 */
#include "bucketd/core/deletion/deletions.h"

#include "bucketd/core/log/decode.h"
#include "bucketd/core/log/event.h"

#define QUEUE_KEEP_BYTES (1U << 20)
/* Names may be long: the set is also full when it has so many bytes for each of its places. */
#define BYTES_PER_ERASURE 64U

/* An event that deletes or trims. Its deletions follow it in the queue. */
struct queued {
    uint64_t idx, len;
    uint64_t version, timestamp_ms;
    uint32_t partition;
    bool is_listed; /* in `$deletions`; false: an append that trims its own stream */
};

static void push(struct deletions *deletions, uint64_t idx, const struct event_view *event);
static struct span peek(const struct deletions *deletions, size_t at, struct queued *ret_head);
static void apply(struct deletions *deletions, const struct queued *head, struct span list);
static void add_erasures(struct deletions *deletions, const struct queued *head,
                         const struct deletion *deletion);
static bool find_queued(const struct deletions *deletions, uint32_t partition, struct span stream,
                        size_t *at, struct deletion *ret_deletion);

static struct queued head_of(uint64_t idx, const struct event_view *event)
{
    return (struct queued){.idx = idx,
                           .version = event->version,
                           .timestamp_ms = event->timestamp_ms,
                           .partition = event->partition,
                           .is_listed = (event->more & MORE_DELETES) != 0};
}

void deletions_release(struct deletions *deletions)
{
    buf_release(&deletions->queue);
    buf_release(&deletions->lengths);
    erasures_clear(&deletions->waiting);
    progress_clear(&deletions->done);
}

/* --- the log goes on --- */

void deletions_on_entry(struct deletions *deletions, const struct wal_entry *entry)
{
    struct span rest = entry->bytes;
    struct event_read event;
    for (uint32_t left = entry->head->count; left > 0; left--) {
        if (event_has_more(rest) && event_read(rest, &event)) {
            deletions->possible |= (event.view.more & ~MORE_ACKS) != 0;
            if (event.view.deletes.len > 0 || event.view.first > event.view.first_before)
                push(deletions, entry->head->idx, &event.view);
        }
        const uint64_t len = left > 1 ? wal_record_len(rest) : 0;
        rest = span_of(rest.ptr + len, rest.len - len);
    }
}

void deletions_on_cut(struct deletions *deletions, uint64_t from_idx)
{
    struct queued head;
    for (size_t at = deletions->queue_at; at < deletions->queue.len; at += sizeof head + head.len) {
        (void)peek(deletions, at, &head);
        if (head.idx >= from_idx)
            deletions->queue.len = at;
    }
}

void deletions_on_commit(struct deletions *deletions, uint64_t idx)
{
    struct queued head;
    while (deletions->queue_at < deletions->queue.len) {
        const struct span list = peek(deletions, deletions->queue_at, &head);
        if (head.idx > idx)
            break;
        deletions->queue_at += sizeof head + head.len;
        if (!deletions->recovering)
            apply(deletions, &head, list);
    }
    if (deletions->queue_at > deletions->queue.len / 2) {
        buf_consume(&deletions->queue, deletions->queue_at);
        deletions->queue_at = 0;
        if (deletions->queue.len == 0)
            buf_clear(&deletions->queue, QUEUE_KEEP_BYTES);
    }
}

void deletions_take(struct deletions *deletions, const struct event_view *event)
{
    const struct queued head = head_of(0, event);
    apply(deletions, &head, event->deletes);
}

void deletions_set_length(struct deletions *deletions, uint32_t partition, uint64_t length)
{
    const uint32_t slot = partition / wal_settings(deletions->wal)->bucket_count;
    while (BUF_COUNT(uint64_t, &deletions->lengths) <= slot)
        BUF_PUSH(uint64_t, &deletions->lengths, 0);
    BUF_ITEMS(uint64_t, &deletions->lengths)[slot] = length;
}

static void push(struct deletions *deletions, uint64_t idx, const struct event_view *event)
{
    struct buf *queue = &deletions->queue;
    struct queued head = head_of(idx, event);
    const size_t at = queue->len;
    buf_append_zeros(queue, sizeof head);
    if (head.is_listed)
        buf_append_span(queue, event->deletes);
    else
        deletion_write(queue, &(struct deletion){.stream = event->stream,
                                                 .next = event->version + 1,
                                                 .first_before = event->first_before,
                                                 .first = event->first});
    head.len = queue->len - at - sizeof head;
    memcpy(queue->ptr + at, &head, sizeof head);
}

static struct span peek(const struct deletions *deletions, size_t at, struct queued *ret_head)
{
    memcpy(ret_head, deletions->queue.ptr + at, sizeof *ret_head);
    return span_of(deletions->queue.ptr + at + sizeof *ret_head, ret_head->len);
}

static void apply(struct deletions *deletions, const struct queued *head, struct span list)
{
    struct deletion deletion;
    deletions->changes++;
    deletions->newer += head->is_listed;
    if (head->is_listed)
        deletions_set_length(deletions, head->partition, head->version + 1);
    while (deletion_next(&list, &deletion)) {
        deletions->rises += deletion.first > deletion.first_before;
        if (deletions->shelf != NULL)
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
    struct deletion oldest;
    size_t at = deletions->queue_at;
    if (newest == 0 || PLANTED(wal_settings(deletions->wal), PLANT_RISE_EARLY))
        return newest;
    return find_queued(deletions, partition, stream, &at, &oldest) ? oldest.first_before : newest;
}

bool deletions_will_take(const struct deletions *deletions, uint32_t partition, struct span stream,
                         uint64_t version)
{
    struct deletion deletion;
    for (size_t at = deletions->queue_at;
         find_queued(deletions, partition, stream, &at, &deletion);) {
        if (deletion_takes(&deletion, version))
            return true;
    }
    return false;
}

/* The next deletion of a stream in the queue; *at moves behind its event. */
static bool find_queued(const struct deletions *deletions, uint32_t partition, struct span stream,
                        size_t *at, struct deletion *ret_deletion)
{
    while (*at < deletions->queue.len) {
        struct queued head;
        struct span list = peek(deletions, *at, &head);
        *at += sizeof head + head.len;
        while (head.partition == partition && deletion_next(&list, ret_deletion)) {
            if (span_equal(ret_deletion->stream, stream))
                return true;
        }
    }
    return false;
}

void deletions_hide(const struct deletions *deletions, struct event_view *event)
{
    if (erasures_have(&deletions->waiting, event->partition, event->stream, event->version))
        event_show_emptied(event);
}

uint64_t deletions_fullness(const struct deletions *deletions)
{
    const uint64_t places = max_u64(erasures_count(&deletions->waiting),
                                    deletions->waiting.records.len / BYTES_PER_ERASURE);
    return 100 * places / deletions->erasures_max;
}

/* --- rounds --- */

void deletions_begin_round(struct deletions *deletions, struct progress *ret_goal)
{
    const struct wal_config *config = wal_settings(deletions->wal);
    const size_t slots =
        wal_slot_count(config->bucket, config->bucket_count, config->partition_count);
    progress_clear(ret_goal);
    ret_goal->idx = wal_commit_idx(deletions->wal);
    ret_goal->uncut = deletions->done.uncut;
    buf_append_span(&ret_goal->versions, buf_span(&deletions->lengths));
    buf_append_zeros(&ret_goal->versions, slots * sizeof(uint64_t) - deletions->lengths.len);
    deletions->waiting.round++;
    deletions->newer = deletions->newer_ms = 0;
}

void deletions_end_round(struct deletions *deletions, struct progress *goal)
{
    progress_clear(&deletions->done);
    deletions->done = *goal;
    *goal = (struct progress){0};
    erasures_drop_older(&deletions->waiting);
    deletions->since_ms = deletions->newer_ms;
}
