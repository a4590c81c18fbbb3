/* The rate limiter that all background merges of a bucket share: those of its lookup tables of ids
 * and of tags (terms), and those of its sorted runs. Each of the three is a *class*. It does no
 * I/O.
 *
 * A merge works in pieces, and is charged for the bytes that each has read. The rate is:
 *
 *   1. the bucket's even share of the node's budget, or a quarter of that while clients append;
 *   2. doubled for each segment of backlog above MERGE_BACKLOG_USUAL, so that the backlog levels
 *      off where the rate matches the appends;
 *   3. at most the share that the supervisor grants, again a quarter of it while clients append,
 *      unless the appends themselves need more. So an old backlog, as after a restore, costs a
 *      lightly loaded node little;
 *   4. never above that share if the operator has set the budget.
 *
 * A piece delays its own class and the later ones. So each class gets what the earlier ones leave,
 * and all together keep to the rate.
 *
 * Merges count as behind once a class has left many segments uncovered for some seconds, and until
 * no class has half as many. */
#pragma once

#include <stdint.h>

/* The classes of merges, highest priority first. */
enum merge_class { MERGE_IDS, MERGE_TERMS, MERGE_RUNS };
#define MERGE_CLASSES 3U

static inline const char *merge_class_name(enum merge_class which)
{
    static const char *const names[MERGE_CLASSES] = {"ids", "terms", "runs"};
    return names[which];
}

/* Merges that keep up leave at most this many segments uncovered. */
#define MERGE_BACKLOG_USUAL 3U

/* Both members count segments. */
struct merge_backlog {
    uint64_t uncovered; /* sealed segments that wait for their first merge */
    uint64_t overdue;   /* how far a large merge is behind its schedule */
};

/* The part of the node's budget that a bucket may use while it merges. */
struct merge_share {
    uint64_t bytes_per_s;
    bool is_limit; /* If false, the bucket may exceed it to keep up with its appends. */
};

struct merge_pace {
    uint64_t even_bytes_per_s; /* the node's budget, divided by all of its buckets */
    struct merge_share share;
    struct merge_backlog backlogs[MERGE_CLASSES];
    uint64_t due_ns[MERGE_CLASSES];
    uint64_t active_until_ns; /* 0 if the bucket doesn't merge */
    uint64_t behind_ns;       /* when a large backlog sets `is_behind`; 0 without one */
    bool is_behind;

    uint64_t log_bytes;               /* the log's size at the last turn; UINT64_MAX at first */
    uint64_t busy_until_ns;           /* Clients count as appending until this time. */
    uint64_t window_ns, window_bytes; /* the current window's start, and the log's growth in it */
    uint64_t append_bytes_per_s;      /* the rate of appends in the previous window */
};

void merge_pace_init(struct merge_pace *pace, uint64_t even_bytes_per_s);
/* Measures the rate of appends by the log's growth. Call it in each turn. Returns when it needs the
 * next call, or UINT64_MAX. */
uint64_t merge_pace_turn(struct merge_pace *pace, uint64_t now_ns, uint64_t log_bytes);

static inline void merge_pace_set_backlog(struct merge_pace *pace, enum merge_class which,
                                          struct merge_backlog backlog)
{
    pace->backlogs[which] = backlog;
}

/* Returns the largest backlog of any class, in segments. */
uint64_t merge_pace_backlog(const struct merge_pace *pace);

/* Returns the time from which the next piece of this class may begin. */
static inline uint64_t merge_pace_due_ns(const struct merge_pace *pace, enum merge_class which)
{
    return pace->due_ns[which];
}

/* Charges for a piece that has ended. */
void merge_pace_charge(struct merge_pace *pace, enum merge_class which, uint64_t began_ns,
                       uint64_t read_bytes);
/* Returns the rate in bytes per second. */
uint64_t merge_pace_rate(const struct merge_pace *pace, uint64_t now_ns);

/* Tells whether the bucket has merged lately. Only such buckets share the node's budget. */
static inline bool merge_pace_is_active(const struct merge_pace *pace)
{
    return pace->active_until_ns != 0;
}

/* Returns the first class that is behind, or MERGE_CLASSES if merges keep up. */
uint32_t merge_pace_first_behind(const struct merge_pace *pace);

/* Sets the share that the supervisor grants. It holds until the bucket stops merging, and is
 * ignored unless the bucket merges. Without one, the even share is the limit. */
void merge_pace_set_share(struct merge_pace *pace, struct merge_share share);
