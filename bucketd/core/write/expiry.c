/* Rules by age. Events have times that clients choose, so their age is that of their segment: what
 * stands in it was stored before the next one began. Once an hour the leader walks the streams of
 * the segments that have become old enough, and trims those of a rule to behind them. Each replica
 * leaves a segment after a quarter of the shortest age, so events live 1 to 1.25 times their age.
 *
 * A header tells when this replica began a segment. A replica that was filled later has old events
 * in new files, so there the events' positions tell, which are the same on all replicas.
 *
 * A trim can't be undone, so a time that is in doubt isn't used, and the events stay longer.
 */
#include "bucketd/core/write/write.h"

#include <inttypes.h>

#include "bucketd/core/log/event.h"
#include "bucketd/core/log/segment.h"
#include "common/json_quote.h"
#include "common/partition_map.h"

/* 2023: no file is older. Machines that have lost their time begin in 1970, or in 2000. */
#define CLOCK_MS_MIN 1672531200000ULL
/* Streams that are looked at in one step, and so the most that one deletion trims. */
#define STEP_STREAMS 256U
#define REST_NS      (2 * NS_PER_MS)

static uint64_t apply_rules(struct writer *writer, uint64_t now);
static uint64_t rest_ns(const struct writer *writer);
static bool look(struct writer *writer, uint64_t now);
static bool is_older(struct writer *writer, uint64_t segment, uint64_t age_ms);
static uint64_t dating_segment(struct writer *writer, uint64_t segment, uint64_t *ret_ended_ms);
static uint64_t logged_ms(struct writer *writer, uint64_t segment);
static uint64_t received_ms(struct writer *writer, uint64_t segment, enum segment_edge edge);
static uint64_t stamped_ms(struct writer *writer, uint64_t segment);
static bool was_sealed_for(struct writer *writer, uint64_t segment, uint64_t age_ms);
static enum err step(struct writer *writer);
static enum err gather(struct writer *writer, struct stream_cursor *cursor, struct buf *lists);
static enum err await_turn(struct writer *writer, const struct stream_cursor *cursor,
                           uint64_t first);
static enum err store(struct writer *writer, const struct retention_rule *rule, uint32_t partition,
                      struct span deletes);

void expiry_init(struct writer *writer, uint64_t now)
{
    struct events *events = writer->events;
    struct expiry *expiry = &writer->expiry;
    const struct retention_rules *rules = events->rules;
    *expiry = (struct expiry){
        .shortest_ms = UINT64_MAX, .rule = rules->count, .wait.link = PAGER_NO_LINK};
    trust_init(writer, now);
    for (uint32_t i = 0; i < rules->count; i++) {
        if (rules->list[i].age_ms > 0)
            expiry->shortest_ms = min_u64(expiry->shortest_ms, rules->list[i].age_ms);
    }
    if (expiry->shortest_ms == UINT64_MAX) {
        expiry->next_ns = UINT64_MAX;
        return;
    }
    /* Shorter ages than a day are for tests. */
    expiry->every_ns = min_u64(expiry->shortest_ms, RETENTION_DAY_MS) * NS_PER_MS / 24;
    expiry->looked_ns = now;
    expiry->looked_ms = events->env->ops->clock_ms(events->env);
    expiry->next_ns = now + min_u64(expiry->every_ns, SETTLE_MS * NS_PER_MS);
}

uint64_t expiry_turn(struct writer *writer, uint64_t now)
{
    const uint64_t next_ns = apply_rules(writer, now);
    return min_u64(next_ns, trust_turn(writer, now));
}

static uint64_t apply_rules(struct writer *writer, uint64_t now)
{
    struct events *events = writer->events;
    struct expiry *expiry = &writer->expiry;
    const struct retention_rules *rules = events->rules;
    if (expiry->wait.pending)
        return UINT64_MAX;
    if (now < expiry->next_ns)
        return expiry->next_ns;
    /* What it has decided under another term may have been cut. */
    if (expiry->term != wal_term(events->wal) || !raft_leads(events->raft)) {
        memset(expiry->done_below, 0, sizeof expiry->done_below);
        memset(expiry->held_in, 0, sizeof expiry->held_in);
        expiry->term = wal_term(events->wal);
        expiry->rule = rules->count;
    }
    if (expiry->rule == rules->count && look(writer, now) && raft_leads(events->raft)) {
        for (uint32_t i = 0; i < rules->count; i++) {
            if (expiry->held_in[i] != 0)
                expiry->done_below[i] = expiry->held_in[i] - 1;
            expiry->held_in[i] = 0;
        }
        expiry->rule = 0;
        expiry->old_below = 0;
        expiry->walks = false;
    }
    const enum err err = expiry->rule < rules->count ? step(writer) : ERR_OK;
    if (err != ERR_OK && err != ERR_AGAIN) {
        log_warn(events->env->log, "deletion.rule_waits", "segment=%" PRIu64 " error=%s",
                 expiry->cursor.segment, err_name(err));
        expiry->rule = rules->count;
    }
    expiry->next_ns = expiry->rule < rules->count
                          ? now + REST_NS
                          : max_u64(now, expiry->looked_ns + rest_ns(writer));
    return expiry->next_ns;
}

/* Between two looks. */
static uint64_t rest_ns(const struct writer *writer)
{
    const struct expiry *expiry = &writer->expiry;
    for (uint32_t i = 0; i < writer->events->rules->count; i++) {
        if (expiry->held_in[i] != 0)
            return min_u64(expiry->every_ns, OWN_RULE_RETRY_MS * NS_PER_MS);
    }
    return expiry->every_ns;
}

/* At the clock, and at the age of the newest segment. False: no rule may be applied now. */
static bool look(struct writer *writer, uint64_t now)
{
    struct events *events = writer->events;
    struct expiry *expiry = &writer->expiry;
    const uint64_t clock_ms = events->env->ops->clock_ms(events->env);
    expiry->looked_ns = now;
    /* Headers have this node's time, so the cluster's counts only where it is the earlier one. */
    expiry->looked_ms = min_u64(clock_ms, env_time_ms(events->env));
    if (trust_is_paused(writer) || !events->rules_apply || raft_is_damaged(events->raft))
        return false;
    const struct lsn end = wal_durable(events->wal);
    const uint64_t begun = trust_begun_ms(events, end.segment);
    if (end.segment == wal_segment(events->wal) &&
        (begun + expiry->shortest_ms / 4 <= clock_ms || begun > clock_ms + JUMP_MS_MAX))
        (void)wal_leave(events->wal);
    return true;
}

static bool is_older(struct writer *writer, uint64_t segment, uint64_t age_ms)
{
    struct events *events = writer->events;
    struct expiry *expiry = &writer->expiry;
    uint64_t ended = 0;
    if (segment < expiry->old_below)
        return true;
    if (segment >= wal_durable(events->wal).segment)
        return false;
    uint64_t later = dating_segment(writer, segment, &ended);
    const uint64_t logged = logged_ms(writer, segment);
    if (logged != 0 && (later == 0 || logged < ended)) {
        later = segment + 1;
        ended = logged;
    }
    if (later != segment + 1 && segment >= expiry->doubted_below) {
        expiry->doubted_below = later != 0 ? later : wal_durable(events->wal).segment;
        log_warn(events->env->log, "deletion.age_unknown",
                 "segment=%" PRIu64 " reason=\"a wrong clock, or a corrupt header\" "
                 "effect=\"its events are kept longer than their rule says\"",
                 segment);
    }
    if (later == 0)
        return was_sealed_for(writer, segment, age_ms);
    /* A clock that has gone back a little leaves the headers in order, but not the events. */
    if (ended + age_ms <= expiry->looked_ms)
        ended = max_u64(
            ended, max_u64(stamped_ms(writer, segment), received_ms(writer, segment, EDGE_LAST)));
    if (ended + age_ms > expiry->looked_ms)
        return false;
    if (ended + age_ms > trust_proven_ms(writer, expiry->looked_ms, age_ms, ended + age_ms))
        return false;
    expiry->old_below = later;
    return true;
}

/* The first later segment whose beginning tells by when this one had ended; 0: none does. A time
 * before this one's own, or in the future, is that of a wrong clock. Headers of version 0.1.0 have
 * none: there the event before them tells. */
static uint64_t dating_segment(struct writer *writer, uint64_t segment, uint64_t *ret_ended_ms)
{
    struct events *events = writer->events;
    const uint64_t now_ms = writer->expiry.looked_ms, own = trust_begun_ms(events, segment);
    const uint64_t earliest = max_u64(CLOCK_MS_MIN, own <= now_ms ? own : 0);
    for (uint64_t later = segment + 1; later <= wal_durable(events->wal).segment; later++) {
        struct segment_header header;
        const struct format_salt salt = wal_salt(events->config, later);
        if (wal_header_peek(events->env->disk, &salt, &header) != ERR_OK)
            continue;
        const uint64_t time =
            header.begun_ms != 0 ? header.begun_ms : stamped_ms(writer, later - 1);
        if (time >= earliest && time <= now_ms) {
            *ret_ended_ms = time;
            return later;
        }
    }
    return 0;
}

/* By when the positions say that a segment's events were stored; 0: they don't. Events that are
 * older than their file came from another replica, and the last of them tells. Without other
 * replicas they are those of a clock that had gone back. */
static uint64_t logged_ms(struct writer *writer, uint64_t segment)
{
    struct events *events = writer->events;
    const uint64_t own = trust_begun_ms(events, segment);
    const uint64_t next = received_ms(writer, segment + 1, EDGE_FIRST);
    if (raft_is_alone(events->raft))
        return next >= own || own > writer->expiry.looked_ms ? next : 0;
    const uint64_t last = received_ms(writer, segment, EDGE_LAST);
    return last != 0 && last + JUMP_MS_MAX < own ? last : next;
}

/* When a node received a segment's first or last event, at the latest; 0: that is in doubt.
 *
 * While the clock is behind, positions creep on from where they were, and look like times. So the
 * event's timestamp or id, which netd takes from its clock, must not be behind its position. Either
 * may be ahead of it: the position of a bucket's own event is just the next one that is free. */
static uint64_t received_ms(struct writer *writer, uint64_t segment, enum segment_edge edge)
{
    struct events *events = writer->events;
    const uint64_t now_ms = writer->expiry.looked_ms;
    struct event_view event;
    if (reader_read_edge(&events->scans, &events->append.reader, segment, edge, &event) != ERR_OK)
        return 0;
    const uint64_t position_ms = event.position / POSITIONS_PER_MS;
    const uint64_t id_ms = event_id_time(&event.event_id);
    const uint64_t clock_ms =
        max_u64(event.timestamp_ms <= now_ms ? event.timestamp_ms : 0, id_ms <= now_ms ? id_ms : 0);
    if (position_ms < CLOCK_MS_MIN || position_ms > now_ms || clock_ms + JUMP_MS_MAX < position_ms)
        return 0;
    return max_u64(position_ms, clock_ms);
}

/* When a sealed segment's last event was appended. 0: it can't be read, or has a time that isn't
 * the one in its id, so that a client has chosen one of them. */
static uint64_t stamped_ms(struct writer *writer, uint64_t segment)
{
    struct events *events = writer->events;
    struct event_view event;
    const enum err err =
        reader_read_edge(&events->scans, &events->append.reader, segment, EDGE_LAST, &event);
    if (err != ERR_OK || event.timestamp_ms != event_id_time(&event.event_id))
        return 0;
    return event.timestamp_ms <= writer->expiry.looked_ms ? event.timestamp_ms : 0;
}

/* Needs no clock: this process has seen it sealed for so long. */
static bool was_sealed_for(struct writer *writer, uint64_t segment, uint64_t age_ms)
{
    struct events *events = writer->events;
    struct expiry *expiry = &writer->expiry;
    if (segment >= expiry->sealed_below) {
        expiry->sealed_below = wal_durable(events->wal).segment;
        expiry->sealed_ns = events->env->ops->now_ns(events->env);
    }
    return (events->env->ops->now_ns(events->env) - expiry->sealed_ns) / NS_PER_MS >= age_ms;
}

/* ERR_AGAIN: the log takes nothing now, or pages must come from the disk. */
static enum err step(struct writer *writer)
{
    struct events *events = writer->events;
    struct expiry *expiry = &writer->expiry;
    const uint64_t age_ms = events->rules->list[expiry->rule].age_ms;
    uint64_t *segment = &expiry->done_below[expiry->rule];
    if (!expiry->walks) {
        expiry->walks = age_ms > 0 && is_older(writer, *segment, age_ms);
        expiry->cursor = (struct stream_cursor){.segment = *segment};
        expiry->rule += !expiry->walks;
        if (!expiry->walks)
            expiry->old_below = 0;
        return ERR_OK;
    }
    if (!events_may_write(events))
        return ERR_AGAIN;
    const uint32_t slots = events->partitions.count;
    struct buf *lists = calloc(slots, sizeof *lists);
    ASSERT(lists != NULL);
    struct stream_cursor cursor = expiry->cursor;
    pager_enter(events->scans.pager, &expiry->wait);
    const enum err gathered = gather(writer, &cursor, lists);
    pager_leave(events->scans.pager, gathered == ERR_AGAIN);
    enum err err = gathered == ERR_NOTFOUND ? ERR_OK : gathered;
    for (uint32_t slot = 0; slot < slots; slot++) {
        if (err == ERR_OK && lists[slot].len > 0)
            err = store(writer, &events->rules->list[expiry->rule],
                        partition_at(events->config->bucket, slot, events->config->bucket_count),
                        buf_span(&lists[slot]));
        buf_release(&lists[slot]);
    }
    free(lists);
    if (err != ERR_OK)
        return err;
    expiry->cursor = cursor;
    expiry->walks = gathered == ERR_OK;
    *segment += !expiry->walks;
    return ERR_OK;
}

/* Adds the deletions of the next streams to the lists of their partitions. ERR_NOTFOUND: these were
 * the segment's last ones. */
static enum err gather(struct writer *writer, struct stream_cursor *cursor, struct buf *lists)
{
    struct events *events = writer->events;
    const struct retention_rule *rule = &events->rules->list[writer->expiry.rule];
    const uint64_t bytes_max = expiry_deletes_max(events);
    struct pager *pager = events->scans.pager;
    uint64_t bytes = 0;
    uint32_t missed = 0; /* streams whose pages are read in one round trip */
    for (uint32_t i = 0; i < STEP_STREAMS && bytes < bytes_max && !pager_is_full(pager); i++) {
        pager_found(pager, i - missed);
        const struct stream_cursor before = *cursor;
        enum err err = segments_next_stream(events->segments, cursor);
        if (err != ERR_OK)
            return missed > 0 ? ERR_AGAIN : err;
        const struct span name = stream_cursor_name(cursor);
        const struct uuid *key = &cursor->stream.partition_key;
        if (retention_find(events->rules, name) != rule || is_deletions(key, name))
            continue;
        struct stream_ends ends;
        err = versions_ends(events, cursor->partition, key, name, &ends);
        missed += err == ERR_AGAIN;
        if (missed > 0)
            continue;
        if (err != ERR_OK)
            return err;
        const uint64_t first = cursor->stream.first_version + cursor->stream.count;
        if (first <= ends.first || first > ends.next)
            continue;
        err = await_turn(writer, cursor, first);
        if (err == ERR_BUSY) { /* the next step begins with this stream */
            *cursor = before;
            break;
        }
        if (err != ERR_OK)
            continue;
        struct buf *list = &lists[slot_of(cursor->partition, events->config->bucket_count)];
        bytes -= list->len;
        expiry_write_trim(list, name, key, &ends, first);
        bytes += list->len;
    }
    return missed > 0 ? ERR_AGAIN : ERR_OK;
}

/* A transaction relies on what it holds. The line may drop the trim, so the next look comes back to
 * this segment. Errors as of store_await_turn. */
static enum err await_turn(struct writer *writer, const struct stream_cursor *cursor,
                           uint64_t first)
{
    struct expiry *expiry = &writer->expiry;
    const enum err err =
        store_await_turn(writer, &(struct own_write){.kind = OWN_RULE,
                                                     .partition = cursor->partition,
                                                     .key = cursor->stream.partition_key,
                                                     .stream = stream_cursor_name(cursor),
                                                     .first = first});
    if (err == ERR_HELD && expiry->held_in[expiry->rule] == 0)
        expiry->held_in[expiry->rule] = expiry->done_below[expiry->rule] + 1;
    return err;
}

enum err expiry_resume(struct writer *writer, const struct own_write *write)
{
    struct events *events = writer->events;
    struct stream_ends ends;
    append_enter(events);
    enum err err = versions_ends(events, write->partition, &write->key, write->stream, &ends);
    (void)append_must_wait(events, err);
    if (!append_leave(events) || err != ERR_OK)
        return err;
    err = store_await_turn(writer, write);
    if (err != ERR_OK || write->first <= ends.first)
        return err;
    struct buf list = {0};
    expiry_write_trim(&list, write->stream, &write->key, &ends, write->first);
    err = store(writer, retention_find(events->rules, write->stream), write->partition,
                buf_span(&list));
    buf_release(&list);
    return err;
}

void expiry_write_trim(struct buf *list, struct span stream, const struct uuid *key,
                       const struct stream_ends *ends, uint64_t first)
{
    deletion_write(list, &(struct deletion){.stream = stream,
                                            .partition_key = *key,
                                            .next = ends->next,
                                            .first_before = ends->first,
                                            .first = first,
                                            .count = first - ends->first});
}

static enum err store(struct writer *writer, const struct retention_rule *rule, uint32_t partition,
                      struct span deletes)
{
    struct buf text = {0};
    buf_append_span(&text, rule->pattern);
    buf_printf(&text, "=%" PRIu64 "d", (uint64_t)(rule->age_ms / RETENTION_DAY_MS));
    const enum err err = expiry_store(
        writer,
        &(struct rule_trim){.partition = partition, .deletes = deletes, .rule = buf_span(&text)});
    buf_release(&text);
    return err;
}

enum err expiry_store(struct writer *writer, const struct rule_trim *trim)
{
    struct events *events = writer->events;
    const struct uuid key = deletions_key(trim->partition);
    const uint64_t clock_ms = events->env->ops->clock_ms(events->env);
    struct buf payload = {0};
    uint8_t random[16];
    events->env->ops->random(events->env, random, sizeof random);
    buf_printf(&payload, "{\"rule\":");
    json_text_quote_any(trim->rule, &payload);
    buf_printf(&payload, "}");
    struct wal_event event = {.event_id = uuid_event_id(clock_ms, uuid_hash(&key), random),
                              .timestamp_ms = clock_ms,
                              .stream = span_str(DELETIONS_STREAM),
                              .name = span_str(DELETION_NAME_TRIMMED),
                              .payload = buf_span(&payload)};
    deletes_describe(events, trim->deletes, &event);
    event.extensions = trim->extensions;
    if (trim->event_id != NULL)
        event.event_id = *trim->event_id;
    const enum err err = store_own(writer, trim->partition, &key, &event);
    buf_release(&payload);
    return err;
}
