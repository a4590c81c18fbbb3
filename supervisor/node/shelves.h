/* The supervisor makes the shelves (proto/shelf.h), and passes them to its children: a bucket's
 * process can write to its own, and netd can only read. They outlive both. The supervisor also
 * decides how much of them may be used. */
#pragma once

#include "common/buf.h"
#include "common/config.h"
#include "common/log.h"
#include "supervisor/node/allowance.h"

struct shelves {
    unsigned count;           /* 0: there is no read cache, and netd asks the buckets */
    int *writable, *readable; /* descriptors, in the order of bucket.ids, or by bucket */
    size_t len, head_len;     /* the length of one shelf, and of its header */
    struct cache_range range; /* the bounds of allowed_bytes */
    uint64_t allowed_bytes;   /* the present limit for all shelves together */
    uint64_t used_bytes;      /* memory in use at the last shelves_fit; 0 if the limit is fixed */
    uint64_t limit_bytes;     /* one shelf's share of the limit, which its process is told */
    bool told_of_shortage;    /* the present shortage of memory has been logged */
};

/* Makes the shelves. Together they may always use shelf_budget(assured_bytes), and up to
 * shelf_budget(cache.capacity_bytes) while the machine can spare it. If the system refuses them,
 * there are none, and the log says so. Each bucket that may come to this node gets one, which takes
 * no memory until it is used. `sharers` is how many buckets are expected to run. */
void shelves_make(struct shelves *shelves, const struct config *config, uint64_t assured_bytes,
                  unsigned sharers, const struct log *log);
/* Fits the limit to the available memory, and divides it among `sharers` buckets. Call it each
 * second. Returns true if limit_bytes has changed. */
bool shelves_fit(struct shelves *shelves, unsigned sharers, const struct log *log);
/* Returns the memory that the i-th shelf takes, whichever process has filled it. */
uint64_t shelves_bytes(const struct shelves *shelves, unsigned i);
/* Frees the i-th shelf's memory. No process of its bucket may be running, or be about to. */
void shelves_empty(const struct shelves *shelves, unsigned i);
