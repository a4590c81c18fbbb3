/* Reads the parent's log once, and writes the logs of its children. For each of the parent's
 * segments:
 *
 * 1. The segment must continue the previous one, by index, term and hash chain.
 * 2. Every child gets Raft's NOOP and CONFIG entries. For all other entries, share_entry keeps what
 *    concerns the child's partitions, and calls back add_short (an entry without events) or
 *    add_transaction.
 * 3. Each child that has got an entry seals a segment, which has the age of the parent's.
 *
 * At the end, a child whose highest position is below the parent's gets a BOUND entry, which makes
 * it assign only higher ones. */
#include "bucketd/core/division.h"

#include <stdlib.h>

#include "bucketd/core/log/entries.h"
#include "bucketd/core/repair/rewrite.h"
#include "bucketd/core/split/share.h"
#include "common/partition_map.h"

/* A placeholder: the restore later gives each disk an id of its own (adopt_log). */
#define DISK_ID_FOR_NOW 1U

struct child {
    struct division_child *own;
    /* The start of the open segment, or else of the next one. open_segment sets its `segment` and
     * `config`. */
    struct rewrite_start next;
    struct wal_config_at in_force; /* the child's last CONFIG entry */
    struct rewrite rewrite;        /* has a file from the segment's first entry on */
    struct share share;
};

struct division {
    const struct division_task *task;
    struct child *children;
    struct wal_point last; /* the parent's last entry that was divided */
    uint64_t high;         /* the highest position or bound up to that entry */
    struct buf bytes;
};

static void init(struct division *division);
static void release(struct division *division);
static enum err divide_segment(struct division *division, uint64_t segment);
static enum err divide_entries(struct division *division, struct entries *entries);
static enum err divide_entry(struct division *division, const struct wal_entry *entry);
static enum err add_config(struct division *division, struct child *child,
                           const struct wal_entry *entry);
static struct wal_point last_of(void *ctx);
static enum err add_short(void *ctx, enum entry_kind kind, uint64_t term, struct span body);
static enum err add_transaction(void *ctx, struct span records, uint32_t emptied);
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
        child->share.config = config;
        child->share.log = (struct share_log){child, last_of, add_short, add_transaction};
    }
}

static void release(struct division *division)
{
    for (uint32_t i = 0; i < division->task->child_count; i++) {
        struct child *child = &division->children[i];
        rewrite_release(&child->rewrite);
        free(child->next.state.next_seq);
        share_release(&child->share);
    }
    free(division->children);
    buf_release(&division->bytes);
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
        /* The child's next event must come above those of its siblings, too. */
        if (ends && state_of(child)->stamps.high < division->high)
            err = add_short(child, ENTRY_BOUND, division->last.term,
                            span_of(&division->high, sizeof division->high));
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

static enum err divide_entry(struct division *division, const struct wal_entry *entry)
{
    const struct entry_head *head = entry->head;
    struct wal_record record;
    if (wal_record_read(entry->bytes, &(struct wal_point){0}, &record) != NULL)
        return ERR_CORRUPT;
    division->high = max_u64(division->high, record.position);
    const bool is_heritage = share_is_heritage(entry);
    enum err err = ERR_OK;
    for (uint32_t i = 0; err == ERR_OK && i < division->task->child_count; i++) {
        struct child *child = &division->children[i];
        if (head->kind == ENTRY_NOOP)
            err = add_short(child, ENTRY_NOOP, head->term, (struct span){0});
        else if (head->kind == ENTRY_CONFIG)
            err = add_config(division, child, entry);
        else
            err = share_entry(&child->share, entry, head->term);
        if (err == ERR_OK && is_heritage)
            err = share_mark_heritage(&child->share, head->term);
    }
    return err;
}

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

/* --- the children's segments --- */

static struct wal_point last_of(void *ctx)
{
    return wal_state_point(state_of(ctx));
}

static enum err add_short(void *ctx, enum entry_kind kind, uint64_t term, struct span body)
{
    struct child *child = ctx;
    const enum err err = open_segment(child);
    return err == ERR_OK ? rewrite_add_short(&child->rewrite, kind, term, body) : err;
}

static enum err add_transaction(void *ctx, struct span records, uint32_t emptied)
{
    struct child *child = ctx;
    const enum err err = open_segment(child);
    child->rewrite.emptied += emptied;
    return err == ERR_OK ? rewrite_add_records(&child->rewrite, records) : err;
}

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

static const struct wal_state *state_of(const struct child *child)
{
    return child->rewrite.file != NULL ? &child->rewrite.state : &child->next.state;
}
