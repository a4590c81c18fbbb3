/* Makes one bucket's objects agree with the log of its leader. Pure: facts and results go in, and
 * steps come out. docs/internals/archive-format.md gives the reasons for its rules.
 *
 * It needs no lease. Former leaders may run their own plans meanwhile, with outdated listings, and
 * their requests may arrive late. All times are milliseconds of one monotonic clock. */
#pragma once

#include "archived/core/versions.h"
#include "common/assert.h"
#include "proto/archive.h"

/* So many steps of a plan may run side by side. */
#define PLAN_SLOTS 3U

/* The budget for reading the archive back. */
struct scrub_config {
    uint64_t interval_ms; /* of uploads, so that reads cost a fixed share of their price */
    uint64_t pass_ms;     /* between the beginnings of passes, at least */
    uint64_t bytes_per_s; /* of all buckets together; 0: nothing is read */
    uint32_t bucket_count;
};

struct plan_config {
    uint64_t object_bytes;     /* of plain entries, unless one entry alone has more */
    uint64_t merge_count;      /* so many small objects become one */
    uint64_t list_ms;          /* between listings that nothing calls for */
    uint64_t in_flight_ms_max; /* a request without a reply may still take effect for so long */
    uint64_t interval_ms;      /* the unit of the pauses after failures */
    uint64_t undo_ms, keeps_ms;
    uint64_t key_id;
    struct span old_key_ids; /* uint64_t: objects with these keys are encrypted again */
    struct scrub_config scrub;
};

/* What the leader says of its log. */
struct log_facts {
    uint64_t commit_idx;
    int64_t confirmed_ms;   /* nothing further was committed by then, under any leader */
    uint64_t erased_idx;    /* no replica has content that the entries up to here erase */
    uint64_t rewritten_idx; /* no later entry is in a segment that was written anew */
};

/* A consistent cut, as supervisor/backup/align.h takes it. The bucket's part ends at first_idx, or
 * with its last transaction at or below the position, whichever is later. */
struct cut {
    uint64_t first_idx, second_idx;
    uint64_t position; /* 0: there is none, and it ends at first_idx */
    int64_t taken_ms;  /* before first_idx was read */
};

enum step_kind {
    STEP_WAIT,    /* until `until_ms`, or for news */
    STEP_LIST,    /* plan_on_listed follows */
    STEP_LOCATE,  /* read the chain behind `last`; plan_on_located */
    STEP_WRITE,   /* read the entries, as many as fit; plan_on_read; put them; plan_on_stored */
    STEP_COMPARE, /* read the entries; plan_on_compared */
    STEP_DELETE,  /* `object`; plan_on_deleted */
    STEP_FETCH,   /* get `object`, and check its tag; plan_on_fetched */
    STEP_CHECK_RETENTION, /* ask what else the storage keeps; plan_on_retention_checked */
    STEP_LIST_VERSIONS,   /* a page behind plan.versions.scan.after; plan_on_versions */
    STEP_MARK,            /* put `marker`; plan_on_marked */
    STEP_UNMARK,          /* delete `marker`; plan_on_unmarked */
};

/* The kinds of work, by priority. Each fails and backs off by itself. The first two are urgent. */
enum work {
    WORK_SHIP, /* new entries, and the listing and judging that they wait for */
    WORK_FILL, /* gaps, and the entries of damaged objects */
    WORK_LIST,
    WORK_SCRUB,
    WORK_DELETE,
    WORK_REWRITE, /* comparing, merging and replacing */
    WORK_PROVE,   /* erasures */
    WORK_UNMARK,
    WORKS
};

/* For whom the scrub reads an object. */
enum scrub_reader { READER_PROBE, READER_PASS, READER_SUSPICION };

struct step {
    enum step_kind kind;
    enum work work;
    unsigned slot;
    bool is_urgent;
    bool is_retry;       /* of a piece that was marked as failed */
    bool is_outdated;    /* only in plan.running: its entries were rewritten since it began */
    uint64_t erased_idx; /* of the log, when it began */
    int64_t begun_ms, until_ms;
    uint64_t after, last; /* the entries to read */
    struct cut cut;       /* with a position: read on behind `last` to the end of this cut */
    /* The archive will have the entries up to here. An emptied prepare must be settled by then,
     * or a restore would lack its transaction's parts. */
    uint64_t settled_by_idx;
    bool ships;
    uint64_t level;
    uint64_t key_id; /* the chains and the hash of a reading are under this key */
    struct object_name object;
    struct marker_name marker;
    enum scrub_reader reader;
};

/* What was read for a step. */
struct reading {
    struct object_name name; /* after, last, their chains, size and hash */
    bool is_complete;        /* it didn't end early */
    bool lacks_parts;        /* see settled_by_idx */
};

/* How a step has ended. */
struct step_result {
    /* ERR_READ: no request was made. ERR_IO: an operator is needed. Others: it may work soon. */
    enum err err;
    const char *error;
    uint32_t random; /* spreads the retries of many buckets */
};

/* Of one kind of work. Zeroed: nothing fails. */
struct backoff {
    int64_t failing_since_ms;
    unsigned failures;  /* in a row */
    int64_t resume_ms;  /* no step begins before */
    int64_t retry_ms;   /* no failed piece is retried before */
    int64_t offered_ms; /* while a retry is chosen: the marks of this time don't count */
};

enum plan_state {
    PLAN_UNLISTED, /* this leader has no listing yet */
    PLAN_JUDGING,  /* it doesn't know yet whether the archive ends in its log */
    PLAN_BLOCKED,  /* it doesn't, so nothing is written; each listing is judged anew */
    PLAN_JOINED,   /* it does; this lasts to the end of the term */
};

/* What is known about copies that the storage keeps of deleted objects. */
enum retention_check {
    RETENTION_UNCHECKED,
    RETENTION_OUTDATED, /* there has been a listing since the last check */
    RETENTION_CHECKED,
};

/* What the storage's old versions have shown in this term. */
struct version_proof {
    uint64_t proven_idx; /* none has content that the entries up to here erase */
    struct version_scan scan;
    int64_t resume_ms;           /* of that scan */
    bool is_blocked, is_refused; /* at its last page */
};

enum suspicion {
    SUSPICION_NONE,
    SUSPICION_REFUSED, /* the storage has refused the suspect */
    SUSPICION_ALONE,   /* it has served another object since */
};

struct scrub {
    int64_t due_ms[READER_SUSPICION]; /* for the next read of the other two readers */
    uint64_t probe_number;            /* the highest when the last probe ended */
    int64_t pass_ms;                  /* when the pass at hand began; 0: there is none */
    uint64_t from_idx;                /* where it began */
    int64_t next_pass_ms;
    int64_t scrubbed_ms; /* when the last complete pass began; 0: there is none */
    enum suspicion suspicion;
    struct object_name suspect;
    bool had_last_turn; /* the other upkeep goes first now */
};

/* Damage that was found. Of a gap, `object` has only the first and the last entry. */
struct finding {
    enum damage damage;
    struct object_name object;
    bool is_gap, is_total; /* the second: the listing was empty */
    int64_t found_ms;
};

/* Zeroed but for `config`, it is valid. plan_on_lead begins its work. */
struct plan {
    struct plan_config config;
    struct listing listing; /* may be set from a cache before the first step */
    struct log_facts log;
    uint64_t number; /* the highest that is known or was used */

    enum plan_state state;
    int64_t listed_from_ms, listed_ms, list_at_ms;

    struct step running[PLAN_SLOTS]; /* zeroed where a slot is free */
    struct backoff backoffs[WORKS];

    struct cut cut, next_cut; /* first_idx 0: there is none */
    bool is_cut_begun;
    int64_t current_ms; /* the archive has all that was committed by then; 0: not known */
    bool rewrites_wait; /* for the next cut */

    struct scrub scrub;
    struct finding finding; /* the latest */
    bool suspects_loss;     /* the last listing lacked entries, and is being made again */
    uint64_t cold_number;   /* cold objects with a higher one are repaired only after ... */
    int64_t cold_until_ms;  /* ... this time */

    int64_t in_flight_until_ms; /* objects that nobody knows of may still appear */
    uint64_t listed_erased_idx; /* the listing has all objects that matter to these erasures */
    enum retention_check retention_check;
    enum archive_wait kept; /* what that check has found */
    int64_t retention_checked_ms;
    struct version_proof versions;
};

struct plan_status {
    uint64_t idx;      /* the archive has the entries up to here ... */
    uint64_t position; /* ... and this cut */
    int64_t current_ms;
    uint64_t stored_bytes;
    const struct listed *newest; /* of those that aren't damaged; may be NULL */
    bool is_damaged;             /* entries behind `idx` wait for their repair */
    enum archive_state state;
    uint64_t erased_idx;     /* it has nothing that the entries up to here erase ... */
    enum archive_wait waits; /* ... and later erasures wait for this */
};

void plan_release(struct plan *plan);
/* This replica has become the leader. No step may be running. */
void plan_on_lead(struct plan *plan, int64_t now_ms);
/* The bytes of these entries may have changed. Tell it before the facts that follow from that, and
 * before any reading of the new bytes. */
void plan_on_rewritten(struct plan *plan, uint64_t after, uint64_t last);
void plan_on_log(struct plan *plan, const struct log_facts *facts);
void plan_on_cut(struct plan *plan, const struct cut *cut);
/* Ends the backoff of urgent work by this time. */
void plan_retry_by(struct plan *plan, int64_t at_ms);

/* Begins the next urgent step, or the next one of upkeep, in a slot that is free. Unless it is a
 * STEP_WAIT, its results follow, and then plan_on_ended. */
struct step plan_next(struct plan *plan, unsigned slot, bool is_urgent, int64_t now_ms);
/* Takes the listing, which is sorted. */
void plan_on_listed(struct plan *plan, const struct step *step, struct listing *listing,
                    int64_t now_ms);
void plan_on_located(struct plan *plan, const struct step *step, uint64_t chain);
/* Completes the name in `reading`. False: nothing is to be put. */
bool plan_on_read(struct plan *plan, const struct step *step, struct reading *reading);
void plan_on_stored(struct plan *plan, const struct step *step, const struct reading *reading,
                    uint64_t bytes, int64_t now_ms);
void plan_on_compared(struct plan *plan, const struct step *step, const struct reading *reading);
void plan_on_deleted(struct plan *plan, const struct step *step);
/* bytes: that were downloaded. */
void plan_on_fetched(struct plan *plan, const struct step *step, enum damage damage, uint64_t bytes,
                     int64_t now_ms);
/* kept: ARCHIVE_WAIT_NONE, or why deleted content may still be there. */
void plan_on_retention_checked(struct plan *plan, enum archive_wait kept, int64_t now_ms);
/* folder: the bucket's, as GENERATION/BUCKET/. */
void plan_on_versions(struct plan *plan, struct version_page *page, const char *folder,
                      int64_t now_ms);
void plan_on_marked(struct plan *plan, const struct step *step, int64_t now_ms);
void plan_on_unmarked(struct plan *plan, const struct step *step);
/* A step that has failed has no results, but it may have taken effect, or still do so. */
void plan_on_ended(struct plan *plan, const struct step *step, const struct step_result *result,
                   int64_t now_ms);

struct plan_status plan_status(const struct plan *plan, int64_t now_ms);
/* Aborts if the plan contradicts itself. It looks at every object, so it is for tests. */
void plan_check_invariants(const struct plan *plan);
