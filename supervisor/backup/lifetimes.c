/* Finds the edges of all logs, and matches them by the rules of lifetimes.h:
 * 1. Each log is read once, and each edge is numbered within its series.
 * 2. A transaction at or below the cut *dates* the edges before it. The series remembers the
 *    highest number that any log has dated. Only the undated edges are kept in memory.
 * 3. Afterwards an undated edge is kept if another log has dated its number.
 *
 * A log entry holds the changes of several requests without a separator, so two commands are known
 * only by their *shape*:
 * - CREATECONSUMER names a consumer. A read does too, but then gives it an event at once.
 * - SETID moves the group in all partitions, in their order. A read that skips events may do the
 *   same, but only forwards, and it clears no pending events. Moves that are surely SETID also form
 *   a series of their own, whose length such reads don't change. */
#include "supervisor/backup/lifetimes.h"

#include <stdlib.h>

#include "bucketd/core/groups/changes.h"
#include "bucketd/core/log/entries.h"
#include "bucketd/readonly/cut_point.h"
#include "common/partition_map.h"
#include "proto/lineage.h"
#include "proto/key.h"
#include "supervisor/files/escaped.h"

/* The list of dropped changes ends at this size, because nobody would read more. */
#define DROPPED_BYTES_MAX 8192U

enum edge_kind {
    EDGE_CREATE,
    EDGE_DESTROY,
    EDGE_CONFIG,
    EDGE_MOVE,
    EDGE_SURE_MOVE,
    EDGE_ADD_CONSUMER,
    EDGE_DROP_CONSUMER,
};

/* Each kind's subcommand, and whether its series must be equally long in all logs. */
static const struct {
    const char *command;
    bool needs_equal_lengths;
} kinds[] = {
    [EDGE_CREATE] = {"CREATE", false},
    [EDGE_DESTROY] = {"DESTROY", false},
    [EDGE_CONFIG] = {"CONFIG", true},
    [EDGE_MOVE] = {"SETID", true},
    [EDGE_SURE_MOVE] = {"SETID", true},
    [EDGE_ADD_CONSUMER] = {"CREATECONSUMER", false},
    [EDGE_DROP_CONSUMER] = {"DELCONSUMER", false},
};

struct series {
    struct hash_entry in_index; /* The index returns this first member for the struct. */
    enum edge_kind kind;
    uint32_t log;     /* the last log that had one of its edges, counted from 1 */
    uint64_t length;  /* the series' length in that log */
    uint64_t longest; /* the greatest length, and the sum of its lengths, over all logs */
    uint64_t total;
    /* The highest number of an edge that some log has before the cut, and the same for edges that
     * aren't weak. */
    uint64_t dated, strong_dated;
};

/* A group, as far as one log has been read. */
struct group_trace {
    struct buf label; /* the group's key and name, for a terminal; empty: there is no such group */
    uint64_t name, token, config; /* `name` and `config` are numbers by number_of. */
    bool is_shared;               /* The group is in all buckets. */
    struct buf next;              /* uint64_t for each partition: the next event to look at */
    struct buf consumers;         /* uint64_t for each consumer: the number_of its name */
};

/* The changes that have just been read, if they may be the beginning of a command. */
struct shape {
    uint32_t group;
    size_t moved_parts;
    bool is_sure_move;
    bool is_creation;      /* The moves that follow give a new group its start. */
    uint32_t named_holder; /* HOLDER_NOBODY: the last change named no consumer. */
};

struct reading {
    struct lifetimes *lifetimes;
    const struct lifetimes_log *log;
    size_t first_edge, first_text; /* where this log's undated edges begin */
    uint64_t acks;                 /* the acknowledgements since the edges were last dated */
    bool is_after_cut;
    const struct wal_entry *entry;
    struct shape shape;
    struct group_trace groups[GROUPS_MAX];
};

static bool read_segment(struct reading *reading, struct entries *entries, uint64_t segment);
static void read_changes(struct reading *reading, const struct wal_entry *entry);
static void read_change(struct reading *reading, const struct change *change);
static void end_shape(struct reading *reading, const struct change *next);
static void begin_group(struct reading *reading, const struct change *creation);
static void read_move(struct reading *reading, const struct change *change);
static void add_edge(struct reading *reading, enum edge_kind kind, uint64_t detail, bool is_weak);
static struct series *count_edge(struct lifetimes *lifetimes, enum edge_kind kind, uint64_t id);
static void date_edges(struct reading *reading);
static bool is_matched(const struct lifetimes *lifetimes, const struct lifetime_edge *edge);

static size_t edge_count(const struct lifetimes *lifetimes)
{
    return BUF_COUNT(struct lifetime_edge, &lifetimes->undated);
}

static struct lifetime_edge *edge_at(const struct lifetimes *lifetimes, size_t i)
{
    return &BUF_ITEMS(struct lifetime_edge, &lifetimes->undated)[i];
}

/* Returns the i-th number. The array grows with zeros as far as needed. */
static uint64_t *number_at(struct buf *numbers, size_t i)
{
    if (BUF_COUNT(uint64_t, numbers) <= i)
        buf_append_zeros(numbers, ((i + 1) * sizeof(uint64_t)) - numbers->len);
    return &BUF_ITEMS(uint64_t, numbers)[i];
}

/* Returns a number that stands for these bytes in all logs, and is never 0. */
static uint64_t number_of(const struct reading *reading, struct span bytes)
{
    return name_set_add(&reading->lifetimes->names, bytes);
}

void lifetimes_read(struct lifetimes *lifetimes, const struct lifetimes_log *log,
                    struct progress *progress)
{
    struct reading *reading = calloc(1, sizeof *reading);
    ASSERT(reading != NULL);
    reading->lifetimes = lifetimes;
    reading->log = log;
    reading->first_edge = edge_count(lifetimes);
    reading->first_text = lifetimes->texts.len;
    lifetimes->logs++;
    bool goes_on = true;
    for (uint64_t segment = 0; goes_on && segment < log->segments; segment++) {
        struct entries entries;
        if (entries_open(&entries, log->disk, log->wal, segment) != ERR_OK)
            break;
        goes_on = entries.front.sealed && read_segment(reading, &entries, segment);
        progress_add(progress, entries.reader.size);
        entries_close(&entries);
    }
    for (uint32_t i = 0; i < GROUPS_MAX; i++) {
        buf_release(&reading->groups[i].label);
        buf_release(&reading->groups[i].next);
        buf_release(&reading->groups[i].consumers);
    }
    free(reading);
}

/* Step 3. A weak edge is kept only if a strong one vouches for it, or if that keeps no further
 * acknowledgement. */
const struct lifetime_edge *lifetimes_last_kept(const struct lifetimes *lifetimes, uint32_t bucket,
                                                uint64_t last_idx)
{
    const struct lifetime_edge *kept = NULL;
    bool is_adjacent = true; /* No edge is dropped between `kept` and this one. */
    for (size_t i = 0; i < edge_count(lifetimes); i++) {
        const struct lifetime_edge *edge = edge_at(lifetimes, i);
        if (edge->bucket != bucket || edge->entry.idx > last_idx ||
            (kept != NULL && edge->entry.idx == kept->entry.idx))
            continue;
        const bool is_harmless = is_adjacent && edge->acks == (kept != NULL ? kept->acks : 0);
        is_adjacent =
            is_matched(lifetimes, edge) &&
            (!edge->is_weak || edge->ordinal == edge->series->strong_dated || is_harmless);
        if (is_adjacent)
            kept = edge;
    }
    return kept;
}

void lifetimes_list_dropped(const struct lifetimes *lifetimes, uint32_t bucket, uint64_t last_idx,
                            struct buf *lines)
{
    for (size_t i = 0; i < edge_count(lifetimes) && lines->len < DROPPED_BYTES_MAX; i++) {
        const struct lifetime_edge *edge = edge_at(lifetimes, i);
        const uint8_t *line = lifetimes->texts.ptr + edge->text_at;
        if (edge->bucket != bucket || edge->entry.idx <= last_idx ||
            (lines->len > 0 && memmem(lines->ptr, lines->len, line, edge->text_len) != NULL))
            continue;
        buf_append(lines, line, edge->text_len);
        if (lines->len >= DROPPED_BYTES_MAX)
            buf_printf(lines, "  and perhaps others\n");
    }
}

void lifetimes_release(struct lifetimes *lifetimes)
{
    for (struct hash_entry *entry = hash_index_each(&lifetimes->series, NULL); entry != NULL;) {
        struct hash_entry *next = hash_index_each(&lifetimes->series, entry);
        free(entry);
        entry = next;
    }
    hash_index_release(&lifetimes->series);
    name_set_release(&lifetimes->names);
    buf_release(&lifetimes->undated);
    buf_release(&lifetimes->texts);
    buf_release(&lifetimes->lineage);
}

/* --- Reading a log --- */

/* Returns false if the segment is corrupt, which ends the reading. */
static bool read_segment(struct reading *reading, struct entries *entries, uint64_t segment)
{
    while (entries->idx < entries->front.footer.last_idx) {
        struct entry_head head;
        struct span bytes;
        uint64_t position;
        if (entries_next(entries, entries->front.footer.last_idx, &head, &bytes) != ERR_OK)
            return false;
        const struct wal_entry entry = {
            .segment = segment,
            .head = &head,
            .bytes = span_of(bytes.ptr + sizeof head, bytes.len - sizeof head)};
        if (head.kind == ENTRY_GROUP)
            read_changes(reading, &entry);
        const bool has_position = cut_point_position(&entry, &position);
        reading->is_after_cut |= has_position && position > reading->log->position;
        if (!reading->is_after_cut && (has_position || head.idx <= reading->log->kept_idx))
            date_edges(reading);
    }
    return true;
}

static void read_changes(struct reading *reading, const struct wal_entry *entry)
{
    const size_t first = edge_count(reading->lifetimes);
    reading->entry = entry;
    for (struct change_reader reader = changes_read(wal_entry_changes(entry));
         changes_next(&reader);) {
        if (reader.change.kind == CHANGE_LINEAGE) {
            (void)lineage_extend(&reading->lifetimes->lineage, reader.change.histories);
            continue;
        }
        if (!change_has_group(reader.change.kind))
            continue;
        end_shape(reading, &reader.change);
        if (reader.change.kind == CHANGE_CREATE)
            begin_group(reading, &reader.change);
        else if (reading->groups[reader.change.group].label.len > 0)
            read_change(reading, &reader.change);
    }
    end_shape(reading, NULL);
    for (size_t i = first; i < edge_count(reading->lifetimes); i++)
        edge_at(reading->lifetimes, i)->acks = reading->acks;
}

static void read_change(struct reading *reading, const struct change *change)
{
    struct group_trace *group = &reading->groups[change->group];
    const uint32_t holder = change->holding.holder;
    const uint32_t bucket_count = reading->log->wal->bucket_count;
    const size_t part = group->is_shared ? slot_of(change->place.partition, bucket_count) : 0;
    uint64_t config;
    switch (change->kind) {
    case CHANGE_DESTROY:
        add_edge(reading, EDGE_DESTROY, group->token, false);
        group->label.len = 0;
        break;
    case CHANGE_CONFIG: /* A repeated request changes nothing, and doesn't count. */
        config = number_of(reading, change->config);
        if (config != group->config && !reading->shape.is_creation)
            add_edge(reading, EDGE_CONFIG, config, false);
        group->config = config;
        break;
    case CHANGE_NAME:
        *number_at(&group->consumers, holder) = number_of(reading, change->name);
        reading->shape.named_holder = holder;
        break;
    case CHANGE_FORGET:
        add_edge(reading, EDGE_DROP_CONSUMER, *number_at(&group->consumers, holder), true);
        break;
    case CHANGE_CLEAR:
    case CHANGE_NEXT:
        read_move(reading, change);
        break;
    case CHANGE_ADD:
    case CHANGE_WAIT:
        *number_at(&group->next, part) = change->place.number + 1;
        break;
    case CHANGE_DONE:
        reading->acks++;
        break;
    case CHANGE_HOLD:
    case CHANGE_LINEAGE:
    case CHANGE_DIVIDED:
    case CHANGE_PLAN:
    case CHANGE_COPIED:
    case CHANGE_AGES:
    case CHANGE_CREATE:
        break;
    }
}

/* Ends the current shape unless the next change continues it. `next` is NULL at the end of an
 * entry. */
static void end_shape(struct reading *reading, const struct change *next)
{
    struct shape *shape = &reading->shape;
    const bool is_of_group = next != NULL && next->group == shape->group;
    const bool gives = is_of_group && (next->kind == CHANGE_ADD || next->kind == CHANGE_HOLD) &&
                       next->holding.holder == shape->named_holder;
    if (shape->named_holder != HOLDER_NOBODY && !gives)
        add_edge(reading, EDGE_ADD_CONSUMER,
                 *number_at(&reading->groups[shape->group].consumers, shape->named_holder), true);
    shape->named_holder = HOLDER_NOBODY;
    if (!is_of_group || (next->kind != CHANGE_NEXT && next->kind != CHANGE_CLEAR &&
                         (next->kind != CHANGE_CONFIG || !shape->is_creation)))
        *shape = (struct shape){.group = next != NULL ? next->group : 0};
}

/* The request's token tells a group from an earlier one of its name. */
static void begin_group(struct reading *reading, const struct change *creation)
{
    struct group_trace *group = &reading->groups[creation->group];
    const struct key key = key_parse(creation->key, reading->log->wal->partition_count);
    group->label.len = group->next.len = group->consumers.len = 0;
    escaped_print(&group->label, creation->key);
    buf_printf(&group->label, " ");
    escaped_print(&group->label, creation->name);
    const uint64_t names[] = {number_of(reading, creation->key),
                              number_of(reading, creation->name)};
    group->name = number_of(reading, span_of(names, sizeof names));
    group->token = creation->holding.token;
    group->config = 0;
    group->is_shared = key.kind == KEY_OF_GROUPS;
    reading->shape.is_creation = true;
    add_edge(reading, EDGE_CREATE, group->token, false);
}

/* Adds an edge once the shape has moved all of the bucket's parts in order. The move is surely
 * SETID if it has cleared a part, or set one back or to where it was. */
static void read_move(struct reading *reading, const struct change *change)
{
    const struct wal_config *wal = reading->log->wal;
    struct group_trace *group = &reading->groups[change->group];
    struct shape *shape = &reading->shape;
    const size_t parts =
        group->is_shared ? slot_count(wal->bucket, wal->bucket_count, wal->partition_count) : 1;
    const size_t part = group->is_shared ? slot_of(change->place.partition, wal->bucket_count) : 0;
    uint64_t *next = number_at(&group->next, part);
    if (part != shape->moved_parts)
        *shape = (struct shape){.group = shape->group};
    const bool is_in_order = part == shape->moved_parts;
    shape->is_sure_move |=
        is_in_order && (change->kind == CHANGE_CLEAR || change->place.number <= *next);
    if (change->kind == CHANGE_CLEAR)
        return;
    *next = change->place.number;
    if (!is_in_order || ++shape->moved_parts < parts)
        return;
    if (!shape->is_creation && shape->is_sure_move)
        add_edge(reading, EDGE_SURE_MOVE, 0, false);
    if (!shape->is_creation)
        add_edge(reading, EDGE_MOVE, 0, !shape->is_sure_move);
    *shape = (struct shape){.group = shape->group};
}

/* --- Edges --- */

/* Adds an edge for the shape's group. `detail` tells its series from others of the same kind. */
static void add_edge(struct reading *reading, enum edge_kind kind, uint64_t detail, bool is_weak)
{
    struct lifetimes *lifetimes = reading->lifetimes;
    const struct group_trace *group = &reading->groups[reading->shape.group];
    const struct entry_head *head = reading->entry->head;
    const uint64_t id[] = {group->name, kind, detail};
    struct series *series =
        group->is_shared ? count_edge(lifetimes, kind, number_of(reading, span_of(id, sizeof id)))
                         : NULL;
    if (reading->is_after_cut)
        return;
    struct lifetime_edge edge = {.bucket = reading->log->wal->bucket,
                                 .segment = reading->entry->segment,
                                 .entry = {head->idx, head->term, head->chain},
                                 .series = series,
                                 .ordinal = series != NULL ? series->length : 0,
                                 .is_weak = is_weak,
                                 .text_at = lifetimes->texts.len};
    buf_printf(&lifetimes->texts, "  XGROUP %s %.*s\n", kinds[kind].command, (int)group->label.len,
               (const char *)group->label.ptr);
    edge.text_len = lifetimes->texts.len - edge.text_at;
    BUF_PUSH(struct lifetime_edge, &lifetimes->undated, edge);
}

static struct series *count_edge(struct lifetimes *lifetimes, enum edge_kind kind, uint64_t id)
{
    struct series *series = (struct series *)hash_index_first(&lifetimes->series, id);
    if (series == NULL) {
        series = calloc(1, sizeof *series);
        ASSERT(series != NULL);
        series->kind = kind;
        hash_index_add(&lifetimes->series, &series->in_index, id);
    }
    series->length = series->log == lifetimes->logs ? series->length + 1 : 1;
    series->log = lifetimes->logs;
    series->longest = max_u64(series->longest, series->length);
    series->total++;
    return series;
}

/* Step 2: all edges that this log has had so far came before the cut. */
static void date_edges(struct reading *reading)
{
    struct lifetimes *lifetimes = reading->lifetimes;
    for (size_t i = reading->first_edge; i < edge_count(lifetimes); i++) {
        const struct lifetime_edge *edge = edge_at(lifetimes, i);
        struct series *series = edge->series;
        if (series == NULL)
            continue;
        series->dated = max_u64(series->dated, edge->ordinal);
        if (!edge->is_weak)
            series->strong_dated = max_u64(series->strong_dated, edge->ordinal);
    }
    lifetimes->undated.len = reading->first_edge * sizeof(struct lifetime_edge);
    lifetimes->texts.len = reading->first_text;
    reading->acks = 0;
}

/* Returns true if another log has this change before the cut. */
static bool is_matched(const struct lifetimes *lifetimes, const struct lifetime_edge *edge)
{
    const struct series *series = edge->series;
    return series != NULL && edge->ordinal <= series->dated &&
           (!kinds[series->kind].needs_equal_lengths ||
            series->total == series->longest * lifetimes->logs);
}
