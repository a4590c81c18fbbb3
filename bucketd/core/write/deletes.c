/* Resolves a deletion on the leader: XDEL, DEL, XTRIM, XCFGSET and their like. netd sends the *ask*
 * (proto/deletion.h), and deletes_check completes the event:
 *
 * 1. It turns the request into exact versions, against the end of the log. Replicas and later
 *    restarts thus apply the same deletion without deciding anything.
 * 2. A deletion that changes nothing stores no event. It stores only its acknowledgements, if it
 *    has any.
 * 3. Deleted events that are pending in consumer groups are acknowledged in the same entry. The
 *    work for that is bounded, and the leader finds any others afterwards (consumers/deleted.c).
 * 4. The result is attached to the event, and described as JSON in its metadata. */
#include "bucketd/core/write/write.h"

#include "bucketd/core/events/ack_floor.h"
#include "bucketd/core/log/event.h"
#include "proto/receipts.h"

/* Step 3 reads pending events of ordered groups. It stops after this many that the deletion doesn't
 * take, or after this many bytes. */
#define MISSES_MAX     2000U
#define READ_BYTES_MAX (16U << 20)

/* The search for the pending events that a deletion takes (step 3). */
struct taking {
    struct events *events;
    struct decision *decision;
    const struct deletion *deletion;
    uint32_t taken, misses;
    uint64_t read_bytes;
};

static bool ask_is_valid(const struct msg_append_req *req, const struct rec_deletion_ask *ask);
static void answer_without_event(struct events *events, uint32_t link, uint64_t req_id,
                                 bool refusal);
static enum err resolve(struct events *events, struct decision *decision, uint32_t partition,
                        const struct rec_deletion_ask *ask, struct deletion *ret_deletion);
static bool have_erased(struct span earlier, struct span named, uint64_t version, bool is_trimmed);
static bool acknowledge(struct writer *writer, uint32_t partition, const struct deletion *deletion);
static bool take_by_version(struct taking *taking, const struct chain *chain);
static bool take_by_reading(struct taking *taking, const struct chain *chain);
static const struct pending *pass_over(struct taking *taking, const struct chain *chain,
                                       const struct pending *pending, struct bisection *versions);
static bool take(struct taking *taking, const struct chain *chain, const struct pending *pending);

const char *deletes_problem(const struct msg_append_req *req, const struct rec_new_event *events)
{
    const bool deletes = (req->flags & APPEND_DELETES) != 0;
    struct span list = req->deletes;
    struct rec_deletion_ask ask;
    uint64_t count = 0, event = 0;
    for (; list.len > 0; count++, event = ask.event) {
        if (rec_next_deletion_ask(&list, &ask) != ERR_OK || ask.event < event ||
            !ask_is_valid(req, &ask))
            return "what it asks to delete is malformed";
    }
    if (deletes && (count != 1 || req->count != 1 || req->acks.len > 0 ||
                    (req->flags & APPEND_NAMES_KEY) != 0 ||
                    !is_deletions(&req->partition_key, events[0].stream)))
        return "a deletion is one event of " DELETIONS_STREAM;
    return NULL;
}

static bool ask_is_valid(const struct msg_append_req *req, const struct rec_deletion_ask *ask)
{
    const size_t count = deletion_version_count(ask->versions);
    if ((req->flags & APPEND_DELETES) == 0)
        return ask->kind <= DELETION_BELOW && ask->event < req->count;
    for (size_t i = 1; i < count; i++) {
        if (deletion_version(ask->versions, i - 1) >= deletion_version(ask->versions, i))
            return false;
    }
    return ask->kind <= DELETION_CONFIGURE && ask->max_age_s <= RETENTION_AGE_S_MAX &&
           ask->stream.len > 0 && ask->stream.len <= STREAM_ID_LEN_MAX &&
           count <= DELETION_VERSIONS_MAX && count * sizeof(uint64_t) == ask->versions.len &&
           !is_deletions(&ask->partition_key, ask->stream);
}

bool deletes_check(struct writer *writer, uint32_t link, const struct msg_append_req *req)
{
    struct events *events = writer->events;
    struct append_scratch *scratch = &events->append;
    struct decision *decision = &writer->consumers->decision;
    struct wal_event *event = &scratch->events[0];
    const uint32_t partition = (uint32_t)req->partition;
    struct span list = req->deletes;
    struct rec_deletion_ask ask;
    struct deletion deletion;
    decision_begin(decision);
    decision->now_ns = events->env->ops->now_ns(events->env);
    decision->groups = ledger_newest(writer->consumers->ledger, decision->now_ns);
    scratch->extensions.len = scratch->deletes.len = 0;
    enum err err = rec_next_deletion_ask(&list, &ask);
    if (err == ERR_OK)
        err = resolve(events, decision, partition, &ask, &deletion);
    if (append_must_wait(events, err))
        return false;
    if (err != ERR_OK) {
        request_fail(events->env, link, req->req_id, ERR_READ,
                     "can't determine what to delete: stored data is corrupt");
        return false;
    }
    if (!trims_check_ask(events, link, req, &ask, deletion.next) ||
        !retention_check(writer, link, req, &ask, &deletion))
        return false;
    scratch->only_acknowledges = deletion.first == deletion.first_before &&
                                 !deletion_erases(&deletion) && scratch->extensions.len == 0;
    if (scratch->only_acknowledges && decision->changes.bytes.len == 0) {
        answer_without_event(events, link, req->req_id, true);
        return false;
    }
    if (scratch->only_acknowledges)
        return true;
    if (deletion_erases(&deletion) && deletions_fullness(events->deletions) >= 100) {
        request_fail(events->env, link, req->req_id, ERR_ERASING,
                     "bucket %u: too many erasures are waiting for compaction" PER_BUCKET_ADVICE,
                     events->config->bucket);
        return false;
    }
    scratch->deleted = deletion.count;
    writer->consumers->acknowledging =
        acknowledge(writer, partition, &deletion) ? event->event_id : (struct uuid){{0}};
    if (scratch->waits)
        return false;
    if (scratch->outcomes.len > 0)
        extensions_add(&scratch->extensions, EXTENSION_OUTCOMES, buf_span(&scratch->outcomes));
    if (deletion.next > 0)
        deletion_write(&scratch->deletes, &deletion);
    event->acks = buf_span(&decision->changes.bytes);
    event->extensions = buf_span(&scratch->extensions);
    deletes_describe(events, buf_span(&scratch->deletes), event);
    scratch->entry = deletion_entry(event->metadata);
    return true;
}

enum err deletes_acknowledge(struct writer *writer, uint32_t link, const struct msg_append_req *req)
{
    struct consumers *consumers = writer->consumers;
    const struct span changes = buf_span(&consumers->decision.changes.bytes);
    const enum err err =
        store_find_room(writer->events, link, req, WAL_GROUP_BOUND + changes.len, 0);
    if (err != ERR_OK)
        return err == ERR_AGAIN ? ERR_AGAIN : ERR_OK;
    ledger_on_decided(consumers->ledger, changes, consumers->decision.now_ns);
    (void)wal_append_group(writer->events->wal, changes);
    derived_on_written(writer->events->derived);
    answer_without_event(writer->events, link, req->req_id, false);
    return ERR_OK;
}

/* Replies to a deletion that stores no event. With `refusal`, the reply also waits for a proof of
 * leadership (answers.h), because nothing in the log proves that it is current. */
static void answer_without_event(struct events *events, uint32_t link, uint64_t req_id,
                                 bool refusal)
{
    struct buf *out = answers_begin(&events->answers, link, req_id, refusal);
    if (out != NULL)
        msg_pack_append_reply(
            out, &(struct msg_append_reply){.req_id = req_id,
                                            .outcomes = buf_span(&events->append.outcomes)});
    answers_end(&events->answers);
}

/* Step 1. `decision` is as for erase_ids_select. */
static enum err resolve(struct events *events, struct decision *decision, uint32_t partition,
                        const struct rec_deletion_ask *ask, struct deletion *ret_deletion)
{
    struct stream_ends ends;
    enum err err = versions_ends(events, partition, &ask->partition_key, ask->stream, &ends);
    if (err != ERR_OK)
        return err;
    struct tx_stream stream = {.stream = ask->stream, .ends = ends, .stored = ends.next};
    err = trims_find_first(events, partition, &ask->partition_key, ask, &stream);
    const uint64_t first = stream.ends.first;
    *ret_deletion = (struct deletion){.stream = ask->stream,
                                      .partition_key = ask->partition_key,
                                      .next = ends.next,
                                      .first_before = ends.first,
                                      .first = first,
                                      .erased_below = trims_erased_below(ask, ends.next),
                                      .count = first - ends.first};
    if (err != ERR_OK || (ask->kind != DELETION_EVENTS && ask->kind != DELETION_STREAM))
        return err;
    return erase_ids_select(events, decision, partition, ask, ret_deletion);
}

/* --- repeats of EERASE --- */

/* The same versions can mean more than before: a schedule's copy may have been imported since, or
 * an older leader may have missed it. */
enum err deletes_check_repeat(struct events *events, const struct msg_append_req *req,
                              struct span earlier)
{
    struct span list = req->deletes;
    struct rec_deletion_ask ask;
    struct deletion now;
    enum err err = rec_next_deletion_ask(&list, &ask);
    if (err == ERR_OK)
        err = resolve(events, NULL, (uint32_t)req->partition, &ask, &now);
    events->append.outcomes.len = 0; /* A repeat gets the outcomes of its record. */
    if (err != ERR_OK)
        return err == ERR_AGAIN ? ERR_AGAIN : ERR_READ;
    if (now.erased_below > 0 && !have_erased(earlier, ask.versions, now.erased_below - 1, true))
        return ERR_NOTFOUND;
    for (size_t i = 0; i < deletion_version_count(now.versions); i++) {
        const uint64_t version = deletion_version(now.versions, i);
        if (!have_erased(earlier, ask.versions, version, version < now.first_before))
            return ERR_NOTFOUND;
    }
    return ERR_OK;
}

/* Returns true if one of the earlier deletions has erased the version. A deletion leaves out a
 * named version that is erased already and not trimmed. A later trim doesn't undo that erasure. */
static bool have_erased(struct span earlier, struct span named, uint64_t version, bool is_trimmed)
{
    for (struct deletion deletion; deletion_next(&earlier, &deletion);) {
        const struct deletion listed = {.first = deletion.erased_below,
                                        .versions = deletion.versions};
        if (deletion_takes(&listed, version) ||
            (is_trimmed && version >= deletion.first_before &&
             deletion_takes(&(struct deletion){.versions = named}, version)))
            return true;
    }
    return false;
}

/* --- consumer groups --- */

/* Step 3. Returns false if some deleted events may still be pending. */
static bool acknowledge(struct writer *writer, uint32_t partition, const struct deletion *deletion)
{
    struct decision *decision = &writer->consumers->decision;
    struct taking taking = {.events = writer->events, .decision = decision, .deletion = deletion};
    bool is_complete = true;
    for (const struct chain *chain = NULL;
         decision->groups != NULL &&
         (chain = chains_of_stream(decision->groups, partition, &deletion->partition_key,
                                   deletion->stream, chain)) != NULL;) {
        decision->group = chain->group;
        if (!group_is_ordered(chain->group))
            is_complete &= take_by_version(&taking, chain);
        else if (group_may_show(chain->group, partition, deletion->stream))
            is_complete &= take_by_reading(&taking, chain);
    }
    return is_complete;
}

/* A group on the stream itself knows its pending events by version, so nothing is read. */
static bool take_by_version(struct taking *taking, const struct chain *chain)
{
    const struct deletion *deletion = taking->deletion;
    const uint32_t trimmed = part_seek(chain->part, deletion->first);
    for (uint32_t i = 0; i < trimmed; i++) {
        if (!take(taking, chain, &chain->part->events[i]))
            return false;
    }
    for (size_t i = 0; i < deletion_version_count(deletion->versions); i++) {
        const uint64_t version = deletion_version(deletion->versions, i);
        const struct pending *pending =
            version >= deletion->first ? part_find(chain->part, version) : NULL;
        if (pending != NULL && !take(taking, chain, pending))
            return false;
    }
    return true;
}

/* A group on a virtual key knows its pending events by sequence, so each is read. Its chain mixes
 * the streams of one partition key, but has each stream's events in the order of their versions. */
static bool take_by_reading(struct taking *taking, const struct chain *chain)
{
    const struct deletion *deletion = taking->deletion;
    const size_t count = deletion_version_count(deletion->versions);
    const uint64_t end = max_u64(
        deletion->first, count > 0 ? deletion_version(deletion->versions, count - 1) + 1 : 0);
    struct bisection versions = {chain->part->partition, &deletion->partition_key, deletion->stream,
                                 0, end};
    for (const struct pending *pending = chain_next_event(chain, NULL); pending != NULL;) {
        struct event_view event;
        if (taking->misses >= MISSES_MAX || taking->read_bytes >= READ_BYTES_MAX)
            return false;
        const enum err err = query_read(taking->events, versions.partition, versions.key,
                                        (struct span){0}, pending->number, &event);
        if (append_must_wait(taking->events, err) || err != ERR_OK) {
            pending = pass_over(taking, chain, pending, &versions);
            continue;
        }
        const bool is_own = span_equal(event.stream, deletion->stream);
        taking->read_bytes += event.metadata.len + event.payload.len;
        if (is_own && event.version >= end)
            break;
        if (!is_own || !deletion_takes(deletion, event.version))
            pending = pass_over(taking, chain, pending, &versions);
        else if (take(taking, chain, pending))
            pending = chain_next_event(chain, pending);
        else
            return false;
    }
    return true;
}

/* Returns the next pending event to read after one that isn't taken. Now and then it leaps to the
 * next deleted version. `versions` are those that the walk may still meet. */
static const struct pending *pass_over(struct taking *taking, const struct chain *chain,
                                       const struct pending *pending, struct bisection *versions)
{
    if (++taking->misses % ACK_FLOOR_LEAP_AFTER != 0)
        return chain_next_event(chain, pending);
    versions->low = min_u64(deletion_next_taken(taking->deletion, versions->low), versions->high);
    const enum err err = ack_floor_leap(taking->events, chain, versions, &pending);
    return append_must_wait(taking->events, err) || err != ERR_OK ? chain_next_event(chain, pending)
                                                                  : pending;
}

/* Acknowledges one pending event. Returns false if the log entry has no space for that. */
static bool take(struct taking *taking, const struct chain *chain, const struct pending *pending)
{
    /* Acknowledgements may take an eighth of the largest entry. */
    if (taking->decision->changes.bytes.len >= wal_entry_max(taking->events->wal) / 8)
        return false;
    pager_found(taking->events->scans.pager, ++taking->taken);
    decision_change(
        taking->decision,
        (struct change){.kind = CHANGE_DONE, .place = {chain->part->partition, pending->number}});
    return true;
}

/* --- step 4, for the readers of `$deletions` --- */

void deletes_describe(struct events *events, struct span deletes, struct wal_event *event)
{
    struct buf *text = &events->append.description;
    /* The metadata names the event's own entry. A single replica adds entries when it begins its
     * term, so that must happen first. */
    if (raft_is_alone(events->raft))
        (void)raft_begin_alone(events->raft);
    struct retention_change change = {0};
    const bool configures = extensions_retention(event->extensions, &change);
    const struct ledger *ledger = events->derived->ledger;
    const uint64_t divided_idx =
        max_u64(ledger->committed.records.divided_idx, ledger->newest.records.divided_idx);
    text->len = 0;
    deletion_metadata_begin(
        text, receipt_of(wal_last_idx(events->wal) + 1, divided_idx, events->config->bucket_count));
    event->deletes = deletes;
    if (deletes.len == 0) /* The stream has had no event yet. */
        deletion_metadata_add(text, &(struct deleted_stream){.partition_key = change.partition_key,
                                                             .name = change.stream});
    for (struct deletion one; deletion_next(&deletes, &one);)
        deletion_metadata_add(text,
                              &(struct deleted_stream){.partition_key = one.partition_key,
                                                       .name = one.stream,
                                                       .first = one.first,
                                                       .has_risen = one.first > one.first_before,
                                                       .erased_below = one.erased_below,
                                                       .versions = one.versions});
    deletion_metadata_end(text, configures ? &change.retention : NULL);
    event->metadata = buf_span(text);
}
