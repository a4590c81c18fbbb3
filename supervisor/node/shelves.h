/* The "shelves" are the shared memory in which each bucket's process keeps its read cache for netd
 * (proto/shelf.h). The supervisor makes them, and passes them to its children: a bucket's process
 * can write to its own, and netd can only read. They outlive both. The supervisor also decides how
 * much of them may be used. */
#pragma once

#include "common/buf.h"
#include "common/config.h"
#include "common/log.h"
#include "supervisor/node/allowance.h"

struct shelves {
    unsigned count;           /* 0: reads are asked of the buckets */
    int *writable, *readable; /* descriptors, in the order of bucket.ids, or by bucket */
    size_t len, head_len;     /* of each */
    struct cache_range range; /* for all together */
    uint64_t allowed_bytes;   /* of that range, now */
    uint64_t used_bytes;      /* when that was decided */
    uint64_t limit_bytes;     /* of each: what their processes are told */
    bool told_of_shortage;
};

/* Makes the shelves. They get shelf_budget of the capacity, but more than that of assured_bytes
 * only while the machine can spare it. If the system refuses them, there are none, and the log says
 * so. Each bucket that may come to this node gets one, which takes no memory until it is used.
 * `sharers` is how many buckets are expected to run. */
void shelves_make(struct shelves *shelves, const struct config *config, uint64_t assured_bytes,
                  unsigned sharers, const struct log *log);
/* Call it each second. Returns true if limit_bytes has changed. */
bool shelves_fit(struct shelves *shelves, unsigned sharers, const struct log *log);
/* The memory that the i-th one takes, whichever process has filled it. */
uint64_t shelves_bytes(const struct shelves *shelves, unsigned i);
/* Frees the i-th shelf's memory. No process of its bucket may be running, or be about to. */
void shelves_empty(const struct shelves *shelves, unsigned i);
