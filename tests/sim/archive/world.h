/* A world for archived/core: one bucket's log, its replicas with a
 * node each, perhaps a copy of the store that goes its own way, and a storage whose requests are
 * slow, fail, lose their replies or take effect late. Time is virtual. */
#pragma once

#include "archived/core/rounds.h"
#include "proto/recovery_point.h"
#include "tests/sim/planted/planted.h"

#define ENTRIES_MAX      2000U
#define REPLICAS         3U
#define NODES            (REPLICAS + 1) /* the last one is the copy's */
#define INTERVAL_MS      5000
#define ELECTION_MS      1000
#define IN_FLIGHT_MS_MAX 60000
#define OBSTACLE_IDX     20U
#define OWN_FOLDER       "20261230-052737-ffffff/00001/"
#define OLD_KEY_ID       1U
#define KEY_ID           3U
#define STOP_MS          5000
#define UNDO_MS          600000

/* A fault that outlasts the others, and that concerns only some of the work. */
enum obstacle {
    OBSTACLE_NONE,
    OBSTACLE_DELETE, /* the objects with one of the first entries can't be deleted */
    OBSTACLE_MERGE,  /* those entries can't be merged */
    OBSTACLE_LIST,   /* only a leader's first listing works */
    OBSTACLE_PROVE,  /* markers and retention checks fail */
    OBSTACLES
};

enum versioning { VERSIONING_OFF, VERSIONING_LISTED, VERSIONING_HIDDEN };

struct entry {
    uint64_t position; /* 0: it is no transaction */
    uint64_t size;
    uint64_t erased_by, trimmed_by; /* entries; 0: none */
    uint64_t settled_by;            /* of a prepare, which the next erasure then empties */
    int64_t committed_ms;
    int64_t emptied_ms; /* first on any replica; 0: never */
    /* For the oracles. */
    bool was_stored, had_content;
};

struct history {
    struct entry entries[ENTRIES_MAX + 1]; /* by idx */
    uint64_t last, position;
    uint64_t shared_idx; /* with the first history */
    uint64_t latest_cut; /* that the storage has had */
};

/* How far a replica has compacted, and so what an object that was read from it lacks. */
struct edition {
    uint64_t erased_idx, trimmed_idx;
};

struct stored {
    char name[OBJECT_NAME_SIZE];
    struct object_name object; /* zeroed for a marker */
    unsigned history;
    struct edition edition;
    int64_t stored_ms;
    enum damage damage;
};

struct old_version {
    const char *folder;
    struct stored stored; /* in a foreign folder, it has only a name */
    int64_t deleted_ms, expires_ms;
};

struct request {
    int64_t at_ms;
    bool deletes;
    struct stored stored;
};

/* A worker's step that waits for its reply. */
struct worker {
    bool is_busy;
    int64_t wake_ms;
    struct dispatch_task task;
    struct step step;
    int64_t read_ms;        /* an upload has read the log by then; 0: that is over */
    struct edition edition; /* that it has read */
    bool has_sent;
    struct reading reading;
    struct listing listing;
    struct version_page versions;
    char listed_to[OBJECT_NAME_SIZE];
    enum err err;
};

struct node {
    /* The replica. */
    unsigned history;
    struct edition edition;
    struct rec_archive_point point; /* the last one that it has told */
    int64_t leads_until_ms;         /* it believes so; INT64_MAX: it does lead */
    /* Its archived. */
    bool runs;
    int64_t stop_until_ms;  /* 0: it doesn't stop */
    uint64_t stop_position; /* of the store, when the stop began */
    bool has_company;       /* the other nodes stop too */
    struct rounds rounds;
    int64_t rounds_ms;
    struct dispatch dispatch;
    bool has_shipper;
    struct bucket_shipper shipper;
    struct edition told;
    struct worker workers[PLAN_SLOTS];
};

struct world {
    uint64_t random;
    int planted; /* enum planted */
    bool traces;
    const char *failure;
    int64_t now_ms;

    bool has_faults, has_fork, has_deletions, has_losses;
    bool has_laggards; /* only leaders compact, and lead long enough to confirm it */
    bool has_appends;
    bool is_staged;          /* the bucket is a child of a split that hasn't switched yet */
    bool rotates_keys;       /* while faults last, each start of archived takes either key */
    int64_t outage_until_ms; /* all requests fail */
    enum obstacle obstacle;
    bool obstacle_hangs; /* its requests fail only after a long time */
    int64_t obstacle_ms; /* when it last made one fail */
    uint64_t keeps_ms;
    int64_t undo_ms;
    struct history histories[2];
    struct node nodes[NODES];
    unsigned leader;
    bool was_stop_complete; /* the last one */
    uint64_t term;

    struct buf objects;  /* struct stored */
    struct buf requests; /* struct request: on their way */
    enum versioning versioning;
    struct buf old_versions;       /* struct old_version, also those that have expired */
    int64_t generation_expires_ms; /* the versions of a removed one */
    uint64_t puts, lists, version_lists, fetches;
    bool has_frozen;
    struct recovery_point point;
    int64_t point_told_ms, faults_until_ms;
    uint64_t confirmed_idx; /* the highest erasure that a leader has called gone */
};

static inline uint64_t draw(struct world *world, uint64_t bound)
{
    world->random = world->random * 6364136223846793005U + 1442695040888963407U;
    return (world->random >> 33U) % bound;
}

static inline int64_t earlier(int64_t one, int64_t other)
{
    return one < other ? one : other;
}

static inline size_t stored_count(const struct world *world)
{
    return BUF_COUNT(struct stored, &world->objects);
}

static inline struct stored *stored_at(const struct world *world, size_t i)
{
    return &BUF_ITEMS(struct stored, &world->objects)[i];
}

/* --- log.c --- */
void log_append(struct world *world, struct history *history);
void log_compact(struct world *world, struct node *node);
bool log_has_content(const struct entry *entry, struct edition edition);
uint64_t log_chain(const struct world *world, unsigned history, uint64_t idx, uint64_t key_id);
struct reading log_read(const struct world *world, const struct node *node,
                        const struct step *step);

/* --- node.c --- */
void node_lead(struct world *world, struct node *node);
/* The leader stops gracefully, and then another node leads. */
void node_stop(struct world *world, struct node *node);
void node_exit(struct node *node);
/* Returns the time of its next turn. */
int64_t node_turn(struct world *world, struct node *node);

/* --- worker.c --- */
/* Returns the time of its next turn. */
int64_t worker_turn(struct world *world, struct node *node);
/* Carries out the requests that are due. */
void storage_turn(struct world *world);

/* --- versions.c --- */
void versions_init(struct world *world);
void versions_on_removed(struct world *world, const struct stored *stored);
void versions_list(struct world *world, const char *after, struct version_page *page);

/* --- health.c --- */
void health_damage(struct world *world);
enum damage health_fetch(const struct world *world, const struct object_name *name);
void health_on_report(struct world *world, const struct shipper_report *report);
void health_at_rest(struct world *world);

/* --- oracle.c --- */
void oracle_on_change(struct world *world);
void oracle_on_put(struct world *world, const struct stored *stored);
void oracle_on_report(struct world *world, const struct rec_shipped_bucket *report);
/* The leader takes its listing to have all objects that matter to the erasures up to this entry. */
void oracle_on_listed(struct world *world, uint64_t erased_idx);
/* As the supervisor concludes it. */
void oracle_on_stop(struct world *world, const struct node *node);
/* Only the obstacle is left, and appends go on. */
void oracle_on_calm(struct world *world);
/* The same, after a long time. */
void oracle_beside_obstacle(struct world *world);
/* The faults have ended, and enough time has passed. */
void oracle_at_rest(struct world *world);
