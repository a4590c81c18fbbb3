/* Changes the retention setting of one stream, on the leader. XCFGSET (DELETION_CONFIGURE) is
 * logged like a deletion, as an event, which also carries the new setting as an extension. Every
 * replica applies that to its table of timers, so the setting is as durable as an event. Deleting
 * the whole stream removes its setting in the same way.
 *
 * A first setting is refused if the bucket has no timer to spare, or if the stream doesn't exist:
 * it has no events, and no consumer group of its own. */
#include "bucketd/core/write/write.h"

#include "bucketd/core/events/ack_floor.h"

bool retention_check(struct writer *writer, uint32_t link, const struct msg_append_req *req,
                     const struct rec_deletion_ask *ask, const struct deletion *deletion)
{
    struct events *events = writer->events;
    const uint32_t partition = (uint32_t)req->partition;
    struct retention_change change = {.partition_key = ask->partition_key, .stream = ask->stream};
    const struct stream_ref stream = {
        partition, &ask->partition_key, ask->stream, {deletion->first_before, deletion->next}};
    struct stored_retention before;
    /* An erasure that reaches the end only by a schedule's copy keeps the setting. */
    const bool ends_stream =
        ask->kind == DELETION_STREAM && trims_erased_below(ask, deletion->next) == deletion->next;
    if (ask->kind != DELETION_CONFIGURE && !ends_stream)
        return true;
    const enum err err = evicted_find_setting(events, &stream, &before);
    if (append_must_wait(events, err))
        return false;
    /* A setting that can't be read must be replaced or removed all the same. */
    const struct ledger *ledger = writer->consumers->ledger;
    const bool had_one = err != ERR_OK || ledger->lost || stored_retention_is_set(&before);
    if (ask->kind == DELETION_CONFIGURE) {
        change.retention =
            (struct rec_stream_retention){.max_len = ask->number,
                                          .max_age_s = ask->max_age_s,
                                          .acked = (ask->flags & DELETION_ACKED) != 0};
        if (!firing_has_room(writer, link, req->req_id,
                             !had_one && retention_is_set(&change.retention)))
            return false;
        /* XGROUP CREATE with MKSTREAM makes a stream without events. */
        if (!had_one && deletion->first_before == deletion->next &&
            !ack_floor_has_own_group(events, (struct ack_floor){.partition = partition,
                                                                .key = &ask->partition_key,
                                                                .stream = ask->stream})) {
            checks_refuse(events, link,
                          &(struct msg_fail_reply){.req_id = req->req_id,
                                                   .error = ERR_NOTFOUND,
                                                   .text = span_str("no such key")},
                          true);
            return false;
        }
    }
    if (had_one || retention_is_set(&change.retention))
        extensions_add_retention(&events->append.extensions, &change);
    return true;
}
