/* Tests a single node that can't read the *record* of a deletion, its event in `$deletions`. No
 * read may show what the record deletes, and its erasure never counts as carried out. Reads that
 * the record can't concern go on.
 *
 * In each store, the event SECRET is the first of the stream "a" in partition 0. The record lies in
 * a later segment, and has the mark RECORD in its payload. Partition 1 has the stream "other", and
 * no event in the record's segment. No compaction has come yet. */
#include "tests/unit/bucketd/mishaps.h"
#include "tests/unit/run.h"

#define SECRET 0U
#define RECORD 1000U

enum mishap {
    FLIPPED,
    MISSING,
    FLIPPED_WITHOUT_INDEX,
    MISSING_WITHOUT_INDEX,
    FLIPPED_IN_NEWEST,
    MISHAPS
};

static const enum deletion_kind kinds[] = {DELETION_EVENTS, DELETION_STREAM, DELETION_BELOW};
static const enum run_content contents[] = {RUN_CONTENT_NONE, RUN_CONTENT_ADDRESSES,
                                            RUN_CONTENT_EVENTS};
#define KINDS    3U
#define CONTENTS 3U

struct scene {
    struct bucket_run *run;
    uint64_t segment, idx; /* the record's */
    uint64_t after;        /* the sequence of the event that follows it, if it isn't the newest */
};

static struct bucket_run *open_store(enum run_content content)
{
    struct bucket_run *run = bucket_run_new();
    run->config.partition_count = 2;
    run->config.erase_within_ns = 100 * WITHIN_NS;
    run->config.run_content = content;
    bucket_run_open(run);
    ck_assert_uint_eq(append(run, "a"), SECRET);
    bucket_run_append(run, 1, "other", 100);
    begin_segment(run);
    return run;
}

static struct scene open_deleted(enum deletion_kind kind, enum run_content content, bool is_newest)
{
    struct scene scene = {.run = open_store(content)};
    struct bucket_run *run = scene.run;
    char payload[MARK_LEN] = {0};
    const uint64_t version = 0;
    const struct rec_deletion_ask ask = {
        .kind = kind,
        .partition_key = bucket_run_key(0),
        .stream = span_str("a"),
        .number = kind == DELETION_BELOW,
        .versions = span_of(&version, kind == DELETION_EVENTS ? sizeof version : 0)};
    (void)mark_of(RECORD, payload);
    const struct rec_new_event record = {.stream = span_str(DELETIONS_STREAM),
                                         .payload = span_of(payload, sizeof payload)};
    scene.segment = bucket_run_segments(run) - 1;
    ck_assert_int_eq(store(run, deletions_key(0), RECORD, record, &ask).tag, TAG_append_reply);
    scene.idx = stats_of(run).commit_idx;
    scene.after = wal_next_seq(run->bucket->wal, 0);
    append(run, "later");
    for (unsigned i = 0; !is_newest && i < 4; i++)
        begin_segment(run);
    let_pass(run, 2 * WITHIN_NS);
    ck_assert(is_on_disk(run, SECRET));
    return scene;
}

/* Closes the bucket, and leaves it closed. */
static void harm(const struct scene *scene, enum mishap mishap)
{
    struct bucket_run *run = scene->run;
    bucket_run_close(run);
    if (mishap == MISSING || mishap == MISSING_WITHOUT_INDEX)
        lose_file(run->mem, path_in(scene->segment, "data.evts").text);
    else
        flip_payload(run, (unsigned)scene->segment, RECORD);
    if (mishap == FLIPPED_WITHOUT_INDEX || mishap == MISSING_WITHOUT_INDEX)
        lose_index(run->mem, scene->segment);
}

/* Returns whether the read has failed. Either way, the reply must not have the secret. */
static bool is_refused(struct bucket_run *run, const struct msg *request)
{
    char text[MARK_LEN];
    const struct span mark = mark_of(SECRET, text);
    const struct msg reply = ask(run, request);
    ck_assert_ptr_null(memmem(run->out.ptr, run->out.len, mark.ptr, mark.len));
    if (reply.tag == TAG_fail_reply)
        ck_assert_uint_eq(reply.u.fail_reply.error, ERR_READ);
    return reply.tag == TAG_fail_reply;
}

static bool is_stream_refused(struct bucket_run *run)
{
    return is_refused(run, &(struct msg){.tag = TAG_scan_stream_req,
                                         .u.scan_stream_req = {.partition_key = bucket_run_key(0),
                                                               .stream = span_str("a"),
                                                               .count = 1,
                                                               .bytes = UINT64_MAX,
                                                               .watermark = UINT64_MAX}});
}

/* Counts the refusals of the reads by sequence and by id. */
static unsigned count_other_refusals(struct bucket_run *run)
{
    const uint8_t random[16] = {0};
    const struct uuid key = bucket_run_key(0);
    const struct msg requests[] = {
        {.tag = TAG_scan_partition_req,
         .u.scan_partition_req = {.count = 1, .bytes = UINT64_MAX, .watermark = UINT64_MAX}},
        {.tag = TAG_get_req,
         .u.get_req.event_id = uuid_event_id(1700000000000U + SECRET, uuid_hash(&key), random)},
    };
    unsigned refused = 0;
    for (unsigned i = 0; i < sizeof requests / sizeof *requests; i++)
        refused += is_refused(run, &requests[i]);
    return refused;
}

static bool can_read(struct bucket_run *run, uint32_t partition, uint64_t sequence)
{
    const struct msg request = {.tag = TAG_scan_partition_req,
                                .u.scan_partition_req = {.partition = partition,
                                                         .from = sequence,
                                                         .to = sequence,
                                                         .count = 1,
                                                         .bytes = UINT64_MAX,
                                                         .watermark = UINT64_MAX}};
    const struct msg reply = ask(run, &request);
    return reply.tag == TAG_events_reply && reply.u.events_reply.count == 1;
}

/* A run with copies has the record too, and stands in while the segment's index is there. */
START_TEST(no_read_shows_what_a_lost_record_deletes)
{
    const enum mishap mishap = (enum mishap)(_i % MISHAPS);
    const enum deletion_kind kind = kinds[(unsigned)_i / MISHAPS % KINDS];
    const enum run_content content = contents[(unsigned)_i / MISHAPS / KINDS];
    const bool has_copy = content == RUN_CONTENT_EVENTS && mishap <= MISSING;
    const struct scene scene = open_deleted(kind, content, mishap == FLIPPED_IN_NEWEST);
    struct bucket_run *run = scene.run;
    struct mem_disk *intact = mem_disk_copy(run->mem);
    harm(&scene, mishap);
    for (unsigned start = 0; start < 2; start++) {
        bucket_run_open(run);
        const bool knows_trim = kind != DELETION_EVENTS && mishap <= MISSING;
        if (!has_copy)
            ck_assert(is_stream_refused(run) == !knows_trim);
        else if (!is_stream_refused(run) && kind != DELETION_BELOW)
            ck_assert_uint_eq(count_other_refusals(run), 0);
        if (!has_copy)
            ck_assert_uint_eq(count_other_refusals(run), 2);
        let_pass(run, 100 * WITHIN_NS);
        ck_assert(erased_idx_of(run) < scene.idx || has_copy);
        bucket_run_close(run);
        if (has_copy)
            break;
    }
    copy_file(run->mem, intact, path_in(scene.segment, "data.evts").text);
    bucket_run_open(run);
    ck_assert(!is_stream_refused(run));
    ck_assert(can_read(run, 0, 1));
    let_pass(run, 100 * WITHIN_NS);
    ck_assert(kind == DELETION_BELOW || !is_on_disk(run, SECRET));
    ck_assert_uint_ge(erased_idx_of(run), scene.idx);
    mem_disk_free(intact);
    bucket_run_free(run);
}
END_TEST

START_TEST(later_events_and_other_partitions_stay_readable)
{
    const enum mishap mishap = (enum mishap)_i;
    const struct scene scene = open_deleted(DELETION_EVENTS, RUN_CONTENT_NONE, false);
    const uint64_t newest = wal_next_seq(scene.run->bucket->wal, 0) - 1;
    harm(&scene, mishap);
    bucket_run_open(scene.run);
    ck_assert(!can_read(scene.run, 0, scene.after - 2));
    ck_assert(can_read(scene.run, 0, scene.after) ==
              (mishap == FLIPPED || mishap == FLIPPED_WITHOUT_INDEX));
    ck_assert(can_read(scene.run, 0, newest));
    ck_assert(can_read(scene.run, 1, 0));
    bucket_run_free(scene.run);
}
END_TEST

START_TEST(a_record_that_is_carried_out_is_not_missed)
{
    const struct scene scene = open_deleted(DELETION_EVENTS, RUN_CONTENT_NONE, false);
    let_pass(scene.run, 100 * WITHIN_NS);
    harm(&scene, (enum mishap)_i);
    bucket_run_open(scene.run);
    ck_assert_uint_eq(count_other_refusals(scene.run), 0);
    ck_assert(can_read(scene.run, 0, 1));
    ck_assert_uint_ge(erased_idx_of(scene.run), scene.idx);
    bucket_run_free(scene.run);
}
END_TEST

START_TEST(an_event_that_is_erased_again_can_be_read)
{
    const struct scene scene = open_deleted(DELETION_EVENTS, RUN_CONTENT_NONE, false);
    harm(&scene, FLIPPED);
    bucket_run_open(scene.run);
    ck_assert_uint_eq(delete_in(scene.run, "a", DELETION_EVENTS, 0), 1);
    check_stream(scene.run, "a", 0, "x");
    let_pass(scene.run, 100 * WITHIN_NS);
    ck_assert(!is_on_disk(scene.run, SECRET));
    ck_assert_uint_lt(erased_idx_of(scene.run), scene.idx);
    bucket_run_free(scene.run);
}
END_TEST

/* An append that trims its stream has no record. */
START_TEST(a_lost_segment_is_suspected_only_in_a_bucket_that_is_used_for_deletions)
{
    enum { NEVER, ALLOWED, TRIMMED };
    struct bucket_run *run = open_store(RUN_CONTENT_NONE);
    const struct rec_deletion_ask keep_one = {.kind = DELETION_KEEP, .number = 1};
    const struct scene scene = {.run = run, .segment = bucket_run_segments(run) - 1};
    store(run, bucket_run_key(0), RECORD, (struct rec_new_event){.stream = span_str("a")},
          _i == TRIMMED ? &keep_one : NULL);
    begin_segment(run);
    harm(&scene, MISSING_WITHOUT_INDEX);
    run->config.clients_may_delete = _i == ALLOWED;
    bucket_run_open(run);
    ck_assert(can_read(run, 0, 0) == (_i == NEVER));
    ck_assert(_i == NEVER || is_stream_refused(run));
    bucket_run_free(run);
}
END_TEST

START_TEST(a_failed_read_of_a_record_withholds_until_it_succeeds)
{
    const struct scene scene = open_deleted(DELETION_EVENTS, RUN_CONTENT_NONE, false);
    struct bucket_run *run = scene.run;
    const struct path path = path_in(scene.segment, "data.evts");
    bucket_run_close(run);
    bucket_run_open(run);
    erasures_clear(&run->bucket->deletions.waiting);
    repair_on_replaced(run->bucket, scene.segment, NULL); /* This empties the caches. */
    bucket_run_settle(run);
    run->mem->unopenable = path.text;
    deletes_load(&run->bucket->events);
    ck_assert(is_stream_refused(run));
    ck_assert(can_read(run, 1, 0));
    run->mem->unopenable = NULL;
    let_pass(run, WITHIN_NS);
    check_stream(run, "a", 0, "x");
    bucket_run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("lost_deletion");
    tcase_set_timeout(tcase, 120);
    tcase_add_loop_test(tcase, no_read_shows_what_a_lost_record_deletes, 0,
                        MISHAPS * KINDS * CONTENTS);
    tcase_add_loop_test(tcase, later_events_and_other_partitions_stay_readable, 0,
                        FLIPPED_IN_NEWEST);
    tcase_add_loop_test(tcase, a_record_that_is_carried_out_is_not_missed, 0, FLIPPED_IN_NEWEST);
    tcase_add_test(tcase, an_event_that_is_erased_again_can_be_read);
    tcase_add_loop_test(
        tcase, a_lost_segment_is_suspected_only_in_a_bucket_that_is_used_for_deletions, 0, 3);
    tcase_add_test(tcase, a_failed_read_of_a_record_withholds_until_it_succeeds);
    return run_case(tcase);
}
