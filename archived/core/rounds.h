/* The state machine of archived's main thread. In each *round* it polls the supervisor, and posts
 * the results to the shippers of the buckets that the node leads (dispatch.h).
 *
 * Once per interval, a round takes a consistent cut (name.h). A *point* is a leader's term and
 * commit index.
 *
 * The module is pure: the caller carries out one action at a time, and passes the reply to the
 * function that is named beside that action. All times are milliseconds of one monotonic clock. */
#pragma once

#include "archived/core/dispatch.h"
#include "archived/core/stop.h"

struct rounds_config {
    uint32_t bucket_count;
    uint64_t interval_ms, election_timeout_ms;
    bool is_staged; /* The buckets are the children of a split, and aren't in service. */
};

/* A round goes through these from top to bottom, and skips some. */
enum round_action {
    ROUND_BEGIN,             /* load the key and the credentials; rounds_on_begun */
    ROUND_ASK_FIRST_POINTS,  /* archive_req; rounds_on_points */
    ROUND_PROBE_PREFIX,      /* a waiting node checks if the archive is empty; rounds_on_prefix */
    ROUND_ASK_POSITION,      /* position_req; rounds_on_position */
    ROUND_ASK_SECOND_POINTS, /* archive_req; rounds_on_points */
    ROUND_ASK_CLUSTER,       /* cluster_req; rounds_on_cluster */
    ROUND_WAIT,              /* wait until `due_ms`, or for rounds_on_wake */
    ROUND_EXIT,              /* send a last report, and exit */
};

/* One bucket's state in the current round. */
struct round_bucket {
    bool leads;              /* according to the supervisor's last answer */
    struct bucket_news news; /* point.idx is 0 until the bucket has a point in this round. */
    uint64_t term;
    bool has_had_cut;  /* The bucket has had a cut in this term. */
    uint64_t stop_idx; /* the bucket's first point in the cut of a stop */
};

struct rounds {
    struct rounds_config config;
    struct dispatch *dispatch;
    enum round_action next; /* never ROUND_WAIT */
    int64_t due_ms;         /* when that action is due */
    bool is_woken;          /* The next round is due at once. */
    struct stop stop;
    /* Until this time after the start, a round that fails to get a cut is repeated soon. */
    int64_t young_until_ms;
    int64_t cut_due_ms;
    int64_t recut_ms;          /* when a cut that a stop waits for is taken again */
    uint64_t highest_position; /* the highest position that any round has received */

    /* The supervisor's last answers. */
    bool is_waiting; /* The node is empty, and asks whether the prefix is empty too. */
    uint64_t generation, format;
    bool are_positions_off;
    enum archive_prefix prefix;
    /* the cut that another node's stop waits for, or 0; the last position in this node's logs */
    uint64_t wanted_position, last_position;

    /* The current round. */
    struct round_bucket *buckets;
    int64_t begun_ms;
    bool can_ship;
    bool takes_cut;
    unsigned polls; /* how often the first points were asked for again */
    uint64_t position;
    int64_t position_ms; /* when the position was received */
};

/* The rounds borrow `dispatch`. */
void rounds_init(struct rounds *rounds, const struct rounds_config *config,
                 struct dispatch *dispatch, int64_t now_ms);
void rounds_release(struct rounds *rounds);

enum round_action rounds_next(const struct rounds *rounds, int64_t now_ms);
/* `can_ship` says that the key was loaded. */
void rounds_on_begun(struct rounds *rounds, bool can_ship, int64_t now_ms);
void rounds_on_points(struct rounds *rounds, const struct msg_archive_reply *reply, int64_t now_ms);
void rounds_on_prefix(struct rounds *rounds, enum archive_prefix prefix, int64_t now_ms);
/* The next two take NULL as `reply` if the request was refused. */
void rounds_on_position(struct rounds *rounds, const struct msg_position_reply *reply,
                        int64_t now_ms);
void rounds_on_cluster(struct rounds *rounds, const struct msg_cluster_reply *reply,
                       int64_t now_ms);
/* Makes a round due, because the supervisor reports that this node or another one stops. */
void rounds_on_wake(struct rounds *rounds, int64_t now_ms);

void rounds_check_invariants(const struct rounds *rounds);
