/* Trims streams by the MAXAGE of XCFGSET. Each such stream has a timer. aging.c measures the ages,
 * and its clock is that of these timers.
 *
 * The leader looks at a stream when its first event expires. A trim is recorded as an event of
 * `$deletions`, which is permanent and can be larger than the trimmed event. So the leader writes
 * as few records as the *slack* allows, which is a tenth of the age, and at least a second:
 *
 * 1. A stream's first trim is recorded at once.
 * 2. Later ones wait for up to the slack. An append to the stream takes them along at no cost
 *    (events/trims.c), and so does a record for any other stream of the partition.
 * 3. With ACKED, a stream whose first event a consumer group hasn't acknowledged has no timer. It
 *    is *blocked* by that group, and a sweep wakes it once the group has moved on. Sweeps run only
 *    after groups have changed, and read nothing.
 * 4. When a stream is empty, its setting may be evicted from memory (evictions.c).
 *
 * No event is trimmed before its age, and none stays for longer than the slack after it, unless a
 * group needs it, a two-phase commit has locked its key, or the leader can't write. */
#include "bucketd/core/write/write.h"

#include <inttypes.h>

#include "bucketd/core/events/ack_floor.h"

#define AGE_PARTS    10U
#define SLACK_MS_MIN 1000U
/* One record trims at most this many streams. */
#define RECORD_STREAMS_MAX 64U
/* A sweep checks this many streams in a turn. It then rests for a time for each stream, plus the
 * minimum. */
#define SWEEP_STEP         2048U
#define SWEEP_REST_EACH_NS 5000U
#define SWEEP_REST_NS_MIN  (100 * NS_PER_MS)

struct trim_record {
    struct retention_timer *streams[RECORD_STREAMS_MAX];
    uint32_t count;
    struct buf deletes;
    bool evicts; /* The record is an eviction: it has one stream, and the event id `id`. */
    struct uuid id;
};

static uint64_t sweep(struct writer *writer, uint64_t now_ns);
static timer_server serve;
static enum err look(struct writer *writer, struct retention_timer *retention, uint64_t time_ms,
                     struct trim_record *record);
static enum err look_at_expired(struct writer *writer, struct retention_timer *retention,
                                const struct stream_ref *stream, const struct event_view *oldest,
                                uint64_t time_ms, struct trim_record *record);
static void wait_for_groups(struct events *events, struct retention_timer *retention,
                            const struct stream_ref *stream, uint64_t sequence, uint64_t time_ms);
static enum err take_along(struct writer *writer, struct trim_record *record);
static enum err store_record(struct writer *writer, const struct trim_record *record,
                             uint64_t time_ms);

static uint64_t slack_ms_of(const struct retention_timer *retention)
{
    return max_u64(retention->stored.max_age_s * 1000 / AGE_PARTS, SLACK_MS_MIN);
}

/* Events without a position lie before all that have one. */
static uint64_t point_of(const struct event_view *event)
{
    return max_u64(event->position, POSITION_OLD_END);
}

static void note_delay(struct writer *writer, const struct retention_timer *retention,
                       const struct event_view *oldest, uint64_t until_ms)
{
    const uint64_t stored_ms =
        oldest->position != 0 ? oldest->position / POSITIONS_PER_MS : retention->stored.since_ms;
    const struct kept_event kept = {.point = point_of(oldest),
                                    .age_ms = retention->stored.max_age_s * 1000,
                                    .stored_ms = stored_ms};
    aging_note_delay(writer, &kept, until_ms);
}

static enum err find_stream(struct events *events, const struct retention_timer *retention,
                            struct stream_ref *stream)
{
    *stream = (struct stream_ref){.partition = retention->stored.partition,
                                  .key = &retention->stored.partition_key,
                                  .name = retention_timer_stream(retention)};
    return versions_ends(events, stream->partition, stream->key, stream->name, &stream->ends);
}

/* Finds where the stream begins without its expired events, as far as ACKED allows. */
static enum err find_first(struct events *events, const struct retention_timer *retention,
                           const struct stream_ref *stream, uint64_t expired_below,
                           uint64_t *ret_first)
{
    const struct rec_deletion_ask ask = {.kind = DELETION_BELOW,
                                         .number = expired_below,
                                         .flags = retention->stored.acked ? DELETION_ACKED : 0};
    struct tx_stream trimmed = {
        .stream = stream->name, .ends = stream->ends, .stored = stream->ends.next};
    const enum err err = trims_find_first(events, stream->partition, stream->key, &ask, &trimmed);
    *ret_first = trimmed.ends.first;
    return err;
}

static bool await_key(struct writer *writer, const struct stream_ref *stream)
{
    return store_await_turn(writer, &(struct own_write){.kind = OWN_MAX_AGE,
                                                        .partition = stream->partition,
                                                        .key = *stream->key,
                                                        .stream = stream->name}) == ERR_OK;
}

static void add_trim(struct trim_record *record, struct retention_timer *retention,
                     const struct stream_ref *stream, uint64_t first)
{
    record->streams[record->count++] = retention;
    expiry_write_trim(&record->deletes, stream->name, stream->key, &stream->ends, first);
}

/* Returns true if a group hasn't reached the event with this number, or has it pending. */
static bool part_needs(const struct part *part, uint64_t number)
{
    return part != NULL && (part->next <= number || part_find(part, number) != NULL);
}

uint64_t max_age_turn(struct writer *writer)
{
    struct events *events = writer->events;
    struct timer_table *table = events_timers(events);
    if (table->retentions.by_stream.count == 0)
        return UINT64_MAX;
    const uint64_t now_ns = events->env->ops->now_ns(events->env);
    const uint64_t next_ns = min_u64(evictions_turn(writer, now_ns), sweep(writer, now_ns));
    return min_u64(next_ns, firing_turn(writer, &writer->ages, &table->retentions.by_time,
                                        aging_clock_ms, serve));
}

enum err max_age_resume(struct writer *writer, const struct own_write *write)
{
    struct events *events = writer->events;
    struct retention_timer *retention =
        timer_table_retention(events_timers(events), write->partition, &write->key, write->stream);
    uint64_t bytes = 0;
    if (retention == NULL || retention->stored.max_age_s == 0 || firing_time_ms(writer) == 0)
        return ERR_OK;
    return serve(writer, &events->append.reader.wait, &retention->base.timer,
                 aging_clock_ms(writer), &bytes);
}

/* Makes the blocked streams due whose group doesn't need their first event any more. Returns the
 * next wanted time. */
static uint64_t sweep(struct writer *writer, uint64_t now_ns)
{
    struct ledger *ledger = writer->consumers->ledger;
    struct retention_state *state = &ledger->timers.settings;
    struct age_sweep *sweep = &writer->sweep;
    if (state->next_blocked == NULL) {
        if (LIST_EMPTY(&state->blocked) || sweep->changes == ledger->newest.changes)
            return UINT64_MAX;
        if (now_ns < sweep->rest_until_ns)
            return sweep->rest_until_ns;
        *sweep = (struct age_sweep){ledger->newest.changes, now_ns + SWEEP_REST_NS_MIN};
        state->next_blocked = LIST_FIRST(&state->blocked);
    }
    for (uint32_t i = 0; i < SWEEP_STEP && state->next_blocked != NULL; i++) {
        struct retention_timer *retention = state->next_blocked;
        const struct blocker *by = &retention->blocked.by;
        const struct group *group = groups_by_number(&ledger->newest, by->group);
        state->next_blocked = LIST_NEXT(retention, blocked.listed);
        sweep->rest_until_ns += SWEEP_REST_EACH_NS;
        if (group == NULL || group->token != by->token ||
            !part_needs(group_find_part(group, retention->stored.partition), by->number))
            retention_wait_until(&ledger->timers, retention, 0);
    }
    return now_ns;
}

static enum err serve(struct writer *writer, struct pager_wait *wait, struct timer *timer,
                      uint64_t time_ms, uint64_t *bytes)
{
    struct events *events = writer->events;
    struct retention_timer *retention = (struct retention_timer *)timer;
    struct trim_record record = {0};
    pager_enter(events->scans.pager, wait);
    enum err err = look(writer, retention, time_ms, &record);
    if (err == ERR_OK && record.count > 0 && !record.evicts)
        err = take_along(writer, &record);
    pager_leave(events->scans.pager, err == ERR_AGAIN);
    if (err == ERR_OK && record.count > 0) {
        err = store_record(writer, &record, time_ms);
        *bytes += err == ERR_OK ? record.deletes.len : 0;
    }
    buf_release(&record.deletes);
    if (err == ERR_OK || err == ERR_AGAIN || err == ERR_FULL)
        return err;
    retention_wait_until(events_timers(events), retention, time_ms);
    firing_put_off(writer, &writer->ages, &events_timers(events)->retentions.by_time, timer,
                   time_ms);
    return ERR_OK;
}

/* Either adds the stream to the record, or sets what its timer waits for. */
static enum err look(struct writer *writer, struct retention_timer *retention, uint64_t time_ms,
                     struct trim_record *record)
{
    struct events *events = writer->events;
    struct timer_table *table = events_timers(events);
    struct stream_ref stream;
    struct event_view oldest;
    enum err err = find_stream(events, retention, &stream);
    if (err != ERR_OK)
        return err;
    const bool is_empty = stream.ends.first == stream.ends.next;
    retention_set_idle(table, retention, is_empty && stream.ends.next > 0);
    if (is_empty) {
        err = evictions_choose(writer, retention, &stream, &record->id);
        record->evicts = err == ERR_OK;
        if (record->evicts)
            add_trim(record, retention, &stream, stream.ends.next);
        else if (err == ERR_NOTFOUND)
            evictions_postpone(writer, retention, time_ms);
        return err == ERR_NOTFOUND ? ERR_OK : err;
    }
    if (retention->stored.max_age_s == 0) {
        retention_wait_until(table, retention, UINT64_MAX);
        return ERR_OK;
    }
    err = query_read(events, stream.partition, stream.key, stream.name, stream.ends.first, &oldest);
    if (err != ERR_OK)
        return err;
    const uint64_t age_ms = retention->stored.max_age_s * 1000;
    const uint64_t expiry_ms = aging_expiry_ms(writer, point_of(&oldest), age_ms, time_ms);
    if (expiry_ms <= time_ms)
        return look_at_expired(writer, retention, &stream, &oldest, time_ms, record);
    note_delay(writer, retention, &oldest, expiry_ms);
    retention_wait_until(table, retention, expiry_ms);
    return ERR_OK;
}

/* Handles a stream whose first event has expired (steps 1 to 3). A trim that waits is renewed after
 * half of the slack, so that the next append finds more to take along. */
static enum err look_at_expired(struct writer *writer, struct retention_timer *retention,
                                const struct stream_ref *stream, const struct event_view *oldest,
                                uint64_t time_ms, struct trim_record *record)
{
    struct events *events = writer->events;
    struct timer_table *table = events_timers(events);
    const uint64_t age_ms = retention->stored.max_age_s * 1000;
    const uint64_t expiry_ms = aging_expiry_ms(writer, point_of(oldest), age_ms, time_ms);
    const uint64_t error_ms = aging_error_ms(writer, point_of(oldest), age_ms);
    struct bisection range = {stream->partition, stream->key, stream->name, stream->ends.first + 1,
                              stream->ends.next};
    uint64_t first = 0;
    enum err err = bisect_by_position(events, &range, aging_old_until(writer, age_ms, time_ms) + 1);
    if (err == ERR_OK)
        err = find_first(events, retention, stream, range.low, &first);
    if (err != ERR_OK)
        return err;
    const uint64_t slack_ms = slack_ms_of(retention);
    /* `rest_until_ms` is set by an earlier trim, and `was_refilled` if the stream was empty
     * before. The slack counts from the earliest time at which the event may have expired. */
    const bool may_wait = retention->rest_until_ms != 0 || retention->was_refilled;
    const uint64_t due_ms =
        may_wait ? max_u64(expiry_ms + slack_ms, retention->rest_until_ms) - error_ms : 0;
    /* The next events may be late too, and are looked at within the slack. */
    if (first > stream->ends.first && (first < stream->ends.next || time_ms < due_ms))
        note_delay(writer, retention, oldest,
                   first < stream->ends.next ? time_ms + slack_ms : due_ms);
    if (first == stream->ends.first) {
        wait_for_groups(events, retention, stream, oldest->sequence, time_ms);
    } else if (time_ms < due_ms) {
        retention_wait_for_write(table, retention, range.low,
                                 min_u64(due_ms, time_ms + (slack_ms / 2)));
    } else if (!await_key(writer, stream)) {
        retention_wait_until(table, retention, time_ms + OWN_RETRY_MS);
    } else {
        err = first == stream->ends.next ? evictions_choose(writer, retention, stream, &record->id)
                                         : ERR_NOTFOUND;
        record->evicts = err == ERR_OK;
        add_trim(record, retention, stream, first);
    }
    return err == ERR_AGAIN ? err : ERR_OK;
}

/* Step 3: finds the group that blocks the stream. A schedule that hasn't fired blocks it too, and
 * only an event or a deletion ends that. If ACKED has held the event back only because its reads
 * were used up, no group is found, and the stream is polled. */
static void wait_for_groups(struct events *events, struct retention_timer *retention,
                            const struct stream_ref *stream, uint64_t sequence, uint64_t time_ms)
{
    struct timer_table *table = events_timers(events);
    const struct groups *groups = &events->derived->ledger->newest;
    struct blocker blocker = {.number = stream->ends.first};
    const struct group *group = NULL;
    for (const struct chain *chain = NULL;
         group == NULL && (chain = chains_of_stream(groups, stream->partition, stream->key,
                                                    stream->name, chain)) != NULL;) {
        if (!group_is_ordered(chain->group) && part_needs(chain->part, blocker.number))
            group = chain->group;
    }
    size_t at = 0;
    for (size_t left = groups_of_virtual_keys(groups, &at); group == NULL && left > 0; left--) {
        const struct group *ordered = groups_at(groups, at++);
        blocker.number = sequence;
        if (group_is_ordered(ordered) && group_may_show(ordered, stream->partition, stream->name) &&
            part_needs(group_find_part(ordered, stream->partition), sequence))
            group = ordered;
    }
    if (group != NULL) {
        blocker.group = group->number;
        blocker.token = group->token;
        retention_wait_for_group(table, retention, &blocker);
        return;
    }
    const bool is_schedule = stream->ends.first + 1 == stream->ends.next &&
                             ack_floor_keeps_schedule(events, stream->partition, stream->name);
    retention_wait_until(table, retention,
                         is_schedule ? UINT64_MAX : time_ms + slack_ms_of(retention));
}

/* Adds the partition's other waiting trims to the record. A stream that has none left, or can't be
 * read, stops waiting, and keeps its timer. A record names one age, so streams with another keep
 * waiting. */
static enum err take_along(struct writer *writer, struct trim_record *record)
{
    struct events *events = writer->events;
    struct timer_table *table = events_timers(events);
    const struct stored_retention *own = &record->streams[0]->stored;
    struct retention_timer *next = retention_next_expired(table, own->partition, NULL);
    for (uint32_t looked = 0;
         next != NULL && looked < 4 * RECORD_STREAMS_MAX && record->count < RECORD_STREAMS_MAX &&
         record->deletes.len < expiry_deletes_max(events);
         looked++) {
        struct retention_timer *other = next;
        struct stream_ref stream;
        uint64_t first = 0;
        next = retention_next_expired(table, own->partition, other);
        if (other == record->streams[0] || other->stored.max_age_s != own->max_age_s)
            continue;
        pager_found(events->scans.pager, looked);
        enum err err = find_stream(events, other, &stream);
        if (err == ERR_OK)
            err = find_first(events, other, &stream, other->expired.below, &first);
        if (err == ERR_AGAIN)
            return err;
        if (err != ERR_OK || first == stream.ends.first)
            retention_wait_until(table, other, other->base.timer.at_ns / NS_PER_MS);
        else if (await_key(writer, &stream))
            add_trim(record, other, &stream, first);
    }
    return ERR_OK;
}

/* Stores the record, and sets its streams' timers. The table of timers itself frees an evicted
 * setting, and makes the timer of an emptied stream due. */
static enum err store_record(struct writer *writer, const struct trim_record *record,
                             uint64_t time_ms)
{
    const struct retention_timer *own = record->streams[0];
    struct buf rule = {0};
    if (own->stored.max_age_s > 0)
        buf_printf(&rule, "MAXAGE %" PRIu64, own->stored.max_age_s);
    else
        buf_printf(&rule, "XCFGSET");
    const struct rule_trim trim = {.partition = own->stored.partition,
                                   .deletes = buf_span(&record->deletes),
                                   .rule = buf_span(&rule)};
    const enum err err = record->evicts ? evictions_store(writer, own, &record->id, trim)
                                        : expiry_store(writer, &trim);
    buf_release(&rule);
    for (uint32_t i = 0; err == ERR_OK && !record->evicts && i < record->count; i++) {
        struct retention_timer *retention = record->streams[i];
        const uint64_t slack_ms = slack_ms_of(retention);
        retention->rest_until_ms = time_ms + slack_ms;
        if ((retention->stored.flags & RETENTION_IDLE) == 0)
            retention_wait_until(events_timers(writer->events), retention,
                                 time_ms + (slack_ms / 2));
    }
    return err;
}
