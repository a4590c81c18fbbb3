/* Tests scans of a whole bucket in the order of positions (the global order), against a sorted list
 * of all appended events. Further tests bound their disk reads, corrupt the files, and subscribe to
 * the bucket.
 *
 * *Stamped* events store a position. Older events have none, and theirs is computed from the
 * partition and the sequence. Those become visible only once the log has a position or a *close*: a
 * promise to store no further event up to a position.
 *
 * A bucket is one log with several partitions. A stored position is about a time in nanoseconds,
 * from POSITION_FLOOR on; computed ones lie below POSITION_OLD_END. With one bucket, an event gets
 * the `proposal` of its append as its position. A reply's `watermark` is the last committed
 * position. On a `cold` disk, `jobs` counts background reads, and `blocking` those that would have
 * stalled the bucket's thread. The bounds on reads are budgets, not exact counts. */
#include <stdio.h>
#include <stdlib.h>

#include "bucketd/core/index/index.h"
#include "tests/unit/bucketd/deletion_run.h"
#include "tests/unit/run.h"

#define EVENTS_MAX 4000u
#define FIRST      (UINT64_C(1800000000000) * POSITIONS_PER_MS)

struct known {
    uint64_t position;
    bool rare; /* the event's type is "Rare" */
};

static struct bucket_run *run;
static struct known known[EVENTS_MAX];
static size_t known_count;
static uint64_t sequences[64], seed;
static struct buf rare_filter;

static uint64_t random_below(uint64_t limit)
{
    seed = seed * 6364136223846793005u + 1442695040888963407u;
    return (seed >> 24) % limit;
}

static void open_bucket(uint32_t partitions, uint64_t segment_bytes)
{
    run = bucket_run_new();
    run->config.partition_count = partitions;
    run->config.segment_bytes = segment_bytes;
    bucket_run_open(run);
    bucket_run_settle(run);
    known_count = 0;
    memset(sequences, 0, sizeof sequences);
    rec_pack_filter_word(&rare_filter,
                         &(struct rec_filter_word){.is_name = true, .text = span_str("Rare")});
}

static void teardown(void)
{
    bucket_run_free(run);
    buf_release(&rare_filter);
}

static int compare_known(const void *a, const void *b)
{
    const uint64_t x = ((const struct known *)a)->position, y = ((const struct known *)b)->position;
    return (x > y) - (x < y);
}

/* Appends `count` events with payloads below payload_len, and adds them to `known`. Some partitions
 * get much more than others, and one is idle for long stretches. */
static void fill(unsigned count, bool stamped, size_t payload_len)
{
    const uint32_t partitions = run->config.partition_count;
    for (unsigned i = 0; i < count; i++) {
        uint32_t partition = (uint32_t)random_below(1 + random_below(partitions));
        partition = partition == 1 && known_count % 400 > 20 ? 0 : partition;
        const bool rare = random_below(60) == 0;
        if (stamped)
            run->proposal =
                max_u64(run->proposal, FIRST) + 1 + random_below(3) * random_below(5000);
        run->event_name = rare ? "Rare" : "Usual";
        bucket_run_send(run, partition, "s", random_below(payload_len));
        known[known_count++] =
            (struct known){position_of(run->proposal, partition, sequences[partition]++), rare};
        if (i % 8 == 7)
            bucket_run_settle(run);
    }
    bucket_run_settle(run);
    qsort(known, known_count, sizeof *known, compare_known);
}

static void close_old_events(void)
{
    const struct msg close = {.tag = TAG_close_req, .u.close_req.position = POSITION_OLD_END};
    ck_assert_int_eq(ask(run, &close).tag, TAG_close_reply);
}

static struct msg scan(struct msg_scan_order_req req)
{
    req.bytes = req.bytes != 0 ? req.bytes : SCAN_CHUNK_BYTES;
    return ask(run, &(struct msg){.tag = TAG_scan_order_req, .u.scan_order_req = req});
}

static bool is_wanted(const struct msg_scan_order_req *req, const struct known *event)
{
    return event->position >= (req->reverse ? req->to : req->from) &&
           event->position <= (req->reverse ? req->from : req->to) &&
           (req->filter.len == 0 || event->rare);
}

/* Reads a range chunk by chunk. Returns how many wanted events are left when a chunk fails. */
static size_t read_range(struct msg_scan_order_req req, bool *ret_failed)
{
    static uint64_t wanted[EVENTS_MAX];
    size_t count = 0, done = 0;
    for (size_t i = 0; i < known_count; i++) {
        const struct known *event = &known[req.reverse ? known_count - 1 - i : i];
        if (is_wanted(&req, event))
            wanted[count++] = event->position;
    }
    for (bool more = true; more;) {
        struct msg msg = scan(req);
        *ret_failed = msg.tag == TAG_fail_reply;
        if (*ret_failed) {
            ck_assert_uint_eq(msg.u.fail_reply.error, ERR_READ);
            break;
        }
        struct msg_events_reply *reply = &msg.u.events_reply;
        struct rec_stored_event event;
        bool right = reply->count <= req.count;
        for (; rec_next_stored_event(&reply->events, &event) == ERR_OK; done++)
            right &= done < count && stored_event_position(&event) == wanted[done];
        more = reply->more;
        right &= !more || (req.reverse ? reply->next < req.from : reply->next > req.from);
        ck_assert_msg(right, "from %lu, reverse %d", req.from, req.reverse);
        req.from = reply->next;
    }
    return count - done;
}

static void check_range(struct msg_scan_order_req req)
{
    bool failed;
    ck_assert_uint_eq(read_range(req, &failed), 0);
    ck_assert(!failed);
}

static uint64_t random_position(void)
{
    const uint64_t edges[] = {0, POSITION_OLD_END, POSITION_FLOOR, UINT64_MAX};
    return random_below(6) == 0 ? edges[random_below(4)]
                                : known[random_below(known_count)].position + random_below(3) - 1;
}

static struct msg_scan_order_req random_request(void)
{
    const uint64_t a = random_position(), b = random_position();
    const bool reverse = random_below(2) == 0;
    return (struct msg_scan_order_req){
        .from = reverse ? max_u64(a, b) : min_u64(a, b),
        .to = reverse ? min_u64(a, b) : max_u64(a, b),
        .reverse = reverse,
        .count = 1 + random_below(random_below(2) == 0 ? 20 : 400),
        .bytes = 1 + random_below(random_below(4) == 0 ? 5000 : SCAN_CHUNK_BYTES),
        .filter = random_below(3) == 0 ? buf_span(&rare_filter) : (struct span){0}};
}

static struct buf *file_of(unsigned segment, const char *name)
{
    char path[64];
    snprintf(path, sizeof path, "segments/%010u/%s", segment, name);
    return mem_disk_bytes(run->mem, path);
}

START_TEST(any_range_is_that_of_the_sorted_list)
{
    seed = (uint64_t)_i;
    open_bucket((uint32_t[]){1, 3, 8, 40}[_i % 4], _i % 5 == 0 ? 1u << 20 : 16u << 10);
    fill(_i % 3 == 0 ? 0 : 300, false, 300);
    close_old_events();
    fill(_i % 3 == 1 ? 0 : 300, true, 300);
    for (unsigned i = 0; i < 24; i++) {
        if (i == 12 && _i % 3 != 1)
            fill(100, true, 300);
        if (i % 8 == 4) {
            run->config.cache_bytes = random_below(3) * (32u << 20);
            run->config.index_cache_bytes = random_below(2) << 30;
            restart(run);
            bucket_run_settle(run);
        }
        run->mem->cold = random_below(2) == 0;
        run->mem->reads.blocking = 0;
        check_range(random_request());
        ck_assert_uint_eq(run->mem->reads.blocking, 0);
        run->mem->cold = false;
    }
}
END_TEST

START_TEST(nothing_is_shown_before_a_position_or_a_bound_is_committed)
{
    const struct msg_scan_order_req all = {.to = UINT64_MAX, .count = 100};
    open_bucket(2, 16u << 10);
    fill(10, false, 10);
    struct msg_events_reply reply = scan(all).u.events_reply;
    ck_assert(reply.count == 0 && !reply.more && reply.watermark == 0);

    run->proposal = FIRST;
    bucket_run_send(run, 0, "s", 1);
    reply = scan(all).u.events_reply; /* asked before that append is durable */
    ck_assert(reply.count == 0 && reply.watermark == 0);
    run->proposal = FIRST + 1;
    bucket_run_send(run, 0, "s", 1);
    reply = scan(all).u.events_reply;
    ck_assert(reply.count == 11 && !reply.more && reply.watermark == FIRST);
}
END_TEST

/* `reach` makes the scan wait until that position is committed. Without the append, it times
 * out. */
START_TEST(a_scan_waits_until_the_replica_has_reached_what_it_asks)
{
    const struct msg req = {
        .tag = TAG_scan_order_req,
        .u.scan_order_req = {.to = UINT64_MAX, .count = 9, .bytes = 999, .reach = FIRST}};
    struct msg msg;
    open_bucket(1, 16u << 10);
    bucket_on_message(run->bucket, 1, &req);
    bucket_run_settle(run);
    ck_assert_uint_eq(run->out.len, 0);
    run->proposal = FIRST;
    if (_i == 0)
        bucket_run_send(run, 0, "s", 1);
    let_pass(run, 2000 * NS_PER_MS);
    struct span frame = buf_span(&run->out);
    while (frame.len > 0)
        ck_assert_int_eq(msg_unpack(&frame, &msg), ERR_OK);
    if (_i == 0)
        ck_assert(msg.tag == TAG_events_reply && msg.u.events_reply.count == 1);
    else
        ck_assert(msg.tag == TAG_fail_reply && msg.u.fail_reply.error == ERR_NOT_READY);
}
END_TEST

/* open_run makes a bucket that compacts within WITHIN_NS. Version 7 is erased, and is_on_disk
 * searches the segments for its payload. */
START_TEST(an_erased_event_keeps_its_position_through_compaction)
{
    run = open_run("");
    close_old_events();
    for (unsigned i = 0; i < 40; i++)
        append(run, "a");
    delete_in(run, "a", DELETION_EVENTS, 7);
    uint64_t erased = 0;
    for (unsigned pass = 0; pass < 2; pass++) {
        struct msg_events_reply reply =
            scan((struct msg_scan_order_req){.from = erased, .to = UINT64_MAX, .count = 8})
                .u.events_reply;
        struct rec_stored_event event;
        while (rec_next_stored_event(&reply.events, &event) == ERR_OK) {
            ck_assert(span_equal(event.name, span_str(event.version == 7 ? ERASED_NAME : "e")));
            ck_assert(event.version != 7 || pass == 0 || event.position == erased);
            erased = event.version == 7 ? event.position : erased;
        }
        ck_assert_uint_eq(event.version, pass == 0 ? 7 : 14);
        let_pass(run, 2 * WITHIN_NS);
        ck_assert(!is_on_disk(run, 7));
    }
}
END_TEST

static uint64_t bytes_read_by(struct msg_scan_order_req req)
{
    run->mem->reads = (struct mem_reads){0};
    ck_assert_uint_eq(scan(req).u.events_reply.count, req.count);
    ck_assert_uint_eq(run->mem->reads.blocking, 0);
    return run->mem->reads.bytes;
}

START_TEST(a_seek_reads_little_and_the_next_page_less)
{
    open_bucket(8, 16u << 10);
    fill(1500, true, 1500);
    ck_assert_uint_gt(bucket_run_segments(run), 150);
    let_pass(run, WITHIN_NS); /* the lookup tables are built from indexes, too */
    run->config.cache_bytes = 0;
    restart(run);
    bucket_run_settle(run);
    run->mem->cold = true;
    run->index_opens = 0;
    struct msg_scan_order_req req = {
        .from = known[700].position - 1, .to = _i ? 0 : UINT64_MAX, .reverse = _i, .count = 2};
    ck_assert_uint_le(bytes_read_by(req), 12 * FORMAT_BLOCK);
    ck_assert_uint_le(run->index_opens, 3);

    req.count = 0;
    req.from = known[300].position;
    req.from = scan(req).u.events_reply.next;
    req.count = 2;
    (void)bytes_read_by(req);
    ck_assert_uint_le(run->mem->reads.jobs, 4);
}
END_TEST

/* A *bracket* is the range of a segment's bytes in which the sought position must lie. */
START_TEST(a_cold_seek_opens_one_index_and_reads_a_small_bracket_at_once)
{
    open_bucket(8, 64U << 10);
    fill(2000, true, 100);
    ck_assert_uint_gt(bucket_run_segments(run), 4);
    run->config.cache_bytes = 0;
    restart(run);
    bucket_run_settle(run);
    run->mem->cold = true;
    run->index_opens = 0;
    const uint64_t from = known[500 + 97 * _i].position - 1;
    (void)bytes_read_by((struct msg_scan_order_req){.from = from, .to = UINT64_MAX, .count = 1});
    ck_assert_uint_eq(run->index_opens, 1);
    ck_assert_uint_le(run->mem->reads.jobs, 12);
    ck_assert_uint_le(run->mem->reads.bytes, 10 * FORMAT_BLOCK);
}
END_TEST

START_TEST(a_cold_scan_reads_in_large_pieces)
{
    open_bucket(8, 4u << 20);
    fill(3000, _i < 2, 400);
    close_old_events();
    run->config.cache_bytes = 16u << 20;
    restart(run);
    bucket_run_settle(run);
    run->mem->cold = true;
    run->mem->reads = (struct mem_reads){0};
    const bool reverse = _i % 2;
    check_range((struct msg_scan_order_req){.from = reverse ? UINT64_MAX : 0,
                                            .to = reverse ? 0 : UINT64_MAX,
                                            .reverse = reverse,
                                            .count = 1000});
    ck_assert_uint_le(run->mem->reads.jobs, 40);
    ck_assert_uint_le(run->mem->reads.bytes, 2 * 3000 * 300);
}
END_TEST

START_TEST(segments_without_a_wanted_name_are_hardly_read)
{
    open_bucket(4, 256u << 10);
    fill(3000, _i == 0, 1000);
    close_old_events();
    run->config.cache_bytes = 0;
    restart(run);
    bucket_run_settle(run);
    rare_filter.len = 0;
    rec_pack_filter_word(&rare_filter,
                         &(struct rec_filter_word){.is_name = true, .text = span_str("None")});
    run->mem->reads = (struct mem_reads){0};
    const struct msg_events_reply reply =
        scan((struct msg_scan_order_req){
                 .to = known[1500].position, .count = 10, .filter = buf_span(&rare_filter)})
            .u.events_reply;
    ck_assert(reply.count == 0 && !reply.more);
    ck_assert_uint_le(run->mem->reads.bytes, 1500 * 500 / 3);
}
END_TEST

/* `gentle` says that the node has appends. A chunk without a match then rests before it replies. */
START_TEST(a_gentle_scan_that_finds_nothing_rests_and_gets_on)
{
    open_bucket(4, 16u << 10);
    fill(400, _i == 0, 1000);
    close_old_events();
    struct msg msg = {.tag = TAG_scan_order_req,
                      .u.scan_order_req = {.to = UINT64_MAX,
                                           .count = 400,
                                           .bytes = 30000,
                                           .filter = buf_span(&rare_filter),
                                           .gentle = true}};
    size_t rests = 0, missing = 0;
    for (size_t i = 0; i < known_count; i++)
        missing += known[i].rare;
    struct msg reply = {.tag = TAG_events_reply, .u.events_reply.more = true};
    while (reply.u.events_reply.more) {
        run->out.len = 0;
        bucket_on_message(run->bucket, 1, &msg);
        mem_disk_settle(run->mem);
        rests += run->out.len == 0;
        let_pass(run, 60 * NS_PER_MS);
        struct span frame = buf_span(&run->out);
        while (frame.len > 0)
            ck_assert_int_eq(msg_unpack(&frame, &reply), ERR_OK);
        ck_assert_uint_gt(reply.u.events_reply.next, msg.u.scan_order_req.from);
        msg.u.scan_order_req.from = reply.u.events_reply.next;
        missing -= reply.u.events_reply.count;
    }
    ck_assert_uint_gt(rests, 0);
    ck_assert_uint_eq(missing, 0);
}
END_TEST

enum harm { HARM_ROT, HARM_ROT_UNINDEXED, HARM_LOST, HARM_COUNT };

/* Overwrites 600 bytes in the middle of the segment's events, which begin after three blocks. The
 * worse harms also remove an index file, or the data file. */
static void harm_segment(unsigned segment, enum harm harm)
{
    char path[64];
    bucket_run_close(run);
    struct buf *data = file_of(segment, "data.evts");
    memset(data->ptr + (3 * FORMAT_BLOCK + data->len) / 2, 0xff, 600);
    snprintf(path, sizeof path, "segments/%010u/%s", segment,
             harm == HARM_LOST ? "data.evts" : "index.eidx");
    if (harm != HARM_ROT)
        ck_assert_int_eq(run->mem->disk.ops->unlink(&run->mem->disk, path), ERR_OK);
    bucket_run_open(run);
    bucket_run_settle(run);
}

/* Sets lost[i] for each known event that a scan of its partition can't read. */
static void find_lost(bool lost[static EVENTS_MAX], uint64_t (*positions)[EVENTS_MAX])
{
    for (uint32_t partition = 0; partition < run->config.partition_count; partition++) {
        for (uint64_t sequence = 0; sequence < sequences[partition]; sequence++) {
            const struct known key = {.position = positions[partition][sequence]};
            const struct known *at = bsearch(&key, known, known_count, sizeof key, compare_known);
            lost[at - known] = bucket_run_scan(run, partition, NULL, sequence, false, 1).count == 0;
        }
    }
}

START_TEST(damage_is_an_error_only_where_the_range_needs_it)
{
    static uint64_t positions[2][EVENTS_MAX];
    static bool lost[EVENTS_MAX];
    seed = (uint64_t)_i;
    open_bucket(2, 32u << 10);
    fill(300, _i < HARM_COUNT, 600);
    close_old_events();
    struct msg_events_reply all =
        scan((struct msg_scan_order_req){.to = UINT64_MAX, .count = 300}).u.events_reply;
    for (struct rec_stored_event e; rec_next_stored_event(&all.events, &e) == ERR_OK;)
        positions[e.partition][e.sequence] = stored_event_position(&e);
    harm_segment(1, (enum harm)(_i % HARM_COUNT));
    find_lost(lost, positions);
    size_t failures = 0;
    for (size_t from = 0; from + 4 < known_count; from++) {
        const bool reverse = from % 2 == 0;
        bool failed, needed = false;
        for (size_t i = from; i <= from + 4; i++)
            needed |= lost[i];
        const size_t missing = read_range(
            (struct msg_scan_order_req){.from = known[reverse ? from + 4 : from].position,
                                        .to = known[reverse ? from : from + 4].position,
                                        .reverse = reverse,
                                        .count = 3},
            &failed);
        ck_assert_msg(failed == needed && (missing > 0) == needed, "from event %zu", from);
        failures += failed;
    }
    ck_assert_uint_gt(failures, 0);
}
END_TEST

/* A segment's checkpoint has in `reached` the last position before it, by which a seek chooses its
 * segment. The test corrupts that in the first of its two copies, or a partition index. */
START_TEST(damaged_checkpoints_and_indexes_change_nothing)
{
    open_bucket(3, 16u << 10);
    fill(100, false, 600);
    fill(300, true, 600);
    bucket_run_settle(run);
    const unsigned sealed = (unsigned)bucket_run_segments(run) - 2;
    bucket_run_close(run);
    for (unsigned segment = 0; segment < sealed; segment++) {
        uint8_t *checkpoint = file_of(segment, "data.evts")->ptr + FORMAT_BLOCK;
        if (_i < 2)
            memset(checkpoint + offsetof(struct checkpoint, reached), _i * 0x7f, sizeof(uint64_t));
        else
            file_of(segment, "partition.pidx")->ptr[FORMAT_BLOCK] ^= 1;
    }
    bucket_run_open(run);
    bucket_run_settle(run);
    for (unsigned i = 0; i < 20; i++)
        check_range(random_request());
}
END_TEST

static void follow_bucket(uint64_t watermark)
{
    const struct msg reply =
        ask(run, &(struct msg){.tag = TAG_follow_req, .u.follow_req.partition = FOLLOW_BUCKET});
    ck_assert_int_eq(reply.tag, TAG_follow_reply);
    ck_assert_uint_eq(reply.u.follow_reply.partition, FOLLOW_BUCKET);
    ck_assert_uint_eq(reply.u.follow_reply.watermark, watermark);
}

/* Checks that the pushed messages go on from *reached, with the known events from *next on. Returns
 * the number of messages. */
static unsigned take_tails(uint64_t *reached, size_t *next)
{
    unsigned count = 0;
    struct msg msg;
    for (struct span frame = buf_span(&run->out); frame.len > 0;) {
        ck_assert_int_eq(msg_unpack(&frame, &msg), ERR_OK);
        if (msg.tag != TAG_order_tail)
            continue;
        struct msg_order_tail *tail = &msg.u.order_tail;
        ck_assert_uint_eq(tail->after, *reached);
        ck_assert_uint_lt(tail->events.len, SCAN_CHUNK_BYTES + (200u << 10) + 200);
        for (struct rec_stored_event e; rec_next_stored_event(&tail->events, &e) == ERR_OK;)
            ck_assert_uint_eq(e.position, known[(*next)++].position);
        ck_assert_uint_eq(tail->reached, max_u64(known[*next - 1].position, POSITION_OLD_END));
        *reached = tail->reached;
        count++;
    }
    run->out.len = 0;
    return count;
}

/* A *follower* here is a subscriber. It gets only stored positions, so the five old events yield
 * one message without events, when they are closed. */
START_TEST(a_follower_gets_a_chain_of_all_stored_positions)
{
    uint64_t reached = 0;
    size_t next = 5;
    open_bucket(4, 16u << 20);
    follow_bucket(0);
    follow_bucket(0);
    fill(5, false, 10);
    ck_assert_uint_eq(take_tails(&reached, &next), 0);
    bucket_on_message(
        run->bucket, 1,
        &(struct msg){.tag = TAG_close_req, .u.close_req.position = POSITION_OLD_END});
    bucket_run_settle(run);
    ck_assert_uint_eq(take_tails(&reached, &next), 1);
    fill(8, true, 200u << 10);
    ck_assert_uint_gt(take_tails(&reached, &next), 1);
    ck_assert_uint_eq(next, known_count);

    if (_i == 0)
        bucket_on_link_lost(run->bucket, 1);
    else
        bucket_on_message(
            run->bucket, 1,
            &(struct msg){.tag = TAG_unfollow_req, .u.unfollow_req.partition = FOLLOW_BUCKET});
    fill(3, true, 10);
    ck_assert_uint_eq(take_tails(&reached, &next), 0);
    reached = known[known_count - 1].position;
    next = known_count;
    follow_bucket(reached);
    fill(3, true, 10);
    ck_assert_uint_eq(take_tails(&reached, &next), 1);
    ck_assert_uint_eq(next, known_count);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("ordered");
    tcase_add_checked_fixture(tcase, NULL, teardown);
    SLOW(tcase_add_loop_test(tcase, any_range_is_that_of_the_sorted_list, 0, 12));
    tcase_add_test(tcase, nothing_is_shown_before_a_position_or_a_bound_is_committed);
    tcase_add_loop_test(tcase, a_scan_waits_until_the_replica_has_reached_what_it_asks, 0, 2);
    tcase_add_test(tcase, an_erased_event_keeps_its_position_through_compaction);
    SLOW(tcase_add_loop_test(tcase, a_seek_reads_little_and_the_next_page_less, 0, 2));
    tcase_add_loop_test(tcase, a_cold_seek_opens_one_index_and_reads_a_small_bracket_at_once, 0, 3);
    tcase_add_loop_test(tcase, a_cold_scan_reads_in_large_pieces, 0, 4);
    tcase_add_loop_test(tcase, segments_without_a_wanted_name_are_hardly_read, 0, 2);
    tcase_add_loop_test(tcase, a_gentle_scan_that_finds_nothing_rests_and_gets_on, 0, 2);
    tcase_add_loop_test(tcase, damage_is_an_error_only_where_the_range_needs_it, 0, 2 * HARM_COUNT);
    tcase_add_loop_test(tcase, damaged_checkpoints_and_indexes_change_nothing, 0, 3);
    tcase_add_loop_test(tcase, a_follower_gets_a_chain_of_all_stored_positions, 0, 2);
    return run_case(tcase);
}
