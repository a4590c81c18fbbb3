/* Finds a stream's retention setting in the table of timers, or else among the log's evictions.
 *
 * An eviction's event id is computed from the partition, the stream, its next version, and its
 * generation. So a lookup tries the generations from 0 on, ends at the first id that the log lacks,
 * and takes the last eviction that it has found. A small cache spares repeated lookups. */
#include "bucketd/core/events/evicted.h"

struct evictions {
    struct stored_retention last; /* The newest eviction; it has no values if none counts. */
    uint32_t free_generation;     /* the first one whose id is unused */
};

static enum err find_cached(struct events *events, uint32_t partition, struct span name,
                            uint64_t next, struct stored_retention *ret_setting);
static enum err look_up(struct events *events, uint32_t partition, struct span name, uint64_t next,
                        struct evictions *ret_evictions);

/* A setting is unloaded if its stream has got an event since the eviction, which happened at the
 * next version `evicted_next`. An empty stream without any entry may be evicted too, unless the log
 * has no eviction at all: `evicted_from` is the first one's position, or 0. */
enum err evicted_find_setting(struct events *events, const struct stream_ref *stream,
                              struct stored_retention *ret_setting)
{
    const struct timer_table *table = events_timers(events);
    const struct retention_timer *own =
        timer_table_retention(table, stream->partition, stream->key, stream->name);
    if (own != NULL && (own->stored.flags & RETENTION_UNLOADED) != 0)
        return find_cached(events, stream->partition, stream->name, own->stored.evicted_next,
                           ret_setting);
    if (own == NULL && table->settings.evicted_from != 0 && stream->ends.next > 0 &&
        stream->ends.first >= stream->ends.next)
        return find_cached(events, stream->partition, stream->name, stream->ends.next, ret_setting);
    *ret_setting = own != NULL ? own->stored : (struct stored_retention){0};
    return ERR_OK;
}

enum err evicted_find_free_id(struct events *events, const struct stream_ref *stream,
                              struct uuid *ret_id)
{
    struct evictions found;
    const enum err err =
        look_up(events, stream->partition, stream->name, stream->ends.next, &found);
    if (err != ERR_OK || found.free_generation == EVICTION_GENERATIONS)
        return err != ERR_OK ? err : ERR_NOTFOUND;
    *ret_id = retention_eviction_id(stream->partition, stream->name, stream->ends.next,
                                    found.free_generation);
    return ERR_OK;
}

enum err evicted_load(struct events *events, struct retention_timer *retention)
{
    struct stored_retention found;
    const enum err err =
        find_cached(events, retention->stored.partition, retention_timer_stream(retention),
                    retention->stored.evicted_next, &found);
    if (err == ERR_OK)
        retention_on_loaded(events_timers(events), retention, &found);
    return err;
}

static enum err find_cached(struct events *events, uint32_t partition, struct span name,
                            uint64_t next, struct stored_retention *ret_setting)
{
    struct timer_table *table = events_timers(events);
    const struct stored_retention *cached = retention_cache_find(table, partition, name, next);
    struct evictions found;
    if (cached == NULL) {
        const enum err err = look_up(events, partition, name, next, &found);
        if (err != ERR_OK)
            return err;
        retention_cache_put(table, partition, name, next, &found.last);
    }
    *ret_setting = cached != NULL ? *cached : found.last;
    return ERR_OK;
}

/* A client may have given a generation's id to an event of its own. That event is no eviction, and
 * only uses the generation up. */
static enum err look_up(struct events *events, uint32_t partition, struct span name, uint64_t next,
                        struct evictions *ret_evictions)
{
    const uint64_t evicted_from = events_timers(events)->settings.evicted_from;
    struct evictions found = {0};
    for (; found.free_generation < EVICTION_GENERATIONS; found.free_generation++) {
        const struct uuid id = retention_eviction_id(partition, name, next, found.free_generation);
        struct event_view event;
        struct retention_change change;
        uint64_t evicted_next = 0;
        const enum err err = reader_find(&events->scans, &events->append.reader, &id, 0, 1, &event);
        if (err == ERR_NOTFOUND)
            break;
        if (err != ERR_OK)
            return err;
        if (retention_is_eviction(&event, &change, &evicted_next) && evicted_next == next &&
            event.partition == partition && span_equal(change.stream, name) &&
            event.position >= evicted_from)
            found.last = retention_stored_of(&event, &change);
    }
    *ret_evictions = found;
    return ERR_OK;
}
