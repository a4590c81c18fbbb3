/* Declares the state of the archive's simulator, which runs the real archived/core in virtual time.
 * It models one bucket's log, its replicas with a node each, and an object storage whose requests
 * are slow, fail, lose their replies or take effect late. In some runs a copy of the store forks
 * the log, and writes to the same archive. Oracles compare the objects with the true log.
 *
 * A *position* is a transaction's number in the global order, and a *cut* is a position at which a
 * restore can end. Compaction *empties* an entry by removing its content. */
#pragma once

#include "archived/core/cycles.h"
#include "proto/recovery_point.h"
#include "tests/sim/planted/planted.h"

#define ENTRIES_MAX      2000U
#define REPLICAS         3U
#define NODES            (REPLICAS + 1) /* the last one runs the copy of the store */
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
    OBSTACLE_DELETE, /* objects that begin before OBSTACLE_IDX can't be deleted */
    OBSTACLE_MERGE,  /* merges that begin before OBSTACLE_IDX fail */
    OBSTACLE_LIST,   /* only a leader's first listing works */
    OBSTACLE_PROVE,  /* markers and retention checks fail */
    OBSTACLES
};

/* The storage keeps no old versions, lists them, or keeps them but refuses to list them. */
enum versioning { VERSIONING_OFF, VERSIONING_LISTED, VERSIONING_HIDDEN };

struct entry {
    uint64_t position; /* 0: the entry is no transaction */
    uint64_t size;
    uint64_t erased_by, trimmed_by; /* the idx of the deleting entry; 0: none */
    uint64_t settled_by;            /* the idx that settles this prepare; 0: it is no prepare */
    int64_t committed_ms;
    int64_t emptied_ms; /* when the first replica emptied the entry; 0: none has */
    /* The oracles note whether the entry was ever uploaded, and whether that was before any replica
     * emptied it. */
    bool was_stored, had_content;
};

/* A log. History 0 is the store's, and history 1 is that of its copy. */
struct history {
    struct entry entries[ENTRIES_MAX + 1]; /* indexed by idx, from 1 */
    uint64_t last, position;               /* the last idx, and the store's highest position */
    uint64_t shared_idx;                   /* the last entry in common with history 0 */
    uint64_t latest_cut;                   /* the highest cut that was ever uploaded */
};

/* How far a replica has compacted, and so what an object that was read from it lacks. */
struct edition {
    uint64_t erased_idx, trimmed_idx;
};

/* An object or a marker in the storage. */
struct stored {
    char name[OBJECT_NAME_SIZE];
    struct object_name object; /* zeroed for a marker */
    unsigned history;
    struct edition edition;
    int64_t stored_ms;
    enum damage damage;
};

/* A deleted object that a storage with versioning keeps until expires_ms. */
struct old_version {
    const char *folder;
    struct stored stored; /* only the name is set outside OWN_FOLDER */
    int64_t deleted_ms, expires_ms;
};

/* A put or a delete, which takes effect at at_ms. */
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
    int64_t read_ms;        /* when an upload finishes reading the log; 0: it isn't reading */
    struct edition edition; /* the replica's edition when the upload read the log */
    bool has_sent;
    struct reading reading;
    struct listing listing;
    struct version_page versions;
    char listed_to[OBJECT_NAME_SIZE]; /* the key at which a listing's first page ends */
    enum err err;
};

struct node {
    /* The replica. */
    unsigned history;
    struct edition edition;
    struct rec_archive_point point; /* the term and commit index that it last reported */
    int64_t leads_until_ms;         /* when it learns that it is deposed; INT64_MAX: it leads */
    /* The node's archived process. */
    bool runs;
    int64_t stop_until_ms;  /* the deadline of a graceful stop; 0: it isn't stopping */
    uint64_t stop_position; /* the store's position when the stop began */
    bool has_company;       /* the other nodes stop too */
    struct cycles cycles;
    int64_t cycles_ms;
    struct dispatch dispatch;
    bool has_shipper;
    struct bucket_shipper shipper;
    struct edition told; /* the last edition that the planner was told of */
    struct worker workers[PLAN_SLOTS];
};

struct world {
    uint64_t random;
    int planted; /* enum planted */
    bool traces;
    const char *failure;
    int64_t now_ms;

    /* has_fork: a copy of the store writes to the archive. has_losses: the storage loses or
     * corrupts objects. */
    bool has_faults, has_fork, has_deletions, has_losses;
    bool has_laggards; /* only leaders compact, and lead long enough to confirm it */
    bool has_appends;
    bool is_staged;          /* the bucket is a child of a split that hasn't switched yet */
    bool rotates_keys;       /* while faults last, each start of archived takes either key */
    int64_t outage_until_ms; /* all requests fail */
    enum obstacle obstacle;
    bool obstacle_hangs; /* the obstacle's requests fail only after a long time */
    int64_t obstacle_ms; /* when the obstacle last failed a request */
    uint64_t keeps_ms;   /* how long the storage is declared to keep deleted objects */
    int64_t undo_ms;     /* how long the archive must keep deleted content */
    struct history histories[2];
    struct node nodes[NODES];
    unsigned leader;
    bool was_stop_complete; /* the last graceful stop reported a complete archive */
    uint64_t term;

    struct buf objects;  /* struct stored */
    struct buf requests; /* struct request: in flight */
    enum versioning versioning;
    struct buf old_versions;       /* struct old_version, also those that have expired */
    int64_t generation_expires_ms; /* when the old versions of a removed generation expire */
    uint64_t puts, lists, version_lists, fetches;
    bool has_frozen; /* a fault has moved objects to a cold storage class */
    struct recovery_point point;
    int64_t point_told_ms, faults_until_ms;
    uint64_t confirmed_idx; /* the highest erasure that a leader has reported as complete */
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
/* Stands in for the log's hash chain at idx, under this encryption key. */
uint64_t log_chain(const struct world *world, unsigned history, uint64_t idx, uint64_t key_id);
struct reading log_read(const struct world *world, const struct node *node,
                        const struct step *step);

/* --- node.c --- */
void node_lead(struct world *world, struct node *node);
/* The leader stops gracefully, and then another node leads. */
void node_stop(struct world *world, struct node *node);
void node_exit(struct node *node);
/* Runs the node's archived, and returns the time of its next turn. */
int64_t node_turn(struct world *world, struct node *node);

/* --- worker.c --- */
/* Ends and begins the steps of the node's workers. Returns the time of their next turn. */
int64_t worker_turn(struct world *world, struct node *node);
/* Carries out the requests that are due. */
void storage_turn(struct world *world);

/* --- versions.c --- */
void versions_init(struct world *world);
void versions_on_removed(struct world *world, const struct stored *stored);
void versions_list(struct world *world, const char *after, struct version_page *page);

/* --- health.c --- */
/* Injects one fault: objects are lost, or become corrupt, unreadable or cold. */
void health_damage(struct world *world);
/* Returns what the scrub finds when it reads the object back. */
enum damage health_fetch(const struct world *world, const struct object_name *name);
void health_on_report(struct world *world, const struct shipper_report *report);
void health_at_rest(struct world *world);

/* --- oracle.c --- */
void oracle_on_change(struct world *world);
void oracle_on_put(struct world *world, const struct stored *stored);
void oracle_on_report(struct world *world, const struct rec_shipped_bucket *report);
/* The leader takes a listing as proof for the erasures up to erased_idx. Checks that no upload in
 * flight has their content. */
void oracle_on_listed(struct world *world, uint64_t erased_idx);
/* Checks that a restore has the events of a stop that the supervisor would call complete. */
void oracle_on_stop(struct world *world, const struct node *node);
/* Checks that the archive keeps up with appends while the obstacle is the only fault. */
void oracle_on_calm(struct world *world);
/* Checks, after a long time with only the obstacle, that other merges and deletions went on. */
void oracle_beside_obstacle(struct world *world);
/* Checks that the archive is complete and compact, long after all faults have ended. */
void oracle_at_rest(struct world *world);
