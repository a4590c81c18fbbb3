/* What a backup asks of the running node: up to where its logs can be copied. */
#pragma once

#include "common/config.h"

/* Where the entries are that were acknowledged before the node was asked. */
enum point_kind {
    POINT_COMMITTED, /* in the bucket's files, up to `idx` */
    POINT_FILES,     /* in its files, as far as they are intact: there is no other replica */
    POINT_ORPHAN,    /* perhaps only on the only voter, which is away */
    POINT_UNSURE,    /* perhaps only on other replicas */
};

struct point {
    uint32_t bucket;
    enum point_kind kind;
    uint64_t idx, chain; /* of a committed entry; only POINT_COMMITTED needs one */
};

struct points {
    struct point *list;
    size_t count;
};

/* Asks the node that runs with this configuration, until each of its buckets has told its point.
 * One that can't is POINT_UNSURE, and a node without replicas has no points. False: a message went
 * to stderr. */
bool points_ask(const struct config *config, struct points *ret_points);
void points_add(struct points *points, const struct point *point);
void points_release(struct points *points);
/* Tells the node of damage that was found in a segment. False: a message went to stderr. */
bool points_tell_damage(const struct config *config, uint32_t bucket, uint64_t segment);
