/* What a backup asks of the running node: up to where its logs can be copied. */
#pragma once

#include "common/config.h"

/* All that was acknowledged before the node was asked stands in the bucket's files up to here. */
struct point {
    uint32_t bucket;
    uint64_t idx, chain; /* of a committed entry */
    bool orphaned;       /* no such promise: a copy without a vote, whose only voter is away */
};

struct points {
    struct point *list;
    size_t count;
};

/* Asks the node that runs with this configuration, until each of its buckets has told its point.
 * False: a message went to stderr. */
bool points_ask(const struct config *config, struct points *ret_points);
void points_release(struct points *points);
/* Tells the node of damage that was found in a segment. False: a message went to stderr. */
bool points_tell_damage(const struct config *config, uint32_t bucket, uint64_t segment);
