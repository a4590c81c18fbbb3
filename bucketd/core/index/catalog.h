/* All segments of a bucket with their indexes: one is open, some are being sealed, the others have
 * immutable index files, which are opened when they are used.
 *
 *   catalog.c    the table: opening, rebuilding
 *   seal.c       writes the index files
 *   walk.c       lists all streams, by the hashes of their names
 *   find.c       looks a stream, a version, a sequence or an event up in all of them
 *   building.c   makes further indexes, such as that of events' names, one at a time
 *   summaries.c  what whole groups of older segments hold, so that most needn't be looked at */
#pragma once

#include "bucketd/core/index/begun.h"
#include "bucketd/core/index/cache.h"
#include "bucketd/core/index/inventory.h"
#include "bucketd/core/index/segment_files.h"
#include "bucketd/core/index/terms.h"
#include "bucketd/core/log/log.h"
#include "bucketd/core/pager/pager.h"

/* A stretch of a segment with its index. Rot in the middle of a segment that must be indexed anew
 * makes two parts of one number: sequences and versions have no holes within a part. Parts stand in
 * log order; the last is open. */
struct segment {
    uint64_t number;
    struct index *index; /* NULL: its files aren't open now */
    bool sealing;        /* a job writes its index files */
    bool is_unwritten;   /* that has failed, and the job waits for its retry */
    bool kept;           /* in memory for good: a part, which has no files */
    bool damaged;        /* a part: the segment's data isn't whole */
    bool hole_before;    /* entries between the part before and this one are damaged */
    bool untagged;       /* its index is in files, and known to have no terms */
    bool is_used;        /* its index was, since segments_trim last picked it */
    uint32_t begun;      /* streams that begin in it, where its index is in files */
    uint64_t ends_at;    /* no event up to its end has a higher position; 0: unknown */
    uint64_t edition;    /* as in its header, if has_edition */
    bool has_edition;
    bool has_own_index;         /* its index files are known to be made from its data */
    bool wanted[SEGMENT_FILES]; /* it was asked for, and isn't made yet, or can't be */
};

/* The summary of INDEX_SUMMARY_SEGMENTS segments, by number / that. */
struct summary {
    struct index_summary *index; /* NULL: there is none (yet) */
    bool building;
};

/* Where a partition stood when a segment began. */
struct segment_start {
    uint64_t segment, next_seq;
    uint32_t partition;
    bool known;
};
#define SEGMENT_STARTS 1024u

struct segments_config {
    struct env *env;
    struct wal *wal;
    struct pager *pager;      /* reads the index files: in its attempts, lookups may be ERR_AGAIN */
    uint64_t hash_seed;       /* of the indexes in memory */
    uint64_t index_bytes_max; /* the size of the index cache */
    void *ctx;                /* of the callbacks */
    /* This segment isn't whole. */
    void (*on_damage)(void *ctx, uint64_t segment);
    /* A segment's index files have been written, or can't be: `sealing` is lower by one. */
    void (*on_sealed)(void *ctx);
};

struct segments {
    struct segments_config config;
    struct format_salt salt; /* of the bucket; segment and where are filled in for each use */
    struct term_space term_space;
    struct segment *list;
    uint32_t count, cap;
    uint32_t unchecked;    /* the segments below this one await segments_adopt */
    uint32_t sealing;      /* how many are being written */
    uint64_t waiting;      /* 1 + the segment whose rebuilt index waits for a job; or 0 */
    uint32_t terms_seen;   /* in the open index, by segments_term_growth */
    uint32_t terms_added;  /* when that number last changed */
    uint64_t sealed;       /* counts the indexes that went from memory into files */
    uint64_t moves;        /* counts replaced parts: their numbers and offsets are void then */
    uint64_t first_offset; /* of the first entry that recovery delivered, and of the last */
    uint64_t last_offset;
    uint64_t recovered_idx; /* last entry seen in recovery; 0 before any */
    struct index_cache cache;
    struct summary *summaries;
    uint32_t summaries_len;
    bool building;        /* a job of building.c runs */
    struct buf wanted;    /* the files that it is to make */
    bool holed;           /* some part has hole_before */
    bool is_serving;      /* the start has ended */
    bool lacks_data;      /* some segment has only its index */
    bool may_have_trims;  /* some segment that the start has found, or a replaced one, may */
    struct buf recovered; /* struct recovered_entry: what a cut found in recovery may take back */
    struct segment_start *starts; /* SEGMENT_STARTS that were read last, by hash; NULL: none yet */
};

struct recovered_entry {
    uint64_t idx;
    uint32_t part, events;
};

/* Adds all events of an entry to the open segment's index, or to one that is being built. */
void index_add_entry(struct index *index, const struct wal_entry *entry);

/* The first part of a segment; false: there is none. */
static inline bool segments_find_part(const struct segments *segments, uint64_t segment,
                                      uint32_t *ret_i)
{
    uint32_t from = 0, to = segments->count;
    while (from < to) {
        uint32_t middle = from + (to - from) / 2;
        if (segments->list[middle].number < segment)
            from = middle + 1;
        else
            to = middle;
    }
    *ret_i = from;
    return from < segments->count && segments->list[from].number == segment;
}

static inline struct format_salt segments_salt(const struct segments *segments, uint64_t number)
{
    struct format_salt salt = segments->salt;
    salt.segment = number;
    return salt;
}

/* --- seal.c --- */
/* Its index is in memory, and no job has been started to write it. */
static inline bool segment_awaits_seal(const struct segment *segment)
{
    return segment->index != NULL && !index_in_files(segment->index) && !segment->sealing &&
           !segment->is_unwritten && !segment->kept;
}
/* Starts a job that writes the segment's index files. After a failure, it is retried. */
void seal_start(struct segments *segments, struct segment *segment);
/* Writes them in this thread. After a failure, a job takes over. */
void seal_at_once(struct segments *segments, struct segment *segment);
/* One lookup may rebuild any number of indexes, while no job can end. So these two bound the
 * memory: an index that seal_soon gives no job waits for the next free one, or for seal_waiting,
 * which writes it at once before the next index is built. */
void seal_soon(struct segments *segments, struct segment *segment);
void seal_waiting(struct segments *segments);
/* Returns the segment's index in files. It reads nothing yet. */
struct index *seal_attach_files(struct segments *segments, const struct segment *segment);

/* --- catalog.c --- */
/* Before wal_open. */
void segments_init(struct segments *segments, const struct segments_config *config);
void segments_release(struct segments *segments);
/* About how many bytes of terms the open index last gained between two calls. */
uint64_t segments_term_growth(struct segments *segments);
/* Recovery: an entry of the newest segment. */
void segments_on_entry(struct segments *segments, const struct wal_entry *entry);
/* Recovery: entries from this idx on are dead. */
void segments_on_cut(struct segments *segments, uint64_t from_idx);
/* Recovery: the older segments. Rebuilds missing indexes from recovery->unchecked on. */
enum err segments_open(struct segments *segments, const struct wal_recovery *recovery);
/* Does the same for a segment below that, by its inventory. */
void segments_adopt(struct segments *segments, uint64_t number,
                    const struct segment_inventory *found);
/* A new open segment. */
void segments_roll(struct segments *segments, uint64_t number);
/* Starts writing the indexes of the segments before this number: they are complete and durable. */
void segments_seal(struct segments *segments, uint64_t number);
/* The i-th part's index. It reads nothing, and so returns ERR_OK: lookups open the files that they
 * need. It trims the cache, so other parts' indexes and all cached pages may be gone afterwards. */
enum err segments_index(struct segments *segments, uint32_t i, struct index **ret_index);
/* The index cache holds more memory than is configured. */
static inline bool segments_are_full(const struct segments *segments)
{
    return segments->cache.bytes > segments->cache.bytes_max;
}
/* Gives up that memory. keep: its index stays, though perhaps without pages; or NULL. */
void segments_trim(struct segments *segments, const struct segment *keep);
/* A lookup met a bad page: closes the index and builds the index from the data. A damaged
 * segment may come out as several parts: *ret_i is then the last of them. ERR_CORRUPT: only the
 * data is damaged, and a single node keeps the index. */
enum err segments_rebuild(struct segments *segments, uint32_t i, uint32_t *ret_i);
/* The segment was written anew: this is its index, and it has no index files yet. NULL: it is still
 * damaged, and indexed as far as it can be read. */
void segments_replace(struct segments *segments, uint64_t number, struct index *index);
/* Some files of the segment are new ones. */
static inline void segments_forget_files(struct segments *segments, uint64_t number)
{
    char dir[32];
    pager_forget(segments->config.pager, wal_segment_dir(number, dir));
}
/* The open one's index. */
struct index *segments_open_index(struct segments *segments);

/* --- find.c --- */

/* Searches the parts before `below`, newest first. ERR_NOTFOUND; ERR_CORRUPT: what was looked for
 * may lie in a damaged stretch. holed: NULL where only the stream's newest part will do; else the
 * search goes on behind damaged stretches, and sets it where it met one. */
enum err segments_find_stream(struct segments *segments, uint32_t partition, struct span stream,
                              uint32_t below, uint32_t *ret_i, struct index_stream *ret_stream,
                              bool *holed);
/* The same for the parts from `from` on. */
enum err segments_find_stream_from(struct segments *segments, uint32_t from, uint32_t partition,
                                   struct span stream, uint32_t below, uint32_t *ret_i,
                                   struct index_stream *ret_stream, bool *holed);
/* Finds the part that holds a version, which is known to lie in the parts from `from` on and before
 * `below`. The versions are the first ones that may be in `from` and that are in `below`. Looks at
 * a few parts, however many there are. ERR_CORRUPT: none has it. */
struct version_range {
    uint32_t from, below;
    uint64_t from_version, below_version;
};
enum err segments_find_version(struct segments *segments, uint32_t partition, struct span stream,
                               uint64_t version, const struct version_range *range, uint32_t *ret_i,
                               struct index_stream *ret_stream);
/* The part that holds a sequence is the last one before *ret_below, or an older part of
 * the same segment. The segments' checkpoints say so, and their CRCs aren't checked here.
 * ERR_AGAIN. */
enum err segments_below_sequence(struct segments *segments, uint32_t partition, uint64_t sequence,
                                 uint32_t *ret_below);
/* The partition's next sequence when the segment began, likewise unchecked. */
enum err segments_start(struct segments *segments, uint64_t segment, uint32_t partition,
                        uint64_t *ret_next_seq);
/* The part that has the first event at or above a position, or an earlier one. ERR_AGAIN. */
enum err segments_guess_position(struct segments *segments, uint64_t position,
                                 uint32_t *ret_i);
/* Of the i-th part's file (struct segment_header). Errors as of wal_header_peek; ERR_AGAIN. */
enum err segments_edition(struct segments *segments, uint32_t i, uint64_t *ret_edition);
/* How many parts, from the oldest on, are proven to have no event above a position. It bisects the
 * segments' checkpoints, and reads each of them once at most. ERR_AGAIN. */
enum err segments_count_up_to(struct segments *segments, uint64_t position,
                              uint32_t *ret_count);
/* The next candidate for an event id, newest part first; begin with `left` = all parts, and the
 * later fields 0. Errors as above, when all whole parts have been searched. */
struct event_search {
    uint32_t from; /* the parts before this one are known not to have the id */
    uint32_t left; /* parts not done */
    uint32_t skip; /* candidates seen in the part at hand */
    bool holed;    /* met a damaged stretch */
};
enum err segments_find_event(struct segments *segments, const struct uuid *event_id,
                             struct event_search *search, uint64_t *ret_segment,
                             uint32_t *ret_position);

/* Where in the i-th part there may be events with any of these names: anywhere, as long as no file
 * tells. If it is missing or damaged, it will be made. ERR_AGAIN. */
enum err segments_find_names(struct segments *segments, uint32_t i, const struct span *names,
                             uint32_t count, struct stretches *ret_stretches);
/* The names of the i-th part's events. ERR_NOTFOUND: no file tells them; it will be made, as above.
 * ERR_AGAIN. */
enum err segments_list_names(struct segments *segments, uint32_t i,
                             struct index_names *ret_names);

/* index_find_term and index_seek_term in the i-th part, with terms of segments->term_space. A part
 * that is known to have no tags isn't opened. After ERR_CORRUPT the caller calls segments_rebuild,
 * and looks again. Damaged stretches between parts (hole_before) are the caller's to notice. What
 * lookups cost shows in pager->reads. */
enum err segments_find_term(struct segments *segments, uint32_t i, uint64_t term,
                            struct term_list *ret_list);
enum err segments_seek_term(struct segments *segments, uint32_t i, struct term_list *list,
                            uint32_t from, bool backward, uint32_t *ret_position);
/* A hint: the term will be looked up in each of the parts from `from` on and before `below`. */
void segments_expect_term(const struct segments *segments, uint64_t term, uint32_t from,
                          uint32_t below);

/* --- building.c --- */
/* This further index of the part is to be made. */
void building_want(struct segments *segments, struct segment *segment, enum segment_file_kind kind);
/* All of them are: it has new index files. */
void building_want_all(struct segments *segments, struct segment *segment);
/* Starts to make the next one. Nothing waits for it. */
void building_turn(struct segments *segments);

/* --- walk.c --- */
/* How many streams there are. */
uint64_t segments_streams(const struct segments *segments);
/* Adds the streams of indexes in memory whose first event lies before `end`. */
void segments_list_memory(const struct segments *segments, struct lsn end, struct begun_list *list);
/* Lists the streams of a range of hashes in all segments. The first group is set before. */
struct stream_walk {
    struct job job;
    struct begun_list list; /* empty, with `from` and `wanted`; at the end the streams */
    struct lsn end;         /* as above */
    void (*done)(void *ctx, enum err err);
    void *ctx;

    bool running;
    uint64_t sealed;   /* segments->sealed when it began */
    uint64_t *numbers; /* of the segments in files, of which `left` are to be read */
    uint32_t left;
    struct format_salt salt;
    struct segments *segments;
    enum err err;
};
/* Calls walk->done later. Damaged indexes are built anew. */
void segments_walk(struct segments *segments, struct stream_walk *walk);
void segments_walk_release(struct stream_walk *walk);
/* The next stream of the cursor's segment. ERR_NOTFOUND: there is none; ERR_CORRUPT: the segment
 * isn't whole. */
enum err segments_next_stream(struct segments *segments, struct stream_cursor *cursor);

/* --- summaries.c --- */
void summaries_open(struct segments *segments);
/* Makes or opens the summary that this segment belongs to, if all its segments are sealed. */
void summaries_update(struct segments *segments, uint64_t segment);
/* The summary that this segment belongs to has no usable file: makes it, if it can be made. */
void summaries_remake(struct segments *segments, uint64_t segment);
void summaries_release(struct segments *segments);
/* True: the summary of the last of the `left` parts knows that none of them has it; *left moves
 * to before them. The same where its page must come from the disk, which sets *waits. */
bool summaries_skip_stream(struct segments *segments, uint32_t partition, struct span stream,
                           uint32_t *left, bool *waits);
bool summaries_skip_event(struct segments *segments, const struct uuid *event_id, uint32_t *left,
                          bool *waits);
/* The summary that covers the i-th part, valid until the next call; NULL: none can be used. It
 * stands for INDEX_SUMMARY_SEGMENTS parts from *ret_first on, without damaged stretches. */
struct index_summary *summaries_of_part(struct segments *segments, uint32_t i, uint32_t *ret_first);
