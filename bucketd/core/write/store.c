/* Writes checked events into the log.
 *
 * A write has two phases. store_find_room may refuse it: the log is corrupt, the entry is too
 * large, or the disk is full. It keeps enough space free to settle every open prepare. store_events
 * then can't fail. It assigns positions, appends one entry, and updates the indexes and the other
 * derived state at once, so the next append's checks see these events. The entry is synced and
 * committed later, and replies wait for that. */
#include "bucketd/core/write/write.h"

#include "common/name_hash.h"

enum err store_find_room(struct events *events, uint32_t link, const struct msg_append_req *req,
                         uint64_t bound, uint64_t later)
{
    if (raft_is_damaged(events->raft)) {
        store_fail_damaged(events, link, req->req_id);
        return ERR_READONLY;
    }
    if (!store_fits_segment(events, link, req->req_id, bound))
        return ERR_MAXSIZE;
    const enum err err = events_find_room_but(events, bound, events->holds->room + later);
    if (err != ERR_OK && err != ERR_AGAIN) {
        /* The request may be sent again, and those behind it must not overtake it. */
        order_break(&events->order, req);
        request_fail(events->env, link, req->req_id, err,
                     "disk full, nothing was stored: free space and try again");
    }
    return err;
}

bool store_fits_segment(struct events *events, uint32_t link, uint64_t req_id, uint64_t bound)
{
    if (bound <= wal_entry_max(events->wal))
        return true;
    request_fail(events->env, link, req_id, ERR_MAXSIZE,
                 "the transaction needs %lu bytes, a segment takes %lu (segment.size_bytes)", bound,
                 wal_entry_max(events->wal));
    return false;
}

void store_fail_damaged(struct events *events, uint32_t link, uint64_t req_id)
{
    request_fail(events->env, link, req_id, ERR_READONLY,
                 "bucket %u rejects appends: its log is corrupt at segment %lu offset %lu; it "
                 "can be read",
                 events->config->bucket, events->damage.segment, events->damage.offset);
}

bool store_knows_holds(struct events *events, uint32_t link, uint64_t req_id)
{
    if (!events->holds->lost)
        return true;
    if (raft_is_damaged(events->raft))
        store_fail_damaged(events, link, req_id);
    else
        request_fail(events->env, link, req_id, ERR_READ,
                     "bucket %u can't tell which keys are held by transactions: a part of its log "
                     "is corrupt; see sierradb verify",
                     events->config->bucket);
    return false;
}

/* The first event carries the acknowledgements for consumer groups. */
uint64_t store_events(struct writer *writer, const struct msg_append_req *req)
{
    struct events *events = writer->events;
    struct append_scratch *scratch = &events->append;
    uint32_t partition = (uint32_t)req->partition, count = (uint32_t)req->count;
    uint64_t first_seq = wal_next_seq(events->wal, partition);
    /* A single event's id also serves as its transaction's id. A key that follows from the stream's
     * name is stored as nil. */
    const bool is_single = count == 1 && req->events_in_all == 0;
    const struct uuid *id = is_single ? &scratch->events[0].event_id : &req->transaction_id;
    const struct uuid *key =
        (req->flags & APPEND_NAMES_KEY) != 0 ? &(const struct uuid){{0}} : &req->partition_key;
    stamps_give(events, req->proposal, scratch->events, count);
    (void)wal_append_tx(events->wal, partition, key, id, scratch->events, count,
                        scratch->positions);
    struct span acks = scratch->events[0].acks;
    if (acks.len > 0)
        ledger_on_decided(writer->consumers->ledger, acks, writer->consumers->decision.now_ns);
    if (scratch->deletes_or_trims) {
        derived_on_written(events->derived);
        deleted_pending_on_stored(writer->consumers, partition, &req->partition_key,
                                  scratch->events, count);
    } else {
        derived_on_tx(events->derived, &(struct derived_tx){.partition = partition,
                                                            .count = count,
                                                            .first_seq = first_seq,
                                                            .partition_key = &req->partition_key,
                                                            .events = scratch->events,
                                                            .positions = scratch->positions});
    }
    events->counts.appends++;
    return first_seq;
}

enum err store_own(struct writer *writer, uint32_t partition, const struct uuid *key,
                   struct wal_event *event)
{
    struct events *events = writer->events;
    uint32_t i, position;
    struct index_stream found = {.partition_key = *key};
    enum err err = runs_find_stream(events->scans.runs, partition, event->stream, &i, &found, NULL);
    if (err == ERR_OK || err == ERR_NOTFOUND)
        err = uuid_equal(&found.partition_key, key) ? ERR_OK : ERR_EXISTS;
    if (err == ERR_OK)
        err = events_find_room(events, wal_entry_bound(event, 1));
    if (err != ERR_OK)
        return err;
    event->version = found.first_version + found.count;
    stamps_give(events, 0, event, 1);
    (void)wal_append_tx(events->wal, partition, key, &event->event_id, event, 1, &position);
    derived_on_written(events->derived);
    deleted_pending_on_stored(writer->consumers, partition, key, event, 1);
    return ERR_OK;
}

static bool is_waiting(const struct own_wait *wait, const struct own_write *write)
{
    return wait->id != 0 && wait->write.kind == write->kind &&
           wait->write.partition == write->partition && wait->write.first == write->first &&
           span_equal(wait->write.stream, write->stream);
}

/* Besides asking the wait queue, this keeps one waiting write in own_wait, for `status`. */
enum err store_await_turn(struct writer *writer, const struct own_write *write)
{
    struct own_wait *wait = &writer->own_wait;
    const enum err err = writer->admit(writer->transactions, write);
    if (err == ERR_OK && wait->id == 0)
        return err;
    const uint64_t now_ns = writer->events->env->ops->now_ns(writer->events->env);
    if (now_ns >= wait->until_ns || (err == ERR_OK && is_waiting(wait, write)))
        wait->id = wait->until_ns = 0;
    if (err != ERR_OK && wait->id == 0) {
        *wait = (struct own_wait){.write = *write, .id = store_own_id(write), .since_ns = now_ns};
        memcpy(wait->name, write->stream.ptr, write->stream.len);
        wait->write.stream.ptr = wait->name;
    }
    /* The write counts as given up unless it is tried again by then. */
    if (is_waiting(wait, write))
        wait->until_ns =
            now_ns +
            ((write->kind == OWN_RULE ? 2 * OWN_RULE_RETRY_MS : 20 * OWN_RETRY_MS) * NS_PER_MS);
    return err;
}

uint64_t store_own_id(const struct own_write *write)
{
    const uint64_t numbers[] = {write->kind, write->partition, write->first};
    return name_hash(name_hash(0, span_of(numbers, sizeof numbers)), write->stream) | 1U;
}

struct span store_pack_events(struct events *events, uint32_t count)
{
    struct append_scratch *scratch = &events->append;
    scratch->reply.len = 0;
    for (uint32_t i = 0; i < count; i++) {
        rec_pack_appended_event(&scratch->reply,
                                &(struct rec_appended_event){
                                    .version = scratch->events[i].version,
                                    .timestamp_ms = scratch->events[i].timestamp_ms,
                                    .position = scratch->events[i].position,
                                });
    }
    return buf_span(&scratch->reply);
}
