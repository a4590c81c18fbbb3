/* Serializes a bucket's consumer groups, and then its own records, as the changes that rebuild them
 * from nothing. A snapshot and a new leader's view are made so.
 *
 * The order lets every change fit the state before it: a group, its config, its consumers, and then
 * each part's pending events. A part's cursor comes last, because CHANGE_ADD moves the cursor.
 * Nothing is saved that only the leader knows, such as a consumer without a number (HOLDER_NOBODY),
 * or a cursor beyond the `logged` one. */
#include "bucketd/core/groups/state.h"

static void save_group(const struct group *group, struct changes *out);
static void save_part(const struct group *group, const struct part *part, struct changes *out);

void groups_save(const struct groups *groups, struct changes *out)
{
    for (size_t i = 0; i < groups_count(groups); i++)
        save_group(groups_at(groups, i), out);
    bucket_records_save(&groups->records, out);
}

static void save_group(const struct group *group, struct changes *out)
{
    struct change change = {.kind = CHANGE_CREATE,
                            .group = group->number,
                            .holding.token = group->token,
                            .key = group->label.key,
                            .name = group->label.name};
    changes_add(out, &change);
    change.kind = CHANGE_CONFIG;
    change.config = buf_span(&group->packed_config);
    if (change.config.len > 0)
        changes_add(out, &change);
    change.kind = CHANGE_NAME;
    for (size_t i = 0; i < BUF_COUNT(struct consumer *, &group->consumers); i++) {
        const struct consumer *consumer = BUF_ITEMS(struct consumer *, &group->consumers)[i];
        change.holding.holder = consumer->holder;
        change.name = consumer->label.name;
        if (consumer->holder != HOLDER_NOBODY)
            changes_add(out, &change);
    }
    for (uint32_t i = 0; i < group->part_count; i++)
        save_part(group, &group->parts[i], out);
}

static void save_part(const struct group *group, const struct part *part, struct changes *out)
{
    struct change change = {
        .kind = CHANGE_ADD, .group = group->number, .place.partition = part->partition};
    for (uint32_t k = 0; k < part->count; k++) {
        const struct pending *event = &part->events[k];
        change.kind = CHANGE_ADD;
        change.place.number = event->number;
        change.holding = event->holding;
        change.tag = event->tag;
        if (event->delay_ms > 0) {
            change.holding.due_ms = event->delay_ms;
            changes_add(out, &change);
            change.kind = CHANGE_HOLD;
            change.holding = event->holding;
        }
        changes_add(out, &change);
    }
    change.kind = CHANGE_NEXT;
    change.place.number = part->logged;
    if (part->logged > 0 || part->count > 0)
        changes_add(out, &change);
}
