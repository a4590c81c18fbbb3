/* Where each entry of a divided bucket goes. */
#include "bucketd/core/division.h"

#include <inttypes.h>
#include <lz4.h>
#include <stdlib.h>

#include "bucketd/core/division_prepare.h"
#include "bucketd/core/groups/state.h"
#include "bucketd/core/log/deletion.h"
#include "bucketd/core/log/entries.h"
#include "bucketd/core/log/event.h"
#include "bucketd/core/repair/rewrite.h"
#include "common/partition_map.h"
#include "proto/deletion.h"
#include "proto/lineage.h"

/* adopt_log gives each disk an id of its own. */
#define DISK_ID_FOR_NOW 1U

struct child {
    struct division_child *own;
    struct rewrite_start next; /* of its open segment, or of the next one; but for `config` */
    struct wal_config_at in_force;
    struct rewrite rewrite; /* has a file from the segment's first entry on */
    uint64_t marked_term;   /* the last that has the BOUND for the parent's lane */
    bool has_group[GROUPS_MAX];
    struct buf open; /* struct uuid: the transactions of its prepares that aren't settled */
};

struct division {
    const struct division_task *task;
    struct child *children;
    struct child *by_bucket[BUCKET_COUNT_MAX]; /* NULL: it isn't written now */
    struct wal_point last;                     /* of the parent's entries that were divided */
    uint64_t high;                             /* of their positions and bounds */
    struct changes changes;
    struct buf bytes, content, text;
};

static void init(struct division *division);
static void release(struct division *division);
static enum err divide_segment(struct division *division, uint64_t segment);
static enum err divide_entries(struct division *division, struct entries *entries);
static enum err divide_entry(struct division *division, const struct wal_entry *entry);
static enum err divide_transaction(struct division *division, const struct wal_entry *entry);
static bool acknowledges_own(const struct wal_entry *entry, uint32_t bucket_count);
static bool may_erase(const struct event_view *event);
static enum err mark_erasure(struct division *division, struct child *child, uint64_t term);
static enum err add_transaction(struct division *division, struct child *child,
                                const struct wal_entry *entry);
static bool renumber_deletion(struct division *division, struct event_read *event, uint64_t idx);
static enum err add_prepare(struct division *division, struct child *child,
                            const struct wal_entry *entry);
static enum err add_settled(struct division *division, struct child *child,
                            const struct wal_entry *entry);
static bool forget_open(struct child *child, const struct uuid *transaction_id);
static enum err add_config(struct division *division, struct child *child,
                           const struct wal_entry *entry);
static enum err add_changes(struct division *division, struct child *child,
                            const struct wal_entry *entry);
static bool share_changes(struct division *division, struct child *child,
                          const struct wal_entry *entry);
static struct span ages_of_positions(struct span ages);
static bool takes_change(struct child *child, const struct change *change);
static enum err add_bound(struct child *child, uint64_t term, uint64_t bound);
static enum err add_short(struct child *child, enum entry_kind kind, uint64_t term,
                          struct span body);
static enum err open_segment(struct child *child);
static enum err seal_segment(struct child *child);
static const struct wal_state *state_of(const struct child *child);

enum err division_run(const struct division_task *task, uint64_t *ret_segment)
{
    struct division division = {.task = task};
    enum err err = ERR_OK;
    init(&division);
    for (uint64_t segment = 0; err == ERR_OK && segment < task->segments; segment++) {
        *ret_segment = segment;
        err = divide_segment(&division, segment);
    }
    release(&division);
    return err == ERR_NOTFOUND ? ERR_CORRUPT : err;
}

static void init(struct division *division)
{
    const struct division_task *task = division->task;
    division->children = calloc(task->child_count, sizeof *division->children);
    ASSERT(division->children != NULL);
    for (uint32_t i = 0; i < task->child_count; i++) {
        struct child *child = &division->children[i];
        const struct wal_config *config = &task->children[i].config;
        ASSERT(bucket_of(config->bucket, task->config->bucket_count) == task->config->bucket);
        child->own = &task->children[i];
        child->next.disk_id = DISK_ID_FOR_NOW;
        child->next.state.next_seq = calloc(
            slot_count_bound(config->bucket_count, config->partition_count), sizeof(uint64_t));
        ASSERT(child->next.state.next_seq != NULL);
        division->by_bucket[config->bucket] = child;
    }
}

static void release(struct division *division)
{
    for (uint32_t i = 0; i < division->task->child_count; i++) {
        rewrite_release(&division->children[i].rewrite);
        free(division->children[i].next.state.next_seq);
        buf_release(&division->children[i].open);
    }
    free(division->children);
    buf_release(&division->changes.bytes);
    buf_release(&division->bytes);
    buf_release(&division->content);
    buf_release(&division->text);
}

/* --- the parent --- */

static enum err divide_segment(struct division *division, uint64_t segment)
{
    const struct division_task *task = division->task;
    struct entries entries;
    enum err err = entries_open(&entries, task->disk, task->config, segment);
    if (err != ERR_OK)
        return err;
    for (uint32_t i = 0; i < task->child_count; i++)
        division->children[i].next.begun_ms = entries.front.header.begun_ms;
    err = divide_entries(division, &entries);
    entries_close(&entries);
    const bool ends = segment + 1 == task->segments;
    for (uint32_t i = 0; err == ERR_OK && i < task->child_count; i++) {
        struct child *child = &division->children[i];
        /* Its next event must come above those of its siblings, too. */
        if (ends && state_of(child)->stamps.high < division->high)
            err = add_bound(child, division->last.term, division->high);
        if (err == ERR_OK)
            err = seal_segment(child);
    }
    return err;
}

static enum err divide_entries(struct division *division, struct entries *entries)
{
    const struct division_task *task = division->task;
    const struct wal_front *front = &entries->front;
    const struct wal_point before = wal_state_point(&entries->begin.state);
    const uint64_t last_idx =
        min_u64(task->last_idx, front->sealed ? front->footer.last_idx : UINT64_MAX);
    uint64_t told = 0;
    if (!wal_point_equal(&before, &division->last))
        return ERR_CORRUPT;
    while (entries->idx < last_idx) {
        struct entry_head head;
        struct span bytes;
        enum err err = entries_next(entries, last_idx, &head, &bytes);
        if (err != ERR_OK)
            return err;
        const struct wal_entry entry = {
            .head = &head, .bytes = span_of(bytes.ptr + sizeof head, bytes.len - sizeof head)};
        err = divide_entry(division, &entry);
        if (err != ERR_OK)
            return err;
        division->last = (struct wal_point){head.idx, head.term, head.chain};
        if (task->on_read != NULL && entries->read.next.offset > told) {
            task->on_read(task->ctx, entries->read.next.offset - told);
            told = entries->read.next.offset;
        }
    }
    return ERR_OK;
}

/* Whoever adds a kind of entry must say here where it goes. */
static enum err divide_entry(struct division *division, const struct wal_entry *entry)
{
    const struct entry_head *head = entry->head;
    struct wal_record record;
    if (head->kind == ENTRY_TX)
        return divide_transaction(division, entry);
    if (wal_record_read(entry->bytes, &(struct wal_point){0}, &record) != NULL)
        return ERR_CORRUPT;
    division->high = max_u64(division->high, record.position);
    enum err err = ERR_OK;
    for (uint32_t i = 0; err == ERR_OK && i < division->task->child_count; i++) {
        struct child *child = &division->children[i];
        switch (head->kind) {
        case ENTRY_NOOP:
            err = add_short(child, ENTRY_NOOP, head->term, (struct span){0});
            continue;
        case ENTRY_BOUND:
            err = add_bound(child, head->term, record.position);
            continue;
        case ENTRY_CONFIG:
            err = add_config(division, child, entry);
            continue;
        case ENTRY_GROUP:
            err = add_changes(division, child, entry);
            continue;
        case ENTRY_PREPARE:
            err = add_prepare(division, child, entry);
            continue;
        case ENTRY_SETTLED:
            err = add_settled(division, child, entry);
            continue;
        case ENTRY_TX: /* it goes to one child, above */
            break;
        }
        err = ERR_INVALID;
    }
    return err;
}

/* --- transactions --- */

static enum err divide_transaction(struct division *division, const struct wal_entry *entry)
{
    const struct entry_head *head = entry->head;
    const uint32_t bucket_count = division->task->children[0].config.bucket_count;
    struct child *child = division->by_bucket[bucket_of(head->partition, bucket_count)];
    struct event_read event;
    uint32_t emptied = 0;
    size_t at = 0;
    do {
        if (!event_read(span_of(entry->bytes.ptr + at, entry->bytes.len - at), &event))
            return ERR_CORRUPT;
        emptied += (event.view.more & MORE_EMPTIED) != 0;
        at += event.len;
    } while (at < entry->bytes.len);
    division->high = max_u64(division->high, event.view.position);
    if (child == NULL)
        return ERR_OK;
    if (!acknowledges_own(entry, bucket_count))
        return ERR_INVALID;
    enum err err = open_segment(child);
    /* Events take their term from the entry before, which may have gone to a sibling. */
    if (err == ERR_OK && state_of(child)->last_term != head->term)
        err = add_short(child, ENTRY_NOOP, head->term, (struct span){0});
    if (err == ERR_OK && event.view.position != 0 && child->marked_term != head->term)
        err = add_bound(child, head->term, POSITION_OLD_END);
    if (err == ERR_OK && division->task->marks_erasures && may_erase(&event.view))
        err = mark_erasure(division, child, head->term);
    child->rewrite.emptied += emptied;
    return err == ERR_OK ? add_transaction(division, child, entry) : err;
}

/* A transaction acknowledges only events with the tag of its own partition key. Another partition
 * would take a collision of tags. */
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

/* A record that has been trimmed no longer says what it did. */
static bool may_erase(const struct event_view *event)
{
    bool erases =
        (event->more & MORE_EMPTIED) != 0 && is_deletions(&event->partition_key, event->stream);
    struct span deletes = event->deletes;
    for (struct deletion deletion; !erases && deletion_next(&deletes, &deletion);)
        erases = deletion_erases(&deletion);
    return erases;
}

static enum err mark_erasure(struct division *division, struct child *child, uint64_t term)
{
    const uint64_t mark_idx = state_of(child)->last_idx + 1;
    changes_clear(&division->changes);
    changes_add(&division->changes,
                &(struct change){.kind = CHANGE_DIVIDED, .divided_idx = mark_idx + 1});
    child->own->has_marks = true;
    return add_short(child, ENTRY_GROUP, term, buf_span(&division->changes.bytes));
}

/* An event of `$deletions` is a transaction of its own. */
static enum err add_transaction(struct division *division, struct child *child,
                                const struct wal_entry *entry)
{
    struct event_read event;
    if (!event_has_more(entry->bytes) || !event_read(entry->bytes, &event) ||
        (event.view.more & (MORE_DELETES | MORE_EMPTIED)) != MORE_DELETES)
        return rewrite_add_records(&child->rewrite, entry->bytes);
    if (entry->head->count != 1 ||
        !renumber_deletion(division, &event, state_of(child)->last_idx + 1))
        return ERR_CORRUPT;
    return rewrite_add_records(&child->rewrite, buf_span(&division->bytes));
}

/* Into division->bytes. `sierradb deletions` compares "entry" with how far each replica has carried
 * out its erasures (proto/deletion.h). */
static bool renumber_deletion(struct division *division, struct event_read *event, uint64_t idx)
{
    const struct event_view *view = &event->view;
    struct buf *text = &division->text;
    if (event_complete(event, &division->content) != ERR_OK || view->metadata.len == 0)
        return false;
    const uint8_t *rest = memchr(view->metadata.ptr, ',', view->metadata.len);
    if (rest == NULL)
        return false;
    text->len = 0;
    buf_printf(text, "{\"entry\":%" PRIu64, idx);
    buf_append(text, rest, view->metadata.len - (size_t)(rest - view->metadata.ptr));
    const size_t metadata_len = text->len;
    buf_append_span(text, view->payload);

    struct span packed = {0};
    if ((event->flags & EVENT_LZ4) != 0) {
        division->content.len = 0;
        uint8_t *to = buf_reserve(&division->content, text->len);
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
    division->bytes.len = 0;
    uint8_t *to = buf_reserve(&division->bytes, wal_entry_bound(&anew, 1));
    division->bytes.len = event_write(to, &place, &anew, packed.len > 0 ? &packed : NULL);
    return true;
}

/* --- transactions over several keys --- */

static enum err add_prepare(struct division *division, struct child *child,
                            const struct wal_entry *entry)
{
    const uint64_t term = entry->head->term;
    struct prepare prepare;
    division->bytes.len = 0;
    if (!prepare_read(entry->bytes, &prepare, NULL) ||
        !division_prepare_share(&prepare, &child->own->config, &division->bytes))
        return ERR_CORRUPT;
    if (!prepare.emptied && division->bytes.len == 0)
        return ERR_OK;
    buf_append(&child->open, &prepare.transaction_id, sizeof prepare.transaction_id);
    enum err err = open_segment(child);
    if (err == ERR_OK && child->marked_term != term)
        err = add_bound(child, term, POSITION_OLD_END);
    if (err != ERR_OK)
        return err;
    return prepare.emptied ? rewrite_add_records(&child->rewrite, entry->bytes)
                           : add_short(child, ENTRY_PREPARE, term, buf_span(&division->bytes));
}

static enum err add_settled(struct division *division, struct child *child,
                            const struct wal_entry *entry)
{
    struct settled settled;
    if (!settled_read(entry->bytes, &settled) || !share_changes(division, child, entry))
        return ERR_CORRUPT;
    settled.changes = buf_span(&division->changes.bytes);
    if (!forget_open(child, &settled.transaction_id))
        return settled.changes.len == 0 ? ERR_OK : ERR_INVALID;
    division->bytes.len = 0;
    settled_write_body(&division->bytes, &settled);
    return add_short(child, ENTRY_SETTLED, entry->head->term, buf_span(&division->bytes));
}

/* False: the child got nothing of that prepare. */
static bool forget_open(struct child *child, const struct uuid *transaction_id)
{
    struct uuid *open = BUF_ITEMS(struct uuid, &child->open);
    const size_t count = BUF_COUNT(struct uuid, &child->open);
    for (size_t i = 0; i < count; i++) {
        if (uuid_equal(&open[i], transaction_id)) {
            open[i] = open[count - 1];
            child->open.len -= sizeof *open;
            return true;
        }
    }
    return false;
}

/* --- other entries --- */

static enum err add_config(struct division *division, struct child *child,
                           const struct wal_entry *entry)
{
    const struct wal_config *parent = division->task->config;
    const struct wal_group_id id = {parent->cluster_id, parent->bucket, parent->bucket_count,
                                    parent->partition_count};
    struct wal_voters voters;
    struct config_body body;
    struct span list;
    if (wal_config_parse(entry->bytes, &id, &voters) != ERR_OK ||
        !wal_config_read(entry->bytes, &body, &list))
        return ERR_CORRUPT;
    body.bucket = child->own->config.bucket;
    body.bucket_count = child->own->config.bucket_count;
    division->bytes.len = 0;
    buf_append(&division->bytes, &body, sizeof body);
    buf_append_span(&division->bytes, list);
    const enum err err =
        add_short(child, ENTRY_CONFIG, entry->head->term, buf_span(&division->bytes));
    child->in_force = (struct wal_config_at){.idx = state_of(child)->last_idx, .voters = voters};
    return err;
}

static enum err add_changes(struct division *division, struct child *child,
                            const struct wal_entry *entry)
{
    const struct buf *bytes = &division->changes.bytes;
    if (!share_changes(division, child, entry))
        return ERR_CORRUPT;
    return bytes->len == 0 ? ERR_OK
                           : add_short(child, ENTRY_GROUP, entry->head->term, buf_span(bytes));
}

/* Into division->changes. False: they are malformed. */
static bool share_changes(struct division *division, struct child *child,
                          const struct wal_entry *entry)
{
    struct change_reader reader = changes_read(wal_entry_changes(entry));
    struct changes *changes = &division->changes;
    changes_clear(changes);
    while (changes_next(&reader)) {
        struct change change = reader.change;
        if (change.kind == CHANGE_AGES)
            change.ages = ages_of_positions(change.ages);
        if (!takes_change(child, &change))
            continue;
        changes_add(changes, &change);
    }
    return !reader.at.bad;
}

/* A child numbers its entries anew, so the ages that name entries would reach later events. */
static struct span ages_of_positions(struct span ages)
{
    struct recorded_age age;
    for (struct span rest = ages; recorded_age_next(&rest, &age) && age.point < POSITION_OLD_END;)
        ages = rest;
    return ages;
}

static bool takes_change(struct child *child, const struct change *change)
{
    const struct wal_config *config = &child->own->config;
    switch (change->kind) {
    case CHANGE_CREATE: {
        const struct groups of_child = {.bucket = config->bucket,
                                        .bucket_count = config->bucket_count,
                                        .partition_count = config->partition_count};
        const struct key key = key_parse(change->key, config->partition_count);
        uint32_t first;
        child->has_group[change->group] = groups_partitions(&of_child, &key, &first) > 0;
        break;
    }
    case CHANGE_AGES:
        return change->ages.len > 0;
    case CHANGE_LINEAGE:
        return config->bucket == LINEAGE_BUCKET;
    case CHANGE_DIVIDED: /* The children get marks of their own. */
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
    return child->has_group[change->group];
}

static enum err add_bound(struct child *child, uint64_t term, uint64_t bound)
{
    if (bound == POSITION_OLD_END)
        child->marked_term = term;
    return add_short(child, ENTRY_BOUND, term, span_of(&bound, sizeof bound));
}

static enum err add_short(struct child *child, enum entry_kind kind, uint64_t term,
                          struct span body)
{
    const enum err err = open_segment(child);
    return err == ERR_OK ? rewrite_add_short(&child->rewrite, kind, term, body) : err;
}

/* --- the children's segments --- */

static enum err open_segment(struct child *child)
{
    struct disk *disk = child->own->disk;
    if (child->rewrite.file != NULL)
        return ERR_OK;
    child->next.segment = child->own->segments;
    child->next.config = child->in_force;
    const enum err err = disk->ops->mkdir(disk, "segments");
    return err == ERR_OK ? rewrite_begin(&child->rewrite, disk, &child->own->config, &child->next,
                                         UINT64_MAX, NULL)
                         : err;
}

static enum err seal_segment(struct child *child)
{
    if (child->rewrite.file == NULL)
        return ERR_OK;
    enum err err = rewrite_seal(&child->rewrite);
    if (err == ERR_OK)
        err = rewrite_publish(&child->rewrite);
    free(child->next.state.next_seq);
    child->next.state = child->rewrite.state;
    child->rewrite.state.next_seq = NULL;
    child->own->segments++;
    rewrite_release(&child->rewrite);
    return err;
}

/* Behind its last entry. */
static const struct wal_state *state_of(const struct child *child)
{
    return child->rewrite.file != NULL ? &child->rewrite.state : &child->next.state;
}
