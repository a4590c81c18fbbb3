/* The open prepares of a bucket's log (log/prepare.h). Each is a *hold*: it locks its keys until it
 * is settled. Each key's events in it form one part. The module is pure.
 *
 * Every replica has one set of holds, which two *views* filter: by the committed entries, or by
 * all. A hold knows the idx of its ENTRY_PREPARE and of its ENTRY_SETTLED, so a truncation only
 * undoes those two. */
#pragma once

#include <sys/queue.h>

#include "bucketd/core/holds/claim.h"
#include "bucketd/core/log/prepare.h"
#include "common/hash_index.h"

enum holds_view {
    HOLDS_COMMITTED, /* the committed entries: reads go by these, on every replica */
    HOLDS_NEWEST,    /* all entries: the leader decides by these */
    HOLDS_EITHER,    /* the holds of both, since a request may wait for each: operators see these */
};

struct lock;

/* A hold is valid until the next commit or truncation. Only `told_ns` may be written from
 * outside. */
struct hold {
    /* The prepare's views point into the hold. One that compaction has emptied locks nothing: only
     * a replica that lags behind its ENTRY_SETTLED has such a hold. */
    struct prepare prepare;
    uint64_t idx, settled_idx; /* the indexes of its entries; 0: it has no ENTRY_SETTLED */
    struct lsn at;             /* where the prepare stood when it was met */
    uint64_t known_ns;         /* when this replica met it */
    uint64_t told_ns;          /* when the leader last reported the hold as overdue */
    uint32_t key_count, lock_count;
    bool has_parts;  /* Some key has events. */
    bool unreadable; /* The entry is corrupt, so the hold looks emptied, and may lock any key. */
    struct lock *locks;
    struct hash_entry by_id;
    TAILQ_ENTRY(hold) by_age;
    TAILQ_ENTRY(hold) by_end; /* while it has a settled_idx */
};

/* A hold enters or leaves HOLDS_COMMITTED, in the order of the log, but not during recovery. The
 * callbacks may look at the holds, but must add no entry. Each may be NULL. */
struct holds_callbacks {
    void *ctx;
    void (*on_begin)(void *ctx, const struct hold *hold);
    void (*on_end)(void *ctx, const struct hold *hold);
};

struct holds {
    struct env *env;
    const struct wal *wal;
    struct holds_callbacks callbacks; /* set by whoever wants them */
    TAILQ_HEAD(hold_list, hold) all;  /* sorted by idx */
    struct hold_list settled;         /* sorted by settled_idx */
    struct hold *uncommitted;         /* the first hold in `all` that isn't committed */
    struct hash_index by_id, locks;
    uint64_t commit_idx;
    /* the number of holds in HOLDS_NEWEST, and the size of their keys and acks */
    uint64_t count, bytes;
    uint64_t room; /* the most that their settlements need in the log */
    bool is_open;  /* Recovery has ended. */
    /* `lost` says that any key may be held, so this replica takes no appends. That is so while a
     * hold is unreadable, or while `incomplete` says that corruption may hide whole holds. */
    bool lost, incomplete;
    uint64_t unreadable, damaged_segment;
};

/* Call it before wal_open. */
void holds_init(struct holds *holds, struct env *env, const struct wal *wal, uint64_t hash_seed);
/* Drops all holds. */
void holds_release(struct holds *holds);
/* Ends recovery. Lookups by key, stream, event and place work from now on. */
void holds_open(struct holds *holds);

/* derived/derived.c calls the holds_on_ functions, this one for each new entry of any kind. */
void holds_on_entry(struct holds *holds, const struct wal_entry *entry);
/* Adds a prepare of an older segment, for snapshot.c. Its idx must be above all so far. */
void holds_add(struct holds *holds, uint64_t idx, struct lsn at, const struct prepare *prepare,
               bool unreadable);
void holds_on_cut(struct holds *holds, uint64_t from_idx);
void holds_on_commit(struct holds *holds, uint64_t idx);

/* Returns true if neither view has a hold. Hot paths test this first. */
static inline bool holds_none(const struct holds *holds)
{
    return TAILQ_EMPTY(&holds->all);
}

/* Counts the holds of HOLDS_EITHER. */
uint64_t holds_count_either(const struct holds *holds);

/* The following functions return NULL if there is no such hold. */
struct hold *holds_find(const struct holds *holds, enum holds_view view,
                        const struct uuid *transaction_id);
/* Goes through a view, the oldest hold first; `after` begins as NULL. */
struct hold *holds_next(const struct holds *holds, enum holds_view view, const struct hold *after);

/* Finds the hold in HOLDS_NEWEST that has the claim. A hold has its keys, written or not, the
 * streams of its events, their ids if the key has APPEND_GIVEN_ID, and what it acknowledges. */
struct hold *holds_of_claim(const struct holds *holds, const struct claim *claim);

/* Returns the idx of the committed prepare that has a part for this key, or 0. A read waits until
 * the result changes. */
uint64_t holds_part_of_key(const struct holds *holds, const struct uuid *partition_key);
/* Does the same for a stream's name in a partition. */
uint64_t holds_part_of_stream(const struct holds *holds, uint32_t partition, struct span name);
/* Does the same for an event's id. Nobody can know an id that netd has drawn before its event is
 * stored. */
uint64_t holds_part_of_event(const struct holds *holds, const struct uuid *event_id);
/* Returns the idx of the oldest committed prepare with parts, or 0. */
uint64_t holds_oldest_part(const struct holds *holds);
