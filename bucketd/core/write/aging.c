/* Measures the ages by which retention trims (the configuration's deletion.rules, and a stream's
 * own MAXAGE), and keeps them in the log.
 *
 * Only monotonic clocks measure an age (timers/ages.h), so no wall clock can make a trim early.
 *
 * 1. Every replica notes when it sees the log committed up to each point, as a mark in the table of
 *    ages. A failover therefore loses no time.
 * 2. The leader now and then writes its table of ages into the log, as a *record*. A restarted
 *    process, a new replica and a restored store go on from the last record. A replica that returns
 *    gets a new one at once, because it may soon lead.
 * 3. While all replicas are down or suspended, no age grows. A crash of all also loses the time
 *    since the last record. Trims are then late by the wall clock.
 * 4. Whenever the leader looks at an event that it can't trim yet, it notes that *delay*, which
 *    aging_delay_ms reports. If the wall clock *jumps* against the monotonic one, as it also does
 *    after a suspend, the leader looks at all such events again.
 *
 * Retention may be turned on for events that are already stored, so a bucket without it has records
 * too. But such a bucket writes one only when it has just committed events, or stops.
 *
 * A record is logged among the changes of consumer groups. */
#include "bucketd/core/write/write.h"

#include <inttypes.h>

/* The interval between records is a quarter of the time since this process first had retention, or
 * without any since its start, within these limits. A node that crashes often thus keeps most of
 * its time. */
#define RECORD_PARTS    4U
#define RECORD_MS_MIN   1000U
#define RECORD_MS_MAX   3600000U
#define RECORD_RETRY_MS 1000U
/* A record has its ages in whole seconds. */
#define RECORD_GRAIN_MS 1000U
/* A process without retention writes no record until it has run for this long. */
#define PLAIN_RECORD_MS_MIN 600000U
/* A delay is reported if it exceeds this fraction of the age, and this many milliseconds. A smaller
 * change of the wall clock is no jump. */
#define DELAY_PARTS  16U
#define DELAY_MS_MIN 2000U
/* A delay is reported for this much longer, so that the report has no gap before the next look. */
#define DELAY_LINGERS_MS 2000U
/* A leader with retention compares the two clocks at least this often. */
#define WATCH_MS 60000U

static bool see_commits(struct writer *writer, uint64_t now_ms);
static void merge_record(struct writer *writer, uint64_t now_ms);
static void watch_wall_clock(struct writer *writer, uint64_t now_ms);
static void watch_replicas(struct writer *writer, uint64_t now_ms);
static void look_again(struct writer *writer);
static void record_when_due(struct writer *writer, uint64_t now_ms, bool retains);
static enum err write_record(struct writer *writer, uint64_t now_ms);

static uint64_t clock_ms_at(uint64_t now_ns)
{
    return AGE_CLOCK_OFFSET_MS + (now_ns / NS_PER_MS);
}

static bool has_retention(const struct writer *writer)
{
    const struct timer_table *timers = events_timers(writer->events);
    return (writer->events->rules->count > 0 && writer->expiry.shortest_ms != UINT64_MAX) ||
           timers->retentions.by_stream.count > timers->settings.inactive;
}

/* A record without retention needs a log with positions. */
static bool may_record_plainly(const struct writer *writer, uint64_t now_ms)
{
    return writer->events->partitions.reached != 0 && writer->aging.started_ms != 0 &&
           now_ms - writer->aging.started_ms >= PLAIN_RECORD_MS_MIN;
}

uint64_t aging_clock_ms(struct writer *writer)
{
    struct env *env = writer->events->env;
    return clock_ms_at(env->ops->now_ns(env));
}

uint64_t aging_turn(struct writer *writer, uint64_t now_ns)
{
    struct aging *aging = &writer->aging;
    const uint64_t now_ms = clock_ms_at(now_ns);
    const bool has_committed = see_commits(writer, now_ms);
    if (writer->consumers->ledger->committed.records.ages_are_new)
        merge_record(writer, now_ms);
    if (aging->started_ms == 0)
        aging->started_ms = now_ms;
    if (!has_retention(writer)) {
        if (has_committed && may_record_plainly(writer, now_ms))
            record_when_due(writer, now_ms, false);
        return UINT64_MAX;
    }
    if (aging->retains_since_ms == 0) {
        aging->retains_since_ms = now_ms;
        aging->record_at_ms = now_ms + RECORD_MS_MIN;
    }
    watch_wall_clock(writer, now_ms);
    watch_replicas(writer, now_ms);
    record_when_due(writer, now_ms, true);
    /* A follower needs no timer: a turn follows anyway when it becomes the leader. */
    if (now_ms >= aging->record_at_ms)
        return UINT64_MAX;
    return (min_u64(aging->record_at_ms, now_ms + WATCH_MS) - AGE_CLOCK_OFFSET_MS) * NS_PER_MS;
}

/* A full disk takes no record. The stop then loses time, as a crash would. */
void aging_stop(struct writer *writer)
{
    struct aging *aging = &writer->aging;
    const uint64_t now_ms = aging_clock_ms(writer);
    if (!aging->has_stopped && (has_retention(writer) || may_record_plainly(writer, now_ms)) &&
        groups_may_decide(writer->consumers))
        aging->has_stopped = write_record(writer, now_ms) != ERR_AGAIN;
}

/* A mark's time is rounded down, so its events are sure to be old enough a millisecond later. */
uint64_t aging_old_until(const struct writer *writer, uint64_t age_ms, uint64_t now_ms)
{
    return age_ms < now_ms ? age_table_point_at(&writer->aging.table, now_ms - age_ms - 1) : 0;
}

uint64_t aging_expiry_ms(const struct writer *writer, uint64_t point, uint64_t age_ms,
                         uint64_t now_ms)
{
    const struct age_mark *mark = age_table_find(&writer->aging.table, point);
    return (mark != NULL ? mark->time_ms : now_ms) + age_ms + 1;
}

uint64_t aging_error_ms(const struct writer *writer, uint64_t point, uint64_t age_ms)
{
    const struct age_mark *mark = age_table_find(&writer->aging.table, point);
    return mark != NULL ? min_u64(mark->time_ms - mark->first_ms, age_ms / AGE_ERROR_PARTS) : 0;
}

void aging_note_delay(struct writer *writer, const struct kept_event *event, uint64_t until_ms)
{
    struct aging *aging = &writer->aging;
    struct env *env = writer->events->env;
    const uint64_t now_ms = aging_clock_ms(writer);
    const struct age_mark *mark = age_table_find(&aging->table, event->point);
    /* The wall clock would show this time if all time since the event's commit had counted. */
    const uint64_t expected_ms = event->stored_ms + (mark != NULL ? now_ms - mark->time_ms : 0);
    const uint64_t wall_ms = env_time_ms(env);
    if (wall_ms <= expected_ms + max_u64(event->age_ms / DELAY_PARTS, DELAY_MS_MIN))
        return;
    if (now_ms >= aging->delayed_until_ms) {
        aging->delay_ms = 0;
        log_info(env->log, "deletion.age_delayed",
                 "by_s=%" PRIu64 " reason=\"only time in which the bucket runs counts as age\"",
                 (wall_ms - expected_ms) / 1000);
    }
    aging->delay_ms = max_u64(aging->delay_ms, wall_ms - expected_ms);
    aging->delayed_until_ms = max_u64(aging->delayed_until_ms, until_ms + DELAY_LINGERS_MS);
}

uint64_t aging_delay_ms(const struct writer *writer)
{
    const struct aging *aging = &writer->aging;
    struct env *env = writer->events->env;
    const bool is_delayed = aging->delay_ms > 0 && raft_leads(writer->events->raft) &&
                            clock_ms_at(env->ops->now_ns(env)) < aging->delayed_until_ms;
    return is_delayed && has_retention(writer) ? aging->delay_ms : 0;
}

/* Returns whether more of the log is committed than in the last turn. */
static bool see_commits(struct writer *writer, uint64_t now_ms)
{
    const struct events *events = writer->events;
    const uint64_t reached = events->partitions.reached;
    const uint64_t point = reached != 0 ? reached : wal_commit_idx(events->wal);
    if (point <= age_table_end(&writer->aging.table))
        return false;
    age_table_extend(&writer->aging.table, point, now_ms);
    return true;
}

/* The record was written before now, so its events are at least as old as it says. Timers that the
 * leader has set by younger ages are too late. */
static void merge_record(struct writer *writer, uint64_t now_ms)
{
    struct bucket_records *committed = &writer->consumers->ledger->committed.records;
    struct span record = buf_span(&committed->ages);
    bool is_news = false;
    for (struct recorded_age age; recorded_age_next(&record, &age);) {
        const uint64_t age_ms = min_u64(age.age_s * 1000ULL, AGE_CLOCK_OFFSET_MS);
        is_news |= age_table_merge(&writer->aging.table, age.point, now_ms - age_ms);
    }
    committed->ages_are_new = false;
    if (is_news)
        look_again(writer);
}

/* Step 4. Small jumps add up, because the distance is kept until one counts. */
static void watch_wall_clock(struct writer *writer, uint64_t now_ms)
{
    struct aging *aging = &writer->aging;
    const int64_t ahead_ms = (int64_t)env_time_ms(writer->events->env) - (int64_t)now_ms;
    if (aging->wall_ahead_ms != 0 && imaxabs(ahead_ms - aging->wall_ahead_ms) <= DELAY_MS_MIN)
        return;
    if (aging->wall_ahead_ms != 0)
        look_again(writer);
    aging->wall_ahead_ms = ahead_ms;
}

/* Step 2. A replica that was down knows only the ages in the last record. If it led with those,
 * each rolling restart would lose time. */
static void watch_replicas(struct writer *writer, uint64_t now_ms)
{
    struct aging *aging = &writer->aging;
    const uint64_t returned_ns = raft_last_return_ns(writer->events->raft);
    if (returned_ns > aging->returned_ns)
        aging->record_at_ms = min_u64(aging->record_at_ms, now_ms);
    aging->returned_ns = returned_ns;
}

/* Forgets the delays, and has the leader look at all waiting events again. A follower does that
 * anyway when it becomes the leader. */
static void look_again(struct writer *writer)
{
    writer->aging.delayed_until_ms = 0;
    if (!raft_leads(writer->events->raft))
        return;
    timer_table_rearm(events_timers(writer->events));
    writer->expiry.is_outdated = true;
}

static void record_when_due(struct writer *writer, uint64_t now_ms, bool retains)
{
    struct aging *aging = &writer->aging;
    if (now_ms < aging->record_at_ms || !groups_may_decide(writer->consumers))
        return;
    const uint64_t since_ms = retains ? aging->retains_since_ms : aging->started_ms;
    const uint64_t interval_ms =
        min_u64(max_u64((now_ms - since_ms) / RECORD_PARTS, RECORD_MS_MIN), RECORD_MS_MAX);
    const enum err err = write_record(writer, now_ms);
    aging->record_at_ms = now_ms + (err == ERR_OK ? interval_ms : RECORD_RETRY_MS);
}

/* The times of the marks and `now_ms` are rounded down, so an age may be a millisecond less than
 * their difference. Errors are those of group_batch_add. */
static enum err write_record(struct writer *writer, uint64_t now_ms)
{
    struct events *events = writer->events;
    struct buf marks = {0}, record = {0};
    struct changes changes = {0};
    age_table_copy(&writer->aging.table, now_ms, RECORD_GRAIN_MS, &marks);
    for (size_t i = 0; i < BUF_COUNT(struct age_mark, &marks); i++) {
        const struct age_mark *mark = &BUF_ITEMS(struct age_mark, &marks)[i];
        const uint64_t age_ms = now_ms - min_u64(now_ms, mark->time_ms + 1);
        if (age_ms >= 1000 && record.len < wal_entry_max(events->wal) / 2)
            recorded_age_add(&record,
                             (struct recorded_age){mark->point, (uint32_t)(age_ms / 1000)});
    }
    enum err err = ERR_OK;
    if (record.len > 0) {
        changes_add(&changes, &(struct change){.kind = CHANGE_AGES, .ages = buf_span(&record)});
        err = group_batch_add(writer->consumers, buf_span(&changes.bytes));
        if (err == ERR_OK && writer->consumers->ledger->has_newest)
            ledger_on_decided(writer->consumers->ledger, buf_span(&changes.bytes),
                              events->env->ops->now_ns(events->env));
        group_batch_write(writer->consumers);
    }
    buf_release(&changes.bytes);
    buf_release(&record);
    buf_release(&marks);
    return err;
}
