/* Tests sorted runs in one bucket: what readers get, what loading a stream costs, and how runs
 * follow merges, deletions and settings. Runs are derived copies of sealed segments, merged as in
 * an LSM tree. A stream's record in a run has its events or, depending on run_content, only their
 * addresses.
 *
 * model_fill appends to 24 streams until the log has so many segments, and model_check compares all
 * streams with a model. Merges and compactions are over after QUIET_NS, which model_check_merged
 * asserts. is_in_runs(model, stream, version) searches the runs' files for an event's payload.
 *
 * A bucket is one log, in files called segments, and a run *covers* a range of them; runs_end is
 * the first that none covers. model_erase(model, stream, version) erases an event, model_trim moves
 * a stream's first version, and compaction follows within WITHIN_NS (one second). On a `cold` disk,
 * `jobs` counts background reads, and `blocking` those that would have stalled the bucket's thread.
 * Chances are in millionths. */
#include "tests/unit/bucketd/runs_model.h"
#include "tests/unit/run.h"

static void do_anything(struct model *model, struct prng *prng)
{
    /* A few streams get far more events than a stream record holds. */
    const uint32_t i = (uint32_t)prng_below(prng, prng_chance(prng, 700000) ? 2 : MODEL_STREAMS);
    const struct model_stream *stream = &model->streams[i];
    const uint64_t what = prng_below(prng, 1000), version = prng_below(prng, stream->next + 1);
    if (what < 800)
        model_append(model, i, prng_chance(prng, 20000) ? LARGE_BYTES : SMALL_BYTES);
    else if (what < 810 && version < stream->next)
        model_erase(model, i, version);
    else if (what < 815)
        model_trim(model, i, i == 0 ? version / 8 : version);
    else if (what < 818)
        restart(model->run);
    else if (what < 850)
        let_pass(model->run, prng_chance(prng, 50000) ? WITHIN_NS : 100000);
    else
        model_check_range(model, i, prng_chance(prng, 200000) ? UINT64_MAX : version,
                          prng_chance(prng, 500000), prng_range(prng, 1, 400));
}

START_TEST(readers_get_what_was_stored_whatever_runs_there_are)
{
    struct prng prng = {.state = (uint64_t)_i + 1};
    struct model *model = model_new(_i % 2 == 0 ? RUN_CONTENT_EVENTS : RUN_CONTENT_ADDRESSES);
    model->run->mem->cold = _i / 2 % 2 == 1;
    model->run->config.compression = _i / 4 % 2 == 1;
    model->run->config.index_cache_bytes = _i % 3 == 2 ? 64U << 10 : 1U << 30;
    restart(model->run);
    for (unsigned step = 0; step < 1500; step++) {
        do_anything(model, &prng);
        runs_check_invariants(runs_of(model));
    }
    let_pass(model->run, QUIET_NS);
    model_check(model);
    model_check_merged(model);
    ck_assert_uint_eq(stats_of(model->run).runs_damaged, 0);
    model_free(model);
}
END_TEST

/* The load takes one background read for the runs' directories, and one for the stream records. */
START_TEST(a_cold_load_reads_no_covered_segment)
{
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    struct bucket_run *run = model->run;
    for (uint64_t segments = 2; segments <= 9; segments++) {
        model_fill(model, segments);
        let_pass(run, QUIET_NS);
    }
    ck_assert(runs_of(model)->count == 2 && runs_end(runs_of(model)) == 8);
    restart(run);
    run->mem->cold = true;
    run->index_opens = run->data_reads = 0;
    run->mem->reads = (struct mem_reads){0};
    model_check_range(model, MODEL_STREAMS / 2, 0, false, MODEL_VERSIONS);
    ck_assert_uint_le(run->data_reads, 2); /* an event may lie in the open segment */
    ck_assert_uint_le(run->mem->reads.jobs, 2 + run->data_reads);
    model_check_range(model, MODEL_STREAMS / 2, UINT64_MAX, true, MODEL_VERSIONS);
    ck_assert_uint_eq(run->mem->reads.blocking + run->index_opens, 0);
    model_free(model);
}
END_TEST

START_TEST(the_check_of_a_version_reads_no_covered_index)
{
    struct model *model = model_new(_i == 0 ? RUN_CONTENT_EVENTS : RUN_CONTENT_ADDRESSES);
    bucket_run_append(model->run, 0, "old", 1);
    model_fill(model, 8);
    let_pass(model->run, QUIET_NS);
    ck_assert_uint_eq(stats_of(model->run).uncovered_segments, 0);
    restart(model->run);
    model->run->index_opens = 0;
    bucket_run_append(model->run, 0, "old", 1);
    bucket_run_append(model->run, 0, "new", 1);
    ck_assert_uint_eq(bucket_run_scan(model->run, 0, "old", 0, false, 10).last, 1);
    ck_assert_uint_eq(model->run->index_opens, 0);
    model_free(model);
}
END_TEST

START_TEST(a_log_without_runs_gets_them_at_the_configured_rate)
{
    struct model *model = model_new(RUN_CONTENT_NONE);
    model_fill(model, 40);
    ck_assert_uint_eq(stats_of(model->run).runs, 0);
    model->run->config.merge_bytes_per_s = 100000;
    model_restart(model, RUN_CONTENT_EVENTS);
    let_pass(model->run, WITHIN_NS);
    /* The start itself writes to the log, which slows the first pieces. */
    const uint64_t before = stats_of(model->run).merged_bytes;
    let_pass(model->run, WITHIN_NS);
    const uint64_t bytes = stats_of(model->run).merged_bytes - before;
    ck_assert_uint_gt(bytes, 100000 - 2 * model->run->config.run_file_bytes);
    ck_assert_uint_lt(bytes, 100000 + 2 * model->run->config.run_file_bytes);
    model_check(model);
    let_pass(model->run, 60 * WITHIN_NS);
    model_check_merged(model);
    ck_assert_uint_lt(stats_of(model->run).merged_bytes, 4 * stats_of(model->run).disk_bytes);
    model_check(model);
    model_free(model);
}
END_TEST

START_TEST(runs_of_other_content_are_replaced)
{
    struct model *model = model_new(RUN_CONTENT_ADDRESSES);
    model_fill(model, 6);
    const enum run_content contents[] = {RUN_CONTENT_EVENTS, RUN_CONTENT_ADDRESSES,
                                         RUN_CONTENT_EVENTS, RUN_CONTENT_NONE};
    for (unsigned i = 0; i < 4; i++) {
        model_restart(model, contents[i]);
        let_pass(model->run, QUIET_NS);
        ck_assert(is_in_runs(model, 0, 0) == (contents[i] == RUN_CONTENT_EVENTS));
        ck_assert((run_dir_of(model->run->mem, (struct span){0}).files == 0) == (i == 3));
        model_check(model);
    }
    model_free(model);
}
END_TEST

/* A *sweep* removes the files of runs that the bucket no longer uses. */
START_TEST(a_sweep_leaves_the_files_of_others)
{
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    struct disk *disk = &model->run->mem->disk;
    struct file *file;
    model_fill(model, 3);
    let_pass(model->run, QUIET_NS);
    ck_assert_int_eq(disk->ops->open(disk, RUNS_DIR "/other", OPEN_CREATE, &file), ERR_OK);
    disk->ops->close(disk, file);
    model_restart(model, RUN_CONTENT_NONE);
    let_pass(model->run, QUIET_NS);
    ck_assert_uint_eq(run_dir_of(model->run->mem, (struct span){0}).files, 0);
    ck_assert_ptr_nonnull(mem_disk_bytes(model->run->mem, RUNS_DIR "/other"));
    model_free(model);
}
END_TEST

static int compare_numbers(const void *a, const void *b)
{
    return (*(const uint64_t *)a > *(const uint64_t *)b) -
           (*(const uint64_t *)a < *(const uint64_t *)b);
}

/* Gives the first two streams names of one hash. */
static void name_alike(struct model *model)
{
    const uint32_t count = 300000;
    uint64_t *all = malloc(count * sizeof *all);
    ck_assert_ptr_nonnull(all);
    for (uint32_t i = 0; i < count; i++) {
        char name[16];
        snprintf(name, sizeof name, "n%u", i);
        all[i] = (uint64_t)run_hash(&model->run->bucket->salt, 0, span_str(name)) << 32 | i;
    }
    qsort(all, count, sizeof *all, compare_numbers);
    uint32_t at = 0;
    while (all[at] >> 32 != all[at + 1] >> 32)
        ck_assert_uint_lt(++at, count - 1);
    for (uint32_t k = 0; k < 2; k++)
        snprintf(model->streams[k].name, sizeof model->streams[k].name, "n%u",
                 (uint32_t)all[at + k]);
    free(all);
}

START_TEST(streams_of_one_hash_stay_apart)
{
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    name_alike(model);
    model_fill(model, 9);
    let_pass(model->run, QUIET_NS);
    model_erase(model, 1, 0);
    let_pass(model->run, QUIET_NS);
    ck_assert(is_in_runs(model, 0, 0) && !is_in_runs(model, 1, 0) && is_in_runs(model, 1, 1));
    model_check(model);
    ck_assert_uint_eq(stats_of(model->run).runs_damaged, 0);
    model_free(model);
}
END_TEST

START_TEST(an_erasure_rewrites_only_its_records)
{
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    model_fill(model, 9);
    let_pass(model->run, QUIET_NS);
    const uint64_t merged = stats_of(model->run).merged_bytes;
    model_trim(model, 2, 2);
    model_erase(model, 2, 0); /* a trimmed event can still be erased */
    model_erase(model, 3, 1);
    model_check(model);
    ck_assert(is_in_runs(model, 2, 0) && is_in_runs(model, 3, 1));
    let_pass(model->run, QUIET_NS);
    ck_assert(!is_in_runs(model, 2, 0) && !is_in_runs(model, 3, 1) && is_in_runs(model, 3, 0));
    ck_assert_uint_lt(stats_of(model->run).merged_bytes, merged + merged / 8);
    restart(model->run);
    model_check(model);
    model_free(model);
}
END_TEST

/* Fills segments with all streams but the first, and lets the merges end. */
static void fill_others(struct model *model, uint64_t segments)
{
    for (uint32_t i = 0; bucket_run_segments(model->run) < segments; i++)
        model_append(model, 1 + (i % (MODEL_STREAMS - 1)), 600);
    let_pass(model->run, QUIET_NS);
}

/* Returns stream 0's record in the oldest run. Its spans aren't valid. */
static struct stream_record first_record(struct model *model, const struct run_file **ret_file)
{
    struct run_reader reader = {0};
    struct stream_record record;
    const struct run *run = runs_of(model)->list;
    const uint32_t hash = run_hash(&runs_of(model)->segments->salt, 0, span_str("s0"));
    *ret_file = run_file_at(run, run_find_file(run, hash));
    run_reader_begin(&reader, *ret_file, hash);
    ck_assert_int_eq(run_reader_next(&reader, &model->run->mem->disk, &record), ERR_OK);
    ck_assert(span_equal(record.name, span_str("s0")));
    run_reader_release(&reader);
    return record;
}

/* Stream 0 lies only in the first run. A merge that compressed it again would notice that
 * compression is now on. It is unpacked only if compression is now off. */
START_TEST(a_stream_that_one_input_has_is_copied_as_it_is)
{
    const bool compressed = _i & 1, compresses = _i & 2;
    const struct run_file *file;
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    model->run->config.compression = compressed;
    restart(model->run);
    for (unsigned i = 0; i < 8; i++)
        model_append(model, 0, 600);
    fill_others(model, 3);
    const struct stream_record before = first_record(model, &file);
    ck_assert(before.count == 8 && stream_record_is_compressed(&before) == compressed);
    model->run->config.compression = compresses;
    restart(model->run);
    fill_others(model, 5);
    const struct stream_record after = first_record(model, &file);
    ck_assert(file->header.id.to == 4 && after.count == 8);
    ck_assert_uint_eq(after.stored.len, compresses ? before.stored.len : before.items_len);
    model_check(model);
    ck_assert_uint_eq(stats_of(model->run).runs_damaged, 0);
    model_free(model);
}
END_TEST

/* Either the stream has a flipped bit in the run, or one of its events is erased. */
START_TEST(a_copy_takes_along_neither_corruption_nor_erased_content)
{
    const struct run_file *file;
    char text[MARK_LEN];
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    for (unsigned i = 0; i < 8; i++)
        model_append(model, 0, 600);
    fill_others(model, 3);
    (void)first_record(model, &file);
    const struct span mark = mark_of(model->streams[0].ids[3], text);
    const struct buf *bytes = mem_disk_bytes(model->run->mem, file->path);
    if (_i == 0)
        *(uint8_t *)memmem(bytes->ptr, bytes->len, mark.ptr, mark.len) ^= 1;
    else
        model_erase(model, 0, 3);
    let_pass(model->run, QUIET_NS);
    fill_others(model, 7);
    ck_assert_uint_eq(first_record(model, &file).count, 8);
    ck_assert_uint_ge(file->header.id.to, 4);
    ck_assert_uint_eq(stats_of(model->run).runs_damaged, _i == 0);
    ck_assert(is_in_runs(model, 0, 3) == (_i == 0));
    model_check(model);
    model_free(model);
}
END_TEST

/* Makes an item of noise, runs of one byte, and pieces of earlier items, in lengths on both sides
 * of those at which lz4 needs further bytes. */
static void add_random_item(struct buf *items, struct prng *prng)
{
    const size_t begin = items->len;
    buf_append_zeros(items, sizeof(struct run_address));
    for (uint64_t pieces = prng_below(prng, 6); pieces > 0; pieces--) {
        const size_t len = prng_range(prng, 1, prng_chance(prng, 200000) ? 600 : 30);
        const uint64_t kind = prng_below(prng, 4), from = prng_below(prng, items->len);
        uint8_t *to = buf_extend(items, len);
        for (size_t i = 0; i < len; i++)
            to[i] = kind == 0 ? (uint8_t)prng_below(prng, 256) : items->ptr[from + (kind > 1) * i];
    }
    store_u32(items->ptr + begin, (uint32_t)(items->len - begin));
}

/* stream_record_compress may reuse the compressed block of a stream record's first items (`known`),
 * and compress only the new ones. That must cost at most 5 % more bytes than compressing afresh. */
START_TEST(a_block_that_grows_unpacks_to_its_items_and_stays_small)
{
    struct prng prng = {.state = 1};
    struct buf items = {0}, known = {0}, unpacked = {0};
    uint64_t grown_bytes = 0, fresh_bytes = 0, grown = 0;
    char block[STREAM_RECORD_BYTES_MAX];
    for (unsigned round = 0; round < 200; round++) {
        items.len = known.len = 0;
        for (uint32_t count = 0; items.len < STREAM_RECORD_BYTES_MAX / 4;) {
            for (uint64_t more = prng_below(&prng, 4); more > 0; more--, count++)
                add_random_item(&items, &prng);
            struct stream_record fresh = {
                .count = count, .items_len = (uint32_t)items.len, .stored = buf_span(&items)};
            struct stream_record record = fresh;
            stream_record_compress(&fresh, (struct span){0}, block);
            stream_record_compress(&record, buf_span(&known), block);
            fresh_bytes += fresh.stored.len;
            grown_bytes += record.stored.len;
            grown += known.len > 0;
            known.len = unpacked.len = 0;
            if (stream_record_is_compressed(&record))
                buf_append_span(&known, record.stored);
            ck_assert(stream_record_unpack(&record, &unpacked) == ERR_OK &&
                      span_equal(record.stored, buf_span(&items)));
        }
    }
    ck_assert_uint_gt(grown, 2000);
    ck_assert_uint_le(grown_bytes, fresh_bytes + fresh_bytes / 20);
    buf_release(&items);
    buf_release(&known);
    buf_release(&unpacked);
}
END_TEST

START_TEST(runs_shrink_with_the_log)
{
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    model->run->config.segment_bytes = 128U << 10;
    restart(model->run);
    model_fill(model, 8);
    let_pass(model->run, QUIET_NS);
    const uint64_t before = runs_of(model)->copied_bytes;
    for (uint32_t i = 0; i < MODEL_STREAMS; i++)
        model_trim(model, i, model->streams[i].next - 1);
    let_pass(model->run, 2 * QUIET_NS);
    ck_assert_uint_le(runs_of(model)->copied_bytes, before / 4);
    const uint64_t merged = stats_of(model->run).merged_bytes;
    let_pass(model->run, 10 * QUIET_NS);
    ck_assert_uint_eq(stats_of(model->run).merged_bytes, merged);
    model_check_merged(model);
    model_check(model);
    model_free(model);
}
END_TEST

/* `void_reads` counts the reads that met a stale address. The run is rebuilt once they have cost as
 * much as that does. */
START_TEST(addresses_that_compaction_has_moved_are_renewed_when_that_pays)
{
    struct model *model = model_new(RUN_CONTENT_ADDRESSES);
    model_fill(model, 9);
    for (uint64_t version = 0; version < model->streams[0].next; version++)
        model_erase(model, 0, version);
    let_pass(model->run, QUIET_NS);
    const uint64_t merges = stats_of(model->run).merges;
    model_check(model);
    ck_assert_uint_gt(runs_of(model)->list[0].void_reads, 0);
    for (unsigned times = 0; stats_of(model->run).merges == merges; times++) {
        ck_assert_uint_lt(times, 50);
        model_check(model);
        let_pass(model->run, WITHIN_NS);
    }
    model_check(model);
    ck_assert_uint_eq(runs_of(model)->list[0].void_reads, 0);
    ck_assert_uint_eq(stats_of(model->run).runs_damaged, 0);
    model_free(model);
}
END_TEST

/* A run's file has a directory from hashes to stream records, whose pages the index cache holds.
 * `pinned_bytes` is the part of the cache that can't be evicted. */
START_TEST(directories_stay_within_the_index_cache)
{
    struct model *model = model_new(RUN_CONTENT_EVENTS);
    model_fill(model, 17);
    let_pass(model->run, QUIET_NS);
    ck_assert_uint_gt(run_file_count(runs_of(model)->list), 8);
    model->run->config.index_cache_bytes = 20000;
    restart(model->run);
    model_check(model);
    const struct index_cache *cache = &runs_of(model)->segments->cache;
    bucket_turn(model->run->bucket);
    ck_assert_uint_gt(cache->bytes, cache->pinned_bytes);
    ck_assert_uint_le(cache->bytes, 20000);
    model_free(model);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("runs");
    tcase_add_loop_test(tcase, readers_get_what_was_stored_whatever_runs_there_are, 5, 7);
    SLOW(tcase_add_loop_test(tcase, readers_get_what_was_stored_whatever_runs_there_are, 8, 32));
    tcase_add_test(tcase, a_cold_load_reads_no_covered_segment);
    tcase_add_loop_test(tcase, the_check_of_a_version_reads_no_covered_index, 0, 2);
    tcase_add_test(tcase, a_log_without_runs_gets_them_at_the_configured_rate);
    tcase_add_test(tcase, runs_of_other_content_are_replaced);
    tcase_add_test(tcase, a_sweep_leaves_the_files_of_others);
    tcase_add_test(tcase, streams_of_one_hash_stay_apart);
    tcase_add_test(tcase, an_erasure_rewrites_only_its_records);
    tcase_add_test(tcase, runs_shrink_with_the_log);
    tcase_add_test(tcase, addresses_that_compaction_has_moved_are_renewed_when_that_pays);
    tcase_add_test(tcase, directories_stay_within_the_index_cache);
    tcase_add_loop_test(tcase, a_stream_that_one_input_has_is_copied_as_it_is, 0, 4);
    tcase_add_loop_test(tcase, a_copy_takes_along_neither_corruption_nor_erased_content, 0, 2);
    tcase_add_test(tcase, a_block_that_grows_unpacks_to_its_items_and_stays_small);
    return run_case(tcase);
}
