/* Tests a sealed segment's *names file*, and the scans that use it. An event's name is its type.
 * For each name, the file tells in which *stretches* (ranges of the segment's bytes) it occurs, so
 * that a filtered scan skips the rest. A missing or corrupt file is noticed and rebuilt, and never
 * hides an event. Scans reply in chunks, and yield to appends while they find nothing.
 *
 * A segment is one file of a bucket's log, of 16 KiB by default. `struct stretches` has a bit for
 * each stretch in `set`, and their length in `bytes`, where 0 means that the name may be anywhere.
 * A `position` is an offset in the segment. `data_reads` counts the reads of the segments' data
 * files. */
#include <stdio.h>
#include <stdlib.h>

#include "bucketd/core/events/events.h"
#include "bucketd/core/index/format.h"
#include "bucketd/core/index/index.h"
#include "bucketd/core/log/log.h"
#include "tests/unit/bucketd/bucket_run.h"
#include "tests/unit/run.h"

#define SEGMENTS 4u

static struct format_salt salt_of(const struct bucket_run *run, uint64_t segment)
{
    return (struct format_salt){.cluster_id = run->config.cluster_id, .segment = segment};
}

static const char *names_path(uint64_t segment, char path[static 64])
{
    char dir[32];
    snprintf(path, 64, "%s/" INDEX_NAMES_FILE, wal_segment_dir(segment, dir));
    return path;
}

/* Runs the bucket until all names files are made. */
static void settle(struct bucket_run *run)
{
    for (uint64_t i = 0; i <= bucket_run_segments(run); i++)
        bucket_run_settle(run);
}

/* Fills SEGMENTS sealed segments with events named Placed and Paid. The last of them has the only
 * event named Cancelled. */
static void fill(struct bucket_run *run)
{
    static const char *const names[] = {"Placed", "Paid"};
    while (bucket_run_segments(run) < SEGMENTS) {
        run->event_name = names[run->appended % 2];
        run->event_ms = 1000 + run->appended;
        bucket_run_append(run, 0, "stream", 100);
    }
    run->event_name = "Cancelled";
    bucket_run_append(run, 0, "stream", 100);
    run->event_name = names[0];
    while (bucket_run_segments(run) == SEGMENTS)
        bucket_run_append(run, 0, "stream", 100);
    settle(run);
}

static struct index *open_index(struct bucket_run *run, uint64_t segment)
{
    struct index *index;
    char dir[32];
    struct format_salt salt = salt_of(run, segment);
    ck_assert_int_eq(index_open(&run->mem->disk, wal_segment_dir(segment, dir), &salt, &index),
                     ERR_OK);
    return index;
}

static enum err find(struct bucket_run *run, uint64_t segment, const char *name,
                     struct stretches *ret_stretches)
{
    struct index *index = open_index(run, segment);
    struct span wanted = span_str(name);
    enum err err = index_find_names(index, &wanted, 1, ret_stretches);
    index_free(index);
    return err;
}

static bool may_have(struct bucket_run *run, uint64_t segment, const char *name)
{
    struct stretches found;
    ck_assert_int_eq(find(run, segment, name, &found), ERR_OK);
    return found.bytes == 0 || found.set != 0;
}

START_TEST(a_sealed_segment_tells_the_names_of_its_events)
{
    struct bucket_run *run = bucket_run_new();
    bucket_run_open(run);
    fill(run);
    for (uint64_t segment = 0; segment < SEGMENTS; segment++) {
        ck_assert(may_have(run, segment, "Placed"));
        ck_assert(segment == SEGMENTS - 1 || may_have(run, segment, "Paid"));
        ck_assert_int_eq(may_have(run, segment, "Cancelled"), segment == SEGMENTS - 1);
        ck_assert(!may_have(run, segment, "Pai"));
        ck_assert(!may_have(run, segment, "Paid "));
        ck_assert(!may_have(run, segment, ""));
        struct format_salt salt = salt_of(run, segment);
        ck_assert_int_eq(index_names_check(&run->mem->disk, &salt), ERR_OK);
    }
    bucket_run_free(run);
}
END_TEST

/* The single event of a name lies in one of the stretches, and its place is right. */
START_TEST(stretches_tell_where_a_name_is)
{
    struct bucket_run *run = bucket_run_new();
    bucket_run_open(run);
    fill(run);
    struct stretches found;
    ck_assert_int_eq(find(run, SEGMENTS - 1, "Cancelled", &found), ERR_OK);
    ck_assert_int_eq(__builtin_popcountll(found.set), 1);
    struct index *index = open_index(run, SEGMENTS - 1);
    struct index_partition partition;
    ck_assert_int_eq(index_find_partition(index, 0, &partition), ERR_OK);
    unsigned inside = 0;
    for (uint32_t i = 0; i < partition.count; i++) {
        uint32_t position;
        ck_assert_int_eq(index_partition_position(index, &partition, i, &position), ERR_OK);
        inside += stretches_have(&found, position);
        ck_assert(i != 1 || stretches_have(&found, position)); /* the segment's second event */
    }
    ck_assert_uint_lt(inside, partition.count / 8);
    index_free(index);
    bucket_run_free(run);
}
END_TEST

static void on_line(void *ctx, const char *text)
{
    buf_printf(ctx, "%s\n", text);
}

START_TEST(a_dump_shows_counts_bytes_and_times)
{
    struct bucket_run *run = bucket_run_new();
    char path[64], wanted[256];
    struct buf text = {0};
    bucket_run_open(run);
    fill(run);
    const struct buf *file = mem_disk_bytes(run->mem, names_path(0, path));
    ck_assert_int_eq(index_dump(buf_span(file), on_line, &text), ERR_OK);
    struct index *index = open_index(run, 0);
    uint32_t events = index_event_count(index);
    index_free(index);
    buf_append_zeros(&text, 1);
    const char *paid = strstr((char *)text.ptr, "name \"Paid\"");
    ck_assert_ptr_nonnull(paid);
    /* Event i happened at 1000 + i, and the odd ones are paid. */
    snprintf(wanted, sizeof wanted, "events=%u bytes=", events / 2);
    ck_assert_ptr_nonnull(strstr(paid, wanted));
    snprintf(wanted, sizeof wanted, "first_ms=1001 last_ms=%u", 1000 + 2 * (events / 2) - 1);
    ck_assert_ptr_nonnull(strstr(paid, wanted));
    ck_assert_ptr_nonnull(strstr(paid, "name \"Placed\""));
    buf_release(&text);
    bucket_run_free(run);
}
END_TEST

/* Beyond NAMES_MAX names in a segment, the file lists none, and any name may occur. */
START_TEST(with_too_many_names_nothing_is_known)
{
    struct bucket_run *run = bucket_run_new();
    char name[32];
    run->config.segment_bytes = 1u << 20;
    bucket_run_open(run);
    for (unsigned i = 0; bucket_run_segments(run) < 2; i++) {
        snprintf(name, sizeof name, "changed-%u", i);
        run->event_name = name;
        bucket_run_append(run, 0, "stream", 100);
    }
    settle(run);
    struct index *index = open_index(run, 0);
    ck_assert_uint_gt(index_event_count(index), NAMES_MAX);
    index_free(index);
    ck_assert(may_have(run, 0, "changed-1"));
    ck_assert(may_have(run, 0, "unheard of"));
    char path[64];
    ck_assert_uint_lt(mem_disk_bytes(run->mem, names_path(0, path))->len, 2 * INDEX_PAGE);
    bucket_run_free(run);
}
END_TEST

START_TEST(every_damaged_byte_is_noticed)
{
    struct bucket_run *run = bucket_run_new();
    struct stretches found;
    char path[64];
    bucket_run_open(run);
    fill(run);
    struct buf *file = mem_disk_bytes(run->mem, names_path(1, path));
    for (size_t i = 0; i < file->len; i++) {
        file->ptr[i] ^= 1;
        ck_assert_int_eq(find(run, 1, "Paid", &found), ERR_CORRUPT);
        file->ptr[i] ^= 1;
    }
    ck_assert_int_eq(find(run, 1, "Paid", &found), ERR_OK);
    mem_disk_resize(run->mem, path, file->len - 1);
    ck_assert_int_eq(find(run, 1, "Paid", &found), ERR_CORRUPT);
    /* The file of another segment is refused too. */
    char other[64];
    ck_assert_int_eq(run->mem->disk.ops->rename(&run->mem->disk, names_path(2, other), path),
                     ERR_OK);
    ck_assert_int_eq(find(run, 1, "Paid", &found), ERR_CORRUPT);
    ck_assert_int_eq(find(run, 2, "Paid", &found), ERR_NOTFOUND);
    bucket_run_free(run);
}
END_TEST

/* An older version rewrites a corrupt segment, and leaves the old names file, which it doesn't
 * know. */
START_TEST(a_file_of_other_events_is_not_believed)
{
    struct bucket_run *old = bucket_run_new(), *run = bucket_run_new();
    struct stretches found;
    char path[64];
    bucket_run_open(old);
    fill(old);
    bucket_run_open(run);
    run->appended = 1; /* other event ids */
    fill(run);
    const struct buf *from = mem_disk_bytes(old->mem, names_path(1, path));
    struct buf *to = mem_disk_bytes(run->mem, path);
    ck_assert_uint_eq(from->len, to->len);
    memcpy(to->ptr, from->ptr, from->len);
    ck_assert_int_eq(find(old, 1, "Paid", &found), ERR_OK);
    ck_assert_int_eq(find(run, 1, "Paid", &found), ERR_CORRUPT);
    bucket_run_free(old);
    bucket_run_free(run);
}
END_TEST

/* --- scans --- */

struct scanned {
    enum err err; /* the last answer */
    uint64_t count, last, next, chunks;
    uint64_t sum; /* the sum of the events' sequences */
};

/* Scans partition 0 for events with one of the names, chunk by chunk, between two sequences. */
static struct scanned scan(struct bucket_run *run, uint64_t from, uint64_t to, bool reverse,
                           const char *const *names, unsigned names_len)
{
    struct scanned scanned = {.next = from};
    struct buf words = {0};
    for (unsigned i = 0; i < names_len; i++)
        rec_pack_filter_word(
            &words, &(struct rec_filter_word){.is_name = true, .text = span_str(names[i])});
    for (bool more = true; more;) {
        struct msg msg = {.tag = TAG_scan_partition_req,
                          .u.scan_partition_req = {.from = scanned.next,
                                                   .to = to,
                                                   .reverse = reverse,
                                                   .count = 3,
                                                   .bytes = SCAN_CHUNK_BYTES,
                                                   .watermark = UINT64_MAX,
                                                   .filter = buf_span(&words)}};
        run->out.len = 0;
        bucket_on_message(run->bucket, 1, &msg);
        bucket_run_settle(run);
        struct span frame = buf_span(&run->out);
        ck_assert_int_eq(msg_unpack(&frame, &msg), ERR_OK);
        if (msg.tag == TAG_fail_reply) {
            scanned.err = (enum err)msg.u.fail_reply.error;
            break;
        }
        ck_assert_int_eq(msg.tag, TAG_events_reply);
        struct rec_stored_event event;
        while (rec_next_stored_event(&msg.u.events_reply.events, &event) == ERR_OK) {
            scanned.count++;
            scanned.sum += event.sequence;
            scanned.last = event.sequence;
        }
        scanned.chunks++;
        scanned.next = msg.u.events_reply.next;
        more = msg.u.events_reply.more;
    }
    buf_release(&words);
    return scanned;
}

/* Restarts the bucket, so that its caches are empty, and resets the count of reads. */
static void forget(struct bucket_run *run)
{
    bucket_run_close(run);
    bucket_run_open(run);
    run->data_reads = 0;
}

START_TEST(a_scan_passes_over_segments_without_the_name)
{
    static const char *const rare[] = {"Cancelled"}, *const both[] = {"Paid", "Placed"};
    struct bucket_run *run = bucket_run_new();
    bucket_run_open(run);
    fill(run);
    const uint64_t events = run->appended;
    forget(run);
    ck_assert_uint_eq(scan(run, 0, UINT64_MAX, false, both, 2).count, events - 1);
    ck_assert_uint_gt(run->data_reads, SEGMENTS);
    for (unsigned reverse = 0; reverse < 2; reverse++) {
        forget(run);
        struct scanned found = reverse ? scan(run, UINT64_MAX, 0, true, rare, 1)
                                       : scan(run, 0, UINT64_MAX, false, rare, 1);
        ck_assert_uint_eq(found.count, 1);
        /* The scan reads that event, the open segment, and, backwards, the log's first event. */
        ck_assert_uint_le(run->data_reads, 3);
    }
    bucket_run_free(run);
}
END_TEST

START_TEST(missing_and_damaged_files_are_made_by_the_scan_that_meets_them)
{
    static const char *const rare[] = {"Cancelled"};
    struct bucket_run *run = bucket_run_new();
    char path[64];
    bucket_run_open(run);
    fill(run);
    struct disk *disk = &run->mem->disk;
    for (unsigned way = 0; way < 3; way++) {
        for (uint64_t segment = 0; segment < SEGMENTS; segment++) {
            names_path(segment, path);
            if (way == 0)
                ck_assert_int_eq(disk->ops->unlink(disk, path), ERR_OK);
            else if (way == 1)
                mem_disk_resize(run->mem, path, INDEX_PAGE);
            else
                mem_disk_bytes(run->mem, path)->ptr[INDEX_PAGE + 1] ^= 1;
        }
        forget(run);
        ck_assert_uint_eq(scan(run, 0, UINT64_MAX, false, rare, 1).count, 1);
        ck_assert_uint_ge(run->data_reads, SEGMENTS); /* the log of each one */
        settle(run);
        for (uint64_t segment = 0; segment < SEGMENTS; segment++) {
            struct format_salt salt = salt_of(run, segment);
            ck_assert_int_eq(index_names_check(disk, &salt), ERR_OK);
        }
        /* The same process uses them. */
        run->data_reads = 0;
        ck_assert_uint_eq(scan(run, 0, UINT64_MAX, false, rare, 1).count, 1);
        ck_assert_uint_le(run->data_reads, 2);
    }
    bucket_run_free(run);
}
END_TEST

/* A scan that reaches an unreadable event fails, instead of retrying for ever. */
START_TEST(damage_to_events_with_the_name_is_told)
{
    static const char *const rare[] = {"Cancelled"};
    struct bucket_run *run = bucket_run_new();
    bucket_run_open(run);
    fill(run);
    uint64_t at = scan(run, 0, UINT64_MAX, false, rare, 1).last;
    char dir[32], path[64];
    snprintf(path, sizeof path, "%s/data.evts", wal_segment_dir(SEGMENTS - 1, dir));
    struct buf *data = mem_disk_bytes(run->mem, path);
    uint8_t *name = memmem(data->ptr, data->len, rare[0], strlen(rare[0]));
    ck_assert_ptr_nonnull(name);
    *name ^= 1;
    forget(run);
    ck_assert_int_eq(scan(run, at, UINT64_MAX, false, rare, 1).err, ERR_READ);
    ck_assert_int_eq(scan(run, at, 0, true, rare, 1).err, ERR_READ);
    struct scanned all = scan(run, 0, UINT64_MAX, false, rare, 1);
    ck_assert_int_eq(all.err, ERR_READ);
    ck_assert_uint_eq(all.next, at);
    bucket_run_free(run);
}
END_TEST

/* Each skipped segment counts against a chunk's budget, because other requests wait meanwhile. The
 * budget is FILTER_COST_MAX for each byte that the chunk may hold, and a skip costs
 * FILTER_COST_PASS, so these segments just exceed one chunk. */
START_TEST(a_search_through_many_segments_ends_its_chunks)
{
    static const char *const rare[] = {"Cancelled"};
    struct bucket_run *run = bucket_run_new();
    bucket_run_open(run);
    while (bucket_run_segments(run) < 2 + SCAN_CHUNK_BYTES * FILTER_COST_MAX / FILTER_COST_PASS)
        bucket_run_append(run, 0, "stream", 3000);
    settle(run);
    struct scanned all = scan(run, 0, UINT64_MAX, false, rare, 1);
    ck_assert_uint_eq(all.next, run->appended);
    ck_assert_uint_eq(all.chunks, 2);
    bucket_run_free(run);
}
END_TEST

/* Asks for a chunk of the events with this name. */
static void ask(struct bucket_run *run, const char *name)
{
    struct buf words = {0};
    rec_pack_filter_word(&words,
                         &(struct rec_filter_word){.is_name = true, .text = span_str(name)});
    struct msg msg = {.tag = TAG_scan_partition_req,
                      .u.scan_partition_req = {.to = UINT64_MAX,
                                               .count = 1,
                                               .bytes = 20000,
                                               .watermark = UINT64_MAX,
                                               .filter = buf_span(&words)}};
    run->out.len = 0;
    bucket_on_message(run->bucket, 1, &msg);
    buf_release(&words);
}

/* Runs the bucket without advancing the clock. Returns the sequence at which the scan goes on, or 0
 * if there is no reply yet. */
static uint64_t answered(struct bucket_run *run)
{
    for (unsigned i = 0; i < 10; i++) {
        bucket_turn(run->bucket);
        mem_disk_settle(run->mem);
    }
    struct msg msg;
    for (struct span frame = buf_span(&run->out); frame.len > 0;) {
        ck_assert_int_eq(msg_unpack(&frame, &msg), ERR_OK);
        if (msg.tag == TAG_events_reply)
            return msg.u.events_reply.next;
    }
    return 0;
}

/* For 100 ms after a scan has noticed new events, a chunk without a match ends at a quarter of its
 * budget, and rests for at least 2 ms before its reply. The rest ends early once a 16th as many
 * events have arrived as it has passed. */
START_TEST(a_scan_that_finds_nothing_rests_while_events_arrive)
{
    struct bucket_run *run = bucket_run_new();
    run->config.segment_bytes = 1 << 20;
    run->config.skips_cost = UINT32_MAX; /* each scan reads the same events again */
    bucket_run_open(run);
    run->event_name = "Placed";
    while (run->appended < 400)
        bucket_run_append(run, 0, "stream", 0);
    ask(run, "Cancelled");
    const uint64_t whole = answered(run);
    ck_assert(whole > 100 && whole < 400);

    bucket_run_append(run, 0, "stream", 0);
    ask(run, "Placed");
    ck_assert_uint_eq(answered(run), 1);
    ask(run, "Cancelled");
    ck_assert_uint_eq(answered(run), 0);
    uint64_t wanted_ns = bucket_turn(run->bucket);
    ck_assert_uint_le(wanted_ns, run->now_ns + 2 * NS_PER_MS);
    run->now_ns = wanted_ns;
    const uint64_t part = answered(run);
    ck_assert(part > whole / 5 && part < whole / 3);

    /* The scan stays faster than the appends, however quickly they come. */
    ask(run, "Cancelled");
    unsigned meanwhile = 0;
    for (; answered(run) == 0; meanwhile++)
        bucket_run_send(run, 0, "stream", 0);
    ck_assert(meanwhile > 0 && meanwhile < part / 8);

    run->now_ns += 1000 * NS_PER_MS;
    ask(run, "Placed"); /* notices the last appends */
    ck_assert_uint_eq(answered(run), 1);
    run->now_ns += 1000 * NS_PER_MS;
    ask(run, "Cancelled");
    ck_assert_uint_eq(answered(run), whole);
    bucket_run_free(run);
}
END_TEST

/* A scan finds exactly the stored events, whatever the range, the direction and the names. */
START_TEST(scans_find_all_events_with_the_names)
{
    static const char *const names[] = {"A", "AB", "B", "C", "D", "never"};
    struct bucket_run *run = bucket_run_new();
    unsigned name_of[4096], seed = 1;
    bucket_run_open(run);
    while (bucket_run_segments(run) < SEGMENTS) {
        seed = seed * 1664525 + 1013904223;
        unsigned rare = seed >> 24; /* the later a name stands, the fewer events have it */
        unsigned name = rare < 200 ? 0 : rare < 250 ? 1 : rare < 253 ? 2 : rare < 255 ? 3 : 4;
        ck_assert_uint_lt(run->appended, 4096);
        name_of[run->appended] = name;
        run->event_name = names[name];
        bucket_run_append(run, 0, "stream", seed >> 16 & 63);
    }
    settle(run);
    const uint64_t events = run->appended;
    for (unsigned round = 0; round < 3000; round++) {
        seed = seed * 1664525 + 1013904223;
        unsigned wanted = 1 + (seed >> 8) % 5; /* selects the names wanted - 1 and wanted */
        uint64_t low = (seed >> 12) % events, high = low + (seed >> 5) % (events - low);
        bool reverse = round % 2;
        uint64_t count = 0, sum = 0;
        for (uint64_t i = low; i <= high; i++) {
            bool has = name_of[i] == wanted || name_of[i] == wanted - 1;
            count += has;
            sum += has ? i : 0;
        }
        struct scanned found = reverse ? scan(run, high, low, true, names + wanted - 1, 2)
                                       : scan(run, low, high, false, names + wanted - 1, 2);
        ck_assert_uint_eq(found.count, count);
        ck_assert_uint_eq(found.sum, sum);
        ck_assert_uint_eq(found.next, reverse ? low - (low > 0) : high + 1);
    }
    bucket_run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("names");
    tcase_set_timeout(tcase, 30);
    tcase_add_test(tcase, a_sealed_segment_tells_the_names_of_its_events);
    tcase_add_test(tcase, stretches_tell_where_a_name_is);
    tcase_add_test(tcase, a_dump_shows_counts_bytes_and_times);
    tcase_add_test(tcase, with_too_many_names_nothing_is_known);
    SLOW(tcase_add_test(tcase, every_damaged_byte_is_noticed));
    tcase_add_test(tcase, a_file_of_other_events_is_not_believed);
    tcase_add_test(tcase, a_scan_passes_over_segments_without_the_name);
    tcase_add_test(tcase, missing_and_damaged_files_are_made_by_the_scan_that_meets_them);
    tcase_add_test(tcase, damage_to_events_with_the_name_is_told);
    tcase_add_test(tcase, a_search_through_many_segments_ends_its_chunks);
    tcase_add_test(tcase, a_scan_that_finds_nothing_rests_while_events_arrive);
    tcase_add_test(tcase, scans_find_all_events_with_the_names);
    return run_case(tcase);
}
