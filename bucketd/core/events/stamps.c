/* Assigns positions ("stamps") to events, and promises readers of the global order that no further
 * event will be stored at or below a position. Only the bucket's leader runs this code. A position
 * is one of the numbers that belong to this bucket alone, its lane (common/position.h).
 *
 * The leader keeps a high-water mark in memory, stamps.high:
 * 1. An event gets the first number of the lane that is above the mark and not below the
 *    *proposal*, the clock of the netd that has sent the append. The mark then rises to that
 *    number. A write of the leader's own has no proposal, and takes one from the clock.
 * 2. To promise ("close") a position, the leader raises the mark to it. If the log has nothing that
 *    high, the leader also appends a BOUND entry with a higher number. The reply waits until the
 *    log is committed.
 * 3. A new term begins with the mark at the log's highest position or bound, wal_high.
 *
 * Invariants:
 * 1. Positions ascend in the log.
 * 2. wal_high is at or above every promise. By step 3, a promise therefore outlives a crash or a
 *    change of the leader, without a lease.
 * 3. Clocks decide only how close positions are to the time. Invariants 1 and 2 don't use them.
 *
 * A bound lies 250 ms beyond the promise, so that most promises write nothing. While readers ask,
 * the next bound shares the sync of an append. A quiet bucket has too few appends for that, and
 * puts its bound 1 s ahead. After a failover, such a far bound would push positions ahead of the
 * time, so the new leader waits until its clock has reached the bound. */
#include "bucketd/core/events/events.h"

#include <inttypes.h>

/* A bucket is quiet if it stores fewer events than this between two bounds. */
#define BUSY_EVENTS 8U
/* The allowance for the delay of the messages that tell a bucket the cluster's time. That time is
 * too low by this delay when it arrives. */
#define TOLD_LATE_MS 20U
/* The leader's own writes, such as trims by age, get positions this far before the current time.
 * Appends that are still in flight then stay above the mark, so they keep their proposals, and
 * thereby their order relative to other buckets. */
#define OWN_WRITES_BEHIND (250 * POSITIONS_PER_MS)

static uint64_t own_proposal(const struct events *events);
static uint64_t *high_of(struct events *events);
static uint64_t rest_of_far_bound(const struct events *events);
static enum err promise(struct events *events, uint64_t position, bool is_for_reader);
static enum err write_readers_bound(struct events *events, uint64_t position);
static enum err write_bound(struct events *events, uint64_t bound);
static void answer(struct events *events, uint32_t link, const struct msg_close_req *req);

void stamps_init(struct events *events)
{
    const struct wal_config *config = events->config;
    events->stamps.lane = position_lane(config->bucket, config->bucket_count);
    events->stamps.first_in_term = UINT64_MAX;
}

void stamps_give(struct events *events, uint64_t proposal, struct wal_event *list, uint32_t count)
{
    const struct lane lane = events->stamps.lane;
    uint64_t *high = high_of(events);
    /* A store that hasn't turned positions on has no proposals, and nothing in its log. */
    if (proposal == 0 && *high == 0)
        return;
    uint64_t least = max_u64(proposal != 0 ? proposal : own_proposal(events), *high + 1);
    uint64_t position = position_place(lane, least, count);
    list[0].position = position;
    events->stamps.first_in_term = min_u64(events->stamps.first_in_term, position);
    for (uint32_t i = 1; i < count; i++)
        list[i].position = position = position_place(lane, position + 1, 1);
    *high = position;
}

enum err stamps_close(struct events *events, uint32_t link, const struct msg_close_req *req)
{
    const uint64_t position = req->position;
    if (position != 0 && (position < POSITION_OLD_END || position > STAMPS_ASKED_MAX)) {
        request_fail(events->env, link, req->req_id, ERR_INVALID, "%" PRIu64 " isn't a position",
                     position);
        return ERR_OK;
    }
    /* The corrupt part of the log may hide events and bounds, so the mark may be too low. */
    if (raft_is_damaged(events->raft)) {
        request_fail(events->env, link, req->req_id, ERR_READONLY,
                     "bucket %u holds up reads in order: its log is corrupt at segment %" PRIu64
                     " offset %" PRIu64 "; its streams and partitions can be read",
                     events->config->bucket, events->damage.segment, events->damage.offset);
        return ERR_OK;
    }
    const enum err err = promise(events, position, true);
    if (err == ERR_AGAIN)
        return err;
    if (err != ERR_OK) {
        request_fail(events->env, link, req->req_id, err,
                     "bucket %u holds up reads in order: disk full, free space and try again",
                     events->config->bucket);
        return ERR_OK;
    }
    events->stamps.asked = max_u64(events->stamps.asked, position);
    answer(events, link, req);
    return ERR_OK;
}

enum err stamps_promise(struct events *events, uint64_t position)
{
    return promise(events, position, false);
}

/* Writes the next bound early, in the batch that is about to be synced, once half of the last
 * bound's margin is used up. The renewals stop when no reader has asked for a second. */
void stamps_renew(struct events *events)
{
    struct stamps *stamps = &events->stamps;
    const uint64_t reached = wal_reached(events->wal);
    if (!raft_takes_appends(events->raft) || stamps->bound.ns == 0 ||
        reached > stamps->asked + POSITION_BOUND_AHEAD_QUIET)
        stamps->asked = 0;
    else if (wal_high(events->wal) < reached + stamps->bound.ahead / 2)
        (void)write_readers_bound(events, reached);
}

/* Step 2. ERR_AGAIN: the log can't take a bound yet. ERR_FULL: the disk is full. */
static enum err promise(struct events *events, uint64_t position, bool is_for_reader)
{
    /* A new leader promises nothing until an entry of its term is committed. Before that,
     * uncommitted events of an earlier term could still replace its log's tail. */
    if (!raft_takes_appends(events->raft))
        return ERR_AGAIN;
    uint64_t *high = high_of(events);
    enum err err = ERR_OK;
    if (position > wal_high(events->wal))
        err = is_for_reader ? write_readers_bound(events, position)
                            : write_bound(events, position + POSITION_BOUND_AHEAD);
    if (err == ERR_OK)
        *high = max_u64(*high, position);
    return err;
}

uint64_t stamps_high(struct events *events)
{
    return *high_of(events);
}

bool stamps_are_ahead(struct events *events)
{
    struct stamps *stamps = &events->stamps;
    (void)high_of(events);
    if (stamps->resume_ns != 0 && events->env->ops->now_ns(events->env) >= stamps->resume_ns)
        stamps->resume_ns = 0;
    return stamps->resume_ns != 0;
}

/* A clock that is fast counts only up to the cluster's time, so that one wrong node can't move the
 * positions ahead. */
uint64_t stamps_time_ms(const struct events *events, uint64_t now_ns)
{
    const uint64_t cluster_ms = env_cluster_time_ms(events->env, now_ns);
    if (cluster_ms == 0)
        return raft_is_alone(events->raft) ? env_time_ms(events->env) : 0;
    return min_u64(env_time_ms(events->env), cluster_ms + TOLD_LATE_MS);
}

/* A two-phase commit may be aborted after its `deadline`, so a late request must be refused. A mere
 * lookup is never late. */
bool stamps_is_late(struct events *events, const struct msg_append_req *req)
{
    if (req->deadline == 0 || (req->flags & APPEND_LOOKS_UP) != 0)
        return false;
    const uint64_t least = max_u64(req->proposal, *high_of(events) + 1);
    return position_place(events->stamps.lane, least, max_u64(req->count, 1)) > req->deadline;
}

/* Returns the proposal for a write of the leader's own, or 0 if the time is unknown or absurd. */
static uint64_t own_proposal(const struct events *events)
{
    const uint64_t time_ms = stamps_time_ms(events, events->env->ops->now_ns(events->env));
    if (time_ms < POSITION_FLOOR / POSITIONS_PER_MS ||
        time_ms > STAMPS_ASKED_MAX / POSITIONS_PER_MS)
        return 0;
    return (time_ms * POSITIONS_PER_MS) - OWN_WRITES_BEHIND;
}

/* Returns the high-water mark, and resets it first if a new term has begun (step 3). Any bound in
 * the log may cover a promise of an earlier leader or process. */
static uint64_t *high_of(struct events *events)
{
    struct stamps *stamps = &events->stamps;
    const struct wal *wal = events->wal;
    if (stamps->term != wal_term(wal)) {
        stamps->term = wal_term(wal);
        stamps->last_before_term = wal_reached(wal);
        stamps->first_in_term = UINT64_MAX;
        stamps->high = wal_high(wal);
        const uint64_t rest_ns = rest_of_far_bound(events);
        stamps->resume_ns = rest_ns != 0 ? events->env->ops->now_ns(events->env) + rest_ns : 0;
    }
    return &stamps->high;
}

/* Returns the nanoseconds until the clock reaches a quiet bucket's far bound, or 0 if the new
 * leader needn't wait. An event above that bound would be ordered after its own effects on other
 * nodes. A near bound isn't worth a longer failover. A bound beyond the widest margin comes from a
 * wrong clock, and waiting wouldn't help. */
static uint64_t rest_of_far_bound(const struct events *events)
{
    const uint64_t high = wal_high(events->wal);
    if (high <= wal_reached(events->wal) + POSITION_BOUND_AHEAD)
        return 0;
    const uint64_t high_ms = (high / POSITIONS_PER_MS) + 1, time_ms = env_time_ms(events->env);
    const uint64_t rest = (high_ms - min_u64(high_ms, time_ms)) * POSITIONS_PER_MS;
    return rest <= POSITION_BOUND_AHEAD_QUIET + POSITION_BOUND_AHEAD ? rest : 0;
}

/* Makes sure that the log has a bound one margin beyond the position. The margin is the far one
 * only if the bucket is quiet, and positions have advanced no faster than the time since the last
 * bound. Faster ones come from a jump in another bucket, and a far bound would add to that jump at
 * the next failover. */
static enum err write_readers_bound(struct events *events, uint64_t position)
{
    struct stamps *stamps = &events->stamps;
    const uint64_t now_ns = events->env->ops->now_ns(events->env), stored = events->counts.stored;
    const bool is_quiet =
        stamps->bound.ns != 0 && stored < stamps->bound.stored + BUSY_EVENTS &&
        position < stamps->bound.position + (now_ns - stamps->bound.ns) + POSITION_BOUND_AHEAD / 2;
    const uint64_t ahead = is_quiet ? POSITION_BOUND_AHEAD_QUIET : POSITION_BOUND_AHEAD;
    const uint64_t high = wal_high(events->wal);
    const enum err err = position + ahead > high ? write_bound(events, position + ahead) : ERR_OK;
    if (err == ERR_OK)
        stamps->bound = (struct last_bound){position, now_ns, stored, ahead};
    return err;
}

static enum err write_bound(struct events *events, uint64_t bound)
{
    const enum err err =
        events_may_write(events) ? events_find_room(events, WAL_BOUND_BYTES_MAX) : ERR_AGAIN;
    if (err != ERR_OK)
        return err;
    (void)high_of(events); /* A single replica may have begun its term just now. */
    (void)wal_append_bound(events->wal, bound);
    return ERR_OK;
}

/* Queues the reply. It leaves once the whole current log is committed: the entry that began the
 * term, the events up to the position, and the bound. */
static void answer(struct events *events, uint32_t link, const struct msg_close_req *req)
{
    struct buf *out = answers_begin(&events->answers, link, req->req_id, req->strong);
    if (out == NULL)
        return;
    msg_pack_close_reply(
        out, &(struct msg_close_reply){.req_id = req->req_id,
                                       .last = wal_reached(events->wal),
                                       .empty = events->counts.stored == 0,
                                       .last_before_term = events->stamps.last_before_term,
                                       .first_in_term = events->stamps.first_in_term});
    answers_end(&events->answers);
}
