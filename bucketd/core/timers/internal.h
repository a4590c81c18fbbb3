/* The internals of a bucket's table of timers, for table.c and retentions.c. */
#pragma once

#include "bucketd/core/timers/table.h"
#include "common/xxhash_inline.h"

/* A slot is a stream's place in one of the two sets. Each item of an undo log begins with one. */
struct timer_slot {
    uint64_t hash[2];
    uint64_t is_retention;
};

/* A partition in XXH3's seed can cancel the difference between two short names, in all 128 bits. So
 * the slot has the partition in its high half, too. Snapshots store the hash without that. */
static inline struct timer_slot timer_slot_of(const struct timer_table *table, uint32_t partition,
                                              struct span stream, bool is_retention)
{
    const XXH128_hash_t hash =
        XXH3_128bits_withSeed(stream.ptr, stream.len, table->seed + partition);
    return (struct timer_slot){{hash.low64, hash.high64 ^ partition}, is_retention};
}

static inline struct stream_timer *stream_timer_of(struct hash_entry *entry)
{
    return (struct stream_timer *)((char *)entry - offsetof(struct stream_timer, entry));
}

/* Returns NULL if the slot is empty. */
static inline struct stream_timer *timer_set_find(const struct timer_set *set,
                                                  const struct timer_slot *slot)
{
    struct hash_entry *entry = hash_index_first(&set->by_stream, slot->hash[0]);
    while (entry != NULL && stream_timer_of(entry)->check != slot->hash[1])
        entry = hash_index_next(entry);
    return entry != NULL ? stream_timer_of(entry) : NULL;
}

/* Notes that entry `idx` replaces the timer whose saved form is `before`. */
static inline void timer_set_log_undo(struct timer_set *set, uint64_t idx,
                                      const struct timer_slot *slot, struct span before)
{
    uncommitted_push(&set->undo,
                     &(struct uncommitted_item){idx, span_of(slot, sizeof *slot), before});
}

/* --- retentions.c --- */
/* Notes that the event's stream, if it was empty, may have an evicted setting. For each event, this
 * function and the next two are called in this order. */
void retentions_on_refill(struct timer_table *table, uint64_t idx, const struct event_view *event);
/* The stream in this slot has a new event. */
void retentions_on_append(struct timer_table *table, uint64_t idx, struct timer_slot slot);
/* Applies the event's trims, and its change of a setting. */
void retentions_on_event(struct timer_table *table, uint64_t idx, const struct event_view *event);
/* Puts the setting in `saved` into the slot, without an undo item. If `saved` is empty, the slot is
 * cleared. */
void retentions_replace(struct timer_table *table, const struct timer_slot *slot,
                        struct span saved);
void retentions_save(const struct timer_table *table, struct buf *out);
/* Returns false if the bytes are malformed. */
[[nodiscard]] bool retentions_load(struct timer_table *table, struct span bytes);
void retentions_check_invariants(const struct timer_table *table);
