/* Decides which events a consumer of a group gets, by a read or by a claim.
 *
 * A read has three steps, and ends as soon as the answer is full:
 * 1. If the request is a repeat, the read returns the events that it got before, and no others.
 * 2. The read walks the pending events in order, from the end of each part's quiet prefix, and
 *    delivers those that are free (free.c).
 * 3. The read takes new events from each part's `next`, within the limits on pending events.
 *
 * In an ordered group, an event is delivered only if its predecessor in the chain is acknowledged,
 * or was released earlier in this same answer. An event is released when the read delivers it, or
 * drops it as deleted. One consumer thus gets the events of a tag in order. A stream's group keeps
 * its pending events when it is rewound, and meets them again in step 3, which skips the released
 * ones.
 *
 * An event can be delivered only once it has been read from the disk (known.h). At the first event
 * that hasn't, the walk starts guessing: it goes on as if the event were there, only to gather
 * wishes for all the events that it would need. The caller reads those, and decides again.
 *
 * decision->tags is a scratch set: of tags in step 1, and then of the released places. */
#include "bucketd/core/groups/rules.h"

#include <stdlib.h>

#include "common/limits.h"

/* A decision ends when its changes reach this size, because the smallest segment must hold them. */
#define CHANGES_BYTES_MAX (32u << 10)
/* The leader passes over up to this many events that the key doesn't show before it logs `next`. */
#define UNLOGGED_MAX 100000u
/* A wish asks for this many further events for each new event that had to wait, because the next
 * ones may have to wait too. */
#define AHEAD_FACTOR 4u

struct giving {
    struct decision *decision;
    struct read_terms terms;
    uint32_t holder; /* the consumer's number, or the one that it will get */
    bool named;      /* whether the log knows that number */
    uint64_t given;  /* events in the answer, including those that are only wished for */
    uint64_t added;  /* events that become pending */
    uint64_t waited; /* how many of `added` wait for an earlier event */
    bool ended;      /* The answer takes nothing more. */
    bool makes_room; /* Events were dropped or parked, so the next read may get new ones. */
};

struct idle_event {
    uint64_t since_ns;
    const struct pending *event;
};

static struct giving begin(struct decision *decision);
static void repeat(struct giving *giving, const struct part *part);
static void give_pending(struct giving *giving, const struct part *part);
static void give_idlest(struct giving *giving, const struct part *part, uint32_t first);
static int compare_idle(const void *a, const void *b);
static void give_free(struct giving *giving, uint32_t partition, const struct pending *event);
static struct rec_group_idle idle_of(const struct giving *giving, const struct pending *event);
static bool is_released(const struct decision *decision, struct group_place place);
static bool waits_for(const struct decision *decision, uint32_t partition, uint64_t earlier);
static void release(struct decision *decision, struct group_place place);
static void give_new(struct giving *giving, const struct part *part, uint64_t end);
static void add(struct giving *giving, const struct known_event *event);
static void judge_fullness(struct decision *decision);
static void claim(struct giving *giving, struct group_place place, const struct pending *event);
static bool is_deleted(struct giving *giving, struct group_place place);
static void drop(struct giving *giving, struct group_place place);
static void park(struct giving *giving, struct group_place place, uint64_t deliveries);
static bool has_room(struct giving *giving);
static bool answer_with(struct giving *giving, struct group_place place,
                        struct rec_group_idle idle);
static void hand_over(struct giving *giving, struct change change, uint64_t deliveries);
static bool is_repeated(const struct giving *giving, const struct pending *event);

static bool is_guessing(const struct giving *giving)
{
    return giving->decision->wishes.len > 0;
}

/* Whether no consumer has seen the event: it has waited for its turn, or its answer was lost. */
static bool is_new(const struct pending *event)
{
    return event->holding.deliveries == 0 && event->holding.token == 0;
}

static uint64_t one_more(uint64_t deliveries)
{
    return min_u64(deliveries + 1, DELIVERIES_FATAL);
}

void rules_read(struct decision *decision)
{
    const struct group *group = decision->group;
    const uint64_t *ends = BUF_ITEMS(uint64_t, &decision->known->ends);
    struct giving giving = begin(decision);
    bool repeats = leases_have(decision->groups, group, (uint32_t)decision->req->token);
    for (uint32_t i = 0; repeats && i < group->part_count; i++)
        repeat(&giving, &group->parts[i]);
    decision->reply.more = giving.ended;
    tags_clear(&decision->tags);
    for (uint32_t i = 0; !giving.ended && i < group->part_count; i++)
        give_pending(&giving, &group->parts[(group->turn + i) % group->part_count]);
    for (uint32_t i = 0; !giving.ended && i < group->part_count; i++) {
        uint32_t turn = (group->turn + i) % group->part_count;
        give_new(&giving, &group->parts[turn], ends[turn]);
    }
    decision->reply.more |= is_guessing(&giving) || (decision->is_limited && giving.makes_room);
    decision->reply.pending = giving.added > 0 || group->pending > 0;
    if (giving.given == 0 && !decision->reply.more)
        judge_fullness(decision);
}

void rules_claim(struct decision *decision)
{
    struct giving giving = begin(decision);
    struct group_place place, before = {0};
    bool is_first = true;
    for (struct span places = decision->req->places; place_next(&places, &place);) {
        const struct pending *event = group_find_pending(decision->group, place);
        if (event == NULL || (!is_first && place_compare(&place, &before) <= 0))
            continue;
        claim(&giving, place, event);
        before = place;
        is_first = false;
    }
    decision->reply.more |= is_guessing(&giving);
}

uint64_t rules_shared_room(const struct groups *groups, const struct group *group)
{
    const uint64_t all_max = GROUP_PENDING_MAX + GROUP_RESERVE_MAX;
    const uint64_t own = GROUP_RESERVE_EACH - min_u64(GROUP_RESERVE_EACH, group->pending);
    return max_u64(GROUP_PENDING_MAX - min_u64(GROUP_PENDING_MAX, groups->pending),
                   min_u64(own, all_max - min_u64(all_max, groups->pending)));
}

static struct giving begin(struct decision *decision)
{
    const struct consumer *consumer = decision->consumer;
    bool named = consumer != NULL && consumer->holder != HOLDER_NOBODY;
    return (struct giving){.decision = decision,
                           .terms =
                               rules_terms(decision->settings, decision->groups, decision->group,
                                           group_claim_of(decision->req), decision->now_ns),
                           .holder = named ? consumer->holder : group_free_holder(decision->group),
                           .named = named};
}

/* --- reading --- */

/* Step 1: the request has come before, and its answer was lost. Events that were deleted in the
 * meantime are dropped, or later events of their streams would wait for them. An event is left out
 * if an earlier one with its tag isn't repeated. */
static void repeat(struct giving *giving, const struct part *part)
{
    struct decision *decision = giving->decision;
    bool holds = false;
    for (uint32_t i = 0; i < part->count && !holds; i++)
        holds = is_repeated(giving, &part->events[i]);
    for (uint32_t i = 0; holds && i < part->count; i++) {
        const struct pending *event = &part->events[i];
        struct group_place place = {part->partition, event->number};
        if (!is_repeated(giving, event) || tags_have(&decision->tags, event->tag)) {
            tags_add(&decision->tags, event->tag);
            continue;
        }
        giving->ended = true;
        if (is_deleted(giving, place))
            drop(giving, place);
        else if (answer_with(giving, place,
                             (struct rec_group_idle){.deliveries = event->holding.deliveries - 1}))
            BUF_PUSH(struct group_place, &decision->touched, place);
    }
}

/* Step 2. */
static void give_pending(struct giving *giving, const struct part *part)
{
    struct decision *decision = giving->decision;
    if (part->count == 0)
        return;
    const struct quiet_part found = {part->partition, rules_find_quiet(&giving->terms, part)};
    const uint32_t first = part_seek(part, found.quiet.below);
    BUF_PUSH(struct quiet_part, &decision->quiet, found);
    if (giving->terms.claims && !group_is_ordered(decision->group)) {
        give_idlest(giving, part, first);
        return;
    }
    for (uint32_t i = first; i < part->count && !giving->ended; i++) {
        const struct pending *event = &part->events[i];
        if (!waits_for(decision, part->partition, event->earlier) &&
            rules_is_free(&giving->terms, event))
            give_free(giving, part->partition, event);
    }
}

/* A CLAIM in a stream's group has Redis's order: first the events that were given back, oldest
 * first, and then the held events, longest idle first. */
static void give_idlest(struct giving *giving, const struct part *part, uint32_t first)
{
    const struct read_terms *terms = &giving->terms;
    struct buf list = {0};
    for (const struct pending *event = part->events + first; event < part->events + part->count;
         event++) {
        if (rules_is_free(terms, event))
            BUF_PUSH(
                struct idle_event, &list,
                ((struct idle_event){leases_since_ns(terms->groups, terms->group, event), event}));
    }
    const size_t count = BUF_COUNT(struct idle_event, &list);
    if (count > 1)
        qsort(list.ptr, count, sizeof(struct idle_event), compare_idle);
    for (size_t i = 0; i < count && !giving->ended; i++)
        give_free(giving, part->partition, BUF_ITEMS(struct idle_event, &list)[i].event);
    buf_release(&list);
}

static int compare_idle(const void *a, const void *b)
{
    const struct idle_event *x = a, *y = b;
    const int held =
        (x->event->holding.holder != HOLDER_NOBODY) - (y->event->holding.holder != HOLDER_NOBODY);
    if (held != 0)
        return held;
    if (x->since_ns != y->since_ns)
        return x->since_ns < y->since_ns ? -1 : 1;
    return (x->event > y->event) - (x->event < y->event);
}

/* Whether an earlier delivery may have killed its consumer. Such an event is delivered alone, so
 * that it gets no other events parked. A stream's group keeps Redis's batches, unless the group's
 * own lease has expired and the group parks events. */
static bool may_be_poison(const struct giving *giving, const struct pending *event)
{
    const struct group *group = giving->decision->group;
    const bool has_expired = event->holding.holder != HOLDER_NOBODY && !giving->terms.claims;
    return event->holding.deliveries > 0 &&
           (group_is_ordered(group) || (has_expired && group->config.deliveries_max > 0));
}

static void give_free(struct giving *giving, uint32_t partition, const struct pending *event)
{
    struct decision *decision = giving->decision;
    struct change change = {.kind = CHANGE_HOLD, .place = {partition, event->number}};
    const uint64_t deliveries = event->holding.deliveries;
    const bool comes_alone = may_be_poison(giving, event);
    if (!has_room(giving))
        return;
    if (is_deleted(giving, change.place)) {
        drop(giving, change.place);
        release(decision, change.place);
    } else if (rules_is_spent(decision, deliveries, false)) {
        park(giving, change.place, deliveries);
    } else if (comes_alone && giving->given > 0) {
        decision->reply.more = true;
    } else {
        if ((decision->req->flags & GROUP_NO_ACK) != 0 && (!giving->terms.claims || is_new(event)))
            change.kind = CHANGE_DONE;
        if (answer_with(giving, change.place, idle_of(giving, event)))
            hand_over(giving, change, one_more(deliveries));
        release(decision, change.place);
        giving->ended = comes_alone;
        decision->reply.more |= comes_alone;
    }
}

/* An event that was given back counts as idle since 1970, as in Redis. */
static struct rec_group_idle idle_of(const struct giving *giving, const struct pending *event)
{
    const struct read_terms *terms = &giving->terms;
    struct rec_group_idle idle = {.deliveries = event->holding.deliveries};
    if (event->holding.holder != HOLDER_NOBODY)
        idle.idle_ms =
            (terms->now_ns - leases_since_ns(terms->groups, terms->group, event)) / NS_IN_MS;
    else if (!is_new(event))
        idle.idle_ms = giving->decision->clock_ms;
    return idle;
}

/* Packs a place into a number that isn't 0. No partition has 2^48 events. */
static uint64_t mark_of(uint32_t partition, uint64_t number)
{
    return ((uint64_t)partition << 48) + number + 1;
}

static bool is_released(const struct decision *decision, struct group_place place)
{
    return tags_have(&decision->tags, mark_of(place.partition, place.number));
}

static bool waits_for(const struct decision *decision, uint32_t partition, uint64_t earlier)
{
    return earlier != NO_PENDING &&
           !is_released(decision, (struct group_place){partition, earlier});
}

static void release(struct decision *decision, struct group_place place)
{
    tags_add(&decision->tags, mark_of(place.partition, place.number));
}

/* Step 3: takes the events from the part's `next` up to `end`. */
static void give_new(struct giving *giving, const struct part *part, uint64_t end)
{
    struct decision *decision = giving->decision;
    struct group_place place = {part->partition, part->next};
    uint64_t stands_at = part->next, added_before = giving->added;
    bool decides = !is_guessing(giving);
    const uint64_t pending_max = decision->settings->pending_max;
    const uint64_t added_max = min_u64(rules_shared_room(decision->groups, decision->group),
                                       added_before + pending_max -
                                           min_u64(pending_max, part_load(decision->group, part)));
    decision->is_limited |= place.number < end && giving->added >= added_max;
    while (place.number < end && giving->added < added_max && has_room(giving)) {
        const struct known_event *event = known_find(decision->known, place);
        if (event == NULL) {
            uint64_t count = decision->req->count - giving->given;
            struct wish wish = {place, count + AHEAD_FACTOR * giving->waited, true};
            BUF_PUSH(struct wish, &decision->wishes, wish);
            giving->given += min_u64(count, end - place.number);
            break;
        }
        place.number = event->end;
        /* An item without a record stands for events that are deleted or filtered out. */
        if (event->len == 0 || is_released(decision, event->place))
            continue;
        uint64_t added = giving->added;
        add(giving, event);
        stands_at = giving->added > added ? place.number : stands_at;
    }
    if (!decides || place.number == stands_at)
        return;
    struct change change = {.kind = CHANGE_NEXT, .group = decision->group->number, .place = place};
    changes_add(&decision->changes, &change);
    decision->needs_entry |= place.number - part->logged >= UNLOGGED_MAX;
}

/* Delivers a new event, or makes it wait if its chain has an event that isn't released. */
static void add(struct giving *giving, const struct known_event *event)
{
    struct decision *decision = giving->decision;
    struct change change = {.kind = CHANGE_ADD, .place = event->place, .tag = event->tag};
    const uint32_t partition = event->place.partition;
    const struct chain *chain =
        chains_find(decision->groups, decision->group, partition, event->tag);
    if (chain != NULL && waits_for(decision, partition, chain->last)) {
        change.kind = CHANGE_WAIT;
        giving->added++;
        giving->waited++;
        if (!is_guessing(giving))
            decision_change(decision, change);
    } else if ((decision->req->flags & GROUP_NO_ACK) != 0) {
        if (answer_with(giving, event->place, (struct rec_group_idle){0})) {
            decision->needs_entry = true;
            BUF_PUSH(struct group_place, &decision->unheld, event->place);
        }
    } else {
        giving->added++;
        if (answer_with(giving, event->place, (struct rec_group_idle){0}))
            hand_over(giving, change, 1);
    }
}

/* Tells an empty read which limit on pending events has stopped it, if one has. GROUP_FULL means
 * that each part is at its own limit, and GROUP_BUCKET_FULL that the shared one is reached. `count`
 * is the limit of a part, or 0 if other groups have used up this one's reserve too. */
static void judge_fullness(struct decision *decision)
{
    const struct group *group = decision->group;
    uint32_t full = 0;
    while (full < group->part_count &&
           part_load(group, &group->parts[full]) >= decision->settings->pending_max)
        full++;
    if (full < group->part_count && rules_shared_room(decision->groups, group) > 0)
        return;
    bool is_starved =
        full < group->part_count && decision->is_limited && group->pending < GROUP_RESERVE_EACH;
    decision->reply.outcome = full == group->part_count ? GROUP_FULL : GROUP_BUCKET_FULL;
    decision->reply.count = is_starved ? 0 : decision->settings->pending_max;
}

/* --- claims --- */

static void claim(struct giving *giving, struct group_place place, const struct pending *event)
{
    struct decision *decision = giving->decision;
    const struct holding *holding = &event->holding;
    bool just_id = (decision->req->flags & GROUP_JUST_IDS) != 0;
    bool own = holding->holder == giving->holder;
    uint64_t since_ns = leases_since_ns(decision->groups, decision->group, event);
    bool idle = holding->holder == HOLDER_NOBODY ||
                (decision->now_ns - since_ns) / NS_IN_MS >= decision->req->idle_ms;
    /* A consumer that rereads its own events (GROUP_OWN), or renews them by tickets, gets only
     * those. Any other claim needs a delivered or delayed event that is idle for long enough, isn't
     * parked, has no delay left, and is first in its chain. */
    bool may = (decision->req->flags & GROUP_OWN) != 0 || decision->req->tickets.len > 0
                   ? own && !event->is_stalled
                   : pending_is_known(event) && holding->holder != HOLDER_PARKED &&
                         event->due_ns <= decision->now_ns && event->earlier == NO_PENDING &&
                         (idle || is_repeated(giving, event));
    if (!may || !has_room(giving))
        return;
    if (is_deleted(giving, place)) {
        drop(giving, place);
        return;
    }
    /* A renewal restarts the lease, and needs no log entry. JUSTID counts no delivery. */
    const bool renews = is_repeated(giving, event) || (own && just_id);
    if (!renews && rules_is_spent(decision, holding->deliveries, true)) {
        park(giving, place, holding->deliveries);
        return;
    }
    if (just_id) {
        place_pack(&decision->found, place);
        giving->given++;
    } else if (!answer_with(giving, place, (struct rec_group_idle){0})) {
        return;
    }
    if (renews)
        BUF_PUSH(struct group_place, &decision->touched, place);
    else
        hand_over(giving, (struct change){.kind = CHANGE_HOLD, .place = place},
                  just_id ? max_u64(holding->deliveries, 1) : one_more(holding->deliveries));
}

/* --- events that aren't given: deleted ones count as acknowledged --- */

/* A pending event is deleted if the scan that was to read it has passed over it. */
static bool is_deleted(struct giving *giving, struct group_place place)
{
    const struct known_event *event = known_find(giving->decision->known, place);
    return event != NULL && event->len == 0;
}

static void drop(struct giving *giving, struct group_place place)
{
    giving->makes_room = true;
    if (!is_guessing(giving))
        decision_change(giving->decision, (struct change){.kind = CHANGE_DONE, .place = place});
}

static void park(struct giving *giving, struct group_place place, uint64_t deliveries)
{
    const struct holding holding = {.holder = HOLDER_PARKED, .deliveries = deliveries};
    giving->makes_room |= !group_is_ordered(giving->decision->group);
    if (!is_guessing(giving))
        decision_change(giving->decision,
                        (struct change){.kind = CHANGE_HOLD, .place = place, .holding = holding});
}

/* --- the answer --- */

/* Call it only when a further event is at hand, because a full answer then reports `more`. */
static bool has_room(struct giving *giving)
{
    struct decision *decision = giving->decision;
    giving->ended |= giving->given >= decision->req->count ||
                     decision->found.len >= decision->req->bytes ||
                     decision->changes.bytes.len >= CHANGES_BYTES_MAX;
    decision->reply.more |= giving->ended;
    return !giving->ended;
}

/* Puts an event into the answer. Returns false if this event or an earlier one must be read
 * first. */
static bool answer_with(struct giving *giving, struct group_place place, struct rec_group_idle idle)
{
    struct decision *decision = giving->decision;
    const struct known_event *event = known_find(decision->known, place);
    size_t count = BUF_COUNT(struct wish, &decision->wishes);
    struct wish *last = count > 0 ? BUF_ITEMS(struct wish, &decision->wishes) + count - 1 : NULL;
    giving->given++;
    if (event != NULL && event->len > 0) {
        if (last == NULL && (giving->terms.claims || (decision->req->flags & GROUP_COUNTS) != 0))
            rec_pack_group_idle(&decision->idle, &idle);
        if (last == NULL)
            buf_append(&decision->found, decision->known->records.ptr + event->at, event->len);
        return last == NULL;
    }
    if (last != NULL && !last->is_new && last->from.partition == place.partition &&
        last->from.number + last->count == place.number)
        last->count++;
    else
        BUF_PUSH(struct wish, &decision->wishes, ((struct wish){.from = place, .count = 1}));
    return false;
}

static void hand_over(struct giving *giving, struct change change, uint64_t deliveries)
{
    struct decision *decision = giving->decision;
    change.holding = (struct holding){.holder = giving->holder,
                                      .token = (uint32_t)decision->req->token,
                                      .deliveries = deliveries};
    if (!giving->named)
        decision_change(decision, (struct change){.kind = CHANGE_NAME,
                                                  .holding = change.holding,
                                                  .name = decision->req->consumer});
    giving->named = true;
    decision_change(decision, change);
}

/* Whether an earlier copy of this very request delivered the event to the consumer. */
static bool is_repeated(const struct giving *giving, const struct pending *event)
{
    return event->holding.holder == giving->holder &&
           event->holding.token == giving->decision->req->token;
}
