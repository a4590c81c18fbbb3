/* The rules of consumer groups that deliver no events: creating, configuring, moving and destroying
 * groups, adding and removing consumers, and acknowledging or giving back (XNACK) events.
 *
 * Each rule only adds changes to the decision, and counts them in the reply. The exception is
 * rules_sweep, which frees consumers that the log never knew.
 *
 * A request may arrive twice, after a lost answer. Its token is stored with the group that it
 * creates, and with each event that it gives back. The repeat of such a request therefore finds its
 * own token, changes nothing, and gets the same answer.
 *
 * req->number is the operation's argument: where a group begins, the bits of the settings to
 * change, or XNACK's mode. SILENT doesn't count the failed delivery, FAIL counts it, and FATAL
 * parks the event, or leaves it to claims. */
#include "bucketd/core/groups/rules.h"

#include <stdlib.h>

#include "common/limits.h"
#include "common/partition_map.h"

/* How long a consumer that holds nothing is remembered after its last request. */
#define CONSUMER_KEPT_NS (24ull * 3600 * 1000 * NS_IN_MS)
/* The most consumers that one decision forgets, which keeps its changes small. */
#define SWEPT_MAX 1000u

static void move_part(struct decision *decision, uint32_t number, uint32_t i, uint32_t partition);
static enum err commit_by_stream(struct decision *decision, struct span places,
                                 const struct uuid *partition_key);
static void finish(struct decision *decision, struct group_place place);
static void give_back(struct decision *decision, bool only_lengths);
static struct holding given_back(const struct decision *decision, struct holding before);
static bool is_parked_by_nack(const struct decision *decision, struct holding before,
                              uint64_t wait_ms);
static uint64_t backoff_ms(const struct rec_group_config *config, uint64_t deliveries);

void rules_create(struct decision *decision, const struct key *key)
{
    const struct groups *groups = decision->groups;
    const struct msg_group_req *req = decision->req;
    uint32_t first, count = groups_partitions(groups, key, &first);
    if (decision->group != NULL) {
        decision->reply.count = decision->group->token == req->token;
        return;
    }
    if (groups_count(groups) >= GROUPS_MAX || groups->parts + count > GROUP_PARTS_MAX) {
        decision->reply.outcome = GROUP_TOO_MANY;
        return;
    }
    struct change change = {.kind = CHANGE_CREATE,
                            .group = groups_free_number(groups),
                            .holding.token = (uint32_t)req->token,
                            .key = req->key,
                            .name = req->group};
    changes_add(&decision->changes, &change);
    change.kind = CHANGE_CONFIG;
    change.config = req->config;
    if (req->config.len > 0)
        changes_add(&decision->changes, &change);
    for (uint32_t i = 0; req->number != 0 && i < count; i++)
        move_part(decision, change.group, i, partition_at(first, i, groups->bucket_count));
    decision->needs_entry = true;
    decision->reply.count = 1;
}

void rules_configure(struct decision *decision)
{
    const uint64_t given = decision->req->number;
    struct rec_group_config config = decision->group->config;
    struct rec_group_config asked;
    (void)group_config_read(decision->req->config, &asked);
    if ((given & SETTING_LEASE) != 0)
        config.lease_ms = asked.lease_ms;
    if ((given & SETTING_DELIVERIES) != 0)
        config.deliveries_max = asked.deliveries_max;
    if ((given & SETTING_BACKOFF) != 0) {
        config.backoff_first_ms = asked.backoff_first_ms;
        config.backoff_max_ms = asked.backoff_max_ms;
    }
    if ((given & SETTING_FILTER) != 0)
        config.filter = asked.filter;
    rec_pack_group_config(&decision->found, &config);
    if (given != 0)
        decision_change(
            decision, (struct change){.kind = CHANGE_CONFIG, .config = buf_span(&decision->found)});
}

/* An ordered group drops its pending events, because they would be out of order with those that it
 * reads from the new place. */
void rules_move(struct decision *decision)
{
    const struct group *group = decision->group;
    for (uint32_t i = 0; i < group->part_count; i++) {
        const struct part *part = &group->parts[i];
        if (group_is_ordered(group) && part->count > 0)
            decision_change(decision, (struct change){.kind = CHANGE_CLEAR,
                                                      .place.partition = part->partition});
        move_part(decision, group->number, i, part->partition);
    }
    decision->needs_entry = true;
}

/* known->ends has each part's end, or its first event after the position that was asked for. */
static void move_part(struct decision *decision, uint32_t number, uint32_t i, uint32_t partition)
{
    uint64_t next = decision->req->number;
    if (next == GROUP_AT_END || (decision->req->flags & GROUP_AFTER_POSITION) != 0)
        next = BUF_ITEMS(uint64_t, &decision->known->ends)[i];
    changes_add(&decision->changes,
                &(struct change){.kind = CHANGE_NEXT, .group = number, .place = {partition, next}});
}

void rules_destroy(struct decision *decision)
{
    decision_change(decision, (struct change){.kind = CHANGE_DESTROY});
    decision->reply.count = 1;
}

/* --- consumers --- */

void rules_add_consumer(struct decision *decision)
{
    const struct consumer *consumer = decision->consumer;
    decision->reply.count = consumer == NULL;
    if (consumer == NULL || consumer->holder == HOLDER_NOBODY)
        decision_change(decision,
                        (struct change){.kind = CHANGE_NAME,
                                        .holding.holder = group_free_holder(decision->group),
                                        .name = decision->req->consumer});
}

void rules_drop_consumer(struct decision *decision)
{
    const struct group *group = decision->group;
    struct change change = {.kind = CHANGE_FORGET};
    if (span_equal(decision->req->consumer, span_str(GROUP_PARKED))) {
        decision->reply.count = group->parked;
        change.holding.holder = decision->reply.count > 0 ? HOLDER_PARKED : HOLDER_NOBODY;
    } else if (decision->consumer != NULL) {
        decision->reply.count = decision->consumer->held;
        change.holding.holder = decision->consumer->holder;
    }
    if (change.holding.holder != HOLDER_NOBODY)
        decision_change(decision, change);
}

void rules_sweep(struct decision *decision, struct groups *groups, struct group *group)
{
    uint32_t swept = 0;
    for (size_t i = BUF_COUNT(struct consumer *, &group->consumers); i-- > 0;) {
        struct consumer *consumer = BUF_ITEMS(struct consumer *, &group->consumers)[i];
        if (consumer->held > 0 || decision->now_ns - consumer->asked_ns < CONSUMER_KEPT_NS)
            continue;
        if (consumer->holder == HOLDER_NOBODY)
            groups_drop_asker(groups, group, consumer);
        else if (swept++ < SWEPT_MAX)
            decision_change(decision, (struct change){.kind = CHANGE_FORGET,
                                                      .holding.holder = consumer->holder});
    }
}

/* --- events --- */

void rules_acknowledge(struct decision *decision)
{
    struct span places = decision->req->places;
    struct group_place place;
    while (place_next(&places, &place)) {
        const struct pending *event = group_find_pending(decision->group, place);
        if (event != NULL && pending_is_known(event))
            finish(decision, place);
    }
}

void rules_settle(struct decision *decision, struct span places)
{
    struct group_place place;
    while (place_next(&places, &place)) {
        if (group_find_pending(decision->group, place) != NULL)
            finish(decision, place);
    }
}

enum err rules_commit(struct decision *decision, struct span places,
                      const struct uuid *partition_key)
{
    const struct group *group = decision->group;
    if (group->config.by_stream)
        return commit_by_stream(decision, places, partition_key);
    const uint32_t partition = uuid_hash(partition_key) % decision->groups->partition_count;
    uint32_t tag = group_is_ordered(group) ? tag_of(partition_key) : 0;
    bool foreign = tag == 0 && !uuid_equal(&group->key.partition_key, partition_key);
    uint64_t before = NO_PENDING;
    struct group_place place;
    while (place_next(&places, &place)) {
        const struct pending *event = group_find_pending(group, place);
        if (event == NULL || !pending_is_known(event))
            return ERR_CHANGED;
        /* Keys may share a tag, and a split can't divide an entry that spans partitions. */
        foreign |= event->tag != tag || place.partition != partition;
        /* The places must be a prefix of the chain, without a gap. */
        if (!foreign && event->earlier != before && tag != 0)
            return ERR_CHANGED;
        before = event->number;
        finish(decision, place);
    }
    return foreign ? ERR_CROSSSLOT : ERR_OK;
}

/* A tag of ORDER STREAM doesn't tell an event's partition key. The events only have to be in the
 * partition of the appends. */
static enum err commit_by_stream(struct decision *decision, struct span places,
                                 const struct uuid *partition_key)
{
    const uint32_t partition = uuid_hash(partition_key) % decision->groups->partition_count;
    enum err err = rules_prepare(decision, places);
    for (struct group_place place; err == ERR_OK && place_next(&places, &place);) {
        err = place.partition == partition ? ERR_OK : ERR_CROSSSLOT;
        finish(decision, place);
    }
    return err;
}

enum err rules_prepare(struct decision *decision, struct span places)
{
    struct buf *taken = &decision->touched;
    struct group_place place;
    while (place_next(&places, &place)) {
        const struct group_place *list = BUF_ITEMS(struct group_place, taken);
        const size_t count = BUF_COUNT(struct group_place, taken);
        if (count > 0 && place_compare(&list[count - 1], &place) >= 0)
            return ERR_INVALID;
        const struct pending *event = group_find_pending(decision->group, place);
        if (event == NULL || !pending_is_known(event))
            return ERR_CHANGED;
        const struct group_place earlier = {place.partition, event->earlier};
        if (group_is_ordered(decision->group) && earlier.number != NO_PENDING &&
            (count == 0 || bsearch(&earlier, list, count, sizeof *list, place_order) == NULL))
            return ERR_CHANGED;
        BUF_PUSH(struct group_place, taken, place);
    }
    return places.len == 0 ? ERR_OK : ERR_INVALID;
}

static void finish(struct decision *decision, struct group_place place)
{
    decision_change(decision, (struct change){.kind = CHANGE_DONE, .place = place});
    BUF_PUSH(struct group_place, &decision->touched, place);
    decision->reply.count++;
}

/* Makes two passes, because a delay is logged as two holdings, the first with its length and the
 * second with its end. The lengths of all delays come first. Neighbouring events then share their
 * bytes. */
void rules_give_back(struct decision *decision)
{
    give_back(decision, true);
    give_back(decision, false);
}

static void give_back(struct decision *decision, bool only_lengths)
{
    struct span places = decision->req->places;
    struct change change = {.kind = CHANGE_HOLD};
    while (place_next(&places, &change.place)) {
        const struct pending *event = group_find_pending(decision->group, change.place);
        bool repeated = event != NULL && event->holding.token == decision->req->token;
        if (event == NULL || (!pending_is_known(event) && !repeated))
            continue;
        change.holding = given_back(decision, event->holding);
        const bool is_delayed = change.holding.due_ms > 0;
        /* The current millisecond has partly passed, so one more is added. */
        if (is_delayed && !only_lengths)
            change.holding.due_ms += decision->clock_ms + 1;
        if (!repeated && (is_delayed || !only_lengths))
            decision_change(decision, change);
        decision->reply.count += !only_lengths;
    }
}

/* Returns the event's holding after a NACK, with the delay's length in `due_ms`. Under
 * MAXDELIVERIES, a silent NACK that comes late or twice earns the event no further try. */
static struct holding given_back(const struct decision *decision, struct holding before)
{
    const struct msg_group_req *req = decision->req;
    const struct rec_group_config *config = &decision->group->config;
    const bool is_held = before.holder >= HOLDER_FIRST;
    struct holding holding = {.token = (uint32_t)req->token, .deliveries = before.deliveries};
    uint64_t wait_ms =
        req->number == NACK_FAIL && is_held ? backoff_ms(config, before.deliveries) : 0;
    if ((req->flags & GROUP_DELAY) != 0)
        wait_ms = req->idle_ms;
    if (is_parked_by_nack(decision, before, wait_ms))
        holding.holder = HOLDER_PARKED;
    else if (before.holder == HOLDER_PARKED)
        holding.deliveries = 0;
    else if (req->number == NACK_SILENT && (is_held || config->deliveries_max == 0))
        holding.deliveries -= holding.deliveries > 0;
    else if (req->number == NACK_FATAL)
        holding.deliveries = DELIVERIES_FATAL;
    holding.due_ms = holding.holder == HOLDER_NOBODY ? wait_ms : 0;
    return holding;
}

/* A NACK of the last try parks the event at once if the group has its own limit, or if the event
 * would be delayed first. Otherwise the next read parks it. */
static bool is_parked_by_nack(const struct decision *decision, struct holding before,
                              uint64_t wait_ms)
{
    const uint64_t mode = decision->req->number;
    const bool has_own_limit = decision->group->config.deliveries_max > 0;
    if (mode == NACK_SILENT)
        return false;
    if (before.holder == HOLDER_PARKED)
        return mode == NACK_FATAL || has_own_limit;
    if (mode == NACK_FATAL)
        return rules_is_spent(decision, UINT64_MAX, false);
    return rules_is_spent(decision, before.deliveries, false) &&
           (has_own_limit || (before.holder >= HOLDER_FIRST && wait_ms > 0));
}

/* The delay doubles with each delivery after the first, up to the group's maximum. */
static uint64_t backoff_ms(const struct rec_group_config *config, uint64_t deliveries)
{
    _Static_assert(GROUP_WAIT_MS_MAX < 1ULL << 32, "no shift below overflows");
    const uint64_t doublings = min_u64(deliveries - (deliveries > 0), 32);
    return min_u64(config->backoff_first_ms << doublings, config->backoff_max_ms);
}

void rules_return(struct decision *decision)
{
    const struct group *group = decision->group;
    const struct consumer *consumer = decision->consumer;
    if (consumer == NULL || !leases_have(decision->groups, group, (uint32_t)decision->req->token))
        return;
    for (uint32_t i = 0; i < group->part_count; i++) {
        const struct part *part = &group->parts[i];
        for (uint32_t k = 0; k < part->count; k++) {
            const struct holding *holding = &part->events[k].holding;
            if (holding->holder != consumer->holder || holding->token != decision->req->token)
                continue;
            decision_change(decision,
                            (struct change){.kind = CHANGE_HOLD,
                                            .place = {part->partition, part->events[k].number},
                                            .holding.deliveries = holding->deliveries - 1});
            decision->reply.count++;
        }
    }
}
