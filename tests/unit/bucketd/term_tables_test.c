/* Tests the lookup tables of *terms* (the hashes of tags), each of which covers many sealed
 * segments: what queries and conditions cost with them, that no fault hides a match, and that
 * erased tags leave them.
 *
 * Tags are bits. of_tags(key, bits) asks for events that have all those tags, under one key or,
 * with KEYS, under any. read_range and check_condition compare a query, or an append's condition,
 * with a brute-force search of `known`. The latter returns whether the leader's search exceeded its
 * budget.
 *
 * A bucket is one log, in files called segments. A table has a term's segments and offsets, and may
 * have a filter in memory that spares the read of a page. `add` appends an event and notes it in
 * `known`; tag bit n is the text "t:n". ask_at_random checks random queries and conditions.
 * `pager.reads` counts reads, and on a `cold` disk `jobs` counts background round trips.
 * `reclaim.segments` counts compacted segments, and `deletions.done.idx` rises when erasures are
 * reported as done. */
#include "bucketd/core/bucket_internal.h"
#include "tests/unit/bucketd/queries_model.h"
#include "tests/unit/run.h"

#define MINUTE_NS (HOUR_NS / 60)
/* The tags of open_sparse: every event has COMMON, every 13th RARE, one ONCE, and none NEVER. */
enum { COMMON = 1, RARE = 2, ONCE = 4, NEVER = 8 };
#define RARE_STEP 13U

static struct tables *terms(void)
{
    return &run->bucket->terms;
}

static void settle(uint64_t ns)
{
    let_pass(run, ns);
    table_jobs_check_invariants(&run->bucket->term_jobs);
    ck_assert_uint_le(tables_uncovered(terms()), 1);
}

/* Opens a bucket without caches, so no table has a filter, and each page that is needed counts as a
 * read. */
static void open_sparse(unsigned events)
{
    open_bucket(3, false, 16U << 10);
    run->config.run_content = RUN_CONTENT_NONE;
    run->config.cache_bytes = run->config.index_cache_bytes = 0;
    restart(run);
    for (unsigned i = 0; i < events; i++) {
        const uint32_t tags = COMMON | (i % RARE_STEP == 1 ? RARE : 0) | (i == 2 ? ONCE : 0);
        add((struct sent){.tags = tags}, PAYLOAD_BYTES / 2);
        if (i % 4 == 3)
            bucket_run_settle(run);
        if (i % 40 == 39)
            let_pass(run, MINUTE_NS / 10);
    }
    settle(MINUTE_NS);
}

static uint64_t reads_of_query(uint32_t key, uint32_t tags, bool reverse)
{
    const struct question question = of_tags(key, tags);
    struct range range = all_from(0);
    if (reverse)
        range = (struct range){UINT64_MAX, 0, range.count, range.bytes, true};
    const uint64_t reads = run->bucket->pager.reads;
    ck_assert(read_range(&question, range));
    return run->bucket->pager.reads - reads;
}

static void erase(const struct sent *event)
{
    send_deletion(event, false);
    bucket_run_settle(run);
}

struct file_search {
    uint8_t bytes[6]; /* the start of an entry, up to its segment */
    bool is_found;
};

static void search_file(void *ctx, const char *name)
{
    struct file_search *search = ctx;
    char path[2 * TABLE_PATH_LEN];
    snprintf(path, sizeof path, TABLES_DIR "/%s", name);
    const struct buf *file = mem_disk_bytes(run->mem, path);
    search->is_found |= memmem(file->ptr, file->len, search->bytes, sizeof search->bytes) != NULL;
}

/* Returns whether the file of any table still has the hash of the tag ONCE. */
static bool a_file_has_once(void)
{
    const uint64_t term = term_of_tag(&run->bucket->segments.term_space, NULL, span_str("t:2"));
    const struct table_entry entry = {.hash = table_hash_of(term), .more = table_more_of(term)};
    struct file_search search = {0};
    memcpy(search.bytes, &entry, sizeof search.bytes);
    ck_assert_int_eq(run->mem->disk.ops->list(&run->mem->disk, TABLES_DIR, search_file, &search),
                     ERR_OK);
    return search.is_found;
}

START_TEST(queries_and_conditions_equal_a_brute_force_search)
{
    open_bucket((uint64_t)_i, _i % 2 == 1, _i % 4 < 2 ? 16U << 10 : 48U << 10);
    run->config.index_cache_bytes = (uint64_t)(_i % 3 == 0) << 20;
    restart(run);
    is_stamped = false;
    fill(_i % 3 == 1 ? 100 : 0, 4);
    is_stamped = true;
    for (unsigned i = 0; i < 4; i++) {
        fill(320 >> i, 4);
        settle(MINUTE_NS);
    }
    ask_at_random(30, false);
    const struct table_file *file = &terms()->list[0]->file;
    for (uint32_t page = 0; page < file->header.pages; page++)
        mem_disk_bytes(run->mem, file->path)->ptr[table_page_offset(page) + 20] ^= 1;
    terms()->page_of = NULL;
    index_cache_evict(&terms()->segments->cache, 0);
    ask_at_random(10, false);
    ck_assert_uint_gt(terms()->damaged, 0);
    settle(MINUTE_NS);
    delete_some();
    ask_at_random(10, true);
    settle(2 * HOUR_NS);
    ask_at_random(25, true);
}
END_TEST

/* The reads to begin and to end a query don't count. A tag without events measures them. */
START_TEST(a_rare_tag_takes_one_read_for_each_event)
{
    const uint32_t key = _i / 2 == 0 ? 0 : KEYS, events = 260;
    open_sparse(events);
    (void)reads_of_query(key, RARE, _i % 2 == 1);
    const uint64_t none = reads_of_query(key, NEVER, _i % 2 == 1);
    ck_assert_uint_le(reads_of_query(key, RARE, _i % 2 == 1), none + (events / RARE_STEP) + 20);
    ck_assert_uint_le(reads_of_query(key, ONCE | COMMON, _i % 2 == 1), none + 20);
}
END_TEST

START_TEST(a_cold_query_opens_no_index_between_its_events)
{
    open_sparse(260);
    run->mem->cold = true;
    run->index_opens = 0;
    (void)reads_of_query(0, RARE, _i == 1);
    ck_assert_uint_le(run->index_opens, 6); /* only at the query's ends, not for its 20 events */
}
END_TEST

START_TEST(a_condition_on_a_new_tag_reads_all_tables_in_one_round_trip)
{
    const struct question never = of_tags(0, NEVER), other = of_tags(0, 2 * NEVER);
    const struct question once = of_tags(0, ONCE);
    open_sparse(100);
    while (terms()->count < 2) {
        add((struct sent){.tags = COMMON}, PAYLOAD_BYTES);
        settle(MINUTE_NS / 60);
    }
    run->config.index_cache_bytes = 64U << 20;
    restart(run);
    for (uint32_t i = 0; i < terms()->count; i++) {
        free(terms()->list[i]->file.filter);
        terms()->list[i]->file.filter = NULL;
    }
    ck_assert(!check_condition(&never, 0, false));
    run->mem->cold = true;
    run->mem->reads = (struct mem_reads){0};
    ck_assert(!check_condition(&other, 0, false));
    ck_assert_uint_le(run->mem->reads.bytes, terms()->count * sizeof(struct table_page));
    ck_assert_uint_le(run->mem->reads.jobs, 1);
    ck_assert_uint_eq(run->mem->reads.blocking, 0);
    run->mem->cold = false;
    ck_assert(!check_condition(&once, 0, false));
}
END_TEST

/* Case 1 puts the old table back, as when an older version has compacted the log. */
START_TEST(an_erased_tag_leaves_the_tables_before_it_is_gone)
{
    char path[TABLE_PATH_LEN];
    struct buf old = {0};
    open_sparse(60);
    ck_assert(a_file_has_once());
    memcpy(path, terms()->list[0]->file.path, sizeof path);
    buf_append_span(&old, buf_span(mem_disk_bytes(run->mem, path)));
    erase(&known[2]);
    if (_i == 1) {
        struct disk *disk = &run->mem->disk;
        struct file *file;
        settle(HOUR_NS);
        bucket_run_close(run);
        ck_assert_int_eq(
            tables_sweep(&(struct tables){.kind = TABLE_TERMS}, disk, (const char *const[]){NULL}),
            ERR_OK);
        ck_assert_int_eq(disk->ops->open(disk, path, OPEN_CREATE, &file), ERR_OK);
        ck_assert_int_eq(disk->ops->pwrite(disk, file, 0, old.ptr, old.len), ERR_OK);
        disk->ops->close(disk, file);
        bucket_run_open(run);
        ck_assert(terms()->count == 1 && a_file_has_once());
        erase(&known[known_count - 1]);
    }
    const uint64_t done = run->bucket->deletions.done.idx;
    while (run->bucket->deletions.done.idx == done) {
        const uint64_t next = bucket_turn(run->bucket);
        if (!mem_disk_run_job(run->mem, 0))
            run->now_ns = max_u64(next, run->now_ns + 1);
        ck_assert(_i == 1 || run->bucket->reclaim.segments == 0 || !a_file_has_once());
    }
    ck_assert(!a_file_has_once());
    settle(MINUTE_NS);
    ck_assert(!a_file_has_once());
    (void)reads_of_query(0, RARE, false);
    buf_release(&old);
}
END_TEST

/* Other events of the segment have the erased one's tag. The table keeps the segment's old
 * *edition* (file version), which shows that its offsets there are stale, and the queries must
 * still be right. */
START_TEST(a_table_stays_if_no_tag_is_lost_and_its_offsets_are_not_used)
{
    const struct question once = of_tags(0, ONCE);
    open_sparse(60);
    const struct table_segment before = terms()->list[0]->file.segments[0];
    erase(&known[0]);
    settle(HOUR_NS);
    ck_assert_uint_gt(run->bucket->reclaim.segments, 0);
    ck_assert_uint_eq(terms()->list[0]->file.segments[0].edition, before.edition);
    (void)reads_of_query(0, ONCE, false);
    (void)reads_of_query(0, RARE, true);
    (void)check_condition(&once, 0, false);
}
END_TEST

START_TEST(a_bucket_without_tags_has_no_such_tables)
{
    open_bucket(1, false, 16U << 10);
    for (unsigned i = 0; i < 60; i++) {
        add((struct sent){.tags = i == 40 ? ONCE : 0}, PAYLOAD_BYTES / 2);
        let_pass(run, MINUTE_NS / 60);
        ck_assert(i > 40 || (terms()->count == 0 && !stats_of(run).tables_merging));
    }
    settle(MINUTE_NS);
    restart(run);
    ck_assert_uint_gt(terms()->count, 0);
    (void)reads_of_query(KEYS, ONCE, false);
}
END_TEST

START_TEST(a_table_that_cannot_be_removed_holds_up_the_erasure_of_its_tag)
{
    open_sparse(60);
    run->no_unlink_in = TABLES_DIR;
    erase(&known[2]);
    let_pass(run, HOUR_NS);
    ck_assert(a_file_has_once());
    ck_assert_uint_eq(stats_of(run).rewritten_segments, 0);
    ck_assert_uint_eq(stats_of(run).erasures_waiting, 1);
    run->no_unlink_in = NULL;
    settle(HOUR_NS);
    ck_assert(!a_file_has_once());
    ck_assert_uint_eq(stats_of(run).rewritten_segments, 1);
    ck_assert_uint_eq(stats_of(run).erasures_waiting, 0);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("term_tables");
    tcase_set_timeout(tcase, 120);
    tcase_add_checked_fixture(tcase, NULL, teardown);
    SLOW(tcase_add_loop_test(tcase, queries_and_conditions_equal_a_brute_force_search, 0,
                             test_stride() > 1 ? 2 : 6));
    tcase_add_loop_test(tcase, a_rare_tag_takes_one_read_for_each_event, 0, 4);
    tcase_add_loop_test(tcase, a_cold_query_opens_no_index_between_its_events, 0, 2);
    tcase_add_test(tcase, a_condition_on_a_new_tag_reads_all_tables_in_one_round_trip);
    tcase_add_loop_test(tcase, an_erased_tag_leaves_the_tables_before_it_is_gone, 0, 2);
    tcase_add_test(tcase, a_table_stays_if_no_tag_is_lost_and_its_offsets_are_not_used);
    tcase_add_test(tcase, a_bucket_without_tags_has_no_such_tables);
    tcase_add_test(tcase, a_table_that_cannot_be_removed_holds_up_the_erasure_of_its_tag);
    return run_case(tcase);
}
