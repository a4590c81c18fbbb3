/* Which events a consumer gets: by reading, and by claims.
 *
 * A read walks the pending events in their order, behind those that are known to be quiet. Each one
 * that it gives or drops is released: in an ordered group, an event waits unless the one before it
 * with its tag is.
 *
 * An event can only be given when it was read. From the first one that wasn't, nothing more is
 * decided. The walk goes on as if it had been, and gathers wishes for all that it would need. */
#include "bucketd/core/groups/rules.h"

#include "bucketd/core/planted.h"
#include "common/limits.h"

/* A decision ends when its changes have so many bytes: the smallest segment must hold them. */
#define CHANGES_BYTES_MAX (32u << 10)
/* So many events that the key doesn't show are passed over without an entry in the log. */
#define UNLOGGED_MAX 100000u
/* For each new event that had to wait, so many further ones are read: they may have to, too. */
#define AHEAD_FACTOR 4u

struct giving {
    struct decision *decision;
    uint32_t holder; /* the consumer's number, or the one that it will get */
    bool named;      /* the log knows that number */
    uint64_t given;  /* also those that are only wished for */
    uint64_t added;  /* events that become pending */
    uint64_t waited; /* of these: those that wait */
    bool ended;      /* the answer takes nothing more */
};

static struct giving begin(struct decision *decision);
static void repeat(struct giving *giving, const struct part *part);
static void give_pending(struct giving *giving, const struct part *part);
static struct quiet find_quiet(const struct decision *decision, const struct part *part);
static bool is_free(const struct decision *decision, const struct pending *event);
static bool waits_for(const struct decision *decision, uint32_t partition, uint64_t earlier);
static void release(struct decision *decision, struct group_place place);
static void give_new(struct giving *giving, const struct part *part, uint64_t end);
static void add(struct giving *giving, const struct known_event *event);
static void judge_fullness(struct decision *decision);
static void claim(struct giving *giving, struct group_place place, const struct pending *event);
static bool is_deleted(struct giving *giving, struct group_place place);
static void drop(struct giving *giving, struct group_place place);
static bool has_room(struct giving *giving);
static bool answer_with(struct giving *giving, struct group_place place);
static void hand_over(struct giving *giving, struct change change, uint64_t deliveries);
static bool is_repeated(const struct giving *giving, const struct pending *event);

static bool is_guessing(const struct giving *giving)
{
    return giving->decision->wishes.len > 0;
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
    decision->reply.more |= is_guessing(&giving);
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
}

uint64_t rules_free_ns(const struct group_settings *settings, const struct groups *groups,
                       struct group *group, uint64_t now_ns)
{
    const struct decision question = {
        .settings = settings, .groups = groups, .group = group, .now_ns = now_ns};
    uint64_t since_ns = UINT64_MAX;
    for (uint32_t i = 0; group->pending > 0 && i < group->part_count; i++) {
        struct part *part = &group->parts[i];
        if (part->count == 0)
            continue;
        part->quiet = find_quiet(&question, part);
        if (part_seek(part, part->quiet.below) < part->count)
            return now_ns;
        since_ns = min_u64(since_ns, part->quiet.since_ns);
    }
    return since_ns != UINT64_MAX && group_is_ordered(group) ? since_ns + settings->lease_ns
                                                             : UINT64_MAX;
}

/* Beyond the shared limit, groups that have little pending go on with a reserve. */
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
                           .holder = named ? consumer->holder : group_free_holder(decision->group),
                           .named = named};
}

/* --- reading --- */

/* The request has come before, and its answer was lost: it gets the same events, and no others.
 * Those that are deleted by now are done: later ones of their streams would wait for them. */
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
        else if (answer_with(giving, place))
            BUF_PUSH(struct group_place, &decision->touched, place);
    }
}

/* Those that were given back, whose lease has ended, or whose turn has come. */
static void give_pending(struct giving *giving, const struct part *part)
{
    struct decision *decision = giving->decision;
    bool ordered = group_is_ordered(decision->group);
    if (part->count == 0)
        return;
    const struct quiet_part found = {part->partition, find_quiet(decision, part)};
    BUF_PUSH(struct quiet_part, &decision->quiet, found);
    for (uint32_t i = part_seek(part, found.quiet.below); i < part->count && !giving->ended; i++) {
        const struct pending *event = &part->events[i];
        struct change change = {.kind = CHANGE_HOLD, .place = {part->partition, event->number}};
        uint64_t deliveries = event->holding.deliveries;
        /* So one that kills its consumer doesn't take others with it. */
        bool comes_alone = ordered && deliveries > 0;
        if (waits_for(decision, part->partition, event->earlier) || !is_free(decision, event) ||
            !has_room(giving))
            continue;
        if (is_deleted(giving, change.place)) {
            drop(giving, change.place);
            release(decision, change.place);
        } else if (ordered && deliveries >= decision->settings->deliveries_max) {
            change.holding = (struct holding){.holder = HOLDER_PARKED, .deliveries = deliveries};
            if (!is_guessing(giving))
                decision_change(decision, change);
        } else if (comes_alone && giving->given > 0) {
            decision->reply.more = true;
        } else {
            if ((decision->req->flags & GROUP_NO_ACK) != 0)
                change.kind = CHANGE_DONE;
            if (answer_with(giving, change.place))
                hand_over(giving, change, one_more(deliveries));
            release(decision, change.place);
            giving->ended = comes_alone;
            decision->reply.more |= comes_alone;
        }
    }
}

static bool has_ended(const struct decision *decision, uint64_t since_ns)
{
    return group_is_ordered(decision->group) && since_ns <= decision->now_ns &&
           decision->now_ns - since_ns >= decision->settings->lease_ns;
}

/* Goes on from what is known to the first event that can be given. When a lease among the quiet
 * ones may have ended, all are looked at again. */
static struct quiet find_quiet(const struct decision *decision, const struct part *part)
{
    struct quiet quiet = part->quiet;
    if (quiet.below == 0 || has_ended(decision, quiet.since_ns))
        quiet = (struct quiet){.since_ns = UINT64_MAX};
    for (uint32_t i = part_seek(part, quiet.below); i < part->count; i++) {
        const struct pending *event = &part->events[i];
        if (event->earlier == NO_PENDING && is_free(decision, event))
            break;
        if (event->earlier == NO_PENDING && event->holding.holder >= HOLDER_FIRST)
            quiet.since_ns =
                min_u64(quiet.since_ns, leases_since_ns(decision->groups, decision->group, event));
        quiet.below = event->number + 1;
    }
    return quiet;
}

static bool is_free(const struct decision *decision, const struct pending *event)
{
    if (event->holding.holder == HOLDER_NOBODY)
        return event->holding.deliveries < DELIVERIES_FATAL;
    return event->holding.holder != HOLDER_PARKED && has_ended(decision, event->since_ns) &&
           has_ended(decision, leases_since_ns(decision->groups, decision->group, event));
}

/* No partition has 2^48 events. */
static uint64_t mark_of(uint32_t partition, uint64_t number)
{
    return ((uint64_t)partition << 48) + number + 1;
}

static bool waits_for(const struct decision *decision, uint32_t partition, uint64_t earlier)
{
    return earlier != NO_PENDING && !tags_have(&decision->tags, mark_of(partition, earlier));
}

static void release(struct decision *decision, struct group_place place)
{
    if (group_is_ordered(decision->group))
        tags_add(&decision->tags, mark_of(place.partition, place.number));
}

/* Those that the group hasn't looked at. */
static void give_new(struct giving *giving, const struct part *part, uint64_t end)
{
    struct decision *decision = giving->decision;
    struct group_place place = {part->partition, part->next};
    uint64_t stands_at = part->next, added_before = giving->added;
    bool decides = !is_guessing(giving);
    const uint64_t pending_max = decision->settings->pending_max;
    const uint64_t added_max =
        min_u64(rules_shared_room(decision->groups, decision->group),
                added_before + pending_max - min_u64(pending_max, part->count));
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
        if (event->len == 0)
            continue;
        uint64_t added = giving->added;
        add(giving, event);
        stands_at = giving->added > added ? place.number : stands_at;
    }
    if (!decides || place.number == stands_at)
        return;
    place.number += PLANTED(decision->settings, PLANT_GROUP_LOOKS_TOO_FAR);
    struct change change = {.kind = CHANGE_NEXT, .group = decision->group->number, .place = place};
    changes_add(&decision->changes, &change);
    decision->needs_entry |= place.number - part->logged >= UNLOGGED_MAX;
}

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
        if (answer_with(giving, event->place)) {
            decision->needs_entry = true;
            BUF_PUSH(struct group_place, &decision->unheld, event->place);
        }
    } else {
        giving->added++;
        if (answer_with(giving, event->place))
            hand_over(giving, change, 1);
    }
}

static void judge_fullness(struct decision *decision)
{
    const struct group *group = decision->group;
    uint32_t full = 0;
    while (full < group->part_count && group->parts[full].count >= decision->settings->pending_max)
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
    bool may = (decision->req->flags & GROUP_OWN) != 0
                   ? own && !event->is_stalled
                   : holding->deliveries > 0 && holding->holder != HOLDER_PARKED &&
                         event->earlier == NO_PENDING && (idle || is_repeated(giving, event));
    if (!may || !has_room(giving))
        return;
    if (is_deleted(giving, place)) {
        drop(giving, place);
        return;
    }
    if (just_id) {
        place_pack(&decision->found, place);
        giving->given++;
    } else if (!answer_with(giving, place)) {
        return;
    }
    if (is_repeated(giving, event) || (own && just_id))
        BUF_PUSH(struct group_place, &decision->touched, place);
    else
        hand_over(giving, (struct change){.kind = CHANGE_HOLD, .place = place},
                  just_id ? holding->deliveries : one_more(holding->deliveries));
}

/* --- deleted events count as acknowledged --- */

/* A pending one was asked for, and the read has passed over it. */
static bool is_deleted(struct giving *giving, struct group_place place)
{
    const struct known_event *event = known_find(giving->decision->known, place);
    return event != NULL && event->len == 0;
}

static void drop(struct giving *giving, struct group_place place)
{
    if (!is_guessing(giving))
        decision_change(giving->decision, (struct change){.kind = CHANGE_DONE, .place = place});
}

/* --- the answer --- */

/* Asked where there is a further event for the answer. */
static bool has_room(struct giving *giving)
{
    struct decision *decision = giving->decision;
    giving->ended |= giving->given >= decision->req->count ||
                     decision->found.len >= decision->req->bytes ||
                     decision->changes.bytes.len >= CHANGES_BYTES_MAX;
    decision->reply.more |= giving->ended;
    return !giving->ended;
}

/* Puts an event into the answer. False: this one or an earlier one must be read first. */
static bool answer_with(struct giving *giving, struct group_place place)
{
    struct decision *decision = giving->decision;
    const struct known_event *event = known_find(decision->known, place);
    size_t count = BUF_COUNT(struct wish, &decision->wishes);
    struct wish *last = count > 0 ? BUF_ITEMS(struct wish, &decision->wishes) + count - 1 : NULL;
    giving->given++;
    if (event != NULL && event->len > 0) {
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
    change.holding = (struct holding){giving->holder, (uint32_t)decision->req->token, deliveries};
    if (!giving->named)
        decision_change(decision, (struct change){.kind = CHANGE_NAME,
                                                  .holding = change.holding,
                                                  .name = decision->req->consumer});
    giving->named = true;
    decision_change(decision, change);
}

/* This very request has given it to the consumer. */
static bool is_repeated(const struct giving *giving, const struct pending *event)
{
    return event->holding.holder == giving->holder &&
           event->holding.token == giving->decision->req->token;
}
