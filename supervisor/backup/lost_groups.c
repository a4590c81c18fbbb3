/* Keeps the groups' state as the new log has it, and passes on only the changes that apply to that
 * state.
 *
 * 1. Before the first gap, every change passes.
 * 2. A gap *holds* all existing groups. Their deliveries and forward moves are dropped from then
 *    on, but moves back, acknowledgements, settings and destructions still pass. A group that is
 *    created later isn't held.
 * 3. An intact snapshot of the groups, from the end of a segment, ends this: all groups are
 *    destroyed, and created again from it.
 *
 * So after a gap a group never gets ahead of its true state. */
#include "supervisor/backup/lost_groups.h"

#include "bucketd/core/groups/file.h"
#include "common/assert.h"

static void filter_change(struct lost_groups *groups, const struct change *change);
static void follow_rewind(struct lost_groups *groups, const struct change *change);
static void destroy(struct lost_groups *groups, const struct group *group);
static void add(struct lost_groups *groups, const struct change *change);

void lost_groups_init(struct lost_groups *groups, const struct wal_config *config)
{
    *groups = (struct lost_groups){.state = {.bucket = config->bucket,
                                             .bucket_count = config->bucket_count,
                                             .partition_count = config->partition_count}};
}

void lost_groups_release(struct lost_groups *groups)
{
    groups_clear(&groups->state);
    buf_release(&groups->one.bytes);
    buf_release(&groups->filtered.bytes);
}

void lost_groups_on_gap(struct lost_groups *groups)
{
    groups->awaits_snapshot = true;
    for (size_t i = 0; i < groups_count(&groups->state); i++)
        groups->is_held[groups_at(&groups->state, i)->number] = true;
}

struct span lost_groups_filter(struct lost_groups *groups, struct span changes)
{
    if (!groups->awaits_snapshot) {
        groups->has_unknown |= !groups_apply(&groups->state, changes, 0);
        return changes;
    }
    struct change_reader reader = changes_read(changes);
    changes_clear(&groups->filtered);
    while (changes_next(&reader))
        filter_change(groups, &reader.change);
    return buf_span(&groups->filtered.bytes);
}

bool lost_groups_take_snapshot(struct lost_groups *groups, struct disk *disk,
                               const struct format_salt *salt, const struct checkpoint *checkpoint,
                               struct changes *out)
{
    struct groups saved = {.bucket = groups->state.bucket,
                           .bucket_count = groups->state.bucket_count,
                           .partition_count = groups->state.partition_count};
    struct timer_table timers = {0};
    struct wal_point end;
    bool is_taken = groups_file_read(disk, salt, &saved, &timers, &end) == ERR_OK &&
                    end.idx == checkpoint->last_idx && end.chain == checkpoint->last_chain;
    if (is_taken) {
        for (size_t i = 0; i < groups_count(&groups->state); i++)
            changes_add(out, &(struct change){.kind = CHANGE_DESTROY,
                                              .group = groups_at(&groups->state, i)->number});
        groups_save(&saved, out);
        is_taken = groups_apply(&groups->state, buf_span(&out->bytes), 0);
        ASSERT(is_taken);
        memset(groups->is_held, 0, sizeof groups->is_held);
        groups->awaits_snapshot = groups->has_unknown = false;
    }
    timer_table_clear(&timers);
    groups_clear(&saved);
    return is_taken;
}

static void filter_change(struct lost_groups *groups, const struct change *change)
{
    switch (change->kind) {
    case CHANGE_CREATE: /* The gap may hide the end of a group with its number or name. */
        destroy(groups, groups_by_number(&groups->state, change->group));
        destroy(groups, groups_find(&groups->state, change->key, change->name));
        groups->is_held[change->group] = false;
        break;
    case CHANGE_NEXT:
    case CHANGE_ADD:
    case CHANGE_WAIT:
        if (!groups->is_held[change->group])
            break;
        follow_rewind(groups, change);
        return;
    case CHANGE_NAME:
    case CHANGE_FORGET:
    case CHANGE_CLEAR:
    case CHANGE_HOLD:
        if (groups->is_held[change->group])
            return;
        break;
    case CHANGE_DESTROY:
    case CHANGE_DONE:
    case CHANGE_CONFIG:
    case CHANGE_LINEAGE:
    case CHANGE_DIVIDED:
    case CHANGE_PLAN:
    case CHANGE_COPIED:
    case CHANGE_AGES:
        break;
    }
    add(groups, change);
}

/* A change before a held group's cursor shows that XGROUP SETID has moved the group back. An
 * ordered group can have no pending event after its cursor, so it goes back to the first of them.
 */
static void follow_rewind(struct lost_groups *groups, const struct change *change)
{
    const struct group *group = groups_by_number(&groups->state, change->group);
    const struct part *part =
        group != NULL ? group_find_part(group, change->place.partition) : NULL;
    struct change move = {.kind = CHANGE_CLEAR, .group = change->group, .place = change->place};
    if (part == NULL || change->place.number >= part->logged)
        return;
    if (group_is_ordered(group) && part->count > 0) {
        move.place.number = min_u64(move.place.number, part->events[0].number);
        add(groups, &move);
    }
    move.kind = CHANGE_NEXT;
    add(groups, &move);
}

static void destroy(struct lost_groups *groups, const struct group *group)
{
    if (group != NULL)
        add(groups, &(struct change){.kind = CHANGE_DESTROY, .group = group->number});
}

/* Passes a change on, or drops it if it doesn't fit the state. */
static void add(struct lost_groups *groups, const struct change *change)
{
    changes_clear(&groups->one);
    changes_add(&groups->one, change);
    if (groups_apply(&groups->state, buf_span(&groups->one.bytes), 0))
        changes_add(&groups->filtered, change);
    else
        groups->has_unknown = true;
}
