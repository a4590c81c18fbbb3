/* One segment's index, in either of two forms with one interface: in memory (the open segment, and
 * a sealed one until its files are written) or in three immutable files (eidx, sidx, pidx). A
 * segment with tags has a fourth one (terms.h).
 *
 * A position is the offset of an event in data.evts. The index knows
 * nothing of watermarks: the caller filters by sequence.
 *
 * Streams are found by (partition, stream id); the partition key is stored with them: a stream has
 * one owner key in its partition. A segment knows only the versions of a stream that lie in it:
 * first_version .. first_version + count - 1, without holes. The same for a partition's sequences.
 * The newest segment that knows a stream also tells where it begins. One in which a stream is
 * trimmed knows it even without any of its events: then first_version is its next one.
 *
 * Files: header, bloom filter, tables; a CRC32C per 4 KiB page in a table at the end, itself CRC'd.
 * A page is read and checked when it is wanted and not in memory, so that opening costs little and
 * damage is never believed: a lookup that meets a bad page returns ERR_CORRUPT, and the owner
 * rebuilds the file from data.evts. */
#pragma once

#include "bucketd/core/env.h"
#include "bucketd/core/log/deletion.h"
#include "bucketd/core/log/format.h"

struct index;
struct index_cache;
struct index_file;
struct begun_list;

struct index_event {
    struct uuid event_id;
    uint32_t partition;
    uint64_t sequence;
    uint64_t version;
    struct uuid partition_key;
    struct span stream;
    struct span name, event_tags; /* the name matters only with tags (terms.h) */
    uint32_t position;
};

/* Where an index file has the positions of a stream or partition, as its entry says. */
struct index_list {
    uint32_t at, count;
};

struct index_stream {
    struct uuid partition_key;
    uint64_t first_version;
    uint32_t count;
    uint32_t slot;  /* for index_stream_position */
    uint64_t first; /* the versions below it are trimmed, as of the segment's end */
    struct index_list list;
};

struct index_partition {
    uint64_t first_seq;
    uint32_t count;
    uint32_t slot; /* for index_partition_position */
    struct index_list list;
};

/* --- in memory --- */
/* hash_seed: a secret of the process, so that clients can't choose colliding keys. salt: of the
 * bucket. */
struct index *index_new(uint64_t hash_seed, const struct format_salt *salt);
/* Events come in log order: versions and sequences ascend by one within a stream and a partition
 * (ASSERTed). */
void index_add(struct index *index, const struct index_event *event);
/* With the newest event, a stream of its partition begins at `first`. */
void index_trim(struct index *index, uint32_t partition, const struct deletion *deletion);
/* Takes the newest event back, with what it has trimmed (used when a tail is cut). */
void index_pop(struct index *index);
/* After the last index_pop of a cut: takes back the terms of all those events, in one walk. */
void index_end_cut(struct index *index);
uint32_t index_event_count(const struct index *index);
/* Adds the streams that begin here (begun.h), with their first event below this offset in
 * data.evts.
 */
void index_list_begun(const struct index *index, uint64_t below, struct begun_list *list);
/* Bytes of memory held, without pages in the index cache. */
size_t index_memory(const struct index *index);

/* --- in files --- */
#define INDEX_FILES 3
extern const char
    *const index_file_names[INDEX_FILES]; /* "index.eidx", "partition.pidx", "stream.sidx" */
#define INDEX_TERMS_FILE "tag.tidx" /* only where the segment has terms */

/* Writes the files of an in-memory index into `dir` ("segments/0000000003"), each as
 * <name>.new, synced, renamed; then the directory is synced. Runs in a job: the index must not
 * change meanwhile (lookups may go on). `salt` names the segment (where is ignored). */
enum err index_write(const struct index *index, struct disk *disk, const char *dir,
                     const struct format_salt *salt);
/* The index whose files are in `dir`. Nothing is read yet: each lookup opens the file that it
 * needs, and returns ERR_CORRUPT if that is missing. The cache gets the pages, unless it is NULL.
 */
struct index *index_attach(struct disk *disk, const char *dir, const struct format_salt *salt,
                           struct index_cache *cache);
/* Whether index files were made from the data.evts beside them. Until that is known, each file is
 * compared with the data when it is opened, and a foreign one counts as corrupt. Files are believed
 * where the data can't tell, because it is missing or corrupt itself. */
enum index_origin { ORIGIN_UNKNOWN, ORIGIN_OWN, ORIGIN_FOREIGN };
/* Returns ORIGIN_UNKNOWN if one of the three files can't be opened. */
enum index_origin index_find_origin(struct disk *disk, const struct format_salt *salt);
/* Spares an index in files that comparison. */
void index_set_own(struct index *index);
/* Reads the heads of the three files. The counts of an index in files are known only afterwards.
 * ERR_NOTFOUND: one is missing; ERR_CORRUPT: a header or size is wrong, or the salt is another's;
 * ERR_IO. */
enum err index_open_files(struct index *index);
/* Both, without a cache. */
enum err index_open(struct disk *disk, const char *dir, const struct format_salt *salt,
                    struct index **ret_index);
/* What a start needs of a segment's index: it reads the head of one file. Errors as above. */
struct index_counts {
    uint32_t begun, terms; /* as index_begun and index_term_count */
    bool has_trims;
};
enum err index_peek(struct disk *disk, const struct format_salt *salt,
                    struct index_counts *ret_counts);
bool index_in_files(const struct index *index);
/* False: lookups of partitions all wait for the head of their file. */
bool index_has_partitions_open(const struct index *index);
/* How many streams begin in the segment; both forms. */
uint32_t index_begun(const struct index *index);
/* Walks every page: ERR_CORRUPT where one is damaged or the tables contradict each other;
 * ERR_NOTFOUND: tag.tidx is missing. For `verify`. */
enum err index_check_all(struct index *index);

/* Frees memory; the files stay. */
void index_free(struct index *index);

/* --- lookups, both forms ---
 * Several threads may look up at once in an index in memory, while nobody adds or pops. What
 * index_find_stream and index_find_partition return is valid until the next index_pop, and only for
 * this index. */
/* ERR_OK, ERR_NOTFOUND, ERR_CORRUPT; ERR_AGAIN if the disk is the pager's.
 * Files match an event id by 32 bits of its hash and more:
 * *ret_position is a candidate whose id the caller compares; `skip` = how many candidates to pass
 * over (0 at first). In memory the id itself is compared. */
enum err index_find_event(struct index *index, const struct uuid *event_id, uint32_t skip,
                          uint32_t *ret_position);
/* Exact: the stream id itself is compared. */
enum err index_find_stream(struct index *index, uint32_t partition, struct span stream,
                           struct index_stream *ret_stream);
enum err index_find_partition(struct index *index, uint32_t partition,
                              struct index_partition *ret_partition);
/* i-th event of the stream (partition) in this segment, i < count. */
enum err index_stream_position(struct index *index, const struct index_stream *stream, uint32_t i,
                               uint32_t *ret_position);
enum err index_partition_position(struct index *index, const struct index_partition *partition,
                                  uint32_t i, uint32_t *ret_position);

/* A walk over the streams of one segment, in no order. All but `segment` begins as zeros. */
struct stream_cursor {
    uint64_t segment;
    uint32_t at;
    bool in_files; /* what `at` counts in. If the index changes its form, the walk begins again */
    /* The stream that it has come to. */
    uint32_t partition;
    struct index_stream stream;
    uint8_t name_len;
    uint8_t name[STREAM_ID_LEN_MAX];
};
static inline struct span stream_cursor_name(const struct stream_cursor *cursor)
{
    return span_of(cursor->name, cursor->name_len);
}
/* Moves on to the next one. ERR_NOTFOUND: there is none; ERR_CORRUPT. */
enum err index_next_stream(struct index *index, struct stream_cursor *cursor);

/* --- names of events --- */

#define INDEX_NAMES_FILE "name.nidx"

/* That file of a segment tells which names its events have, and where in data.evts those of a name
 * lie. It is made behind the index files, in a job: it needs them and the data. `salt` names the
 * segment. ERR_NOTFOUND, ERR_CORRUPT: of what it is made from. */
enum err index_names_write(struct disk *disk, const struct format_salt *salt);
/* Makes it in memory and compares. ERR_CORRUPT: the file isn't what it should be; ERR_NOTFOUND:
 * there is none. For `verify`. */
enum err index_names_check(struct disk *disk, const struct format_salt *salt);

/* Where the events of some names lie. */
struct stretches {
    uint64_t set;   /* bit i: there may be one between i times `bytes` and the next bit's place */
    uint64_t bytes; /* 0: there may be one anywhere */
};
static inline bool stretches_have(const struct stretches *stretches, uint32_t position)
{
    if (stretches->bytes == 0 || position / stretches->bytes >= 64)
        return true;
    return (stretches->set >> position / stretches->bytes & 1) != 0;
}
/* Where the next of them may begin behind this position, which is in none of them; UINT64_MAX:
 * there is none. Backwards: where the one before ends; 0: there is none. */
uint64_t stretches_next(const struct stretches *stretches, uint32_t position, bool backward);
/* Those of any of the names. ERR_NOTFOUND: there is no such file, or the index is in memory;
 * ERR_CORRUPT: it is damaged, or made for another index. */
enum err index_find_names(struct index *index, const struct span *names, uint32_t count,
                          struct stretches *ret_stretches);

/* All names of a segment. Valid until the next look at another segment's index. */
#define INDEX_NAMES_MAX 4096u
struct index_names {
    struct index_file *file;
    uint32_t next, count;   /* count 0: there are too many, so that nobody knows which */
    uint64_t stretch_bytes; /* as in struct stretches */
};
struct index_name {
    struct rec_name_count count;
    uint64_t stretches; /* the set of struct stretches */
};
/* Errors as above. */
enum err index_list_names(struct index *index, struct index_names *ret_names);
/* False: that was the last one. */
bool index_names_next(struct index_names *names, struct index_name *ret_name);
/* Ascending. */
void index_sort_positions(uint32_t *positions, uint32_t count);

/* It was made (again): the next lookup opens it. */
void index_renew_names(struct index *index);

/* --- summaries --- */

/* What event ids, streams and terms a whole run of segments holds: one look spares that many, so
 * that what isn't there (a new stream, an unknown id) or is old stays cheap to find however many
 * segments there are. Made from the index files of INDEX_SUMMARY_SEGMENTS segments, the first a
 * multiple of that. */
#define INDEX_SUMMARY_SEGMENTS 32u

struct index_summary;

/* Beside the segments that they sum up: they go where those go. */
#define INDEX_SUMMARY_DIR "segments/summaries"
/* segments/summaries/<first>-<disk id>.sum: of another log on this disk nothing may be believed. */
#define INDEX_SUMMARY_PATH 56u
void index_summary_path(uint64_t first, uint64_t disk_id, char path[static INDEX_SUMMARY_PATH]);
/* Builds that file; salt->segment is the first. Runs in a job. ERR_NOTFOUND, ERR_CORRUPT: of an
 * index file. */
enum err index_summary_write(struct disk *disk, const struct format_salt *salt,
                             uint64_t disk_id);
/* As index_attach: the first lookup opens the file. */
struct index_summary *index_summary_attach(struct disk *disk, const struct format_salt *salt,
                                           uint64_t disk_id, struct index_cache *cache);
/* Opens it at once, without a cache. ERR_NOTFOUND, ERR_CORRUPT, ERR_IO. */
enum err index_summary_open(struct disk *disk, const struct format_salt *salt, uint64_t disk_id,
                            struct index_summary **ret_summary);
/* It can be opened. */
bool index_summary_exists(struct disk *disk, const struct format_salt *salt, uint64_t disk_id);
void index_summary_free(struct index_summary *summary);
/* ERR_NOTFOUND: in none of the segments; ERR_AGAIN. ERR_OK also after a fault. */
enum err index_summary_find_event(struct index_summary *summary,
                                  const struct uuid *event_id);
enum err index_summary_find_stream(struct index_summary *summary, uint32_t partition,
                                   struct span stream);
/* Not ERR_OK: a look met a bad page or no file, so it should be made anew. */
enum err index_summary_fault(const struct index_summary *summary);

#define INDEX_LINE_FIELDS_MAX 9u

struct index_field {
    const char *key;
    enum { INDEX_FIELD_NUMBER, INDEX_FIELD_HEX, INDEX_FIELD_RANGE, INDEX_FIELD_UUID } type;
    int digits;            /* at least so many, with leading zeros */
    uint64_t number, last; /* last: of a range */
    const struct uuid *uuid;
};

/* One line of `sierradb dump`. */
struct index_line {
    const char *word;        /* what it describes; NULL: its first key says that */
    const struct span *name; /* of a stream or an event type; or NULL */
    bool is_detail;          /* of the last line that isn't */
    struct index_field fields[INDEX_LINE_FIELDS_MAX + 1]; /* up to one without a key */
};

/* Describes any index file or summary line by line, checking all of it. */
enum err index_walk(struct span file, void (*line)(void *ctx, const struct index_line *line),
                    void *ctx);
/* The same as text. */
enum err index_dump(struct span file, void (*line)(void *ctx, const char *text),
                    void *ctx);
