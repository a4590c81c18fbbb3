/* The fixture of the tests of queries and conditions: one bucket with tagged events, and a
 * brute-force search that judges its replies. Every event of the model is also noted in `known`.
 *
 * A *question* is a filter: one partition key or any, and a list of items. An event matches an
 * item if it has all of its tags, and one of its names (event types) if it lists any. read_range
 * compares a query's chunks with the model, and check_condition does so for an append that is
 * refused if any event after a position matches. *Stamped* events store a position. *Narrow terms*
 * shorten the hashes of the tag index, so that they collide. */
#pragma once

#include <stdio.h>
#include <stdlib.h>

#include "bucketd/core/index/terms.h"
#include "proto/filter.h"
#include "tests/sim/prng.h"
#include "tests/unit/bucketd/deletion_run.h"

#define EVENTS_MAX    4000U
#define FIRST         (UINT64_C(1800000000000) * POSITIONS_PER_MS)
#define PARTITIONS    3U
#define KEYS          4U /* the first and the last one share a partition */
#define STREAMS       3U /* per key */
#define TAGS          12U
#define NAMES         4U
#define ITEMS_MAX     150U
#define PAYLOAD_BYTES 1600U

/* An event of the model. `tags` has a bit for each tag, and `name` is an index into `names`. */
struct sent {
    uint64_t position, sequence, version;
    uint32_t key, stream, tags, name;
    bool is_deleted;
};

struct question {
    uint32_t key; /* KEYS: any */
    uint32_t item_count;
    struct {
        uint32_t tags, names;
    } items[ITEMS_MAX];
};

static struct bucket_run *run;
static struct sent known[EVENTS_MAX];
static size_t known_count;
static uint64_t sequences[PARTITIONS], versions[KEYS][STREAMS], last_positions[PARTITIONS];
static struct prng prng;
static struct buf filter;
static bool is_stamped;

static const char *const names[NAMES] = {"Usual", "Other", "Seldom", "Rare"};

static inline void open_bucket(uint64_t seed, bool has_narrow_terms, uint64_t segment_bytes)
{
    prng = (struct prng){.state = seed};
    run = bucket_run_new();
    run->config.partition_count = PARTITIONS;
    run->config.segment_bytes = segment_bytes;
    run->config.erase_within_ns = HOUR_NS;
    if (has_narrow_terms)
        term_space_narrow(&run->config.cluster_id);
    bucket_run_open(run);
    bucket_run_settle(run);
    known_count = 0;
    is_stamped = true;
    memset(sequences, 0, sizeof sequences);
    memset(versions, 0, sizeof versions);
    memset(last_positions, 0, sizeof last_positions);
}

static inline void teardown(void)
{
    bucket_run_free(run);
    buf_release(&filter);
}

static inline struct uuid key_of(uint32_t key)
{
    struct uuid uuid = bucket_run_key(key % PARTITIONS);
    uuid.bytes[0] = (uint8_t)(1 + key);
    return uuid;
}

static inline struct span stream_of(const struct sent *event, char text[static 16])
{
    return span_of(text, (size_t)snprintf(text, 16, "s%u-%u", event->key, event->stream));
}

static inline struct span text_of_tags(uint32_t tags, char text[static 8 * TAGS])
{
    size_t len = 0;
    for (uint32_t i = 0; i < TAGS; i++)
        if ((tags >> i & 1) != 0)
            len += (size_t)snprintf(text + len, 8, "%st:%u", len > 0 ? "," : "", i);
    return span_of(text, len);
}

/* --- appends --- */

/* Completes the request with the event, and sends it. Returns the position that the event gets if
 * it is stored. */
static inline uint64_t send_event(struct msg_append_req req, struct rec_new_event event)
{
    uint8_t random[16] = {0};
    struct buf events = {0};
    store_u32(random + 12, ++run->appended);
    event.event_id = uuid_event_id(1700000000000U, uuid_hash(&req.partition_key), random);
    rec_pack_new_event(&events, &event);
    if (is_stamped)
        run->proposal = max_u64(run->proposal, FIRST) + prng_range(&prng, 1, 3);
    req.count = 1;
    req.events = buf_span(&events);
    req.proposal = run->proposal;
    run->out.len = 0;
    bucket_on_message(run->bucket, 1, &(struct msg){.tag = TAG_append_req, .u.append_req = req});
    buf_release(&events);
    return position_of(run->proposal, req.partition, sequences[req.partition]);
}

static inline void send_known(struct sent *event, size_t payload_len, struct span conditions)
{
    uint64_t payload[PAYLOAD_BYTES / sizeof(uint64_t) + 1];
    char stream[16], tags[8 * TAGS];
    for (size_t i = 0; i <= payload_len / sizeof *payload; i++) /* random bytes don't compress */
        payload[i] = prng_below(&prng, UINT64_MAX);
    event->position = send_event((struct msg_append_req){.partition = event->key % PARTITIONS,
                                                         .partition_key = key_of(event->key),
                                                         .conditions = conditions},
                                 (struct rec_new_event){.stream = stream_of(event, stream),
                                                        .name = span_str(names[event->name]),
                                                        .tags = text_of_tags(event->tags, tags),
                                                        .payload = span_of(payload, payload_len)});
}

static inline void note_stored(struct sent event)
{
    ck_assert_uint_lt(known_count, EVENTS_MAX);
    event.sequence = sequences[event.key % PARTITIONS]++;
    event.version = versions[event.key][event.stream]++;
    last_positions[event.key % PARTITIONS] = event.position;
    known[known_count++] = event;
}

static inline void add(struct sent event, size_t payload_len)
{
    send_known(&event, payload_len, (struct span){0});
    note_stored(event);
}

/* Appends random events. Tag 0 is the most frequent, and the frequency falls to a quarter with
 * every three tags. */
static inline void fill(unsigned count, unsigned per_batch)
{
    for (unsigned i = 0; i < count; i++) {
        struct sent event = {.key = (uint32_t)prng_below(&prng, KEYS),
                             .stream = (uint32_t)prng_below(&prng, STREAMS),
                             .name = prng_below(&prng, 50) == 0
                                         ? NAMES - 1
                                         : (uint32_t)prng_below(&prng, prng_range(&prng, 1, 3))};
        event.key = event.key == 1 && known_count % 300 > 40 ? 0 : event.key;
        const bool has_tags = known_count % 200 < 160;
        for (uint32_t tag = 0; has_tags && tag < TAGS; tag++)
            event.tags |= (uint32_t)(prng_below(&prng, 2U << (tag * 2 / 3)) == 0) << tag;
        add(event, prng_below(&prng, PAYLOAD_BYTES));
        if (i % per_batch == per_batch - 1)
            bucket_run_settle(run);
    }
    bucket_run_settle(run);
}

/* Erases the event, or trims its stream up to and including it. The deletion isn't committed
 * yet. */
static inline void send_deletion(const struct sent *event, bool trims)
{
    char stream[16];
    struct buf asks = {0};
    const uint32_t partition = event->key % PARTITIONS;
    rec_pack_deletion_ask(
        &asks, &(struct rec_deletion_ask){
                   .kind = trims ? DELETION_BELOW : DELETION_EVENTS,
                   .partition_key = key_of(event->key),
                   .stream = stream_of(event, stream),
                   .number = event->version + 1,
                   .versions = span_of(&event->version, trims ? 0 : sizeof event->version)});
    last_positions[partition] =
        send_event((struct msg_append_req){.flags = APPEND_DELETES,
                                           .partition = partition,
                                           .partition_key = deletions_key(partition),
                                           .deletes = buf_span(&asks)},
                   (struct rec_new_event){.stream = span_str(DELETIONS_STREAM)});
    sequences[partition]++;
    buf_release(&asks);
    for (struct sent *one = known; one <= event; one++)
        one->is_deleted |=
            one == event || (trims && one->key == event->key && one->stream == event->stream);
}

static inline void delete_some(void)
{
    for (unsigned i = 0; i < 12; i++) {
        const struct sent *event = &known[prng_below(&prng, i < 3 ? known_count / 3 : known_count)];
        if (!event->is_deleted)
            send_deletion(event, i < 3);
        bucket_run_settle(run);
    }
}

/* --- questions --- */

static inline struct span pack(const struct question *question)
{
    char tags[8 * TAGS];
    const struct uuid key = key_of(question->key);
    filter.len = 0;
    if (question->key < KEYS)
        filter_pack_key(&filter, &key);
    for (uint32_t i = 0; i < question->item_count; i++) {
        filter_pack_item(&filter);
        filter_pack_item_tags(&filter, text_of_tags(question->items[i].tags, tags));
        for (uint32_t name = 0; name < NAMES; name++)
            if ((question->items[i].names >> name & 1) != 0)
                filter_pack_item_name(&filter, span_str(names[name]));
    }
    return buf_span(&filter);
}

static inline bool matches(const struct question *question, const struct sent *event)
{
    bool matched = question->item_count == 0;
    for (uint32_t i = 0; i < question->item_count; i++) {
        const uint32_t tags = question->items[i].tags, wanted = question->items[i].names;
        matched |=
            (event->tags & tags) == tags && (wanted == 0 || (wanted >> event->name & 1) != 0);
    }
    return matched &&
           (question->key == KEYS || (event->key == question->key && !event->is_deleted));
}

static inline struct question invent(uint32_t key)
{
    struct question question = {.key = key};
    question.item_count = (uint32_t)prng_range(&prng, key == KEYS || prng_below(&prng, 8) > 0,
                                               prng_range(&prng, 1, 3));
    for (uint32_t i = 0; i < question.item_count; i++) {
        const uint64_t tags = prng_below(&prng, 6) == 0 ? 0 : prng_range(&prng, 1, 2);
        for (uint64_t k = 0; k < tags; k++)
            question.items[i].tags |= 1U << prng_below(&prng, TAGS);
        if (tags == 0 || prng_below(&prng, 3) == 0)
            question.items[i].names = 1U << prng_below(&prng, NAMES) | 1U << (NAMES - 1);
    }
    return question;
}

/* Invents a question with many items, each of which matches few events. */
static inline struct question invent_wide(uint32_t key)
{
    struct question question = {.key = key};
    question.item_count = (uint32_t)prng_range(&prng, 4, prng_range(&prng, 4, ITEMS_MAX));
    for (uint32_t i = 0; i < question.item_count; i++) {
        const uint64_t tags = prng_below(&prng, 50) == 0 ? 0 : prng_range(&prng, 2, 4);
        for (uint64_t k = 0; k < tags; k++)
            question.items[i].tags |= 1U << prng_below(&prng, TAGS);
        if (tags == 0 || prng_below(&prng, 2) == 0)
            question.items[i].names = (uint32_t)prng_range(&prng, tags == 0 ? 2 : 1, 2) << 2 |
                                      (tags == 0 ? 0 : (uint32_t)prng_below(&prng, 4));
    }
    return question;
}

static inline uint64_t invent_position(void)
{
    const uint64_t last = known[known_count - 1].position;
    const uint64_t edges[] = {0, POSITION_OLD_END, POSITION_FLOOR, last};
    const uint64_t back = prng_below(&prng, prng_below(&prng, 2) == 0 ? known_count : 20);
    return prng_below(&prng, 5) == 0
               ? edges[prng_below(&prng, 4)]
               : min_u64(known[known_count - 1 - back].position + prng_below(&prng, 3) - 1, last);
}

/* --- reads --- */

struct range {
    uint64_t from, to, count, bytes;
    bool reverse;
};

static inline int compare_positions(const void *a, const void *b)
{
    const uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

/* Lists the positions of all matches from `low` to `high`, ascending, and returns their number. */
static inline size_t find_all(const struct question *question, uint64_t low, uint64_t high,
                              uint64_t positions[static EVENTS_MAX])
{
    size_t count = 0;
    for (const struct sent *event = known; event < known + known_count; event++)
        if (event->position >= low && event->position <= high && matches(question, event))
            positions[count++] = event->position;
    qsort(positions, count, sizeof *positions, compare_positions);
    return count;
}

/* A question with a key reads its partition, any other one the whole bucket. */
static inline struct msg read_chunk(const struct question *question, struct range range)
{
    struct msg msg = {.tag = TAG_scan_order_req,
                      .u.scan_order_req = {.from = range.from,
                                           .to = range.to,
                                           .reverse = range.reverse,
                                           .count = range.count,
                                           .bytes = range.bytes,
                                           .filter = pack(question)}};
    if (question->key < KEYS)
        msg = (struct msg){.tag = TAG_scan_partition_req,
                           .u.scan_partition_req = {.partition = question->key % PARTITIONS,
                                                    .from = range.from,
                                                    .to = range.to,
                                                    .reverse = range.reverse,
                                                    .count = range.count,
                                                    .bytes = range.bytes,
                                                    .watermark = UINT64_MAX,
                                                    .filter = pack(question),
                                                    .by_position = 1}};
    run->out.len = 0;
    bucket_on_message(run->bucket, 1, &msg);
    while (run->out.len == 0) /* the scan may pause */
        let_pass(run, NS_PER_MS);
    bucket_run_settle(run);
    struct span frame = buf_span(&run->out);
    do
        ck_assert_int_eq(msg_unpack(&frame, &msg), ERR_OK);
    while (msg.tag == TAG_reached);
    return msg;
}

/* Reads the range chunk by chunk, and compares it with the model. Returns false if a chunk fails
 * with ERR_READ; the events before it must be right all the same. */
static inline bool read_range(const struct question *question, struct range range)
{
    static uint64_t wanted[EVENTS_MAX];
    const bool reverse = range.reverse;
    const size_t count = reverse ? find_all(question, range.to, range.from, wanted)
                                 : find_all(question, range.from, range.to, wanted);
    struct msg_events_reply reply = {.more = true};
    size_t done = 0;
    while (reply.more) {
        const struct msg msg = read_chunk(question, range);
        if (msg.tag == TAG_fail_reply && msg.u.fail_reply.error == ERR_READ)
            return false;
        reply = msg.u.events_reply;
        bool right = msg.tag == TAG_events_reply && reply.count <= range.count;
        for (struct rec_stored_event e; rec_next_stored_event(&reply.events, &e) == ERR_OK; done++)
            right &= done < count &&
                     stored_event_position(&e) == wanted[reverse ? count - 1 - done : done];
        right &= !reply.more || (reverse ? reply.next < range.from : reply.next > range.from);
        right &= !reply.more || question->key == KEYS ||
                 reply.next == (reverse ? reply.position - 1 : reply.position + 1);
        if (!right)
            ck_abort_msg("key %u, from %lu, reverse %d", question->key, range.from, reverse);
        range.from = reply.next;
    }
    ck_assert_uint_eq(done, count);
    if (question->key < KEYS && range.to == UINT64_MAX)
        ck_assert_uint_eq(reply.position, last_positions[question->key % PARTITIONS]);
    return true;
}

static inline struct range invent_range(void)
{
    const uint64_t a = invent_position(), b = invent_position();
    const bool reverse = prng_below(&prng, 2) == 0;
    const uint64_t low = prng_below(&prng, 2) == 0 ? 0 : min_u64(a, b);
    const uint64_t high = prng_below(&prng, 2) == 0 ? UINT64_MAX : max_u64(a, b);
    return (struct range){
        .from = reverse ? high : low,
        .to = reverse ? low : high,
        .reverse = reverse,
        .count = prng_range(&prng, 1, prng_below(&prng, 2) == 0 ? 10 : 400),
        .bytes = prng_range(&prng, 1, prng_below(&prng, 4) == 0 ? 5000 : SCAN_CHUNK_BYTES)};
}

static inline struct range all_from(uint64_t position)
{
    return (struct range){
        .from = position, .to = UINT64_MAX, .count = 1000, .bytes = SCAN_CHUNK_BYTES};
}

/* --- conditions --- */

/* Appends an event without tags under the condition. Earlier appends needn't be committed. */
static inline enum err decide(const struct question *question, struct rec_condition condition)
{
    struct sent event = {.key = question->key};
    struct buf conditions = {0};
    struct msg msg, reply = {0};
    condition.filter = pack(question);
    rec_pack_condition(&conditions, &condition);
    send_known(&event, 0, buf_span(&conditions));
    bucket_run_settle(run);
    buf_release(&conditions);
    for (struct span frame = buf_span(&run->out); frame.len > 0;) {
        ck_assert_int_eq(msg_unpack(&frame, &msg), ERR_OK);
        if (msg.tag == TAG_fail_reply ||
            (msg.tag == TAG_append_reply && reply.tag != TAG_fail_reply))
            reply = msg;
    }
    if (reply.tag == TAG_fail_reply)
        return (enum err)reply.u.fail_reply.error;
    ck_assert_int_eq(reply.tag, TAG_append_reply);
    note_stored(event);
    return ERR_OK;
}

/* Asserts that a condition is decided as the model says. If the leader's search runs out of budget
 * (ERR_FAR), it asks again as netd would after its own read. Returns whether that was needed. */
static inline bool check_condition(const struct question *question, uint64_t after, bool may_fail)
{
    static uint64_t found[EVENTS_MAX];
    const enum err wanted =
        find_all(question, after + 1, UINT64_MAX, found) > 0 ? ERR_CHANGED : ERR_OK;
    const enum err first = decide(question, (struct rec_condition){.after = after});
    const uint64_t hint = prng_below(&prng, 2) * prng_below(&prng, known_count);
    const enum err err =
        first == ERR_FAR
            ? decide(question,
                     (struct rec_condition){.after = after, .was_read = true, .match = hint})
            : first;
    ck_assert_msg(err == wanted || (may_fail && err == ERR_READ), "key %u, after %lu: %s",
                  question->key, after, err_name(err));
    return first == ERR_FAR;
}

static inline void ask_at_random(unsigned count, bool has_deletions)
{
    for (unsigned i = 0; i < count; i++) {
        const uint32_t key = (uint32_t)prng_below(&prng, KEYS + !has_deletions);
        const struct question question = i % 5 == 4 ? invent_wide(key) : invent(key);
        run->mem->cold = prng_below(&prng, 2) == 0;
        ck_assert(read_range(&question, invent_range()));
        if (question.key < KEYS)
            (void)check_condition(&question, invent_position(), false);
        run->mem->cold = false;
    }
}

static inline struct question of_tags(uint32_t key, uint32_t tags)
{
    return (struct question){.key = key, .item_count = 1, .items = {{.tags = tags}}};
}
