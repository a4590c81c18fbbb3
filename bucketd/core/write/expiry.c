/* Trims streams by the ages in deletion.rules, a segment at a time. aging.c measures the ages.
 *
 * 1. Once an hour, each replica takes a look. It starts a new segment if the open one has events
 *    older than a sixth of the shortest age. So a segment spans little time.
 * 2. After its look, the leader takes each rule in turn, and walks the streams of each segment
 *    whose last event has the rule's age. It trims the rule's streams up to the segment's end, by
 *    events in the stream `$deletions`, a few hundred streams in a step.
 * 3. A replica that was filled later, or a rule that was added later, meets segments that span more
 *    time. Once an event in such a segment has outlived its age by a fifth, a walk trims the events
 *    that are old enough.
 * 4. A trim of a key that a two-phase commit has locked joins the wait queue, and the next look
 *    returns to its segment.
 *
 * No event is trimmed before its age, and while the leader can write, events live for at most about
 * 1.25 times their age. The progress is only in memory. A new leader starts at the first segment,
 * which is safe because trimming a stream twice changes nothing. */
#include "bucketd/core/write/write.h"

#include <inttypes.h>

#include "common/json_quote.h"
#include "common/partition_map.h"

/* One step looks at this many streams, so one deletion trims at most as many. */
#define STEP_STREAMS 256U
/* A step that waits for a full queue makes no progress, so each is followed by a rest. */
#define REST_NS (2 * NS_PER_MS)
/* A walk is a degree behind (common/budget.h) for each such part of the time between two looks. */
#define BEHIND_PARTS 64U
/* A new segment begins after 1/6 of an age (step 1), and an event is overdue 1/5 after its age
 * (step 3). */
#define SEGMENT_PARTS 6U
#define OVERDUE_PARTS 5U

static bool has_news(const struct writer *writer);
static uint64_t rest_ns(const struct writer *writer);
static bool look(struct writer *writer, uint64_t now);
static uint64_t point_before(const struct events *events, uint64_t segment);
static enum err step(struct writer *writer);
static bool choose_walk(struct writer *writer, uint64_t segment, uint64_t age_ms);
static void note_delay(struct writer *writer, uint64_t segment, uint64_t age_ms);
static void end_walk(struct expiry *expiry);
static enum err gather(struct writer *writer, struct stream_cursor *cursor, struct buf *lists);
static enum err find_first(struct writer *writer, const struct stream_cursor *cursor,
                           struct stream_ends *ret_ends, uint64_t *ret_first);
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
    for (uint32_t i = 0; i < rules->count; i++) {
        if (rules->list[i].age_ms > 0)
            expiry->shortest_ms = min_u64(expiry->shortest_ms, rules->list[i].age_ms);
    }
    if (expiry->shortest_ms == UINT64_MAX) {
        expiry->next_ns = UINT64_MAX;
        return;
    }
    /* The interval is an hour. Only tests have ages below a day, and get a shorter one. */
    expiry->every_ns = min_u64(expiry->shortest_ms, RETENTION_DAY_MS) * NS_PER_MS / 24;
    expiry->looked_ns = expiry->next_ns = now;
}

uint64_t expiry_turn(struct writer *writer, uint64_t now)
{
    struct events *events = writer->events;
    struct expiry *expiry = &writer->expiry;
    const struct retention_rules *rules = events->rules;
    if (expiry->wait.pending)
        return UINT64_MAX;
    if (now < expiry->next_ns && !has_news(writer))
        return expiry->next_ns;
    /* Trims that were logged in another term may have been truncated, so the progress is reset. */
    if (expiry->term != wal_term(events->wal) || !raft_leads(events->raft)) {
        memset(expiry->done_below, 0, sizeof expiry->done_below);
        memset(expiry->done_until, 0, sizeof expiry->done_until);
        memset(expiry->held_in, 0, sizeof expiry->held_in);
        expiry->term = raft_leads(events->raft) ? wal_term(events->wal) : 0;
        expiry->rule = rules->count;
    }
    if (expiry->rule == rules->count && look(writer, now) && raft_leads(events->raft)) {
        for (uint32_t i = 0; i < rules->count; i++) {
            if (expiry->held_in[i] == 0)
                continue;
            expiry->done_below[i] = expiry->held_in[i] - 1;
            expiry->done_until[i] = expiry->held_in[i] = 0;
        }
        expiry->rule = 0;
        expiry->walks = false;
    }
    const uint64_t used_ns = env_cpu_ns(events->env);
    const enum err err = expiry->rule < rules->count ? step(writer) : ERR_OK;
    if (err != ERR_OK && err != ERR_AGAIN) {
        log_warn(events->env->log, "deletion.rule_waits", "segment=%" PRIu64 " error=%s",
                 expiry->cursor.segment, err_name(err));
        /* Nothing repairs a single node's segment, and later segments must not wait for good. */
        if (err == ERR_CORRUPT && raft_is_alone(events->raft))
            end_walk(expiry);
        else
            expiry->rule = rules->count;
    }
    if (expiry->rule == rules->count)
        return expiry->next_ns = max_u64(now, expiry->looked_ns + rest_ns(writer));
    const struct budget_step cost = {.kind = BACKGROUND_RETENTION,
                                     .began_ns = now,
                                     .cpu_ns = env_cpu_ns(events->env) - used_ns,
                                     .own_due_ns = now + REST_NS,
                                     .behind = (now - expiry->looked_ns) /
                                               max_u64(expiry->every_ns / BEHIND_PARTS, 1)};
    return expiry->next_ns = budget_charge(&events->env->core.budget, cost);
}

/* Returns true if the leader shouldn't wait for the hour: it is new, events have turned out to be
 * older, or the segment that it has closed can now be walked. */
static bool has_news(const struct writer *writer)
{
    const struct expiry *expiry = &writer->expiry;
    const struct events *events = writer->events;
    return expiry->shortest_ms != UINT64_MAX && expiry->rule == events->rules->count &&
           raft_leads(events->raft) &&
           (expiry->term != wal_term(events->wal) || expiry->is_outdated ||
            (expiry->left_below != 0 && wal_durable(events->wal).segment >= expiry->left_below));
}

/* Returns the time between two looks. It is shorter while a trim waits for a locked key. */
static uint64_t rest_ns(const struct writer *writer)
{
    const struct expiry *expiry = &writer->expiry;
    for (uint32_t i = 0; i < writer->events->rules->count; i++) {
        if (expiry->held_in[i] != 0)
            return min_u64(expiry->every_ns, OWN_RULE_RETRY_MS * NS_PER_MS);
    }
    return expiry->every_ns;
}

/* Step 1. Returns false if no rule may be applied now. */
static bool look(struct writer *writer, uint64_t now)
{
    struct events *events = writer->events;
    struct expiry *expiry = &writer->expiry;
    expiry->looked_ns = now;
    expiry->is_outdated = false;
    expiry->left_below = 0;
    if (events->rules->count == 0 || raft_is_damaged(events->raft))
        return false;
    const uint64_t newest = wal_durable(events->wal).segment;
    const uint64_t start = point_before(events, newest);
    const uint64_t old =
        aging_old_until(writer, expiry->shortest_ms / SEGMENT_PARTS, aging_clock_ms(writer));
    if (newest == wal_segment(events->wal) && (old > start || start == UINT64_MAX) &&
        wal_leave(events->wal) > newest)
        expiry->left_below = newest + 1;
    return true;
}

/* Returns a point that covers all events before this segment, or UINT64_MAX. If the segment's
 * checkpoint can't be read, that of a later one serves. */
static uint64_t point_before(const struct events *events, uint64_t segment)
{
    for (; segment <= wal_durable(events->wal).segment; segment++) {
        struct wal_start start;
        if (wal_read_start(events->env->disk, events->config, segment, &start) == ERR_OK)
            return start.reached != 0 ? start.reached : start.last_idx;
    }
    return UINT64_MAX;
}

/* Starts the current rule's next walk, moves on to the next rule, or trims one batch of streams.
 * ERR_AGAIN: the log takes nothing now, or pages must come from the disk. */
static enum err step(struct writer *writer)
{
    struct events *events = writer->events;
    struct expiry *expiry = &writer->expiry;
    const uint64_t age_ms = events->rules->list[expiry->rule].age_ms;
    const uint64_t segment = expiry->done_below[expiry->rule];
    if (!expiry->walks) {
        expiry->walks = age_ms > 0 && choose_walk(writer, segment, age_ms);
        expiry->cursor = (struct stream_cursor){.segment = segment};
        if (age_ms > 0 && !expiry->walks)
            note_delay(writer, segment, age_ms);
        expiry->rule += !expiry->walks;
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
    if (gathered == ERR_NOTFOUND)
        end_walk(expiry);
    return ERR_OK;
}

/* Returns whether the current rule is to walk this segment now, and sets how far. Only positions
 * tell which events of a segment are old enough, so step 3 needs them. */
static bool choose_walk(struct writer *writer, uint64_t segment, uint64_t age_ms)
{
    struct events *events = writer->events;
    struct expiry *expiry = &writer->expiry;
    if (segment >= wal_durable(events->wal).segment)
        return false;
    const uint64_t now_ms = aging_clock_ms(writer);
    const uint64_t old = aging_old_until(writer, age_ms, now_ms);
    const uint64_t overdue = aging_old_until(writer, age_ms + (age_ms / OVERDUE_PARTS), now_ms);
    expiry->walks_until = point_before(events, segment + 1) <= old ? 0 : old;
    if (old == 0 || expiry->walks_until == 0)
        return old != 0;
    return overdue >= POSITION_OLD_END && overdue > expiry->done_until[expiry->rule] &&
           overdue > point_before(events, segment);
}

/* Reports it if the rule's next trim is later than the wall clock suggests. That trim is of the
 * first event from this segment on. If a walk has trimmed that event already, the next mark in the
 * table of ages stands for the others. */
static void note_delay(struct writer *writer, uint64_t segment, uint64_t age_ms)
{
    struct events *events = writer->events;
    const struct expiry *expiry = &writer->expiry;
    struct event_view first;
    enum err err = reader_read_first(&events->scans, &events->append.reader, segment, &first);
    while (err == ERR_NOTFOUND && segment < wal_durable(events->wal).segment)
        err = reader_read_first(&events->scans, &events->append.reader, ++segment, &first);
    if (err != ERR_OK)
        return;
    struct kept_event kept = {first.position, age_ms, first.position / POSITIONS_PER_MS};
    if (first.position == 0)
        kept = (struct kept_event){point_before(events, segment) + 1, age_ms, first.timestamp_ms};
    const uint64_t done_until = expiry->done_until[expiry->rule];
    if (kept.point <= done_until) {
        const struct age_mark *mark = age_table_find(&writer->aging.table, done_until + 1);
        if (mark == NULL)
            return;
        kept = (struct kept_event){mark->point, age_ms, mark->point / POSITIONS_PER_MS};
    }
    aging_note_delay(writer, &kept, aging_clock_ms(writer) + (expiry->every_ns / NS_PER_MS));
}

static void end_walk(struct expiry *expiry)
{
    expiry->walks = false;
    if (expiry->walks_until != 0)
        expiry->done_until[expiry->rule] = expiry->walks_until;
    else
        expiry->done_below[expiry->rule]++;
}

/* Adds the trims of the next streams to the lists of their partitions. ERR_NOTFOUND: these were the
 * segment's last streams. */
static enum err gather(struct writer *writer, struct stream_cursor *cursor, struct buf *lists)
{
    struct events *events = writer->events;
    const struct retention_rule *rule = &events->rules->list[writer->expiry.rule];
    const uint64_t bytes_max = expiry_deletes_max(events);
    struct pager *pager = events->scans.pager;
    uint64_t bytes = 0;
    uint32_t missed = 0; /* streams that wait for pages, which come in one round trip */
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
        uint64_t first = 0;
        err = find_first(writer, cursor, &ends, &first);
        missed += err == ERR_AGAIN;
        if (missed > 0)
            continue;
        if (err != ERR_OK)
            return err;
        if (first <= ends.first || first > ends.next)
            continue;
        err = await_turn(writer, cursor, first);
        if (err == ERR_BUSY) { /* The next step begins with this stream. */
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

/* Finds where the cursor's stream is to begin after this walk. */
static enum err find_first(struct writer *writer, const struct stream_cursor *cursor,
                           struct stream_ends *ret_ends, uint64_t *ret_first)
{
    const uint64_t until = writer->expiry.walks_until;
    struct bisection range = {cursor->partition, &cursor->stream.partition_key,
                              stream_cursor_name(cursor), cursor->stream.first_version,
                              cursor->stream.first_version + cursor->stream.count};
    enum err err =
        versions_ends(writer->events, range.partition, range.key, range.stream, ret_ends);
    if (err == ERR_OK && until != 0) {
        range.low = max_u64(range.low, ret_ends->first);
        range.high = max_u64(range.low, min_u64(range.high, ret_ends->next));
        err = bisect_by_position(writer->events, &range, until + 1);
    }
    if (err == ERR_OK)
        *ret_first = range.high;
    return err;
}

/* Step 4. A prepared transaction relies on its locked keys, so they can't be trimmed. The wait
 * queue may drop the trim, so the segment is noted for the next look. The results are those of
 * store_await_turn. */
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
