/* A connection's watched streams lie in a hash table, and in a list in the order of their first
 * WATCH.
 *
 * The streams of a failed WATCH are noted as "missed". Such a WATCH may have named any number of
 * streams, and may have failed for lack of memory. Only a Bloom filter of bounded size therefore
 * remembers its names. */
#include "netd/clients/watches.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/name_hash.h"

/* An entry's further cost: its pointers in the list and the index, which both grow by doubling, and
 * malloc's header. */
#define ENTRY_OVERHEAD_BYTES 48U
/* The Bloom filter mistakes one name in 2,000 for a missed one. With WATCHED_MAX names, where its
 * size is capped, that is one in 400. */
#define MISSED_BYTES_PER_NAME 2U
#define MISSED_BYTES_MIN      256U
#define MISSED_BYTES_MAX      ARRIVAL_SMALL_BYTES
#define MISSED_PROBES         8U

struct entry {
    struct hash_entry in_index; /* must be the first member */
    struct watched stream;
    uint8_t name[];
};

static struct entry *find(const struct watches *watches, const struct uuid *key, struct span name);
static uint64_t hash_of(const struct watches *watches, const struct uuid *key, struct span name);
static size_t missed_bit(const struct watches *watches, uint64_t hash, uint32_t probe);
static void take(struct watches *watches, struct arrivals *arrivals, uint64_t bytes);

static struct entry *entry_at(const struct watches *watches, uint32_t index)
{
    return BUF_ITEMS(struct entry *, &watches->list)[index];
}

const struct watched *watches_at(const struct watches *watches, uint32_t index)
{
    return &entry_at(watches, index)->stream;
}

bool watches_have(const struct watches *watches, const struct uuid *key, struct span name)
{
    return find(watches, key, name) != NULL;
}

uint64_t watches_cost(struct span name)
{
    return sizeof(struct entry) + name.len + ENTRY_OVERHEAD_BYTES;
}

void watches_add(struct watches *watches, struct arrivals *arrivals, const struct watched *stream,
                 uint64_t seed)
{
    struct entry *entry = find(watches, &stream->key, stream->name);
    if (entry != NULL) {
        /* Pipelined WATCH commands may end in any order. The older state counts. */
        struct watched *known = &entry->stream;
        if (stream->length < known->length || (stream->length == known->length && !stream->gone)) {
            known->length = stream->length;
            known->gone = stream->gone;
        }
        return;
    }
    entry = malloc(sizeof *entry + stream->name.len);
    ASSERT(entry != NULL);
    memcpy(entry->name, stream->name.ptr, stream->name.len);
    entry->stream = *stream;
    entry->stream.name.ptr = entry->name;
    if (watches_count(watches) == 0)
        watches->index.seed = seed;
    hash_index_add(&watches->index, &entry->in_index, hash_of(watches, &stream->key, stream->name));
    BUF_PUSH(struct entry *, &watches->list, entry);
    take(watches, arrivals, watches_cost(stream->name));
}

void watches_miss(struct watches *watches, struct arrivals *arrivals, struct span name,
                  uint32_t count)
{
    struct buf *missed = &watches->missed;
    if (missed->len == 0) {
        const uint64_t wanted = (uint64_t)count * MISSED_BYTES_PER_NAME;
        const size_t bytes = min_u64(max_u64(wanted, MISSED_BYTES_MIN), MISSED_BYTES_MAX);
        buf_reserve(missed, bytes);
        memset(missed->ptr, 0, bytes);
        missed->len = bytes;
        take(watches, arrivals, missed->cap);
    }
    const uint64_t hash = name_hash(0, name);
    for (uint32_t probe = 0; probe < MISSED_PROBES; probe++) {
        const size_t bit = missed_bit(watches, hash, probe);
        missed->ptr[bit / 8] |= (uint8_t)(1U << bit % 8);
    }
}

bool watches_lack(const struct watches *watches, const struct uuid *key, struct span name)
{
    if (watches->missed.len == 0)
        return false;
    const uint64_t hash = name_hash(0, name);
    for (uint32_t probe = 0; probe < MISSED_PROBES; probe++) {
        const size_t bit = missed_bit(watches, hash, probe);
        if ((watches->missed.ptr[bit / 8] & 1U << bit % 8) == 0)
            return false;
    }
    return !watches_have(watches, key, name);
}

void watches_release(struct watches *watches)
{
    if (watches_are_empty(watches))
        return;
    for (uint32_t i = watches_count(watches); i-- > 0;) {
        hash_index_remove(&watches->index, &entry_at(watches, i)->in_index);
        free(entry_at(watches, i));
    }
    buf_release(&watches->list);
    buf_release(&watches->missed);
    arrivals_unwatch(watches->arrivals, watches->bytes);
    *watches = (struct watches){0};
}

static struct entry *find(const struct watches *watches, const struct uuid *key, struct span name)
{
    if (watches_count(watches) == 0)
        return NULL;
    for (struct hash_entry *at = hash_index_first(&watches->index, hash_of(watches, key, name));
         at != NULL; at = hash_index_next(at)) {
        struct entry *entry = (struct entry *)at;
        if (uuid_equal(&entry->stream.key, key) && span_equal(entry->stream.name, name))
            return entry;
    }
    return NULL;
}

static uint64_t hash_of(const struct watches *watches, const struct uuid *key, struct span name)
{
    const uint64_t of_key = name_hash_id(watches->index.seed, key);
    return name_hash(of_key, name);
}

/* Double hashing: the two halves of one hash give all probes. */
static size_t missed_bit(const struct watches *watches, uint64_t hash, uint32_t probe)
{
    return ((hash & UINT32_MAX) + probe * (hash >> 32 | 1)) % (watches->missed.len * 8);
}

static void take(struct watches *watches, struct arrivals *arrivals, uint64_t bytes)
{
    watches->arrivals = arrivals;
    watches->bytes += bytes;
    arrivals_watch(arrivals, bytes);
}
