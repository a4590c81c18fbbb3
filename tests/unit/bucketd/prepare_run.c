/* Plays netd for the tests of one bucket's part in two-phase commits. Keys, transactions and events
 * are small numbers, which key_of, transaction_of and event_of turn into ids; all keys lie in
 * partition 0. A *share* is one key's part of a request: at most one event, and a guard on its
 * stream's length.
 *
 * Each ask_ function sends a request and returns its id, without running the bucket. Replies
 * accumulate in run->out. `told` finds a request's latest one there, and fails the test if a final
 * reply is followed by another; `answer` first lets the bucket finish its work.
 *
 * netd is the process that coordinates a transaction. A *prepare* logs its writes and locks its
 * keys. The *commit* is an append that must get a position (a place in the global order) no later
 * than the `deadline`. An *outcome* request asks whether that has happened, and a *settlement*
 * stores or drops the prepared writes. `proposal` is the least position that a request may get. NOW
 * is an arbitrary one, and DEADLINE lies a second later. */
#include "tests/unit/bucketd/prepare_run.h"

#include <stdlib.h>

#include "proto/deletion.h"
#include "proto/extensions.h"

static void pack_share(struct share share, struct buf *events, struct buf *guards);

struct bucket_run *run_begin(uint64_t segment_bytes)
{
    struct bucket_run *run = bucket_run_new();
    run->config.segment_bytes = segment_bytes;
    run->config.event_bytes_max = run->config.transaction_bytes_max = 32U << 20;
    run->config.pending_max = run->config.deliveries_max = 100;
    run->config.lease_ns = 60000 * NS_PER_MS;
    run->now_ns = NS_PER_MS;
    bucket_run_open(run);
    bucket_on_link_up(run->bucket, LINK);
    bucket_run_settle(run);
    return run;
}

void run_restart(struct bucket_run *run)
{
    bucket_run_close(run);
    bucket_run_open(run);
    bucket_on_link_up(run->bucket, LINK);
    bucket_run_settle(run);
}

void run_pass_ms(struct bucket_run *run, uint64_t ms)
{
    run->now_ns += ms * NS_PER_MS;
    bucket_run_settle(run);
}

struct bucket_stats run_stats(const struct bucket_run *run)
{
    struct bucket_stats stats;
    bucket_get_stats(run->bucket, &stats);
    return stats;
}

/* A key's partition lies in its second half, so the number can go into the first. */
struct uuid key_of(uint32_t key)
{
    struct uuid id = bucket_run_key(0);
    store_u32(id.bytes, key);
    return id;
}

struct uuid event_of(uint32_t event)
{
    uint8_t random[16] = {0};
    store_u32(random + 12, event);
    return uuid_event_id(1700000000000U + event, 0, random);
}

struct uuid transaction_of(uint32_t transaction)
{
    struct uuid id = {{7}};
    store_u32(id.bytes + 4, transaction);
    return id;
}

/* Every request and reply begins with its req_id, so any member of the union can set or read it. */
uint64_t ask(struct bucket_run *run, struct msg msg)
{
    const uint64_t req_id = msg.u.waits.req_id = ++run->appended;
    bucket_on_message(run->bucket, LINK, &msg);
    return req_id;
}

void pack_keys(struct buf *keys, const struct share *shares)
{
    struct buf events = {0}, guards = {0};
    for (; shares != NULL && shares->key != 0; shares++) {
        events.len = guards.len = 0;
        pack_share(*shares, &events, &guards);
        rec_pack_prepared_key(keys, &(struct rec_prepared_key){.partition_key = key_of(shares->key),
                                                               .flags = APPEND_GIVEN_ID,
                                                               .count = shares->event != 0,
                                                               .events = buf_span(&events),
                                                               .guards = buf_span(&guards)});
    }
    buf_release(&events);
    buf_release(&guards);
}

uint64_t ask_prepare(struct bucket_run *run, uint32_t transaction, const struct share *shares,
                     struct msg_append_req req)
{
    struct buf keys = {0};
    pack_keys(&keys, shares);
    req.flags |= APPEND_PREPARES;
    req.transaction_id = transaction_of(transaction);
    /* The prepare names its future commit event, the time after which its locks are reported as
     * overdue, and the transaction's number of events under all keys. */
    req.commit_event = event_of(1000 + transaction);
    req.keys = req.keys.len > 0 ? req.keys : buf_span(&keys);
    req.proposal = req.proposal != 0 ? req.proposal : NOW;
    req.deadline = req.deadline != 0 ? req.deadline : DEADLINE;
    req.allowance_ms = ALLOWANCE_MS;
    req.events_in_all = IN_ALL;
    const uint64_t req_id = ask(run, (struct msg){.tag = TAG_append_req, .u.append_req = req});
    buf_release(&keys);
    return req_id;
}

uint64_t ask_append(struct bucket_run *run, struct share share, struct msg_append_req req)
{
    struct buf events = {0}, guards = {0};
    pack_share(share, &events, &guards);
    req.flags |= APPEND_GIVEN_ID;
    /* With APPEND_GIVEN_ID, the bucket first searches its whole log for the event's id. */
    req.partition_key = key_of(share.key);
    req.count = 1;
    req.events = buf_span(&events);
    req.guards = buf_span(&guards);
    req.proposal = req.proposal != 0 ? req.proposal : NOW;
    const uint64_t req_id = ask(run, (struct msg){.tag = TAG_append_req, .u.append_req = req});
    buf_release(&events);
    buf_release(&guards);
    return req_id;
}

uint64_t ask_commit(struct bucket_run *run, uint32_t transaction, struct share share)
{
    return ask_append(run, share,
                      (struct msg_append_req){.transaction_id = transaction_of(transaction),
                                              .deadline = DEADLINE,
                                              .events_in_all = IN_ALL});
}

uint64_t ask_settle(struct bucket_run *run, uint32_t transaction, bool commit)
{
    return ask(run, (struct msg){.tag = TAG_settle_req,
                                 .u.settle_req = {.transaction_id = transaction_of(transaction),
                                                  .commit = commit,
                                                  .proposal = NOW + POSITIONS_PER_MS}});
}

uint64_t ask_outcome(struct bucket_run *run, uint32_t transaction, uint32_t event)
{
    return ask(run, (struct msg){.tag = TAG_outcome_req,
                                 .u.outcome_req = {.transaction_id = transaction_of(transaction),
                                                   .commit_event = event_of(event),
                                                   .deadline = DEADLINE}});
}

static uint64_t ask_to_delete(struct bucket_run *run, uint32_t event,
                              const struct rec_deletion_ask *wanted)
{
    struct buf events = {0}, asks = {0};
    rec_pack_new_event(&events, &(struct rec_new_event){.event_id = event_of(event),
                                                        .stream = span_str(DELETIONS_STREAM),
                                                        .name = span_str("Deleted")});
    rec_pack_deletion_ask(&asks, wanted);
    const uint64_t req_id =
        ask(run, (struct msg){.tag = TAG_append_req,
                              .u.append_req = {.flags = APPEND_DELETES,
                                               .partition_key = deletions_key(0),
                                               .count = 1,
                                               .events = buf_span(&events),
                                               .deletes = buf_span(&asks)}});
    buf_release(&events);
    buf_release(&asks);
    return req_id;
}

/* Erases the whole stream. A deletion is an append to `$deletions`, and `event` is its id. */
uint64_t ask_deletion(struct bucket_run *run, uint32_t key, const char *stream, uint32_t event)
{
    return ask_to_delete(run, event,
                         &(struct rec_deletion_ask){.kind = DELETION_STREAM,
                                                    .partition_key = key_of(key),
                                                    .stream = span_str(stream)});
}

uint64_t ask_max_age(struct bucket_run *run, uint32_t key, const char *stream, uint32_t event,
                     uint64_t seconds)
{
    return ask_to_delete(run, event,
                         &(struct rec_deletion_ask){.kind = DELETION_CONFIGURE,
                                                    .partition_key = key_of(key),
                                                    .stream = span_str(stream),
                                                    .max_age_s = seconds});
}

/* TAG_reached and TAG_overdue are notices that answer no request. TAG_waits is the only interim
 * reply: the request is queued for a locked key. */
struct msg told(const struct bucket_run *run, uint64_t req_id)
{
    struct msg last = {0}, msg;
    for (struct span frame = buf_span(&run->out); frame.len > 0;) {
        if (msg_unpack(&frame, &msg) != ERR_OK)
            ck_abort_msg("a message can't be read");
        if (msg.tag == TAG_reached || msg.tag == TAG_overdue || msg.u.waits.req_id != req_id)
            continue;
        ck_assert_msg(last.tag == 0 || last.tag == TAG_waits, "a request is answered twice");
        last = msg;
    }
    return last;
}

struct msg answer(struct bucket_run *run, uint64_t req_id)
{
    bucket_run_settle(run);
    return told(run, req_id);
}

uint64_t count_told(const struct bucket_run *run, enum msg_tag tag)
{
    uint64_t count = 0;
    struct msg msg;
    for (struct span frame = buf_span(&run->out); frame.len > 0; count += msg.tag == tag)
        ck_assert_int_eq(msg_unpack(&frame, &msg), ERR_OK);
    return count;
}

struct rec_appended_event appended(struct bucket_run *run, uint64_t req_id)
{
    struct msg msg = answer(run, req_id);
    struct rec_appended_event event;
    ck_assert_int_eq(msg.tag, TAG_append_reply);
    ck_assert_int_eq(rec_next_appended_event(&msg.u.append_reply.events, &event), ERR_OK);
    return event;
}

/* Prepares a transaction, asserts that its keys are now locked, and returns its position. */
uint64_t hold(struct bucket_run *run, uint32_t transaction, const struct share *shares)
{
    const struct msg msg = answer(run, ask_prepare(run, transaction, shares, PLAIN));
    ck_assert_int_eq(msg.tag, TAG_prepare_reply);
    /* `stored` would mean that the events are in the log already, and nothing was locked. */
    ck_assert(!msg.u.prepare_reply.stored);
    return msg.u.prepare_reply.position;
}

static void pack_share(struct share share, struct buf *events, struct buf *guards)
{
    if (share.watches)
        rec_pack_guard(
            guards, &(struct rec_guard){.stream = span_str(share.stream), .length = share.length});
    if (share.event == 0)
        return;
    uint8_t *payload = calloc(1, share.payload_len + 1);
    struct buf extensions = {0};
    ck_assert_ptr_nonnull(payload);
    if (share.due_ms != 0)
        extensions_add_schedule(&extensions, &(struct schedule){share.due_ms, span_str("Due")});
    rec_pack_new_event(
        events, &(struct rec_new_event){.event_id = event_of(share.event),
                                        .expect = share.must_be_new ? EXPECT_EMPTY : EXPECT_ANY,
                                        .stream = span_str(share.stream),
                                        .name = span_str("Tested"),
                                        .payload = span_of(payload, share.payload_len),
                                        .extensions = buf_span(&extensions)});
    buf_release(&extensions);
    free(payload);
}
