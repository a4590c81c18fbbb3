/* Tests the *shelf*, the shared-memory read cache that a bucket writes and netd reads without
 * locks. It has a ring of the newest events of the streams that it *shows*. A read may miss, but a
 * hit must be what the bucket would have answered, also while the ring is overwritten or its limit
 * changes.
 *
 * The test plays both sides. The *watermark* is the partition's next committed sequence, and the
 * *level* is the time until which the replica counts as in sync. The third argument of a read is
 * the current time.
 *
 * A bucket is the process that stores the events, and netd serves the clients. shelf_scan and
 * shelf_version return false for a miss. shelf_put and shelf_show enter a stream that was read,
 * shelf_begin a new one, and shelf_add the next event of either. Added events are served once the
 * watermark covers them, and until then their stream misses. A level of UINT64_MAX never ends, and
 * alone allows strong reads. */
#include "proto/shelf.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "common/assert.h"
#include "common/stream_name.h"
#include "tests/sim/prng.h"
#include "tests/unit/run.h"

#define STREAMS        40u
#define BUDGET         (168u << 10) /* a ring of 160 KiB, which is overwritten all the time */
#define PAGE           4096u
#define TEXT_MAX       900u
#define THREAD_WRITES  300000u
#define THREAD_READERS 2u

static struct shelf shelf;
static void *memory;
static char names[STREAMS][24];
static struct uuid keys[STREAMS];
static uint64_t watermark;

static void setup(void)
{
    size_t len = shelf_len(BUDGET, 2);
    ck_assert_uint_gt(len, 0);
    memory = aligned_alloc(4096, len);
    memset(memory, 0, len);
    ck_assert(shelf_open(&shelf, memory, len, 1, 1));
    shelf_clear(&shelf);
    shelf_set_level(&shelf, UINT64_MAX);
    watermark = 0;
    for (unsigned i = 0; i < STREAMS; i++) {
        snprintf(names[i], sizeof names[i], "stream-%u", i);
        keys[i] = uuid_partition_key(span_str(names[i]));
    }
}

static void teardown(void)
{
    shelf_release(&shelf);
    free(memory);
}

/* Each event's text follows from its stream and version. The first two versions store no position
 * in the global order, and stored ones begin at POSITION_FLOOR. */
static struct rec_stored_event event_of(unsigned stream, uint64_t version,
                                        char text[static TEXT_MAX])
{
    size_t len = 20 + (version * 37 + stream) % (TEXT_MAX - 20);
    memset(text, (int)('a' + (version + stream) % 26), len);
    return (struct rec_stored_event){.sequence = version * STREAMS + stream,
                                     .version = version,
                                     .position = version < 2 ? 0 : POSITION_FLOOR + version,
                                     .stream = span_str(names[stream]),
                                     .name = span_str("Event"),
                                     .payload = span_of(text, len)};
}

static struct msg_scan_stream_req request_of(unsigned stream, uint64_t from, uint64_t to)
{
    return (struct msg_scan_stream_req){.partition_key = keys[stream],
                                        .stream = span_str(names[stream]),
                                        .from = from,
                                        .to = to,
                                        .reverse = from > to,
                                        .count = 1000,
                                        .bytes = 1 << 20,
                                        .watermark = UINT64_MAX};
}

static void commit(const struct rec_stored_event *last)
{
    watermark = max_u64(watermark, last->sequence + 1);
    shelf_set_watermark(&shelf, 0, watermark);
}

/* Stores the next event as a bucket does. A stream enters the cache only if it was read to its
 * end. */
static void store(unsigned stream, uint64_t version, bool is_read)
{
    char text[TEXT_MAX];
    struct rec_stored_event event = event_of(stream, version, text);
    if (shelf_shows(&shelf, 0, event.stream))
        shelf_add(&shelf, &event, 0);
    else if (is_read)
        shelf_show(&shelf, 0, event.stream, shelf_put(&shelf, &event, &keys[stream], 0, 0));
    commit(&event);
}

/* Adds an event as a commit does. The versions below `first` are trimmed with it. */
static void append(unsigned stream, uint64_t version, uint64_t first)
{
    char text[TEXT_MAX];
    struct rec_stored_event event = event_of(stream, version, text);
    event.payload.len = 20;
    if (version == first)
        shelf_begin(&shelf, &event);
    else
        shelf_add(&shelf, &event, first);
    commit(&event);
}

/* Zeroes the unused pages, as the system does with memory that it is given back. */
static void return_memory(void)
{
    for (struct span unused; (unused = shelf_take_unused(&shelf, PAGE)).len > 0;) {
        _Atomic uint64_t *words = (void *)(uintptr_t)unused.ptr;
        for (size_t i = 0; i < unused.len / sizeof *words; i++)
            atomic_store_explicit(&words[i], 0, memory_order_release);
    }
}

static void change_limit(struct prng *prng)
{
    if (prng_next(prng) % 500 == 0)
        shelf_set_limit(&shelf, prng_next(prng) % (2 * BUDGET));
    return_memory();
}

/* Asserts that the reply has the wanted events, and the numbers that say how to go on. */
static void check_reply(const struct msg_scan_stream_req *req, const struct msg_events_reply *reply,
                        unsigned stream, uint64_t last)
{
    struct span list = reply->events;
    struct rec_stored_event event;
    char text[TEXT_MAX];
    uint64_t at = req->reverse ? min_u64(req->from, last) : req->from, count = 0;
    uint64_t end = req->reverse ? req->to : min_u64(req->to, last);
    while (rec_next_stored_event(&list, &event) == ERR_OK) {
        struct rec_stored_event expected = event_of(stream, at, text);
        ck_assert_uint_eq(event.version, at);
        ck_assert(span_equal(event.payload, expected.payload));
        ck_assert_uint_eq(event.position, expected.position);
        ck_assert_uint_lt(event.sequence, reply->watermark);
        count++;
        at += req->reverse ? (at == 0 ? 0 : UINT64_MAX) : 1;
    }
    ck_assert_uint_eq(count, reply->count);
    ck_assert_uint_eq(reply->next, at);
    uint64_t wanted = req->reverse      ? min_u64(req->from, last) - end + 1
                      : req->from > end ? 0
                                        : end - req->from + 1;
    ck_assert_int_eq(reply->more, count < wanted);
}

START_TEST(it_answers_like_a_bucket)
{
    struct prng prng = {.state = (uint64_t)_i + 1};
    struct buf events = {0};
    uint64_t next[STREAMS] = {0};
    unsigned answered = 0;
    for (unsigned i = 0; i < 4000; i++) {
        unsigned stream = (unsigned)(prng_next(&prng) % STREAMS);
        change_limit(&prng);
        if (next[stream] == 0 || prng_next(&prng) % 2 == 0) {
            store(stream, next[stream]++, prng_next(&prng) % 2 == 0);
            continue;
        }
        uint64_t last = next[stream] - 1, low = last - min_u64(last, prng_next(&prng) % 12);
        uint64_t high = prng_next(&prng) % 2 == 0 ? UINT64_MAX : low + prng_next(&prng) % 8;
        struct msg_scan_stream_req req = request_of(stream, low, high);
        if (prng_next(&prng) % 3 == 0)
            req = request_of(stream, high, low);
        if (prng_next(&prng) % 3 == 0)
            req.count = 1 + prng_next(&prng) % 4;
        if (prng_next(&prng) % 3 == 0)
            req.bytes = 1 + prng_next(&prng) % 2000;
        struct msg_events_reply reply;
        events.len = 0;
        if (!shelf_scan(&shelf, &req, 5, &events, &reply))
            continue;
        answered++;
        check_reply(&req, &reply, stream, last);
        struct msg_number_reply number;
        struct msg_version_req version = {.partition_key = keys[stream],
                                          .stream = span_str(names[stream])};
        ck_assert(shelf_version(&shelf, &version, 5, &number));
        ck_assert(number.present && number.value == last);
    }
    ck_assert_uint_gt(answered, 200);
    buf_release(&events);
}
END_TEST

START_TEST(it_answers_only_what_it_may)
{
    struct buf events = {0};
    struct msg_events_reply reply;
    struct msg_scan_stream_req req = request_of(3, 0, UINT64_MAX);
    ck_assert(!shelf_scan(&shelf, &req, 5, &events, &reply));
    store(3, 0, true);
    ck_assert(shelf_scan(&shelf, &req, 5, &events, &reply));
    /* The event's sequence is 3. A request's `need` is the least watermark that it accepts. */
    ck_assert_uint_eq(reply.watermark, 4);
    req.need = 5; /* the client has seen more of this partition */
    ck_assert(!shelf_scan(&shelf, &req, 5, &events, &reply));
    req.need = 4;
    ck_assert(shelf_scan(&shelf, &req, 5, &events, &reply));
    req.partition_key = keys[4]; /* a wrong key is left to the bucket's error */
    ck_assert(!shelf_scan(&shelf, &req, 5, &events, &reply));
    req.partition_key = keys[3];

    /* One replica of several answers only while it is in sync, and never a strong read. */
    req.mode = READ_STRONG;
    ck_assert(shelf_scan(&shelf, &req, 5, &events, &reply));
    shelf_set_level(&shelf, 100);
    ck_assert(!shelf_scan(&shelf, &req, 5, &events, &reply));
    req.mode = READ_DEFAULT;
    ck_assert(shelf_scan(&shelf, &req, 99, &events, &reply));
    ck_assert(!shelf_scan(&shelf, &req, 100, &events, &reply));
    shelf_set_level(&shelf, UINT64_MAX);

    /* A new process of the bucket starts. */
    shelf_clear(&shelf);
    shelf_set_level(&shelf, UINT64_MAX);
    ck_assert(!shelf_scan(&shelf, &req, 5, &events, &reply));
    ck_assert(!shelf_shows(&shelf, 0, req.stream));
    buf_release(&events);
}
END_TEST

START_TEST(a_transaction_is_answered_whole)
{
    char text[TEXT_MAX];
    struct buf events = {0};
    struct msg_events_reply reply;
    struct msg_number_reply number;
    struct msg_scan_stream_req req = request_of(3, 0, UINT64_MAX);
    struct msg_version_req version = {.partition_key = keys[3], .stream = span_str(names[3])};
    store(3, 0, true);
    for (uint64_t i = 1; i <= 3; i++) {
        struct rec_stored_event event = event_of(3, i, text);
        shelf_add(&shelf, &event, 0);
        ck_assert(!shelf_scan(&shelf, &req, 5, &events, &reply));
        ck_assert(!shelf_version(&shelf, &version, 5, &number));
        if (i == 3)
            commit(&event);
    }
    ck_assert(shelf_scan(&shelf, &req, 5, &events, &reply));
    check_reply(&req, &reply, 3, 3);
    ck_assert(shelf_version(&shelf, &version, 5, &number));
    ck_assert_uint_eq(number.value, 3);
    buf_release(&events);
}
END_TEST

START_TEST(an_event_too_large_hides_its_stream)
{
    static char text[64 << 10];
    struct buf events = {0};
    struct msg_events_reply reply;
    struct msg_scan_stream_req req = request_of(0, 0, UINT64_MAX);
    store(0, 0, true);
    struct rec_stored_event large = {
        .version = 1, .stream = span_str(names[0]), .payload = span_of(text, sizeof text)};
    ck_assert(shelf_shows(&shelf, 0, large.stream));
    shelf_add(&shelf, &large, 0);
    ck_assert(!shelf_shows(&shelf, 0, large.stream));
    ck_assert(!shelf_scan(&shelf, &req, 5, &events, &reply));
    buf_release(&events);
}
END_TEST

/* The stream keeps its newest five events. A range that is trimmed altogether, and an empty stream,
 * are left to the bucket. */
START_TEST(a_trimmed_stream_begins_at_its_first_version)
{
    struct buf events = {0};
    struct msg_events_reply reply;
    struct msg_number_reply number;
    struct rec_stored_event event;
    struct msg_version_req version = {.partition_key = keys[1], .stream = span_str(names[1])};
    for (uint64_t i = 0; i < 300; i++) {
        const uint64_t first = i - min_u64(i, 4);
        append(1, i, first);
        const struct msg_scan_stream_req req =
            i % 2 == 0 ? request_of(1, 0, UINT64_MAX) : request_of(1, UINT64_MAX, 0);
        ck_assert(shelf_scan(&shelf, &req, 5, &events, &reply));
        ck_assert(reply.first == first && reply.count == i + 1 - first && !reply.more);
        ck_assert_int_eq(rec_next_stored_event(&reply.events, &event), ERR_OK);
        ck_assert_uint_eq(event.version, req.reverse ? i : first);
        ck_assert(shelf_version(&shelf, &version, 5, &number));
        ck_assert(number.first == first && number.value == i);
    }
    const struct msg_scan_stream_req trimmed = request_of(1, 290, 294);
    ck_assert(!shelf_scan(&shelf, &trimmed, 5, &events, &reply));
    append(1, 300, 301); /* MAXLEN 0 */
    ck_assert(!shelf_version(&shelf, &version, 5, &number));
    append(1, 301, 301);
    ck_assert(shelf_version(&shelf, &version, 5, &number) && number.first == 301);
    buf_release(&events);
}
END_TEST

/* Only a stream's newest SHELF_STRETCH_MAX events are served. A stream that entered with its first
 * event leaves when it outgrows that, so that it doesn't push out all others. shelf_has tells
 * whether a stream is there from a version on. */
START_TEST(a_long_stream_stays_only_if_it_was_read)
{
    const struct span read = span_str(names[0]), unread = span_str(names[1]);
    store(0, 0, true);
    append(1, 0, 0);
    for (uint64_t i = 1; i < SHELF_STRETCH_MAX + 10; i++) {
        append(0, i, 0);
        append(1, i, 0);
        ck_assert_int_eq(shelf_has(&shelf, 0, read, 0), i < SHELF_STRETCH_MAX);
        ck_assert(shelf_has(&shelf, 0, read, i) && !shelf_has(&shelf, 0, read, i + 1));
        ck_assert_int_eq(shelf_shows(&shelf, 0, unread), i < SHELF_STRETCH_MAX);
    }
}
END_TEST

static uint64_t bytes_in_use(void)
{
    static const uint8_t zeros[PAGE];
    uint64_t bytes = 0;
    for (uint64_t at = 0; at < shelf.events_bytes; at += PAGE)
        bytes += memcmp((const uint8_t *)shelf.events + at, zeros, PAGE) != 0 ? PAGE : 0;
    return bytes;
}

START_TEST(its_memory_follows_the_limit)
{
    uint64_t version = 0;
    for (unsigned round = 0; round < 30; round++) {
        if (round % 5 == 4) /* a new process finds what the last one has left */
            shelf_clear(&shelf);
        shelf_set_limit(&shelf, round % 3 == 0 ? BUDGET : (70u + round) << 10);
        for (unsigned i = 0; i < 500; i++) {
            return_memory();
            ck_assert_uint_le(bytes_in_use(), shelf.limit + 2 * PAGE);
            ck_assert_uint_le(shelf_bytes(&shelf), shelf.limit);
            store(0, version++, true);
        }
        ck_assert_uint_ge(shelf_bytes(&shelf), shelf.limit * 9 / 10);
        ck_assert(shelf_has(&shelf, 0, span_str(names[0]), version - 50));
    }
}
END_TEST

START_TEST(a_new_process_returns_what_the_last_one_has_left)
{
    for (uint64_t version = 0; version < 2000; version++)
        store(0, version, true);
    ck_assert_uint_gt(bytes_in_use(), BUDGET / 2);
    shelf_clear(&shelf);
    shelf_set_level(&shelf, UINT64_MAX);
    store(1, 0, true);
    return_memory();
    ck_assert_uint_le(bytes_in_use(), PAGE);
    ck_assert(shelf_has(&shelf, 0, span_str(names[1]), 0));
}
END_TEST

/* --- Threads --- */

static _Atomic uint64_t stored[STREAMS]; /* events that readers must see */
static atomic_bool over;

static void *read_all_the_time(void *ctx)
{
    struct prng prng = {.state = (uintptr_t)ctx};
    struct buf events = {0};
    uintptr_t answered = 0;
    while (!atomic_load(&over)) {
        unsigned stream = (unsigned)(prng_next(&prng) % STREAMS);
        uint64_t least = atomic_load(&stored[stream]);
        struct msg_scan_stream_req req = request_of(stream, least > 8 ? least - 8 : 0, UINT64_MAX);
        struct msg_events_reply reply;
        events.len = 0;
        if (!shelf_scan(&shelf, &req, 5, &events, &reply))
            continue;
        answered++;
        ASSERT(req.from + reply.count >= least);
        check_reply(&req, &reply, stream, req.from + reply.count - 1);
    }
    buf_release(&events);
    return (void *)answered;
}

START_TEST(nothing_torn_and_nothing_old)
{
    pthread_t threads[THREAD_READERS];
    struct prng prng = {.state = 99};
    uint64_t next[STREAMS] = {0};
    for (uintptr_t i = 0; i < THREAD_READERS; i++)
        ck_assert_int_eq(pthread_create(&threads[i], NULL, read_all_the_time, (void *)(i + 1)), 0);
    for (unsigned i = 0; i < THREAD_WRITES; i++) {
        unsigned stream = (unsigned)(prng_next(&prng) % STREAMS);
        change_limit(&prng);
        store(stream, next[stream]++, true);
        atomic_store(&stored[stream], next[stream]);
    }
    atomic_store(&over, true);
    for (unsigned i = 0; i < THREAD_READERS; i++) {
        void *answered;
        ck_assert_int_eq(pthread_join(threads[i], &answered), 0);
        ck_assert_uint_gt((uintptr_t)answered, 0);
    }
}
END_TEST

/* `reached` is the position of the replica's last committed event. It never falls, not even when a
 * new process clears the cache. */
START_TEST(reached_outlives_its_writer)
{
    ck_assert_uint_eq(shelf_reached(&shelf), 0);
    shelf_set_reached(&shelf, POSITION_FLOOR + 1);
    shelf_clear(&shelf);
    shelf_set_reached(&shelf, POSITION_FLOOR);
    ck_assert_uint_eq(shelf_reached(&shelf), POSITION_FLOOR + 1);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("shelf");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_set_timeout(tcase, 120); /* sanitizers, and others on the machine */
    tcase_add_loop_test(tcase, it_answers_like_a_bucket, 0, 20);
    tcase_add_test(tcase, it_answers_only_what_it_may);
    tcase_add_test(tcase, a_new_process_returns_what_the_last_one_has_left);
    tcase_add_test(tcase, a_transaction_is_answered_whole);
    tcase_add_test(tcase, an_event_too_large_hides_its_stream);
    tcase_add_test(tcase, a_trimmed_stream_begins_at_its_first_version);
    tcase_add_test(tcase, a_long_stream_stays_only_if_it_was_read);
    tcase_add_test(tcase, its_memory_follows_the_limit);
    tcase_add_test(tcase, reached_outlives_its_writer);
    SLOW(tcase_add_test(tcase, nothing_torn_and_nothing_old));
    return run_case(tcase);
}
