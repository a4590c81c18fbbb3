/* A set of events, by stream and version: single ones, and one range of each stream. */
#pragma once

#include "bucketd/core/index/table.h"
#include "bucketd/core/log/log.h"

struct erasure_range {
    uint64_t from, below; /* versions */
};

/* What a set has of one stream: its range, or a single version. */
struct erasure {
    uint32_t partition;
    struct span stream; /* a view into the set */
    struct erasure_range range;
};

/* Zeroed is empty. */
struct erasures {
    uint64_t seed;  /* random: clients choose the names */
    uint32_t round; /* what is added now is of this round */
    struct table table;
    struct buf records;
};

/* Leaves it empty, with its seed. */
void erasures_clear(struct erasures *erasures);
void erasures_add(struct erasures *erasures, uint32_t partition, struct span stream,
                  uint64_t version);
void erasures_add_below(struct erasures *erasures, uint32_t partition, struct span stream,
                        uint64_t below);
/* The stream's range grows until it covers this one, and whatever lies between the two. */
void erasures_add_range(struct erasures *erasures, uint32_t partition, struct span stream,
                        struct erasure_range range);
/* The stream's range, if it has one, loses the versions below this one. */
void erasures_drop_below(struct erasures *erasures, uint32_t partition, struct span stream,
                         uint64_t below);
/* Adds all of another set. */
void erasures_add_all(struct erasures *erasures, const struct erasures *other);
/* Adds the one of another set that stands at *at, from 0 on, and moves on to the next. False: there
 * is none. The stream's name is a view into `other`. */
bool erasures_copy_next(struct erasures *erasures, const struct erasures *other, size_t *at,
                        uint32_t *ret_partition, struct span *ret_stream);
/* Goes through the set, with *at as above. */
bool erasures_next(const struct erasures *erasures, size_t *at, struct erasure *ret_erasure);
/* Forgets what was added before the present round. */
void erasures_drop_older(struct erasures *erasures);

/* Each call of erasures_add takes a place, and so does each range. */
static inline uint32_t erasures_count(const struct erasures *erasures)
{
    return erasures->table.used;
}

/* Zeroed, if the stream has none. */
struct erasure_range erasures_range(const struct erasures *erasures, uint32_t partition,
                                    struct span stream);
/* Where that ends. */
uint64_t erasures_below(const struct erasures *erasures, uint32_t partition, struct span stream);
/* erasures_add was told this. */
bool erasures_have_single(const struct erasures *erasures, uint32_t partition, struct span stream,
                          uint64_t version);
/* In either way. */
bool erasures_have(const struct erasures *erasures, uint32_t partition, struct span stream,
                   uint64_t version);
