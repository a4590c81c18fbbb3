/* Reads a bucket's committed entries from its segment files while its process writes to them, for
 * the steps of archived's planner. It also notices segments that compaction has rewritten. */
#pragma once

#include "archived/core/plan.h"
#include "archived/object/object.h"
#include "bucketd/core/log/history.h"
#include "common/config.h"
#include "common/layout.h"

struct local_segment {
    uint64_t after; /* the last entry before the segment */
    uint64_t stamp; /* changes with each rewrite; 0 if the header or checkpoint is unreadable */
    uint64_t begun_ms;
    bool is_rewritten;
};

struct local_log {
    struct layout_path dir;
    struct disk *disk;
    struct format_salt salt;
    uint64_t front_bytes; /* the size of a segment's header and checkpoint */
    struct buf segments;  /* struct local_segment, by number; may be set from a cache */
    struct lsn durable;
    char active_path[48];
    /* Uploads of new entries and other work each prefer their own cursor, because a seek reads much
     * of a segment. A read whose cursor is busy takes the next free one. */
    struct history_read cursors[PLAN_SLOTS];
    bool is_reading[PLAN_SLOTS];
};

/* The arguments and results of local_read. */
struct local_reading {
    const struct step *step;
    uint64_t bytes_max; /* limits the entries' size, but the first one is always taken */
    struct object_writer *writer;
    void (*on_read)(void *ctx, uint64_t bytes); /* may wait, while others use the log */
    void *ctx;
    /* The remaining fields are the results. Their hash chains aren't hidden by a key. */
    struct wal_point before, last; /* the entry step->after, and the last one that was taken */
    bool is_complete, lacks_parts; /* see struct reading */
    uint64_t damaged_segment;      /* the segment to name after an error */
};

/* Initialises *log, which must not be moved afterwards. */
void local_open(struct local_log *log, const struct config *config, const struct uuid *cluster_id,
                uint32_t bucket);
void local_close(struct local_log *log);
/* Sets the durable end of the log, beyond which nothing is read, and adds new segments. */
void local_set_end(struct local_log *log, struct lsn durable);
/* Checks the segments with the entries in (after, last], and calls plan_on_rewritten for each whose
 * stamp has changed. */
void local_look(struct local_log *log, uint64_t after, uint64_t last, struct plan *plan);
/* Returns the last entry of the last rewritten segment, or 0 if there is none. */
uint64_t local_rewritten_idx(const struct local_log *log);
/* Reads the entries of a step into the writer. The errors are those of history.h. */
enum err local_read(struct local_log *log, struct local_reading *reading);
