/* Tests queries by tags, and the conditions of appends, in one bucket: against a brute-force
 * search, with lost or corrupt files, and for the reads that they cost.
 *
 * Tags are bits. of_tags(key, bits) asks for events that have all those tags, under one key or,
 * with KEYS, under any. read_range checks a query against the list `known`, and returns false on a
 * read error. `decide` appends under the condition that no event after a position matches. The
 * reply is ERR_FAR if the leader's search exceeds its budget; `match` hints at a match by its
 * sequence + 1. check_condition checks a decision against the model, and returns whether it first
 * got ERR_FAR.
 *
 * A bucket is one log, in files called segments, and a position is an event's place in the global
 * order; events that aren't *stamped* store none. `add` appends an event and notes it in `known`,
 * `fill` appends random ones, and `invent` makes a random question. ask_at_random checks random
 * queries and conditions against the model. The second argument of open_bucket shortens the hashes
 * of tags, so that they collide. tag.tidx is a segment's index of tags. With `was_read`, the client
 * has just read up to `after`, and the leader spends more on the rest. */
#include "tests/unit/bucketd/queries_model.h"
#include "tests/unit/run.h"

static void unlink_file(unsigned segment, const char *name)
{
    char path[64];
    snprintf(path, sizeof path, "segments/%010u/%s", segment, name);
    if (mem_disk_bytes(run->mem, path) != NULL)
        ck_assert_int_eq(run->mem->disk.ops->unlink(&run->mem->disk, path), ERR_OK);
}

static struct buf *file_of(unsigned segment, const char *name)
{
    char path[64];
    snprintf(path, sizeof path, "segments/%010u/%s", segment, name);
    return mem_disk_bytes(run->mem, path);
}

static void lose_indexes_of_tags(void)
{
    const unsigned sealed = (unsigned)bucket_run_segments(run) - 1;
    bucket_run_close(run);
    for (unsigned segment = 0; segment < sealed; segment += 3) {
        struct buf *bytes = file_of(segment, "tag.tidx");
        if (segment % 2 == 0)
            unlink_file(segment, "tag.tidx");
        else if (bytes != NULL)
            memset(bytes->ptr, 0, bytes->len);
    }
    bucket_run_open(run);
    bucket_run_settle(run);
}

START_TEST(queries_and_conditions_equal_a_brute_force_search)
{
    open_bucket((uint64_t)_i, _i % 2 == 1, _i % 4 == 2 ? 1U << 20 : 16U << 10);
    is_stamped = false;
    fill(_i % 3 == 0 ? 150 : 0, 4);
    is_stamped = true;
    fill(700, 4);
    ck_assert(_i % 4 == 2 || bucket_run_segments(run) > 2 * INDEX_SUMMARY_SEGMENTS);
    ask_at_random(25, false);
    run->config.cache_bytes = prng_below(&prng, 2) << 20;
    run->config.index_cache_bytes = prng_below(&prng, 2) << 30;
    lose_indexes_of_tags();
    ask_at_random(25, false);
    delete_some();
    ask_at_random(15, true);
    let_pass(run, 2 * HOUR_NS);
    ask_at_random(15, true);
}
END_TEST

/* The event is a match before it is committed, and no longer one once it is erased or trimmed,
 * although that isn't committed either. */
START_TEST(a_condition_sees_what_is_not_committed)
{
    const struct question question = of_tags(0, 1);
    open_bucket(1, false, 1U << 20);
    add((struct sent){.tags = 1, .stream = 1}, 0);
    ck_assert_int_eq(decide(&question, (struct rec_condition){0}), ERR_CHANGED);
    send_deletion(&known[0], _i == 1);
    ck_assert_int_eq(decide(&question, (struct rec_condition){0}), ERR_OK);
}
END_TEST

START_TEST(damage_never_counts_as_no_match)
{
    open_bucket(2, false, 16U << 10);
    fill(200, 4);
    bucket_run_close(run);
    struct buf *data = file_of(4, "data.evts");
    memset(data->ptr + 3 * FORMAT_BLOCK, 0xff, FORMAT_BLOCK + 300);
    unlink_file(4, "tag.tidx");
    bucket_run_open(run);
    bucket_run_settle(run);
    unsigned failures = 0;
    for (unsigned i = 0; i < 100; i++) {
        const struct question question = invent((uint32_t)prng_below(&prng, KEYS + 1));
        failures += !read_range(&question, invent_range());
        ck_assert(read_range(&question, all_from(known[150].position)));
        if (question.key < KEYS)
            (void)check_condition(&question, invent_position(), true);
    }
    ck_assert_uint_gt(failures, 0);
}
END_TEST

/* Fills many segments with events that have tag 0 or tag 1 by turns, so no event has both. Only the
 * second event also has tag 2. */
static void fill_alternating(void)
{
    open_bucket(3, false, 16U << 10);
    for (unsigned i = 0; i < 600; i++) {
        add((struct sent){.tags = 1U << i % 2 | (i == 1 ? 4 : 0)}, PAYLOAD_BYTES / 2);
        if (i % 4 == 3)
            bucket_run_settle(run);
    }
    ck_assert_uint_gt(bucket_run_segments(run), 2 * INDEX_SUMMARY_SEGMENTS);
    restart(run);
    bucket_run_settle(run);
    run->index_opens = run->data_reads = 0;
}

START_TEST(a_recent_after_reads_nothing_however_long_the_log_is)
{
    const struct question question = of_tags(0, 3);
    fill_alternating();
    for (unsigned i = 0; i < 4; i++)
        add((struct sent){.tags = 1}, 0);
    bucket_run_settle(run);
    run->index_opens = run->data_reads = 0;
    ck_assert(!check_condition(&question, known[known_count - 3].position, false));
    ck_assert_uint_eq(run->index_opens, 0);
}
END_TEST

/* The search probes backwards for `after`, at growing distances. So many events follow it here that
 * the probes overshoot. */
START_TEST(an_after_in_a_recent_segment_is_not_searched_beyond)
{
    const struct question never = of_tags(0, 3), first = of_tags(0, 4);
    fill_alternating();
    const uint64_t after = known[known_count - 1].position, old = bucket_run_segments(run);
    add((struct sent){.tags = 4}, 0);
    for (unsigned i = 0; i < 2000; i++) {
        add((struct sent){.tags = 1}, 0);
        if (i % 16 == 15)
            bucket_run_settle(run);
    }
    run->index_opens = 0;
    (void)check_condition(&never, after, false);
    (void)check_condition(&first, after, false);
    ck_assert_uint_le(run->index_opens, (INDEX_FILES + 2) * (bucket_run_segments(run) - old + 2));
}
END_TEST

START_TEST(segments_without_a_tag_are_not_read)
{
    const struct question question = of_tags(_i == 0 ? 0 : KEYS, 4);
    fill_alternating();
    const struct msg_events_reply reply = read_chunk(&question, all_from(0)).u.events_reply;
    ck_assert_uint_eq(reply.count, 1);
    ck_assert(read_range(&question, all_from(0)));
    /* A summary covers many segments' indexes. The query may open the indexes of the summary that
     * has the tag, and those after the last summary. */
    const uint64_t segments = INDEX_SUMMARY_SEGMENTS + bucket_run_segments(run) % 32;
    ck_assert_uint_le(run->index_opens, (INDEX_FILES + 2) * segments);
    ck_assert_uint_le(run->data_reads, 12);
}
END_TEST

START_TEST(a_long_search_is_too_far_and_a_hint_ends_it)
{
    const struct question never = of_tags(0, 3), once = of_tags(0, 4);
    fill_alternating();
    ck_assert_int_eq(decide(&once, (struct rec_condition){0}), ERR_FAR);
    ck_assert_int_eq(decide(&once, (struct rec_condition){.match = 2}), ERR_CHANGED);
    ck_assert(check_condition(&never, 0, false));
    const struct rec_condition behind = {.after = known[1].position, .was_read = true, .match = 2};
    ck_assert_int_eq(decide(&once, behind), ERR_OK);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("queries");
    tcase_add_checked_fixture(tcase, NULL, teardown);
    SLOW(tcase_add_loop_test(tcase, queries_and_conditions_equal_a_brute_force_search, 0,
                             test_stride() > 1 ? 2 : 6));
    tcase_add_loop_test(tcase, a_condition_sees_what_is_not_committed, 0, 2);
    tcase_add_test(tcase, damage_never_counts_as_no_match);
    tcase_add_test(tcase, a_recent_after_reads_nothing_however_long_the_log_is);
    tcase_add_test(tcase, an_after_in_a_recent_segment_is_not_searched_beyond);
    tcase_add_loop_test(tcase, segments_without_a_tag_are_not_read, 0, 2);
    tcase_add_test(tcase, a_long_search_is_too_far_and_a_hint_ends_it);
    return run_case(tcase);
}
