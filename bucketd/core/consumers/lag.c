/* Counts, on the leader, the lag of consumer groups with a filter, which get only some of the
 * events that lie ahead of them. A count goes up to the partitions' watermarks at its beginning.
 *
 * The events are counted only when somebody asks for the lag, so idle groups cost appends nothing.
 * Each part remembers how far it is counted, in the leader's memory, and the next count goes on
 * from there. Events beyond that point all count as lag, so an unfinished count gives an upper
 * bound.
 *
 * The bucket runs one scan for this at a time, whoever asks, and other work goes on between
 * scans. */
#include "bucketd/core/consumers/consumers.h"

#include "common/partition_map.h"

/* How long a request counts, for one key or for all groups. The console asks about all groups every
 * few seconds. */
#define KEY_NS (1000 * NS_PER_MS)
#define ALL_NS (100 * NS_PER_MS)
/* The most scans that follow each other without a pause. */
#define SCANS_MAX 16U

static void begin(struct consumers *consumers, struct lag_count *count, uint64_t until_ns);
static bool go_on(struct consumers *consumers, const struct groups *groups, struct span key,
                  struct lag_count *count);
static const struct part *find_uncounted(const struct groups *groups, const struct group *group,
                                         const uint64_t *ends);
static void scan(struct consumers *consumers, const struct group *group, const struct part *part,
                 uint64_t end);
static void on_scanned(void *ctx, const struct msg_events_reply *reply);

static uint64_t uncounted_from(const struct part *part)
{
    return max_u64(part->next, part->counted_end);
}

/* Events that were erased after they were counted stay in the count until the group has passed. */
static uint64_t counted_of(const struct part *part)
{
    return min_u64(part->counted, uncounted_from(part) - part->next);
}

/* `arrived` is set by the end of a running scan, or else here. */
bool lag_count(struct consumers *consumers, const struct groups *groups, struct span key,
               struct lag_count *count)
{
    struct events *events = consumers->events;
    const uint64_t now_ns = events->env->ops->now_ns(events->env);
    if (count->ends.len == 0)
        begin(consumers, count, now_ns + (key.len > 0 ? KEY_NS : ALL_NS));
    if (now_ns >= count->until_ns || go_on(consumers, groups, key, count))
        return true;
    consumers->arrived |= !consumers->counting.runs;
    return false;
}

void lag_count_some(struct consumers *consumers, const struct groups *groups)
{
    struct lag_count count = {0};
    begin(consumers, &count, 0);
    (void)go_on(consumers, groups, (struct span){0}, &count);
    buf_release(&count.ends);
}

uint64_t lag_of(const struct part *part, uint64_t end)
{
    return counted_of(part) + end - min_u64(end, uncounted_from(part));
}

/* A running scan may have the group's former filter, so its count is dropped too. */
void lag_forget(struct consumers *consumers, struct group *group)
{
    if (consumers->counting.group == group->number)
        consumers->counting.token = 0;
    for (uint32_t i = 0; i < group->part_count; i++)
        group->parts[i].counted = group->parts[i].counted_end = 0;
}

static void begin(struct consumers *consumers, struct lag_count *count, uint64_t until_ns)
{
    struct events *events = consumers->events;
    for (uint32_t slot = 0; slot < events->partitions.count; slot++)
        BUF_PUSH(uint64_t, &count->ends, events->partitions.list[slot].watermark);
    count->until_ns = until_ns;
    count->first = consumers->counted_next;
}

/* Goes on counting, and returns true when all groups are counted. Each request begins after the
 * group that was last worked on, so that a group with much to count doesn't starve the others. */
static bool go_on(struct consumers *consumers, const struct groups *groups, struct span key,
                  struct lag_count *count)
{
    const struct own_scan *last = &consumers->counting;
    const uint64_t *ends = BUF_ITEMS(uint64_t, &count->ends);
    size_t first = 0;
    const size_t all = key.len > 0 ? groups_of_key(groups, key, &first) : groups_count(groups);
    for (uint32_t scans = 0; count->done < all;) {
        const size_t i = (count->first + count->done) % all;
        const struct group *group = groups_at(groups, first + i);
        const struct part *part = find_uncounted(groups, group, ends);
        /* A group whose scan has failed is skipped. Reading the group reports the error. */
        if (part == NULL || (last->failed && last->group == group->number)) {
            consumers->counting.failed &= part == NULL;
            count->done++;
            continue;
        }
        if (last->runs || scans++ == SCANS_MAX)
            return false;
        consumers->counted_next = i + 1;
        scan(consumers, group, part, ends[slot_of(part->partition, groups->bucket_count)]);
        if (last->runs || (!last->failed && uncounted_from(part) < last->end))
            return false;
    }
    return true;
}

static const struct part *find_uncounted(const struct groups *groups, const struct group *group,
                                         const uint64_t *ends)
{
    /* A key such as $ce-order, which names a category, a type or a tag, is a filter too. */
    const bool filters = (group->key.kind == KEY_OF_GROUPS && group->key.name.len > 0) ||
                         group->config.filter.len > 0;
    for (uint32_t i = 0; filters && i < group->part_count; i++) {
        if (uncounted_from(&group->parts[i]) <
            ends[slot_of(group->parts[i].partition, groups->bucket_count)])
            return &group->parts[i];
    }
    return NULL;
}

static void scan(struct consumers *consumers, const struct group *group, const struct part *part,
                 uint64_t end)
{
    struct buf filter = {0};
    group_pack_filter(group, &filter);
    consumers->counting = (struct own_scan){.runs = true,
                                            .group = group->number,
                                            .token = group->token,
                                            .from = {part->partition, uncounted_from(part)},
                                            .end = end};
    const struct scan chunk = {.partition = part->partition,
                               .from = uncounted_from(part),
                               .to = end - 1,
                               .count = UINT32_MAX,
                               .bytes = SCAN_CHUNK_BYTES,
                               .omit = PART_STREAM | PART_METADATA | PART_PAYLOAD | PART_TAGS,
                               .filter = buf_span(&filter)};
    query_scan(consumers->events, PAGER_NO_LINK, 0, &chunk, on_scanned, consumers);
    buf_release(&filter);
}

/* Adds a scan's count to its part, unless the group has moved in the meantime. */
static void on_scanned(void *ctx, const struct msg_events_reply *reply)
{
    struct consumers *consumers = ctx;
    struct own_scan *scan = &consumers->counting;
    scan->runs = false;
    scan->failed = reply == NULL;
    consumers->arrived |= consumers->tasks.count > 0;
    const struct group *group = own_scan_group(consumers, scan);
    struct part *part = group != NULL ? group_find_part(group, scan->from.partition) : NULL;
    if (reply == NULL || part == NULL || uncounted_from(part) != scan->from.number)
        return;
    part->counted = counted_of(part) + reply->count;
    part->counted_end = reply->more ? reply->next : scan->end;
}
