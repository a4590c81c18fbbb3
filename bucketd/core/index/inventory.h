/* The inventory of a sealed segment: which files it has, and what their headers say. The bucket
 * uses it to rebuild missing indexes, and to note missing data. A start takes the inventory of the
 * newest segments, and a job that of all others. */
#pragma once

#include "bucketd/core/index/index.h"

struct segment_inventory {
    enum err data_err; /* the result of opening data.evts */
    uint64_t data_bytes;
    bool has_edition;
    uint64_t edition; /* the version of the segment's file, from its header */
    bool has_index;   /* All three index files exist. */
    bool has_counts;  /* false if the header of the index is missing or corrupt */
    struct index_counts counts;
    enum index_origin origin; /* whether the index was built from this data file */
    bool lacks_terms;         /* The segment has tags, and their index file is missing. */
};

/* Blocks, and may run in a job. `salt` names the segment. */
struct segment_inventory segment_inventory_take(struct disk *disk, const struct format_salt *salt);
