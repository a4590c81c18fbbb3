/* Which files a sealed segment has, and what their heads say. A start takes this inventory of the
 * newest segments, and a job of all others. */
#pragma once

#include "bucketd/core/index/index.h"

struct segment_inventory {
    enum err data_err; /* of opening its data.evts */
    uint64_t data_bytes;
    bool has_edition;
    uint64_t edition; /* as in struct segment_header */
    bool has_index;   /* all of its three files */
    bool has_counts;  /* false: the head of the index is damaged */
    struct index_counts counts;
    enum index_origin origin;
    bool lacks_terms; /* it has tags, and their index file is missing */
};

/* Blocks, and may run in a job. `salt` names the segment. */
struct segment_inventory segment_inventory_take(struct disk *disk, const struct format_salt *salt);
