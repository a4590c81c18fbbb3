/* What all rules share: a decision's memory, its changes, and leases. */
#include "bucketd/core/groups/rules.h"

#define KEEP_BYTES (256u << 10)

void decision_begin(struct decision *decision)
{
    changes_clear(&decision->changes);
    tags_clear(&decision->tags);
    buf_clear(&decision->touched, KEEP_BYTES);
    buf_clear(&decision->wishes, KEEP_BYTES);
    buf_clear(&decision->found, KEEP_BYTES);
    decision->needs_entry = false;
    decision->reply = (struct msg_group_reply){0};
}

void decision_release(struct decision *decision)
{
    buf_release(&decision->changes.bytes);
    buf_release(&decision->tags.cells);
    buf_release(&decision->touched);
    buf_release(&decision->wishes);
    buf_release(&decision->found);
}

void decision_change(struct decision *decision, struct change change)
{
    change.group = decision->group->number;
    changes_add(&decision->changes, &change);
    decision->needs_entry = true;
}

void decision_renew_leases(struct decision *decision, struct group *group)
{
    struct tags *tokens = &decision->tags;
    tags_clear(tokens);
    for (size_t i = 0; i < BUF_COUNT(struct group_place, &decision->touched); i++) {
        struct pending *event =
            group_find_pending(group, BUF_ITEMS(struct group_place, &decision->touched)[i]);
        event->since_ns = decision->now_ns;
        if (group_is_ordered(group) && event->holding.holder >= HOLDER_FIRST)
            tags_add(tokens, event->holding.token);
    }
    for (uint32_t i = 0; tokens->count > 0 && i < group->part_count; i++) {
        const struct part *part = &group->parts[i];
        for (uint32_t k = 0; k < part->count; k++) {
            struct pending *event = &part->events[k];
            if (event->holding.holder >= HOLDER_FIRST && tags_have(tokens, event->holding.token))
                event->since_ns = decision->now_ns;
        }
    }
    decision->touched.len = 0;
    tags_clear(tokens);
}
