/* Tests that a bucket's start opens only the newest segments. The older ones are checked in the
 * background while it serves, which is the *inventory*: it rebuilds missing indexes and finds
 * missing segments (`holed`). Requests that come earlier must still get right answers.
 *
 * A bucket is one log, and each of its segments has data.evts and the indexes index.eidx (ids),
 * partition.pidx and stream.sidx. A *summary* covers the indexes of 32 segments. `unchecked` counts
 * the segments that await the inventory, which bucket_run_settle completes. The replica reports
 * `holed` as soon as a segment's data is missing, whereas `segments.holed` says that an index can't
 * be rebuilt either. */
#include <stdio.h>

#include "bucketd/core/bucket_internal.h"
#include "bucketd/core/log/segment.h"
#include "bucketd/core/repair/staged.h"
#include "tests/unit/bucketd/bucket_run.h"
#include "tests/unit/run.h"

#define OLD_DIR "segments/0000000001"
/* A few events of this size fill a segment. */
#define PAYLOAD 3000U

static struct bucket_run *run;
static enum err (*open_file)(struct disk *, const char *, enum open_mode, struct file **);
static uint64_t opens;

static enum err count_open(struct disk *disk, const char *path, enum open_mode mode,
                           struct file **ret_file)
{
    opens++;
    return open_file(disk, path, mode, ret_file);
}

static void setup(void)
{
    run = bucket_run_new();
    open_file = run->disk_ops.open;
    run->disk_ops.open = count_open;
}

static void teardown(void)
{
    bucket_run_free(run);
}

/* Appends until there are so many segments. Event n goes to the stream s-n. */
static void fill(uint64_t segments)
{
    char name[16];
    if (run->bucket == NULL)
        bucket_run_open(run);
    while (bucket_run_segments(run) < segments) {
        (void)snprintf(name, sizeof name, "s-%u", run->appended);
        bucket_run_append(run, 0, name, PAYLOAD);
    }
}

static void remove_file(const char *path)
{
    ck_assert_int_eq(run->disk_ops.unlink(&run->mem->disk, path), ERR_OK);
}

static uint64_t opens_of_a_start(void)
{
    bucket_run_close(run);
    opens = 0;
    bucket_run_open(run);
    return opens;
}

START_TEST(a_start_opens_hardly_more_files_in_a_larger_store)
{
    fill(12);
    const uint64_t few = opens_of_a_start();
    fill(76);
    /* There are more tables of ids, and summaries in which the start looks for `$deletions`. */
    ck_assert_uint_le(opens_of_a_start(), few + 5);
}
END_TEST

START_TEST(counts_wait_for_the_older_segments)
{
    struct msg reply;
    fill(20);
    (void)opens_of_a_start();
    run->out.len = 0;
    bucket_on_message(run->bucket, 1, &(struct msg){.tag = TAG_info_req});
    bucket_run_settle(run);
    struct span frame = buf_span(&run->out);
    ck_assert_int_eq(msg_unpack(&frame, &reply), ERR_OK);
    ck_assert_uint_eq(reply.u.info_reply.streams, run->appended);
    ck_assert_uint_gt(reply.u.info_reply.disk_bytes, (uint64_t)run->appended * PAYLOAD);
}
END_TEST

START_TEST(missing_indexes_and_summaries_are_made_without_a_read)
{
    char summary[INDEX_SUMMARY_PATH];
    fill(45);
    index_summary_path(0, wal_disk_id(run->bucket->wal), summary);
    bucket_run_close(run);
    remove_file(summary);
    remove_file(OLD_DIR "/partition.pidx");
    bucket_run_open(run);
    bucket_run_settle(run);
    ck_assert_ptr_nonnull(mem_disk_bytes(run->mem, summary));
    ck_assert_ptr_nonnull(mem_disk_bytes(run->mem, OLD_DIR "/partition.pidx"));
    ck_assert(!run->bucket->segments.holed);
}
END_TEST

START_TEST(a_missing_segment_is_found_without_a_read)
{
    fill(12);
    bucket_run_close(run);
    remove_file(OLD_DIR "/data.evts");
    bucket_run_open(run);
    bucket_run_settle(run);
    struct replica_state state;
    bucket_get_replica_state(run->bucket, &state);
    ck_assert(state.holed && !run->bucket->segments.holed); /* the segment's index is intact */
    bucket_run_append(run, 0, "new", 1);

    bucket_run_close(run);
    remove_file(OLD_DIR "/stream.sidx");
    bucket_run_open(run);
    bucket_run_settle(run);
    ck_assert(run->bucket->segments.holed);
}
END_TEST

START_TEST(a_lookup_before_the_inventory_rebuilds_what_it_needs)
{
    struct index_stream found;
    uint32_t part;
    fill(12);
    bucket_run_close(run);
    remove_file("segments/0000000000/stream.sidx");
    bucket_run_open(run);
    struct segments *segments = &run->bucket->segments;
    ck_assert_uint_gt(segments->unchecked, 0);
    ck_assert_int_eq(
        segments_find_stream(segments, 0, span_str("s-0"), segments->count, &part, &found, NULL),
        ERR_OK);
    bucket_run_settle(run);
    ck_assert_uint_eq(segments_streams(segments), run->appended);
}
END_TEST

START_TEST(without_any_index_the_start_builds_them_all)
{
    char path[64];
    fill(12);
    bucket_run_close(run);
    for (unsigned i = 0; i < 11; i++) {
        (void)snprintf(path, sizeof path, "segments/%010u/index.eidx", i);
        remove_file(path);
    }
    bucket_run_open(run);
    ck_assert_uint_eq(run->bucket->segments.unchecked, 0);
    ck_assert_ptr_nonnull(mem_disk_bytes(run->mem, OLD_DIR "/index.eidx"));
}
END_TEST

/* A compaction has written its files as *.purged, and crashed after it had decided to swap them in.
 * The old files are gone. The next start has nothing left to recover, and so opens as many files as
 * usual. */
START_TEST(a_start_completes_the_exchange_of_an_old_segment)
{
    static const char *const names[] = {"data.evts", "index.eidx", "partition.pidx", "stream.sidx"};
    struct disk *disk = &run->mem->disk;
    char from[64];
    char to[80];
    fill(12);
    const uint64_t usual = opens_of_a_start();
    bucket_run_close(run);
    ck_assert_int_eq(disk->ops->mkdir(disk, REWRITE_DIR), ERR_OK);
    for (unsigned i = 0; i < 4; i++) {
        (void)snprintf(from, sizeof from, OLD_DIR "/%s", names[i]);
        (void)snprintf(to, sizeof to, "%s.purged", from);
        ck_assert_int_eq(disk->ops->rename(disk, from, to), ERR_OK);
    }
    bucket_run_open(run);
    ck_assert_ptr_nonnull(mem_disk_bytes(run->mem, OLD_DIR "/data.evts"));
    ck_assert_uint_eq(opens_of_a_start(), usual);
}
END_TEST

/* Gives the segment an unrelated edition (file version), so that sorted runs may no longer trust
 * it. A repair does that, and so does the compaction of a version that doesn't know runs. */
static void begin_another_family(uint64_t segment)
{
    struct disk *disk = &run->mem->disk;
    const struct format_salt salt = {.cluster_id = run->config.cluster_id, .segment = segment};
    struct segment_header header;
    struct file *file;
    char path[48];
    wal_data_path(segment, false, path);
    ck_assert_int_eq(wal_header_peek(disk, &salt, &header), ERR_OK);
    header.edition = 77;
    ck_assert_int_eq(disk->ops->open(disk, path, OPEN_WRITE, &file), ERR_OK);
    ck_assert_int_eq(wal_header_write(disk, file, wal_salt_base(&salt), &header), ERR_OK);
    disk->ops->close(disk, file);
}

/* A sorted run is a copy of sealed segments, ordered by stream. The read comes before the inventory
 * has found the run outdated, and must go to the segment's data. Afterwards the run is gone, or
 * marked to be dropped (`void_from`). */
START_TEST(an_outdated_run_serves_no_read)
{
    run->config.run_content = RUN_CONTENT_EVENTS;
    fill(14);
    for (unsigned i = 0; i < 20; i++) {
        run->now_ns += 10000 * NS_PER_MS;
        bucket_run_settle(run);
    }
    ck_assert_uint_gt(runs_end(&run->bucket->runs), 1);
    bucket_run_close(run);
    begin_another_family(0);
    run->config.merge_bytes_per_s = 1;
    bucket_run_open(run);
    run->data_reads = 0;
    bucket_on_message(run->bucket, 1,
                      &(struct msg){.tag = TAG_scan_stream_req,
                                    .u.scan_stream_req = {.partition_key = bucket_run_key(0),
                                                          .stream = span_str("s-0"),
                                                          .to = UINT64_MAX,
                                                          .count = 1,
                                                          .bytes = UINT64_MAX,
                                                          .watermark = UINT64_MAX}});
    ck_assert_uint_gt(run->data_reads, 0);
    mem_disk_settle(run->mem);
    ck_assert(run->bucket->runs.void_from == 0 || runs_end(&run->bucket->runs) == 0);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("inventory");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, a_start_opens_hardly_more_files_in_a_larger_store);
    tcase_add_test(tcase, counts_wait_for_the_older_segments);
    tcase_add_test(tcase, missing_indexes_and_summaries_are_made_without_a_read);
    tcase_add_test(tcase, a_missing_segment_is_found_without_a_read);
    tcase_add_test(tcase, a_lookup_before_the_inventory_rebuilds_what_it_needs);
    tcase_add_test(tcase, without_any_index_the_start_builds_them_all);
    tcase_add_test(tcase, a_start_completes_the_exchange_of_an_old_segment);
    tcase_add_test(tcase, an_outdated_run_serves_no_read);
    return run_case(tcase);
}
