/* Which events a consumer gets: by reading, and by claims.
 *
 * Both walk the pending events in their order. The tag of each one that they pass over goes into a
 * set: in an ordered group, all later events with that tag wait.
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
static bool is_free(const struct decision *decision, const struct pending *event);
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
    for (uint32_t i = 0; decision->consumer->held > 0 && i < group->part_count; i++)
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
    decision->reply.pending = giving.added > 0;
    for (uint32_t i = 0; i < group->part_count; i++)
        decision->reply.pending |= group->parts[i].count > 0;
    if (giving.given == 0 && !decision->reply.more)
        judge_fullness(decision);
}

void rules_claim(struct decision *decision)
{
    const struct group *group = decision->group;
    struct giving giving = begin(decision);
    struct span places = decision->req->places;
    struct group_place wanted;
    bool more = place_next(&places, &wanted);
    for (uint32_t i = 0; more && i < group->part_count; i++) {
        const struct part *part = &group->parts[i];
        tags_clear(&decision->tags);
        for (uint32_t k = 0; more && k < part->count; k++) {
            struct group_place place = {part->partition, part->events[k].number};
            while (more && place_compare(&wanted, &place) < 0)
                more = place_next(&places, &wanted);
            if (more && place_compare(&wanted, &place) == 0)
                claim(&giving, place, &part->events[k]);
            tags_add(&decision->tags, part->events[k].tag);
        }
    }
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
    for (uint32_t i = 0; i < part->count && !giving->ended; i++) {
        const struct pending *event = &part->events[i];
        struct change change = {.kind = CHANGE_HOLD, .place = {part->partition, event->number}};
        uint64_t deliveries = event->holding.deliveries;
        /* So one that kills its consumer doesn't take others with it. */
        bool comes_alone = ordered && deliveries > 0;
        if (!is_free(decision, event) || tags_have(&decision->tags, event->tag) ||
            !has_room(giving)) {
            tags_add(&decision->tags, event->tag);
        } else if (is_deleted(giving, change.place)) {
            drop(giving, change.place);
        } else if (ordered && deliveries >= decision->settings->deliveries_max) {
            change.holding = (struct holding){.holder = HOLDER_PARKED, .deliveries = deliveries};
            if (!is_guessing(giving))
                decision_change(decision, change);
            tags_add(&decision->tags, event->tag);
        } else if (comes_alone && giving->given > 0) {
            decision->reply.more = true;
            tags_add(&decision->tags, event->tag);
        } else {
            if ((decision->req->flags & GROUP_NO_ACK) != 0)
                change.kind = CHANGE_DONE;
            if (answer_with(giving, change.place))
                hand_over(giving, change, one_more(deliveries));
            giving->ended = comes_alone;
            decision->reply.more |= comes_alone;
        }
    }
}

static bool is_free(const struct decision *decision, const struct pending *event)
{
    if (event->holding.holder == HOLDER_NOBODY)
        return event->holding.deliveries < DELIVERIES_FATAL;
    return group_is_ordered(decision->group) && event->holding.holder != HOLDER_PARKED &&
           decision->now_ns - event->since_ns >= decision->settings->lease_ns;
}

/* Those that the group hasn't looked at. */
static void give_new(struct giving *giving, const struct part *part, uint64_t end)
{
    struct decision *decision = giving->decision;
    struct group_place place = {part->partition, part->next};
    uint64_t stands_at = part->next, added_before = giving->added;
    bool decides = !is_guessing(giving);
    while (place.number < end &&
           part->count + giving->added - added_before < decision->settings->pending_max &&
           decision->groups->pending + giving->added < GROUP_PENDING_MAX && has_room(giving)) {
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
    if (tags_have(&decision->tags, event->tag)) {
        change.kind = CHANGE_WAIT;
        giving->added++;
        giving->waited++;
        if (!is_guessing(giving))
            decision_change(decision, change);
    } else if ((decision->req->flags & GROUP_NO_ACK) != 0) {
        decision->needs_entry |= answer_with(giving, event->place);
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
    if (full < group->part_count && decision->groups->pending < GROUP_PENDING_MAX)
        return;
    decision->reply.outcome = full == group->part_count ? GROUP_FULL : GROUP_BUCKET_FULL;
    decision->reply.count = decision->settings->pending_max;
}

/* --- claims --- */

static void claim(struct giving *giving, struct group_place place, const struct pending *event)
{
    struct decision *decision = giving->decision;
    const struct holding *holding = &event->holding;
    bool just_id = (decision->req->flags & GROUP_JUST_IDS) != 0;
    bool own = holding->holder == giving->holder;
    bool idle = holding->holder == HOLDER_NOBODY ||
                (decision->now_ns - event->since_ns) / NS_IN_MS >= decision->req->idle_ms;
    bool may = (decision->req->flags & GROUP_OWN) != 0
                   ? own
                   : holding->deliveries > 0 && holding->holder != HOLDER_PARKED &&
                         !tags_have(&decision->tags, event->tag) &&
                         (idle || is_repeated(giving, event));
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
