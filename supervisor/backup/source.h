/* A *source* is a backup as `sierradb restore` reads it, and a *choice* is its log of one bucket. A
 * check that returns false has printed a message to stderr. */
#pragma once

#include "bucketd/core/log/log.h"
#include "supervisor/backup/store.h"
#include "supervisor/node/meta.h"

struct source {
    struct store store;
    /* The backup was just unpacked from an archive. It has no checksums, and its logs go on beyond
     * `position`. */
    bool is_unpacked;
    struct meta *meta;
    json_t *facts;     /* backup.json */
    uint64_t position; /* The backup has `$all` up to here; 0: it is no consistent cut. */
    uint64_t begun_ms; /* The backup has all that was acknowledged before; 0: unknown. */
};

/* One backup's log of one bucket. */
struct choice {
    const struct source *source; /* NULL: no backup has it */
    uint64_t idx, term, commit_idx, events;
    uint64_t segments;
    int lookup_errno;       /* the error that has ended the count of segments, or 0 */
    const json_t *warnings; /* the warnings of an incomplete backup; may be NULL */
    bool corrupt;           /* Some of the segments are corrupt. */
    bool end_lost;          /* The log went on beyond `idx`. */
    bool may_lag;           /* The log is a replica's, and may lack its last entries. */
    /* The remaining fields are for an unpacked log. A cut keeps the entries up to `kept`, unless
     * its idx is 0. */
    struct wal_point kept;
    uint64_t kept_segment;
    uint64_t reached; /* the position of its last event, before any cut */
    const char *note; /* a warning that leaves the data complete; may be NULL */
    /* The records of the deletions beyond a lost end, in hexadecimal; may be NULL. */
    const char *dropped_deletions;
    bool lacks_groups, lacks_emptied_prepares; /* The log needn't be searched for these. */
};

/* Reads the backup's description from source->store.dir. Its logs are checked later, when it is
 * known which are needed. The caller calls source_close either way. */
bool source_open(struct source *source);
/* Reads only backup.json, of a backup that may be damaged, and prints nothing. `facts` stays NULL
 * if that file is missing or corrupt. Returns false if the directory is no backup. */
bool source_open_damaged(struct source *source);
void source_close(struct source *source);
/* Prints what is wrong with a backup to stderr, and returns false. */
bool source_refuse(const char *format, ...) __attribute__((format(printf, 1, 2)));
/* Does the same for files that are missing or corrupt, and names the way out. */
bool source_refuse_damaged(const struct source *source, struct span problem);
/* Returns the identity of this bucket's files, without segment_bytes. */
struct wal_config source_log(const struct source *source, uint32_t bucket);
/* Returns what the backup has of the bucket, or a zeroed struct. */
struct choice choice_of(const struct source *source, uint32_t bucket);
/* Checks that all of the log's segments could be counted. */
bool choice_check(const struct choice *choice, uint32_t bucket);
/* Checks that the log has no stray segment (inventory.h), which older versions have copied. */
bool choice_check_strays(const struct choice *choice, uint32_t bucket);
/* Checks that a log with this many events has all that backup.json names, or is known to be
 * corrupt. */
bool choice_check_events(const struct choice *choice, uint32_t bucket, uint64_t events);
/* Returns true if `other` is the better log of the same bucket. `other` may be zeroed. */
bool choice_is_behind(const struct choice *one, const struct choice *other);
