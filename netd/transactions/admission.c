/* Admission is a counting semaphore for each partition key, with a FIFO queue. A transaction's
 * *pass* takes a slot at each of its keys in turn, and is admitted when it has all. All passes take
 * their keys in one order, so they can't deadlock.
 *
 * A key's limit starts at LIMIT_FIRST. It grows by one when an admitted pass ends quickly while
 * others wait, and shrinks by one when a pass ends slowly, down to LIMIT_MIN. A key is in the index
 * only while a pass has a slot at it, so memory is bounded by the transactions under way.
 *
 * Admission only saves work. The leaders' locks alone make transactions correct. */
#include "netd/transactions/admission.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/name_hash.h"

/* The lowest limit allows one transaction that holds the key, and one that waits at its leader. */
#define LIMIT_MIN   2U
#define LIMIT_FIRST 4U

struct contested {
    struct hash_entry entry; /* The index returns this first member for the struct. */
    struct uuid key;
    uint32_t taken, limit;
    TAILQ_HEAD(, pass) queue;
};

static bool advance(struct admission *admission, struct pass *pass, uint64_t now_ms);
static void let_in(struct admission *admission, struct contested *contested, uint64_t now_ms);
static struct contested *find(struct admission *admission, const struct pass *pass, uint32_t at);

bool admission_enter(struct admission *admission, struct pass *pass, uint64_t now_ms)
{
    ASSERT(pass->state == PASS_OUTSIDE);
    pass->state = PASS_WAITS;
    pass->since_ms = now_ms;
    admission->waiting++;
    return advance(admission, pass, now_ms);
}

void admission_leave(struct admission *admission, struct pass *pass, uint64_t now_ms)
{
    const bool was_admitted = pass->state == PASS_ADMITTED;
    const bool was_quick = now_ms < pass->since_ms + pass->quick_ms;
    if (pass->state == PASS_WAITS) {
        struct contested *awaited = find(admission, pass, pass->taken);
        TAILQ_REMOVE(&awaited->queue, pass, in_queue);
        admission->waiting--;
    }
    pass->state = PASS_OUTSIDE;
    while (pass->taken > 0) {
        struct contested *contested = find(admission, pass, --pass->taken);
        contested->taken--;
        if (was_admitted && was_quick && !TAILQ_EMPTY(&contested->queue))
            contested->limit++;
        else if (was_admitted && !was_quick && contested->limit > LIMIT_MIN)
            contested->limit--;
        let_in(admission, contested, now_ms);
    }
}

static bool advance(struct admission *admission, struct pass *pass, uint64_t now_ms)
{
    for (; pass->taken < pass->key_count; pass->taken++) {
        struct contested *contested = find(admission, pass, pass->taken);
        if (contested->taken >= contested->limit) {
            TAILQ_INSERT_TAIL(&contested->queue, pass, in_queue);
            return false;
        }
        contested->taken++;
    }
    admission->waiting--;
    pass->state = PASS_ADMITTED;
    pass->since_ms = now_ms;
    return true;
}

/* Gives the key's free slots to the passes that wait. Frees the key if none is taken. */
static void let_in(struct admission *admission, struct contested *contested, uint64_t now_ms)
{
    while (contested->taken < contested->limit && !TAILQ_EMPTY(&contested->queue)) {
        struct pass *pass = TAILQ_FIRST(&contested->queue);
        TAILQ_REMOVE(&contested->queue, pass, in_queue);
        if (advance(admission, pass, now_ms))
            pass->on_admitted(pass);
    }
    if (contested->taken > 0)
        return;
    hash_index_remove(&admission->keys, &contested->entry);
    free(contested);
}

/* Returns the state of the pass's key with this index, and adds it if it isn't there. */
static struct contested *find(struct admission *admission, const struct pass *pass, uint32_t at)
{
    const struct uuid *key = &pass->keys[at].record.partition_key;
    const uint64_t hash = name_hash_id(admission->keys.seed, key);
    struct hash_entry *entry = hash_index_first(&admission->keys, hash);
    while (entry != NULL && !uuid_equal(&((struct contested *)entry)->key, key))
        entry = hash_index_next(entry);
    if (entry != NULL)
        return (struct contested *)entry;
    struct contested *contested = malloc(sizeof *contested);
    ASSERT(contested != NULL);
    *contested = (struct contested){.key = *key, .limit = LIMIT_FIRST};
    TAILQ_INIT(&contested->queue);
    hash_index_add(&admission->keys, &contested->entry, hash);
    return contested;
}
