/* Keeps the table of the streams' retention settings in step with the log. retentions.h has the
 * rules, and their invariant.
 *
 * Raft may truncate uncommitted entries, so `change` logs the old value before it replaces or
 * removes a setting. The idle flag and the leader's waits have no undo: the leader checks them
 * before it acts.
 *
 * Each setting has one timer. That is in `loads` while the setting is unloaded, and otherwise in
 * `retentions.by_time` or in no heap. retentions_check_invariants asserts that, and the counts.
 *
 * `evicted_from` is the position of the log's first eviction, or 0, and `inactive` counts the
 * settings with flags. */
#include "bucketd/core/timers/internal.h"

#include <stdlib.h>

#include "bucketd/core/log/deletion.h"
#include "common/assert.h"
#include "common/stream_name.h"
#include "proto/deletion.h"

/* The id of an eviction has a hash in the place of its time. This bit puts that time thousands of
 * years ahead, so that nothing takes it for the time of storing. */
#define EVICTION_TIME_BIT (1ULL << 47)

static void add_unloaded(struct timer_table *table, uint64_t idx, const struct event_view *event);
static void on_trim(struct timer_table *table, uint32_t partition, struct span stream,
                    bool is_emptied);
static void on_change(struct timer_table *table, uint64_t idx, const struct event_view *event,
                      const struct retention_change *changed);
static void change(struct timer_table *table, uint64_t idx, const struct stored_retention *stored,
                   struct span stream);
static void add(struct timer_table *table, const struct stored_retention *stored,
                struct span stream);
static void drop(struct timer_table *table, struct retention_timer *retention);
static void set_flags(struct timer_table *table, struct retention_timer *retention, uint32_t flags);
static void arm(struct timer_table *table, struct retention_timer *retention);
static void end_wait(struct timer_table *table, struct retention_timer *retention);
static void save_one(const struct retention_timer *retention, struct buf *out);
static bool take_saved(struct span *saved, struct stored_retention *ret_stored,
                       struct span *ret_stream);

static bool is_unloaded(const struct retention_timer *retention)
{
    return (retention->stored.flags & RETENTION_UNLOADED) != 0;
}

static struct retention_timer *find(const struct timer_table *table, uint32_t partition,
                                    struct span stream)
{
    if (table->retentions.by_stream.count == 0)
        return NULL;
    const struct timer_slot slot = timer_slot_of(table, partition, stream, true);
    return (struct retention_timer *)timer_set_find(&table->retentions, &slot);
}

static struct retention_timer *next_of(const struct timer_table *table,
                                       const struct retention_timer *after)
{
    struct hash_entry *entry =
        hash_index_each(&table->retentions.by_stream, after != NULL ? &after->base.entry : NULL);
    return entry != NULL ? (struct retention_timer *)stream_timer_of(entry) : NULL;
}

struct retention_timer *timer_table_retention(const struct timer_table *table, uint32_t partition,
                                              const struct uuid *key, struct span stream)
{
    struct retention_timer *found = find(table, partition, stream);
    return found != NULL && uuid_equal(&found->stored.partition_key, key) ? found : NULL;
}

struct stored_retention retention_stored_of(const struct event_view *event,
                                            const struct retention_change *change)
{
    return (struct stored_retention){.max_len = change->retention.max_len,
                                     .max_age_s = change->retention.max_age_s,
                                     .since_ms = event->timestamp_ms,
                                     .partition_key = change->partition_key,
                                     .partition = (uint16_t)event->partition,
                                     .acked = change->retention.acked,
                                     .stream_len = (uint8_t)change->stream.len};
}

/* --- the log goes on --- */

void retentions_on_refill(struct timer_table *table, uint64_t idx, const struct event_view *event)
{
    if (table->settings.evicted_from != 0 && event->version > 0 &&
        event->first_before == event->version &&
        find(table, event->partition, event->stream) == NULL)
        add_unloaded(table, idx, event);
}

/* A stream with an event can't be mistaken for the evicted one, so a tombstone ends here. */
void retentions_on_append(struct timer_table *table, uint64_t idx, struct timer_slot slot)
{
    slot.is_retention = true;
    struct retention_timer *retention =
        (struct retention_timer *)timer_set_find(&table->retentions, &slot);
    if (retention == NULL)
        return;
    const bool was_idle = (retention->stored.flags & RETENTION_IDLE) != 0;
    if (!is_unloaded(retention) && !stored_retention_is_set(&retention->stored)) {
        change(table, idx, &(struct stored_retention){.partition = retention->stored.partition},
               retention_timer_stream(retention));
        return;
    }
    retention->was_refilled |= was_idle;
    retention_set_idle(table, retention, false);
    if (was_idle || (retention->base.timer.place == 0 && retention->wait == AGE_WAITS_FOR_TIMER))
        arm(table, retention);
}

void retentions_on_event(struct timer_table *table, uint64_t idx, const struct event_view *event)
{
    struct retention_change changed;
    struct deletion deletion;
    if (event->first > event->first_before)
        on_trim(table, event->partition, event->stream, event->first > event->version);
    for (struct span list = event->deletes; deletion_next(&list, &deletion);)
        on_trim(table, event->partition, deletion.stream, deletion.first == deletion.next);
    if (extensions_retention(event->extensions, &changed))
        on_change(table, idx, event, &changed);
}

/* Adds the setting that a refilled stream may have had evicted. The leader has just made the same
 * lookup for its append, and mostly finds the result cached. */
static void add_unloaded(struct timer_table *table, uint64_t idx, const struct event_view *event)
{
    const struct stored_retention *cached =
        retention_cache_find(table, event->partition, event->stream, event->version);
    struct stored_retention stored = {.evicted_next = event->version,
                                      .partition_key =
                                          stream_name_key(&event->partition_key, event->stream),
                                      .partition = (uint16_t)event->partition,
                                      .stream_len = (uint8_t)event->stream.len,
                                      .flags = RETENTION_UNLOADED};
    if (cached != NULL && !stored_retention_is_set(cached))
        return;
    if (cached != NULL)
        stored = *cached;
    stored.flags |= RETENTION_IDLE;
    change(table, idx, &stored, event->stream);
}

/* The stream has lost events, perhaps the one that a trim by age was waiting for. */
static void on_trim(struct timer_table *table, uint32_t partition, struct span stream,
                    bool is_emptied)
{
    struct retention_timer *retention = find(table, partition, stream);
    if (retention == NULL || (retention->stored.flags & RETENTION_IDLE) != 0)
        return;
    retention_set_idle(table, retention, is_emptied);
    if (is_emptied || retention->base.timer.place == 0)
        arm(table, retention);
}

/* Applies an event that sets, removes or evicts a setting, and invalidates the cached lookup. Only
 * a stream that was empty before the event can have been evicted at its next version, so only then
 * must a removal leave a tombstone. */
static void on_change(struct timer_table *table, uint64_t idx, const struct event_view *event,
                      const struct retention_change *changed)
{
    struct retention_state *state = &table->settings;
    struct stored_retention stored = retention_stored_of(event, changed);
    struct retention_change evicted;
    struct span list = event->deletes;
    struct deletion deletion;
    uint64_t next = 0;
    state->cache.next = 0;
    if (retention_is_eviction(event, &evicted, &next)) {
        if (state->evicted_from == 0 || event->position < state->evicted_from)
            state->evicted_from = event->position;
        stored = (struct stored_retention){.partition = stored.partition};
    } else if (deletion_next(&list, &deletion) && deletion.first_before == deletion.next &&
               (stored_retention_is_set(&stored) || state->evicted_from != 0)) {
        stored.flags = RETENTION_IDLE;
    }
    change(table, idx, &stored, changed->stream);
}

/* Logs how to undo the change, and makes it. A setting without values and flags is no entry. */
static void change(struct timer_table *table, uint64_t idx, const struct stored_retention *stored,
                   struct span stream)
{
    const struct timer_slot slot = timer_slot_of(table, stored->partition, stream, true);
    struct retention_timer *old =
        (struct retention_timer *)timer_set_find(&table->retentions, &slot);
    const bool is_entry = stored_retention_is_set(stored) || stored->flags != 0;
    if (idx > table->commit_idx && (old != NULL || is_entry)) {
        struct buf before = {0};
        if (old != NULL)
            save_one(old, &before);
        timer_set_log_undo(&table->retentions, idx, &slot, buf_span(&before));
        buf_release(&before);
    }
    if (old != NULL)
        drop(table, old);
    if (is_entry)
        add(table, stored, stream);
}

void retentions_replace(struct timer_table *table, const struct timer_slot *slot, struct span saved)
{
    struct stream_timer *old = timer_set_find(&table->retentions, slot);
    struct stored_retention stored;
    struct span stream;
    if (old != NULL)
        drop(table, (struct retention_timer *)old);
    if (take_saved(&saved, &stored, &stream))
        add(table, &stored, stream);
}

void timer_table_rearm(struct timer_table *table)
{
    for (struct retention_timer *each = NULL; (each = next_of(table, each)) != NULL;) {
        each->rest_until_ms = 0;
        arm(table, each);
    }
}

static void add(struct timer_table *table, const struct stored_retention *stored,
                struct span stream)
{
    const struct timer_slot slot = timer_slot_of(table, stored->partition, stream, true);
    struct retention_timer *retention = calloc(1, sizeof *retention + stream.len);
    ASSERT(retention != NULL && stream.len == stored->stream_len);
    retention->stored = *stored;
    retention->base.check = slot.hash[1];
    memcpy(retention->stream, stream.ptr, stream.len);
    hash_index_add(&table->retentions.by_stream, &retention->base.entry, slot.hash[0]);
    table->settings.inactive += stored->flags != 0;
    if (is_unloaded(retention))
        timers_set(&table->settings.loads, &retention->base.timer, 0);
    arm(table, retention);
}

static void drop(struct timer_table *table, struct retention_timer *retention)
{
    end_wait(table, retention);
    timers_set(is_unloaded(retention) ? &table->settings.loads : &table->retentions.by_time,
               &retention->base.timer, UINT64_MAX);
    table->settings.inactive -= retention->stored.flags != 0;
    hash_index_remove(&table->retentions.by_stream, &retention->base.entry);
    free(retention);
}

static void set_flags(struct timer_table *table, struct retention_timer *retention, uint32_t flags)
{
    table->settings.inactive -= retention->stored.flags != 0;
    table->settings.inactive += flags != 0;
    retention->stored.flags = flags;
}

/* Makes a setting due at once, if the leader may have something to trim or to evict. */
static void arm(struct timer_table *table, struct retention_timer *retention)
{
    const struct stored_retention *stored = &retention->stored;
    if (!is_unloaded(retention))
        retention_wait_until(table, retention,
                             stored->max_age_s > 0 || stored->flags != 0 ? 0 : UINT64_MAX);
}

/* --- evictions --- */

/* The hash has no secret seed, because a restore gives the cluster another id. */
struct uuid retention_eviction_id(uint32_t partition, struct span stream, uint64_t next,
                                  uint32_t generation)
{
    const uint64_t numbers[] = {partition, next, generation};
    const struct uuid key = deletions_key(partition);
    const XXH128_hash_t hash =
        XXH3_128bits_withSeed(stream.ptr, stream.len, XXH3_64bits(numbers, sizeof numbers));
    uint8_t bytes[sizeof(struct uuid)];
    store_u64(bytes, hash.high64);
    store_u64(bytes + sizeof(uint64_t), hash.low64);
    return uuid_event_id(hash.high64 | EVICTION_TIME_BIT, uuid_hash(&key), bytes);
}

bool retention_is_eviction(const struct event_view *event, struct retention_change *ret_change,
                           uint64_t *ret_next)
{
    struct span list = event->deletes;
    struct deletion deletion;
    if (event->position == 0 || !extensions_retention(event->extensions, ret_change) ||
        !deletion_next(&list, &deletion) || deletion.first != deletion.next)
        return false;
    *ret_next = deletion.next;
    for (uint32_t generation = 0; generation < EVICTION_GENERATIONS; generation++) {
        const struct uuid id =
            retention_eviction_id(event->partition, ret_change->stream, deletion.next, generation);
        if (uuid_equal(&id, &event->event_id))
            return true;
    }
    return false;
}

const struct stored_retention *retention_cache_find(const struct timer_table *table,
                                                    uint32_t partition, struct span stream,
                                                    uint64_t next)
{
    const struct eviction_cache *cache = &table->settings.cache;
    const struct timer_slot slot = timer_slot_of(table, partition, stream, true);
    return cache->next == next && memcmp(cache->hash, slot.hash, sizeof slot.hash) == 0
               ? &cache->found
               : NULL;
}

void retention_cache_put(struct timer_table *table, uint32_t partition, struct span stream,
                         uint64_t next, const struct stored_retention *found)
{
    const struct timer_slot slot = timer_slot_of(table, partition, stream, true);
    table->settings.cache = (struct eviction_cache){{slot.hash[0], slot.hash[1]}, next, *found};
}

/* Loading needs no undo item: the result follows from entries before the one that added it. If the
 * stream is empty again, the setting is evicted at its new version like any other. */
void retention_on_loaded(struct timer_table *table, struct retention_timer *retention,
                         const struct stored_retention *found)
{
    ASSERT(is_unloaded(retention));
    if (!stored_retention_is_set(found)) {
        drop(table, retention);
        return;
    }
    timers_set(&table->settings.loads, &retention->base.timer, UINT64_MAX);
    set_flags(table, retention, retention->stored.flags & RETENTION_IDLE);
    const uint32_t flags = retention->stored.flags;
    retention->stored = *found;
    retention->stored.flags = flags;
    arm(table, retention);
}

/* --- the leader's findings --- */

void retention_set_idle(struct timer_table *table, struct retention_timer *retention, bool is_idle)
{
    set_flags(table, retention,
              (retention->stored.flags & RETENTION_UNLOADED) | (is_idle ? RETENTION_IDLE : 0));
}

void retention_wait_until(struct timer_table *table, struct retention_timer *retention,
                          uint64_t time_ms)
{
    ASSERT(!is_unloaded(retention));
    end_wait(table, retention);
    timers_set(&table->retentions.by_time, &retention->base.timer,
               time_ms != UINT64_MAX ? time_ms * NS_PER_MS : UINT64_MAX);
}

void retention_wait_for_write(struct timer_table *table, struct retention_timer *retention,
                              uint64_t expired_below, uint64_t until_ms)
{
    retention_wait_until(table, retention, until_ms);
    retention->wait = AGE_WAITS_FOR_WRITE;
    retention->expired.below = expired_below;
    hash_index_add(&table->settings.expired, &retention->expired.by_partition,
                   retention->stored.partition);
}

void retention_wait_for_group(struct timer_table *table, struct retention_timer *retention,
                              const struct blocker *blocker)
{
    retention_wait_until(table, retention, UINT64_MAX);
    retention->wait = AGE_WAITS_FOR_GROUP;
    retention->blocked.by = *blocker;
    LIST_INSERT_HEAD(&table->settings.blocked, retention, blocked.listed);
}

struct retention_timer *retention_next_expired(const struct timer_table *table, uint32_t partition,
                                               const struct retention_timer *after)
{
    struct hash_entry *entry = after != NULL
                                   ? hash_index_next(&after->expired.by_partition)
                                   : hash_index_first(&table->settings.expired, partition);
    const size_t offset = offsetof(struct retention_timer, expired.by_partition);
    return entry != NULL ? (struct retention_timer *)((char *)entry - offset) : NULL;
}

static void end_wait(struct timer_table *table, struct retention_timer *retention)
{
    struct retention_state *state = &table->settings;
    if (retention->wait == AGE_WAITS_FOR_WRITE) {
        hash_index_remove(&state->expired, &retention->expired.by_partition);
    } else if (retention->wait == AGE_WAITS_FOR_GROUP) {
        if (state->next_blocked == retention)
            state->next_blocked = LIST_NEXT(retention, blocked.listed);
        LIST_REMOVE(retention, blocked.listed);
    }
    retention->wait = AGE_WAITS_FOR_TIMER;
}

/* --- snapshots --- */

void retentions_save(const struct timer_table *table, struct buf *out)
{
    for (const struct retention_timer *each = NULL; (each = next_of(table, each)) != NULL;)
        save_one(each, out);
}

bool retentions_load(struct timer_table *table, struct span bytes)
{
    struct stored_retention stored;
    struct span stream;
    while (take_saved(&bytes, &stored, &stream))
        add(table, &stored, stream);
    return bytes.len == 0;
}

static void save_one(const struct retention_timer *retention, struct buf *out)
{
    buf_append(out, &retention->stored, sizeof retention->stored);
    buf_append_span(out, retention_timer_stream(retention));
}

/* Takes one setting off `saved`. Returns false if the bytes end too early. */
static bool take_saved(struct span *saved, struct stored_retention *ret_stored,
                       struct span *ret_stream)
{
    if (saved->len < sizeof *ret_stored)
        return false;
    memcpy(ret_stored, saved->ptr, sizeof *ret_stored);
    const size_t len = sizeof *ret_stored + ret_stored->stream_len;
    if (saved->len < len)
        return false;
    *ret_stream = span_of(saved->ptr + sizeof *ret_stored, ret_stored->stream_len);
    *saved = span_of(saved->ptr + len, saved->len - len);
    return true;
}

void retentions_check_invariants(const struct timer_table *table)
{
    const struct retention_state *state = &table->settings;
    uint64_t inactive = 0;
    uint64_t unloaded = 0;
    uint64_t waiting[AGE_WAITS_FOR_GROUP + 1] = {0};
    const struct retention_timer *each = NULL;
    while ((each = next_of(table, each)) != NULL) {
        const bool has_timer = each->base.timer.place != 0;
        inactive += each->stored.flags != 0;
        unloaded += is_unloaded(each);
        waiting[each->wait]++;
        ASSERT(stored_retention_is_set(&each->stored) || state->evicted_from != 0);
        ASSERT(!is_unloaded(each) || (has_timer && each->wait == AGE_WAITS_FOR_TIMER));
        ASSERT(each->wait != AGE_WAITS_FOR_WRITE || has_timer);
    }
    for (each = LIST_FIRST(&state->blocked); each != NULL; each = LIST_NEXT(each, blocked.listed))
        waiting[AGE_WAITS_FOR_GROUP]--;
    ASSERT(inactive == state->inactive && waiting[AGE_WAITS_FOR_GROUP] == 0);
    ASSERT(unloaded == BUF_COUNT(struct timer *, &state->loads.heap));
    ASSERT(waiting[AGE_WAITS_FOR_WRITE] == state->expired.count);
}
