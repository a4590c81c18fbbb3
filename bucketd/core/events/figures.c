/* How far consumer groups are: what the groups know themselves, and how many events there are. */
#include "bucketd/core/events/events.h"

#include <stdlib.h>

#include "common/assert.h"

struct aged {
    uint64_t oldest_ns;
    size_t i; /* for groups_at */
};

static void describe(struct events *events, const struct group *group, bool with_consumers,
                     struct buf *out);
static int compare_aged(const void *a, const void *b);

void figures_describe(struct events *events, const struct group *group, struct buf *out)
{
    describe(events, group, true, out);
}

/* The supervisor asks every second, and needs no consumers: there may be 100,000. */
void figures_of_oldest(struct events *events, size_t count, struct buf *out)
{
    if (!raft_leads(events->raft))
        return;
    const struct groups *groups =
        ledger_newest(events->groups.ledger, events->env->ops->now_ns(events->env));
    size_t all = groups != NULL ? groups_count(groups) : 0;
    if (all == 0)
        return;
    struct aged *aged = calloc(all, sizeof *aged);
    ASSERT(aged != NULL);
    for (size_t i = 0; i < all; i++)
        aged[i] = (struct aged){rules_oldest_ns(groups_at(groups, i)), i};
    qsort(aged, all, sizeof *aged, compare_aged);
    for (size_t i = 0; i < min_u64(all, count); i++)
        describe(events, groups_at(groups, aged[i].i), false, out);
    free(aged);
}

/* Where a stream's length can't be read, its group shows no lag: reading it tells why. */
static void describe(struct events *events, const struct group *group, bool with_consumers,
                     struct buf *out)
{
    const struct key *key = &group->key;
    uint64_t unread = 0;
    for (uint32_t i = 0; i < group->part_count; i++) {
        const struct part *part = &group->parts[i];
        struct stream_ends ends = {
            .next = commit_partition(&events->partitions, part->partition)->watermark};
        if (key->kind == KEY_STREAM &&
            versions_ends(events, key->partition, &key->partition_key, key->name, &ends) != ERR_OK)
            ends.next = 0;
        unread += ends.next - min_u64(ends.next, max_u64(ends.first, part->next));
    }
    rules_describe(group, unread, with_consumers, events->env->ops->now_ns(events->env), out);
}

static int compare_aged(const void *a, const void *b)
{
    const struct aged *x = a, *y = b;
    if (x->oldest_ns != y->oldest_ns)
        return x->oldest_ns < y->oldest_ns ? -1 : 1;
    return (x->i > y->i) - (x->i < y->i);
}
