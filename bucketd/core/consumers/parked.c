/* No consumer reads a parked event, and it may hold up its stream. If it is trimmed or erased, the
 * leader acknowledges it here. It looks at one when it comes to stand first in its chain, and again
 * whenever events of its partition key are deleted. A new leader looks at all of them once.
 *
 * Events that a consumer holds are left alone: its XACK still counts. */
#include "bucketd/core/consumers/consumers.h"

#include "common/stream_name.h"

/* Events that are looked at in one turn. */
#define CHECKS_MAX 64U
/* The log had no room for an acknowledgement. */
#define RETRY_NS (100 * NS_PER_MS)

static void check(struct consumers *consumers, const struct chain *chain);
static void on_read(void *ctx, const struct msg_events_reply *reply);
static bool is_deleted(struct consumers *consumers, const struct msg_events_reply *reply);
static void acknowledge(struct consumers *consumers, const struct group *group,
                        const struct pending *event);

static void on_deletion(struct groups *groups, uint32_t partition, const struct uuid *key,
                        struct span stream)
{
    chains_on_deletion(groups, partition, tag_of(key));
    chains_on_deletion(groups, partition, tag_of_stream(stream));
}

void parked_on_stored(struct consumers *consumers, uint32_t partition, const struct uuid *key,
                      const struct wal_event *stored, uint32_t count)
{
    struct groups *groups = &consumers->ledger->newest;
    for (uint32_t i = 0; groups->pending > 0 && i < count; i++) {
        struct span list = stored[i].deletes;
        struct deletion deletion;
        while (deletion_next(&list, &deletion))
            on_deletion(groups, partition, &deletion.partition_key, deletion.stream);
        if (stored[i].first > stored[i].first_before)
            on_deletion(groups, partition, key, stored[i].stream);
    }
}

uint64_t parked_turn(struct consumers *consumers)
{
    struct events *events = consumers->events;
    struct groups *groups = &consumers->ledger->newest;
    if (TAILQ_EMPTY(&groups->suspects) || !events->deletions->possible)
        return UINT64_MAX;
    const uint64_t now_ns = events->env->ops->now_ns(events->env);
    for (uint32_t i = 0; i < CHECKS_MAX && now_ns >= consumers->check_at_ns; i++) {
        if (consumers->checking.runs || !groups_may_decide(consumers))
            return UINT64_MAX;
        const struct chain *chain = chains_take_suspect(groups);
        if (chain == NULL)
            return UINT64_MAX;
        check(consumers, chain);
    }
    return max_u64(now_ns, consumers->check_at_ns);
}

static void check(struct consumers *consumers, const struct chain *chain)
{
    const struct key *key = &chain->group->key;
    const struct group_place place = {chain->part->partition, chain_first_parked(chain)->number};
    consumers->checking = (struct own_scan){
        .runs = true, .group = chain->group->number, .token = chain->group->token, .from = place};
    const struct scan scan = {.partition = place.partition,
                              .partition_key = key->kind == KEY_STREAM ? &key->partition_key : NULL,
                              .stream = key->name,
                              .from = place.number,
                              .to = place.number,
                              .count = 1,
                              .bytes = SCAN_CHUNK_BYTES,
                              .omit = PART_METADATA | PART_PAYLOAD | PART_TAGS};
    query_scan(consumers->events, PAGER_NO_LINK, 0, &scan, on_read, consumers);
}

/* An event that can't be read stays parked. */
static void on_read(void *ctx, const struct msg_events_reply *reply)
{
    struct consumers *consumers = ctx;
    struct own_scan *scan = &consumers->checking;
    scan->runs = false;
    const struct group *group = own_scan_group(consumers, scan);
    const struct pending *event = group != NULL ? group_find_pending(group, scan->from) : NULL;
    if (reply != NULL && event != NULL && event->holding.holder == HOLDER_PARKED &&
        is_deleted(consumers, reply))
        acknowledge(consumers, group, event);
}

/* Also by a deletion that isn't committed yet: the acknowledgement follows it in the log. */
static bool is_deleted(struct consumers *consumers, const struct msg_events_reply *reply)
{
    struct events *events = consumers->events;
    const struct group_place place = consumers->checking.from;
    struct span list = reply->events;
    struct rec_stored_event record;
    if (rec_next_stored_event(&list, &record) != ERR_OK)
        return reply->next > place.number;
    const struct uuid key = stream_name_key(&record.partition_key, record.stream);
    struct stream_ends ends;
    return deletions_will_take(events->deletions, place.partition, record.stream, record.version) ||
           (versions_ends(events, place.partition, &key, record.stream, &ends) == ERR_OK &&
            record.version < ends.first);
}

static void acknowledge(struct consumers *consumers, const struct group *group,
                        const struct pending *event)
{
    struct events *events = consumers->events;
    const struct group_place place = consumers->checking.from;
    const uint64_t now_ns = events->env->ops->now_ns(events->env);
    struct changes done = {0};
    changes_add(&done,
                &(struct change){.kind = CHANGE_DONE, .group = group->number, .place = place});
    if (groups_may_decide(consumers) &&
        group_batch_add(consumers, buf_span(&done.bytes)) == ERR_OK) {
        ledger_on_decided(consumers->ledger, buf_span(&done.bytes), now_ns);
        group_batch_write(consumers);
    } else {
        chains_on_deletion(&consumers->ledger->newest, place.partition,
                           group_is_ordered(group) ? event->tag
                                                   : tag_of(&group->key.partition_key));
        consumers->check_at_ns = now_ns + RETRY_NS;
    }
    buf_release(&done.bytes);
}
