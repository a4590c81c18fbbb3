/* A bucket's sorted runs: derived copies of its sealed segments in which each stream lies in one
 * piece, so that a load takes about two reads at any size. Whatever they lack is read from the
 * segments, so any of them may be dropped at any time.
 *
 *   runs.c      their list, and lookups in it
 *   directory.c which files a start takes, and the removal of the others
 *   policy.c    chooses the next merge, and pace.c limits its rate
 *   upkeep.c    decides what is done to them next: a merge, an erasure, a check, a removal
 *   merge.c     writes a file from runs and segments, with sorter.c and writer.c
 *   erase.c     takes erased content out of a file
 *   file.c      reads a file; format.h and bundle.h describe it */
#pragma once

#include "bucketd/core/index/catalog.h"
#include "bucketd/core/runs/file.h"

#define RUNS_MAX 24U
/* At most this many merges are unfinished at a time. */
#define RUN_MERGES_MAX 6U
/* Segments that one merge takes, at most. */
#define RUNS_MERGED_SEGMENTS_MAX 3U

struct run {
    uint64_t from, to;   /* it covers the segments from..to - 1 */
    struct buf files;    /* struct run_file *, ascending by hash, without gaps */
    uint64_t void_reads; /* of addresses in segments that were written anew since */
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

/* The first file that has this hash or a higher one. */
size_t run_find_file(const struct run *run, uint64_t hash);
void run_add_file(struct run *run, struct run_file *file);

/* One stream's bundle in one run. */
struct run_hit {
    struct bundle bundle; /* its views are void */
    size_t stored_at;     /* of its items, in the search's slots */
    struct run *run;
};

/* The runs are searched for one stream, the newest one first. It lasts for one step of a reader.
 * Zeroed is valid, and its memory is reused. */
struct run_search {
    uint32_t partition, hash;
    struct span stream;
    uint32_t covered; /* so many segments are; 0: no run is used */
    uint32_t left;    /* The runs of the segments below this one weren't searched yet. */
    struct buf hits, slots;

    /* The hit that was unpacked last. Each item has the offset of its event: in its segment, or
     * that of its copy in `items`. */
    uint64_t unpacked_next;               /* of its bundle; 0: none was */
    struct buf items, offsets, addresses; /* the last two: uint32_t, struct run_address */
};

/* Only upkeep.c changes the list, and only while its job doesn't run. */
struct runs {
    struct segments *segments;
    struct run list[RUNS_MAX]; /* the oldest first, from segment 0 on without a gap */
    uint32_t count;
    /* What unfinished merges have written so far, the oldest first. For its hashes, each has taken
     * the place of the runs that it covers, whose files for those hashes are gone. */
    struct run outputs[RUN_MERGES_MAX];
    uint32_t output_count;
    uint64_t void_from;                 /* runs that reach beyond this segment are to be dropped */
    uint64_t bytes, copied_bytes;       /* of all files */
    uint64_t damaged;                   /* counts runs that were dropped for it */
    bool is_rewritten;                  /* in place, so a read may meet half a slot */
    TAILQ_HEAD(, directory_page) pages; /* in memory, the oldest first */
    uint64_t page_bytes;
    struct run_search search; /* of runs_find_stream */
};

void runs_init(struct runs *runs, struct segments *segments);
void runs_release(struct runs *runs);
/* After segments_open: takes the widest chain of files that fit the log, and have copies or not as
 * wanted. True: there are other files. */
bool runs_open(struct runs *runs, bool are_wanted, bool has_copies);
/* In a job: removes all files that aren't in the list. Durable afterwards. */
enum err runs_sweep(const struct runs *runs, struct disk *disk) MUST_CHECK;

/* The first segment that no complete run covers. */
static inline uint64_t runs_end(const struct runs *runs)
{
    return runs->count > 0 ? runs->list[runs->count - 1].to : 0;
}

/* Returns the first segment behind all unfinished merges, or 0 if there is none. */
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

/* Counts the complete runs and the outputs, */
static inline uint32_t runs_any_count(const struct runs *runs)
{
    return runs->count + runs->output_count;
}

/* and returns the i-th of them. The outputs come last. */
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

/* may_use false: it finds nothing, and covers no segment. */
void runs_begin_search(struct runs *runs, struct run_search *search, uint32_t partition,
                       struct span stream, bool may_use);
/* The newest bundle that begins at or before this version, valid until the next call. ERR_NOTFOUND.
 * ERR_AGAIN, after the misses in all runs that may have it. ERR_CHANGED: a run is damaged, so the
 * segments must be asked. */
enum err runs_search(struct runs *runs, struct run_search *search, uint64_t version,
                     const struct run_hit **ret_hit) MUST_CHECK;
/* Fills in the search's items. ERR_CHANGED as above. */
enum err runs_unpack(struct runs *runs, struct run_search *search,
                     const struct run_hit *hit) MUST_CHECK;
void run_search_release(struct run_search *search);

/* Where a stream ends, as segments_find_stream tells it of the newest part. *ret_i is RUNS_NO_PART
 * if a run has told it: that stands for a part without events. */
#define RUNS_NO_PART UINT32_MAX
enum err runs_find_stream(struct runs *runs, uint32_t partition, struct span stream,
                          uint32_t *ret_i, struct index_stream *ret_stream, bool *holed) MUST_CHECK;
static inline struct index_stream runs_stream_of(const struct bundle *bundle)
{
    return (struct index_stream){.partition_key = bundle->partition_key,
                                 .first_version = bundle->next,
                                 .first = bundle->first};
}

/* An address of this run was void. A run is built anew once that has cost as much. */
void runs_on_void_address(struct runs *runs, struct run *run);
/* The run with this segment is built anew, and so are those behind it. */
void runs_on_outdated(struct runs *runs, uint64_t segment);
void run_log_outdated(const struct runs *runs, uint64_t from, uint64_t to);
void runs_on_damage(struct runs *runs, const struct run *run, enum err err);
/* Lookups use no run from now on, until those that reach beyond this segment are dropped. */
static inline void runs_void(struct runs *runs, uint64_t segment)
{
    runs->void_from = min_u64(runs->void_from, segment);
}

/* --- changes of the list; the files that they leave out stay on the disk --- */

void runs_drop_void(struct runs *runs);
/* Adds an output without files, behind all others. */
void runs_begin_merge(struct runs *runs, uint64_t from, uint64_t to);
/* Forgets the newest output if it has no file. */
void runs_drop_empty_output(struct runs *runs);
/* Takes the next file of the newest output. With its last file, the output replaces its inputs. */
void runs_add_merged(struct runs *runs, struct run_file *file);
/* Drops the files that the outputs have replaced, and counts the bytes of the others. */
void runs_tidy(struct runs *runs);
void runs_release_run(struct runs *runs, struct run *run);
