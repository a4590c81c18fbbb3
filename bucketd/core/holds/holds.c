/* The lock table of a bucket, which every replica derives from its log. A hold has a lock for each
 * of its claims (claim.h), and follows its entries:
 *
 * 1. Its ENTRY_PREPARE adds it, with a copy of its keys and acks after its struct.
 * 2. Its ENTRY_SETTLED sets settled_idx, which takes it out of the view HOLDS_NEWEST, by which the
 *    leader decides.
 * 3. The commit of the first entry puts it into HOLDS_COMMITTED, by which reads go, and that of the
 *    second frees it.
 * 4. A truncation undoes 2 and then 1, from the end.
 *
 * Invariants: `all` is sorted by idx, and `settled` by settled_idx, so commits work at the lists'
 * heads and truncations at their tails. `count`, `bytes` and `room` (the disk space that settling
 * needs) sum the holds without a settled_idx. */
#include "bucketd/core/holds/holds.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/name_hash.h"
#include "common/partition_map.h"
#include "proto/messages.h"

struct lock {
    struct hash_entry entry; /* must be the first member */
    struct hold *hold;
    struct claim claim; /* The claim's spans point into the hold. */
    bool is_of_part;    /* The hold has events for what is claimed. */
};

static void make_locks(struct holds *holds, struct hold *hold);
static void list_locks(struct holds *holds, struct hold *hold);
static void list_part(struct holds *holds, struct hold *hold, const struct rec_prepared_key *key);
static void add_lock(struct holds *holds, struct hold *hold, const struct claim *claim,
                     bool is_of_part);
static void set_settled(struct holds *holds, struct hold *hold, uint64_t idx);
static void drop(struct holds *holds, struct hold *hold);
static void unlink_hold(struct holds *holds, struct hold *hold);
static uint64_t part_of(const struct holds *holds, const struct claim *claim);
static const struct lock *find_lock(const struct holds *holds, const struct claim *claim,
                                    const struct lock *after);

static uint64_t bytes_of(const struct hold *hold)
{
    return hold->prepare.keys.len + hold->prepare.acks.len;
}

static bool is_in(const struct holds *holds, enum holds_view view, const struct hold *hold)
{
    if (view == HOLDS_EITHER)
        return true;
    return view == HOLDS_NEWEST ? hold->settled_idx == 0 : hold->idx <= holds->commit_idx;
}

static uint64_t hash_of_id(const struct holds *holds, const struct uuid *transaction_id)
{
    return name_hash_id(holds->by_id.seed, transaction_id);
}

static struct span copy_to(uint8_t *to, struct span bytes)
{
    if (bytes.len > 0)
        memcpy(to, bytes.ptr, bytes.len);
    return span_of(to, bytes.len);
}

void holds_init(struct holds *holds, struct env *env, const struct wal *wal, uint64_t hash_seed)
{
    *holds =
        (struct holds){.env = env, .wal = wal, .by_id.seed = hash_seed, .locks.seed = hash_seed};
    TAILQ_INIT(&holds->all);
    TAILQ_INIT(&holds->settled);
}

void holds_release(struct holds *holds)
{
    for (struct hold *hold = TAILQ_FIRST(&holds->all), *next; hold != NULL; hold = next) {
        next = TAILQ_NEXT(hold, by_age);
        drop(holds, hold);
    }
    holds->commit_idx = 0;
}

void holds_open(struct holds *holds)
{
    holds->is_open = true;
    holds->lost = holds->incomplete || holds->unreadable > 0;
    for (struct hold *hold = TAILQ_FIRST(&holds->all); hold != NULL;
         hold = TAILQ_NEXT(hold, by_age))
        make_locks(holds, hold);
}

/* --- following the log --- */

void holds_on_entry(struct holds *holds, const struct wal_entry *entry)
{
    struct prepare prepare;
    struct settled settled;
    if (entry->head->kind == ENTRY_PREPARE && prepare_read(entry->bytes, &prepare, NULL)) {
        holds_add(holds, entry->head->idx, (struct lsn){entry->segment, entry->offset}, &prepare,
                  false);
    } else if (entry->head->kind == ENTRY_SETTLED && settled_read(entry->bytes, &settled)) {
        for (struct hold *hold; (hold = holds_find(holds, HOLDS_NEWEST, &settled.transaction_id));)
            set_settled(holds, hold, entry->head->idx);
    }
}

void holds_on_cut(struct holds *holds, uint64_t from_idx)
{
    struct hold *hold;
    while ((hold = TAILQ_LAST(&holds->settled, hold_list)) != NULL && hold->settled_idx >= from_idx)
        set_settled(holds, hold, 0);
    while ((hold = TAILQ_LAST(&holds->all, hold_list)) != NULL && hold->idx >= from_idx)
        drop(holds, hold);
}

void holds_on_commit(struct holds *holds, uint64_t idx)
{
    const struct holds_callbacks *callbacks = &holds->callbacks;
    while (!holds_none(holds)) {
        struct hold *begun = holds->uncommitted, *ended = TAILQ_FIRST(&holds->settled);
        uint64_t begun_idx = begun != NULL ? begun->idx : UINT64_MAX;
        uint64_t ended_idx = ended != NULL ? ended->settled_idx : UINT64_MAX;
        if (begun != NULL && begun_idx <= idx && begun_idx < ended_idx) {
            holds->commit_idx = begun_idx;
            holds->uncommitted = TAILQ_NEXT(begun, by_age);
            if (holds->is_open && callbacks->on_begin != NULL)
                callbacks->on_begin(callbacks->ctx, begun);
        } else if (ended != NULL && ended_idx <= idx) {
            unlink_hold(holds, ended);
            if (holds->is_open && callbacks->on_end != NULL)
                callbacks->on_end(callbacks->ctx, ended);
            free(ended);
        } else {
            return;
        }
    }
}

void holds_add(struct holds *holds, uint64_t idx, struct lsn at, const struct prepare *prepare,
               bool unreadable)
{
    struct hold *hold = malloc(sizeof *hold + prepare->keys.len + prepare->acks.len);
    ASSERT(hold != NULL);
    *hold = (struct hold){.prepare = *prepare, .idx = idx, .at = at, .unreadable = unreadable};
    uint8_t *copy = (uint8_t *)(hold + 1);
    hold->prepare.keys = copy_to(copy, prepare->keys);
    hold->prepare.acks = copy_to(copy + prepare->keys.len, prepare->acks);
    hash_index_add(&holds->by_id, &hold->by_id, hash_of_id(holds, &prepare->transaction_id));
    TAILQ_INSERT_TAIL(&holds->all, hold, by_age);
    if (holds->uncommitted == NULL)
        holds->uncommitted = hold;
    holds->count++;
    holds->bytes += bytes_of(hold);
    holds->room += prepare_settle_bound(&hold->prepare);
    holds->unreadable += unreadable;
    if (holds->is_open)
        make_locks(holds, hold);
}

/* Locks aren't made during recovery, which meets mostly prepares that are settled a moment
 * later. */
static void make_locks(struct holds *holds, struct hold *hold)
{
    struct hold counted = {.prepare = hold->prepare};
    hold->known_ns = holds->env->ops->now_ns(holds->env);
    list_locks(holds, &counted);
    if (counted.lock_count == 0)
        return;
    hold->locks = malloc(counted.lock_count * sizeof *hold->locks);
    ASSERT(hold->locks != NULL);
    list_locks(holds, hold);
}

/* Counts the hold's keys and locks. If `locks` isn't NULL, it also makes the locks there. */
static void list_locks(struct holds *holds, struct hold *hold)
{
    struct rec_prepared_key key;
    for (struct span keys = hold->prepare.keys; rec_next_prepared_key(&keys, &key) == ERR_OK;) {
        hold->key_count++;
        hold->has_parts |= key.count > 0;
        add_lock(holds, hold, &(struct claim){.kind = CLAIM_KEY, .id = key.partition_key},
                 key.count > 0);
        list_part(holds, hold, &key);
    }
    struct rec_group_acks acks;
    for (struct span list = hold->prepare.acks; rec_next_group_acks(&list, &acks) == ERR_OK;) {
        struct claim claim = {.kind = CLAIM_PLACE, .name = acks.key, .group = acks.group};
        while (place_next(&acks.places, &claim.place))
            add_lock(holds, hold, &claim, false);
    }
}

static void list_part(struct holds *holds, struct hold *hold, const struct rec_prepared_key *key)
{
    uint32_t partition = uuid_hash(&key->partition_key) % wal_settings(holds->wal)->partition_count;
    struct claim stream = {.kind = CLAIM_STREAM, .place.partition = partition};
    struct rec_new_event event;
    for (struct span events = key->events; rec_next_new_event(&events, &event) == ERR_OK;) {
        const bool is_new = stream.name.ptr == NULL || !span_equal(event.stream, stream.name);
        stream.name = event.stream;
        if (is_new)
            add_lock(holds, hold, &stream, true);
        if (key->flags & APPEND_GIVEN_ID)
            add_lock(holds, hold, &(struct claim){.kind = CLAIM_EVENT, .id = event.event_id}, true);
    }
}

/* A repeated claim takes no second lock, which keeps the index's chains short. */
static void add_lock(struct holds *holds, struct hold *hold, const struct claim *claim,
                     bool is_of_part)
{
    if (hold->locks != NULL) {
        const uint64_t hash = claim_hash(holds->locks.seed, claim);
        for (struct hash_entry *entry = hash_index_first(&holds->locks, hash); entry != NULL;
             entry = hash_index_next(entry)) {
            struct lock *lock = (struct lock *)entry;
            if (lock->hold == hold && claim_compare(&lock->claim, claim) == 0) {
                lock->is_of_part |= is_of_part;
                return;
            }
        }
        struct lock *lock = &hold->locks[hold->lock_count];
        *lock = (struct lock){.hold = hold, .claim = *claim, .is_of_part = is_of_part};
        hash_index_add(&holds->locks, &lock->entry, hash);
    }
    hold->lock_count++;
}

/* Marks the hold as settled by this entry. An idx of 0 undoes that. */
static void set_settled(struct holds *holds, struct hold *hold, uint64_t idx)
{
    hold->settled_idx = idx;
    if (idx != 0) {
        TAILQ_INSERT_TAIL(&holds->settled, hold, by_end);
        holds->count--;
        holds->bytes -= bytes_of(hold);
        holds->room -= prepare_settle_bound(&hold->prepare);
    } else {
        TAILQ_REMOVE(&holds->settled, hold, by_end);
        holds->count++;
        holds->bytes += bytes_of(hold);
        holds->room += prepare_settle_bound(&hold->prepare);
    }
}

static void drop(struct holds *holds, struct hold *hold)
{
    unlink_hold(holds, hold);
    free(hold);
}

static void unlink_hold(struct holds *holds, struct hold *hold)
{
    if (hold->settled_idx != 0)
        set_settled(holds, hold, 0);
    holds->count--;
    holds->bytes -= bytes_of(hold);
    holds->room -= prepare_settle_bound(&hold->prepare);
    if (holds->uncommitted == hold)
        holds->uncommitted = TAILQ_NEXT(hold, by_age);
    for (uint32_t i = 0; i < hold->lock_count; i++)
        hash_index_remove(&holds->locks, &hold->locks[i].entry);
    free(hold->locks);
    holds->unreadable -= hold->unreadable;
    holds->lost = holds->incomplete || holds->unreadable > 0;
    hash_index_remove(&holds->by_id, &hold->by_id);
    TAILQ_REMOVE(&holds->all, hold, by_age);
}

/* --- lookups --- */

uint64_t holds_count_either(const struct holds *holds)
{
    uint64_t count = holds->count;
    for (const struct hold *hold = TAILQ_FIRST(&holds->settled); hold != NULL;
         hold = TAILQ_NEXT(hold, by_end))
        count++;
    return count;
}

struct hold *holds_find(const struct holds *holds, enum holds_view view,
                        const struct uuid *transaction_id)
{
    uint64_t hash = hash_of_id(holds, transaction_id);
    for (struct hash_entry *entry = hash_index_first(&holds->by_id, hash); entry != NULL;
         entry = hash_index_next(entry)) {
        struct hold *hold = (struct hold *)((char *)entry - offsetof(struct hold, by_id));
        if (is_in(holds, view, hold) && uuid_equal(&hold->prepare.transaction_id, transaction_id))
            return hold;
    }
    return NULL;
}

struct hold *holds_next(const struct holds *holds, enum holds_view view, const struct hold *after)
{
    struct hold *hold = after != NULL ? TAILQ_NEXT(after, by_age) : TAILQ_FIRST(&holds->all);
    while (hold != NULL && !is_in(holds, view, hold))
        hold = view == HOLDS_NEWEST ? TAILQ_NEXT(hold, by_age) : NULL;
    return hold;
}

struct hold *holds_of_claim(const struct holds *holds, const struct claim *claim)
{
    for (const struct lock *lock = NULL; (lock = find_lock(holds, claim, lock)) != NULL;) {
        if (is_in(holds, HOLDS_NEWEST, lock->hold))
            return lock->hold;
    }
    return NULL;
}

uint64_t holds_part_of_key(const struct holds *holds, const struct uuid *partition_key)
{
    return part_of(holds, &(struct claim){.kind = CLAIM_KEY, .id = *partition_key});
}

uint64_t holds_part_of_stream(const struct holds *holds, uint32_t partition, struct span name)
{
    const struct claim claim = {.kind = CLAIM_STREAM, .name = name, .place.partition = partition};
    return part_of(holds, &claim);
}

uint64_t holds_part_of_event(const struct holds *holds, const struct uuid *event_id)
{
    return part_of(holds, &(struct claim){.kind = CLAIM_EVENT, .id = *event_id});
}

uint64_t holds_oldest_part(const struct holds *holds)
{
    const struct hold *hold = holds_next(holds, HOLDS_COMMITTED, NULL);
    while (hold != NULL && !hold->has_parts)
        hold = holds_next(holds, HOLDS_COMMITTED, hold);
    return hold != NULL ? hold->idx : 0;
}

static uint64_t part_of(const struct holds *holds, const struct claim *claim)
{
    for (const struct lock *lock = NULL; (lock = find_lock(holds, claim, lock)) != NULL;) {
        if (lock->is_of_part && is_in(holds, HOLDS_COMMITTED, lock->hold))
            return lock->hold->idx;
    }
    return 0;
}

/* Goes through the locks of a claim, in either view; `after` begins as NULL. */
static const struct lock *find_lock(const struct holds *holds, const struct claim *claim,
                                    const struct lock *after)
{
    const struct hash_entry *entry =
        after != NULL ? hash_index_next(&after->entry)
                      : hash_index_first(&holds->locks, claim_hash(holds->locks.seed, claim));
    while (entry != NULL && claim_compare(&((const struct lock *)entry)->claim, claim) != 0)
        entry = hash_index_next(entry);
    return (const struct lock *)entry;
}
