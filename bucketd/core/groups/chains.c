/* Maintains the leader's indexes over pending events, as these come, change hands and leave.
 *
 * Invariants, after every change:
 * - An ordered group has a chain for a tag exactly while an event with that tag is pending.
 *   `earlier` and `later` link those events in ascending order.
 * - An event is stalled exactly if an earlier event of its chain is parked or has no delivery.
 * - A lease exists for a token exactly while consumers hold events with that token, and counts
 *   them.
 * - A part's quiet prefix has no event that a change has freed: `review` shortens the prefix. */
#include "bucketd/core/groups/chains.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/limits.h"

_Static_assert(GROUPS_MAX <= 1U << 16 && PARTITION_COUNT_MAX <= 1U << 16, "see key_of");

struct lease {
    struct hash_entry entry;
    uint64_t renewed_ns;
    uint32_t count;
};

static struct chain *chain_new(struct groups *groups, struct group *group, struct part *part,
                               uint32_t tag);
static void chain_free(struct groups *groups, struct chain *chain);
static void review(struct groups *groups, struct group *group, struct part *part,
                   struct pending *event, const struct pending *earlier);
static void sweep_free(struct chain *chain);
static struct lease *find_lease(const struct groups *groups, const struct group *group,
                                uint32_t token);
static void join_lease(struct groups *groups, const struct group *group, struct holding holding);
static void leave_lease(struct groups *groups, const struct group *group, struct holding holding);

/* Packs a hash key from 16 bits of group, 16 bits of partition, and a tag or token. */
static uint64_t key_of(uint32_t group, uint32_t partition, uint32_t word)
{
    return (uint64_t)group << 48 | (uint64_t)partition << 32 | word;
}

static bool is_linked(const struct group *group, uint32_t tag)
{
    return group_is_ordered(group) && tag != 0;
}

void chains_begin(struct groups *groups, uint64_t seed)
{
    groups->is_indexed = true;
    groups->chains_by_tag.seed = groups->chains_by_group.seed = groups->leases.seed = seed;
    TAILQ_INIT(&groups->suspects);
}

struct chain *chains_first(const struct groups *groups, uint32_t partition, uint32_t tag)
{
    return (struct chain *)hash_index_first(&groups->chains_by_tag, key_of(0, partition, tag));
}

struct chain *chains_next(const struct chain *chain)
{
    return (struct chain *)hash_index_next(&chain->by_tag);
}

/* Yields the chains with the tag of the partition key first, then those with the tag of the
 * stream's name (ORDER STREAM). */
struct chain *chains_of_stream(const struct groups *groups, uint32_t partition,
                               const struct uuid *key, struct span stream,
                               const struct chain *after)
{
    const bool has_keys = after == NULL || !after->group->config.by_stream;
    struct chain *at = NULL;
    if (has_keys) {
        at = after != NULL ? chains_next(after) : chains_first(groups, partition, tag_of(key));
        for (; at != NULL; at = chains_next(at)) {
            const struct key *own = &at->group->key;
            if (group_is_ordered(at->group)
                    ? !at->group->config.by_stream
                    : span_equal(own->name, stream) && uuid_equal(&own->partition_key, key))
                return at;
        }
    }
    at = has_keys ? chains_first(groups, partition, tag_of_stream(stream)) : chains_next(after);
    while (at != NULL && !at->group->config.by_stream)
        at = chains_next(at);
    return at;
}

const struct pending *chain_first_parked(const struct chain *chain)
{
    const struct pending *event = part_find(chain->part, chain->first);
    return event != NULL && event->holding.holder == HOLDER_PARKED ? event : NULL;
}

const struct pending *chain_next_event(const struct chain *chain, const struct pending *event)
{
    const struct part *part = chain->part;
    if (group_is_ordered(chain->group))
        return part_find(part, event != NULL ? event->later : chain->first);
    const size_t i = event != NULL ? (size_t)(event - part->events) + 1 : 0;
    return i < part->count ? &part->events[i] : NULL;
}

const struct pending *chain_seek(const struct chain *chain, uint64_t number)
{
    const struct part *part = chain->part;
    const struct pending *last = part_find(part, chain->last);
    if (number > last->number)
        return NULL;
    const struct pending *event = &part->events[part_seek(part, max_u64(number, chain->first))];
    while (event->tag != last->tag)
        event++;
    return event;
}

struct chain *chains_find(const struct groups *groups, const struct group *group,
                          uint32_t partition, uint32_t tag)
{
    char *entry =
        (char *)hash_index_first(&groups->chains_by_group, key_of(group->number, partition, tag));
    return entry != NULL ? (struct chain *)(entry - offsetof(struct chain, by_group)) : NULL;
}

struct chain *chain_of_stream_group(const struct groups *groups, const struct group *group)
{
    return chains_find(groups, group, group->parts->partition, tag_of(&group->key.partition_key));
}

/* --- deleted events --- */

void chain_suspect(struct groups *groups, struct chain *chain)
{
    if (!chain->is_suspect)
        TAILQ_INSERT_TAIL(&groups->suspects, chain, suspects);
    chain->is_suspect = true;
}

struct chain *chains_take_suspect(struct groups *groups)
{
    struct chain *chain = TAILQ_FIRST(&groups->suspects);
    if (chain != NULL) {
        TAILQ_REMOVE(&groups->suspects, chain, suspects);
        chain->is_suspect = false;
    }
    return chain;
}

/* A running sweep isn't restarted, or a flow of deletions could keep it from ever ending. The
 * stream joins the next sweep instead. */
void chain_ask_sweep(struct groups *groups, struct chain *chain, struct span stream, bool erases)
{
    if (chain->sweep == NULL) {
        const struct name_set none = {.index.seed = groups->chains_by_tag.seed};
        chain->sweep = malloc(sizeof *chain->sweep);
        ASSERT(chain->sweep != NULL);
        *chain->sweep = (struct sweep){.streams = none, .later = none, .at = NO_PENDING};
    }
    (void)name_set_add(&chain->sweep->later, stream);
    chain->sweep->later_erases |= erases;
    chain_suspect(groups, chain);
}

const struct pending *chain_sweep_event(struct chain *chain)
{
    struct sweep *sweep = chain->sweep;
    if (sweep == NULL)
        return NULL;
    const uint32_t i = part_seek(chain->part, sweep->at);
    if (i < chain->part->count)
        return &chain->part->events[i];
    const struct pending *first = chain_next_event(chain, NULL);
    if (first == NULL || sweep->later.count == 0) {
        sweep_free(chain);
        return NULL;
    }
    name_set_release(&sweep->streams);
    *sweep = (struct sweep){.streams = sweep->later,
                            .later = sweep->streams,
                            .erases = sweep->later_erases,
                            .at = first->number};
    return first;
}

void chain_sweep_past(struct chain *chain, const struct pending *event)
{
    const struct pending *next = chain_next_event(chain, event);
    chain->sweep->at = next != NULL ? next->number : NO_PENDING;
}

static void sweep_free(struct chain *chain)
{
    if (chain->sweep == NULL)
        return;
    name_set_release(&chain->sweep->streams);
    name_set_release(&chain->sweep->later);
    free(chain->sweep);
    chain->sweep = NULL;
}

/* --- leases --- */

uint64_t leases_since_ns(const struct groups *groups, const struct group *group,
                         const struct pending *event)
{
    if (event->holding.holder < HOLDER_FIRST)
        return event->since_ns;
    return max_u64(event->since_ns, find_lease(groups, group, event->holding.token)->renewed_ns);
}

bool leases_have(const struct groups *groups, const struct group *group, uint32_t token)
{
    return find_lease(groups, group, token) != NULL;
}

void leases_renew(const struct groups *groups, const struct group *group, uint32_t token,
                  uint64_t now_ns)
{
    find_lease(groups, group, token)->renewed_ns = now_ns;
}

/* --- changes --- */

void chains_on_created(struct groups *groups, struct group *group)
{
    if (groups->is_indexed && !group_is_ordered(group))
        (void)chain_new(groups, group, group->parts, tag_of(&group->key.partition_key));
}

void chains_on_destroyed(struct groups *groups, struct group *group)
{
    if (groups->is_indexed && !group_is_ordered(group))
        chain_free(groups, chain_of_stream_group(groups, group));
}

void chains_add(struct groups *groups, struct group *group, struct part *part,
                struct pending *event)
{
    struct pending *earlier = NULL;
    if (!groups->is_indexed)
        return;
    join_lease(groups, group, event->holding);
    if (is_linked(group, event->tag)) {
        struct chain *chain = chains_find(groups, group, part->partition, event->tag);
        if (chain == NULL)
            chain = chain_new(groups, group, part, event->tag);
        struct pending *later = NULL;
        for (earlier = part_find(part, chain->last);
             earlier != NULL && earlier->number > event->number;
             earlier = part_find(part, earlier->earlier))
            later = earlier;
        event->earlier = earlier != NULL ? earlier->number : NO_PENDING;
        event->later = later != NULL ? later->number : NO_PENDING;
        *(earlier != NULL ? &earlier->later : &chain->first) = event->number;
        *(later != NULL ? &later->earlier : &chain->last) = event->number;
    }
    review(groups, group, part, event, earlier);
}

void chains_remove(struct groups *groups, struct group *group, struct part *part,
                   const struct pending *event)
{
    if (!groups->is_indexed)
        return;
    leave_lease(groups, group, event->holding);
    if (!is_linked(group, event->tag))
        return;
    struct chain *chain = chains_find(groups, group, part->partition, event->tag);
    struct pending *earlier = part_find(part, event->earlier);
    struct pending *later = part_find(part, event->later);
    *(earlier != NULL ? &earlier->later : &chain->first) = event->later;
    *(later != NULL ? &later->earlier : &chain->last) = event->earlier;
    if (chain->sweep != NULL && chain->sweep->at == event->number)
        chain->sweep->at = event->later;
    if (later != NULL)
        review(groups, group, part, later, earlier);
    else if (earlier == NULL)
        chain_free(groups, chain);
}

void chains_on_held(struct groups *groups, struct group *group, struct part *part,
                    struct pending *event, struct holding before)
{
    if (!groups->is_indexed)
        return;
    join_lease(groups, group, event->holding);
    leave_lease(groups, group, before);
    review(groups, group, part, event, part_find(part, event->earlier));
}

static struct chain *chain_new(struct groups *groups, struct group *group, struct part *part,
                               uint32_t tag)
{
    struct chain *chain = malloc(sizeof *chain);
    ASSERT(chain != NULL);
    *chain = (struct chain){.group = group, .part = part, .first = NO_PENDING, .last = NO_PENDING};
    hash_index_add(&groups->chains_by_tag, &chain->by_tag, key_of(0, part->partition, tag));
    hash_index_add(&groups->chains_by_group, &chain->by_group,
                   key_of(group->number, part->partition, tag));
    return chain;
}

static void chain_free(struct groups *groups, struct chain *chain)
{
    if (chain->is_suspect)
        TAILQ_REMOVE(&groups->suspects, chain, suspects);
    sweep_free(chain);
    hash_index_remove(&groups->chains_by_tag, &chain->by_tag);
    hash_index_remove(&groups->chains_by_group, &chain->by_group);
    free(chain);
}

/* Whether the later events of this event's chain are stalled. */
static bool stalls(const struct pending *event)
{
    return event->is_stalled || event->holding.holder == HOLDER_PARKED ||
           event->holding.deliveries == 0;
}

/* Restores the invariants after `event` was added, changed its holding, or got another predecessor,
 * `earlier`. */
static void review(struct groups *groups, struct group *group, struct part *part,
                   struct pending *event, const struct pending *earlier)
{
    const uint32_t holder = event->holding.holder;
    /* The prefix is the events below quiet.below, and quiet.since_ns its earliest lease. */
    if (earlier == NULL && holder == HOLDER_NOBODY)
        part->quiet.below = min_u64(part->quiet.below, event->number);
    else if (earlier == NULL && holder >= HOLDER_FIRST && event->number < part->quiet.below)
        part->quiet.since_ns = min_u64(part->quiet.since_ns, leases_since_ns(groups, group, event));
    /* A trimmed event is dropped once no consumer will work on it, so its chain is checked now. */
    if (!group_is_ordered(group) && (holder == HOLDER_PARKED || event->holding.due_ms != 0))
        chain_suspect(groups, chain_of_stream_group(groups, group));
    else if (is_linked(group, event->tag) && earlier == NULL && holder == HOLDER_PARKED)
        chain_suspect(groups, chains_find(groups, group, part->partition, event->tag));
    event->is_stalled = earlier != NULL && stalls(earlier);
    for (struct pending *later = part_find(part, event->later);
         later != NULL && later->is_stalled != stalls(event);
         later = part_find(part, later->later)) {
        later->is_stalled = stalls(event);
        event = later;
    }
}

static struct lease *find_lease(const struct groups *groups, const struct group *group,
                                uint32_t token)
{
    return (struct lease *)hash_index_first(&groups->leases, key_of(group->number, 0, token));
}

static void join_lease(struct groups *groups, const struct group *group, struct holding holding)
{
    if (holding.holder < HOLDER_FIRST)
        return;
    struct lease *lease = find_lease(groups, group, holding.token);
    if (lease == NULL) {
        lease = calloc(1, sizeof *lease);
        ASSERT(lease != NULL);
        hash_index_add(&groups->leases, &lease->entry, key_of(group->number, 0, holding.token));
    }
    lease->count++;
}

static void leave_lease(struct groups *groups, const struct group *group, struct holding holding)
{
    if (holding.holder < HOLDER_FIRST)
        return;
    struct lease *lease = find_lease(groups, group, holding.token);
    if (--lease->count > 0)
        return;
    hash_index_remove(&groups->leases, &lease->entry);
    free(lease);
}
