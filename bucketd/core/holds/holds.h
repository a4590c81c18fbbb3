/* The open prepares of a bucket's log (log/prepare.h), and what each of them holds.
 *
 * Every replica has one set of holds. A hold knows the idx of its ENTRY_PREPARE and of its
 * ENTRY_SETTLED, so both views are filters on that set, and a cut only undoes those two.
 *
 * What is held is found by a 64-bit hash with a random seed. A collision makes a request wait for
 * a hold that it doesn't need, and nothing worse. Pure. */
#pragma once

#include <sys/queue.h>

#include "bucketd/core/log/prepare.h"
#include "common/hash_index.h"
#include "proto/groups.h"

enum holds_view {
    HOLDS_COMMITTED, /* of the committed entries: what reads go by, on every replica */
    HOLDS_NEWEST,    /* of all entries: what the leader decides by */
};

struct claim;

/* Valid until the next commit or cut. Only `told_ns` may be written from outside. */
struct hold {
    /* Views into the hold. An emptied prepare holds nothing: only a replica that lags behind its
     * ENTRY_SETTLED has such a hold. */
    struct prepare prepare;
    uint64_t idx, settled_idx; /* of its entries; 0: it has no ENTRY_SETTLED */
    struct lsn at;             /* where the prepare stood when it was met */
    uint64_t known_ns;         /* when that was */
    uint64_t told_ns;          /* the leader's: when it last reported the hold as overdue */
    uint32_t key_count, claim_count;
    bool has_parts;  /* some key has events */
    bool unreadable; /* its entry is damaged: it looks emptied, and may hold any key */
    struct claim *claims;
    struct hash_entry by_id;
    TAILQ_ENTRY(hold) by_age;
    TAILQ_ENTRY(hold) by_end; /* while it has a settled_idx */
};

/* A hold enters or leaves HOLDS_COMMITTED, in the order of the log; not during recovery. They may
 * look at the holds, but add no entry. Each may be NULL. */
struct holds_callbacks {
    void *ctx;
    void (*on_begin)(void *ctx, const struct hold *hold);
    void (*on_end)(void *ctx, const struct hold *hold);
};

struct holds {
    struct env *env;
    const struct wal *wal;
    struct holds_callbacks callbacks; /* set by whoever wants them */
    TAILQ_HEAD(hold_list, hold) all;  /* by idx */
    struct hold_list settled;         /* by settled_idx */
    struct hold *uncommitted;         /* the first of `all` that is */
    struct hash_index by_id, claims;
    uint64_t commit_idx;
    uint64_t count, bytes; /* HOLDS_NEWEST: how many there are, and their keys and acks */
    uint64_t room;         /* that their settlements need in the log at most */
    bool is_open;          /* recovery has ended */
    /* Any key may be held, so this replica takes no appends. That is so while a hold
     * is unreadable, or if damage may hide whole holds. */
    bool lost, incomplete;
    uint64_t unreadable, damaged_segment;
};

/* Before wal_open. */
void holds_init(struct holds *holds, struct env *env, const struct wal *wal, uint64_t hash_seed);
/* Leaves it without holds. */
void holds_release(struct holds *holds);
/* Recovery has ended. Lookups by what is held work from now on. */
void holds_open(struct holds *holds);

/* The log has an entry more, of whatever kind. These are called by derived/derived.c. */
void holds_on_entry(struct holds *holds, const struct wal_entry *entry);
/* For snapshot.c: a prepare of an older segment, above all idx so far. */
void holds_add(struct holds *holds, uint64_t idx, struct lsn at, const struct prepare *prepare,
               bool unreadable);
void holds_on_cut(struct holds *holds, uint64_t from_idx);
void holds_on_commit(struct holds *holds, uint64_t idx);

/* Neither view has a hold: the test for hot paths. */
static inline bool holds_none(const struct holds *holds)
{
    return TAILQ_EMPTY(&holds->all);
}

/* All these return NULL where there is none. */
struct hold *holds_find(const struct holds *holds, enum holds_view view,
                        const struct uuid *transaction_id);
/* Goes through a view, the oldest hold first; `after` begins as NULL. */
struct hold *holds_next(const struct holds *holds, enum holds_view view, const struct hold *after);

/* HOLDS_NEWEST: who holds this key, written or not? */
struct hold *holds_of_key(const struct holds *holds, const struct uuid *partition_key);
/* ... has an event for a stream of this name in this partition, under whatever key? */
struct hold *holds_of_stream(const struct holds *holds, uint32_t partition, struct span name);
/* ... has an event with this id, in a key with APPEND_GIVEN_ID? */
struct hold *holds_of_event(const struct holds *holds, const struct uuid *event_id);
/* ... acknowledges this place? key and group: as in group_acks. */
struct hold *holds_of_place(const struct holds *holds, struct span key, struct span group,
                            struct group_place place);

/* HOLDS_COMMITTED: the idx of the prepare that has a part for this key; 0: none has. A read waits
 * until this returns something else. */
uint64_t holds_part_of_key(const struct holds *holds, const struct uuid *partition_key);
/* The same for a stream's name in a partition. */
uint64_t holds_part_of_stream(const struct holds *holds, uint32_t partition, struct span name);
/* The same for an event's id. Nobody can know an id that wasn't given before its event is stored.
 */
uint64_t holds_part_of_event(const struct holds *holds, const struct uuid *event_id);
/* HOLDS_COMMITTED: the idx of the oldest prepare with parts; 0: there is none. */
uint64_t holds_oldest_part(const struct holds *holds);
