/* Appends one child's share of each entry to that child's log, by the rules of share.h. The caller
 * passes the entries of the parent's log in order. */
#include "bucketd/core/split/share.h"

#include <lz4.h>

#include "bucketd/core/groups/state.h"
#include "bucketd/core/log/decode.h"
#include "bucketd/core/log/deletion.h"
#include "bucketd/core/log/event.h"
#include "bucketd/core/split/share_prepare.h"
#include "common/partition_map.h"
#include "proto/deletion.h"
#include "proto/lineage.h"

/* The NOOP, the BOUND and the mark that may precede an entry take less than this together. */
#define PRECEDING_BYTES_MAX 256U

static enum err add_transaction(struct share *share, const struct wal_entry *entry, uint64_t term);
static bool acknowledges_own(const struct wal_entry *entry, uint32_t bucket_count);
static bool may_erase(const struct event_view *event);
static enum err add_mark(struct share *share, uint64_t term, uint64_t idx);
static enum err add_events(struct share *share, const struct wal_entry *entry, uint32_t emptied);
static bool renumber_deletion(struct share *share, struct event_read *event, uint64_t idx);
static enum err add_prepare(struct share *share, const struct wal_entry *entry, uint64_t term);
static enum err add_settled(struct share *share, const struct wal_entry *entry, uint64_t term);
static bool forget_open(struct share *share, const struct uuid *transaction_id);
static enum err add_changes(struct share *share, const struct wal_entry *entry, uint64_t term);
static bool share_changes(struct share *share, const struct wal_entry *entry);
static struct span ages_of_positions(struct span ages);
static bool takes_change(struct share *share, const struct change *change);
static enum err add_bound(struct share *share, uint64_t term, uint64_t bound);

void share_release(struct share *share)
{
    buf_release(&share->open);
    buf_release(&share->changes.bytes);
    buf_release(&share->bytes);
    buf_release(&share->content);
    buf_release(&share->text);
}

/* Whoever adds a kind of entry must say here where it goes. */
enum err share_entry(struct share *share, const struct wal_entry *entry, uint64_t term)
{
    struct wal_record record;
    if (entry->head->kind == ENTRY_TX)
        return add_transaction(share, entry, term);
    if (wal_record_read(entry->bytes, &(struct wal_point){0}, &record) != NULL ||
        record.kind != entry->head->kind)
        return ERR_CORRUPT;
    switch (entry->head->kind) {
    case ENTRY_BOUND:
        return add_bound(share, term, record.position);
    case ENTRY_GROUP:
        return add_changes(share, entry, term);
    case ENTRY_PREPARE:
        return add_prepare(share, entry, term);
    case ENTRY_SETTLED:
        return add_settled(share, entry, term);
    case ENTRY_NOOP:
    case ENTRY_CONFIG:
    case ENTRY_STEP:
    case ENTRY_TX: /* was added above */
        return ERR_OK;
    }
    return ERR_INVALID;
}

bool share_is_heritage(const struct wal_entry *entry)
{
    struct event_read event;
    if (entry->head->kind == ENTRY_TX)
        return event_read(entry->bytes, &event) && may_erase(&event.view);
    struct change_reader reader = changes_read(wal_entry_changes(entry));
    while (changes_next(&reader)) {
        if (reader.change.kind == CHANGE_DIVIDED || reader.change.kind == CHANGE_COPIED)
            return true;
    }
    return false;
}

/* The mark names itself. A child that has got nothing since its last mark needs no other. */
enum err share_mark_heritage(struct share *share, uint64_t term)
{
    const uint64_t last_idx = share->log.last(share->log.ctx).idx;
    return last_idx > share->marked_idx ? add_mark(share, term, last_idx + 1) : ERR_OK;
}

/* Only a record of `$deletions` can grow, since it is compressed anew. A list of changes can't:
 * whatever the child's changes state, the parent's have stated before them. */
uint64_t share_bound(const struct wal_entry *entry)
{
    struct event_read event;
    uint64_t bytes = entry->bytes.len;
    if (entry->head->kind == ENTRY_TX && event_has_more(entry->bytes) &&
        event_read(entry->bytes, &event) && (event.view.more & MORE_DELETES) != 0)
        bytes += event.raw_len;
    return bytes + PRECEDING_BYTES_MAX;
}

/* --- transactions --- */

static enum err add_transaction(struct share *share, const struct wal_entry *entry, uint64_t term)
{
    const struct wal_config *config = share->config;
    if (bucket_of(entry->head->partition, config->bucket_count) != config->bucket)
        return ERR_OK;
    struct event_read event;
    uint32_t emptied = 0;
    size_t at = 0;
    do {
        if (!event_read(span_of(entry->bytes.ptr + at, entry->bytes.len - at), &event))
            return ERR_CORRUPT;
        emptied += (event.view.more & MORE_EMPTIED) != 0;
        at += event.len;
    } while (at < entry->bytes.len);
    if (!acknowledges_own(entry, config->bucket_count))
        return ERR_INVALID;
    enum err err = ERR_OK;
    /* Events take their term from the entry before, which may have gone to a sibling. */
    if (share->log.last(share->log.ctx).term != term)
        err = share->log.add_short(share->log.ctx, ENTRY_NOOP, term, (struct span){0});
    if (err == ERR_OK && event.view.position != 0 && share->marked_term != term)
        err = add_bound(share, term, POSITION_OLD_END);
    if (err == ERR_OK && may_erase(&event.view))
        err = add_mark(share, term, share->log.last(share->log.ctx).idx + 2);
    return err == ERR_OK ? add_events(share, entry, emptied) : err;
}

/* Checks that the consumer groups' events which a transaction acknowledges lie in the same child.
 * They have the hash of its own partition key, so only a collision puts one elsewhere. */
static bool acknowledges_own(const struct wal_entry *entry, uint32_t bucket_count)
{
    struct change_reader reader = changes_read(wal_entry_changes(entry));
    while (changes_next(&reader)) {
        if (bucket_of(reader.change.place.partition, bucket_count) !=
            bucket_of(entry->head->partition, bucket_count))
            return false;
    }
    return true;
}

/* An emptied event of `$deletions` no longer says what it did, so it counts as an erasure. */
static bool may_erase(const struct event_view *event)
{
    bool erases =
        (event->more & MORE_EMPTIED) != 0 && is_deletions(&event->partition_key, event->stream);
    struct span deletes = event->deletes;
    for (struct deletion deletion; !erases && deletion_next(&deletes, &deletion);)
        erases = deletion_erases(&deletion);
    return erases;
}

/* Writes a mark with the index of an erasure in the child. Clients' receipts name an erasure by its
 * index in the parent, and the marks keep them from being confirmed early. */
static enum err add_mark(struct share *share, uint64_t term, uint64_t idx)
{
    changes_clear(&share->changes);
    changes_add(&share->changes, &(struct change){.kind = CHANGE_DIVIDED, .divided_idx = idx});
    share->marked_idx = idx;
    return share->log.add_short(share->log.ctx, ENTRY_GROUP, term, buf_span(&share->changes.bytes));
}

/* An event of `$deletions` is a transaction of its own. */
static enum err add_events(struct share *share, const struct wal_entry *entry, uint32_t emptied)
{
    const struct share_log *log = &share->log;
    struct event_read event;
    if (!event_has_more(entry->bytes) || !event_read(entry->bytes, &event) ||
        (event.view.more & (MORE_DELETES | MORE_EMPTIED)) != MORE_DELETES)
        return log->add_transaction(log->ctx, entry->bytes, emptied);
    if (entry->head->count != 1 || !renumber_deletion(share, &event, log->last(log->ctx).idx + 1))
        return ERR_CORRUPT;
    return log->add_transaction(log->ctx, buf_span(&share->bytes), 0);
}

/* Writes the event into share->bytes, with `idx` as its `entry` (proto/deletion.h). */
static bool renumber_deletion(struct share *share, struct event_read *event, uint64_t idx)
{
    const struct event_view *view = &event->view;
    struct buf *text = &share->text;
    text->len = 0;
    if (event_complete(event, &share->content) != ERR_OK ||
        !deletion_renumber(view->metadata, idx, text))
        return false;
    const size_t metadata_len = text->len;
    buf_append_span(text, view->payload);

    struct span packed = {0};
    if ((event->flags & EVENT_LZ4) != 0) {
        share->content.len = 0;
        uint8_t *to = buf_reserve(&share->content, text->len);
        packed = span_of(to, (size_t)LZ4_compress_default((const char *)text->ptr, (char *)to,
                                                          (int)text->len, (int)text->len));
    }
    const struct event_place place = {.term = event->term,
                                      .sequence = view->sequence,
                                      .partition = view->partition,
                                      .count = 1,
                                      .partition_key = view->partition_key,
                                      .transaction_id = view->transaction_id};
    const struct wal_event anew = {.event_id = view->event_id,
                                   .version = view->version,
                                   .timestamp_ms = view->timestamp_ms,
                                   .position = view->position,
                                   .stream = view->stream,
                                   .name = view->name,
                                   .metadata = span_of(text->ptr, metadata_len),
                                   .payload =
                                       span_of(text->ptr + metadata_len, text->len - metadata_len),
                                   .extensions = view->extensions,
                                   .acks = event->acks,
                                   .first_before = view->first_before,
                                   .first = view->first,
                                   .deletes = view->deletes};
    share->bytes.len = 0;
    uint8_t *to = buf_reserve(&share->bytes, wal_entry_bound(&anew, 1));
    share->bytes.len = event_write(to, &place, &anew, packed.len > 0 ? &packed : NULL);
    return true;
}

/* --- transactions over several keys --- */

static enum err add_prepare(struct share *share, const struct wal_entry *entry, uint64_t term)
{
    struct prepare prepare;
    share->bytes.len = 0;
    if (!prepare_read(entry->bytes, &prepare, NULL) ||
        !share_prepare(&prepare, share->config, &share->bytes))
        return ERR_CORRUPT;
    if (!prepare.emptied && share->bytes.len == 0)
        return ERR_OK;
    buf_append(&share->open, &prepare.transaction_id, sizeof prepare.transaction_id);
    const enum err err =
        share->marked_term != term ? add_bound(share, term, POSITION_OLD_END) : ERR_OK;
    const struct span body = prepare.emptied ? wal_entry_body(entry) : buf_span(&share->bytes);
    return err == ERR_OK ? share->log.add_short(share->log.ctx, ENTRY_PREPARE, term, body) : err;
}

static enum err add_settled(struct share *share, const struct wal_entry *entry, uint64_t term)
{
    struct settled settled;
    if (!settled_read(entry->bytes, &settled) || !share_changes(share, entry))
        return ERR_CORRUPT;
    settled.changes = buf_span(&share->changes.bytes);
    if (!forget_open(share, &settled.transaction_id))
        return settled.changes.len == 0 ? ERR_OK : ERR_INVALID;
    share->bytes.len = 0;
    settled_write_body(&share->bytes, &settled);
    return share->log.add_short(share->log.ctx, ENTRY_SETTLED, term, buf_span(&share->bytes));
}

/* Returns false if the child got nothing of that prepare. */
static bool forget_open(struct share *share, const struct uuid *transaction_id)
{
    struct uuid *open = BUF_ITEMS(struct uuid, &share->open);
    const size_t count = BUF_COUNT(struct uuid, &share->open);
    for (size_t i = 0; i < count; i++) {
        if (uuid_equal(&open[i], transaction_id)) {
            open[i] = open[count - 1];
            share->open.len -= sizeof *open;
            return true;
        }
    }
    return false;
}

/* --- other entries --- */

static enum err add_changes(struct share *share, const struct wal_entry *entry, uint64_t term)
{
    const struct buf *bytes = &share->changes.bytes;
    if (!share_changes(share, entry))
        return ERR_CORRUPT;
    return bytes->len == 0
               ? ERR_OK
               : share->log.add_short(share->log.ctx, ENTRY_GROUP, term, buf_span(bytes));
}

/* Puts the child's changes into share->changes. Returns false if the entry's are malformed. */
static bool share_changes(struct share *share, const struct wal_entry *entry)
{
    struct change_reader reader = changes_read(wal_entry_changes(entry));
    struct changes *changes = &share->changes;
    changes_clear(changes);
    while (changes_next(&reader)) {
        struct change change = reader.change;
        if (change.kind == CHANGE_AGES)
            change.ages = ages_of_positions(change.ages);
        if (!takes_change(share, &change))
            continue;
        changes_add(changes, &change);
    }
    return !reader.at.bad;
}

/* An age records when the log had reached a point: an entry's index or, later, a position. Returns
 * the ages from the first position on, because a child numbers its entries anew. */
static struct span ages_of_positions(struct span ages)
{
    struct recorded_age age;
    for (struct span rest = ages; recorded_age_next(&rest, &age) && age.point < POSITION_OLD_END;)
        ages = rest;
    return ages;
}

/* Whether the child gets this change. The lineage, the store's list of restores, lies in one fixed
 * bucket. A split's own records stay in the parent. */
static bool takes_change(struct share *share, const struct change *change)
{
    const struct wal_config *config = share->config;
    switch (change->kind) {
    case CHANGE_CREATE: {
        const struct groups of_child = {.bucket = config->bucket,
                                        .bucket_count = config->bucket_count,
                                        .partition_count = config->partition_count};
        const struct key key = key_parse(change->key, config->partition_count);
        uint32_t first;
        share->has_group[change->group] = groups_partitions(&of_child, &key, &first) > 0;
        break;
    }
    case CHANGE_AGES:
        return change->ages.len > 0;
    case CHANGE_LINEAGE:
        return config->bucket == LINEAGE_BUCKET;
    case CHANGE_DIVIDED: /* The children get marks of their own. */
    case CHANGE_PLAN:
    case CHANGE_COPIED:
        return false;
    case CHANGE_DESTROY:
    case CHANGE_NAME:
    case CHANGE_FORGET:
    case CHANGE_CONFIG:
        break;
    case CHANGE_NEXT:
    case CHANGE_CLEAR:
    case CHANGE_ADD:
    case CHANGE_WAIT:
    case CHANGE_HOLD:
    case CHANGE_DONE:
        return bucket_of(change->place.partition, config->bucket_count) == config->bucket;
    }
    return share->has_group[change->group];
}

static enum err add_bound(struct share *share, uint64_t term, uint64_t bound)
{
    if (bound == POSITION_OLD_END)
        share->marked_term = term;
    return share->log.add_short(share->log.ctx, ENTRY_BOUND, term, span_of(&bound, sizeof bound));
}
