/* Applies the log's changes to a bucket's consumer groups in memory, and finds groups, consumers
 * and events. A consumer that has only asked (an *asker*) has no number, and only the leader knows
 * it.
 *
 * Every replica runs this code on the same changes, so the logged fields must depend on the changes
 * alone. `now_ns` only feeds the leader's fields.
 *
 * Invariants, after every change:
 * - Each group is both in `sorted`, by label, and in `by_number`.
 * - A part's pending events are ascending by number.
 * - An event's holder is nobody, the parking place, or a consumer in the group's `holders`.
 * - `held`, `parked` and `pending` equal the counts of the events that they describe.
 *
 * chains.c is told of each event that comes, goes or changes hands, and keeps the leader's
 * indexes. */
#include "bucketd/core/groups/state.h"

#include <stdlib.h>

#include "bucketd/core/env.h"
#include "bucketd/core/groups/labels.h"
#include "bucketd/core/groups/reasons.h"
#include "common/assert.h"
#include "common/glob.h"
#include "common/limits.h"
#include "common/partition_map.h"
#include "proto/filter.h"

static bool patterns_admit(struct span filter, struct span stream);
static bool apply(struct groups *groups, const struct change *change, uint64_t now_ns);
static bool create(struct groups *groups, const struct change *change);
static bool configure(struct group *group, struct span packed);
static void end_wakeup(struct group *group);
static void destroy(struct groups *groups, struct group *group);
static bool name_consumer(struct groups *groups, struct group *group, const struct change *change,
                          uint64_t now_ns);
static void forget(struct groups *groups, struct group *group, uint32_t holder);
static struct consumer *consumer_new(struct groups *groups, struct group *group, struct span name);
static void apply_in_part(struct groups *groups, struct group *group, struct part *part,
                          const struct change *change, uint64_t now_ns);
static void add_event(struct groups *groups, struct group *group, struct part *part,
                      const struct change *change, uint64_t now_ns);
static void remove_event(struct groups *groups, struct group *group, struct part *part,
                         struct pending *event);
static void clear_part(struct groups *groups, struct group *group, struct part *part);
static void hold(struct groups *groups, struct group *group, struct part *part,
                 struct pending *event, struct holding holding);
static void time_delay(struct pending *event, struct holding before);
static void count_taken(struct group *group, const struct pending *event);
static void count_left(struct group *group, uint32_t holder);
static struct span copy_text(uint8_t *to, struct span text);
static struct pending *part_insert(struct part *part, uint32_t i);
static void part_remove(struct part *part, uint32_t i);
static void *slot_get(const struct buf *slots, uint32_t i);
static void slot_set(struct buf *slots, uint32_t i, void *item);
static uint32_t slot_free(const struct buf *slots, uint32_t first);

void groups_clear(struct groups *groups)
{
    while (groups_count(groups) > 0)
        destroy(groups, groups_at(groups, groups_count(groups) - 1));
    buf_release(&groups->sorted);
    buf_release(&groups->by_number);
    buf_release(&groups->reasons);
    bucket_records_clear(&groups->records);
}

bool groups_apply(struct groups *groups, struct span changes, uint64_t now_ns)
{
    struct change_reader reader = changes_read(changes);
    groups->changes++;
    while (changes_next(&reader)) {
        if (!apply(groups, &reader.change, now_ns))
            return false;
    }
    return !reader.at.bad;
}

void groups_look_on(struct groups *groups, struct span changes)
{
    struct change_reader reader = changes_read(changes);
    groups->changes++;
    while (changes_next(&reader)) {
        const struct change *change = &reader.change;
        ASSERT(change->kind == CHANGE_NEXT);
        group_find_part(slot_get(&groups->by_number, change->group), change->place.partition)
            ->next = change->place.number;
    }
}

void groups_resume_delays(struct groups *groups, uint64_t now_ns, uint64_t clock_ms)
{
    for (size_t i = 0; i < groups_count(groups); i++) {
        const struct group *group = groups_at(groups, i);
        for (uint32_t p = 0; p < group->part_count; p++) {
            for (uint32_t k = 0; k < group->parts[p].count; k++) {
                struct pending *event = &group->parts[p].events[k];
                const uint64_t left_ms = max_u64(event->holding.due_ms, clock_ms) - clock_ms;
                event->due_ns = min_u64(event->due_ns,
                                        now_ns + (min_u64(left_ms, GROUP_WAIT_MS_MAX) * NS_PER_MS));
            }
        }
    }
}

struct group *groups_find(const struct groups *groups, struct span key, struct span name)
{
    return labels_find(&groups->sorted, &(struct label){.key = key, .name = name});
}

struct group *groups_by_number(const struct groups *groups, uint32_t number)
{
    return slot_get(&groups->by_number, number);
}

size_t groups_of_key(const struct groups *groups, struct span key, size_t *ret_first)
{
    size_t end = *ret_first = labels_seek(&groups->sorted, &(struct label){.key = key});
    while (end < groups_count(groups) && span_equal(groups_at(groups, end)->label.key, key))
        end++;
    return end - *ret_first;
}

/* Virtual keys, such as $all, begin with "$", and "%" is the next character. */
size_t groups_of_virtual_keys(const struct groups *groups, size_t *ret_first)
{
    *ret_first = labels_seek(&groups->sorted, &(struct label){.key = span_str("$")});
    return labels_seek(&groups->sorted, &(struct label){.key = span_str("%")}) - *ret_first;
}

uint32_t groups_free_number(const struct groups *groups)
{
    return slot_free(&groups->by_number, 0);
}

/* KEY_OF_GROUPS covers all partitions, and any other key at most one. */
uint32_t groups_partitions(const struct groups *groups, const struct key *key, uint32_t *ret_first)
{
    *ret_first = key->kind == KEY_OF_GROUPS ? groups->bucket : key->partition;
    if (key->kind == KEY_OF_GROUPS)
        return slot_count(groups->bucket, groups->bucket_count, groups->partition_count);
    return key->kind != KEY_NONE &&
           bucket_of(key->partition, groups->bucket_count) == groups->bucket;
}

struct consumer *group_find_consumer(const struct group *group, struct span name)
{
    return labels_find(&group->consumers, &(struct label){.name = name});
}

struct consumer *group_holder(const struct group *group, uint32_t holder)
{
    return slot_get(&group->holders, holder);
}

struct part *group_find_part(const struct group *group, uint32_t partition)
{
    const struct part *parts = group->parts;
    uint32_t step = group->part_count > 1 ? parts[1].partition - parts[0].partition : 1;
    uint32_t i = (partition - parts[0].partition) / step;
    return i < group->part_count && parts[i].partition == partition ? (struct part *)&parts[i]
                                                                    : NULL;
}

struct pending *group_find_pending(const struct group *group, struct group_place place)
{
    const struct part *part = group_find_part(group, place.partition);
    return part != NULL ? part_find(part, place.number) : NULL;
}

uint32_t group_free_holder(const struct group *group)
{
    return slot_free(&group->holders, HOLDER_FIRST);
}

void group_pack_filter(const struct group *group, struct buf *out)
{
    buf_append_span(out, buf_span(&group->key_filter));
    buf_append_span(out, group->config.filter);
}

bool group_has_filter(const struct group *group, struct span packed)
{
    const struct span own = group->config.filter;
    return packed.len == group->key_filter.len + own.len &&
           (own.len == 0 || span_equal(span_of(packed.ptr + group->key_filter.len, own.len), own));
}

/* Uses the same patterns as the group's reads, so that the two can't disagree. */
bool group_may_show(const struct group *group, uint32_t partition, struct span stream)
{
    return group_find_part(group, partition) != NULL &&
           patterns_admit(buf_span(&group->key_filter), stream) &&
           patterns_admit(group->config.filter, stream);
}

static bool patterns_admit(struct span filter, struct span stream)
{
    struct rec_filter_word word;
    bool has_patterns = false;
    while (rec_next_filter_word(&filter, &word) == ERR_OK) {
        if (word.kind != FILTER_PLAIN || word.is_name)
            continue;
        if (glob_match(word.text, stream))
            return true;
        has_patterns = true;
    }
    return !has_patterns;
}

struct consumer *groups_note_asker(struct groups *groups, struct group *group, struct span name,
                                   uint64_t now_ns)
{
    struct consumer *consumer = group_find_consumer(group, name);
    if (consumer == NULL && groups->consumers < GROUP_CONSUMERS_MAX)
        consumer = consumer_new(groups, group, name);
    if (consumer != NULL)
        consumer->asked_ns = now_ns;
    return consumer;
}

void groups_drop_asker(struct groups *groups, struct group *group, struct consumer *consumer)
{
    labels_remove(&group->consumers, &consumer->label);
    groups->consumers--;
    free(consumer);
}

/* --- changes --- */

static bool apply(struct groups *groups, const struct change *change, uint64_t now_ns)
{
    if (!change_has_group(change->kind))
        return bucket_records_apply(&groups->records, change);
    struct group *group = slot_get(&groups->by_number, change->group);
    if (group == NULL || change->kind == CHANGE_CREATE)
        return group == NULL && change->kind == CHANGE_CREATE && create(groups, change);
    group_touch_wakeup(group);
    if (change->kind == CHANGE_NAME)
        return name_consumer(groups, group, change, now_ns);
    if (change->kind == CHANGE_CONFIG)
        return configure(group, change->config);
    struct part *part = group_find_part(group, change->place.partition);
    uint32_t holder = change->holding.holder;
    bool holds = change->kind == CHANGE_ADD || change->kind == CHANGE_HOLD;
    if (change->kind == CHANGE_DESTROY)
        destroy(groups, group);
    else if (change->kind == CHANGE_FORGET)
        forget(groups, group, holder);
    else if (part == NULL || (holds && holder >= HOLDER_FIRST && !group_holder(group, holder)))
        return false;
    else
        apply_in_part(groups, group, part, change, now_ns);
    return true;
}

static bool create(struct groups *groups, const struct change *change)
{
    struct key key = key_parse(change->key, groups->partition_count);
    uint32_t first, count = groups_partitions(groups, &key, &first);
    if (count == 0 || groups_find(groups, change->key, change->name) != NULL)
        return false;
    size_t size = sizeof(struct group) + count * sizeof(struct part);
    struct group *group = calloc(1, size + change->key.len + change->name.len);
    ASSERT(group != NULL);
    uint8_t *texts = (uint8_t *)group + size;
    group->label.key = copy_text(texts, change->key);
    group->label.name = copy_text(texts + change->key.len, change->name);
    group->key = key_parse(group->label.key, groups->partition_count);
    key_pack_filter(&group->key, &group->key_filter);
    group->number = change->group;
    group->token = change->holding.token;
    group->part_count = count;
    for (uint32_t i = 0; i < count; i++)
        group->parts[i].partition = partition_at(first, i, groups->bucket_count);
    groups->parts += count;
    labels_add(&groups->sorted, &group->label);
    slot_set(&groups->by_number, group->number, group);
    chains_on_created(groups, group);
    return true;
}

/* New settings may free events, so the quiet prefixes, which reads skip, are forgotten. A wakeup
 * watches for the events of one filter, so it ends with that, and its consumers read again. */
static bool configure(struct group *group, struct span packed)
{
    struct rec_group_config config;
    if (!group_config_read(packed, &config))
        return false;
    if (!span_equal(config.filter, group->config.filter))
        end_wakeup(group);
    group->packed_config.len = 0;
    buf_append_span(&group->packed_config, packed);
    for (uint32_t i = 0; i < group->part_count; i++)
        group->parts[i].quiet = (struct quiet){0};
    return group_config_read(buf_span(&group->packed_config), &group->config);
}

static void end_wakeup(struct group *group)
{
    group_touch_wakeup(group);
    if (group->wakeup != NULL)
        group->wakeup->group = NULL;
    group->wakeup = NULL;
}

static void destroy(struct groups *groups, struct group *group)
{
    for (uint32_t i = 0; i < group->part_count; i++)
        clear_part(groups, group, &group->parts[i]);
    chains_on_destroyed(groups, group);
    end_wakeup(group);
    groups->parts -= group->part_count;
    for (size_t i = 0; i < BUF_COUNT(struct consumer *, &group->consumers); i++) {
        free(BUF_ITEMS(struct consumer *, &group->consumers)[i]);
        groups->consumers--;
    }
    buf_release(&group->consumers);
    buf_release(&group->holders);
    buf_release(&group->packed_config);
    buf_release(&group->key_filter);
    labels_remove(&groups->sorted, &group->label);
    slot_set(&groups->by_number, group->number, NULL);
    free(group);
}

static bool name_consumer(struct groups *groups, struct group *group, const struct change *change,
                          uint64_t now_ns)
{
    uint32_t holder = change->holding.holder;
    struct consumer *consumer = group_find_consumer(group, change->name);
    if (holder < HOLDER_FIRST || group_holder(group, holder) != NULL ||
        (consumer != NULL && consumer->holder != HOLDER_NOBODY))
        return false;
    if (consumer == NULL)
        consumer = consumer_new(groups, group, change->name);
    consumer->holder = holder;
    consumer->asked_ns = now_ns;
    slot_set(&group->holders, holder, consumer);
    return true;
}

/* Gives back all events of this holder, and removes its consumer. Parked events begin anew, as if
 * they had never been delivered. */
static void forget(struct groups *groups, struct group *group, uint32_t holder)
{
    struct consumer *consumer = group_holder(group, holder);
    bool holds = consumer != NULL ? consumer->held > 0 : holder == HOLDER_PARKED;
    for (uint32_t i = 0; holds && i < group->part_count; i++) {
        struct part *part = &group->parts[i];
        for (uint32_t k = 0; k < part->count; k++) {
            struct pending *event = &part->events[k];
            uint64_t deliveries = consumer != NULL ? event->holding.deliveries : 0;
            if (event->holding.holder == holder)
                hold(groups, group, part, event, (struct holding){.deliveries = deliveries});
        }
    }
    if (consumer != NULL) {
        slot_set(&group->holders, holder, NULL);
        groups_drop_asker(groups, group, consumer);
    }
}

static struct consumer *consumer_new(struct groups *groups, struct group *group, struct span name)
{
    struct consumer *consumer = calloc(1, sizeof *consumer + name.len);
    ASSERT(consumer != NULL);
    consumer->label.name = copy_text((uint8_t *)(consumer + 1), name);
    labels_add(&group->consumers, &consumer->label);
    groups->consumers++;
    return consumer;
}

/* ADD and WAIT make an event pending, and HOLD gives it another holder or delay. The last case is
 * DONE, its acknowledgement. */
static void apply_in_part(struct groups *groups, struct group *group, struct part *part,
                          const struct change *change, uint64_t now_ns)
{
    struct pending *event = part_find(part, change->place.number);
    if (change->kind == CHANGE_NEXT) {
        part->next = part->logged = change->place.number;
    } else if (change->kind == CHANGE_CLEAR) {
        clear_part(groups, group, part);
    } else if (change->kind == CHANGE_ADD || change->kind == CHANGE_WAIT) {
        if (event != NULL)
            remove_event(groups, group, part, event);
        add_event(groups, group, part, change, now_ns);
    } else if (event != NULL && change->kind == CHANGE_HOLD) {
        event->added_ns = pending_is_known(event) ? event->added_ns : now_ns;
        event->since_ns = now_ns;
        hold(groups, group, part, event, change->holding);
    } else if (event != NULL) {
        remove_event(groups, group, part, event);
        group->acknowledged++;
    }
}

static void add_event(struct groups *groups, struct group *group, struct part *part,
                      const struct change *change, uint64_t now_ns)
{
    const uint64_t number = change->place.number;
    struct pending *event = part_insert(part, part_seek(part, number));
    *event = (struct pending){.number = number,
                              .holding = change->holding,
                              .tag = change->tag,
                              .since_ns = now_ns,
                              .added_ns = now_ns,
                              .earlier = NO_PENDING,
                              .later = NO_PENDING};
    time_delay(event, (struct holding){0});
    count_taken(group, event);
    chains_add(groups, group, part, event);
    part_uncount(part, number);
    part->next = part->logged = number + 1;
    group->pending++;
    groups->pending++;
}

static void remove_event(struct groups *groups, struct group *group, struct part *part,
                         struct pending *event)
{
    count_left(group, event->holding.holder);
    if (groups->reasons.len > 0)
        reasons_set(&groups->reasons, group->number,
                    (struct group_place){part->partition, event->number}, (struct span){0});
    chains_remove(groups, group, part, event);
    part_remove(part, (uint32_t)(event - part->events));
    group->pending--;
    groups->pending--;
    if (part->count == 0) {
        buf_release(&part->memory);
        part->events = NULL;
    }
}

static void clear_part(struct groups *groups, struct group *group, struct part *part)
{
    while (part->count > 0) {
        ASSERT(part->events != NULL);
        remove_event(groups, group, part, &part->events[part->count - 1]);
    }
}

static void hold(struct groups *groups, struct group *group, struct part *part,
                 struct pending *event, struct holding holding)
{
    const struct holding before = event->holding;
    event->holding = holding;
    time_delay(event, before);
    count_left(group, before.holder);
    count_taken(group, event);
    chains_on_held(groups, group, part, event, before);
}

/* Sets when the event's delay ends. A delay is logged as two holdings with one token: the first has
 * its length in `due_ms`, and the second its end by the wall clock. So the length comes from the
 * holding before. Without one, the longest delay is assumed until groups_resume_delays shortens
 * it. */
static void time_delay(struct pending *event, struct holding before)
{
    const bool is_delayed = event->holding.due_ms != 0;
    const bool has_length =
        is_delayed && holding_is_length(&before) && before.token == event->holding.token;
    event->delay_ms = has_length ? (uint32_t)before.due_ms : 0;
    const uint64_t wait_ms = has_length ? event->delay_ms : GROUP_WAIT_MS_MAX;
    event->due_ns = is_delayed ? event->since_ns + (wait_ms * NS_PER_MS) : 0;
}

static void count_taken(struct group *group, const struct pending *event)
{
    struct consumer *consumer = group_holder(group, event->holding.holder);
    group->parked += event->holding.holder == HOLDER_PARKED;
    if (consumer == NULL)
        return;
    consumer->held++;
    consumer->given_ns = event->since_ns;
}

static void count_left(struct group *group, uint32_t holder)
{
    struct consumer *consumer = group_holder(group, holder);
    group->parked -= holder == HOLDER_PARKED;
    if (consumer != NULL)
        consumer->held--;
}

static struct span copy_text(uint8_t *to, struct span text)
{
    if (text.len > 0)
        memcpy(to, text.ptr, text.len);
    return span_of(to, text.len);
}

/* --- pending events --- */

/* Opens a slot at index i. Events arrive at the end and mostly leave at the beginning, so the array
 * wanders through its memory. It is moved back once more than half of that memory lies before
 * it. */
static struct pending *part_insert(struct part *part, uint32_t i)
{
    const size_t size = sizeof *part->events;
    size_t before = part->memory.len / size - part->count;
    if (before > part->count) {
        buf_consume(&part->memory, before * size);
        before = 0;
    }
    (void)buf_extend(&part->memory, size);
    part->events = BUF_ITEMS(struct pending, &part->memory) + before;
    memmove(part->events + i + 1, part->events + i, (part->count++ - i) * size);
    return &part->events[i];
}

/* Closes the gap by moving the shorter side. */
static void part_remove(struct part *part, uint32_t i)
{
    const size_t size = sizeof *part->events;
    if (i < --part->count - i) {
        memmove(part->events + 1, part->events, i * size);
        part->events++;
    } else {
        memmove(part->events + i, part->events + i + 1, (part->count - i) * size);
        part->memory.len -= size;
    }
}

/* --- pointers by number --- */

static void *slot_get(const struct buf *slots, uint32_t i)
{
    return i < BUF_COUNT(void *, slots) ? BUF_ITEMS(void *, slots)[i] : NULL;
}

static void slot_set(struct buf *slots, uint32_t i, void *item)
{
    while (i >= BUF_COUNT(void *, slots))
        BUF_PUSH(void *, slots, NULL);
    BUF_ITEMS(void *, slots)[i] = item;
}

static uint32_t slot_free(const struct buf *slots, uint32_t first)
{
    while (slot_get(slots, first) != NULL)
        first++;
    return first;
}
