/* Acknowledges pending events that were deleted, so that no consumer group waits for them for ever.
 * It runs on the leader.
 *
 * A client's deletion acknowledges deleted pending events in its own entry, as far as it can
 * (write/deletes.c). For the rest, the leader marks the chains (groups/chains.h) that may have such
 * events as suspect, and checks those in the background, one event at a time:
 * - A deletion that `$deletions` lists takes all its pending events. A sweep reads each event of
 *   the chain to find them.
 * - A trim at an append takes only the events that nobody will work on. In a stream's group, these
 *   are the ones without a consumer; the others can still be acknowledged, until the group needs
 *   their room. An ordered group delivers trimmed events, so it loses one only when that is parked.
 *
 * A deletion counts even before it is committed, because the acknowledgement follows it in the
 * log. */
#include "bucketd/core/consumers/consumers.h"

#include "common/stream_name.h"

/* The most checks in one turn, and the size of the changes that one check makes. */
#define CHECKS_MAX        64U
#define CHANGES_BYTES_MAX 200U
/* The pause after the log had no room for an acknowledgement. */
#define RETRY_NS (100 * NS_PER_MS)
/* How often all groups are checked while the bucket has too many pending events. */
#define CLEAR_ALL_NS (1000 * NS_PER_MS)

static void on_listed(struct groups *groups, uint32_t partition, const struct deletion *deletion,
                      bool is_acknowledged);
static void on_trimmed(struct consumers *consumers, uint32_t partition, const struct uuid *key,
                       const struct wal_event *event);
static void check(struct consumers *consumers, struct chain *chain);
static bool drop_trimmed(struct consumers *consumers, struct chain *chain);
static void on_read(void *ctx, const struct msg_events_reply *reply);
static bool is_taken(struct consumers *consumers, const struct chain *chain,
                     const struct pending *event, const struct msg_events_reply *reply);
static bool acknowledge(struct consumers *consumers, struct changes *done);

static bool is_full(const struct consumers *consumers, const struct group *group)
{
    return rules_is_full(&consumers->settings, &consumers->ledger->newest, group);
}

/* Whether a stream's group has pending events with versions from `from` to `end` - 1. */
static bool has_versions(const struct chain *chain, uint64_t from, uint64_t end)
{
    return part_seek(chain->part, from) < part_seek(chain->part, end);
}

static void add_done(struct changes *done, const struct chain *chain, const struct pending *event)
{
    changes_add(done, &(struct change){.kind = CHANGE_DONE,
                                       .group = chain->group->number,
                                       .place = {chain->part->partition, event->number}});
}

/* --- what makes a chain suspect --- */

void deleted_pending_on_stored(struct consumers *consumers, uint32_t partition,
                               const struct uuid *key, const struct wal_event *stored,
                               uint32_t count)
{
    struct groups *groups = &consumers->ledger->newest;
    for (uint32_t i = 0; groups->pending > 0 && i < count; i++) {
        struct span list = stored[i].deletes;
        struct deletion deletion;
        while (deletion_next(&list, &deletion))
            on_listed(groups, partition, &deletion,
                      uuid_equal(&stored[i].event_id, &consumers->acknowledging));
        if (stored[i].first > stored[i].first_before)
            on_trimmed(consumers, partition, key, &stored[i]);
    }
}

static void on_listed(struct groups *groups, uint32_t partition, const struct deletion *deletion,
                      bool is_acknowledged)
{
    const bool erases = deletion->versions.len > 0;
    for (struct chain *chain = NULL;
         !is_acknowledged && (chain = chains_of_stream(groups, partition, &deletion->partition_key,
                                                       deletion->stream, chain)) != NULL;) {
        if (group_is_ordered(chain->group)
                ? group_may_show(chain->group, partition, deletion->stream)
                : erases || has_versions(chain, 0, deletion->first))
            chain_ask_sweep(groups, chain, deletion->stream, erases);
    }
}

static void on_trimmed(struct consumers *consumers, uint32_t partition, const struct uuid *key,
                       const struct wal_event *event)
{
    struct groups *groups = &consumers->ledger->newest;
    for (struct chain *chain = NULL;
         (chain = chains_of_stream(groups, partition, key, event->stream, chain)) != NULL;) {
        if (group_is_ordered(chain->group) ? chain_first_parked(chain) != NULL
                                           : has_versions(chain, event->first_before, event->first))
            chain_suspect(groups, chain);
    }
}

/* A full stream's group gives up its trimmed events. If the limit that all groups share is reached,
 * so do the others. */
void deleted_pending_on_full(struct consumers *consumers, const struct group *group,
                             uint64_t now_ns)
{
    struct groups *groups = &consumers->ledger->newest;
    if (!group_is_ordered(group))
        chain_suspect(groups, chain_of_stream_group(groups, group));
    if (rules_shared_room(groups, group) > 0 || now_ns < consumers->clear_all_at_ns)
        return;
    consumers->clear_all_at_ns = now_ns + CLEAR_ALL_NS;
    for (size_t i = 0; i < groups_count(groups); i++) {
        const struct group *other = groups_at(groups, i);
        if (!group_is_ordered(other) && other->pending > 0)
            chain_suspect(groups, chain_of_stream_group(groups, other));
    }
}

/* --- checks --- */

uint64_t deleted_pending_turn(struct consumers *consumers)
{
    struct events *events = consumers->events;
    struct groups *groups = &consumers->ledger->newest;
    if (TAILQ_EMPTY(&groups->suspects))
        return UINT64_MAX;
    const uint64_t now_ns = events->env->ops->now_ns(events->env);
    bool goes_on = !consumers->checking.runs && groups_may_decide(consumers);
    consumers->is_checking = true;
    for (uint32_t i = 0; goes_on && i < CHECKS_MAX && now_ns >= consumers->check_at_ns; i++) {
        check(consumers, chains_take_suspect(groups));
        goes_on = !consumers->checking.runs && !TAILQ_EMPTY(&groups->suspects);
    }
    consumers->is_checking = false;
    group_batch_write(consumers);
    return goes_on ? max_u64(now_ns, consumers->check_at_ns) : UINT64_MAX;
}

/* Takes one step in a suspect chain: starts the read of its next doubtful event, if it has one. */
static void check(struct consumers *consumers, struct chain *chain)
{
    const struct group *group = chain->group;
    const struct key *key = &group->key;
    if (!group_is_ordered(group) && !drop_trimmed(consumers, chain)) {
        chain_suspect(&consumers->ledger->newest, chain);
        return;
    }
    const struct pending *event = chain_sweep_event(chain);
    if (event == NULL && group_is_ordered(group))
        event = chain_first_parked(chain);
    if (event == NULL)
        return;
    /* drop_trimmed has taken the trimmed events, so only erasures need reads. */
    if (!group_is_ordered(group) && !chain->sweep->erases) {
        chain->sweep->at = NO_PENDING;
        chain_suspect(&consumers->ledger->newest, chain);
        return;
    }
    const struct group_place place = {chain->part->partition, event->number};
    consumers->checked_tag = group_is_ordered(group) ? event->tag : tag_of(&key->partition_key);
    consumers->checking = (struct own_scan){
        .runs = true, .group = group->number, .token = group->token, .from = place};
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

/* Acknowledges the trimmed events of a stream's group. Such a group knows its events by version, so
 * none is read. Returns false if some are left for another step. */
static bool drop_trimmed(struct consumers *consumers, struct chain *chain)
{
    const struct key *key = &chain->group->key;
    const struct pending *event = chain_next_event(chain, NULL);
    struct stream_ends ends;
    if (event == NULL || versions_ends(consumers->events, key->partition, &key->partition_key,
                                       key->name, &ends) != ERR_OK)
        return true;
    const bool takes_held = chain->sweep != NULL || is_full(consumers, chain->group);
    struct changes done = {0};
    for (; event != NULL && event->number < ends.first && done.bytes.len < CHANGES_BYTES_MAX;
         event = chain_next_event(chain, event)) {
        if (takes_held || event->holding.holder < HOLDER_FIRST)
            add_done(&done, chain, event);
    }
    const bool is_last = event == NULL || event->number >= ends.first;
    return (done.bytes.len == 0 || acknowledge(consumers, &done)) && is_last;
}

/* An event that can't be read stays pending. */
static void on_read(void *ctx, const struct msg_events_reply *reply)
{
    struct consumers *consumers = ctx;
    struct groups *groups = &consumers->ledger->newest;
    struct own_scan *scan = &consumers->checking;
    scan->runs = false;
    const struct group *group = own_scan_group(consumers, scan);
    struct chain *chain =
        group != NULL ? chains_find(groups, group, scan->from.partition, consumers->checked_tag)
                      : NULL;
    if (chain == NULL)
        return;
    const struct pending *event = group_find_pending(group, scan->from);
    const bool is_gone = event != NULL && reply != NULL && is_taken(consumers, chain, event, reply);
    if (is_gone || chain->sweep != NULL)
        chain_suspect(groups, chain);
    if (is_gone) {
        struct changes done = {0};
        add_done(&done, chain, event);
        (void)acknowledge(consumers, &done);
    } else if (event != NULL && chain->sweep != NULL && chain->sweep->at <= event->number) {
        chain_sweep_past(chain, event);
    }
    if (!consumers->is_checking)
        group_batch_write(consumers);
}

/* Whether the event that was read is deleted, if only by an entry that isn't committed yet. */
static bool is_taken(struct consumers *consumers, const struct chain *chain,
                     const struct pending *event, const struct msg_events_reply *reply)
{
    struct events *events = consumers->events;
    const uint32_t partition = chain->part->partition;
    struct span list = reply->events;
    struct rec_stored_event record;
    /* A scan passes over deleted events. */
    if (rec_next_stored_event(&list, &record) != ERR_OK)
        return reply->next > event->number;
    if (event->holding.holder != HOLDER_PARKED &&
        (chain->sweep == NULL || !name_set_has(&chain->sweep->streams, record.stream)))
        return false;
    const struct uuid key = stream_name_key(&record.partition_key, record.stream);
    struct stream_ends ends;
    return deletions_will_take(events->deletions, partition, record.stream, record.version) ||
           (versions_ends(events, partition, &key, record.stream, &ends) == ERR_OK &&
            record.version < ends.first);
}

/* Adds the changes to the batch, and releases them. Returns false if the log takes none now. */
static bool acknowledge(struct consumers *consumers, struct changes *done)
{
    struct events *events = consumers->events;
    const uint64_t now_ns = events->env->ops->now_ns(events->env);
    const bool is_added = groups_may_decide(consumers) &&
                          group_batch_add(consumers, buf_span(&done->bytes)) == ERR_OK;
    if (is_added)
        ledger_on_decided(consumers->ledger, buf_span(&done->bytes), now_ns);
    else
        consumers->check_at_ns = now_ns + RETRY_NS;
    buf_release(&done->bytes);
    return is_added;
}
