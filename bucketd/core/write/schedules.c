/* Fires schedules. A *schedule* is a stored event that has a due time, and hides its real type. It
 * waits for as long as it is its stream's last event (timers/table.h).
 *
 * When it is due, the leader appends a copy with the real type, a new id and the next version. That
 * is an append like any other: it waits for a locked key, retention applies to it, and it ends the
 * schedule. A schedule therefore fires exactly once, across crashes and leader changes: either the
 * copy is in the log, or the schedule still waits.
 *
 * No schedule fires while the table has a backlog, because a later event may have cancelled it. */
#include "bucketd/core/write/write.h"

#include "bucketd/core/log/event.h"
#include "bucketd/core/write/copy_id.h"
#include "common/stream_name.h"

/* If the clock goes back by more than this, all timers are reset to their due times. */
#define CLOCK_BACK_MS_MAX 5000U
/* The rest between two portions of the backlog. After a start, requests and the recovery of other
 * buckets need the CPUs more. */
#define BACKLOG_REST_NS (2 * NS_PER_MS)
/* A miss brings the events of up to this many due schedules in the same round trip. */
#define READ_AHEAD_MAX 64U
#define KEEP_BYTES     (64U << 10)

static timer_server fire;
static enum err prepare_copy(struct writer *writer, const struct schedule_timer *schedule,
                             uint64_t time_ms, struct msg_append_req *ret_req);
static void read_ahead(struct events *events, uint64_t time_ms);

static enum err read_event(struct events *events, const struct schedule_timer *schedule,
                           struct event_view *ret_event)
{
    return query_read(events, schedule->partition, &(struct uuid){{0}}, (struct span){0},
                      schedule->sequence, ret_event);
}

/* A schedule that was postponed before the clock went back would otherwise wait for that long. */
static uint64_t read_clock(struct writer *writer)
{
    const uint64_t time_ms = firing_time_ms(writer);
    if (time_ms + CLOCK_BACK_MS_MAX < writer->schedules.time_ms)
        timer_table_reset_schedules(events_timers(writer->events));
    writer->schedules.time_ms = time_ms;
    return time_ms;
}

uint64_t schedules_turn(struct writer *writer)
{
    struct timer_table *table = events_timers(writer->events);
    struct firing *firing = &writer->schedules;
    if (timer_table_backlog(table) == 0)
        return firing_turn(writer, firing, &table->schedules.by_time, read_clock, fire);
    struct env *env = writer->events->env;
    if (env->ops->now_ns(env) >= firing->rest_until_ns) {
        timer_table_catch_up(table, writer->timers_per_turn);
        firing->rest_until_ns = env->ops->now_ns(env) + BACKLOG_REST_NS;
    }
    return firing->rest_until_ns;
}

/* While the write waited, the stream's schedule may have been replaced or cancelled. */
enum err schedules_resume(struct writer *writer, const struct own_write *write)
{
    struct events *events = writer->events;
    const struct timer_table *table = events_timers(events);
    struct schedule_timer *schedule = timer_table_schedule(table, write->partition, write->stream);
    const uint64_t time_ms = firing_time_ms(writer);
    uint64_t bytes = 0;
    if (schedule == NULL || timer_table_backlog(table) > 0 || schedule->due_ms > time_ms)
        return ERR_OK;
    return fire(writer, &events->append.reader.wait, &schedule->base.timer, time_ms, &bytes);
}

static enum err fire(struct writer *writer, struct pager_wait *wait, struct timer *timer,
                     uint64_t time_ms, uint64_t *bytes)
{
    struct events *events = writer->events;
    struct timers *timers = &events_timers(events)->schedules.by_time;
    struct msg_append_req req;
    pager_enter(events->scans.pager, wait);
    enum err err = prepare_copy(writer, (const struct schedule_timer *)timer, time_ms, &req);
    if (err == ERR_AGAIN)
        read_ahead(events, time_ms);
    pager_leave(events->scans.pager, err == ERR_AGAIN);
    if (err == ERR_HELD)
        timers_set(timers, timer, (time_ms + OWN_RETRY_MS) * NS_PER_MS);
    else if (err != ERR_OK && err != ERR_AGAIN)
        firing_put_off(writer, &writer->schedules, timers, timer, time_ms);
    if (err != ERR_OK)
        return err == ERR_AGAIN ? ERR_AGAIN : ERR_OK;
    const uint64_t bound = wal_entry_bound(events->append.events, 1);
    if (bound > wal_entry_max(events->wal)) { /* The segments were made smaller. */
        firing_put_off(writer, &writer->schedules, timers, timer, time_ms);
        return ERR_OK;
    }
    err = events_find_room(events, bound);
    if (err == ERR_OK) {
        (void)store_events(writer, &req);
        *bytes += bound;
    }
    buf_clear(&writer->copy, KEEP_BYTES);
    return err;
}

/* Builds the copy in the scratch memory of appends. Returns ERR_HELD if a two-phase commit has
 * locked its key. */
static enum err prepare_copy(struct writer *writer, const struct schedule_timer *schedule,
                             uint64_t time_ms, struct msg_append_req *ret_req)
{
    struct events *events = writer->events;
    struct event_view event;
    struct schedule found;
    uint8_t random[16];
    const enum err err = read_event(events, schedule, &event);
    if (err != ERR_OK || !extensions_schedule(event.extensions, &found))
        return err != ERR_OK ? err : ERR_CORRUPT;
    if (scans_withhold(&events->scans, &event))
        return ERR_CORRUPT;
    const struct uuid key = stream_name_key(&event.partition_key, event.stream);
    const struct own_write write = {
        .kind = OWN_SCHEDULE, .partition = schedule->partition, .key = key, .stream = event.stream};
    if (store_await_turn(writer, &write) != ERR_OK)
        return ERR_HELD;
    events->env->ops->random(events->env, random, sizeof random);
    const struct uuid id =
        copy_id_make(&event.event_id, uuid_event_id(time_ms, uuid_hash(&key), random));
    writer->copy.len = 0;
    rec_pack_new_event(&writer->copy, &(struct rec_new_event){.event_id = id,
                                                              .timestamp_ms = time_ms,
                                                              .stream = event.stream,
                                                              .name = found.name,
                                                              .metadata = event.metadata,
                                                              .payload = event.payload,
                                                              .tags = event.tags});
    /* A stored key of nil stands for the one that follows from the stream's name. The `proposal`
     * asks for a position at the current time. */
    *ret_req =
        (struct msg_append_req){.flags = uuid_is_nil(&event.partition_key) ? APPEND_NAMES_KEY : 0,
                                .partition = schedule->partition,
                                .partition_key = key,
                                .count = 1,
                                .events = buf_span(&writer->copy),
                                .proposal = time_ms * POSITIONS_PER_MS};
    events->append.waits = false;
    if (checks_unpack(events, ret_req) != NULL || !versions_give(events, PAGER_NO_LINK, ret_req))
        return events->append.waits ? ERR_AGAIN : ERR_CORRUPT;
    const bool follows = events->append.events[0].version == event.version + 1;
    return follows ? ERR_OK : ERR_CORRUPT;
}

/* Requests the pages that the next due schedules need. The heap shows only its first timer, so the
 * others are taken out for a moment. */
static void read_ahead(struct events *events, uint64_t time_ms)
{
    struct timers *timers = &events_timers(events)->schedules.by_time;
    struct {
        struct timer *timer;
        uint64_t at_ns;
    } taken[READ_AHEAD_MAX];
    uint32_t count = 0;
    for (struct timer *timer;
         count < READ_AHEAD_MAX && !pager_is_full(events->scans.pager) &&
         (timer = timers_first(timers)) != NULL && timer->at_ns / NS_PER_MS <= time_ms;
         count++) {
        const struct schedule_timer *schedule = (const struct schedule_timer *)timer;
        struct event_view event;
        struct stream_ends ends;
        taken[count].timer = timer;
        taken[count].at_ns = timer->at_ns;
        timers_set(timers, timer, UINT64_MAX);
        if (count > 0 && read_event(events, schedule, &event) == ERR_OK &&
            versions_ends(events, schedule->partition, &event.partition_key, event.stream, &ends) ==
                ERR_AGAIN)
            continue;
    }
    while (count-- > 0)
        timers_set(timers, taken[count].timer, taken[count].at_ns);
}
