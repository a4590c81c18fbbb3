/* Reads a bucket's committed entries from its segment files while its process writes to them, for
 * the steps of archived's planner. It also notices segments that compaction has rewritten. */
#pragma once

#include "archived/core/plan.h"
#include "archived/object/object.h"
#include "bucketd/core/log/history.h"
#include "common/config.h"
#include "common/layout.h"

struct local_segment {
    uint64_t after; /* the entry before its first */
    uint64_t stamp; /* changes when it is rewritten; 0: its header or checkpoint can't be read */
    uint64_t begun_ms;
    bool is_rewritten;
};

struct local_log {
    struct layout_path dir;
    struct disk *disk;
    struct format_salt salt;
    uint64_t front_bytes;
    struct buf segments; /* struct local_segment, by number; may be set from a cache */
    struct lsn durable;
    char active_path[48];
    /* Shipping and upkeep each go on where they were, because a search reads much of a segment.
     * Readings that overlap in time take the next free cursor. */
    struct history_read cursors[PLAN_SLOTS];
    bool is_reading[PLAN_SLOTS];
};

/* The arguments and results of local_read. */
struct local_reading {
    const struct step *step;
    uint64_t bytes_max;
    struct object_writer *writer;
    void (*on_read)(void *ctx, uint64_t bytes); /* may wait, while others use the log */
    void *ctx;
    /* The remaining fields are the results. Their hash chains aren't hidden by a key. */
    struct wal_point before, last;
    bool is_complete, lacks_parts;
    uint64_t damaged_segment; /* after an error */
};

/* Initialises *log where it is. */
void local_open(struct local_log *log, const struct config *config, const struct uuid *cluster_id,
                uint32_t bucket);
void local_close(struct local_log *log);
void local_set_end(struct local_log *log, struct lsn durable);
/* Looks at the segments with these entries, and tells the plan of those that were written anew.
 */
void local_look(struct local_log *log, uint64_t after, uint64_t last, struct plan *plan);
/* Returns the last entry of the last rewritten segment, or 0 if there is none. */
uint64_t local_rewritten_idx(const struct local_log *log);
/* Reads the entries of a step into the writer. The errors are those of history.h. */
enum err local_read(struct local_log *log, struct local_reading *reading) MUST_CHECK;
