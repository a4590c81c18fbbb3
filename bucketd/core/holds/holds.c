/* The lock table of a bucket, which every replica derives from its log. A *hold* is one open
 * prepare of a two-phase commit. Its *claims* are the hashes of what it locks: partition keys,
 * streams' names, event ids that a client has chosen, and the consumer groups' pending events that
 * it acknowledges (*acks*). A collision of hashes only locks too much. A hold follows its entries:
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
 * needs) sum the holds without a settled_idx. A *part* is a key's events in a hold. */
#include "bucketd/core/holds/holds.h"

#include <stdlib.h>
#include <xxhash.h>

#include "common/assert.h"
#include "common/partition_map.h"
#include "proto/messages.h"

/* One thing that is held. Its hash is the entry's key. */
struct claim {
    struct hash_entry entry;
    struct hold *hold;
};

/* A key is claimed as CLAIM_PART if it has events, otherwise as CLAIM_KEY. */
enum claim_kind { CLAIM_PART, CLAIM_KEY, CLAIM_STREAM, CLAIM_EVENT, CLAIM_ACK };

static void make_claims(struct holds *holds, struct hold *hold);
static void list_claims(struct holds *holds, struct hold *hold, struct claim *room);
static void list_part(struct holds *holds, struct hold *hold, struct claim *room,
                      const struct rec_prepared_key *key);
static void claim(struct holds *holds, struct hold *hold, struct claim *room, uint64_t hash);
static void set_settled(struct holds *holds, struct hold *hold, uint64_t idx);
static void drop(struct holds *holds, struct hold *hold);
static void unlink_hold(struct holds *holds, struct hold *hold);
static struct hold *claimant(const struct holds *holds, enum holds_view view, uint64_t hash);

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

static uint64_t hash_of(const struct holds *holds, enum claim_kind kind, uint32_t partition,
                        struct span bytes)
{
    return XXH3_64bits_withSeed(bytes.ptr, bytes.len,
                                holds->claims.seed + ((uint64_t)kind << 32 | partition));
}

static uint64_t hash_of_id(const struct holds *holds, enum claim_kind kind, const struct uuid *id)
{
    return hash_of(holds, kind, 0, span_of(id, sizeof *id));
}

static uint64_t hash_of_place(const struct holds *holds, struct span key, struct span group,
                              struct group_place place)
{
    uint64_t hash = hash_of(holds, CLAIM_ACK, place.partition, key);
    hash = XXH3_64bits_withSeed(group.ptr, group.len, hash);
    return XXH3_64bits_withSeed(&place.number, sizeof place.number, hash);
}

static struct span copy_to(uint8_t *to, struct span bytes)
{
    if (bytes.len > 0)
        memcpy(to, bytes.ptr, bytes.len);
    return span_of(to, bytes.len);
}

static uint64_t idx_of(const struct hold *hold)
{
    return hold != NULL ? hold->idx : 0;
}

void holds_init(struct holds *holds, struct env *env, const struct wal *wal, uint64_t hash_seed)
{
    *holds =
        (struct holds){.env = env, .wal = wal, .by_id.seed = hash_seed, .claims.seed = hash_seed};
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

/* Ends recovery. The table is `lost` if a prepare is unreadable, or corruption may hide one
 * (`incomplete`). Any key may then be locked, so the replica takes no appends. */
void holds_open(struct holds *holds)
{
    holds->is_open = true;
    holds->lost = holds->incomplete || holds->unreadable > 0;
    for (struct hold *hold = TAILQ_FIRST(&holds->all); hold != NULL;
         hold = TAILQ_NEXT(hold, by_age))
        make_claims(holds, hold);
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
    hash_index_add(&holds->by_id, &hold->by_id,
                   hash_of_id(holds, CLAIM_KEY, &prepare->transaction_id));
    TAILQ_INSERT_TAIL(&holds->all, hold, by_age);
    if (holds->uncommitted == NULL)
        holds->uncommitted = hold;
    holds->count++;
    holds->bytes += bytes_of(hold);
    holds->room += prepare_settle_bound(&hold->prepare);
    holds->unreadable += unreadable;
    if (holds->is_open)
        make_claims(holds, hold);
}

/* Claims aren't made during recovery, which meets mostly prepares that are settled a moment
 * later. */
static void make_claims(struct holds *holds, struct hold *hold)
{
    struct hold counted = {.prepare = hold->prepare};
    hold->known_ns = holds->env->ops->now_ns(holds->env);
    list_claims(holds, &counted, NULL);
    if (counted.claim_count == 0)
        return;
    hold->claims = malloc(counted.claim_count * sizeof *hold->claims);
    ASSERT(hold->claims != NULL);
    list_claims(holds, hold, hold->claims);
}

/* Counts the hold's keys and claims. If `room` isn't NULL, it also makes the claims there. */
static void list_claims(struct holds *holds, struct hold *hold, struct claim *room)
{
    struct rec_prepared_key key;
    for (struct span keys = hold->prepare.keys; rec_next_prepared_key(&keys, &key) == ERR_OK;) {
        hold->key_count++;
        hold->has_parts |= key.count > 0;
        claim(holds, hold, room,
              hash_of_id(holds, key.count > 0 ? CLAIM_PART : CLAIM_KEY, &key.partition_key));
        list_part(holds, hold, room, &key);
    }
    struct rec_group_acks acks;
    struct group_place place;
    for (struct span list = hold->prepare.acks; rec_next_group_acks(&list, &acks) == ERR_OK;) {
        while (place_next(&acks.places, &place))
            claim(holds, hold, room, hash_of_place(holds, acks.key, acks.group, place));
    }
}

static void list_part(struct holds *holds, struct hold *hold, struct claim *room,
                      const struct rec_prepared_key *key)
{
    uint32_t partition = uuid_hash(&key->partition_key) % wal_settings(holds->wal)->partition_count;
    struct rec_new_event event;
    struct span before = {0};
    for (struct span events = key->events; rec_next_new_event(&events, &event) == ERR_OK;) {
        if (before.ptr == NULL || !span_equal(event.stream, before))
            claim(holds, hold, room, hash_of(holds, CLAIM_STREAM, partition, event.stream));
        if (key->flags & APPEND_GIVEN_ID)
            claim(holds, hold, room, hash_of_id(holds, CLAIM_EVENT, &event.event_id));
        before = event.stream;
    }
}

/* A repeated claim takes no second entry, which keeps the index's chains short. */
static void claim(struct holds *holds, struct hold *hold, struct claim *room, uint64_t hash)
{
    if (room != NULL) {
        for (struct hash_entry *entry = hash_index_first(&holds->claims, hash); entry != NULL;
             entry = hash_index_next(entry)) {
            if (((struct claim *)entry)->hold == hold)
                return;
        }
        room[hold->claim_count].hold = hold;
        hash_index_add(&holds->claims, &room[hold->claim_count].entry, hash);
    }
    hold->claim_count++;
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
    for (uint32_t i = 0; i < hold->claim_count; i++)
        hash_index_remove(&holds->claims, &hold->claims[i].entry);
    free(hold->claims);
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
    uint64_t hash = hash_of_id(holds, CLAIM_KEY, transaction_id);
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

struct hold *holds_of_key(const struct holds *holds, const struct uuid *partition_key)
{
    struct hold *hold = claimant(holds, HOLDS_NEWEST, hash_of_id(holds, CLAIM_PART, partition_key));
    if (hold != NULL)
        return hold;
    return claimant(holds, HOLDS_NEWEST, hash_of_id(holds, CLAIM_KEY, partition_key));
}

struct hold *holds_of_stream(const struct holds *holds, uint32_t partition, struct span name)
{
    return claimant(holds, HOLDS_NEWEST, hash_of(holds, CLAIM_STREAM, partition, name));
}

struct hold *holds_of_event(const struct holds *holds, const struct uuid *event_id)
{
    return claimant(holds, HOLDS_NEWEST, hash_of_id(holds, CLAIM_EVENT, event_id));
}

struct hold *holds_of_place(const struct holds *holds, struct span key, struct span group,
                            struct group_place place)
{
    return claimant(holds, HOLDS_NEWEST, hash_of_place(holds, key, group, place));
}

/* The next four functions serve reads, which wait for a hold whose events they might miss. They
 * return its prepare's index, or 0. */
uint64_t holds_part_of_key(const struct holds *holds, const struct uuid *partition_key)
{
    return idx_of(claimant(holds, HOLDS_COMMITTED, hash_of_id(holds, CLAIM_PART, partition_key)));
}

uint64_t holds_part_of_stream(const struct holds *holds, uint32_t partition, struct span name)
{
    return idx_of(claimant(holds, HOLDS_COMMITTED, hash_of(holds, CLAIM_STREAM, partition, name)));
}

uint64_t holds_part_of_event(const struct holds *holds, const struct uuid *event_id)
{
    return idx_of(claimant(holds, HOLDS_COMMITTED, hash_of_id(holds, CLAIM_EVENT, event_id)));
}

uint64_t holds_oldest_part(const struct holds *holds)
{
    const struct hold *hold = holds_next(holds, HOLDS_COMMITTED, NULL);
    while (hold != NULL && !hold->has_parts)
        hold = holds_next(holds, HOLDS_COMMITTED, hold);
    return idx_of(hold);
}

static struct hold *claimant(const struct holds *holds, enum holds_view view, uint64_t hash)
{
    for (struct hash_entry *entry = hash_index_first(&holds->claims, hash); entry != NULL;
         entry = hash_index_next(entry)) {
        struct hold *hold = ((struct claim *)entry)->hold;
        if (is_in(holds, view, hold))
            return hold;
    }
    return NULL;
}
