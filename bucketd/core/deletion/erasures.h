/* A set of events, named by partition, stream and version, in which a bucket keeps what is deleted.
 * For each stream, the set has any number of single versions, and at most one range. Members are
 * labelled with a pass of compaction, so that those which it has carried out can be dropped
 * together. */
#pragma once

#include "bucketd/core/index/table.h"
#include "bucketd/core/log/log.h"

struct erasure_range {
    uint64_t from, below; /* versions */
};

/* One member of a set: a stream's range, or a single version. */
struct erasure {
    uint32_t partition;
    struct span stream; /* a view into the set */
    struct erasure_range range;
};

/* A zeroed set is empty. */
struct erasures {
    uint64_t seed; /* random, because clients choose the names */
    uint32_t pass; /* the pass with which additions are labelled */
    struct table table;
    struct buf records;
};

/* Empties the set, but keeps its seed. */
void erasures_clear(struct erasures *erasures);
void erasures_add(struct erasures *erasures, uint32_t partition, struct span stream,
                  uint64_t version);
void erasures_add_below(struct erasures *erasures, uint32_t partition, struct span stream,
                        uint64_t below);
/* Widens the stream's range until it covers this one, and whatever lies between the two. */
void erasures_add_range(struct erasures *erasures, uint32_t partition, struct span stream,
                        struct erasure_range range);
/* Takes the versions below `below` out of the stream's range, if it has one. */
void erasures_drop_below(struct erasures *erasures, uint32_t partition, struct span stream,
                         uint64_t below);
void erasures_add_all(struct erasures *erasures, const struct erasures *other);
/* Copies the member of `other` at *at, and advances *at, which begins as 0. Returns false at the
 * end. *ret_stream points into `other`. */
bool erasures_copy_next(struct erasures *erasures, const struct erasures *other, size_t *at,
                        uint32_t *ret_partition, struct span *ret_stream);
/* Iterates over the set, with *at as above. */
bool erasures_next(const struct erasures *erasures, size_t *at, struct erasure *ret_erasure);
/* Forgets the members that weren't added or widened in the current pass. */
void erasures_drop_older(struct erasures *erasures);

static inline uint32_t erasures_count(const struct erasures *erasures)
{
    return erasures->table.used;
}

/* Returns the stream's range, or a zeroed one. */
struct erasure_range erasures_range(const struct erasures *erasures, uint32_t partition,
                                    struct span stream);
/* Returns the end of the stream's range, or 0. */
uint64_t erasures_below(const struct erasures *erasures, uint32_t partition, struct span stream);
/* Whether the set has this version as a single one. */
bool erasures_have_single(const struct erasures *erasures, uint32_t partition, struct span stream,
                          uint64_t version);
/* Whether the set has this version, singly or in the stream's range. */
bool erasures_have(const struct erasures *erasures, uint32_t partition, struct span stream,
                   uint64_t version);
