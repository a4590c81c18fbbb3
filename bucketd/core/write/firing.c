/* A leader serves the timers that are due in small batches, one for each flush, so that appends go
 * on between them. Nothing runs while none is due.
 *
 * A trim by age can't be undone, so deletion.rules and MAXAGE ask here whether the clock can be
 * believed. It can't for a day after it has jumped. It may also have jumped just before this
 * process began, so it can't until the process has run for a day, or for the age if that is
 * shorter. Meanwhile the time in a segment's header stands in, once it has been on the disk for as
 * long. */
#include "bucketd/core/write/write.h"

#include <inttypes.h>

#include "bucketd/core/log/segment.h"

#define BATCH_TIMERS_MAX 64U
#define BATCH_BYTES_MAX  (256U << 10)
/* Beyond so many entries that await a quorum, the log is left to clients. */
#define UNCOMMITTED_MAX 16384U
#define RETRY_NS        (10 * NS_PER_MS)
#define FULL_RETRY_NS   (200 * NS_PER_MS)
#define UNREADABLE_MS   5000U
#define WARN_EVERY_NS   (600000 * NS_PER_MS)
/* The clock may be set meanwhile. */
#define SLEEP_MS_MAX 60000U
/* A jump is noticed when it happens, not when a trim first needs the clock. */
#define WATCH_EVERY_NS (60000 * NS_PER_MS)

static void stamp(struct writer *writer);

uint64_t firing_time_ms(const struct writer *writer)
{
    struct env *env = writer->events->env;
    return stamps_time_ms(writer->events, env->ops->now_ns(env));
}

bool firing_has_room(struct writer *writer, uint32_t link, uint64_t req_id, uint64_t count)
{
    struct events *events = writer->events;
    if (writer->consumers->ledger->lost) {
        request_fail(events->env, link, req_id, ERR_READ,
                     "bucket %u can't load its timers: a part of its log is corrupt; see sierradb "
                     "verify",
                     events->config->bucket);
        return false;
    }
    struct timer_table *table = events_timers(events);
    if (count > 0 && timer_table_count_active(table) + count > writer->timers_max)
        timer_table_catch_up(table, UINT64_MAX);
    if (count == 0 || timer_table_count_active(table) + count <= writer->timers_max)
        return true;
    request_fail(events->env, link, req_id, ERR_MAXSIZE,
                 "bucket %u has %lu timers, which is the limit: cancel schedules, or replace "
                 "XCFGSET by deletion.rules",
                 events->config->bucket, writer->timers_max);
    return false;
}

uint64_t firing_turn(struct writer *writer, struct firing *firing, struct timers *timers,
                     timer_server *serve)
{
    struct events *events = writer->events;
    const struct wal *wal = events->wal;
    /* Whatever ends one of these waits brings a turn. */
    if (!timers_are_set(timers) || !raft_leads(events->raft) || raft_is_damaged(events->raft) ||
        firing->wait.pending ||
        wal_durable_idx(wal) < min_u64(firing->last_idx, wal_last_idx(wal)) ||
        wal_last_idx(wal) - wal_commit_idx(wal) > UNCOMMITTED_MAX)
        return UINT64_MAX;
    const uint64_t now_ns = events->env->ops->now_ns(events->env);
    const uint64_t time_ms = firing_time_ms(writer);
    if (now_ns < firing->rest_until_ns || time_ms == 0)
        return time_ms == 0 ? UINT64_MAX : firing->rest_until_ns;
    firing->last_idx = 0;
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < BATCH_TIMERS_MAX && bytes < BATCH_BYTES_MAX; i++) {
        struct timer *timer = timers_first(timers);
        if (timer == NULL)
            return UINT64_MAX;
        const uint64_t due_ms = timer->at_ns / NS_PER_MS;
        if (due_ms > time_ms)
            return now_ns + (min_u64(due_ms - time_ms, SLEEP_MS_MAX) * NS_PER_MS);
        const bool may_write =
            events_may_write(events) && (raft_is_alone(events->raft) || !stamps_are_ahead(events));
        const enum err err =
            may_write ? serve(writer, &firing->wait, timer, time_ms, &bytes) : ERR_AGAIN;
        if (bytes > 0)
            firing->last_idx = wal_last_idx(wal);
        if (err == ERR_AGAIN)
            return firing->wait.pending ? UINT64_MAX : now_ns + RETRY_NS;
        if (err != ERR_OK)
            return firing->rest_until_ns = now_ns + FULL_RETRY_NS;
    }
    return bytes > 0 ? UINT64_MAX : now_ns;
}

void firing_put_off(struct writer *writer, struct firing *firing, struct timers *timers,
                    struct timer *timer, uint64_t time_ms)
{
    struct env *env = writer->events->env;
    const uint64_t now_ns = env->ops->now_ns(env);
    timers_set(timers, timer, (time_ms + UNREADABLE_MS) * NS_PER_MS);
    if (now_ns < firing->warn_at_ns)
        return;
    firing->warn_at_ns = now_ns + WARN_EVERY_NS;
    log_warn(env->log, "timers.unreadable",
             "effect=\"a schedule or a trim waits\" help=\"sierradb verify shows which part of the "
             "log is corrupt\"");
}

/* --- whether the clock can be believed --- */

void trust_init(struct writer *writer, uint64_t now_ns)
{
    struct env *env = writer->events->env;
    writer->trust = (struct trust){.started_ns = now_ns,
                                   .watched_ns = now_ns,
                                   .clock_ms = env->ops->clock_ms(env),
                                   .time_ms = env_time_ms(env),
                                   .stamp_ns = now_ns + (SETTLE_MS * NS_PER_MS)};
}

uint64_t trust_turn(struct writer *writer, uint64_t now_ns)
{
    struct trust *trust = &writer->trust;
    if (now_ns >= trust->watched_ns + WATCH_EVERY_NS)
        (void)trust_is_paused(writer);
    if (writer->expiry.shortest_ms == UINT64_MAX &&
        events_timers(writer->events)->retentions.by_stream.count == 0)
        return UINT64_MAX;
    if (now_ns >= trust->stamp_ns)
        stamp(writer);
    return trust->stamp_ns;
}

/* A quiet bucket begins no segments, and a node that restarts often never ends its probation. So a
 * trim that is held back begins one, whose header a later process can believe. A header from the
 * future is outdone in the same way, or the next wrong clock would be believed for its sake. */
static void stamp(struct writer *writer)
{
    struct events *events = writer->events;
    struct trust *trust = &writer->trust;
    const bool is_paused = trust_is_paused(writer);
    const uint64_t segment = wal_durable(events->wal).segment;
    const uint64_t begun_ms = trust_begun_ms(events, segment);
    const bool is_wanted = !is_paused && begun_ms < trust->wanted_ms;
    if (segment == wal_segment(events->wal) && !raft_is_damaged(events->raft) &&
        (is_wanted || begun_ms > trust->clock_ms + JUMP_MS_MAX))
        wal_leave_for_header(events->wal);
    trust->has_stamped |= is_wanted;
    trust->wanted_ms = 0;
    trust->stamp_ns = UINT64_MAX;
}

/* Returns how far a clock has jumped since it was last read, or 0 if that is too little. */
static int64_t jump_ms(uint64_t *last_ms, uint64_t now_ms, uint64_t passed_ms)
{
    const uint64_t due_ms = *last_ms + passed_ms;
    *last_ms = now_ms;
    return max_u64(now_ms, due_ms) - min_u64(now_ms, due_ms) > JUMP_MS_MAX
               ? (int64_t)(now_ms - due_ms)
               : 0;
}

/* The cluster's time jumps without this node's where the other nodes start with wrong clocks. */
bool trust_is_paused(struct writer *writer)
{
    struct trust *trust = &writer->trust;
    struct env *env = writer->events->env;
    const uint64_t now_ns = env->ops->now_ns(env);
    const uint64_t passed_ms = (now_ns - trust->watched_ns) / NS_PER_MS;
    const int64_t own_ms = jump_ms(&trust->clock_ms, env->ops->clock_ms(env), passed_ms);
    const int64_t cluster_ms = jump_ms(&trust->time_ms, env_time_ms(env), passed_ms);
    trust->watched_ns = now_ns;
    if (own_ms == 0 && cluster_ms == 0)
        return now_ns < trust->paused_until_ns;
    if (own_ms != 0 || now_ns >= trust->paused_until_ns)
        log_warn(env->log, "deletion.clock_jumped",
                 "by_s=%" PRId64 " effect=\"trims by age pause for a day\"",
                 (own_ms != 0 ? own_ms : cluster_ms) / 1000);
    trust->paused_until_ns = now_ns + (RETENTION_DAY_MS * NS_PER_MS);
    trust->stamp_ns = now_ns + (SETTLE_MS * NS_PER_MS);
    timer_table_on_clock_jump(events_timers(writer->events));
    return true;
}

uint64_t trust_probation_ms(const struct writer *writer, uint64_t age_ms)
{
    struct env *env = writer->events->env;
    const uint64_t running_ms = (env->ops->now_ns(env) - writer->trust.started_ns) / NS_PER_MS;
    const uint64_t probation_ms = min_u64(age_ms, RETENTION_DAY_MS);
    return probation_ms - min_u64(probation_ms, running_ms);
}

/* Returns the time of a recent segment header that isn't later than `until_ms`, or 0. */
static uint64_t header_until(struct writer *writer, uint64_t until_ms)
{
    struct trust *trust = &writer->trust;
    const uint64_t newest = wal_durable(writer->events->wal).segment;
    if (newest != trust->newest)
        trust->count = 0;
    trust->newest = newest;
    for (uint64_t i = 0, back = 0; i < TRUST_HEADERS_MAX && back <= newest;
         i++, back += 1 + (back / 4)) {
        if (i == trust->count)
            trust->begun_ms[trust->count++] = trust_begun_ms(writer->events, newest - back);
        if (trust->begun_ms[i] != 0 && trust->begun_ms[i] <= until_ms)
            return trust->begun_ms[i];
    }
    return 0;
}

uint64_t trust_proven_ms(struct writer *writer, uint64_t time_ms, uint64_t age_ms, uint64_t due_ms)
{
    struct trust *trust = &writer->trust;
    if (trust_probation_ms(writer, age_ms) == 0)
        return time_ms;
    const uint64_t probation_ms = min_u64(age_ms, RETENTION_DAY_MS);
    const uint64_t proven_ms = header_until(writer, time_ms - min_u64(time_ms, probation_ms));
    if (proven_ms >= due_ms)
        return proven_ms;
    if (!trust->told_unproven)
        log_info(writer->events->env->log, "deletion.clock_unproven",
                 "effect=\"old events are kept until a day after the start, or their age if that "
                 "is shorter\"");
    trust->told_unproven = true;
    if (!trust->has_stamped) {
        const uint64_t settle_ms = min_u64(SETTLE_MS, probation_ms / 24);
        trust->wanted_ms = max_u64(trust->wanted_ms, due_ms);
        trust->stamp_ns = min_u64(trust->stamp_ns, trust->started_ns + (settle_ms * NS_PER_MS));
    }
    return proven_ms;
}

uint64_t trust_begun_ms(struct events *events, uint64_t segment)
{
    struct segment_header header;
    const struct format_salt salt = wal_salt(events->config, segment);
    return wal_header_peek(events->env->disk, &salt, &header) == ERR_OK ? header.begun_ms : 0;
}
