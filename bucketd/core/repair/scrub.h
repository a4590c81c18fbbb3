/* Reads the sealed segments again and again, slowly, and compares their checksums. So damage is
 * found while another replica still has what it hides, and not years later by a client. It only
 * finds: the bucket hands the segment to the repair. The files that are derived from an intact
 * segment are audited after it (index/audit.h).
 *
 * A round reads every segment once. It is read in pieces, with pauses that keep to the rate. */
#pragma once

#include "bucketd/core/index/audit.h"

struct scrub_config {
    struct format_salt salt; /* the bucket's */
    uint64_t bytes_per_s;    /* 0: nothing is read */
    uint64_t pause_ns;       /* from the end of a round to the next one */
    /* Any number: it tells with which segment the first round begins. Were it always the first one,
     * a node that restarts often would never get to the last ones. */
    uint64_t first;
    struct segments *segments; /* NULL: nothing is audited */
    void *ctx;
    void (*on_damage)(void *ctx, uint64_t segment);
};

struct scrub_counts {
    uint64_t rounds, bytes;
    uint64_t damaged; /* segments in which something was wrong */
};

struct scrub {
    struct job job; /* first */
    struct scrub_config config;
    struct env *env;
    struct scrub_counts counts;
    bool running;
    uint64_t next_ns;
    struct retry retry; /* of a piece that couldn't be read */
    uint64_t count;   /* segments of this round; those sealed meanwhile wait for the next */
    uint64_t left;    /* those of them that aren't checked yet */
    uint64_t segment; /* at hand */
    bool replaced;    /* another file has taken its place while the job read it */

    /* Where in the segment the next piece begins; 0: with its front. The job moves it. */
    uint64_t offset;
    uint64_t end;      /* of its batches */
    uint64_t batch_no; /* of the last one before the offset */
    uint64_t piece;    /* bytes that the job has read */
    enum err err;      /* ERR_OK: they are whole */
    uint64_t disk_id;  /* the log's, for the audit */
    struct audit audit; /* the result of the job that has read the segment's last piece */
};

/* env is borrowed. */
void scrub_init(struct scrub *scrub, const struct scrub_config *config, struct env *env);
/* Starts the next piece when it is due. `newest`: all segments before it are sealed. Returns the
 * next wanted time. */
uint64_t scrub_turn(struct scrub *scrub, uint64_t now, uint64_t newest);
/* This segment was written anew: what was read of it doesn't count. */
void scrub_on_replaced(struct scrub *scrub, uint64_t segment);
