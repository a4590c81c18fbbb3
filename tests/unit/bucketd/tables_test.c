/* Tests the lookup tables of event ids in one bucket: what a lookup costs, and that no fault hides
 * an id, which would let a retried append be stored twice. A table maps the hashes of ids to
 * addresses, for a range of sealed segments. Tables are merged as in an LSM tree, and are derived,
 * so a lookup falls back on the segments' indexes. Each may have a filter in memory, which spares
 * the read of a page. *Narrow* hashes have 8 bits, so that they collide.
 *
 * A bucket is one log, in files called segments. `store` sends an append as a retry, so its id is
 * looked up first, and event n has sequence n. Setting `merge_retry.due_ns` holds merges back until
 * then. On a `cold` disk, `jobs` counts background reads, and `blocking` those that would have
 * stalled the bucket's thread. `crash_at` and `fail_at` number a disk operation. */
#include "bucketd/core/bucket_internal.h"
#include "bucketd/core/index/format.h"
#include "bucketd/core/scan/by_id.h"
#include "tests/unit/bucketd/deletion_run.h"
#include "tests/unit/run.h"

/* Merges and compactions are over after this time. */
#define QUIET_NS (4 * WITHIN_NS)
#define NEW_ID   (1U << 30)
#define STREAMS  4U

/* Opens a bucket. Events of one segment have the same hash only if hashes are narrow. If there is
 * no index cache, no table has a filter. */
static struct bucket_run *open_on(struct mem_disk *mem, bool is_narrow, uint64_t cache_bytes)
{
    struct bucket_run *run = bucket_run_on(mem);
    run->config.erase_within_ns = WITHIN_NS;
    run->config.run_content = RUN_CONTENT_NONE;
    run->config.run_file_bytes = 16U << 10;
    run->config.index_cache_bytes = cache_bytes;
    if (is_narrow)
        term_space_narrow(&run->config.cluster_id);
    bucket_run_open(run);
    return run;
}

static struct tables *tables_of(const struct bucket_run *run)
{
    return &run->bucket->ids;
}

static struct uuid id_of(uint32_t number)
{
    const struct uuid key = bucket_run_key(0);
    uint8_t random[16] = {0};
    store_u32(random + 12, number);
    return uuid_event_id(1700000000000U + number, uuid_hash(&key), random);
}

/* Appends the event with this id, and returns the sequence in the reply. */
static uint64_t append_id(struct bucket_run *run, uint32_t number, size_t payload_len)
{
    const char payload[2000] = {0};
    const char stream[] = {(char)('a' + number % STREAMS), '\0'};
    const struct rec_new_event event = {.stream = span_str(stream),
                                        .name = span_str("e"),
                                        .payload = span_of(payload, payload_len)};
    const struct msg reply = store(run, bucket_run_key(0), number, event, NULL);
    ck_assert_int_eq(reply.tag, TAG_append_reply);
    return reply.u.append_reply.first_sequence;
}

/* Appends until the log has so many segments. No time passes, so merges fall behind. */
static void fill(struct bucket_run *run, uint64_t segments, size_t payload_len)
{
    while (bucket_run_segments(run) < segments)
        (void)append_id(run, run->appended++, payload_len);
}

static void settle(struct bucket_run *run)
{
    let_pass(run, QUIET_NS);
    table_jobs_check_invariants(&run->bucket->id_jobs);
    ck_assert_uint_le(tables_uncovered(tables_of(run)), 1);
}

/* Opens a bucket with 11 segments and two tables, of which the first has several pages. */
static struct bucket_run *open_settled(bool is_narrow, uint64_t cache_bytes)
{
    struct bucket_run *run = open_on(mem_disk_new(), is_narrow, cache_bytes);
    let_pass(run, QUIET_NS); /* the compaction after a start would seal a segment */
    for (uint64_t segments = 3; segments <= 11; segments += 2) {
        fill(run, segments, 10);
        settle(run);
    }
    ck_assert_uint_eq(tables_of(run)->count, 2);
    ck_assert_uint_gt(tables_of(run)->list[0]->file.header.pages, 1);
    return run;
}

static bool is_found(struct bucket_run *run, uint32_t number)
{
    const struct uuid id = id_of(number);
    const struct msg reply = ask(run, &(struct msg){.tag = TAG_get_req, .u.get_req.event_id = id});
    struct span list = reply.u.events_reply.events;
    struct rec_stored_event event;
    if (reply.tag != TAG_events_reply ||
        (rec_next_stored_event(&list, &event) == ERR_OK && !uuid_equal(&event.event_id, &id)))
        ck_abort_msg("a wrong reply for event %u", number);
    return reply.u.events_reply.count > 0;
}

static void check_ids(struct bucket_run *run, uint32_t count, uint32_t step)
{
    for (uint32_t number = 0; number < count; number += step) {
        if (!is_found(run, number))
            ck_abort_msg("event %u isn't found", number);
    }
    ck_assert(!is_found(run, NEW_ID));
}

struct table_dir {
    struct mem_disk *mem;
    uint64_t bytes;
};

static void add_file(void *ctx, const char *name)
{
    struct table_dir *dir = ctx;
    char path[TABLE_PATH_LEN];
    snprintf(path, sizeof path, TABLES_DIR "/%s", name);
    dir->bytes += mem_disk_bytes(dir->mem, path)->len;
}

static uint64_t bytes_on_disk(const struct bucket_run *run)
{
    struct table_dir dir = {.mem = run->mem};
    ck_assert_int_eq(run->mem->disk.ops->list(&run->mem->disk, TABLES_DIR, add_file, &dir), ERR_OK);
    return dir.bytes;
}

START_TEST(each_id_is_found_and_a_repeated_append_stores_nothing)
{
    struct bucket_run *run = open_settled(_i / 2 != 0, _i % 2 != 0 ? 1U << 20 : 0);
    check_ids(run, run->appended, _i == 0 ? 1 : 5);
    restart(run);
    ck_assert_uint_eq(tables_of(run)->count, 2);
    ck_assert((tables_of(run)->list[0]->file.filter != NULL) == (_i % 2 != 0));
    for (uint32_t number = 0; number < run->appended; number += 17)
        ck_assert_uint_eq(append_id(run, number, 10), number);
    ck_assert_uint_eq(bytes_on_disk(run), stats_of(run).table_bytes);
    ck_assert_uint_eq(stats_of(run).tables_damaged, 0);
    bucket_run_free(run);
}
END_TEST

/* One job reads a page of each table without a filter. For a hit, one more reads the segment's
 * header and the event. */
START_TEST(a_lookup_reads_no_index_and_never_blocks)
{
    struct bucket_run *run = open_settled(false, _i != 0 ? 1U << 20 : 0);
    const struct pager *pager = &run->bucket->pager;
    run->index_unreadable = run->mem->cold = true;
    run->mem->reads = (struct mem_reads){0};
    ck_assert(!is_found(run, NEW_ID));
    ck_assert_uint_eq(run->mem->reads.bytes, _i != 0 ? 0 : 2 * sizeof(struct table_page));
    ck_assert_uint_le(run->mem->reads.jobs, 1);
    ck_assert(is_found(run, 0));
    ck_assert_uint_le(run->mem->reads.jobs, _i != 0 ? 2 : 3);
    run->mem->cold = false;
    for (uint32_t number = 0; number < run->appended; number += 29) {
        const uint64_t reads = pager->reads;
        ck_assert(is_found(run, number));
        ck_assert_uint_le(pager->reads - reads, 6);
    }
    ck_assert_uint_eq(run->mem->reads.blocking, 0);
    run->index_unreadable = false;
    bucket_run_free(run);
}
END_TEST

/* The query's second field is the oldest segment that may have the id. */
START_TEST(a_search_goes_back_to_its_bound_and_no_further)
{
    struct bucket_run *run = open_settled(_i != 0, 0);
    struct fetcher fetcher = {0};
    struct event_view event;
    for (uint32_t number = 0; number < run->appended; number += 31) {
        const struct uuid id = id_of(number);
        struct event_search search = {.left = run->bucket->segments.count};
        uint64_t segment = 0;
        uint32_t offset = 0;
        ck_assert_int_eq(
            segments_find_event(&run->bucket->segments, &id, &search, &segment, &offset), ERR_OK);
        for (uint32_t beyond = 0; beyond < 2; beyond++) {
            const struct id_query query = {&id, (uint32_t)segment + beyond, 1};
            ck_assert_int_eq(by_id_find(&run->bucket->events.scans, &fetcher, query, &event),
                             beyond != 0 ? ERR_NOTFOUND : ERR_OK);
        }
    }
    fetcher_release(&fetcher);
    bucket_run_free(run);
}
END_TEST

/* Each narrow hash has entries in most segments, and therefore on several pages. A narrow hash lies
 * in the top byte. A hit has the offsets of one segment's events, or a `count` of 0 for one entry
 * that leaves them to the index. */
START_TEST(a_seek_visits_the_same_segments_in_both_directions)
{
    struct bucket_run *run = open_settled(true, 0);
    struct tables *tables = tables_of(run);
    struct lookup_table *table = tables->list[0];
    const uint32_t end = table_range_of(table).to;
    uint64_t offsets = 0;
    for (uint64_t hash = 0; hash < 256; hash++) {
        uint32_t seen[2] = {0};
        for (unsigned backward = 0; backward < 2; backward++) {
            struct table_hit hit;
            for (uint32_t at = backward ? end - 1 : 0;
                 at < end && tables_seek(tables, table, hash << 56, at, backward, &hit) == ERR_OK;
                 at = backward ? hit.segment - 1 : hit.segment + 1) {
                seen[backward] |= 1U << hit.segment;
                offsets += hit.count > 0 ? hit.count : 1;
            }
        }
        ck_assert_uint_eq(seen[0], seen[1]);
    }
    ck_assert_uint_eq(offsets, 2 * table->file.header.entries);
    bucket_run_free(run);
}
END_TEST

/* Larger segments have more than TABLE_GROUP_MAX events for some narrow hashes. */
START_TEST(a_large_group_leaves_the_offsets_to_the_index)
{
    struct bucket_run *run = bucket_run_new();
    run->config.segment_bytes = 256U << 10;
    term_space_narrow(&run->config.cluster_id);
    bucket_run_open(run);
    fill(run, 3, 0);
    settle(run);
    ck_assert_uint_lt(tables_of(run)->list[0]->file.header.entries, run->appended - 100);
    check_ids(run, run->appended, 7);
    bucket_run_free(run);
}
END_TEST

/* Case 1 rebuilds the tables from the compacted segments. */
START_TEST(a_compaction_hides_no_id)
{
    struct bucket_run *run = open_settled(false, 1U << 20);
    const uint32_t count = run->appended;
    const uint64_t erased = delete_in(run, "a", DELETION_STREAM, 0);
    settle(run);
    ck_assert(erased > 0 && run->bucket->reclaim.segments >= 10);
    if (_i != 0)
        tables_drop(tables_of(run), 0, UINT32_MAX);
    settle(run);
    const uint64_t events = stats_of(run).events;
    for (uint32_t number = 0; number < count; number += 3)
        ck_assert_uint_eq(append_id(run, number, 10), number);
    ck_assert_uint_eq(stats_of(run).events, events);
    ck_assert_uint_eq(stats_of(run).tables_damaged, 0);
    bucket_run_free(run);
}
END_TEST

enum harm { HEADER, PAGE, DIRECTORY, FILTER, SHORTENED, REMOVED, HARMS };

static void harm_table(struct bucket_run *run, enum harm harm)
{
    const struct table_file *file = &tables_of(run)->list[0]->file;
    const uint64_t directory = table_page_offset(file->header.pages);
    const uint64_t places[] = {[HEADER] = offsetof(struct table_header, entries),
                               [PAGE] = table_page_offset(1) + 100,
                               [DIRECTORY] = directory + table_directory_bytes(&file->header) - 3,
                               [FILTER] = table_file_bytes(&file->header) - 1};
    if (harm == REMOVED)
        ck_assert_int_eq(run->mem->disk.ops->unlink(&run->mem->disk, file->path), ERR_OK);
    else if (harm == SHORTENED)
        mem_disk_resize(run->mem, file->path, table_page_offset(1));
    else
        mem_disk_bytes(run->mem, file->path)->ptr[places[harm]] ^= 4;
}

/* A start finds the harm, or a lookup, or the check that follows the scrubber. A start takes a
 * removed table for one that was never built. A lookup reads only pages, and so misses harm to the
 * parts that are in memory. */
START_TEST(a_harmed_table_hides_no_id_and_is_rebuilt)
{
    const enum harm harm = (enum harm)(_i % HARMS);
    const bool restarts = _i / HARMS == 0, checks = _i / HARMS == 1;
    struct bucket_run *run = open_settled(false, 1U << 20);
    run->bucket->id_jobs.scheduler.config.check_bytes_per_s = 1U << 20;
    harm_table(run, harm);
    if (restarts)
        restart(run);
    if (checks)
        scheduler_check(&run->bucket->id_jobs.scheduler);
    else
        check_ids(run, run->appended, 11);
    settle(run);
    const bool is_noticed =
        restarts ? harm != REMOVED : checks || harm == PAGE || harm >= SHORTENED;
    ck_assert_uint_eq(stats_of(run).tables_damaged, is_noticed);
    check_ids(run, run->appended, 11);
    bucket_run_free(run);
}
END_TEST

START_TEST(a_merge_replaces_a_corrupt_input)
{
    struct bucket_run *run = open_settled(false, 1U << 20);
    harm_table(run, PAGE);
    run->bucket->id_jobs.scheduler.merge_retry.due_ns = run->now_ns + 1;
    fill(run, 14, 2000);
    mem_disk_bytes(run->mem, "segments/0000000011/index.eidx")->ptr[INDEX_PAGE + 70] ^= 1;
    settle(run);
    ck_assert_uint_eq(stats_of(run).tables_damaged, 1);
    check_ids(run, run->appended, 3);
    bucket_run_free(run);
}
END_TEST

/* The other log has the same disk id and as many segments, so only its hash chain differs. Such a
 * table is dropped, but doesn't count as corrupt. */
START_TEST(the_table_of_another_log_is_not_used)
{
    struct bucket_run *runs[2];
    for (uint32_t i = 0; i < 2; i++) {
        runs[i] = open_on(mem_disk_new(), false, 0);
        runs[i]->appended = 100 * i;
        fill(runs[i], 3, 2000);
        let_pass(runs[i], WITHIN_NS / 16);
        ck_assert_uint_eq(tables_of(runs[i])->count, 1);
    }
    const char *path = tables_of(runs[0])->list[0]->file.path;
    const struct buf *other = mem_disk_bytes(runs[1]->mem, path);
    mem_disk_resize(runs[0]->mem, path, other->len);
    memcpy(mem_disk_bytes(runs[0]->mem, path)->ptr, other->ptr, other->len);
    restart(runs[0]);
    ck_assert_uint_eq(tables_of(runs[0])->count + stats_of(runs[0]).tables_damaged, 0);
    check_ids(runs[0], runs[0]->appended, 1);
    bucket_run_free(runs[0]);
    bucket_run_free(runs[1]);
}
END_TEST

/* Case 1 fails the operation instead. No fault costs a table that was complete. */
START_TEST(a_power_cut_at_each_operation_of_a_merge)
{
    struct bucket_run *run = open_settled(false, 1U << 20);
    run->bucket->id_jobs.scheduler.merge_retry.due_ns = UINT64_MAX;
    fill(run, 13, 2000);
    for (uint64_t at = 1, ops = UINT64_MAX; at <= ops; at++) {
        struct bucket_run *cut = open_on(mem_disk_copy(run->mem), false, 1U << 20);
        const uint64_t before = cut->mem->ops;
        *(_i == 0 ? &cut->mem->crash_at : &cut->mem->fail_at) = before + at;
        cut->mem->fail_with = at % 2 != 0 ? ERR_IO : ERR_FULL;
        let_pass(cut, WITHIN_NS / 16);
        if (cut->mem->ops < before + at)
            ops = 0;
        struct bucket_run *after = open_on(mem_disk_crash(cut->mem, at), false, 1U << 20);
        ck_assert_uint_ge(tables_of(after)->covered, 10);
        check_ids(after, run->appended, 23);
        settle(after);
        ck_assert_uint_eq(bytes_on_disk(after), stats_of(after).table_bytes);
        ck_assert_uint_eq(stats_of(after).tables_damaged, 0);
        bucket_run_free(after);
        ck_assert(ops > 0 || at > 15);
        free_crashed(cut);
    }
    bucket_run_free(run);
}
END_TEST

START_TEST(new_segments_get_a_table_during_a_wide_merge)
{
    struct bucket_run *run = open_on(mem_disk_new(), false, 1U << 20);
    struct table_jobs *jobs = &run->bucket->id_jobs;
    jobs->piece_bytes = 1;
    jobs->scheduler.merge_retry.due_ns = run->now_ns + 1;
    fill(run, 33, 300);
    while (jobs->depth == 0 || table_width(&jobs->stack[0]->id) < 32)
        let_pass(run, 10000);
    jobs->scheduler.merge_retry.due_ns = run->now_ns + 1;
    fill(run, 35, 2000);
    while (tables_uncovered(tables_of(run)) > 0) {
        let_pass(run, 10000);
        table_jobs_check_invariants(jobs);
    }
    ck_assert(jobs->depth == 1 && table_width(&jobs->stack[0]->id) == 32);
    check_ids(run, run->appended, 13);
    settle(run);
    ck_assert_uint_le(tables_of(run)->count, 2);
    check_ids(run, run->appended, 13);
    bucket_run_free(run);
}
END_TEST

/* Case 1 lets time pass, in which the bucket checks the free space. In case 2, the bucket has no
 * tags any more, and has removed its last table of tags (terms) for lack of space. */
START_TEST(tables_give_their_room_to_appends)
{
    struct bucket_run *run = open_settled(false, 1U << 20);
    const char payload[2000] = {0};
    const struct rec_new_event event = {.stream = span_str("z"),
                                        .name = span_str("e"),
                                        .payload = span_of(payload, sizeof payload)};
    run->bucket->term_jobs.scheduler.has_made_room = _i == 2;
    run->mem->capacity = UINT32_MAX;
    run->mem->capacity -= run->disk_ops.room(&run->mem->disk) - 30000;
    while (store(run, bucket_run_key(0), run->appended, event, NULL).tag == TAG_append_reply) {
        run->appended++;
        let_pass(run, _i == 1 ? WITHIN_NS : 0);
    }
    ck_assert_uint_eq(bytes_on_disk(run), 0);
    check_ids(run, run->appended, 11);
    run->mem->capacity = 0;
    let_pass(run, QUIET_NS);
    ck_assert_uint_ge(tables_of(run)->covered, 10);
    bucket_run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("tables");
    tcase_add_loop_test(tcase, each_id_is_found_and_a_repeated_append_stores_nothing, 0, 4);
    tcase_add_loop_test(tcase, a_lookup_reads_no_index_and_never_blocks, 0, 2);
    tcase_add_loop_test(tcase, a_search_goes_back_to_its_bound_and_no_further, 0, 2);
    tcase_add_test(tcase, a_seek_visits_the_same_segments_in_both_directions);
    tcase_add_test(tcase, a_large_group_leaves_the_offsets_to_the_index);
    tcase_add_loop_test(tcase, a_compaction_hides_no_id, 0, 2);
    tcase_add_loop_test(tcase, a_harmed_table_hides_no_id_and_is_rebuilt, PAGE, PAGE + 1);
    SLOW(tcase_add_loop_test(tcase, a_harmed_table_hides_no_id_and_is_rebuilt, 0, 3 * HARMS));
    tcase_add_test(tcase, a_merge_replaces_a_corrupt_input);
    tcase_add_test(tcase, the_table_of_another_log_is_not_used);
    SLOW(tcase_add_loop_test(tcase, a_power_cut_at_each_operation_of_a_merge, 0, 2));
    tcase_add_test(tcase, new_segments_get_a_table_during_a_wide_merge);
    tcase_add_loop_test(tcase, tables_give_their_room_to_appends, 0, 3);
    return run_case(tcase);
}
