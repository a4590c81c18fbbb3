/* The inventory of a sealed segment: which files it has, and what their headers say. The bucket
 * uses it to rebuild missing indexes, and to note missing data. A start takes the inventory of the
 * newest segments, and a job that of all others. */
#pragma once

#include "bucketd/core/index/index.h"
#include "bucketd/core/log/log.h"

struct segment_inventory {
    enum err data_err; /* the result of opening data.evts */
    uint64_t data_bytes;
    bool is_stray;
    bool has_edition;
    uint64_t edition; /* the version of the segment's file, from its header */
    bool has_index;   /* All three index files exist. */
    bool has_counts;  /* false if the header of the index is missing or corrupt */
    struct index_counts counts;
    enum index_origin origin; /* whether the index was built from this data file */
    bool lacks_terms;         /* The segment has tags, and their index file is missing. */
};

/* The inventory's functions block, and may run in a job. `salt` names the segment, and `node` is
 * this node's index. */
struct segment_inventory segment_inventory_take(struct disk *disk, const struct format_salt *salt,
                                                uint32_t node);
/* A *stray* segment has the right checksums, but doesn't fit into the log's hash chain. It comes
 * from another replica, which ends its segments elsewhere, or from another log with the same
 * cluster id: a cluster with the same name, or a copy that has gone its own way. If the chain
 * breaks between two segments, the stray is the one of another node, or else the earlier one. */
bool segment_is_stray(struct disk *disk, const struct format_salt *salt, uint32_t node);
/* Judges a log's first `count` segments, for a caller that gives strays up, and so must blame the
 * right side of a break. A header's disk id and bucket count tell that too, and a stray of another
 * log takes its neighbours of other logs with it. `disk_id` is 0 if it is unknown. Returns a flag
 * for each segment, which the caller frees. */
bool *segments_find_strays(struct disk *disk, const struct wal_config *config, uint64_t disk_id,
                           uint64_t count);
