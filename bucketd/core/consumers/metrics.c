/* Reports on a leader's consumer groups, for XINFO and the metrics. A group knows its pending
 * events (groups/describe.c). This file adds how many events it hasn't read: for an ordered group
 * from its partitions' watermarks, and otherwise from its stream's length.
 *
 * The metrics take only a few groups, so they take those that most likely need attention: the full
 * ones first, and then by the age of the oldest pending event. */
#include "bucketd/core/consumers/consumers.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/partition_map.h"

#define WARN_EVERY_NS (600ULL * 1000 * NS_PER_MS)

struct aged {
    uint64_t oldest_ns; /* 0 for a full group, which sorts first */
    size_t i;           /* the group's index for groups_at */
};

static void describe(struct consumers *consumers, const struct group *group,
                     const struct lag_count *count, bool with_consumers, struct buf *out);
static int compare_aged(const void *a, const void *b);

static bool is_full(const struct consumers *consumers, const struct group *group)
{
    return rules_is_full(&consumers->settings, &consumers->ledger->newest, group);
}

void group_metrics_describe(struct consumers *consumers, const struct group *group,
                            const struct lag_count *count, struct buf *out)
{
    describe(consumers, group, count, true, out);
}

/* The supervisor asks every second, and needs no consumers: there may be 100,000. */
void group_metrics_of_oldest(struct consumers *consumers, size_t count, struct buf *out)
{
    struct events *events = consumers->events;
    if (!raft_leads(events->raft) || raft_is_paused(events->raft))
        return;
    const struct groups *groups =
        ledger_newest(consumers->ledger, events->env->ops->now_ns(events->env));
    size_t all = groups != NULL ? groups_count(groups) : 0;
    if (all == 0)
        return;
    lag_count_some(consumers, groups);
    struct aged *aged = calloc(all, sizeof *aged);
    ASSERT(aged != NULL);
    for (size_t i = 0; i < all; i++)
        aged[i] = (struct aged){
            is_full(consumers, groups_at(groups, i)) ? 0 : rules_oldest_ns(groups_at(groups, i)),
            i};
    qsort(aged, all, sizeof *aged, compare_aged);
    for (size_t i = 0; i < min_u64(all, count); i++)
        describe(consumers, groups_at(groups, aged[i].i), &(struct lag_count){0}, false, out);
    free(aged);
}

void group_metrics_warn(struct events *events, const struct groups *groups, struct group *group)
{
    const uint64_t now_ns = events->env->ops->now_ns(events->env);
    if (now_ns < group->warn_at_ns)
        return;
    group->warn_at_ns = now_ns + WARN_EVERY_NS;
    struct buf label = {0};
    group_print_word(&label, group->label.key);
    buf_printf(&label, ",");
    group_print_word(&label, group->label.name);
    log_warn(
        events->env->log, "groups.full",
        "group=%.*s pending=%lu bucket_pending=%lu parked=%lu limit=%s effect=\"no new events\" "
        "help=\"INFO groups shows which groups don't acknowledge\"",
        (int)label.len, (const char *)label.ptr, group->pending, groups->pending, group->parked,
        rules_shared_room(groups, group) == 0 ? "bucket" : "groups.max_pending");
    buf_release(&label);
}

/* `count` has the watermarks at which the lag of filtered groups was counted, if it was. Trimmed
 * events, below ends.first, are no lag. If a stream's length can't be read, its partition's
 * watermark gives an upper bound. */
static void describe(struct consumers *consumers, const struct group *group,
                     const struct lag_count *count, bool with_consumers, struct buf *out)
{
    struct events *events = consumers->events;
    const struct key *key = &group->key;
    uint64_t unread = 0;
    for (uint32_t i = 0; i < group->part_count; i++) {
        const struct part *part = &group->parts[i];
        struct stream_ends ends = {
            .next = commit_partition(&events->partitions, part->partition)->watermark};
        if (key->kind == KEY_STREAM)
            (void)!versions_ends(events, key->partition, &key->partition_key, key->name, &ends);
        if (group_is_ordered(group) && count->ends.len > 0)
            ends.next = BUF_ITEMS(
                uint64_t, &count->ends)[slot_of(part->partition, events->config->bucket_count)];
        unread += group_is_ordered(group)
                      ? lag_of(part, ends.next)
                      : ends.next - min_u64(ends.next, max_u64(ends.first, part->next));
    }
    rules_describe(group, unread, is_full(consumers, group), with_consumers,
                   events->env->ops->now_ns(events->env), out);
}

static int compare_aged(const void *a, const void *b)
{
    const struct aged *x = a, *y = b;
    if (x->oldest_ns != y->oldest_ns)
        return x->oldest_ns < y->oldest_ns ? -1 : 1;
    return (x->i > y->i) - (x->i < y->i);
}
