/* The file format of sorted runs. Numbers are little-endian.
 *
 * A run is a derived copy of consecutive sealed segments, in which each stream lies in one piece: a
 * stream record (stream_record.h). It is sorted by the top 32 bits of the streams' hashes, and
 * split into files by ranges of them. A *slot* holds the stream records of one hash.
 *
 *   segments/runs/<first segment>-<end segment>-<first hash>.run
 *   +------------------+ 0
 *   | run_header       |
 *   +------------------+
 *   | slots            |  one for each hash:  crc u32 | stream records, mostly one | zeros
 *   +------------------+ directory (4 KiB aligned)
 *   | run_page[]       |  hash and offset of each slot
 *   +------------------+
 *   | u32[]            |  the first hash of each page
 *   +------------------+
 *
 * Compaction rewrites slots and the stamp in place. Nothing else in a file ever changes.
 *
 * Every CRC is salted with cluster, bucket, disk id, the file's ranges, and its own offset. */
#pragma once

#include "bucketd/core/log/format.h"
#include "common/buf.h"
#include "common/crc32c.h"

#define RUN_MAGIC   0x534e555242445253ULL /* "SRDBRUNS" */
#define RUN_VERSION 1U
/* The runs lie with the segments, so they go wherever those go. */
#define RUNS_DIR     "segments/runs"
#define RUN_NEW_NAME "new" /* A file has this name until it is complete. */
#define RUN_PATH_LEN 64U
#define RUN_HASH_END (UINT64_C(1) << 32)

/* Identifies a run, and the log that it was derived from. */
struct run_id {
    struct uuid cluster_id;
    uint64_t bucket, disk_id;
    uint64_t from, to; /* The run covers the segments from..to - 1. */
};

struct run_header {
    uint64_t magic;
    uint32_t version;
    uint32_t crc; /* covers this struct with this field 0, and the pages' first hashes */
    struct run_id id;
    uint64_t hash_from, hash_end; /* The file covers the hashes hash_from..hash_end - 1. */
    uint64_t chain; /* the log's hash chain at the end of the run's segments, in any edition */
    uint32_t directory, slots; /* the directory's offset, and the number of slots */
    uint32_t has_copies : 1;   /* 0 if all items are addresses, so that the file has no content */
    uint32_t stamp : 31;       /* see run_stamp_of; 0 without copies, or before the first erasure */
    uint32_t families;         /* the sum of run_edition_family over the run's segments */
    uint64_t items;            /* the count over all stream records */
    uint64_t copied_bytes;     /* the uncompressed size of all items; 0 without copies */
};
_Static_assert(sizeof(struct run_header) == 120, "fixed layout");

/* An edition is one version of a segment's file, and a family is a line of editions that the runs
 * may trust. A run must have no content that its segments lack. Compaction takes content from the
 * run first, and gives the segment an edition of the same family. A repair, or the compaction of
 * version 0.4.0, ignores the runs, and its edition begins another family. A start then drops the
 * runs over that segment. */
#define EDITION_FAMILY_MASK 0x4c494e45U
static inline uint32_t run_edition_family(uint64_t edition)
{
    return edition >> 32 != 0 ? (uint32_t)(edition >> 32) ^ EDITION_FAMILY_MASK : (uint32_t)edition;
}

static inline uint64_t run_next_edition(uint64_t edition, uint32_t random)
{
    return (uint64_t)(run_edition_family(edition) ^ EDITION_FAMILY_MASK) << 32 | random;
}

/* A file from before an erasure has the same chain and families as one from after it. So a file
 * with copies has a stamp, a checksum of the deletions that the last compaction with erasures has
 * carried out. segments/erased has the same, and a start drops a file with another stamp, such as
 * one from a copy of the directory. Version 0.6.0 drops a file whose stamp is below a segment's
 * number, so the highest bit is set. */
#define RUN_STAMP_BIT 0x40000000U
#define RUN_STAMP_MAX 0x7fffffffU
static inline uint32_t run_stamp_of(struct span fingerprints)
{
    return (crc32c(0, fingerprints.ptr, fingerprints.len) & RUN_STAMP_MAX) | RUN_STAMP_BIT;
}

struct run_entry {
    uint32_t hash, offset;
};

#define RUN_PAGE_SLOTS 510U
struct run_page {
    uint32_t crc; /* covers the rest of the page */
    uint32_t count;
    struct run_entry entries[RUN_PAGE_SLOTS + 1]; /* the extra offset ends the last slot */
};
_Static_assert(sizeof(struct run_page) == FORMAT_BLOCK, "fixed layout");

/* An item of a stream record is an event's record, with its length in the place of its CRC, or else
 * the event's address. */
struct run_address {
    uint32_t zero;
    uint32_t segment, offset;
    uint32_t edition; /* the low bits of the segment's edition; `offset` is stale in any other */
};
_Static_assert(sizeof(struct run_address) == 16, "fixed layout");

/* A stream record has the newest items that fit both limits. A larger event has only its
 * address. */
#define STREAM_RECORD_ITEMS_MAX      128U
#define STREAM_RECORD_BYTES_MAX      (32U << 10)
#define STREAM_RECORD_COPY_BYTES_MAX (4U << 10)
/* The limit of a slot. Only stream names that were made to collide come near it. */
#define RUN_SLOT_BYTES_MAX (1U << 20)
