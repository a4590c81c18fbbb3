/* Computes the rate of merges, and when each class may write its next piece.
 *
 * There are no tokens to save up. A piece is charged after it has ended, by moving the due time of
 * its class to the piece's start plus its bytes at the current rate. An idle bucket thus earns no
 * burst.
 *
 * A backlog counts segments of the log: `uncovered` ones wait for their first merge, and `overdue`
 * is how far a large merge is behind its schedule. */
#include "bucketd/core/merges/pace.h"

#include "bucketd/core/env.h"

#define NS_PER_S 1000000000ULL
/* The rate is divided by BUSY_PART for BUSY_NS after an append. */
#define BUSY_NS   (NS_PER_S / 10)
#define BUSY_PART 4U
/* Merges read about ten bytes for each byte of a large log. They need a margin to catch up. */
#define READ_PER_APPENDED_MAX 32U
/* The rate of appends is measured over this time. */
#define WINDOW_NS NS_PER_S
/* A bucket keeps its share through pauses of this length. */
#define LINGER_NS NS_PER_S
/* Merges count as behind at this backlog, well above the one at which the rate reaches its
 * ceiling. */
#define BEHIND_SEGMENTS 20U
#define BEHIND_NS       (5 * NS_PER_S)

static uint64_t watch_backlog(struct merge_pace *pace, uint64_t now_ns);
static uint32_t first_with(const struct merge_pace *pace, uint64_t uncovered);

static struct merge_share even_share(const struct merge_pace *pace)
{
    return (struct merge_share){.bytes_per_s = pace->even_bytes_per_s, .is_limit = true};
}

void merge_pace_init(struct merge_pace *pace, uint64_t even_bytes_per_s)
{
    *pace = (struct merge_pace){.even_bytes_per_s = even_bytes_per_s, .log_bytes = UINT64_MAX};
    pace->share = even_share(pace);
}

uint64_t merge_pace_turn(struct merge_pace *pace, uint64_t now_ns, uint64_t log_bytes)
{
    if (log_bytes > pace->log_bytes) {
        pace->busy_until_ns = now_ns + BUSY_NS;
        pace->window_bytes += log_bytes - pace->log_bytes;
    }
    pace->log_bytes = log_bytes;
    if (now_ns - pace->window_ns >= WINDOW_NS) {
        const uint64_t window_ms = (now_ns - pace->window_ns) / NS_PER_MS;
        pace->append_bytes_per_s = pace->window_bytes * 1000 / window_ms;
        pace->window_ns = now_ns;
        pace->window_bytes = 0;
    }
    if (merge_pace_is_active(pace) && now_ns >= pace->active_until_ns) {
        pace->active_until_ns = 0;
        pace->share = even_share(pace);
    }
    const uint64_t next_ns = watch_backlog(pace, now_ns);
    return merge_pace_is_active(pace) ? min_u64(next_ns, pace->active_until_ns) : next_ns;
}

uint64_t merge_pace_backlog(const struct merge_pace *pace)
{
    uint64_t backlog = 0;
    for (uint32_t i = 0; i < MERGE_CLASSES; i++)
        backlog = max_u64(backlog, max_u64(pace->backlogs[i].uncovered, pace->backlogs[i].overdue));
    return backlog;
}

void merge_pace_charge(struct merge_pace *pace, enum merge_class which, uint64_t began_ns,
                       uint64_t read_bytes)
{
    const uint64_t cost_ns = read_bytes * NS_PER_S / merge_pace_rate(pace, began_ns);
    for (uint32_t later = which; later < MERGE_CLASSES; later++)
        pace->due_ns[later] = max_u64(pace->due_ns[later], began_ns) + cost_ns;
    pace->active_until_ns = pace->due_ns[MERGE_CLASSES - 1] + LINGER_NS;
}

uint64_t merge_pace_rate(const struct merge_pace *pace, uint64_t now_ns)
{
    const uint64_t part = now_ns < pace->busy_until_ns ? BUSY_PART : 1;
    uint64_t ceiling =
        max_u64(pace->share.bytes_per_s / part, READ_PER_APPENDED_MAX * pace->append_bytes_per_s);
    if (pace->share.is_limit)
        ceiling = min_u64(ceiling, pace->share.bytes_per_s);
    uint64_t backlog = merge_pace_backlog(pace);
    uint64_t rate = max_u64(pace->even_bytes_per_s / part, 1);
    for (; backlog > MERGE_BACKLOG_USUAL && rate < ceiling; backlog--)
        rate *= 2;
    return max_u64(min_u64(rate, ceiling), 1);
}

uint32_t merge_pace_first_behind(const struct merge_pace *pace)
{
    return pace->is_behind ? first_with(pace, BEHIND_SEGMENTS / 2) : MERGE_CLASSES;
}

void merge_pace_set_share(struct merge_pace *pace, struct merge_share share)
{
    if (merge_pace_is_active(pace))
        pace->share = share;
}

/* Updates `is_behind`. Returns when it will become true, or UINT64_MAX. */
static uint64_t watch_backlog(struct merge_pace *pace, uint64_t now_ns)
{
    if (first_with(pace, pace->is_behind ? BEHIND_SEGMENTS / 2 : BEHIND_SEGMENTS) == MERGE_CLASSES)
        pace->behind_ns = 0;
    else if (pace->behind_ns == 0)
        pace->behind_ns = now_ns + BEHIND_NS;
    pace->is_behind = pace->behind_ns != 0 && now_ns >= pace->behind_ns;
    return now_ns < pace->behind_ns ? pace->behind_ns : UINT64_MAX;
}

/* Returns the first class with at least this many uncovered segments, or MERGE_CLASSES. */
static uint32_t first_with(const struct merge_pace *pace, uint64_t uncovered)
{
    uint32_t which = 0;
    while (which < MERGE_CLASSES && pace->backlogs[which].uncovered < uncovered)
        which++;
    return which;
}
