/* Where consumer groups begin and end in the logs of a backup. */
#include "supervisor/backup/lifetimes.h"

#include <stdlib.h>
#include <xxhash.h>

#include "bucketd/core/groups/changes.h"
#include "bucketd/core/log/entries.h"
#include "proto/key.h"
#include "supervisor/backup/cut_point.h"

struct reading {
    struct lifetimes *lifetimes;
    const struct wal_config *wal;
    uint64_t position;
    size_t first_undated;     /* of this log */
    uint64_t ids[GROUPS_MAX]; /* of their creation, by number; 0: the group is in one bucket only */
};

static bool read_segment(struct reading *reading, struct entries *entries, uint64_t segment);
static void note_edges(struct reading *reading, const struct wal_entry *entry);
static uint64_t id_of(const struct change *creation, uint32_t partition_count);
static void date_edges(struct reading *reading);
static void sort_unique(struct buf *ids);
static int compare_ids(const void *a, const void *b);

void lifetimes_read(struct lifetimes *lifetimes, struct disk *disk, const struct wal_config *wal,
                    uint64_t segments, uint64_t position, struct progress *progress)
{
    struct reading reading = {.lifetimes = lifetimes,
                              .wal = wal,
                              .position = position,
                              .first_undated =
                                  BUF_COUNT(struct lifetime_edge, &lifetimes->undated)};
    bool goes_on = true;
    for (uint64_t segment = 0; goes_on && segment < segments; segment++) {
        struct entries entries;
        if (entries_open(&entries, disk, wal, segment) != ERR_OK)
            break;
        goes_on = entries.front.sealed && read_segment(&reading, &entries, segment);
        progress_add(progress, entries.reader.size);
        entries_close(&entries);
    }
    sort_unique(&lifetimes->before);
}

const struct lifetime_edge *lifetimes_last_kept(const struct lifetimes *lifetimes, uint32_t bucket,
                                                uint64_t last_idx)
{
    const size_t count = BUF_COUNT(uint64_t, &lifetimes->before);
    for (size_t i = BUF_COUNT(struct lifetime_edge, &lifetimes->undated); count > 0 && i-- > 0;) {
        const struct lifetime_edge *edge = &BUF_ITEMS(struct lifetime_edge, &lifetimes->undated)[i];
        if (edge->bucket == bucket && edge->entry.idx <= last_idx &&
            bsearch(&edge->id, lifetimes->before.ptr, count, sizeof edge->id, compare_ids) != NULL)
            return edge;
    }
    return NULL;
}

void lifetimes_release(struct lifetimes *lifetimes)
{
    buf_release(&lifetimes->before);
    buf_release(&lifetimes->undated);
}

/* False: the reading ends in it. */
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
            note_edges(reading, &entry);
        if (!cut_point_position(&entry, &position))
            continue;
        if (position > reading->position)
            return false;
        date_edges(reading);
    }
    return true;
}

static void note_edges(struct reading *reading, const struct wal_entry *entry)
{
    const struct entry_head *head = entry->head;
    for (struct change_reader reader = changes_read(wal_entry_changes(entry));
         changes_next(&reader);) {
        const struct change *change = &reader.change;
        uint64_t *id = &reading->ids[change->group];
        if (change->kind == CHANGE_CREATE)
            *id = id_of(change, reading->wal->partition_count);
        if (*id == 0 || (change->kind != CHANGE_CREATE && change->kind != CHANGE_DESTROY))
            continue;
        const struct lifetime_edge edge = {.id = change->kind == CHANGE_CREATE ? *id : ~*id,
                                           .bucket = reading->wal->bucket,
                                           .segment = entry->segment,
                                           .entry = {head->idx, head->term, head->chain}};
        buf_append(&reading->lifetimes->undated, &edge, sizeof edge);
    }
}

/* The request's token tells a group from an earlier one of its name. */
static uint64_t id_of(const struct change *creation, uint32_t partition_count)
{
    if (key_parse(creation->key, partition_count).kind != KEY_OF_GROUPS)
        return 0;
    const uint64_t of_key =
        XXH3_64bits_withSeed(creation->key.ptr, creation->key.len, creation->holding.token);
    return XXH3_64bits_withSeed(creation->name.ptr, creation->name.len, of_key) | 1;
}

/* A restored transaction follows those that this log has had so far. */
static void date_edges(struct reading *reading)
{
    struct buf *undated = &reading->lifetimes->undated;
    for (size_t i = reading->first_undated; i < BUF_COUNT(struct lifetime_edge, undated); i++)
        BUF_PUSH(uint64_t, &reading->lifetimes->before,
                 BUF_ITEMS(struct lifetime_edge, undated)[i].id);
    undated->len = reading->first_undated * sizeof(struct lifetime_edge);
}

static void sort_unique(struct buf *ids)
{
    uint64_t *list = BUF_ITEMS(uint64_t, ids);
    size_t kept = 0;
    if (ids->len == 0)
        return;
    qsort(list, BUF_COUNT(uint64_t, ids), sizeof *list, compare_ids);
    for (size_t i = 0; i < BUF_COUNT(uint64_t, ids); i++) {
        if (kept == 0 || list[kept - 1] != list[i])
            list[kept++] = list[i];
    }
    ids->len = kept * sizeof *list;
}

static int compare_ids(const void *a, const void *b)
{
    const uint64_t x = load_u64(a);
    const uint64_t y = load_u64(b);
    return (x > y) - (x < y);
}
