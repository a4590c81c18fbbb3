/* A backup as `sierradb restore` reads it, and what it has of each bucket. */
#pragma once

#include "bucketd/core/log/log.h"
#include "supervisor/backup/store.h"
#include "supervisor/node/meta.h"

struct source {
    struct store store;
    /* It was just made of an archive: it has no sums, and its logs go on behind `position`. */
    bool is_unpacked;
    struct meta *meta;
    json_t *facts;     /* backup.json */
    uint64_t position; /* its events are `$all` up to here; 0: it is no consistent cut */
    uint64_t begun_ms; /* it has what was acknowledged before this time; 0: unknown */
};

/* Where a bucket is taken from. */
struct choice {
    const struct source *source; /* NULL: no backup has it */
    uint64_t idx, term, commit_idx, events;
    uint64_t segments;
    int lookup_errno;       /* not 0: this error has ended the count of segments */
    const json_t *warnings; /* of an incomplete backup; may be NULL */
    bool corrupt;           /* some of the segments are */
    /* Only of an unpacked log. A cut keeps the entries up to `kept`; idx 0: none. */
    struct wal_point kept;
    uint64_t kept_segment;
    uint64_t reached; /* the position of its last event, before any cut */
    const char *note; /* a warning that leaves the data complete; may be NULL */
    bool lacks_groups, lacks_emptied_prepares; /* so it needn't be searched for them */
};

/* Reads what source->store.dir says of itself; its logs are checked when it is known which are
 * needed. False: a message went to stderr. source_close follows either way. */
bool source_open(struct source *source);
void source_close(struct source *source);
/* Says on stderr what is wrong with a backup. Returns false. */
bool source_refuse(const char *format, ...) __attribute__((format(printf, 1, 2)));
/* Whose files those of this bucket are. It has no segment_bytes. */
struct wal_config source_log(const struct source *source, uint32_t bucket);
/* What it has of the bucket; zeroed if nothing. */
struct choice choice_of(const struct source *source, uint32_t bucket);
/* Whether all its segments were counted. False: a message went to stderr. */
bool choice_check(const struct choice *choice, uint32_t bucket);
/* Whether a log with so many events is all that backup.json names. False: as above. */
bool choice_check_events(const struct choice *choice, uint32_t bucket, uint64_t events);
/* Both are of the same bucket; `other` may be zeroed. */
bool choice_is_behind(const struct choice *one, const struct choice *other);
