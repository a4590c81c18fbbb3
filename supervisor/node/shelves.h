/* The memory in which each bucket's process shows netd its read cache (proto/shelf.h). The
 * supervisor makes it, and hands it down: a bucket's process can write to its own, netd can only
 * read. It outlives both. The supervisor also decides how much of it may be used. */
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

/* They get shelf_budget of the capacity; what exceeds that of assured_bytes only while the machine
 * can spare it. Where the system refuses them, there are none, and the log says so. Each bucket
 * that may come to this node gets one, which takes no memory until it is used. sharers: so many are
 * expected to run. */
void shelves_make(struct shelves *shelves, const struct config *config, uint64_t assured_bytes,
                  unsigned sharers, const struct log *log);
/* Each second. True: limit_bytes has changed. */
bool shelves_fit(struct shelves *shelves, unsigned sharers, const struct log *log);
/* The memory that the i-th one takes, whichever process has filled it. */
uint64_t shelves_bytes(const struct shelves *shelves, unsigned i);
/* Frees it. No process of its bucket runs, and none will soon. */
void shelves_empty(const struct shelves *shelves, unsigned i);
