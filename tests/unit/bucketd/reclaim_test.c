/* Tests *rounds* (passes) of compaction in one bucket, in virtual time: when they come, how fast
 * they go, and that no fault lets one report an erasure as done too early. A round begins when an
 * erasure has waited for half of WITHIN_NS. It takes deleted content out of the sorted runs and the
 * segments, and then notes its progress in the file segments/erased.
 *
 * Each test starts with 30 events, with the ids 0 to 29, in the streams a, b and c by turns.
 * is_on_disk searches the segments for an id's payload, and flip_payload corrupts it. check_stream
 * takes a stream's first version, and an `e` for each event, or an `x` if it is erased.
 *
 * A bucket is one log, in files called segments. An erasure hides an event at once, and WITHIN_NS
 * (one second) is the time allowed for removing its content. A trim (DELETION_KEEP, DELETION_BELOW)
 * moves a stream's first version. Both are logged in the stream `$deletions`. Sorted runs are
 * derived copies of segments, which exist here only with RUN_CONTENT_EVENTS. A replica reports the
 * entry up to which erasures are done (`erased_idx`), and the time of the oldest waiting one
 * (`erasing_ms`). SOON_NS is the longest wait after an interrupted round. */
#include "bucketd/core/log/segment.h"
#include "tests/unit/bucketd/runs_model.h"
#include "tests/unit/run.h"

#define SOON_NS  (WITHIN_NS / 8)
#define NEW_FILE "repair/data.evts"
#define OLD_FILE "segments/0000000000/data.evts"
/* The id of the event that open_erasing erases. */
#define ERASED 3U

static struct reclaim *reclaim_of(const struct bucket_run *run)
{
    return &run->bucket->reclaim;
}

static bool is_in_round(const struct bucket_run *run)
{
    return reclaim_of(run)->phase != RECLAIM_IDLE;
}

static bool has_stopped(const struct bucket_run *run)
{
    return run->mem->fatal || run->mem->crashed;
}

static struct replica_state state_of(const struct bucket_run *run)
{
    struct replica_state state;
    bucket_get_replica_state(run->bucket, &state);
    return state;
}

/* Runs one event-loop iteration, and then a job or the wait that the bucket asks for. */
static void step(struct bucket_run *run)
{
    const bool was_in_round = is_in_round(run);
    const uint64_t next_ns = bucket_turn(run->bucket);
    if (has_stopped(run) || mem_disk_run_job(run->mem, 0) || was_in_round != is_in_round(run))
        return;
    ck_assert_uint_ne(next_ns, UINT64_MAX);
    run->now_ns = max_u64(next_ns, run->now_ns + 1);
}

/* await_round and finish_round return the time that has passed. */
static uint64_t await_round(struct bucket_run *run)
{
    const uint64_t from_ns = run->now_ns;
    while (!is_in_round(run) && !has_stopped(run))
        step(run);
    return run->now_ns - from_ns;
}

static uint64_t finish_round(struct bucket_run *run)
{
    const uint64_t from_ns = run->now_ns;
    while (is_in_round(run) && !has_stopped(run))
        step(run);
    return run->now_ns - from_ns;
}

static void erase_now(struct bucket_run *run, const char *stream, uint64_t version)
{
    run->event_ms = run->clock_ms + (run->now_ns / NS_PER_MS);
    ck_assert_uint_eq(delete_in(run, stream, DELETION_EVENTS, version), 1);
}

/* Opens a bucket in which the round after the start is over, and one erasure waits. */
static struct bucket_run *open_erasing(enum run_content content)
{
    struct bucket_run *run = open_filled();
    run->config.run_content = content;
    restart(run);
    let_pass(run, QUIET_NS);
    erase_now(run, "a", ERASED / 3);
    return run;
}

static struct bucket_run *open_like(const struct bucket_run *model, struct mem_disk *mem)
{
    struct bucket_run *run = bucket_run_on(mem);
    run->config = model->config;
    bucket_run_open(run);
    return run;
}

static bool a_file_has(struct bucket_run *run, uint32_t id)
{
    char text[MARK_LEN];
    return is_on_disk(run, id) || run_dir_of(run->mem, mark_of(id, text)).has_sought;
}

static void check_erased(struct bucket_run *run)
{
    ck_assert_uint_eq(stats_of(run).erasures_waiting, 0);
    ck_assert(!a_file_has(run, ERASED));
    ck_assert_ptr_null(mem_disk_bytes(run->mem, NEW_FILE));
    check_stream(run, "a", 0, "exeeeeeeee");
    check_stream(run, "c", 0, "eeeeeeeeee");
}

static void create_file(struct bucket_run *run, const char *dir, const char *path)
{
    struct disk *disk = &run->mem->disk;
    struct file *file = NULL;
    ck_assert_int_eq(disk->ops->mkdir(disk, dir), ERR_OK);
    ck_assert_int_eq(disk->ops->open(disk, path, OPEN_CREATE, &file), ERR_OK);
    disk->ops->close(disk, file);
}

/* --- when rounds come --- */

START_TEST(a_round_carries_out_what_was_committed_when_it_began)
{
    struct bucket_run *run = open_erasing(RUN_CONTENT_NONE);
    const uint64_t oldest_ms = run->event_ms;
    let_pass(run, WITHIN_NS / 4);
    erase_now(run, "b", 0);
    const uint64_t idx = stats_of(run).commit_idx;
    ck_assert_uint_eq(await_round(run), WITHIN_NS / 4);
    erase_now(run, "b", 9);
    ck_assert_uint_eq(state_of(run).erasing_ms, oldest_ms);
    const uint64_t took_ns = finish_round(run);
    ck_assert_uint_eq(state_of(run).erased_idx, idx);
    ck_assert_uint_eq(state_of(run).erasing_ms, run->event_ms);
    ck_assert_uint_eq(stats_of(run).erasures_waiting, 1);
    ck_assert_uint_eq(took_ns + await_round(run), WITHIN_NS / 2);
    finish_round(run);
    ck_assert_uint_eq(state_of(run).erased_idx, idx + 1);
    ck_assert_uint_eq(state_of(run).erasing_ms, 0);
    ck_assert_uint_eq(reclaim_turn(reclaim_of(run), run->now_ns, false), UINT64_MAX);
    bucket_run_free(run);
}
END_TEST

/* The limit is that of the waiting erasures, or of the deletions that a start would have to
 * read. */
START_TEST(half_of_the_limit_starts_a_round_at_once)
{
    struct bucket_run *run = open_filled();
    const uint64_t versions[] = {0, 1, 2};
    const struct rec_deletion_ask three = {.kind = DELETION_EVENTS,
                                           .partition_key = bucket_run_key(0),
                                           .stream = span_str("a"),
                                           .versions = span_of(versions, sizeof versions)};
    run->config.erasures_max = 8;
    restart(run);
    let_pass(run, WITHIN_NS);
    if (_i == 0)
        store(run, deletions_key(0), run->appended++,
              (struct rec_new_event){.stream = span_str(DELETIONS_STREAM)}, &three);
    for (uint64_t below = 1; _i == 1 && below <= 3; below++)
        delete_in(run, "a", DELETION_BELOW, below);
    bucket_run_settle(run);
    ck_assert(!is_in_round(run));
    erase_now(run, "b", 0);
    ck_assert_uint_eq(await_round(run), 0);
    finish_round(run);
    ck_assert_uint_eq(reclaim_turn(reclaim_of(run), run->now_ns, false), UINT64_MAX);
    bucket_run_free(run);
}
END_TEST

/* Adds placeholders, which delete nothing and are the cheapest events of `$deletions`. */
static void add_placeholders(struct bucket_run *run, uint32_t count)
{
    const struct uuid key = deletions_key(0);
    struct buf events = {0};
    for (uint32_t i = 0; i < count; i++) {
        uint8_t random[16] = {0};
        store_u32(random + 12, run->appended++);
        const struct rec_new_event event = {
            .event_id = uuid_event_id(run->clock_ms, uuid_hash(&key), random),
            .stream = span_str(DELETIONS_STREAM),
            .name = span_str(ERASED_NAME),
            .metadata = span_str(DELETION_PLACEHOLDER_METADATA)};
        events.len = 0;
        rec_pack_new_event(&events, &event);
        const struct msg request = {
            .tag = TAG_append_req,
            .u.append_req = {.partition_key = key, .count = 1, .events = buf_span(&events)}};
        bucket_on_message(run->bucket, 1, &request);
    }
    bucket_run_settle(run);
    buf_release(&events);
    let_pass(run, NS_PER_MS);
}

/* Returns the version of `$deletions` from which a start would read. */
static uint64_t noted_version(struct bucket_run *run)
{
    const struct bucket *bucket = run->bucket;
    struct erased noted = {0};
    ck_assert(erased_read(&run->mem->disk, &bucket->wal_config, wal_disk_id(bucket->wal), &noted));
    const uint64_t version = erased_version(&noted, 0);
    erased_clear(&noted);
    return version;
}

/* After 8192 events of `$deletions`, a *checkpoint* advances the note without compacting, unless an
 * erasure waits. One event more reaches half of `erasures_max`, and starts a round. */
START_TEST(a_checkpoint_spares_a_start_the_trims_but_no_erasure)
{
    enum { EVERY = 8192 };
    const bool erases = _i == 1;
    struct bucket_run *run = open_filled();
    let_pass(run, WITHIN_NS);
    run->config.segment_bytes = 2U << 20;
    run->config.erasures_max = 2ULL * (EVERY + 1);
    restart(run);
    const uint64_t idx = state_of(run).erased_idx;
    delete_in(run, "a", DELETION_KEEP, 0);
    delete_in(run, "b", erases ? DELETION_STREAM : DELETION_KEEP, 0);
    add_placeholders(run, EVERY - 3);
    ck_assert_uint_eq(noted_version(run), 0);
    add_placeholders(run, 1);
    ck_assert_uint_eq(noted_version(run), erases ? 0 : EVERY);
    ck_assert_uint_eq(state_of(run).erased_idx, idx);
    ck_assert(!is_in_round(run) && is_on_disk(run, 0));

    /* The deletions that a checkpoint has passed count towards the next round, and no further. */
    add_placeholders(run, 1);
    ck_assert(is_in_round(run));
    finish_round(run);
    ck_assert(!is_on_disk(run, 0));
    add_placeholders(run, 1);
    ck_assert(!is_in_round(run));
    ck_assert_uint_eq(noted_version(run), EVERY + 1);
    bucket_run_free(run);
}
END_TEST

/* An intact segment is read twice and written once. A corrupt one is read a third time. The rate is
 * a byte for each millisecond, and `front` is the segment's header and checkpoint. */
START_TEST(a_round_keeps_to_its_rate_and_counts_what_it_frees)
{
    const uint64_t passes = 3 + (uint64_t)_i, front = wal_data_start(1);
    struct bucket_run *run = open_erasing(RUN_CONTENT_NONE);
    let_pass(run, WITHIN_NS);
    run->config.erase_bytes_per_s = 1000;
    restart(run);
    if (_i == 1)
        flip_payload(run, 0, 4);
    erase_now(run, "c", 0);
    const uint64_t before = mem_disk_bytes(run->mem, OLD_FILE)->len;
    await_round(run);
    while (reclaim_of(run)->phase != RECLAIM_EMPTY) {
        run->now_ns += 10 * WITHIN_NS; /* a delay earns no burst */
        step(run);
    }
    mem_disk_settle(run->mem);
    const uint64_t began_ns = run->now_ns, disk_bytes = stats_of(run).disk_bytes;
    while (stats_of(run).rewritten_segments == 0)
        step(run);
    const uint64_t bytes = (run->now_ns - began_ns) / NS_PER_MS, data = before - front;
    ck_assert_uint_gt(bytes, front + (passes * data) - (data / 2));
    ck_assert_uint_lt(bytes, front + (passes * data) + (data / 2));
    const uint64_t freed = before - mem_disk_bytes(run->mem, OLD_FILE)->len;
    ck_assert_uint_eq(stats_of(run).freed_bytes, freed);
    ck_assert_uint_eq(stats_of(run).disk_bytes, disk_bytes - freed);
    bucket_run_free(run);
}
END_TEST

/* --- what a round waits for --- */

/* The last argument of reclaim_turn says that a repair needs the directory repair/. */
START_TEST(a_round_gives_way_to_a_repair_at_each_step_and_comes_again)
{
    struct bucket_run *model = open_erasing(RUN_CONTENT_EVENTS);
    bool was_interrupted = true;
    for (unsigned steps = 0; was_interrupted; steps++) {
        struct bucket_run *run = open_like(model, mem_disk_copy(model->mem));
        await_round(run);
        for (unsigned i = 0; i < steps && is_in_round(run); i++)
            step(run);
        mem_disk_settle(run->mem);
        was_interrupted = is_in_round(run);
        ck_assert_uint_eq(reclaim_turn(reclaim_of(run), run->now_ns, true),
                          was_interrupted ? run->now_ns : UINT64_MAX);
        ck_assert(!is_in_round(run));
        ck_assert_ptr_null(mem_disk_bytes(run->mem, NEW_FILE));
        ck_assert_uint_eq(stats_of(run).erasures_waiting, was_interrupted);
        if (was_interrupted)
            ck_assert_uint_eq(await_round(run), SOON_NS);
        finish_round(run);
        check_erased(run);
        bucket_run_free(run);
    }
    bucket_run_free(model);
}
END_TEST

/* The round would otherwise go on behind the repaired segment, and vouch for its content. */
START_TEST(a_repair_waits_for_a_round_whose_read_is_stalled)
{
    struct bucket_run *run = open_erasing(RUN_CONTENT_NONE);
    struct log_count repairs = {.text = "repair.begin segment=0"};
    run->config.replica_count = 3;
    run->config.replicas[1] = 1;
    run->config.replicas[2] = 2;
    run->config.boot = 1;
    run->config.tick_ns = run->config.election_timeout_ns = QUIET_NS;
    run->env_ops.peer = run->env_ops.outbox;
    restart(run);
    log_count_begin(run, &repairs);
    reclaim_of(run)->phase = RECLAIM_PLAN;
    reclaim_of(run)->wait.pending = true;
    bucket_on_damage_found(run->bucket, 0);
    bucket_turn(run->bucket);
    ck_assert_uint_eq(repairs.lines, 0);
    reclaim_of(run)->wait.pending = false;
    ck_assert_uint_eq(bucket_turn(run->bucket), run->now_ns);
    bucket_turn(run->bucket);
    ck_assert(!is_in_round(run) && repairs.lines == 1);
    bucket_run_free(run);
}
END_TEST

static bool is_never_replaceable(void *, uint64_t)
{
    return false;
}

START_TEST(a_segment_is_not_replaced_while_a_job_uses_its_index)
{
    struct bucket_run *run = open_erasing(RUN_CONTENT_NONE);
    const struct reclaim_config config = reclaim_of(run)->config;
    reclaim_of(run)->config.may_replace = is_never_replaceable;
    let_pass(run, WITHIN_NS);
    ck_assert(is_in_round(run) && is_on_disk(run, ERASED));
    reclaim_of(run)->config = config;
    ck_assert_uint_lt(finish_round(run), SOON_NS);
    check_erased(run);
    bucket_run_free(run);
}
END_TEST

/* damaged-1 stands for a quarantined log, which may hold erased content. While the replica has a
 * corrupt segment (`holed`), it may still need that log. */
START_TEST(only_an_erasure_removes_quarantined_logs_and_only_from_an_intact_replica)
{
    struct bucket_run *run = open_filled();
    create_file(run, "damaged-1", "damaged-1/erased");
    delete_in(run, "b", DELETION_KEEP, 9);
    let_pass(run, WITHIN_NS);
    erase_now(run, "a", ERASED / 3);
    for (await_round(run); is_in_round(run); step(run))
        run->bucket->segments.holed = true;
    ck_assert_ptr_nonnull(mem_disk_bytes(run->mem, "damaged-1/erased"));
    ck_assert_uint_eq(stats_of(run).erasures_waiting, 1);
    run->bucket->segments.holed = false;
    let_pass(run, WITHIN_NS);
    ck_assert_ptr_null(mem_disk_bytes(run->mem, "damaged-1/erased"));
    check_erased(run);
    bucket_run_free(run);
}
END_TEST

static struct segment_header first_header(struct bucket_run *run)
{
    const struct format_salt salt = wal_salt(&run->bucket->wal_config, 0);
    struct segment_header header;
    ck_assert_int_eq(wal_header_peek(&run->mem->disk, &salt, &header), ERR_OK);
    return header;
}

/* An *edition* is the version of a segment's file. */
START_TEST(a_new_file_is_another_edition_of_the_same_segment)
{
    struct bucket_run *run = open_erasing(RUN_CONTENT_EVENTS);
    const struct segment_header before = first_header(run);
    run->config.cache_bytes = run->config.index_cache_bytes = 0;
    restart(run);
    run->mem->cold = true;
    let_pass(run, WITHIN_NS);
    const struct segment_header after = first_header(run);
    ck_assert(after.disk_id == before.disk_id && after.begun_ms == before.begun_ms);
    ck_assert_uint_ne(after.edition, before.edition);
    check_erased(run);
    ck_assert_uint_eq(stats_of(run).runs_damaged, 0);

    /* A round without new deletions forgets nothing of the last one: that no trimmed event with
     * tags is left, below which segment no truncated entries are (`uncut`), and how far trims were
     * planned. */
    const struct erased done = run->bucket->deletions.done;
    restart(run);
    let_pass(run, WITHIN_NS);
    const struct erased *again = &run->bucket->deletions.done;
    ck_assert(again->minds_tags && again->uncut == done.uncut);
    ck_assert_uint_eq(again->planned_end, done.planned_end);
    ck_assert_uint_eq(noted_version(run), 1);
    bucket_run_free(run);
}
END_TEST

static void log_damage(void *ctx, uint64_t segment)
{
    const struct bucket *bucket = ctx;
    log_warn(bucket->env->log, "test.damage", "segment=%lu", segment);
}

/* The index still has the segment's streams, or it is lost too. `listed` makes compaction assume
 * that other replicas exist. */
START_TEST(a_replica_leaves_a_corrupt_segment_to_the_repair_and_goes_on)
{
    struct bucket_run *run = open_erasing(RUN_CONTENT_NONE);
    struct log_count reports = {.text = "test.damage segment=0"};
    struct disk *disk = &run->mem->disk;
    erase_now(run, "b", 9);
    flip_payload(run, 0, 4);
    if (_i == 1)
        ck_assert_int_eq(disk->ops->unlink(disk, "segments/0000000000/stream.sidx"), ERR_OK);
    restart(run);
    log_count_begin(run, &reports);
    reclaim_of(run)->wal.listed = true;
    reclaim_of(run)->config.on_damage = log_damage;
    await_round(run);
    finish_round(run);
    ck_assert_uint_eq(reports.lines, 1);
    ck_assert(is_on_disk(run, ERASED) && !is_on_disk(run, 28));
    ck_assert_uint_eq(stats_of(run).erasures_waiting, 2);
    bucket_run_free(run);
}
END_TEST

/* --- faults --- */

enum fault { FAULT_WRITE, FAULT_FULL, FAULT_READ, FAULTS };

/* Runs a round whose n-th operation fails, and then cuts the power. Returns false if the round has
 * fewer operations. */
static bool check_fault(const struct bucket_run *model, enum fault fault, uint64_t n)
{
    struct bucket_run *run = open_like(model, mem_disk_copy(model->mem));
    const uint64_t *count = fault == FAULT_READ ? &run->reads : &run->mem->ops;
    uint64_t *fail_at = fault == FAULT_READ ? &run->fail_read_at : &run->mem->fail_at;
    await_round(run);
    while (wal_durable(run->bucket->wal).segment < reclaim_of(run)->end)
        step(run);
    *fail_at = *count + n;
    run->mem->fail_with = fault == FAULT_FULL ? ERR_FULL : ERR_IO;
    run->mem->fail_drops = true;
    finish_round(run);
    const bool has_failed = *count >= *fail_at;
    *fail_at = 0;
    if (!has_stopped(run)) {
        if (stats_of(run).erasures_waiting > 0) {
            ck_assert(stats_of(run).erasing_lacks_room == (fault == FAULT_FULL));
            /* Some reads that fail count as corruption, which gets no early retry. */
            const uint64_t pause_ns = await_round(run);
            ck_assert(pause_ns == RETRY_PAUSE_NS_MIN ||
                      (fault == FAULT_READ && pause_ns == SOON_NS));
            finish_round(run);
        }
        check_erased(run);
    }
    struct bucket_run *after = open_like(model, mem_disk_crash(run->mem, 0));
    if (has_stopped(run))
        let_pass(after, WITHIN_NS);
    check_erased(after);
    bucket_run_free(after);
    bucket_free(run->bucket);
    run->bucket = NULL;
    ck_assert(has_stopped(run) || run->mem->files_open == 0);
    free_crashed(run);
    return has_failed;
}

/* Each fault hits an intact segment whose events are also in a sorted run, and a corrupt one. */
START_TEST(a_fault_at_any_operation_only_makes_the_round_come_again)
{
    const bool is_corrupt = _i >= FAULTS;
    struct bucket_run *model = open_erasing(is_corrupt ? RUN_CONTENT_NONE : RUN_CONTENT_EVENTS);
    uint64_t n = 1;
    if (is_corrupt)
        flip_payload(model, 0, 4);
    while (check_fault(model, (enum fault)(_i % FAULTS), n))
        n += _i % FAULTS == FAULT_FULL ? test_stride() : 1;
    ck_assert_uint_gt(n, 20);
    bucket_run_free(model);
}
END_TEST

/* --- a start --- */

START_TEST(a_start_removes_the_file_of_an_unfinished_round_or_erases_again)
{
    struct bucket_run *run = open_erasing(RUN_CONTENT_NONE);
    let_pass(run, WITHIN_NS);
    for (unsigned stays = 0; stays < 2; stays++) {
        create_file(run, "repair", NEW_FILE);
        run->no_unlink_in = stays ? NEW_FILE : NULL;
        restart(run);
        ck_assert((mem_disk_bytes(run->mem, NEW_FILE) != NULL) == stays);
        let_pass(run, WITHIN_NS);
        ck_assert_uint_eq(stats_of(run).erasures_waiting, stays);
    }
    run->no_unlink_in = NULL;
    let_pass(run, WITHIN_NS);
    check_erased(run);
    bucket_run_free(run);
}
END_TEST

START_TEST(only_an_intact_note_of_this_log_counts)
{
    struct bucket_run *run = open_erasing(RUN_CONTENT_NONE);
    struct disk *disk = &run->mem->disk;
    const struct wal_config *config = &run->bucket->wal_config;
    const uint64_t disk_id = wal_disk_id(run->bucket->wal);
    struct erased noted = {0};
    let_pass(run, WITHIN_NS);
    ck_assert(erased_read(disk, config, disk_id, &noted) && noted.minds_tags);
    ck_assert_uint_eq(noted.idx, stats_of(run).commit_idx);
    ck_assert_uint_eq(noted.uncut, bucket_run_segments(run) - 1);
    ck_assert(erased_read(disk, config, disk_id + 1, &noted) && noted.idx == 0);
    const struct buf *file = mem_disk_bytes(run->mem, "segments/erased");
    for (size_t i = 0; i < file->len; i++) {
        file->ptr[i] ^= 1;
        ck_assert(erased_read(disk, config, disk_id, &noted) && noted.idx == 0);
        file->ptr[i] ^= 1;
    }
    run->fail_read_at = run->reads + 1;
    ck_assert(erased_read(disk, config, disk_id, &noted) && noted.idx == 0);

    run->no_unlink_in = "segments";
    ck_assert_int_eq(erased_remove(disk), ERR_IO);
    run->no_unlink_in = NULL;
    for (unsigned time = 0; time < 2; time++) {
        ck_assert_int_eq(erased_remove(disk), ERR_OK);
        struct mem_disk *after = mem_disk_crash(run->mem, 0);
        ck_assert(!erased_read(&after->disk, config, disk_id, &noted));
        mem_disk_free(after);
    }
    bucket_run_free(run);
}
END_TEST

static void seal_newest(struct bucket_run *run)
{
    for (const uint64_t count = bucket_run_segments(run); bucket_run_segments(run) < count + 2;)
        append(run, "filler");
}

/* The pauses are 100, 300, 700 and 1,500 ms. */
START_TEST(rounds_wait_for_unreadable_deletions_which_are_tried_less_and_less_often)
{
    struct bucket_run *run = open_erasing(RUN_CONTENT_NONE);
    struct log_count tries = {.text = "deletion.unreadable"};
    seal_newest(run);
    run->config.cache_bytes = run->config.index_cache_bytes = 0;
    restart(run);
    log_count_begin(run, &tries);
    const uint64_t idx = state_of(run).erased_idx;
    run->unreadable = true;
    deletes_load(&run->bucket->events);
    let_pass(run, 1099 * NS_PER_MS);
    ck_assert_uint_eq(tries.lines, 3);
    let_pass(run, 2 * NS_PER_MS);
    ck_assert_uint_eq(tries.lines, 4);
    run->unreadable = false;
    let_pass(run, 1400 * NS_PER_MS);
    ck_assert_uint_eq(state_of(run).erased_idx, idx);
    let_pass(run, WITHIN_NS);
    check_erased(run);
    ck_assert_uint_eq(tries.lines, 4);
    bucket_run_free(run);
}
END_TEST

/* If the corrupt segment's index is lost too, nothing tells where `$deletions` ends. */
START_TEST(a_single_node_carries_out_the_deletions_that_corruption_has_left)
{
    struct bucket_run *run = open_erasing(RUN_CONTENT_NONE);
    struct log_count errors = {.text = "deletion.unreadable"};
    char payload[MARK_LEN] = {0}, path[64];
    seal_newest(run);
    const unsigned segment = (unsigned)bucket_run_segments(run) - 1;
    (void)mark_of(1000, payload);
    store(run, deletions_key(0), 1000,
          (struct rec_new_event){.stream = span_str(DELETIONS_STREAM),
                                 .payload = span_of(payload, sizeof payload)},
          &(struct rec_deletion_ask){
              .partition_key = bucket_run_key(0), .stream = span_str("b"), .number = 9});
    seal_newest(run);
    flip_payload(run, segment, 1000);
    snprintf(path, sizeof path, "segments/%010u/stream.sidx", segment);
    if (_i == 1)
        ck_assert_int_eq(run->mem->disk.ops->unlink(&run->mem->disk, path), ERR_OK);
    log_count_begin(run, &errors);
    restart(run);
    ck_assert_uint_eq(stats_of(run).erasures_waiting, 1);
    let_pass(run, WITHIN_NS);
    ck_assert(!is_on_disk(run, ERASED));
    ck_assert_uint_eq(errors.lines, 1);
    bucket_run_free(run);
}
END_TEST

/* The search waits for the disk more often than the pager allows work that reports no progress. */
START_TEST(following_a_stream_through_cold_segments_never_blocks)
{
    struct bucket_run *run = open_erasing(RUN_CONTENT_NONE);
    while (bucket_run_segments(run) < 40)
        bucket_run_append(run, 0, "a", 3000);
    delete_in(run, "b", DELETION_BELOW, 1); /* Its round plans all segments so far. */
    let_pass(run, QUIET_NS);
    erase_now(run, "a", 0);
    run->config.read_files = 1; /* A job then reads only one segment's index. */
    restart(run);
    run->mem->cold = true;
    await_round(run);
    const struct scope *scope = &reclaim_of(run)->scope;
    while (scope->before == UINT64_MAX) /* until the first segment with the stream is found */
        step(run);
    run->mem->reads = (struct mem_reads){0};
    while (!scope_is_known(scope))
        step(run);
    ck_assert_uint_eq(run->mem->reads.blocking, 0);
    ck_assert_uint_gt(run->mem->reads.jobs, 20);
    ck_assert(scope_has(scope, 0) && !scope_has(scope, 20));
    bucket_run_free(run);
}
END_TEST

START_TEST(the_round_after_a_start_plans_nothing_without_a_deletion)
{
    struct bucket_run *run = open_filled();
    const uint64_t segments = bucket_run_segments(run);
    restart(run);
    run->index_opens = 0;
    ck_assert_ptr_null(mem_disk_bytes(run->mem, "segments/erased"));
    let_pass(run, QUIET_NS);
    ck_assert_ptr_nonnull(mem_disk_bytes(run->mem, "segments/erased"));
    ck_assert_uint_eq(run->index_opens, 0);
    ck_assert_uint_eq(bucket_run_segments(run), segments);

    /* The first deletion's round reaches the segments that this one has left out. */
    delete_in(run, "a", DELETION_KEEP, 0);
    delete_in(run, "b", DELETION_KEEP, 0);
    let_pass(run, QUIET_NS);
    ck_assert(!is_on_disk(run, 0));
    bucket_run_free(run);
}
END_TEST

/* A trim by an append isn't in `$deletions`, and older versions wrote no segments/erased.any. Only
 * the newest segment's entries show it then, or in case 1 a sealed segment's index. */
START_TEST(the_round_after_a_start_finds_a_trim_by_an_append)
{
    struct bucket_run *run = open_filled();
    for (const char *const *stream = (const char *[]){"a", "b", NULL}; *stream != NULL; stream++) {
        const struct rec_new_event event = {.stream = span_str(*stream), .name = span_str("e")};
        const struct rec_deletion_ask trim = {.kind = DELETION_KEEP,
                                              .partition_key = bucket_run_key(0),
                                              .stream = event.stream,
                                              .number = 1};
        ck_assert_int_eq(store(run, bucket_run_key(0), run->appended++, event, &trim).tag,
                         TAG_append_reply);
    }
    for (unsigned i = 0; _i == 1 && i < 30; i++)
        append(run, "c");
    bucket_run_close(run);
    ck_assert_int_eq(run->mem->disk.ops->unlink(&run->mem->disk, "segments/erased.any"), ERR_OK);
    bucket_run_open(run);
    ck_assert(is_on_disk(run, 0) && run->bucket->deletions.has_any == (_i == 0));
    let_pass(run, QUIET_NS);
    ck_assert(!is_on_disk(run, 0));
    bucket_run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("reclaim");
    tcase_set_timeout(tcase, 120);
    tcase_add_test(tcase, a_round_carries_out_what_was_committed_when_it_began);
    tcase_add_loop_test(tcase, half_of_the_limit_starts_a_round_at_once, 0, 2);
    tcase_add_loop_test(tcase, a_checkpoint_spares_a_start_the_trims_but_no_erasure, 0, 2);
    tcase_add_loop_test(tcase, a_round_keeps_to_its_rate_and_counts_what_it_frees, 0, 2);
    tcase_add_test(tcase, a_round_gives_way_to_a_repair_at_each_step_and_comes_again);
    tcase_add_test(tcase, a_repair_waits_for_a_round_whose_read_is_stalled);
    tcase_add_test(tcase, a_segment_is_not_replaced_while_a_job_uses_its_index);
    tcase_add_test(tcase, only_an_erasure_removes_quarantined_logs_and_only_from_an_intact_replica);
    tcase_add_test(tcase, a_start_removes_the_file_of_an_unfinished_round_or_erases_again);
    tcase_add_test(tcase, only_an_intact_note_of_this_log_counts);
    tcase_add_test(tcase, rounds_wait_for_unreadable_deletions_which_are_tried_less_and_less_often);
    tcase_add_loop_test(tcase, a_single_node_carries_out_the_deletions_that_corruption_has_left, 0,
                        2);
    tcase_add_loop_test(tcase, a_fault_at_any_operation_only_makes_the_round_come_again, 0,
                        2 * FAULTS);
    tcase_add_test(tcase, a_new_file_is_another_edition_of_the_same_segment);
    tcase_add_loop_test(tcase, a_replica_leaves_a_corrupt_segment_to_the_repair_and_goes_on, 0, 2);
    tcase_add_test(tcase, following_a_stream_through_cold_segments_never_blocks);
    tcase_add_test(tcase, the_round_after_a_start_plans_nothing_without_a_deletion);
    tcase_add_loop_test(tcase, the_round_after_a_start_finds_a_trim_by_an_append, 0, 2);
    return run_case(tcase);
}
