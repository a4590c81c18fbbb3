/* A running log, as the files that write it share it. Each calls only those above it:
 *
 *   log.c      the state, and what the log's users ask of it
 *   space.c    space ahead of the log's end, the next segment's file, the change to it
 *   record.c   records into the open group      write.c   groups to the disk
 *   recover.c  the start
 *
 * Below them are the files that know no running log: segment.h, batch.h, decode.h. */
#pragma once

#include "bucketd/core/log/segment.h"
#include "common/limits.h"

/* Zeros are written and synced in pieces, so that a flush never waits long behind them. */
#define WAL_ZERO_BYTES (256u << 10)
/* What must fit behind every group: one witness (an empty batch) and the footer. */
#define WAL_RESERVE_BYTES (BATCH_MARK_BYTES + sizeof(struct segment_footer))
/* A segment that has to grow beyond its configured size ends here: positions have 32 bits. */
#define WAL_SEGMENT_BYTES_MAX UINT32_MAX
#define WAL_ENTRY_BYTES_MAX   (UINT32_MAX / 2)
/* Segments up to this size prepare their successor at once, larger ones when they are half full. */
#define WAL_SPARE_AT_ONCE_BYTES (1ull << 20)
/* Compression is tried from this many bytes of metadata and payload on. */
#define WAL_COMPRESS_BYTES_MIN 128u
/* Where a program encrypts its events, none gets smaller. After so many tries in vain, only each
 * eighth of the small events is tried, until one does get smaller. */
#define WAL_VAIN_TRIES        32u
#define WAL_TRY_EACH          8u
#define WAL_TRIED_BYTES_MIN   4096u

/* What one flush writes. */
struct wal_group {
    struct batch batch;
    struct file *file;
    uint64_t number;   /* of the batch; set when the group is closed, as also ... */
    uint64_t last_idx; /* ... the last entry in it. A cut lowers it while the group is in flight */
    bool rolls;        /* opens a new segment ... */
    bool leaves;       /* ... for wal_leave: it is flushed without records, too */
};

/* A segment's file, opened twice. The kernel tells each handle once of a write that failed later:
 * if one handle served both, a job that prepares space could take the error away from the flush
 * that it was about, and that flush would answer for bytes that never reached the disk. */
struct wal_handles {
    struct file *log;   /* flushes, rollover */
    struct file *space; /* preparation of space */
};
void wal_handles_close(struct disk *disk, struct wal_handles *handles);

/* What the flush of a group that opens a new segment does before it. */
struct wal_roll {
    struct wal_handles old;
    uint32_t old_base;
    bool footer_needed;
    struct segment_footer footer;
    struct segment_header header;
    struct buf checkpoint; /* one copy */
};

struct wal_flush_job {
    struct job job;
    struct wal *wal;
    struct wal_group *group;
    struct wal_roll *roll; /* NULL: none */
    bool running, rolled;
    /* segments/newest names an older segment. No batch may enter this one before that is mended, or
     * nobody would notice its loss. It stays so from flush to flush while the disk is full. */
    bool unrecorded;
    struct format_salt salt; /* for that record */
    /* The log's end after the last flush, and when a flush wrote it to segments/newest. */
    struct end_record end;
    uint64_t end_written_ns;
    bool writes_end; /* this flush does */
    uint32_t base;
    uint64_t zeros_end; /* nobody else writes before it */
    uint64_t started_ns, ended_ns;
    enum err result;
    const char *what; /* that failed */
};

/* Allocates and zeroes [from, to) of a file: the open segment's, or the spare's, which it makes. */
struct wal_space_job {
    struct job job;
    struct wal *wal;
    bool running;
    struct wal_handles files; /* `space` is what the job works on */
    uint64_t segment;
    uint64_t from, need, to; /* need <= to: what must be had at least */
    uint64_t zeros_from;     /* the space before it is only allocated */
    const uint8_t *zeros;    /* WAL_ZERO_BYTES of them */
    struct end_record end;   /* names the open segment's file */
    uint64_t reached;
    enum err result;
};

struct wal {
    struct wal_config config;
    struct env *env;
    struct wal_callbacks callbacks;
    uint32_t slots;

    uint64_t disk_id;
    uint64_t edition; /* of the segment that records go to */
    struct wal_state tail;
    struct wal_undo undo;
    uint64_t durable_idx, durable_batch;
    struct lsn durable; /* end of what is synced */
    struct end_record durable_end; /* flush.end as of the last flush that has ended */
    struct lsn head;    /* where the open group's batch begins */
    uint64_t *checkpoint_seq;
    uint64_t checkpoint_reached;
    uint64_t events_before;

    /* The segment records go to. */
    struct wal_handles files;
    uint64_t zeroed_end; /* allocated and zeroed up to here */
    uint64_t data_limit; /* groups, reserve included, end here at the latest */
    uint64_t step;
    uint64_t segment_batches, segment_entries, segment_events, segment_first_idx;
    uint32_t base; /* salt */
    bool sealed;   /* complete on disk: the next group must roll */
    bool witness_due;
    uint32_t checkpoint_prepares;
    bool has_cuts; /* or prepares: enum segment_cuts */
    bool leaving; /* wal_leave */

    /* The next one. */
    struct wal_handles spare;
    uint64_t spare_zeroed;

    struct wal_group groups[2];
    struct wal_group *open;
    struct wal_flush_job flush;
    struct wal_roll roll;
    struct wal_space_job ahead;     /* extends the open segment */
    struct wal_space_job spare_job; /* makes or extends the spare */
    struct entry_head copied;       /* of the last entry of another replica */
    struct buf compressed;
    uint64_t incompressible; /* events in a row that were stored as they came */
    void *lz4;
    uint8_t *zeros;

    uint64_t disk_bytes;
    bool flushing, disk_full, damaged, failed, brief;
    bool tried;   /* to get space for a record, though the disk is full */
    bool awaits_room; /* see make_room */
    bool no_room; /* the flush in flight found none: it is tried again, and nothing else is taken */
    bool votes_only; /* damaged, but VOTE records can be written behind the damage */
    bool opening;    /* in wal_open: space is prepared at once, not by jobs */
};

static inline bool wal_replicated(const struct wal *wal)
{
    return wal_config_replicated(&wal->config);
}

/* --- log.c --- */
/* Empties a group: it will stand at the log's head. */
void wal_group_open(struct wal *wal, struct wal_group *group);
/* Gives the group its number and its marks. Its CRCs follow when it is written (batch_write). */
void wal_group_close(struct wal *wal, struct wal_group *group);
/* The end record of the segment that records go to, as yet without `synced`. */
struct end_record wal_end_of(const struct wal *wal);
/* The log can't go on: env->fatal. */
void wal_failed(struct wal *wal, enum err err, const char *what);
/* Preparing space, or a flush, has found room on the disk, or none. */
void wal_set_full(struct wal *wal, bool full);
/* Begins to write the group in flight again, which has found no room. */
void wal_flush_again(struct wal *wal);

/* --- space.c --- */
/* Renders one copy of the checkpoint of the tail's state, without CRC. */
void wal_checkpoint_make(const struct wal *wal, struct buf *out);
/* The head moves to the beginning of a segment that is about to be opened; the tail is its
 * checkpoint's state. */
void wal_segment_begin(struct wal *wal, uint64_t segment, struct wal_handles files,
                       uint64_t zeroed_end);
/* Whether records of `bound` fit behind the open group's records; starts what is missing. */
enum err wal_space_fits(struct wal *wal, uint64_t bound, enum wal_room room);
/* Starts preparing what will be needed soon. */
void wal_space_poll(struct wal *wal);
/* The work of the spare's job: makes the file, gets the space. */
enum err wal_spare_prepare(struct wal_space_job *job, struct disk *disk);
/* In a job: completes the segment that is left, and opens the next one. */
enum err wal_roll_write(struct wal_flush_job *job, struct disk *disk);

/* --- write.c --- */
/* Writes all of segments/newest at a start. synced: as in struct end_record. */
enum err wal_record_start(struct wal *wal, uint64_t synced);

/* --- record.c --- */
/* Encodes the CONFIG entry of idx 1, made from the settings. */
void wal_append_settings(struct wal *wal);
