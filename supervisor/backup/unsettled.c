/* The events of an emptied prepare still exist beyond the cut, as ordinary entries: the
 * transaction's parts, which `behind` collects. The commit record is the part with the event
 * commit_event, whose id tells its bucket.
 *
 * 1. Each log is read before it is cut. An emptied prepare without a settlement up to the cut is
 *    noted, and so are its parts and its settlement beyond the cut.
 * 2. After all logs are cut, each noted transaction's commit record is looked for in the log that
 *    decides it.
 * 3. A new segment settles each prepare. If the transaction had committed, and the restored store
 *    has its commit record or another part, its parts are appended first. Otherwise it is aborted.
 *
 * So such a transaction is restored as a whole, or not at all. The exception is a settlement that
 * the backup lacks: that prepare is aborted, and counted as lost. */
#include "supervisor/backup/unsettled.h"

#include <stdlib.h>
#include <time.h>

#include "bucketd/core/log/entries.h"
#include "bucketd/core/log/event.h"
#include "bucketd/core/log/prepare.h"
#include "bucketd/core/repair/rewrite.h"
#include "bucketd/readonly/cut_point.h"

/* The id is provisional: adopt_log gives the disk one of its own. */
#define DISK_ID_FOR_NOW 1U
#define MS_PER_S        1000U

struct unsettled_prepare {
    struct uuid transaction_id, commit_event;
    uint64_t position;
    bool has_end;    /* `behind` has its ENTRY_SETTLED. */
    bool ends_well;  /* The settlement commits. */
    bool has_commit; /* The restored store has an event of the transaction. */
};

struct writing {
    const struct unsettled *unsettled;
    struct rewrite rewrite;
    struct buf bytes;
};

static bool has_all_ends(const struct unsettled *unsettled);
static void note_kept(struct unsettled *unsettled, const struct wal_entry *entry);
static void note_behind(struct unsettled *unsettled, const struct wal_entry *entry);
static void note_part(void *ctx, const struct wal_entry *entry);
static struct unsettled_prepare *prepare_of(const struct unsettled *unsettled,
                                            const struct wal_entry *entry);
static enum err write_entries(struct writing *writing, uint64_t *ret_lost);
static enum err write_part(struct writing *writing, const struct wal_entry *entry);
static enum err write_settled(struct writing *writing, const struct settled *settled);
static void renumber_event(struct buf *out, struct event_read *event, uint64_t sequence);

static size_t count_of(const struct unsettled *unsettled)
{
    return BUF_COUNT(struct unsettled_prepare, &unsettled->prepares);
}

static struct unsettled_prepare *prepare_at(const struct unsettled *unsettled, size_t i)
{
    return &BUF_ITEMS(struct unsettled_prepare, &unsettled->prepares)[i];
}

void unsettled_read_segment(struct unsettled *unsettled, struct disk *disk,
                            const struct wal_config *wal, uint64_t segment, uint64_t last_idx)
{
    struct entries entries;
    if (entries_open(&entries, disk, wal, segment) != ERR_OK) {
        unsettled_release(unsettled);
        return;
    }
    const uint64_t end = entries.front.footer.last_idx;
    bool intact = entries.front.sealed;
    while (intact && entries.idx < end && (entries.idx < last_idx || !has_all_ends(unsettled))) {
        struct entry_head head;
        struct span bytes;
        intact = entries_next(&entries, end, &head, &bytes) == ERR_OK;
        if (!intact)
            break;
        const struct wal_entry entry = {
            .head = &head, .bytes = span_of(bytes.ptr + sizeof head, bytes.len - sizeof head)};
        if (head.idx <= last_idx)
            note_kept(unsettled, &entry);
        else
            note_behind(unsettled, &entry);
    }
    entries_close(&entries);
    if (!intact)
        unsettled_release(unsettled);
}

void unsettled_read(struct unsettled *unsettled, const struct unsettled_log *log, uint64_t last_idx)
{
    for (uint64_t segment = 0; segment < log->segments; segment++)
        unsettled_read_segment(unsettled, log->disk, log->wal, segment, last_idx);
}

/* Step 2. A commit record lies above all prepares of its transaction, so the search ends at the
 * lowest of those. Any other part proves the commit too. */
enum err unsettled_decide(struct unsettled *unsettled, const struct unsettled_log *deciding,
                          uint64_t last_idx)
{
    const struct wal_config *wal = deciding->wal;
    struct cut_point cut;
    struct cut_point_search search = {.disk = deciding->disk,
                                      .wal = wal,
                                      .position = UINT64_MAX,
                                      .last_idx = last_idx,
                                      .segment = deciding->segments - 1,
                                      .on_beyond = note_part,
                                      .ctx = unsettled};
    for (size_t i = 0; i < count_of(unsettled); i++) {
        const struct unsettled_prepare *prepare = prepare_at(unsettled, i);
        const uint32_t partition = uuid_hash(&prepare->commit_event) % wal->partition_count;
        if (prepare->ends_well && bucket_of(partition, wal->bucket_count) == wal->bucket)
            search.position = min_u64(search.position, prepare->position);
    }
    return search.position == UINT64_MAX ? ERR_OK : cut_point_find(&search, &cut);
}

enum err unsettled_write(const struct unsettled *unsettled, const struct unsettled_log *log,
                         struct unsettled_written *ret_written)
{
    struct rewrite_start start = {.segment = log->segments,
                                  .disk_id = DISK_ID_FOR_NOW,
                                  .begun_ms = (uint64_t)time(NULL) * MS_PER_S};
    struct writing writing = {.unsettled = unsettled};
    uint64_t lost = 0;
    enum err err = wal_start_read(log->disk, log->wal, start.segment, &start.state, &start.config);
    if (err != ERR_OK)
        return err;
    err = rewrite_begin(&writing.rewrite, log->disk, log->wal, &start, UINT64_MAX, NULL);
    if (err == ERR_OK)
        err = write_entries(&writing, &lost);
    if (err == ERR_OK)
        err = rewrite_seal(&writing.rewrite);
    if (err == ERR_OK)
        err = rewrite_publish(&writing.rewrite);
    if (err == ERR_OK)
        *ret_written = (struct unsettled_written){.events = writing.rewrite.events, .lost = lost};
    rewrite_release(&writing.rewrite);
    buf_release(&writing.bytes);
    free(start.state.next_seq);
    return err;
}

void unsettled_release(struct unsettled *unsettled)
{
    buf_release(&unsettled->prepares);
    buf_release(&unsettled->behind);
}

/* --- step 1: reading --- */

static bool has_all_ends(const struct unsettled *unsettled)
{
    for (size_t i = 0; i < count_of(unsettled); i++) {
        if (!prepare_at(unsettled, i)->has_end)
            return false;
    }
    return true;
}

static void note_kept(struct unsettled *unsettled, const struct wal_entry *entry)
{
    struct prepare prepare;
    if (entry->head->kind == ENTRY_PREPARE && prepare_read(entry->bytes, &prepare, NULL) &&
        prepare.emptied) {
        const struct unsettled_prepare open = {.transaction_id = prepare.transaction_id,
                                               .commit_event = prepare.commit_event,
                                               .position = prepare.position};
        buf_append(&unsettled->prepares, &open, sizeof open);
    }
    struct unsettled_prepare *open = prepare_of(unsettled, entry);
    if (open != NULL && entry->head->kind == ENTRY_TX) {
        open->has_commit = true;
    } else if (open != NULL) {
        *open = *prepare_at(unsettled, count_of(unsettled) - 1);
        unsettled->prepares.len -= sizeof *open;
    }
}

static void note_behind(struct unsettled *unsettled, const struct wal_entry *entry)
{
    struct unsettled_prepare *open = prepare_of(unsettled, entry);
    struct settled settled;
    if (open == NULL || open->has_end)
        return;
    if (entry->head->kind == ENTRY_SETTLED && settled_read(entry->bytes, &settled)) {
        open->has_end = true;
        open->ends_well = settled.committed;
    }
    buf_append(&unsettled->behind, entry->head, sizeof *entry->head);
    buf_append_span(&unsettled->behind, entry->bytes);
}

static void note_part(void *ctx, const struct wal_entry *entry)
{
    struct unsettled_prepare *open = prepare_of(ctx, entry);
    if (open != NULL && entry->head->kind == ENTRY_TX)
        open->has_commit = true;
}

/* Returns false unless the entry is of a kind that can follow a prepare in its transaction. */
static bool transaction_of(const struct wal_entry *entry, struct uuid *ret_id)
{
    struct event_read first;
    struct settled settled;
    switch (entry->head->kind) {
    case ENTRY_TX:
        if (!event_read(entry->bytes, &first))
            break;
        *ret_id = first.view.transaction_id;
        return true;
    case ENTRY_SETTLED:
        if (!settled_read(entry->bytes, &settled))
            break;
        *ret_id = settled.transaction_id;
        return true;
    case ENTRY_NOOP:
    case ENTRY_CONFIG:
    case ENTRY_GROUP:
    case ENTRY_BOUND:
    case ENTRY_STEP:
    case ENTRY_PREPARE:
        break;
    }
    return false;
}

/* Returns the prepare of which this entry is a part or the settlement, or NULL. */
static struct unsettled_prepare *prepare_of(const struct unsettled *unsettled,
                                            const struct wal_entry *entry)
{
    struct uuid id;
    if (unsettled_is_empty(unsettled) || !transaction_of(entry, &id))
        return NULL;
    for (size_t i = 0; i < count_of(unsettled); i++) {
        if (uuid_equal(&prepare_at(unsettled, i)->transaction_id, &id))
            return prepare_at(unsettled, i);
    }
    return NULL;
}

/* --- step 3: writing --- */

static bool commits(const struct unsettled_prepare *prepare)
{
    return prepare->ends_well && prepare->has_commit;
}

static enum err write_entries(struct writing *writing, uint64_t *ret_lost)
{
    const struct unsettled *unsettled = writing->unsettled;
    /* The parts may be those of a divided bucket, with positions outside this one's lane. This
     * bound allows that (division.h). */
    const uint64_t mark = POSITION_OLD_END;
    enum err err = rewrite_add_short(&writing->rewrite, ENTRY_BOUND,
                                     writing->rewrite.state.last_term, span_of(&mark, sizeof mark));
    struct entry_head head;
    for (size_t at = 0; err == ERR_OK && at < unsettled->behind.len; at += head.len) {
        memcpy(&head, unsettled->behind.ptr + at, sizeof head);
        const struct wal_entry entry = {
            .head = &head,
            .bytes = span_of(unsettled->behind.ptr + at + sizeof head, head.len - sizeof head)};
        struct settled settled;
        if (!commits(prepare_of(unsettled, &entry)))
            continue;
        err = head.kind == ENTRY_SETTLED && settled_read(entry.bytes, &settled)
                  ? write_settled(writing, &settled)
                  : write_part(writing, &entry);
    }
    for (size_t i = 0; err == ERR_OK && i < count_of(unsettled); i++) {
        const struct unsettled_prepare *prepare = prepare_at(unsettled, i);
        *ret_lost += !prepare->has_end;
        if (!commits(prepare))
            err = write_settled(writing,
                                &(struct settled){.transaction_id = prepare->transaction_id});
    }
    return err;
}

/* Appends a part with new sequences. Its key was locked, so its versions still follow. */
static enum err write_part(struct writing *writing, const struct wal_entry *entry)
{
    struct rewrite *rewrite = &writing->rewrite;
    uint64_t sequence =
        rewrite->state.next_seq[slot_of(entry->head->partition, rewrite->config.bucket_count)];
    struct event_read event;
    writing->bytes.len = 0;
    for (size_t at = 0; at < entry->bytes.len; at += event.len) {
        if (!event_read(span_of(entry->bytes.ptr + at, entry->bytes.len - at), &event))
            return ERR_CORRUPT;
        rewrite->emptied += (event.view.more & MORE_EMPTIED) != 0;
        renumber_event(&writing->bytes, &event, sequence++);
    }
    return rewrite_add_records(rewrite, buf_span(&writing->bytes));
}

static enum err write_settled(struct writing *writing, const struct settled *settled)
{
    writing->bytes.len = 0;
    settled_write_body(&writing->bytes, settled);
    return rewrite_add_short(&writing->rewrite, ENTRY_SETTLED, writing->rewrite.state.last_term,
                             buf_span(&writing->bytes));
}

/* Encodes the event with another sequence, and the term of the entry before. Compressed data is
 * copied as it is. */
static void renumber_event(struct buf *out, struct event_read *event, uint64_t sequence)
{
    const struct event_view *view = &event->view;
    const struct event_place place = {.sequence = sequence,
                                      .partition = view->partition,
                                      .index = event->index,
                                      .count = view->count,
                                      .partition_key = view->partition_key,
                                      .transaction_id = view->transaction_id};
    uint8_t *to = buf_reserve(out, EVENT_BYTES_BOUND + event->len);
    if ((view->more & MORE_EMPTIED) != 0) {
        event->term = 0;
        event->view.sequence = sequence;
        out->len += event_write_emptied(to, event, event->chain);
        return;
    }
    const bool is_packed = (event->flags & EVENT_LZ4) != 0;
    const uint8_t *data = event->data.ptr;
    const struct wal_event anew = {.event_id = view->event_id,
                                   .version = view->version,
                                   .timestamp_ms = view->timestamp_ms,
                                   .position = view->position,
                                   .stream = view->stream,
                                   .name = view->name,
                                   .metadata = span_of(data, event->metadata_len),
                                   .payload = span_of(is_packed ? data : data + event->metadata_len,
                                                      event->raw_len - event->metadata_len),
                                   .tags = view->tags,
                                   .extensions = view->extensions,
                                   .acks = event->acks,
                                   .first_before = view->first_before,
                                   .first = view->first,
                                   .events_in_all = view->events_in_all};
    out->len += event_write(to, &place, &anew, is_packed ? &event->data : NULL);
}
