/* Keeps the reasons of XNACK in one array that is sorted by group and place. Each item owns its
 * text. */
#include "bucketd/core/groups/reasons.h"

#include "common/limits.h"

struct reason {
    uint32_t group;
    struct group_place place;
    struct buf text;
};

static bool seek(const struct buf *reasons, uint32_t group, struct group_place place, size_t *at);

void reasons_set(struct buf *reasons, uint32_t group, struct group_place place, struct span text)
{
    size_t i;
    if (seek(reasons, group, place, &i)) {
        struct reason *old = BUF_ITEMS(struct reason, reasons) + i;
        buf_release(&old->text);
        reasons->len -= sizeof *old;
        memmove(old, old + 1, reasons->len - (i * sizeof *old));
    }
    if (text.len == 0 || BUF_COUNT(struct reason, reasons) >= GROUP_REASONS_MAX)
        return;
    (void)buf_extend(reasons, sizeof(struct reason));
    struct reason *added = BUF_ITEMS(struct reason, reasons) + i;
    memmove(added + 1, added, reasons->len - ((i + 1) * sizeof *added));
    *added = (struct reason){.group = group, .place = place};
    buf_append_span(&added->text, text);
}

struct span reasons_find(const struct buf *reasons, uint32_t group, struct group_place place)
{
    size_t i;
    return seek(reasons, group, place, &i) ? buf_span(&BUF_ITEMS(struct reason, reasons)[i].text)
                                           : (struct span){0};
}

/* Returns whether the event has a reason. *at is the reason's index, or the index where it
 * belongs. */
static bool seek(const struct buf *reasons, uint32_t group, struct group_place place, size_t *at)
{
    size_t high = BUF_COUNT(struct reason, reasons);
    bool is_found = false;
    for (*at = 0; *at < high;) {
        const size_t middle = *at + ((high - *at) / 2);
        const struct reason *other = BUF_ITEMS(struct reason, reasons) + middle;
        const int order = other->group != group ? (int)other->group - (int)group
                                                : place_compare(&other->place, &place);
        is_found |= order == 0;
        if (order < 0)
            *at = middle + 1;
        else
            high = middle;
    }
    return is_found;
}
