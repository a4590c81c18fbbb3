/* The memory in which each bucket's process shows netd what is read (proto/shelf.h). The supervisor
 * makes it, and hands it down: a bucket's process can write to its own, netd can only read. It
 * outlives both. */
#pragma once

#include "common/buf.h"
#include "common/config.h"
#include "common/log.h"

struct shelves {
    unsigned count;           /* 0: reads are asked of the buckets */
    int *writable, *readable; /* descriptors, in the order of bucket.ids, or by bucket */
};

/* Half of the blocks' cache goes to them: bucketd takes it off its own part. Where the system
 * refuses it, there are none, and the log says so. Each bucket that may come to this node gets one,
 * which takes no memory until it is used. sharers: so many are expected to run. */
void shelves_make(struct shelves *shelves, const struct config *config, unsigned sharers,
                  const struct log *log);
