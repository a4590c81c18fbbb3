/* The state machine of archived's main thread. In each *cycle* it polls the supervisor, and posts
 * the results to the shippers of the buckets that the node leads (dispatch.h).
 *
 * Once per interval, a cycle takes a consistent cut (name.h). A *point* is a leader's term and
 * commit index.
 *
 * The module is pure: the caller carries out one action at a time, and passes the reply to the
 * function that is named beside that action. All times are milliseconds of one monotonic clock. */
#pragma once

#include "archived/core/dispatch.h"
#include "archived/core/stop.h"

struct cycles_config {
    uint32_t bucket_count;
    uint64_t interval_ms, election_timeout_ms;
    bool is_staged; /* The buckets are the children of a split, and aren't in service. */
};

/* A cycle goes through these from top to bottom, and skips some. */
enum cycle_action {
    CYCLE_BEGIN,             /* load the key and the credentials; cycles_on_begun */
    CYCLE_ASK_FIRST_POINTS,  /* archive_req; cycles_on_points */
    CYCLE_PROBE_PREFIX,      /* a waiting node checks if the archive is empty; cycles_on_prefix */
    CYCLE_ASK_POSITION,      /* position_req; cycles_on_position */
    CYCLE_ASK_SECOND_POINTS, /* archive_req; cycles_on_points */
    CYCLE_ASK_CLUSTER,       /* cluster_req; cycles_on_cluster */
    CYCLE_WAIT,              /* wait until `due_ms`, or for cycles_on_wake */
    CYCLE_EXIT,              /* send a last report, and exit */
};

/* One bucket's state in the current cycle. */
struct cycle_bucket {
    bool leads;              /* according to the supervisor's last answer */
    struct bucket_news news; /* point.idx is 0 until the bucket has a point in this cycle. */
    uint64_t term;
    bool has_had_cut;  /* The bucket has had a cut in this term. */
    uint64_t stop_idx; /* the bucket's first point in the cut of a stop */
};

struct cycles {
    struct cycles_config config;
    struct dispatch *dispatch;
    enum cycle_action next; /* never CYCLE_WAIT */
    int64_t due_ms;         /* when that action is due */
    bool is_woken;          /* The next cycle is due at once. */
    struct stop stop;
    /* A cycle that fails to get a cut is repeated soon, until this time after the start. */
    int64_t young_until_ms;
    int64_t cut_due_ms;
    int64_t recut_ms;          /* when a cut that a stop waits for is taken again */
    uint64_t highest_position; /* the highest position that any cycle has received */

    /* The supervisor's last answers. */
    bool is_waiting; /* The node is empty, and asks whether the prefix is empty too. */
    uint64_t generation, format;
    enum archive_prefix prefix;
    /* the cut that another node's stop waits for, or 0; the last position in this node's logs */
    uint64_t wanted_position, last_position;

    /* The current cycle. */
    struct cycle_bucket *buckets;
    int64_t begun_ms;
    bool can_ship;
    bool takes_cut;
    unsigned polls; /* how often the first points were asked for again */
    uint64_t position;
    int64_t position_ms; /* when the position was received */
};

/* The cycles borrow `dispatch`. */
void cycles_init(struct cycles *cycles, const struct cycles_config *config,
                 struct dispatch *dispatch, int64_t now_ms);
void cycles_release(struct cycles *cycles);

enum cycle_action cycles_next(const struct cycles *cycles, int64_t now_ms);
/* `can_ship` says that the key was loaded. */
void cycles_on_begun(struct cycles *cycles, bool can_ship, int64_t now_ms);
void cycles_on_points(struct cycles *cycles, const struct msg_archive_reply *reply, int64_t now_ms);
void cycles_on_prefix(struct cycles *cycles, enum archive_prefix prefix, int64_t now_ms);
/* The next two take NULL as `reply` if the request was refused. */
void cycles_on_position(struct cycles *cycles, const struct msg_position_reply *reply,
                        int64_t now_ms);
void cycles_on_cluster(struct cycles *cycles, const struct msg_cluster_reply *reply,
                       int64_t now_ms);
/* Makes a cycle due, because the supervisor reports that this node or another one stops. */
void cycles_on_wake(struct cycles *cycles, int64_t now_ms);

void cycles_check_invariants(const struct cycles *cycles);
