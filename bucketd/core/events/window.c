/* The index of a segment lists positions by partition. A window takes its share of each list. */
#include "bucketd/core/events/window.h"

#include "bucketd/core/scan/share.h"

static enum err find_last(struct events *events, uint32_t part, uint64_t offset,
                          struct place *ret_place);
static enum err find_share(struct events *events, uint32_t part, uint32_t slot, uint64_t offset,
                           struct share *ret_share);

enum err window_open(struct events *events, struct window *window, struct place place)
{
    struct source source = source_of_sequence(place.partition, place.need - 1);
    enum err err = source_seek(&events->scans, &source, 1);
    window->top = source.cursor.positions[0];
    window->part = source.cursor.valid ? source.cursor.i : events->segments->count - 1;
    return err;
}

enum err window_close(struct events *events, struct window *window, uint64_t offset)
{
    window->before = (struct place){0};
    for (uint32_t part = window->part + 1; part-- > 0 && window->before.need == 0;) {
        enum err err = find_last(events, part, offset, &window->before);
        if (err != ERR_OK) {
            window->part = part;
            return err;
        }
        offset = UINT64_MAX;
    }
    return ERR_OK;
}

enum err window_fill(struct events *events, struct window *window, uint64_t offset)
{
    window->positions.len = 0;
    for (uint32_t slot = 0; slot < events->partitions.count; slot++) {
        struct share share;
        enum err err = find_share(events, window->part, slot, offset, &share);
        for (; err == ERR_OK && share.at < share.events.count; share.at++) {
            uint32_t position;
            err = share_offset(&share, share.at, &position);
            if (err != ERR_OK || position > window->top)
                break;
            memcpy(buf_extend(&window->positions, sizeof position), &position, sizeof position);
        }
        if (err != ERR_OK)
            return err;
    }
    return window_close(events, window, offset);
}

/* As if all older segments were equally long. */
uint64_t window_left(const struct events *events, const struct window *window)
{
    const struct lsn end = wal_durable(events->wal);
    const uint64_t segment = events->segments->list[window->part].number;
    const uint64_t all = max_u64(wal_disk_bytes(events->wal), end.offset);
    const uint64_t each = end.segment > 0 ? (all - end.offset) / end.segment : 0;
    const uint64_t within = segment < end.segment ? min_u64(window->top, each) : window->top;
    return min_u64(1000, 1000 * (segment * each + within) / (end.segment * each + end.offset + 1));
}

/* Leaves *ret_place as it is where the part has no event before the offset. */
static enum err find_last(struct events *events, uint32_t part, uint64_t offset,
                          struct place *ret_place)
{
    uint32_t last = 0;
    for (uint32_t slot = 0; slot < events->partitions.count; slot++) {
        struct share share;
        uint32_t position = 0;
        enum err err = find_share(events, part, slot, offset, &share);
        if (err == ERR_OK && share.at > 0)
            err = share_offset(&share, share.at - 1, &position);
        if (err != ERR_OK)
            return err;
        if (position > last) {
            last = position;
            *ret_place = (struct place){share.partition, share.events.first_seq + share.at};
        }
    }
    return ERR_OK;
}

/* Only its committed events. */
static enum err find_share(struct events *events, uint32_t part, uint32_t slot, uint64_t offset,
                           struct share *ret_share)
{
    struct share share;
    const enum err err = share_find(&events->scans, part, slot, offset, &share);
    if (err != ERR_OK)
        return err;
    const uint64_t watermark = events->partitions.list[slot].watermark;
    const uint64_t committed = watermark - min_u64(watermark, share.events.first_seq);
    share.events.count = (uint32_t)min_u64(share.events.count, committed);
    share.at = (uint32_t)min_u64(share.at, share.events.count);
    *ret_share = share;
    return ERR_OK;
}
