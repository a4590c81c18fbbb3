/* Evicts the retention settings of empty streams from memory into events of `$deletions`, and loads
 * them again after a refill. timers/retentions.h has the rules.
 *
 * An eviction is a permanent record, unless it is also the trim that empties the stream. So the
 * leader evicts only if both of these hold:
 * 1. At least IDLE_SETTINGS_MAX settings are idle.
 * 2. The stream wasn't refilled before, or has had time to be refilled again.
 *
 * A tombstone is evicted at once. */
#include "bucketd/core/write/write.h"

#define IDLE_SETTINGS_MAX 4096U
/* The setting of a refilled stream stays for this many times its MAXAGE, which counts as a day at
 * most. It stays at least for LINGER_MS_MIN. */
#define LINGER_AGES    10U
#define LINGER_MS_MIN  3600000U
#define LOADS_PER_TURN 64U
#define LOAD_RETRY_NS  (5000 * NS_PER_MS)

/* Rule 2. It ends when as many settings are idle as there may be timers, which bounds the table at
 * twice that limit. */
static bool lingers(const struct writer *writer, const struct retention_timer *retention)
{
    return retention->was_refilled &&
           events_timers(writer->events)->settings.inactive < writer->timers_max;
}

/* An eviction needs a stream that has had events, and a log with positions (stamps_high). */
enum err evictions_choose(struct writer *writer, const struct retention_timer *retention,
                          const struct stream_ref *stream, struct uuid *ret_id)
{
    struct events *events = writer->events;
    const uint64_t idle = events_timers(events)->settings.inactive + (retention->stored.flags == 0);
    const uint64_t idle_max =
        writer->idle_settings_max != 0 ? writer->idle_settings_max : IDLE_SETTINGS_MAX;
    if (stream->ends.next == 0 || stamps_high(events) == 0)
        return ERR_NOTFOUND;
    if (stored_retention_is_set(&retention->stored) &&
        (idle < idle_max || lingers(writer, retention)))
        return ERR_NOTFOUND;
    return evicted_find_free_id(events, stream, ret_id);
}

void evictions_postpone(struct writer *writer, struct retention_timer *retention, uint64_t time_ms)
{
    const uint64_t age_ms = min_u64(retention->stored.max_age_s * 1000, RETENTION_DAY_MS);
    const uint64_t linger_ms = max_u64(LINGER_AGES * age_ms, LINGER_MS_MIN);
    retention_wait_until(events_timers(writer->events), retention,
                         retention->was_refilled ? time_ms + linger_ms : UINT64_MAX);
    retention->was_refilled = false;
}

enum err evictions_store(struct writer *writer, const struct retention_timer *retention,
                         const struct uuid *id, struct rule_trim trim)
{
    struct buf extensions = {0};
    extensions_add_retention(
        &extensions,
        &(struct retention_change){.retention = stored_retention_values(&retention->stored),
                                   .partition_key = retention->stored.partition_key,
                                   .stream = retention_timer_stream(retention)});
    trim.event_id = id;
    trim.extensions = buf_span(&extensions);
    const enum err err = expiry_store(writer, &trim);
    buf_release(&extensions);
    return err;
}

/* Loads the settings of refilled streams, and returns the next wanted time. The end of a read
 * brings a turn by itself. */
uint64_t evictions_turn(struct writer *writer, uint64_t now_ns)
{
    struct events *events = writer->events;
    struct timers *loads = &events_timers(events)->settings.loads;
    for (uint32_t i = 0; i < LOADS_PER_TURN; i++) {
        struct timer *timer = timers_first(loads);
        if (timer == NULL || writer->ages.wait.pending)
            return UINT64_MAX;
        if (timer->at_ns > now_ns)
            return timer->at_ns;
        pager_enter(events->scans.pager, &writer->ages.wait);
        const enum err err = evicted_load(events, (struct retention_timer *)timer);
        pager_leave(events->scans.pager, err == ERR_AGAIN);
        if (err != ERR_OK && !writer->ages.wait.pending)
            timers_set(loads, timer,
                       now_ns + (err == ERR_AGAIN ? OWN_RETRY_MS * NS_PER_MS : LOAD_RETRY_NS));
    }
    return now_ns;
}
