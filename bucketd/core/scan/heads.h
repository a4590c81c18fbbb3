/* A k-way merge of a bucket's partitions: a heap of the key that each one has next. */
#pragma once

#include "common/buf.h"

struct head {
    uint64_t key;
    uint32_t slot; /* of the partition */
};

struct heads {
    struct head *list; /* the first one comes next */
    uint32_t count;
    bool reverse; /* the highest key comes first */
};

static inline void heads_sift(struct heads *heads, uint32_t i)
{
    const uint64_t flip = heads->reverse ? UINT64_MAX : 0;
    struct head *list = heads->list;
    const struct head moved = list[i];
    for (uint32_t child = 2 * i + 1; child < heads->count; i = child, child = 2 * i + 1) {
        child +=
            child + 1 < heads->count && (list[child + 1].key ^ flip) < (list[child].key ^ flip);
        if ((moved.key ^ flip) < (list[child].key ^ flip))
            break;
        list[i] = list[child];
    }
    list[i] = moved;
}

/* After the list was filled in any order. */
static inline void heads_build(struct heads *heads)
{
    for (uint32_t i = heads->count / 2; i-- > 0;)
        heads_sift(heads, i);
}

/* The first one's partition goes on with this key. */
static inline void heads_advance(struct heads *heads, uint64_t key)
{
    heads->list[0].key = key;
    heads_sift(heads, 0);
}

/* The first one's partition has nothing more. */
static inline void heads_drop(struct heads *heads)
{
    heads->list[0] = heads->list[--heads->count];
    heads_sift(heads, 0);
}
