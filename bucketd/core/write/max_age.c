/* XCFGSET's MAXAGE. The leader looks at a stream when its first event is old enough. It goes by
 * positions, which clients can't choose. */
#include "bucketd/core/write/write.h"

#include <inttypes.h>

#define PAUSED_NS (60000 * NS_PER_MS)
/* A stream is trimmed at most once in this part of its age, and once in so long. */
#define AGE_PARTS   10U
#define REST_MS_MIN 1000U

/* What a look at a stream has found. */
struct verdict {
    struct deletion deletion;
    uint64_t next_ms; /* the next look; UINT64_MAX: after its next event */
};

static timer_server trim;
static enum err judge(struct writer *writer, const struct retention_timer *retention,
                      uint64_t time_ms, struct verdict *ret_verdict);

uint64_t max_age_turn(struct writer *writer)
{
    struct events *events = writer->events;
    struct timers *timers = &events_timers(events)->retentions.by_time;
    if (!timers_are_set(timers))
        return UINT64_MAX;
    const uint64_t now_ns = events->env->ops->now_ns(events->env);
    return trust_is_paused(writer) ? now_ns + PAUSED_NS
                                   : firing_turn(writer, &writer->ages, timers, trim);
}

enum err max_age_resume(struct writer *writer, const struct own_write *write)
{
    struct events *events = writer->events;
    struct retention_timer *retention =
        timer_table_retention(events_timers(events), write->partition, &write->key, write->stream);
    const uint64_t time_ms = firing_time_ms(writer);
    uint64_t bytes = 0;
    if (retention == NULL || retention->stored.max_age_s == 0 || time_ms == 0 ||
        trust_is_paused(writer))
        return ERR_OK;
    return trim(writer, &events->append.reader.wait, &retention->base.timer, time_ms, &bytes);
}

static enum err trim(struct writer *writer, struct pager_wait *wait, struct timer *timer,
                     uint64_t time_ms, uint64_t *bytes)
{
    struct events *events = writer->events;
    struct timers *timers = &events_timers(events)->retentions.by_time;
    const struct retention_timer *retention = (const struct retention_timer *)timer;
    const struct stored_retention *stored = &retention->stored;
    struct verdict verdict;
    pager_enter(events->scans.pager, wait);
    enum err err = judge(writer, retention, time_ms, &verdict);
    pager_leave(events->scans.pager, err == ERR_AGAIN);
    if (err == ERR_OK && verdict.deletion.count > 0) {
        const struct own_write write = {.kind = OWN_MAX_AGE,
                                        .partition = stored->partition,
                                        .key = stored->partition_key,
                                        .stream = retention_timer_stream(retention)};
        if (store_await_turn(writer, &write) != ERR_OK) {
            timers_set(timers, timer, (time_ms + OWN_RETRY_MS) * NS_PER_MS);
            return ERR_OK;
        }
        struct buf deletes = {0};
        struct buf rule = {0};
        deletion_write(&deletes, &verdict.deletion);
        buf_printf(&rule, "MAXAGE %" PRIu64, stored->max_age_s);
        err = expiry_store(writer, stored->partition, buf_span(&deletes), buf_span(&rule));
        *bytes += err == ERR_OK ? deletes.len : 0;
        buf_release(&deletes);
        buf_release(&rule);
    }
    if (err == ERR_AGAIN || err == ERR_FULL)
        return err;
    if (err != ERR_OK)
        firing_put_off(writer, &writer->ages, timers, timer, time_ms);
    else
        timers_set(timers, timer,
                   verdict.next_ms != UINT64_MAX ? verdict.next_ms * NS_PER_MS : UINT64_MAX);
    return ERR_OK;
}

/* Events without a position are older than the setting, and count from then. */
static enum err judge(struct writer *writer, const struct retention_timer *retention,
                      uint64_t time_ms, struct verdict *ret_verdict)
{
    struct events *events = writer->events;
    const struct stored_retention *stored = &retention->stored;
    const struct uuid *key = &stored->partition_key;
    const uint64_t age_ms = stored->max_age_s * 1000;
    struct tx_stream stream = {.stream = retention_timer_stream(retention)};
    struct event_view oldest;
    *ret_verdict = (struct verdict){.next_ms = UINT64_MAX};
    enum err err = versions_ends(events, stored->partition, key, stream.stream, &stream.ends);
    const struct stream_ends before = stream.ends;
    if (err != ERR_OK || before.first == before.next)
        return err;
    err = query_read(events, stored->partition, key, stream.stream, before.first, &oldest);
    if (err != ERR_OK)
        return err;
    const uint64_t stored_ms =
        oldest.position != 0 ? oldest.position / POSITIONS_PER_MS : stored->since_ms;
    ret_verdict->next_ms = min_u64(stored_ms, POSITION_MAX / POSITIONS_PER_MS) + 1 + age_ms;
    if (ret_verdict->next_ms > time_ms)
        return ERR_OK;
    const uint64_t proven_ms = trust_proven_ms(writer, time_ms, age_ms, ret_verdict->next_ms);
    if (ret_verdict->next_ms > proven_ms) {
        ret_verdict->next_ms = time_ms + max_u64(trust_probation_ms(writer, age_ms), 1);
        return ERR_OK;
    }
    ret_verdict->next_ms = time_ms + max_u64(age_ms / AGE_PARTS, REST_MS_MIN);
    struct bisection range = {stored->partition, key, stream.stream, before.first + 1, before.next};
    err = bisect_by_position(events, &range, (proven_ms - age_ms) * POSITIONS_PER_MS);
    const struct rec_deletion_ask ask = {
        .kind = DELETION_BELOW, .number = range.low, .flags = stored->acked ? DELETION_ACKED : 0};
    stream.stored = before.next;
    if (err == ERR_OK)
        err = trims_find_first(events, stored->partition, key, &ask, &stream);
    ret_verdict->deletion = (struct deletion){.stream = stream.stream,
                                              .partition_key = *key,
                                              .next = before.next,
                                              .first_before = before.first,
                                              .first = stream.ends.first,
                                              .count = stream.ends.first - before.first};
    return err;
}
