/* The format of the log on disk: little-endian, fixed layouts.
 *
 *   buckets/00000/segments/0000000000/data.evts
 *   +------------------+ 0
 *   | segment header   |  4 KiB: who this file belongs to, CRC
 *   +------------------+ 4096
 *   | checkpoint       |  state of the bucket at the segment's start, twice the same bytes, each
 *   | checkpoint copy  |  copy at a 4 KiB boundary and padded to one
 *   +------------------+ data_start (4 KiB aligned)
 *   | batch            |  batch_mark | record | record | ...
 *   | batch            |
 *   | ...              |
 *   +------------------+ data_end
 *   | footer           |  only in a sealed segment: counts, idx range, CRC; the file ends behind it
 *   +------------------+
 *   An open segment is preallocated beyond its end; those bytes are zeros.
 *
 * The next segment's file is prepared under the name data.new; it is renamed when header and
 * checkpoint are synced. So a data.evts without a valid header is damage, never a crash.
 *
 * segments/newest tells which segment is the newest, so that its loss is noticed: two copies of
 * newest_record, at 0 and at 4096, written in turn (by the segment's number). It is written when
 * the segment has its name and before anything in it is acknowledged. The middle of each of its two
 * blocks has an end_record, which tells how far that segment had come at least.
 *
 * Beside the data.evts of a sealed segment stands `groups`: the consumer groups as they were at its
 * end. It is a snapshot_header, and the changes that make them from nothing. Its last `timers_len`
 * bytes are the timers: how many are schedules (u64), a stored_schedule for each of these, and for
 * each of the others a stored_retention and its stream's name. If the count has TIMERS_EVICTED, the
 * position of the first eviction (u64, timers/retentions.h) follows it. Not every segment has the
 * file (snapshot.h).
 *
 * Where the next segment's checkpoint has open prepares, `holds` stands there too: a
 * snapshot_header, and a stored_hold for each of them, ascending by idx.
 *
 * segments/erased tells how far deletions are carried out in these files: an erased_header, and for
 * each partition of the bucket the first version of its `$deletions` that may not be, u64.
 *
 * A record:  crc u32 | bytes that follow (varint) | kind u8 | what the kind has
 *   ENTRY_TX       an event, see event.h; a transaction of several is several records in a row
 *   ENTRY_NOOP     term
 *   ENTRY_CONFIG   term | config_body | config_voter[voters]
 *   ENTRY_GROUP    term | changes of consumer groups, see groups/changes.h
 *   ENTRY_BOUND    term | u64: leaders of later terms choose positions above it (events/stamps.c).
 *                  POSITION_OLD_END also allows its term positions outside the lane (division.h)
 *   ENTRY_PREPARE  term | what a transaction over several keys holds and will append, see prepare.h
 *   ENTRY_SETTLED  term | the end of such a hold
 *   ENTRY_STEP     term | u32: the log's step in a split, which fences it while odd (proto/split.h)
 *   RECORD_VOTE    term | voted for
 *   RECORD_CUT     first dead idx | by which term | idx, term and chain (u64) of the entry before:
 *                  the entries from there on that stand before this record are dead. It never
 *                  reaches into an older segment.
 * Numbers are varints (common/varint.h). Nothing is aligned or padded.
 *
 * An entry is a whole transaction, or one record of another kind that begins with ENTRY. Its idx,
 * term and chain aren't stored: they follow from those of the entry before, with which the batch's
 * mark begins. The chain is a running hash over all entries of a bucket's log, independent of where
 * they stand:
 *   for each record:  chain = XXH3_64(the record behind its crc, seed: the chain before it + term)
 * An event or a prepare whose content was removed stores the chain that was behind it.
 *
 * Every CRC is CRC32C started with the salt of where it belongs (format_salt: cluster, bucket,
 * segment, offset), so that bytes which are right but in the wrong place are wrong. */
#pragma once

#include <assert.h>

#include "bucketd/core/log/entry_kinds.h"
#include "common/uuid.h"

#define FORMAT_VERSION   1u
#define FORMAT_BLOCK     4096u
#define SEGMENT_MAGIC    0x5345474d42445253ull /* "SRDBMGES" */
#define CHECKPOINT_MAGIC 0x54504b4342445253ull
#define FOOTER_MAGIC     0x544f4f4642445253ull
#define NEWEST_MAGIC     0x5453574e42445253ull
#define END_MAGIC        0x53444e4542445253ull
#define GROUPS_MAGIC     0x5350524742445253ull
#define HOLDS_MAGIC      0x53444c4842445253ull
#define ERASED_MAGIC     0x4453524542445253ull
#define BATCH_MAGIC      0x5b10c5a1u
/* Room for so many voters in a checkpoint (REPLICAS_MAX). */
#define FORMAT_VOTERS_MAX 7u

struct segment_header {
    uint64_t magic;
    uint32_t version;
    uint32_t crc; /* of the whole 4 KiB block with this field 0 */
    struct uuid cluster_id;
    uint32_t node;
    uint32_t bucket;
    uint32_t bucket_count;
    uint32_t partition_count;
    uint64_t segment;        /* number */
    uint64_t data_start;     /* offset of the first batch */
    uint64_t checkpoint_len; /* of one copy, before padding */
    uint64_t segment_bytes;  /* configured size when it was made */
    uint64_t disk_id;        /* random, of the bucket's directory: a log with another one is
                              * another log; never 0 */
    uint64_t begun_ms;       /* the clock when it was begun; 0 in files of version 0.1.0 */
    uint64_t edition;        /* random each time it is written anew; 0: it never was */
    uint64_t trimmed;        /* events that its compaction knew to be trimmed, and left empty */
};
_Static_assert(sizeof(struct segment_header) == 112, "fixed layout");

/* One voter of a CONFIG. */
struct config_voter {
    uint32_t node;
    uint32_t generation; /* one higher each time the node has lost its disk */
    uint64_t disk_id;    /* 0: made from settings, before any disk was known */
};
_Static_assert(sizeof(struct config_voter) == 16, "fixed layout");

/* Followed by partition_state[partitions], ascending by partition; only those of this bucket. All
 * entries before it are committed: a segment is left only then. */
struct checkpoint {
    uint64_t magic;
    uint32_t crc; /* of the copy with this field 0, partition states included; salt: at
                   * 4096, for both copies */
    uint32_t partitions;
    uint64_t term;
    uint32_t voted_for; /* node + 1; 0 = nobody */
    uint32_t step;      /* see struct wal_stamps */
    uint64_t last_idx;
    uint64_t last_term;
    uint64_t last_chain;
    union {
        uint64_t commit_hint; /* while `high` is 0: last_idx */
        uint64_t reached;     /* otherwise; see struct wal_stamps */
    };
    uint64_t batch_no;      /* the last batch before this segment */
    uint64_t events;        /* stored in the bucket before this segment */
    uint64_t config_idx;    /* the CONFIG entry in force */
    uint64_t high;          /* see struct wal_stamps */
    uint64_t disk_id;       /* a copy, should the header be damaged */
    uint32_t voters;        /* of the CONFIG in force */
    uint32_t open_prepares; /* see struct wal_stamps */
    struct config_voter voter[FORMAT_VOTERS_MAX];
};
_Static_assert(sizeof(struct checkpoint) == 224, "fixed layout");

struct partition_state {
    uint32_t partition;
    uint32_t reserved;
    uint64_t next_seq;
};
_Static_assert(sizeof(struct partition_state) == 16, "fixed layout");

/* Begins a batch. It tells the log's state before the batch: where an earlier one is damaged, a
 * later one still knows what it had come to. A batch is written when the one before it is synced.
 * So whatever stands before a whole mark was on the disk once: if it is bad now, it is damaged. */
struct __attribute__((packed)) stored_mark {
    uint32_t magic;
    uint32_t crc;          /* of all that follows in the mark */
    uint32_t bytes;        /* of mark and records */
    uint32_t entries : 30; /* in it */
    uint32_t others : 1;   /* it also has votes or cuts */
    uint32_t older : 1;    /* its last entry is of a term before `term` */
    uint64_t prev_chain;   /* of the entry before */
    uint64_t number : 48;  /* batches of a bucket count from 1, without holes */
    uint64_t prev_idx : 48;
    uint64_t prev_term : 48;
    uint64_t term : 48; /* current term and vote */
    uint64_t voted_for : 16;
    uint64_t commit_hint : 48; /* entries up to here are committed: a lower bound */
};
_Static_assert(sizeof(struct stored_mark) == 56, "fixed layout");
#define MARK_ENTRIES_MAX ((1u << 30) - 1)
#define MARK_NUMBER_MAX  ((1ull << 48) - 1)

/* The records that are no entries. entry_kinds.def has the others. */
#define RECORD_VOTE 3u
#define RECORD_CUT  4u

#define RECORD_CRC_BYTES 4u
/* What is before a record's fields, at most. */
#define RECORD_HEAD_BOUND (RECORD_CRC_BYTES + 5u + 1u)

/* Byte-identical on all replicas. */
struct config_body {
    uint32_t voters;
    struct uuid group_id; /* the cluster's id; with `bucket` it names the Raft group */
    uint32_t bucket;
    uint32_t bucket_count;
    uint32_t partition_count;
};
_Static_assert(sizeof(struct config_body) == 32, "fixed layout");

/* Whether a segment has content outside its events: entries that were cut, or prepares. */
enum segment_cuts { CUTS_UNKNOWN, CUTS_NONE, CUTS_SOME };

struct segment_footer {
    uint64_t magic;
    uint32_t crc;          /* of this struct with this field 0 */
    uint32_t cuts : 2;     /* enum segment_cuts */
    uint32_t emptied : 30; /* events without content, at least */
    uint64_t data_end;
    uint64_t batches;
    uint64_t last_batch;
    uint64_t entries;
    uint64_t events;
    uint64_t first_idx;
    /* The log's state at the end. */
    uint64_t last_idx;
    uint64_t last_term;
    uint64_t last_chain;
    uint64_t term;
    uint64_t voted_for;
};
_Static_assert(sizeof(struct segment_footer) == 104, "fixed layout");

struct newest_record {
    uint64_t magic;
    uint32_t crc; /* of this struct with this field 0; salt: segment 0, its offset */
    /* 1: the end records count. Versions up to 0.6.0 don't keep them up to date, and write 0 here
     * at each start. */
    uint32_t has_ends;
    uint64_t segment;
    uint64_t disk_id;
};
_Static_assert(sizeof(struct newest_record) == 32, "fixed layout");

/* Flushes and the jobs that allocate space run side by side, so each has its own end_record. */
enum end_writer { END_BY_FLUSH, END_BY_SPACE, END_WRITERS };
#define END_RECORD_AT(writer) ((uint64_t)(writer) * FORMAT_BLOCK + FORMAT_BLOCK / 2)

/* Lower bounds of the newest segment's file. Each is written only after it has become durable, so
 * no crash leaves a file that falls short of them, and a record that is outdated is still true. */
struct end_record {
    uint64_t magic;
    uint32_t crc; /* of this struct with this field 0; salt: segment 0, its offset */
    uint32_t reserved;
    uint64_t segment, disk_id, edition; /* as in the file's header */
    uint64_t allocated;                 /* the file's length, until it is sealed */
    uint64_t synced;                    /* the end of a batch with records */
    uint64_t stopped_at;                /* the end of the last batch after a clean stop; else 0 */
};
_Static_assert(sizeof(struct end_record) == 64, "fixed layout");
/* As `synced`: the end is known to be lost, so no file reaches the record. */
#define END_LOST UINT64_MAX

struct snapshot_header {
    uint64_t magic;
    uint32_t crc; /* of the whole file with this field 0; salt: its segment, offset 0 */
    uint32_t timers_len;
    uint64_t last_idx, last_chain; /* of the segment */
};
_Static_assert(sizeof(struct snapshot_header) == 32, "fixed layout");

/* A schedule that waits. */
struct stored_schedule {
    uint64_t hash[2]; /* of its stream: see timers/table.h */
    uint64_t due_ms;
    uint64_t sequence : 48;
    uint64_t partition : 16;
};
_Static_assert(sizeof(struct stored_schedule) == 32, "fixed layout");

/* Version 0.4.0 takes a snapshot with this bit for corrupt, and gets all settings from the log. */
#define TIMERS_EVICTED (1ull << 63)

/* See timers/retentions.h. */
enum retention_flag { RETENTION_IDLE = 1, RETENTION_UNLOADED = 2 };

struct stored_retention {
    uint64_t max_len, max_age_s;
    union {
        uint64_t since_ms;     /* when it was set */
        uint64_t evicted_next; /* RETENTION_UNLOADED: the next version of the empty stream */
    };
    struct uuid partition_key;
    uint16_t partition;
    uint8_t acked, stream_len;
    uint32_t flags; /* enum retention_flag */
};
_Static_assert(sizeof(struct stored_retention) == 48, "fixed layout");

/* An open prepare, without content. Where it is damaged, this is enough to ask for its outcome. */
struct stored_hold {
    uint64_t idx, segment;
    uint64_t offset; /* a hint: the segment may have been written anew since */
    struct uuid transaction_id, commit_event;
    uint64_t deadline;
};
_Static_assert(sizeof(struct stored_hold) == 64, "fixed layout");

#define ERASED_FILE "erased"
struct erased_header {
    uint64_t magic;
    uint32_t crc;              /* of the whole file with this field 0; salt: segment 0, offset 0 */
    uint32_t planned_end : 31; /* see struct erased; both are 0 in files of older versions */
    uint32_t minds_tags : 1;
    uint64_t disk_id;
    uint64_t idx, uncut; /* see struct erased */
};
_Static_assert(sizeof(struct erased_header) == 40, "fixed layout");

/* What every CRC of a file of this bucket starts with. `where` is the offset in the file. */
struct format_salt {
    struct uuid cluster_id;
    uint64_t bucket;
    uint64_t segment;
    uint64_t where;
};
_Static_assert(sizeof(struct format_salt) == 40, "no padding: it is hashed as bytes");
