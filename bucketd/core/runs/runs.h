/* A bucket's sorted runs, as in an LSM tree: derived copies of its sealed segments, in which each
 * stream lies in one piece. Loading a stream therefore takes about two reads at any size of the
 * log. Whatever the runs lack is read from the segments, so any run may be dropped at any time.
 *
 * A run is split into files by ranges of the streams' hashes. A merge writes the files of its
 * *output* (the new run) in the order of those hashes, and each replaces the inputs for its range
 * at once. A corrupt or outdated run is made *void*, which marks it to be dropped and rebuilt.
 *
 * These invariants hold between two steps (invariants.c):
 *   1. The complete runs cover consecutive segments, from segment 0 on.
 *   2. An output begins where a run begins. It ends where a run ends, but the newest one may reach
 *      up to RUNS_MERGED_SEGMENTS_MAX segments beyond the last run. Outputs don't overlap.
 *   3. An output's files cover the hashes from 0 up to some hash. Its inputs' files cover the rest,
 *      and the files of every other run cover all hashes.
 * So for each hash, a lookup finds exactly one file for each covered segment.
 *
 *   runs.c      has the list of the runs, and the lookups in it
 *   directory.c chooses the files that a start takes, and removes the others
 *   jobs.c      plans merges, erasures and checks, and applies their results
 *   policy.c    chooses the next merge
 *   merge.c     writes a file from runs and segments, with sorter.c and writer.c
 *   erase.c     takes erased content out of a file
 *   file.c      reads a file, which format.h and stream_record.h describe */
#pragma once

#include "bucketd/core/index/catalog.h"
#include "bucketd/core/runs/file.h"

/* An unfinished merge has up to a dozen input runs. The limit allows for three such merges. */
#define RUNS_MAX 40U
/* The limit of unfinished merges. */
#define RUN_MERGES_MAX 6U
/* One merge reads at most this many segments from the log. */
#define RUNS_MERGED_SEGMENTS_MAX 3U

struct run {
    uint64_t from, to;   /* The run covers the segments from..to - 1. */
    struct buf files;    /* struct run_file *, ascending by hash, without gaps */
    uint64_t void_reads; /* reads that have met an address which compaction has made stale */
};

static inline size_t run_file_count(const struct run *run)
{
    return run->files.len / sizeof(void *);
}

static inline struct run_file *run_file_at(const struct run *run, size_t i)
{
    return ((struct run_file **)(void *)run->files.ptr)[i];
}

static inline uint64_t run_hash_end(const struct run *run)
{
    return run->files.len > 0 ? run_file_at(run, run_file_count(run) - 1)->header.hash_end : 0;
}

/* Returns the index of the first file that has this hash or a higher one. */
size_t run_find_file(const struct run *run, uint64_t hash);
void run_add_file(struct run *run, struct run_file *file);

/* A hit is a stream's record in one run. */
struct run_hit {
    struct stream_record record; /* The spans are invalid, because the search's buffer may move. */
    size_t stored_at; /* The stream record's items lie at this offset in the search's slots. */
    struct run *run;
};

/* A search asks the runs for one stream, the newest run first. It lasts for one step of a reader. A
 * zeroed search is valid, and its memory is reused. */
struct run_search {
    uint32_t partition, hash;
    struct span stream;
    uint32_t covered;       /* The runs cover the segments below this one. 0: no run is used. */
    uint32_t left;          /* The runs of the segments below this one weren't searched yet. */
    struct buf hits, slots; /* the struct run_hit found so far, and the bytes of the slots read */

    /* runs_unpack fills the remaining members for one hit. `offsets` (uint32_t) tells where each
     * event is: in its segment, or as a copy in `items`. `addresses` has a struct run_address for
     * each, whose `zero` isn't 0 for a copy. */
    uint64_t unpacked_next; /* `next` of the unpacked stream record, or 0 if there is none */
    struct buf items, offsets, addresses;
};

/* Only jobs.c changes the list, and only while its job doesn't run. */
struct runs {
    struct segments *segments;
    struct run list[RUNS_MAX]; /* The oldest run comes first. */
    uint32_t count;
    /* The outputs are what unfinished merges have written so far, the oldest first. */
    struct run outputs[RUN_MERGES_MAX];
    uint32_t output_count;
    /* Runs that cover this segment or a later one are void. UINT64_MAX: none is. */
    uint64_t void_from;
    uint64_t bytes, copied_bytes; /* the sums of the files' sizes, and of their `copied_bytes` */
    uint64_t damaged;             /* the number of runs that were found corrupt */
    uint32_t stamp;               /* the stamp for new files with copies (format.h) */
    bool is_rewritten;            /* An erasure is writing, so a read may meet half a slot. */
    struct run_search search;     /* scratch space of runs_find_stream */
};

void runs_init(struct runs *runs, struct segments *segments);
void runs_release(struct runs *runs);
/* Loads the widest chain of runs whose files match the log and `has_copies`, or none unless
 * `are_wanted`. Call it after segments_open. Returns true if other files are left for
 * runs_sweep. */
bool runs_open(struct runs *runs, bool are_wanted, bool has_copies);
/* Voids the runs that may have content which their segments have lost (see the families in
 * format.h). runs_open does so if the catalog knows all segments' editions. Otherwise call this
 * once it does. */
void runs_check_families(struct runs *runs);
/* Removes all files of runs that aren't in the list, durably. It runs in a job. */
enum err runs_sweep(const struct runs *runs, struct disk *disk);

/* Returns the first segment that no complete run covers. */
static inline uint64_t runs_end(const struct runs *runs)
{
    return runs->count > 0 ? runs->list[runs->count - 1].to : 0;
}

/* Counts the sealed segments that no run covers. */
static inline uint64_t runs_uncovered(const struct runs *runs)
{
    return runs->segments->list[runs->segments->count - 1].number - runs_end(runs);
}

/* Returns the first segment after all unfinished merges, or 0 if there is none. */
static inline uint64_t runs_merged_end(const struct runs *runs)
{
    return runs->output_count > 0 ? runs->outputs[runs->output_count - 1].to : 0;
}

/* Counts the segments that the newest merge reads from the log. A large merge reads none. */
static inline uint32_t runs_merged_segments(const struct runs *runs)
{
    return (uint32_t)(max_u64(runs_merged_end(runs), runs_end(runs)) - runs_end(runs));
}

/* Only the newest output can be without a file. */
static inline bool runs_have_files(const struct runs *runs)
{
    return runs->count > 0 || runs->outputs[0].files.len > 0;
}

/* Counts the complete runs and the outputs. */
static inline uint32_t runs_any_count(const struct runs *runs)
{
    return runs->count + runs->output_count;
}

/* Returns a complete run or an output, for `i` below runs_any_count. The outputs come last. */
static inline const struct run *runs_any(const struct runs *runs, uint32_t i)
{
    return i < runs->count ? &runs->list[i] : &runs->outputs[i - runs->count];
}

/* Returns the index of the first run that begins at this segment or later, or else `count`. */
static inline uint32_t runs_find(const struct runs *runs, uint64_t segment)
{
    uint32_t i = runs->count;
    while (i > 0 && runs->list[i - 1].from >= segment)
        i--;
    return i;
}

/* Aborts unless the invariants above hold. The simulators call it after each step. */
void runs_check_invariants(const struct runs *runs);

/* --- lookups --- */

/* If may_use is false, the search finds nothing and covers no segment. */
void runs_begin_search(struct runs *runs, struct run_search *search, uint32_t partition,
                       struct span stream, bool may_use);
/* Finds the newest stream record that begins at or before this version. The hit is valid until the
 * next call. Returns ERR_NOTFOUND, or ERR_AGAIN after it has asked the pager for the pages of all
 * runs that may have it. ERR_CHANGED means that a run is corrupt, so the caller must ask the
 * segments. */
enum err runs_search(struct runs *runs, struct run_search *search, uint64_t version,
                     const struct run_hit **ret_hit);
/* Fills in the search's items. It returns ERR_CHANGED as runs_search does. */
enum err runs_unpack(struct runs *runs, struct run_search *search, const struct run_hit *hit);
void run_search_release(struct run_search *search);

/* Finds where a stream ends, like segments_find_stream over the whole log, but asks the runs for
 * the segments that they cover. If a run has answered, *ret_i is RUNS_NO_PART, and *ret_stream has
 * no events and begins at the stream's next version. */
#define RUNS_NO_PART UINT32_MAX
enum err runs_find_stream(struct runs *runs, uint32_t partition, struct span stream,
                          uint32_t *ret_i, struct index_stream *ret_stream, bool *holed);
static inline struct index_stream runs_stream_of(const struct stream_record *record)
{
    return (struct index_stream){.partition_key = record->partition_key,
                                 .first_version = record->next,
                                 .first = record->first};
}

/* Counts a read that has met a stale address in this run. The run is rebuilt once such reads have
 * cost as much as a rebuild. */
void runs_on_void_address(struct runs *runs, struct run *run);
/* Voids the run that covers this segment, and all later runs. */
void runs_on_outdated(struct runs *runs, uint64_t segment);
void run_log_outdated(const struct runs *runs, uint64_t from, uint64_t to);
/* Logs that the run is corrupt, and voids it and all later runs. Does nothing while an erasure is
 * writing, because the read may just have met a half-written slot. */
void runs_on_damage(struct runs *runs, const struct run *run, enum err err);
/* Voids the runs that cover this segment or a later one. Lookups use no run at all until
 * runs_drop_void. */
static inline void runs_void(struct runs *runs, uint64_t segment)
{
    runs->void_from = min_u64(runs->void_from, segment);
}

/* --- changes of the list, which leave the dropped files on the disk --- */

void runs_drop_void(struct runs *runs);
/* Adds an output without files, after all others. */
void runs_begin_merge(struct runs *runs, uint64_t from, uint64_t to);
/* Forgets the newest output if it has no file. */
void runs_drop_empty_output(struct runs *runs);
/* Takes the next file of the newest output. With its last file, the output replaces its inputs. */
void runs_add_merged(struct runs *runs, struct run_file *file);
/* Drops the files that the outputs have replaced, and counts the bytes of the others. */
void runs_tidy(struct runs *runs);
void runs_release_run(struct runs *runs, struct run *run);
