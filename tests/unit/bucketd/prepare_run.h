/* Plays netd for one bucket, for tests of transactions over several keys (two-phase commit). A
 * *prepare* logs the writes and locks the keys. The *commit* stores the transaction's commit event
 * before its deadline, a position. An *outcome* request asks whether that has happened, and a
 * *settlement* stores or drops the writes. Keys, transactions and events are small numbers. Each
 * ask_ function returns a request id, by which the reply is found. */
#pragma once

#include "common/position.h"
#include "tests/unit/bucketd/bucket_run.h"

#define NOW          (POSITION_FLOOR + 1000 * POSITIONS_PER_MS)
#define DEADLINE     (NOW + 1000 * POSITIONS_PER_MS)
#define ALLOWANCE_MS 1000U
#define IN_ALL       9U /* the events that each transaction says it has */
#define LINK         1U

/* One key's share of a request. Lists of them end with key 0. */
struct share {
    uint32_t key;
    uint32_t event; /* the event's number; 0: no event */
    const char *stream;
    size_t payload_len;
    uint64_t due_ms;  /* the event is a schedule; 0: it isn't */
    bool must_be_new; /* the event expects an empty stream */
    bool watches;     /* the stream must have `length` events */
    uint64_t length;
};
#define SHARES(...)             ((const struct share[]){__VA_ARGS__, {0}})
#define WRITE(number, id, name) ((struct share){.key = (number), .event = (id), .stream = (name)})
#define WATCH(number, name, events)                                                                \
    ((struct share){.key = (number), .stream = (name), .watches = true, .length = (events)})

struct bucket_run *run_begin(uint64_t segment_bytes);
void run_restart(struct bucket_run *run);
void run_pass_ms(struct bucket_run *run, uint64_t ms);
struct bucket_stats run_stats(const struct bucket_run *run);

static inline bool is_same_id(struct uuid a, struct uuid b)
{
    return uuid_equal(&a, &b);
}
struct uuid key_of(uint32_t key);
struct uuid event_of(uint32_t event);
struct uuid transaction_of(uint32_t transaction);

/* Gives the message a req_id and sends it. The bucket takes no turn. */
uint64_t ask(struct bucket_run *run, struct msg msg);
void pack_keys(struct buf *keys, const struct share *shares);
/* The ask_ functions complete `req`, which may be PLAIN. A transaction's commit event is 1000 + its
 * number. */
uint64_t ask_prepare(struct bucket_run *run, uint32_t transaction, const struct share *shares,
                     struct msg_append_req req);
uint64_t ask_append(struct bucket_run *run, struct share share, struct msg_append_req req);
uint64_t ask_commit(struct bucket_run *run, uint32_t transaction, struct share share);
uint64_t ask_settle(struct bucket_run *run, uint32_t transaction, bool commit);
uint64_t ask_outcome(struct bucket_run *run, uint32_t transaction, uint32_t event);
uint64_t ask_deletion(struct bucket_run *run, uint32_t key, const char *stream, uint32_t event);
uint64_t ask_max_age(struct bucket_run *run, uint32_t key, const char *stream, uint32_t event,
                     uint64_t seconds);
#define PLAIN ((struct msg_append_req){0})

/* Returns the last message about this request so far, with tag 0 if there is none. Its views live
 * until the bucket packs the next one. A second final reply fails the test. */
struct msg told(const struct bucket_run *run, uint64_t req_id);
/* Lets the bucket finish its work, and then returns what `told` does. */
struct msg answer(struct bucket_run *run, uint64_t req_id);
uint64_t count_told(const struct bucket_run *run, enum msg_tag tag);

#define CHECK_TAG(run, req_id, name) ck_assert_int_eq(answer(run, req_id).tag, TAG_##name)
#define CHECK_FAILS(run, req_id, why)                                                              \
    do {                                                                                           \
        const struct msg failure = answer(run, req_id);                                            \
        ck_assert_int_eq(failure.tag, TAG_fail_reply);                                             \
        ck_assert_int_eq((enum err)failure.u.fail_reply.error, why);                               \
    } while (0)
/* Checks like CHECK_FAILS, and also that the error's text begins with `start`. */
#define CHECK_SAYS(run, req_id, why, start)                                                        \
    do {                                                                                           \
        const uint64_t asked = (req_id);                                                           \
        CHECK_FAILS(run, asked, why);                                                              \
        const struct span said = told(run, asked).u.fail_reply.text;                               \
        ck_assert_msg(                                                                             \
            span_equal(span_of(said.ptr, min_u64(said.len, strlen(start))), span_str(start)),      \
            "%.*s", (int)said.len, (const char *)said.ptr);                                        \
    } while (0)
/* Asserts that the request was stored, and returns its first event. */
struct rec_appended_event appended(struct bucket_run *run, uint64_t req_id);
/* Prepares, and checks that the keys are held. Returns the position. */
uint64_t hold(struct bucket_run *run, uint32_t transaction, const struct share *shares);
