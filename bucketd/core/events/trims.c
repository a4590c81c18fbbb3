/* Decides where a stream begins after an append or a deletion, that is, its first version that
 * isn't trimmed. Three things can raise it, and the highest result wins:
 * 1. The limit on the count in the configuration's deletion.rules.
 * 2. The stream's own retention setting: MAXLEN, and a trim by MAXAGE that is due.
 * 3. The request's own trim options (proto/deletion.h), such as XADD's MAXLEN or MINID.
 *
 * With the option ACKED, 2 and 3 stop at the floor of ack_floor.h. The result is stored with the
 * event, so replicas don't repeat the decision.
 *
 * The invariant is that a stream's beginning only rises, and never passes its next version.
 *
 * The stream `$deletions` is never trimmed by a rule. */
#include "bucketd/core/events/events.h"

#include <stdio.h>

#include "bucketd/core/events/evicted.h"
#include "bucketd/core/events/ack_floor.h"
#include "common/json_quote.h"

static bool apply_setting(struct events *events, uint32_t link, const struct msg_append_req *req,
                          struct tx_stream *stream);
static bool raise_first(struct events *events, uint32_t link, const struct msg_append_req *req,
                        const struct rec_deletion_ask *ask, struct tx_stream *stream);
static void tell_of_time(struct events *events, struct span stream, uint64_t number);

/* Returns true if a MINID is so far beyond the stream's end that the client must mean a time. */
static bool asks_for_time(const struct rec_deletion_ask *ask, uint64_t next)
{
    return (ask->kind == DELETION_BELOW || (ask->flags & DELETION_LEADING) != 0) &&
           ask->number >= DELETION_TIME_MIN && ask->number > next;
}

/* An event of this transaction cancels the stored schedule, and may be a schedule itself. */
static bool ends_in_schedule(struct events *events, uint32_t partition,
                             const struct tx_stream *stream)
{
    return stream->ends.next > stream->stored
               ? stream->gets_schedule
               : ack_floor_keeps_schedule(events, partition, stream->stream);
}

/* An `approximate` ask (XADD with ~) never fails for a MINID that is a time. */
bool trims_apply(struct events *events, uint32_t link, const struct msg_append_req *req, uint32_t i,
                 struct span *asks, struct tx_stream *stream)
{
    struct wal_event *event = &events->append.events[i];
    struct stream_ends *ends = &stream->ends;
    const struct retention_rule *rule =
        events->rules->count > 0 ? retention_find(events->rules, event->stream) : NULL;
    struct rec_deletion_ask ask;
    event->first_before = ends->first;
    if (rule != NULL && rule->count > 0 && !is_deletions(&req->partition_key, event->stream))
        ends->first = max_u64(ends->first, ends->next - min_u64(ends->next, rule->count));
    if (!apply_setting(events, link, req, stream))
        return false;
    for (struct span rest = *asks; rec_next_deletion_ask(&rest, &ask) == ERR_OK && ask.event == i;
         *asks = rest) {
        if (ask.approximate != 0 && asks_for_time(&ask, ends->next))
            tell_of_time(events, event->stream, ask.number);
        else if (!raise_first(events, link, req, &ask, stream))
            return false;
    }
    event->first = ends->first;
    events->append.deletes_or_trims |= event->first > 0;
    return true;
}

/* Applies the stream's MAXLEN, and a trim by MAXAGE that waits for a write (write/max_age.c). A
 * setting that can't be read trims nothing. Returns false if the request has failed or must
 * wait. */
static bool apply_setting(struct events *events, uint32_t link, const struct msg_append_req *req,
                          struct tx_stream *stream)
{
    const struct stream_ref ref = {.partition = (uint32_t)req->partition,
                                   .key = &req->partition_key,
                                   .name = stream->stream,
                                   .ends = {stream->ends.first, stream->stored}};
    struct stored_retention setting;
    const enum err err = evicted_find_setting(events, &ref, &setting);
    if (err != ERR_OK || !stored_retention_is_set(&setting))
        return !append_must_wait(events, err);
    struct rec_deletion_ask ask = {.kind = DELETION_CONFIGURE,
                                   .number = setting.max_len,
                                   .flags = setting.acked ? DELETION_ACKED : 0};
    if (!raise_first(events, link, req, &ask, stream))
        return false;
    const struct retention_timer *own =
        setting.max_age_s > 0
            ? timer_table_retention(events_timers(events), ref.partition, ref.key, ref.name)
            : NULL;
    if (own == NULL || own->wait != AGE_WAITS_FOR_WRITE)
        return true;
    ask.kind = DELETION_BELOW;
    ask.number = own->expired.below;
    return raise_first(events, link, req, &ask, stream);
}

/* Applies one ask. Returns false if the request has failed or must wait. If the groups' needs can't
 * be read, the event is appended and nothing is trimmed, because this may be a participant's write
 * in a committed transaction, which can't be refused. */
static bool raise_first(struct events *events, uint32_t link, const struct msg_append_req *req,
                        const struct rec_deletion_ask *ask, struct tx_stream *stream)
{
    return trims_check_ask(events, link, req, ask, stream->ends.next) &&
           !append_must_wait(events, trims_find_first(events, (uint32_t)req->partition,
                                                      &req->partition_key, ask, stream));
}

/* Refuses a MINID that is a time, and an erasure up to a version (DELETION_BOUNDED) that the stream
 * hasn't reached. */
bool trims_check_ask(struct events *events, uint32_t link, const struct msg_append_req *req,
                     const struct rec_deletion_ask *ask, uint64_t next)
{
    char text[24 + sizeof DELETION_TIME_TEXT];
    int len;
    if (asks_for_time(ask, next))
        len = snprintf(text, sizeof text, "%lu" DELETION_TIME_TEXT, ask->number);
    else if ((ask->flags & DELETION_BOUNDED) != 0 && ask->number > next)
        len = snprintf(text, sizeof text,
                       "nothing was erased: the stream has had %lu events, so none has version %lu",
                       next, ask->number - 1);
    else
        return true;
    checks_refuse(events, link,
                  &(struct msg_fail_reply){.req_id = req->req_id,
                                           .error = ERR_INVALID,
                                           .text = span_of(text, (size_t)len),
                                           .event = ask->event},
                  true);
    return false;
}

uint64_t trims_erased_below(const struct rec_deletion_ask *ask, uint64_t next)
{
    if (ask->kind != DELETION_STREAM)
        return 0;
    return (ask->flags & DELETION_BOUNDED) != 0 ? min_u64(ask->number, next) : next;
}

enum err trims_find_first(struct events *events, uint32_t partition, const struct uuid *key,
                          const struct rec_deletion_ask *ask, struct tx_stream *stream)
{
    struct stream_ends *ends = &stream->ends;
    uint64_t first = trims_erased_below(ask, ends->next);
    if (ask->kind == DELETION_KEEP || (ask->kind == DELETION_CONFIGURE && ask->number > 0))
        first = ends->next - min_u64(ends->next, ask->number);
    else if (ask->kind == DELETION_BELOW)
        first = min_u64(ends->next, ask->number);
    enum err err = ERR_OK;
    if (first > ends->first && (ask->flags & DELETION_ACKED) != 0) {
        struct ack_floor floor = {.partition = partition, .key = key, .stream = stream->stream};
        err = ack_floor_begin(events, &floor);
        if (err == ERR_OK)
            err = ack_floor_limit(events, &floor, ends->first, stream->stored, &first);
        if (err == ERR_OK && first == ends->next && ends_in_schedule(events, partition, stream))
            first--;
    }
    if (err == ERR_OK)
        ends->first = max_u64(ends->first, first);
    return err;
}

/* Warns that a MINID was ignored, but only once: a client that sends one does so with every
 * append. */
static void tell_of_time(struct events *events, struct span stream, uint64_t number)
{
    if (events->told_of_time)
        return;
    struct buf name = {0};
    json_text_quote_any(stream, &name);
    log_warn(events->env->log, "deletion.trim_ignored",
             "stream=%.*s reason=\"MINID %lu is a time\" help=\"deletion.rules trims by age\"",
             (int)name.len, (const char *)name.ptr, number);
    buf_release(&name);
    events->told_of_time = true;
}
