/* Finds a log's cut. Positions ascend in the log, but entries can only be read forwards within a
 * segment. So the segments are taken from the newest to the oldest, and each is read from its
 * beginning, until one has the cut. The cost is that of the log's end from that segment on. */
#include "bucketd/readonly/cut_point.h"

#include "bucketd/core/log/entries.h"
#include "bucketd/core/log/event.h"
#include "bucketd/core/log/prepare.h"

static enum err search_segment(const struct cut_point_search *search, struct entries *entries,
                               uint64_t last_idx, struct cut_point *cut);

bool cut_point_position(const struct wal_entry *entry, uint64_t *ret_position)
{
    struct event_read first;
    struct prepare prepare;
    switch (entry->head->kind) {
    case ENTRY_TX:
        if (!event_read(entry->bytes, &first))
            break;
        *ret_position = first.view.position;
        return true;
    case ENTRY_PREPARE:
        if (!prepare_read(entry->bytes, &prepare, NULL))
            break;
        *ret_position = prepare.position;
        return true;
    case ENTRY_NOOP:
    case ENTRY_CONFIG:
    case ENTRY_GROUP:
    case ENTRY_BOUND:
    case ENTRY_SETTLED:
    case ENTRY_STEP:
        break;
    }
    return false;
}

enum err cut_point_find(const struct cut_point_search *search, struct cut_point *ret_cut)
{
    struct cut_point cut = {.segment = search->segment + 1};
    uint64_t last_idx = search->last_idx;
    enum err err = ERR_OK;
    while (err == ERR_OK && cut.last.idx == 0 && last_idx > search->after_idx) {
        struct entries entries;
        if (cut.segment-- == 0)
            return ERR_CORRUPT;
        err = entries_open(&entries, search->disk, search->wal, cut.segment);
        if (err != ERR_OK)
            break;
        const uint64_t before = entries.idx;
        entries.idx = max_u64(before, search->after_idx);
        err = search_segment(search, &entries, last_idx, &cut);
        entries_close(&entries);
        last_idx = min_u64(last_idx, before);
    }
    if (err == ERR_OK)
        *ret_cut = cut;
    return err == ERR_NOTFOUND ? ERR_CORRUPT : err;
}

static enum err search_segment(const struct cut_point_search *search, struct entries *entries,
                               uint64_t last_idx, struct cut_point *cut)
{
    while (entries->idx < last_idx) {
        struct entry_head head;
        struct span bytes;
        enum err err = entries_next(entries, last_idx, &head, &bytes);
        if (err != ERR_OK)
            return err;
        if (head.idx == search->after_idx + 1)
            cut->first_chain = head.chain;
        if (head.idx == search->last_idx)
            cut->last_chain = head.chain;
        const struct wal_entry entry = {
            .head = &head, .bytes = span_of(bytes.ptr + sizeof head, bytes.len - sizeof head)};
        uint64_t position;
        if (!cut_point_position(&entry, &position))
            continue;
        if (position <= search->position)
            cut->last = (struct wal_point){head.idx, head.term, head.chain};
        else if (search->on_beyond != NULL)
            search->on_beyond(search->ctx, &entry);
    }
    return ERR_OK;
}
