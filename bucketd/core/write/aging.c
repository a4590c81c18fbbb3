/* Measures the ages by which retention trims (the configuration's deletion.rules, and a stream's
 * own MAXAGE), and keeps them in the log.
 *
 * An event's age is the time for which its bucket has been running since the event's commit. Only
 * monotonic clocks measure it, so no wall clock can make a trim early.
 *
 * 1. Every replica notes when it sees the log committed up to each *point*, which is an event's
 *    position in the global order, or an entry's index in a log without positions. Such a note is a
 *    *mark* in the table of ages (timers/ages.h). A failover therefore loses no time.
 * 2. The leader now and then writes its table of ages into the log, as a *record*. A restarted
 *    process, a new replica and a restored store go on from the last record.
 * 3. While all replicas are down, no age grows. A crash of all also loses the time since the last
 *    record. Trims are then late, which aging_delay_ms reports.
 *
 * Retention may be turned on for events that are already stored, so a bucket without it has records
 * too. But such a bucket writes one only when it has just committed events.
 *
 * A record is logged among the changes of consumer groups, so it needs their data format
 * (`may_have_groups`). The clock has AGE_CLOCK_OFFSET_MS added, which leaves room for events that
 * are older than the machine's boot. */
#include "bucketd/core/write/write.h"

#include <inttypes.h>

/* The interval between records is a quarter of the time since this process first had retention,
 * within these limits. A node that restarts often thus keeps most of its time. */
#define RECORD_PARTS    4U
#define RECORD_MS_MIN   1000U
#define RECORD_MS_MAX   3600000U
#define RECORD_RETRY_MS 1000U
/* A delay is reported if it exceeds this fraction of the age, and this many milliseconds. */
#define DELAY_PARTS  16U
#define DELAY_MS_MIN 2000U

static bool see_commits(struct writer *writer, uint64_t now_ms);
static void merge_record(struct writer *writer, uint64_t now_ms);
static enum err write_record(struct writer *writer, uint64_t now_ms, uint64_t grain_ms);

static uint64_t clock_ms_at(uint64_t now_ns)
{
    return AGE_CLOCK_OFFSET_MS + (now_ns / NS_PER_MS);
}

static bool has_retention(const struct writer *writer)
{
    const struct timer_table *timers = events_timers(writer->events);
    return (writer->events->rules_apply && writer->expiry.shortest_ms != UINT64_MAX) ||
           timers->retentions.by_stream.count > timers->settings.inactive;
}

uint64_t aging_clock_ms(struct writer *writer)
{
    struct env *env = writer->events->env;
    return clock_ms_at(env->ops->now_ns(env));
}

uint64_t aging_turn(struct writer *writer, uint64_t now_ns)
{
    struct aging *aging = &writer->aging;
    struct ledger *ledger = writer->consumers->ledger;
    const uint64_t now_ms = clock_ms_at(now_ns);
    const bool has_committed = see_commits(writer, now_ms);
    if (ledger->committed.ages_are_new)
        merge_record(writer, now_ms);
    if (aging->record_at_ms == 0)
        aging->record_at_ms = now_ms + RECORD_MS_MAX;
    const bool retains = has_retention(writer);
    if (!retains) {
        if (!has_committed || !ledger->may_have_groups || writer->events->partitions.reached == 0)
            return UINT64_MAX;
    } else if (aging->retains_since_ms == 0) {
        aging->retains_since_ms = now_ms;
        aging->record_at_ms = now_ms + RECORD_MS_MIN;
    }
    if (now_ms >= aging->record_at_ms) {
        /* A follower needs no timer: a turn follows anyway when it becomes the leader. */
        if (!groups_may_decide(writer->consumers))
            return UINT64_MAX;
        const uint64_t interval_ms =
            min_u64(max_u64((now_ms - aging->retains_since_ms) / RECORD_PARTS, RECORD_MS_MIN),
                    RECORD_MS_MAX);
        const enum err err = write_record(writer, now_ms, interval_ms / 2);
        aging->record_at_ms = now_ms + (err == ERR_OK ? interval_ms : RECORD_RETRY_MS);
    }
    return retains ? (aging->record_at_ms - AGE_CLOCK_OFFSET_MS) * NS_PER_MS : UINT64_MAX;
}

/* A full disk takes no record. The stop then loses time, as a crash would. */
void aging_stop(struct writer *writer)
{
    struct aging *aging = &writer->aging;
    if (!aging->has_stopped && has_retention(writer) && groups_may_decide(writer->consumers))
        aging->has_stopped =
            write_record(writer, aging_clock_ms(writer), RECORD_MS_MIN) != ERR_AGAIN;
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

uint64_t aging_error_ms(const struct writer *writer, uint64_t point)
{
    const struct age_mark *mark = age_table_find(&writer->aging.table, point);
    return mark != NULL ? mark->time_ms - mark->first_ms : 0;
}

void aging_note_delay(struct writer *writer, uint64_t stored_ms, uint64_t age_ms,
                      uint64_t expiry_ms)
{
    struct aging *aging = &writer->aging;
    struct env *env = writer->events->env;
    const uint64_t now_ms = aging_clock_ms(writer);
    if (expiry_ms <= now_ms)
        return;
    const uint64_t expected_ms = stored_ms + age_ms;
    const uint64_t actual_ms = env_time_ms(env) + (expiry_ms - now_ms);
    if (actual_ms <= expected_ms + max_u64(age_ms / DELAY_PARTS, DELAY_MS_MIN))
        return;
    if (now_ms >= aging->delayed_until_ms) {
        aging->delay_ms = 0;
        log_info(env->log, "deletion.age_delayed",
                 "by_s=%" PRIu64 " reason=\"only time in which the bucket runs counts as age\"",
                 (actual_ms - expected_ms) / 1000);
    }
    aging->delay_ms = max_u64(aging->delay_ms, actual_ms - expected_ms);
    aging->delayed_until_ms = max_u64(aging->delayed_until_ms, expiry_ms);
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
    struct groups *committed = &writer->consumers->ledger->committed;
    struct span record = buf_span(&committed->ages);
    bool is_news = false;
    for (struct recorded_age age; recorded_age_next(&record, &age);) {
        const uint64_t age_ms = min_u64(age.age_s * 1000ULL, AGE_CLOCK_OFFSET_MS);
        is_news |= age_table_merge(&writer->aging.table, age.point, now_ms - age_ms);
    }
    committed->ages_are_new = false;
    if (!is_news || !raft_leads(writer->events->raft))
        return;
    writer->aging.delayed_until_ms = 0;
    timer_table_rearm(events_timers(writer->events));
    writer->expiry.is_outdated = true;
}

/* The times of the marks and `now_ms` are rounded down, so an age may be a millisecond less than
 * their difference. Errors are those of group_batch_add. */
static enum err write_record(struct writer *writer, uint64_t now_ms, uint64_t grain_ms)
{
    struct events *events = writer->events;
    struct buf marks = {0}, record = {0};
    struct changes changes = {0};
    age_table_copy(&writer->aging.table, now_ms, grain_ms, &marks);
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
