/* The schedules in a bucket's table of timers, and the table's snapshots, which have timers in the
 * same form as the undo logs.
 *
 * While the backlog of a start isn't empty, all changes of schedules pass through it, so they keep
 * the log's order.
 *
 * `by_time` is a set's heap, in nanoseconds. A change with a `due_ms` of UINT64_MAX ends a
 * schedule. `settings.cache` has the last lookup of a retention setting that was evicted to the
 * log, and a `next` of 0 clears it. */
#include "bucketd/core/timers/internal.h"

#include <stdlib.h>

#include "bucketd/core/log/decode.h"
#include "bucketd/core/log/deletion.h"
#include "bucketd/core/log/event.h"
#include "common/assert.h"

static void on_event(struct timer_table *table, uint64_t idx, const struct event_view *event);
static void undo(struct timer_table *table, struct timer_set *set, uint64_t from_idx);
static void change_schedule(struct timer_table *table, const struct deferred_change *changed);
static void apply(struct timer_table *table, const struct deferred_change *changed);
static void replace_schedule(struct timer_table *table, const struct timer_slot *slot,
                             struct span saved);
static void add_schedule(struct timer_table *table, const struct stored_schedule *stored);
static struct stored_schedule stored_of(const struct stream_timer *timer);
static void clear_set(struct timer_set *set);
static void check_set(const struct timer_set *set);

void timer_table_clear(struct timer_table *table)
{
    clear_set(&table->schedules);
    clear_set(&table->retentions);
    timers_release(&table->settings.loads);
    hash_index_release(&table->settings.expired);
    table->settings = (struct retention_state){0};
    buf_release(&table->backlog);
    table->applied = table->commit_idx = 0;
}

void timer_table_check_invariants(const struct timer_table *table)
{
    const struct deferred_change *backlog = BUF_ITEMS(struct deferred_change, &table->backlog);
    const size_t deferred = BUF_COUNT(struct deferred_change, &table->backlog);
    check_set(&table->schedules);
    check_set(&table->retentions);
    retentions_check_invariants(table);
    ASSERT(BUF_COUNT(struct timer *, &table->schedules.by_time.heap) ==
           table->schedules.by_stream.count);
    ASSERT(table->applied <= deferred);
    for (size_t i = table->applied + 1; i < deferred; i++)
        ASSERT(backlog[i - 1].idx <= backlog[i].idx);
}

struct schedule_timer *timer_table_schedule(const struct timer_table *table, uint32_t partition,
                                            struct span stream)
{
    const struct timer_slot slot = timer_slot_of(table, partition, stream, false);
    return (struct schedule_timer *)timer_set_find(&table->schedules, &slot);
}

uint64_t timer_table_count_due(const struct timer_table *table, uint64_t time_ms)
{
    const struct buf *heap = &table->schedules.by_time.heap;
    uint64_t count = 0;
    for (size_t i = 0; i < BUF_COUNT(struct timer *, heap); i++)
        count += BUF_ITEMS(const struct schedule_timer *, heap)[i]->due_ms <= time_ms;
    return count;
}

void timer_table_catch_up(struct timer_table *table, uint64_t count)
{
    for (; count > 0 && timer_table_backlog(table) > 0; count--)
        apply(table, &BUF_ITEMS(struct deferred_change, &table->backlog)[table->applied++]);
    if (timer_table_backlog(table) == 0) {
        buf_release(&table->backlog);
        table->applied = 0;
    }
}

/* --- the log goes on --- */

static void end_schedule(struct timer_table *table, uint64_t idx, const struct timer_slot *slot)
{
    change_schedule(table,
                    &(struct deferred_change){
                        idx, {.hash = {slot->hash[0], slot->hash[1]}, .due_ms = UINT64_MAX}});
}

void timer_table_on_entry(struct timer_table *table, const struct wal_entry *entry)
{
    struct span rest = entry->bytes;
    struct event_read event;
    for (uint32_t left = entry->head->count; left > 0; left--) {
        if ((timer_table_count(table) > 0 || event_has_more(rest)) && event_read(rest, &event)) {
            timer_table_on_commit(table, entry->commit_idx);
            on_event(table, entry->head->idx, &event.view);
        }
        const uint64_t len = left > 1 ? wal_record_len(rest) : 0;
        rest = span_of(rest.ptr + len, rest.len - len);
    }
}

void timer_table_on_append(struct timer_table *table, uint64_t idx, uint32_t partition,
                           struct span stream)
{
    const struct timer_slot slot = timer_slot_of(table, partition, stream, false);
    end_schedule(table, idx, &slot);
    retentions_on_append(table, idx, slot);
}

static void on_event(struct timer_table *table, uint64_t idx, const struct event_view *event)
{
    struct schedule schedule;
    struct deletion deletion;
    retentions_on_refill(table, idx, event);
    /* A schedule that its own append has trimmed doesn't wait. */
    if (extensions_schedule(event->extensions, &schedule) && event->first <= event->version) {
        const struct timer_slot slot = timer_slot_of(table, event->partition, event->stream, false);
        const struct stored_schedule stored = {.hash = {slot.hash[0], slot.hash[1]},
                                               .due_ms = schedule.due_ms,
                                               .sequence = event->sequence & MARK_NUMBER_MAX,
                                               .partition = (uint16_t)event->partition};
        change_schedule(table, &(struct deferred_change){idx, stored});
        retentions_on_append(table, idx, slot);
    } else if (timer_table_count(table) > 0) {
        timer_table_on_append(table, idx, event->partition, event->stream);
    }
    for (struct span list = event->deletes; deletion_next(&list, &deletion);) {
        const struct timer_slot slot =
            timer_slot_of(table, event->partition, deletion.stream, false);
        if (deletion_takes(&deletion, deletion.next - 1))
            end_schedule(table, idx, &slot);
    }
    retentions_on_event(table, idx, event);
}

void timer_table_on_cut(struct timer_table *table, uint64_t from_idx)
{
    const struct deferred_change *backlog = BUF_ITEMS(struct deferred_change, &table->backlog);
    while (timer_table_backlog(table) > 0 &&
           backlog[BUF_COUNT(struct deferred_change, &table->backlog) - 1].idx >= from_idx)
        table->backlog.len -= sizeof *backlog;
    timer_table_catch_up(table, 0);
    table->commit_idx = min_u64(table->commit_idx, from_idx - 1);
    undo(table, &table->schedules, from_idx);
    undo(table, &table->retentions, from_idx);
    table->settings.cache.next = 0;
}

static void undo(struct timer_table *table, struct timer_set *set, uint64_t from_idx)
{
    struct buf dead = {0};
    struct uncommitted_item item;
    for (size_t at = 0; uncommitted_next(&set->undo, &at, &item);) {
        if (item.idx >= from_idx)
            BUF_PUSH(struct uncommitted_item, &dead, item);
    }
    for (size_t i = BUF_COUNT(struct uncommitted_item, &dead); i-- > 0;) {
        struct timer_slot slot;
        item = BUF_ITEMS(struct uncommitted_item, &dead)[i];
        memcpy(&slot, item.head.ptr, sizeof slot);
        if (slot.is_retention)
            retentions_replace(table, &slot, item.body);
        else
            replace_schedule(table, &slot, item.body);
    }
    buf_release(&dead);
    uncommitted_cut(&set->undo, from_idx);
}

void timer_table_on_commit(struct timer_table *table, uint64_t idx)
{
    struct uncommitted_item item;
    table->commit_idx = max_u64(table->commit_idx, idx);
    while (uncommitted_take(&table->schedules.undo, idx, &item) ||
           uncommitted_take(&table->retentions.undo, idx, &item))
        continue;
}

void timer_table_reset_schedules(struct timer_table *table)
{
    for (struct hash_entry *entry = NULL;
         (entry = hash_index_each(&table->schedules.by_stream, entry)) != NULL;) {
        struct schedule_timer *schedule = (struct schedule_timer *)stream_timer_of(entry);
        if (schedule->base.timer.at_ns / NS_PER_MS != schedule->due_ms)
            timers_set(&table->schedules.by_time, &schedule->base.timer,
                       schedule->due_ms * NS_PER_MS);
    }
}

/* Each change after the start takes two deferred ones out of the backlog, so that it drains under
 * any load. */
static void change_schedule(struct timer_table *table, const struct deferred_change *changed)
{
    const bool defers = table->defers_from > 0;
    if (timer_table_backlog(table) == 0 &&
        (!defers || table->schedules.by_stream.count < table->defers_from)) {
        apply(table, changed);
        return;
    }
    BUF_PUSH(struct deferred_change, &table->backlog, *changed);
    if (!defers)
        timer_table_catch_up(table, 2);
}

static void apply(struct timer_table *table, const struct deferred_change *changed)
{
    const struct stored_schedule *stored = &changed->schedule;
    const struct timer_slot slot = {{stored->hash[0], stored->hash[1]}, false};
    const struct stream_timer *old = timer_set_find(&table->schedules, &slot);
    const bool ends = stored->due_ms == UINT64_MAX;
    if (old == NULL && ends)
        return;
    if (changed->idx > table->commit_idx) {
        const struct stored_schedule before = old != NULL ? stored_of(old) : *stored;
        timer_set_log_undo(&table->schedules, changed->idx, &slot,
                           span_of(&before, old != NULL ? sizeof before : 0));
    }
    replace_schedule(table, &slot, span_of(stored, ends ? 0 : sizeof *stored));
}

/* Puts the schedule in `saved` into the slot. If `saved` is empty, the slot is cleared. */
static void replace_schedule(struct timer_table *table, const struct timer_slot *slot,
                             struct span saved)
{
    struct stream_timer *old = timer_set_find(&table->schedules, slot);
    struct stored_schedule stored;
    if (old != NULL) {
        timers_set(&table->schedules.by_time, &old->timer, UINT64_MAX);
        hash_index_remove(&table->schedules.by_stream, &old->entry);
        free(old);
    }
    if (saved.len > 0) {
        memcpy(&stored, saved.ptr, sizeof stored);
        add_schedule(table, &stored);
    }
}

/* The schedules of one millisecond mostly fire in the order of their events, which makes the reads
 * of these events sequential. */
static void add_schedule(struct timer_table *table, const struct stored_schedule *stored)
{
    struct schedule_timer *schedule = malloc(sizeof *schedule);
    ASSERT(schedule != NULL);
    *schedule = (struct schedule_timer){.base.check = stored->hash[1],
                                        .due_ms = stored->due_ms,
                                        .sequence = stored->sequence,
                                        .partition = stored->partition};
    hash_index_add(&table->schedules.by_stream, &schedule->base.entry, stored->hash[0]);
    timers_set(&table->schedules.by_time, &schedule->base.timer,
               (stored->due_ms * NS_PER_MS) + ((uint64_t)stored->sequence % NS_PER_MS));
}

/* --- snapshots --- */

/* The bytes are the count of schedules, the position of the first eviction if the count has the bit
 * TIMERS_EVICTED, the schedules, and the retention settings. Schedules are saved in the order of
 * their heap, so that a load builds it without a move. */
void timer_table_save(struct timer_table *table, struct buf *out)
{
    timer_table_catch_up(table, UINT64_MAX);
    const struct buf *heap = &table->schedules.by_time.heap;
    const size_t count = BUF_COUNT(struct timer *, heap);
    ASSERT(count == table->schedules.by_stream.count);
    const uint64_t evicted_from = table->settings.evicted_from;
    if (timer_table_count(table) == 0 && evicted_from == 0)
        return;
    store_u64(buf_extend(out, sizeof(uint64_t)), count | (evicted_from != 0 ? TIMERS_EVICTED : 0));
    if (evicted_from != 0)
        store_u64(buf_extend(out, sizeof(uint64_t)), evicted_from);
    for (size_t i = 0; i < count; i++) {
        struct stored_schedule stored = stored_of(BUF_ITEMS(const struct stream_timer *, heap)[i]);
        stored.hash[1] ^= stored.partition; /* See timer_slot_of. */
        buf_append(out, &stored, sizeof stored);
    }
    retentions_save(table, out);
}

bool timer_table_load(struct timer_table *table, struct span bytes)
{
    struct stored_schedule stored;
    if (bytes.len < sizeof(uint64_t))
        return bytes.len == 0;
    const uint64_t count = load_u64(bytes.ptr) & ~TIMERS_EVICTED;
    const size_t head_len = (count != load_u64(bytes.ptr) ? 2 : 1) * sizeof count;
    if (bytes.len < head_len)
        return false;
    if (head_len > sizeof count)
        table->settings.evicted_from = load_u64(bytes.ptr + sizeof count);
    bytes = span_of(bytes.ptr + head_len, bytes.len - head_len);
    if (count > bytes.len / sizeof stored)
        return false;
    hash_index_reserve(&table->schedules.by_stream, count);
    for (uint64_t i = 0; i < count; i++) {
        memcpy(&stored, bytes.ptr + (i * sizeof stored), sizeof stored);
        if (stored.due_ms >= POSITION_MAX / NS_PER_MS)
            return false;
        stored.hash[1] ^= stored.partition;
        change_schedule(table, &(struct deferred_change){.schedule = stored});
    }
    bytes = span_of(bytes.ptr + (count * sizeof stored), bytes.len - (count * sizeof stored));
    return retentions_load(table, bytes);
}

static struct stored_schedule stored_of(const struct stream_timer *timer)
{
    const struct schedule_timer *schedule = (const struct schedule_timer *)timer;
    return (struct stored_schedule){.hash = {timer->entry.key, timer->check},
                                    .due_ms = schedule->due_ms,
                                    .sequence = schedule->sequence,
                                    .partition = schedule->partition};
}

static void clear_set(struct timer_set *set)
{
    for (struct hash_entry *entry = hash_index_each(&set->by_stream, NULL), *next; entry != NULL;
         entry = next) {
        next = hash_index_each(&set->by_stream, entry);
        free(stream_timer_of(entry));
    }
    hash_index_release(&set->by_stream);
    timers_release(&set->by_time);
    uncommitted_release(&set->undo);
}

static void check_set(const struct timer_set *set)
{
    struct timer *const *heap = BUF_ITEMS(struct timer *, &set->by_time.heap);
    for (size_t i = 0; i < BUF_COUNT(struct timer *, &set->by_time.heap); i++) {
        const struct stream_timer *timer = (const struct stream_timer *)heap[i];
        const struct timer_slot slot = {.hash = {timer->entry.key, timer->check}};
        ASSERT(heap[i]->place == i + 1 && timer_set_find(set, &slot) == timer);
        ASSERT(i == 0 || heap[(i - 1) / 2]->at_ns <= heap[i]->at_ns);
    }
    struct uncommitted_item item;
    uint64_t idx = 0;
    for (size_t at = 0; uncommitted_next(&set->undo, &at, &item); idx = item.idx)
        ASSERT(item.idx >= idx && item.head.len == sizeof(struct timer_slot));
}

/* A heap shows only its first timer, so the listed ones leave it for a moment. */
void timer_table_list_schedules(struct timer_table *table, uint64_t count, struct buf *out)
{
    struct timers *heap = &table->schedules.by_time;
    struct {
        struct timer *timer;
        uint64_t at_ns;
    } taken[SCHEDULES_LISTED_MAX];
    size_t listed = 0;
    timer_table_catch_up(table, UINT64_MAX);
    for (; listed < min_u64(count, SCHEDULES_LISTED_MAX) && timers_are_set(heap); listed++) {
        struct schedule_timer *next = timer_table_next_schedule(table);
        rec_pack_waiting_schedule(out, &(struct rec_waiting_schedule){.due_ms = next->due_ms,
                                                                      .partition = next->partition,
                                                                      .sequence = next->sequence});
        taken[listed].timer = &next->base.timer;
        taken[listed].at_ns = next->base.timer.at_ns;
        timers_set(heap, &next->base.timer, UINT64_MAX);
    }
    for (size_t i = 0; i < listed; i++)
        timers_set(heap, taken[i].timer, taken[i].at_ns);
}
