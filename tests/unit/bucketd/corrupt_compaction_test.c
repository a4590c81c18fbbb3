/* Tests an erasure in a corrupt segment of a single node, which has no replica to repair it from.
 * All that could be read before still can, and no version is assigned twice. The erased content is
 * gone, or else the erasure waits and the file stays as it is.
 *
 * Most tests store 30 events of 600 bytes, with the ids 0 to 29, in the streams a, b and c by
 * turns. They erase three, corrupt the first segment, and let check_round run a pass of compaction.
 * Most loop tests run with the segment's index (_i == 0), and without it. offset_of finds the
 * unique text (*mark*) that begins an event's payload, and is_on_disk searches all segments for
 * it.
 *
 * An erasure hides an event at once, and compaction removes its content within WITHIN_NS.
 * delete_in(run, stream, DELETION_EVENTS, version) asks for one. A segment has a header, batches of
 * records with a header each, and a footer. Compaction copies corrupt bytes unchanged, and
 * overwrites them only where the old index says that they are an erased event's. Without an index,
 * it gives up if corrupt bytes may hold content. New files are written in repair/, and staged as
 * *.purged. */
#include "bucketd/core/index/terms.h"
#include "bucketd/core/log/segment.h"
#include "tests/unit/bucketd/deletion_run.h"
#include "tests/unit/run.h"

#define DIR    "segments/0000000000"
#define DATA   DIR "/data.evts"
#define EVENTS 30U
/* The ids of the events that are erased, all of stream a: in the first segment, and in the last. */
#define FIRST  0U
#define SECOND 3U
#define LAST   27U

static const char *const streams[] = {"a", "b", "c"};

/* A view has a letter for each event, by its id: `e` intact, `x` erased, `?` unreadable. */
struct view {
    char by_stream[EVENTS + 1], by_sequence[EVENTS + 1];
};

static char letter_of(struct msg reply, uint32_t id)
{
    struct rec_stored_event event;
    char text[MARK_LEN];
    if (reply.tag != TAG_events_reply ||
        rec_next_stored_event(&reply.u.events_reply.events, &event) != ERR_OK)
        return '?';
    ck_assert_uint_eq(event.sequence, id);
    ck_assert_uint_eq(event.version, id / 3);
    if (event.payload.len == 0)
        return 'x';
    const struct span mark = mark_of(id, text);
    ck_assert_uint_eq(event.payload.len, 600);
    ck_assert_mem_eq(event.payload.ptr, mark.ptr, mark.len);
    return 'e';
}

static struct view view_of(struct bucket_run *run)
{
    struct view view = {0};
    for (uint32_t id = 0; id < EVENTS; id++) {
        const struct msg of_stream = {.tag = TAG_scan_stream_req,
                                      .u.scan_stream_req = {.partition_key = bucket_run_key(0),
                                                            .stream = span_str(streams[id % 3]),
                                                            .from = id / 3,
                                                            .to = id / 3,
                                                            .count = 1,
                                                            .bytes = UINT64_MAX,
                                                            .watermark = UINT64_MAX}};
        const struct msg of_partition = {
            .tag = TAG_scan_partition_req,
            .u.scan_partition_req = {
                .from = id, .to = id, .count = 1, .bytes = UINT64_MAX, .watermark = UINT64_MAX}};
        view.by_stream[id] = letter_of(ask(run, &of_stream), id);
        view.by_sequence[id] = letter_of(ask(run, &of_partition), id);
    }
    return view;
}

/* Returns a closed bucket whose first segment is sealed, and in which three erasures wait. */
static struct bucket_run *closed_with_erasures(void)
{
    struct bucket_run *run = open_filled();
    ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, FIRST / 3), 1);
    ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, SECOND / 3), 1);
    ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, LAST / 3), 1);
    bucket_run_close(run);
    return run;
}

static size_t offset_of(struct bucket_run *run, uint32_t id)
{
    char text[MARK_LEN];
    const struct span mark = mark_of(id, text);
    const struct buf *file = mem_disk_bytes(run->mem, DATA);
    const uint8_t *found = memmem(file->ptr, file->len, mark.ptr, mark.len);
    ck_assert_ptr_nonnull(found);
    return (size_t)(found - file->ptr);
}

static void damage(struct bucket_run *run, size_t offset, size_t len)
{
    struct buf *file = mem_disk_bytes(run->mem, DATA);
    for (size_t i = offset; i < offset + len && i < file->len; i++)
        file->ptr[i] ^= 0x55;
}

static void lose_index(struct bucket_run *run)
{
    ck_assert_int_eq(run->mem->disk.ops->unlink(&run->mem->disk, DIR "/stream.sidx"), ERR_OK);
}

static void check_kept(struct bucket_run *run, const struct view *before)
{
    const struct view now = view_of(run);
    for (uint32_t id = 0; id < EVENTS; id++) {
        const bool kept =
            (before->by_stream[id] == '?' || now.by_stream[id] == before->by_stream[id]) &&
            (before->by_sequence[id] == '?' || now.by_sequence[id] == before->by_sequence[id]);
        ck_assert_msg(kept, "%s and %s have become %s and %s", before->by_stream,
                      before->by_sequence, now.by_stream, now.by_sequence);
    }
}

static void check_gone(struct bucket_run *run)
{
    ck_assert(!is_on_disk(run, FIRST) && !is_on_disk(run, SECOND) && !is_on_disk(run, LAST));
    ck_assert_uint_eq(stats_of(run).erasures_waiting, 0);
    ck_assert_ptr_null(mem_disk_bytes(run->mem, DATA ".purged"));
    ck_assert_ptr_null(mem_disk_bytes(run->mem, "repair/stream.sidx"));
}

/* Asserts that no event's id is reported as unknown: a retry of its append would be stored
 * again. */
static void check_ids(struct bucket_run *run)
{
    const struct uuid key = bucket_run_key(0);
    for (uint32_t id = 0; id < EVENTS; id++) {
        uint8_t random[16] = {0};
        store_u32(random + 12, id);
        const struct uuid event_id = uuid_event_id(1700000000000U + id, uuid_hash(&key), random);
        const struct msg reply =
            ask(run, &(struct msg){.tag = TAG_get_req, .u.get_req.event_id = event_id});
        ck_assert(reply.tag == TAG_fail_reply || reply.u.events_reply.count == 1);
    }
}

/* Appends without APPEND_RETRY, because a retry is refused wherever corruption may hide its id. */
static struct msg append_once(struct bucket_run *run, struct rec_new_event event)
{
    const struct uuid key = bucket_run_key(0);
    const uint8_t random[16] = {0};
    struct buf events = {0};
    event.event_id = uuid_event_id(run->clock_ms + run->appended++, uuid_hash(&key), random);
    rec_pack_new_event(&events, &event);
    const struct msg request = {
        .tag = TAG_append_req,
        .u.append_req = {.partition_key = key, .count = 1, .events = buf_span(&events)}};
    const struct msg reply = ask(run, &request);
    buf_release(&events);
    return reply;
}

/* Asserts that each stream goes on with the right version. If the index is lost, appends may
 * instead be refused, because the corruption may hide a stream's last version. */
static void check_versions(struct bucket_run *run, bool indexed)
{
    for (uint32_t i = 0; i < 4; i++) {
        const struct rec_new_event event = {.stream = span_str(i < 3 ? streams[i] : "new"),
                                            .name = span_str("e"),
                                            .expect = i < 3 ? EXPECT_VERSION : EXPECT_EMPTY,
                                            .expect_version = i < 3 ? EVENTS / 3 - 1 : 0};
        const struct msg reply = append_once(run, event);
        if (indexed)
            ck_assert_int_eq(reply.tag, TAG_append_reply);
        else if (reply.tag != TAG_append_reply)
            ck_assert_uint_eq(reply.u.fail_reply.error, ERR_READ);
    }
}

/* Opens the bucket, lets it compact, checks the result, and frees it. Returns false if the erasures
 * still wait, in which case the file must be untouched. */
static bool check_round(struct bucket_run *run, bool indexed)
{
    const uint64_t hash = mem_disk_hash(run->mem, DATA);
    if (!indexed)
        lose_index(run);
    bucket_run_open(run);
    const struct view before = view_of(run);
    bool was_on_disk[EVENTS];
    for (uint32_t id = 0; id < EVENTS; id++)
        was_on_disk[id] = is_on_disk(run, id) && id != FIRST && id != SECOND && id != LAST;
    let_pass(run, WITHIN_NS);
    const bool done = stats_of(run).erasures_waiting == 0;
    if (done)
        check_gone(run);
    else
        ck_assert(mem_disk_hash(run->mem, DATA) == hash && !is_on_disk(run, LAST));
    check_kept(run, &before);
    restart(run);
    check_kept(run, &before);
    for (uint32_t id = 0; id < EVENTS; id++)
        ck_assert(!was_on_disk[id] || is_on_disk(run, id));
    check_ids(run);
    check_versions(run, indexed);
    bucket_run_free(run);
    return done;
}

/* The corrupt byte moves from the start of an event's payload back through its batch's header, to
 * the end of the event before. The event is erased in one pass, and stays in the other. */
START_TEST(damage_in_a_batch_header_or_an_event)
{
    for (uint32_t id = SECOND; id <= SECOND + 1; id++) {
        unsigned done = 0;
        for (size_t back = 0; back < 160; back += 4 * (size_t)test_stride()) {
            struct bucket_run *run = closed_with_erasures();
            damage(run, offset_of(run, id) + MARK_LEN - back, 1);
            const bool is_done = check_round(run, _i == 0);
            ck_assert(is_done || _i == 1);
            done += is_done;
        }
        ck_assert_uint_gt(done, 0); /* compaction succeeds if only a batch header is hit */
    }
}
END_TEST

/* The corruption destroys the ids of events, which only the old index can still confirm. */
START_TEST(damage_across_several_batches)
{
    for (uint32_t id = 0; id < 5; id++) {
        struct bucket_run *run = closed_with_erasures();
        damage(run, offset_of(run, id) + MARK_LEN, 2 * (size_t)MEM_SECTOR);
        ck_assert(!check_round(run, _i == 0));
    }
}
END_TEST

START_TEST(damage_in_the_footer)
{
    for (size_t back = 1; back <= sizeof(struct segment_footer); back += 16) {
        struct bucket_run *run = closed_with_erasures();
        damage(run, mem_disk_bytes(run->mem, DATA)->len - back, 1);
        ck_assert(check_round(run, _i == 0));
    }
}
END_TEST

START_TEST(damage_in_the_header)
{
    struct bucket_run *run = closed_with_erasures();
    struct log_count rewrites = {.text = "segment.purged"};
    log_count_begin(run, &rewrites);
    damage(run, 20, 1);
    ck_assert(check_round(run, _i == 0));
    ck_assert(_i == 1 || rewrites.lines == 0); /* the new file is intact */
}
END_TEST

START_TEST(a_file_that_is_cut_off)
{
    for (uint32_t id = SECOND; id <= SECOND + 1; id++) {
        struct bucket_run *run = closed_with_erasures();
        mem_disk_resize(run->mem, DATA, offset_of(run, id) + MARK_LEN);
        ck_assert(!check_round(run, _i == 0));
    }
}
END_TEST

/* The index of the first compaction is the only one that knows the corrupt event. */
START_TEST(a_corrupt_event_is_erased_later)
{
    struct bucket_run *run = closed_with_erasures();
    damage(run, offset_of(run, 4) + MARK_LEN, 1);
    bucket_run_open(run);
    let_pass(run, WITHIN_NS);
    ck_assert(is_on_disk(run, 4));
    ck_assert_uint_eq(delete_in(run, "b", DELETION_STREAM, 0), 10);
    let_pass(run, WITHIN_NS);
    ck_assert(!is_on_disk(run, 1) && !is_on_disk(run, 4));
    check_stream(run, "c", 0, "eeeeeeeeee");
    bucket_run_free(run);
}
END_TEST

START_TEST(the_version_of_a_corrupt_last_event_is_not_given_again)
{
    struct bucket_run *run = open_run("");
    for (unsigned i = 0; i < EVENTS; i++)
        append(run, i == 1 || i == 2 ? "rare" : "a");
    ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, 0), 1);
    bucket_run_close(run);
    damage(run, offset_of(run, 2) + MARK_LEN, 1);
    if (_i == 1)
        lose_index(run);
    bucket_run_open(run);
    let_pass(run, WITHIN_NS);
    ck_assert(is_on_disk(run, 0) == (_i == 1));
    restart(run);
    for (uint32_t last = 0; last < 2; last++) {
        const struct rec_new_event event = {.stream = span_str("rare"),
                                            .name = span_str("e"),
                                            .expect = EXPECT_VERSION,
                                            .expect_version = last};
        ck_assert_int_eq(append_once(run, event).tag,
                         last == 1 && _i == 0 ? TAG_append_reply : TAG_fail_reply);
    }
    bucket_run_free(run);
}
END_TEST

START_TEST(the_file_stays_while_there_is_no_room_for_its_index)
{
    struct bucket_run *run = closed_with_erasures();
    damage(run, offset_of(run, 4) + MARK_LEN, 1);
    bucket_run_open(run);
    const struct view before = view_of(run);
    run->no_room_in = "repair/stream";
    let_pass(run, WITHIN_NS);
    ck_assert(is_on_disk(run, FIRST) && stats_of(run).erasures_waiting > 0);
    run->no_room_in = DIR "/";
    let_pass(run, WITHIN_NS);
    run->no_room_in = NULL;
    restart(run);
    check_gone(run);
    check_kept(run, &before);
    check_versions(run, true);
    bucket_run_free(run);
}
END_TEST

/* The seed chooses what survives of the unsynced writes: nothing, all, or a random part. */
START_TEST(a_power_cut_at_each_operation_of_a_compaction)
{
    bool finished = false;
    for (uint64_t operation = 1; !finished; operation += _i == 0 ? 1 : test_stride()) {
        struct bucket_run *run = closed_with_erasures();
        const size_t last_byte = mem_disk_bytes(run->mem, DATA)->len - 1;
        damage(run, _i == 0 ? offset_of(run, 4) + MARK_LEN : last_byte, 1);
        if (_i == 1)
            lose_index(run);
        bucket_run_open(run);
        const struct view before = view_of(run);
        run->mem->crash_at = run->mem->ops + operation;
        let_pass(run, WITHIN_NS);
        finished = !run->mem->crashed;
        ck_assert(!finished || operation > 40);
        for (uint64_t seed = 0; seed < 3; seed++) {
            struct bucket_run *after = bucket_run_on(mem_disk_crash(run->mem, seed));
            after->config = run->config;
            bucket_run_open(after);
            check_kept(after, &before);
            let_pass(after, WITHIN_NS);
            check_gone(after);
            check_kept(after, &before);
            check_versions(after, _i == 0);
            bucket_run_free(after);
        }
        free_crashed(run);
    }
}
END_TEST

static struct span tag_of(uint32_t id, char text[static MARK_LEN])
{
    return span_of(text, (size_t)snprintf(text, MARK_LEN, "t%u", id));
}

/* Each event has a tag of its own. One that is erased and one that stays are corrupt. */
static struct bucket_run *closed_with_tags(void)
{
    struct bucket_run *run = open_run("");
    for (uint32_t id = 0; id < EVENTS; id++) {
        char payload[600] = {0}, tag[MARK_LEN];
        (void)mark_of(id, payload);
        const struct rec_new_event event = {.stream = span_str(streams[id % 3]),
                                            .name = span_str("e"),
                                            .tags = tag_of(id, tag),
                                            .payload = span_of(payload, sizeof payload)};
        ck_assert_int_eq(store(run, bucket_run_key(0), run->appended++, event, NULL).tag,
                         TAG_append_reply);
    }
    ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, FIRST / 3), 1);
    ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, SECOND / 3), 1);
    bucket_run_close(run);
    damage(run, offset_of(run, SECOND) + MARK_LEN, 1);
    damage(run, offset_of(run, SECOND + 1) + MARK_LEN, 1);
    return run;
}

static void check_terms(struct bucket_run *run)
{
    const struct format_salt salt = {.cluster_id = run->config.cluster_id};
    const struct term_space space = term_space_of(&salt);
    const struct uuid key = bucket_run_key(0);
    struct index *index = NULL;
    struct index_partition events;
    ck_assert_int_eq(index_open(&run->mem->disk, DIR, &salt, &index), ERR_OK);
    ck_assert_int_eq(index_check_all(index), ERR_OK);
    ck_assert_int_eq(index_find_partition(index, 0, &events), ERR_OK);
    for (uint32_t id = 0; id < events.count; id++) {
        char tag[MARK_LEN];
        uint32_t position = 0;
        const uint64_t term = term_of_tag(&space, &key, tag_of(id, tag));
        ck_assert_int_eq(index_partition_position(index, &events, id, &position), ERR_OK);
        ck_assert(index_term_has(index, term, position) == (id != FIRST && id != SECOND));
    }
    /* Each event that isn't erased has two terms, for its tag with and without its key. All share
     * one more, for their type. */
    ck_assert_uint_eq(index_term_count(index), 2 * (events.count - 2) + 1);
    index_free(index);
}

/* *Terms* are an event's entries in the index of tags. If a corrupt event lost them, a query would
 * skip it instead of failing. */
START_TEST(only_erased_events_lose_their_terms_whenever_the_power_is_cut)
{
    bool finished = false;
    for (uint64_t operation = 1; !finished; operation += test_stride()) {
        struct bucket_run *run = closed_with_tags();
        bucket_run_open(run);
        run->mem->crash_at = run->mem->ops + operation;
        let_pass(run, WITHIN_NS);
        finished = !run->mem->crashed;
        struct bucket_run *after = bucket_run_on(mem_disk_crash(run->mem, operation % 3));
        after->config = run->config;
        bucket_run_open(after);
        let_pass(after, WITHIN_NS);
        ck_assert_uint_eq(stats_of(after).erasures_waiting, 0);
        check_terms(after);
        bucket_run_free(after);
        free_crashed(run);
    }
}
END_TEST

static struct wal_scan_result scan_file(struct bucket_run *run)
{
    const struct format_salt salt = {.cluster_id = run->config.cluster_id};
    struct wal_scan_result result;
    ck_assert_int_eq(wal_scan_segment(&run->mem->disk, 0, &salt, &(struct wal_scan){0}, &result),
                     ERR_OK);
    return result;
}

static struct segment_footer footer_of(struct bucket_run *run)
{
    const struct buf *file = mem_disk_bytes(run->mem, DATA);
    struct segment_footer footer;
    memcpy(&footer, file->ptr + file->len - sizeof footer, sizeof footer);
    ck_assert_uint_eq(footer.data_end, file->len - sizeof footer);
    return footer;
}

/* The footer counts the `emptied` events, and keeps the log's hash chain. Removing segments/erased,
 * the record of compaction's progress, causes a third round, which finds nothing left to erase. */
START_TEST(a_compaction_adds_no_corruption_of_its_own)
{
    struct bucket_run *run = closed_with_erasures();
    struct log_count rewrites = {.text = "segment.purged"};
    const uint64_t chain = scan_file(run).last_chain;
    log_count_begin(run, &rewrites);
    flip_payload(run, 0, 4);
    bucket_run_open(run);
    let_pass(run, WITHIN_NS);
    ck_assert_uint_eq(footer_of(run).emptied, 2);
    ck_assert_uint_eq(delete_in(run, "c", DELETION_EVENTS, 0), 1);
    let_pass(run, WITHIN_NS);
    ck_assert_uint_eq(footer_of(run).emptied, 3);
    ck_assert_uint_eq(footer_of(run).last_chain, chain);
    ck_assert_uint_eq(rewrites.lines, 2);
    ck_assert_uint_eq(scan_file(run).problems, 1);

    ck_assert_int_eq(run->mem->disk.ops->unlink(&run->mem->disk, "segments/erased"), ERR_OK);
    restart(run);
    let_pass(run, WITHIN_NS);
    check_gone(run);
    ck_assert_uint_eq(rewrites.lines, 2);
    bucket_run_free(run);
}
END_TEST

/* Only the index of the compacted segment knows of the trim. */
START_TEST(a_compacted_segment_keeps_its_trims)
{
    struct bucket_run *run = open_run("");
    for (unsigned i = 0; i < 3; i++)
        append(run, "trimmed");
    ck_assert_uint_eq(delete_in(run, "trimmed", DELETION_BELOW, 1), 1);
    const uint32_t erased = append(run, "a"), corrupt = append(run, "b");
    while (bucket_run_segments(run) < 3)
        append(run, "a");
    ck_assert_uint_eq(delete_in(run, "a", DELETION_EVENTS, 0), 1);
    flip_payload(run, 0, corrupt);
    let_pass(run, WITHIN_NS);
    ck_assert(!is_on_disk(run, erased));
    restart(run);
    check_stream(run, "trimmed", 1, "ee");
    bucket_run_free(run);
}
END_TEST

START_TEST(trims_alone_leave_a_corrupt_file_as_it_is)
{
    struct bucket_run *run = open_filled();
    ck_assert_uint_eq(delete_in(run, "a", DELETION_KEEP, 0), 10);
    ck_assert_uint_eq(delete_in(run, "b", DELETION_KEEP, 0), 10);
    flip_payload(run, 0, 2);
    let_pass(run, WITHIN_NS);
    ck_assert(is_on_disk(run, FIRST) && !is_on_disk(run, 15));
    bucket_run_free(run);
}
END_TEST

/* A batch's header holds no content, so not even an index is needed. */
START_TEST(a_corrupt_batch_header_holds_up_no_erasure)
{
    struct bucket_run *run = closed_with_erasures();
    damage(run, offset_of(run, SECOND - 1) + 600 + (BATCH_MARK_BYTES / 2), 1);
    ck_assert(check_round(run, _i == 0));
}
END_TEST

START_TEST(only_erased_events_lose_their_terms)
{
    struct bucket_run *run = closed_with_tags();
    bucket_run_open(run);
    let_pass(run, WITHIN_NS);
    ck_assert(!is_on_disk(run, FIRST) && !is_on_disk(run, SECOND) && is_on_disk(run, SECOND + 1));
    check_terms(run);
    bucket_run_free(run);
}
END_TEST

/* Even with the right checksum, these bytes are content, and no record of a later version. */
START_TEST(a_corrupt_event_is_erased_although_its_payload_resembles_a_record)
{
    enum { BODY_BYTES = 20, UNKNOWN_KIND = 0x7f };
    struct bucket_run *run = closed_with_erasures();
    const struct format_salt salt = {.cluster_id = run->config.cluster_id};
    const size_t offset = offset_of(run, SECOND) + MARK_LEN;
    uint8_t record[RECORD_CRC_BYTES + 1 + BODY_BYTES] = {[RECORD_CRC_BYTES] = BODY_BYTES,
                                                         UNKNOWN_KIND};
    store_u32(record, wal_record_crc(wal_salt_base(&salt), offset, record, sizeof record));
    memcpy(mem_disk_bytes(run->mem, DATA)->ptr + offset, record, sizeof record);
    ck_assert(check_round(run, true));
}
END_TEST

/* Most loops run with the segment's index files, and without them. */
int main(void)
{
    TCase *tcase = tcase_create("corrupt_compaction");
    tcase_set_timeout(tcase, 120);
    SLOW(tcase_add_loop_test(tcase, damage_in_a_batch_header_or_an_event, 0, 2));
    tcase_add_loop_test(tcase, damage_across_several_batches, 0, 2);
    tcase_add_loop_test(tcase, damage_in_the_footer, 0, 2);
    tcase_add_loop_test(tcase, damage_in_the_header, 0, 2);
    tcase_add_loop_test(tcase, a_file_that_is_cut_off, 0, 2);
    tcase_add_test(tcase, a_corrupt_event_is_erased_later);
    tcase_add_loop_test(tcase, the_version_of_a_corrupt_last_event_is_not_given_again, 0, 2);
    tcase_add_test(tcase, the_file_stays_while_there_is_no_room_for_its_index);
    SLOW(tcase_add_loop_test(tcase, a_power_cut_at_each_operation_of_a_compaction, 0, 2));
    SLOW(tcase_add_test(tcase, only_erased_events_lose_their_terms_whenever_the_power_is_cut));
    tcase_add_test(tcase, a_compaction_adds_no_corruption_of_its_own);
    tcase_add_test(tcase, a_compacted_segment_keeps_its_trims);
    tcase_add_test(tcase, trims_alone_leave_a_corrupt_file_as_it_is);
    tcase_add_loop_test(tcase, a_corrupt_batch_header_holds_up_no_erasure, 0, 2);
    tcase_add_test(tcase, only_erased_events_lose_their_terms);
    tcase_add_test(tcase, a_corrupt_event_is_erased_although_its_payload_resembles_a_record);
    return run_case(tcase);
}
