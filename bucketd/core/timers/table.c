/* The table of timers; table.h states its algorithm and invariants. Snapshots and undo logs hold a
 * timer in the same saved form, so `replace` installs timers from the log and from an undo log. */
#include "bucketd/core/timers/table.h"

#include <stdlib.h>

#include "bucketd/core/log/decode.h"
#include "bucketd/core/log/deletion.h"
#include "bucketd/core/log/event.h"
#include "bucketd/core/planted.h"
#include "common/assert.h"
#include "common/xxhash_inline.h"

/* A slot is a stream's place in one of the two sets. Each item of an undo log begins with one. */
struct slot {
    uint64_t hash[2];
    uint64_t is_retention;
};

static void on_event(struct timer_table *table, uint64_t idx, const struct event_view *event);
static void on_retention(struct timer_table *table, uint64_t idx, const struct event_view *event,
                         const struct retention_change *changed);
static void undo(struct timer_table *table, struct timer_set *set, uint64_t from_idx);
static void change_schedule(struct timer_table *table, const struct deferred_change *changed);
static void apply(struct timer_table *table, const struct deferred_change *changed);
static void change(struct timer_table *table, uint64_t idx, const struct slot *slot,
                   struct span saved);
static void replace(struct timer_table *table, const struct slot *slot, struct span saved);
static void add_schedule(struct timer_table *table, const struct stored_schedule *stored);
static bool add_retention(struct timer_table *table, struct span *saved);
static void save_one(const struct stream_timer *timer, bool is_retention, struct buf *out);
static void clear_set(struct timer_set *set);
static size_t check_set(const struct timer_set *set);

static struct slot slot_of_stream(const struct timer_table *table, uint32_t partition,
                                  struct span stream, bool is_retention)
{
    const XXH128_hash_t hash =
        XXH3_128bits_withSeed(stream.ptr, stream.len, table->seed + partition);
    return (struct slot){{hash.low64, hash.high64}, is_retention};
}

static struct stream_timer *timer_of(struct hash_entry *entry)
{
    return (struct stream_timer *)((char *)entry - offsetof(struct stream_timer, entry));
}

static struct stream_timer *find(const struct timer_table *table, const struct slot *slot)
{
    const struct timer_set *set = slot->is_retention ? &table->retentions : &table->schedules;
    struct hash_entry *entry = hash_index_first(&set->by_stream, slot->hash[0]);
    while (entry != NULL && timer_of(entry)->check != slot->hash[1])
        entry = hash_index_next(entry);
    return entry != NULL ? timer_of(entry) : NULL;
}

/* Makes a setting due at once, so that the leader looks at the age of the stream's events. */
static void arm(struct timer_table *table, struct stream_timer *retention)
{
    if (((struct retention_timer *)retention)->stored.max_age_s > 0)
        timers_set(&table->retentions.by_time, &retention->timer, 0);
}

void timer_table_clear(struct timer_table *table)
{
    clear_set(&table->schedules);
    clear_set(&table->retentions);
    buf_release(&table->backlog);
    table->applied = table->commit_idx = 0;
}

void timer_table_check_invariants(const struct timer_table *table)
{
    const struct deferred_change *backlog = BUF_ITEMS(struct deferred_change, &table->backlog);
    const size_t deferred = BUF_COUNT(struct deferred_change, &table->backlog);
    ASSERT(check_set(&table->schedules) == table->schedules.by_stream.count);
    (void)check_set(&table->retentions);
    ASSERT(table->applied <= deferred);
    for (size_t i = table->applied + 1; i < deferred; i++)
        ASSERT(backlog[i - 1].idx <= backlog[i].idx);
}

struct schedule_timer *timer_table_schedule(const struct timer_table *table, uint32_t partition,
                                            struct span stream)
{
    const struct slot slot = slot_of_stream(table, partition, stream, false);
    return (struct schedule_timer *)find(table, &slot);
}

struct retention_timer *timer_table_retention(const struct timer_table *table, uint32_t partition,
                                              const struct uuid *key, struct span stream)
{
    if (table->retentions.by_stream.count == 0)
        return NULL;
    const struct slot slot = slot_of_stream(table, partition, stream, true);
    struct retention_timer *found = (struct retention_timer *)find(table, &slot);
    return found != NULL && uuid_equal(&found->stored.partition_key, key) ? found : NULL;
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

static void end_schedule(struct timer_table *table, uint64_t idx, const struct slot *slot)
{
    change_schedule(table,
                    &(struct deferred_change){
                        idx, {.hash = {slot->hash[0], slot->hash[1]}, .due_ms = UINT64_MAX}});
}

/* A new event may become too old, so the setting of its stream needs a timer. */
static void watch_age(struct timer_table *table, struct slot slot)
{
    slot.is_retention = true;
    struct stream_timer *retention = find(table, &slot);
    if (retention != NULL && retention->timer.place == 0)
        arm(table, retention);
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
    const struct slot slot = slot_of_stream(table, partition, stream, false);
    if (!PLANTED(table, PLANT_SCHEDULE_TWICE))
        end_schedule(table, idx, &slot);
    watch_age(table, slot);
}

static void on_event(struct timer_table *table, uint64_t idx, const struct event_view *event)
{
    struct schedule schedule;
    struct retention_change retention;
    struct deletion deletion;
    if (extensions_schedule(event->extensions, &schedule) && event->first <= event->version) {
        const struct slot slot = slot_of_stream(table, event->partition, event->stream, false);
        const struct stored_schedule stored = {.hash = {slot.hash[0], slot.hash[1]},
                                               .due_ms = schedule.due_ms,
                                               .sequence = event->sequence & MARK_NUMBER_MAX,
                                               .partition = (uint16_t)event->partition};
        change_schedule(table, &(struct deferred_change){idx, stored});
        watch_age(table, slot);
    } else if (timer_table_count(table) > 0) {
        timer_table_on_append(table, idx, event->partition, event->stream);
    }
    for (struct span list = event->deletes; deletion_next(&list, &deletion);) {
        const struct slot slot = slot_of_stream(table, event->partition, deletion.stream, false);
        if (deletion_takes(&deletion, deletion.next - 1))
            end_schedule(table, idx, &slot);
    }
    if (extensions_retention(event->extensions, &retention))
        on_retention(table, idx, event, &retention);
}

static void on_retention(struct timer_table *table, uint64_t idx, const struct event_view *event,
                         const struct retention_change *changed)
{
    const struct slot slot = slot_of_stream(table, event->partition, changed->stream, true);
    const struct stored_retention stored = {.max_len = changed->retention.max_len,
                                            .max_age_s = changed->retention.max_age_s,
                                            .since_ms = event->timestamp_ms,
                                            .partition_key = changed->partition_key,
                                            .partition = (uint16_t)event->partition,
                                            .acked = changed->retention.acked,
                                            .stream_len = (uint8_t)changed->stream.len};
    struct buf saved = {0};
    if (retention_is_set(&changed->retention)) {
        buf_append(&saved, &stored, sizeof stored);
        buf_append_span(&saved, changed->stream);
    }
    change(table, idx, &slot, buf_span(&saved));
    buf_release(&saved);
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
}

/* The newest change is undone first. */
static void undo(struct timer_table *table, struct timer_set *set, uint64_t from_idx)
{
    struct buf dead = {0};
    struct uncommitted_item item;
    for (size_t at = 0; uncommitted_next(&set->undo, &at, &item);) {
        if (item.idx >= from_idx)
            BUF_PUSH(struct uncommitted_item, &dead, item);
    }
    for (size_t i = BUF_COUNT(struct uncommitted_item, &dead); i-- > 0;) {
        struct slot slot;
        item = BUF_ITEMS(struct uncommitted_item, &dead)[i];
        memcpy(&slot, item.head.ptr, sizeof slot);
        replace(table, &slot, item.body);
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

void timer_table_on_deposed(struct timer_table *table)
{
    for (struct hash_entry *entry = NULL;
         (entry = hash_index_each(&table->retentions.by_stream, entry)) != NULL;)
        arm(table, timer_of(entry));
}

void timer_table_on_clock_jump(struct timer_table *table)
{
    timer_table_on_deposed(table);
    for (struct hash_entry *entry = NULL;
         (entry = hash_index_each(&table->schedules.by_stream, entry)) != NULL;) {
        struct schedule_timer *schedule = (struct schedule_timer *)timer_of(entry);
        if (schedule->base.timer.at_ns / NS_PER_MS != schedule->due_ms)
            timers_set(&table->schedules.by_time, &schedule->base.timer,
                       schedule->due_ms * NS_PER_MS);
    }
}

/* After the start, each change takes two out of the backlog, so that it drains under any load. */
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
    change(table, changed->idx, &(struct slot){{stored->hash[0], stored->hash[1]}, false},
           span_of(stored, stored->due_ms != UINT64_MAX ? sizeof *stored : 0));
}

/* Puts the timer in `saved` into the slot, and logs how to undo that. No bytes empty the slot. */
static void change(struct timer_table *table, uint64_t idx, const struct slot *slot,
                   struct span saved)
{
    const struct stream_timer *old = find(table, slot);
    if (old == NULL && saved.len == 0)
        return;
    if (idx > table->commit_idx) {
        struct buf before = {0};
        if (old != NULL)
            save_one(old, slot->is_retention, &before);
        uncommitted_push(
            slot->is_retention ? &table->retentions.undo : &table->schedules.undo,
            &(struct uncommitted_item){idx, span_of(slot, sizeof *slot), buf_span(&before)});
        buf_release(&before);
    }
    replace(table, slot, saved);
}

static void replace(struct timer_table *table, const struct slot *slot, struct span saved)
{
    struct timer_set *set = slot->is_retention ? &table->retentions : &table->schedules;
    struct stream_timer *old = find(table, slot);
    struct stored_schedule stored;
    if (old != NULL) {
        timers_set(&set->by_time, &old->timer, UINT64_MAX);
        hash_index_remove(&set->by_stream, &old->entry);
        free(old);
    }
    if (saved.len > 0 && slot->is_retention) {
        const bool is_whole = add_retention(table, &saved);
        ASSERT(is_whole);
    } else if (saved.len > 0) {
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

/* Takes one setting off `saved`, and adds it. Returns false if the bytes end too early. */
static bool add_retention(struct timer_table *table, struct span *saved)
{
    struct stored_retention stored;
    if (saved->len < sizeof stored)
        return false;
    memcpy(&stored, saved->ptr, sizeof stored);
    const size_t len = sizeof stored + stored.stream_len;
    if (saved->len < len)
        return false;
    struct retention_timer *retention = calloc(1, sizeof *retention + stored.stream_len);
    ASSERT(retention != NULL);
    retention->stored = stored;
    memcpy(retention->stream, saved->ptr + sizeof stored, stored.stream_len);
    const struct slot slot =
        slot_of_stream(table, stored.partition, retention_timer_stream(retention), true);
    retention->base.check = slot.hash[1];
    hash_index_add(&table->retentions.by_stream, &retention->base.entry, slot.hash[0]);
    arm(table, &retention->base);
    *saved = span_of(saved->ptr + len, saved->len - len);
    return true;
}

/* --- snapshots --- */

/* Schedules are saved in the order of their heap, so that a load builds it without a move. */
void timer_table_save(struct timer_table *table, struct buf *out)
{
    timer_table_catch_up(table, UINT64_MAX);
    const struct buf *heap = &table->schedules.by_time.heap;
    const size_t count = BUF_COUNT(struct timer *, heap);
    ASSERT(count == table->schedules.by_stream.count);
    if (timer_table_count(table) == 0)
        return;
    store_u64(buf_extend(out, sizeof(uint64_t)), count);
    for (size_t i = 0; i < count; i++)
        save_one(BUF_ITEMS(const struct stream_timer *, heap)[i], false, out);
    for (struct hash_entry *entry = NULL;
         (entry = hash_index_each(&table->retentions.by_stream, entry)) != NULL;)
        save_one(timer_of(entry), true, out);
}

bool timer_table_load(struct timer_table *table, struct span bytes)
{
    struct stored_schedule stored;
    if (bytes.len < sizeof(uint64_t))
        return bytes.len == 0;
    const uint64_t count = load_u64(bytes.ptr);
    bytes = span_of(bytes.ptr + sizeof count, bytes.len - sizeof count);
    if (count > bytes.len / sizeof stored)
        return false;
    hash_index_reserve(&table->schedules.by_stream, count);
    for (uint64_t i = 0; i < count; i++) {
        memcpy(&stored, bytes.ptr + (i * sizeof stored), sizeof stored);
        if (stored.due_ms >= POSITION_MAX / NS_PER_MS)
            return false;
        if (!PLANTED(table, PLANT_SCHEDULE_NOT_LOADED))
            change_schedule(table, &(struct deferred_change){.schedule = stored});
    }
    bytes = span_of(bytes.ptr + (count * sizeof stored), bytes.len - (count * sizeof stored));
    while (bytes.len > 0) {
        if (!add_retention(table, &bytes))
            return false;
    }
    return true;
}

static void save_one(const struct stream_timer *timer, bool is_retention, struct buf *out)
{
    if (is_retention) {
        const struct retention_timer *retention = (const struct retention_timer *)timer;
        buf_append(out, &retention->stored, sizeof retention->stored);
        buf_append_span(out, retention_timer_stream(retention));
        return;
    }
    const struct schedule_timer *schedule = (const struct schedule_timer *)timer;
    const struct stored_schedule stored = {.hash = {timer->entry.key, timer->check},
                                           .due_ms = schedule->due_ms,
                                           .sequence = schedule->sequence,
                                           .partition = schedule->partition};
    buf_append(out, &stored, sizeof stored);
}

static void clear_set(struct timer_set *set)
{
    for (struct hash_entry *entry = hash_index_each(&set->by_stream, NULL), *next; entry != NULL;
         entry = next) {
        next = hash_index_each(&set->by_stream, entry);
        free(timer_of(entry));
    }
    hash_index_release(&set->by_stream);
    timers_release(&set->by_time);
    uncommitted_release(&set->undo);
}

/* Returns how many timers of the set are in its heap. */
static size_t check_set(const struct timer_set *set)
{
    const struct timer *const *heap = BUF_ITEMS(const struct timer *, &set->by_time.heap);
    size_t armed = 0;
    for (struct hash_entry *entry = NULL;
         (entry = hash_index_each(&set->by_stream, entry)) != NULL;) {
        const struct timer *timer = &timer_of(entry)->timer;
        if (timer->place == 0)
            continue;
        armed++;
        ASSERT(heap[timer->place - 1] == timer);
        ASSERT(timer->place == 1 || heap[(timer->place / 2) - 1]->at_ns <= timer->at_ns);
    }
    ASSERT(armed == BUF_COUNT(struct timer *, &set->by_time.heap));
    struct uncommitted_item item;
    uint64_t idx = 0;
    for (size_t at = 0; uncommitted_next(&set->undo, &at, &item); idx = item.idx)
        ASSERT(item.idx >= idx && item.head.len == sizeof(struct slot));
    return armed;
}
