/* Takes a consistent cut of the buckets that the node leads, each interval, and tells it to their
 * shippers. Pure: the caller carries out one action at a time, and gives the answer to the function
 * that is named beside that action. All times are milliseconds of one monotonic clock. */
#pragma once

#include "archived/core/dispatch.h"
#include "archived/core/stop.h"

struct rounds_config {
    uint32_t bucket_count;
    uint64_t interval_ms, election_timeout_ms;
};

/* A round goes through these from top to bottom, and skips some. */
enum round_action {
    ROUND_BEGIN,             /* load the key and the credentials; rounds_on_begun */
    ROUND_ASK_FIRST_POINTS,  /* archive_req; rounds_on_points */
    ROUND_PROBE_PREFIX,      /* only while the node is empty and waits; rounds_on_prefix */
    ROUND_ASK_POSITION,      /* position_req; rounds_on_position */
    ROUND_ASK_SECOND_POINTS, /* archive_req; rounds_on_points */
    ROUND_ASK_CLUSTER,       /* cluster_req; rounds_on_cluster */
    ROUND_WAIT,              /* until `due_ms`, or for rounds_on_wake */
    ROUND_EXIT,              /* after a last report */
};

/* One bucket in the round at hand. */
struct round_bucket {
    bool leads;              /* by the supervisor's last answer */
    struct bucket_news news; /* point.idx 0: it has had no point in this round */
    uint64_t term;
    bool has_had_cut;  /* in that term */
    uint64_t stop_idx; /* its first point in the cut of a stop */
};

struct rounds {
    struct rounds_config config;
    struct dispatch *dispatch;
    enum round_action next; /* never ROUND_WAIT */
    int64_t due_ms;         /* of that action */
    bool is_woken;          /* the next round is due at once */
    struct stop stop;
    int64_t young_until_ms; /* until then a round without a cut is repeated soon */
    int64_t cut_due_ms;
    int64_t recut_ms;          /* a cut that a stop waits for is taken again then */
    uint64_t highest_position; /* that was told */

    /* The supervisor's last answers. */
    bool is_waiting; /* the node is empty, and asks whether the prefix is */
    uint64_t generation, format;
    bool are_positions_off;
    enum archive_prefix prefix;
    uint64_t wanted_position, last_position;

    /* The round at hand. */
    struct round_bucket *buckets;
    int64_t begun_ms;
    bool can_ship;
    bool takes_cut;
    unsigned polls; /* for the first points */
    uint64_t position;
    int64_t position_ms; /* when it was told */
};

/* dispatch is borrowed. */
void rounds_init(struct rounds *rounds, const struct rounds_config *config,
                 struct dispatch *dispatch, int64_t now_ms);
void rounds_release(struct rounds *rounds);

enum round_action rounds_next(const struct rounds *rounds, int64_t now_ms);
/* can_ship: the key is there. */
void rounds_on_begun(struct rounds *rounds, bool can_ship, int64_t now_ms);
void rounds_on_points(struct rounds *rounds, const struct msg_archive_reply *reply, int64_t now_ms);
void rounds_on_prefix(struct rounds *rounds, enum archive_prefix prefix, int64_t now_ms);
/* For these two, a reply is NULL if the request was refused. */
void rounds_on_position(struct rounds *rounds, const struct msg_position_reply *reply,
                        int64_t now_ms);
void rounds_on_cluster(struct rounds *rounds, const struct msg_cluster_reply *reply,
                       int64_t now_ms);
/* The supervisor has news: this node or another one stops. */
void rounds_on_wake(struct rounds *rounds, int64_t now_ms);

void rounds_check_invariants(const struct rounds *rounds);
