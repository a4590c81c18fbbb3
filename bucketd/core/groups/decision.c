/* Manages a decision, whose buffers are reused from one request to the next.
 *
 * A decision may be dropped and made again, so its effects on the leader's memory are applied only
 * once it is final. */
#include "bucketd/core/groups/rules.h"

#define KEEP_BYTES (256u << 10)

void decision_begin(struct decision *decision)
{
    changes_clear(&decision->changes);
    tags_clear(&decision->tags);
    buf_clear(&decision->touched, KEEP_BYTES);
    buf_clear(&decision->wishes, KEEP_BYTES);
    buf_clear(&decision->found, KEEP_BYTES);
    buf_clear(&decision->idle, KEEP_BYTES);
    buf_clear(&decision->quiet, KEEP_BYTES);
    buf_clear(&decision->unheld, KEEP_BYTES);
    decision->needs_entry = decision->is_limited = false;
    decision->reply = (struct msg_group_reply){0};
}

void decision_release(struct decision *decision)
{
    buf_release(&decision->changes.bytes);
    buf_release(&decision->tags.cells);
    buf_release(&decision->touched);
    buf_release(&decision->wishes);
    buf_release(&decision->found);
    buf_release(&decision->idle);
    buf_release(&decision->quiet);
    buf_release(&decision->unheld);
    buf_release(&decision->held);
}

void decision_change(struct decision *decision, struct change change)
{
    change.group = decision->group->number;
    changes_add(&decision->changes, &change);
    decision->needs_entry = true;
}

void decision_renew_leases(struct decision *decision, struct group *group)
{
    for (size_t i = 0; i < BUF_COUNT(struct group_place, &decision->touched); i++) {
        struct pending *event =
            group_find_pending(group, BUF_ITEMS(struct group_place, &decision->touched)[i]);
        event->since_ns = decision->now_ns;
        if (group_is_ordered(group) && event->holding.holder >= HOLDER_FIRST)
            leases_renew(decision->groups, group, event->holding.token, decision->now_ns);
    }
    decision->touched.len = 0;
}

void decision_note_read(const struct decision *decision, struct group *group)
{
    for (size_t i = 0; i < BUF_COUNT(struct quiet_part, &decision->quiet); i++) {
        const struct quiet_part *found = BUF_ITEMS(struct quiet_part, &decision->quiet) + i;
        group_find_part(group, found->partition)->quiet = found->quiet;
    }
    for (size_t i = 0; i < BUF_COUNT(struct group_place, &decision->unheld); i++) {
        const struct group_place place = BUF_ITEMS(struct group_place, &decision->unheld)[i];
        part_uncount(group_find_part(group, place.partition), place.number);
    }
}
