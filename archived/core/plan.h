/* The planner makes one bucket's archived objects agree with the log of the bucket's leader. It
 * uploads new entries (*shipping*), and lost ones again; both are *urgent*. The rest is
 * *maintenance*: it merges and deletes objects, reads them back (the *scrub*), and proves that
 * erased content has left the archive. docs/internals/archive-format.md gives the reasons for the
 * rules.
 *
 * The planner is pure. The caller takes a step from plan_next, carries it out, and reports through
 * plan_on_*. Nothing is written or deleted until each listed object is *judged*: its hash chain
 * shows whether it belongs to this log.
 *
 * The planner needs no lease. Former leaders may run their own plans meanwhile, with outdated
 * listings, and their requests may arrive late. That is safe because an object is deleted only once
 * objects of higher rank (name.h) have all its entries. All times are milliseconds of one monotonic
 * clock. */
#pragma once

#include "archived/core/versions.h"
#include "common/assert.h"
#include "proto/archive.h"

/* The most steps of a plan that run side by side. */
#define PLAN_SLOTS 3U

/* The budget for reading the archive back. */
struct scrub_config {
    /* Reads are paced by this upload interval, so they cost a fixed share of what uploads do. */
    uint64_t interval_ms;
    uint64_t pass_ms;     /* the least time between the beginnings of two passes */
    uint64_t bytes_per_s; /* the budget of all buckets together; 0 turns reading off */
    uint32_t bucket_count;
};

struct plan_config {
    uint64_t object_bytes; /* the limit for an object's plain entries, unless one entry has more */
    uint64_t merge_count;  /* how many small objects become one */
    uint64_t list_ms;      /* the time between routine listings */
    uint64_t in_flight_ms_max; /* how long a request without a reply may still take effect */
    uint64_t interval_ms;      /* the unit of the pauses after failures */
    /* archive.undo_ms, how long content stays after compaction has removed it from the log, and
     * archive.storage_keeps_ms, how long the storage keeps deleted objects */
    uint64_t undo_ms, keeps_ms;
    uint64_t key_id;
    struct span old_key_ids; /* uint64_t: objects with these keys are encrypted again */
    struct scrub_config scrub;
};

/* The leader's facts about its log. */
struct log_facts {
    uint64_t commit_idx;
    int64_t confirmed_ms;   /* Nothing further was committed by then, under any leader. */
    uint64_t erased_idx;    /* No replica has content that the entries up to here erase. */
    uint64_t rewritten_idx; /* No later entry is in a segment that was rewritten. */
};

/* A consistent cut (supervisor/backup/align.h) is a position in the global order where a restore
 * can end. The two indexes are the bucket's commit index before and after that position was read.
 * The bucket's part ends at first_idx, or with its last transaction at or below the position,
 * whichever is later. */
struct cut {
    uint64_t first_idx, second_idx;
    uint64_t position; /* 0 if there is none; the cut then ends at first_idx */
    int64_t taken_ms;  /* a time before first_idx was read */
};

/* Each comment says what the caller does, and which function gets the result. */
enum step_kind {
    STEP_WAIT,    /* wait until `until_ms`, or for news */
    STEP_LIST,    /* list the bucket's folder; plan_on_listed */
    STEP_LOCATE,  /* read the log's hash chain at `last`; plan_on_located */
    STEP_WRITE,   /* read the entries, as many as fit; plan_on_read; put them; plan_on_stored */
    STEP_COMPARE, /* read the entries; plan_on_compared */
    STEP_DELETE,  /* delete `object`; plan_on_deleted */
    STEP_FETCH,   /* get `object`, and check its tag; plan_on_fetched */
    STEP_CHECK_RETENTION, /* look for other generations or versioning; plan_on_retention_checked */
    STEP_LIST_VERSIONS,   /* list a page after plan.versions.scan.after; plan_on_versions */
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
    WORK_PROVE,   /* the proof that erased content is gone */
    WORK_UNMARK,  /* deleting superseded markers */
    WORKS
};

/* Why the scrub reads an object: as a periodic probe of recent uploads, in a pass through all
 * objects, or to tell whether the storage refuses one object or all (enum suspicion). */
enum scrub_reader { READER_PROBE, READER_PASS, READER_SUSPICION };

struct step {
    enum step_kind kind;
    enum work work;
    unsigned slot;
    bool is_urgent;
    bool is_retry; /* The step retries a deletion or a rewrite that has failed. */
    /* The entries were rewritten since the step began. Set only in plan.running. */
    bool is_outdated;
    uint64_t erased_idx; /* the log's erased_idx when the step began */
    int64_t begun_ms, until_ms;
    uint64_t after, last; /* the entries to read */
    struct cut cut;       /* If the cut has a position, read on after `last` to the cut's end. */
    /* The archive will have the entries up to here. A prepare whose content compaction has removed
     * must be settled by then, or a restore would lack its transaction's events. */
    uint64_t settled_by_idx;
    bool ships;      /* The step uploads new entries, and may complete a cut. */
    uint64_t level;  /* the merge level of the object to upload */
    uint64_t key_id; /* the key for the chains and the hash of a reading */
    struct object_name object;
    struct marker_name marker;
    enum scrub_reader reader;
};

/* The entries that were read for a step. */
struct reading {
    struct object_name name; /* has `after`, `last`, their chains, the size and the hash */
    bool is_complete;        /* The reading didn't end early. */
    bool lacks_parts;        /* A compacted prepare isn't settled by the step's settled_by_idx. */
};

/* How a step has ended. */
struct step_result {
    /* ERR_READ means that no request was made, and ERR_IO that an operator is needed. After any
     * other error, the step may work soon. */
    enum err err;
    const char *error;
    uint32_t random; /* spreads the retries of many buckets */
};

/* The backoff of one kind of work. It is zeroed while nothing fails. */
struct backoff {
    int64_t failing_since_ms;
    unsigned failures; /* consecutive failures */
    int64_t resume_ms; /* No step begins before this time. */
    int64_t retry_ms;  /* No failed deletion or rewrite is retried before this time. */
    /* While a retry is chosen, the objects that failed at this time may be taken again. */
    int64_t offered_ms;
};

enum plan_state {
    PLAN_UNLISTED, /* The leader has no listing yet. */
    PLAN_JUDGING,  /* The leader doesn't know yet whether the archive ends in its log. */
    PLAN_BLOCKED,  /* The archive ends in another log: no writes. Each listing is judged anew. */
    PLAN_JOINED,   /* The archive ends in this log. The state lasts to the end of the term. */
};

/* Whether the planner knows if the storage keeps copies of deleted objects. */
enum retention_check {
    RETENTION_UNCHECKED,
    RETENTION_OUTDATED, /* There has been a listing since the last check. */
    RETENTION_CHECKED,
};

/* The findings about the storage's old versions in this term. */
struct version_proof {
    uint64_t proven_idx; /* No old version has content that the entries up to here erase. */
    struct version_scan scan;
    int64_t resume_ms;           /* when the scan goes on */
    bool is_blocked, is_refused; /* the outcome of the scan's last page */
};

/* An object that the storage refuses counts as damaged only if it is refused again after another
 * one was served. Otherwise the credentials or the storage are at fault. */
enum suspicion {
    SUSPICION_NONE,
    SUSPICION_REFUSED, /* The storage has refused the suspect. */
    SUSPICION_ALONE,   /* The storage has served another object since. */
};

struct scrub {
    int64_t due_ms[READER_SUSPICION]; /* when the probe, and the pass, read next */
    uint64_t probe_number;            /* the highest object number when the last probe ended */
    int64_t pass_ms;                  /* when the current pass began, or 0 */
    uint64_t from_idx;                /* the entry at which that pass began */
    int64_t next_pass_ms;
    int64_t scrubbed_ms; /* when the last complete pass began, or 0 */
    enum suspicion suspicion;
    struct object_name suspect;
    bool had_last_turn; /* The other maintenance goes first now. */
};

/* Damage that was found. For a gap, `object` has only `after` and `last`. */
struct finding {
    enum damage damage;
    struct object_name object;
    bool is_gap, is_total; /* is_total means that the listing was empty. */
    int64_t found_ms;
};

/* A new plan is zeroed, except for `config`. plan_on_lead begins its work. */
struct plan {
    struct plan_config config;
    struct listing listing; /* may be set from a cache before the first step */
    struct log_facts log;
    uint64_t number; /* the highest object number that is known or was used */

    enum plan_state state;
    /* when the last listing began and ended, and when the next one is due */
    int64_t listed_from_ms, listed_ms, list_at_ms;

    struct step running[PLAN_SLOTS]; /* zeroed where a slot is free */
    struct backoff backoffs[WORKS];

    /* The cut to ship, and one that waits until that is finished. A first_idx of 0 means no cut. */
    struct cut cut, next_cut;
    bool is_cut_begun;
    int64_t current_ms; /* The archive has all that was committed by then; 0 if unknown. */
    bool rewrites_wait; /* A reading had lacks_parts, so rewrites wait for the next cut. */

    struct scrub scrub;
    struct finding finding; /* the latest */
    bool suspects_loss;     /* The last listing lacked entries, and is being made again. */
    uint64_t cold_number;   /* Cold objects with a higher number wait for cold_until_ms. */
    int64_t cold_until_ms;

    /* Uploads without a reply, also those of former leaders, may take effect until then. */
    int64_t in_flight_until_ms;
    /* The listing lacks no object with content that the entries up to here erase. */
    uint64_t listed_erased_idx;
    enum retention_check retention_check;
    enum archive_wait kept; /* the result of that check */
    int64_t retention_checked_ms;
    struct version_proof versions;
};

struct plan_status {
    uint64_t idx;      /* The archive has all entries up to this one. */
    uint64_t position; /* the latest cut among those entries */
    int64_t current_ms;
    uint64_t stored_bytes;
    const struct listed *newest; /* the newest object that isn't damaged, or NULL */
    bool is_damaged;             /* Entries after `idx` wait for their repair. */
    enum archive_state state;
    uint64_t erased_idx;     /* The archive has nothing that the entries up to here erase. */
    enum archive_wait waits; /* the reason why later erasures wait */
};

void plan_release(struct plan *plan);
/* Begins a term in which this replica leads. No step may be running. */
void plan_on_lead(struct plan *plan, int64_t now_ms);
/* Reports that the bytes of these entries may have changed. Call it before the facts that follow
 * from that change, and before any reading of the new bytes. */
void plan_on_rewritten(struct plan *plan, uint64_t after, uint64_t last);
void plan_on_log(struct plan *plan, const struct log_facts *facts);
void plan_on_cut(struct plan *plan, const struct cut *cut);
/* Ends the backoff of urgent work by this time. */
void plan_retry_by(struct plan *plan, int64_t at_ms);

/* Begins the next urgent step, or the next one of maintenance, in a slot that is free. Unless it is
 * a STEP_WAIT, its results follow, and then plan_on_ended. */
struct step plan_next(struct plan *plan, unsigned slot, bool is_urgent, int64_t now_ms);
/* Takes over the listing, which must be sorted. */
void plan_on_listed(struct plan *plan, const struct step *step, struct listing *listing,
                    int64_t now_ms);
void plan_on_located(struct plan *plan, const struct step *step, uint64_t chain);
/* Completes the name in `reading`. Returns false if nothing is to be uploaded. */
bool plan_on_read(struct plan *plan, const struct step *step, struct reading *reading);
void plan_on_stored(struct plan *plan, const struct step *step, const struct reading *reading,
                    uint64_t bytes, int64_t now_ms);
void plan_on_compared(struct plan *plan, const struct step *step, const struct reading *reading);
void plan_on_deleted(struct plan *plan, const struct step *step);
/* `bytes` is how many were downloaded. */
void plan_on_fetched(struct plan *plan, const struct step *step, enum damage damage, uint64_t bytes,
                     int64_t now_ms);
/* `kept` is ARCHIVE_WAIT_NONE, or says why deleted content may still be there. */
void plan_on_retention_checked(struct plan *plan, enum archive_wait kept, int64_t now_ms);
/* `folder` is the bucket's, as GENERATION/BUCKET/. */
void plan_on_versions(struct plan *plan, struct version_page *page, const char *folder,
                      int64_t now_ms);
void plan_on_marked(struct plan *plan, const struct step *step, int64_t now_ms);
void plan_on_unmarked(struct plan *plan, const struct step *step);
/* Ends a step. One that has failed has no results, but it may have taken effect, or still do so. */
void plan_on_ended(struct plan *plan, const struct step *step, const struct step_result *result,
                   int64_t now_ms);

struct plan_status plan_status(const struct plan *plan, int64_t now_ms);
/* Aborts if the plan contradicts itself. It looks at every object, so it is for tests. */
void plan_check_invariants(const struct plan *plan);
