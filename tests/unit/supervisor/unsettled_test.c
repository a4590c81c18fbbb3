/* Tests a restore whose cut, the entry at which it ends a log, falls inside a two-phase commit.
 * Compaction has emptied the prepare, so the restored node couldn't finish the transaction by
 * itself. The restore must add the missing *parts* (the prepared keys' events) from the backup if
 * the commit event lies at or before the cut, and otherwise abort. The log is built entry by entry:
 * a prepare, the commit, an unrelated event, two parts, of which the second is erased, and the
 * settlement. The commit key lies in the same bucket (shard with one log) as the two prepared ones.
 * The last test divides a prepare among the buckets of a split. */
#include "supervisor/backup/unsettled.h"

#include "bucketd/core/split/share_prepare.h"
#include "bucketd/core/log/entries.h"
#include "bucketd/core/log/event.h"
#include "bucketd/core/repair/rewrite.h"
#include "bucketd/readonly/cut_point.h"
#include "proto/messages.h"
#include "tests/unit/bucketd/wal_support.h"

#define PARTITIONS 4U
#define PREPARED   (POSITION_FLOOR + 10)

/* The log's entries by idx. Each event's position is PREPARED + its idx. */
enum { PREPARE = 1, COMMIT, OTHER, FIRST_PART, SECOND_PART, SETTLED };

static const struct uuid transaction = {.bytes = {7}};
static const struct wal_config config = {.bucket_count = 1,
                                         .partition_count = PARTITIONS,
                                         .segment_bytes = 1U << 20,
                                         .replica_count = 1};

/* An erased event has no content, and keeps only its hash (`chain`). events_in_all counts the
 * events of the whole transaction. */
static void add_event(struct rewrite *rewrite, uint64_t idx)
{
    uint8_t bytes[2 * EVENT_BYTES_BOUND];
    const uint64_t chain = 5;
    const struct event_place place = {.sequence = rewrite->state.next_seq[0],
                                      .count = 1,
                                      .transaction_id =
                                          idx == OTHER ? (struct uuid){.bytes = {8}} : transaction,
                                      .chain = idx == SECOND_PART ? &chain : NULL};
    const struct wal_event event = {.event_id.bytes = {(uint8_t)idx},
                                    .position = PREPARED + idx,
                                    .stream = span_str("s"),
                                    .name = span_str(idx == SECOND_PART ? "" : "Moved"),
                                    .tags = span_str(idx == SECOND_PART ? "" : "a,b"),
                                    .payload = span_str(idx == SECOND_PART ? "" : "thirty"),
                                    .events_in_all = idx == OTHER ? 0 : 3};
    const size_t len = event_write(bytes, &place, &event, NULL);
    ck_assert_int_eq(rewrite_add_records(rewrite, span_of(bytes, len)), ERR_OK);
}

/* Writes the log's entries up to last_idx as a sealed segment. */
static struct unsettled_log log_up_to(struct mem_disk *mem, uint64_t last_idx)
{
    uint64_t next_seq[PARTITIONS] = {0};
    const struct rewrite_start start = {.disk_id = 1, .state.next_seq = next_seq};
    struct rewrite rewrite = {0};
    struct buf bytes = {0};
    ck_assert_int_eq(mem->disk.ops->mkdir(&mem->disk, "segments"), ERR_OK);
    ck_assert_int_eq(rewrite_begin(&rewrite, &mem->disk, &config, &start, UINT64_MAX, NULL),
                     ERR_OK);
    prepare_write_emptied(
        &bytes, &(struct prepare){.transaction_id = transaction, .position = PREPARED}, 1, 3);
    ck_assert_int_eq(rewrite_add_records(&rewrite, buf_span(&bytes)), ERR_OK);
    for (uint64_t idx = COMMIT; idx <= last_idx && idx < SETTLED; idx++)
        add_event(&rewrite, idx);
    bytes.len = 0;
    settled_write_body(&bytes, &(struct settled){.transaction_id = transaction, .committed = true});
    if (last_idx == SETTLED)
        ck_assert_int_eq(rewrite_add_short(&rewrite, ENTRY_SETTLED, 1, buf_span(&bytes)), ERR_OK);
    ck_assert_int_eq(rewrite_seal(&rewrite), ERR_OK);
    ck_assert_int_eq(rewrite_publish(&rewrite), ERR_OK);
    rewrite_release(&rewrite);
    buf_release(&bytes);
    return (struct unsettled_log){&mem->disk, &config, 1};
}

/* Asserts that the added segment has the events from this idx on, and ends with the outcome. */
static void expect_added(const struct unsettled_log *log, uint64_t idx, bool committed)
{
    struct entries entries;
    struct settled settled = {.committed = !committed};
    ck_assert_int_eq(entries_open(&entries, log->disk, &config, 1), ERR_OK);
    while (entries.idx < entries.front.footer.last_idx) {
        struct entry_head head;
        struct span bytes;
        struct event_read event;
        ck_assert_int_eq(entries_next(&entries, UINT64_MAX, &head, &bytes), ERR_OK);
        bytes = span_of(bytes.ptr + sizeof head, bytes.len - sizeof head);
        ck_assert(head.kind != ENTRY_SETTLED || settled_read(bytes, &settled));
        if (head.kind != ENTRY_TX)
            continue;
        ck_assert(event_read(bytes, &event));
        ck_assert_uint_eq(event.view.position, PREPARED + idx);
        ck_assert_uint_eq(event.view.events_in_all, 3);
        ck_assert(span_equal(event.view.tags, span_str(idx == SECOND_PART ? "" : "a,b")));
        ck_assert(span_equal(event.data, span_str(idx++ == SECOND_PART ? "" : "thirty")));
    }
    entries_close(&entries);
    ck_assert_uint_eq(idx, SETTLED);
    ck_assert(settled.committed == committed);
}

START_TEST(each_cut_has_all_parts_or_none)
{
    for (uint64_t cut = PREPARE; cut <= SETTLED; cut++) {
        struct mem_disk *backup = mem_disk_new();
        struct mem_disk *restored = mem_disk_new();
        const struct unsettled_log whole = log_up_to(backup, SETTLED);
        const struct unsettled_log kept = log_up_to(restored, cut);
        struct unsettled unsettled = {0};
        struct unsettled_written written;
        unsettled_read(&unsettled, &whole, cut);
        ck_assert(unsettled_is_empty(&unsettled) == (cut == SETTLED));
        if (cut < SETTLED) {
            const uint64_t first = cut < COMMIT ? SETTLED : max_u64(cut + 1, FIRST_PART);
            ck_assert_int_eq(unsettled_decide(&unsettled, &kept, cut), ERR_OK);
            ck_assert_int_eq(unsettled_write(&unsettled, &kept, &written), ERR_OK);
            ck_assert_uint_eq(written.events, SETTLED - first);
            ck_assert_uint_eq(written.lost, 0);
            expect_added(&kept, first, cut >= COMMIT);
        }
        unsettled_release(&unsettled);
        mem_disk_free(backup);
        mem_disk_free(restored);
    }
}
END_TEST

START_TEST(a_prepare_whose_end_is_lost_is_aborted_and_counted)
{
    struct mem_disk *mem = mem_disk_new();
    const struct unsettled_log log = log_up_to(mem, OTHER);
    struct unsettled unsettled = {0};
    struct unsettled_written written;
    unsettled_read(&unsettled, &log, OTHER);
    ck_assert_int_eq(unsettled_write(&unsettled, &log, &written), ERR_OK);
    ck_assert_uint_eq(written.lost, 1);
    expect_added(&log, SETTLED, false);
    unsettled_release(&unsettled);
    mem_disk_free(mem);
}
END_TEST

/* A position is a number in the global order, and cuts a log after the last transaction at or below
 * it. */
START_TEST(a_prepare_counts_as_a_transaction_where_a_log_is_cut)
{
    struct mem_disk *mem = mem_disk_new();
    struct cut_point cut;
    struct cut_point_search search = {.disk = log_up_to(mem, SETTLED).disk,
                                      .wal = &config,
                                      .position = PREPARED,
                                      .last_idx = SETTLED};
    ck_assert_int_eq(cut_point_find(&search, &cut), ERR_OK);
    ck_assert_uint_eq(cut.last.idx, PREPARE);
    search.position--;
    ck_assert_int_eq(cut_point_find(&search, &cut), ERR_OK);
    ck_assert_uint_eq(cut.last.idx, 0);
    mem_disk_free(mem);
}
END_TEST

/* A place names an event of a consumer group that the transaction acknowledges. A child without a
 * key or a place gets nothing, and a truncated list is refused. */
START_TEST(a_child_gets_only_its_own_keys_and_places)
{
    const struct rec_prepared_key key = {.partition_key = transaction};
    const uint32_t with_key = uuid_hash(&key.partition_key) % PARTITIONS;
    const uint32_t with_place = (with_key + 1) % PARTITIONS;
    struct buf keys = {0};
    struct buf places = {0};
    struct buf acks = {0};
    rec_pack_prepared_key(&keys, &key);
    rec_pack_group_place(&places, &(struct rec_group_place){.partition = with_place});
    rec_pack_group_acks(&acks, &(struct rec_group_acks){.places = buf_span(&places)});
    for (uint32_t bucket = 0; bucket < PARTITIONS; bucket++) {
        const struct wal_config child = {
            .bucket = bucket, .bucket_count = PARTITIONS, .partition_count = PARTITIONS};
        struct prepare prepare = {.keys = buf_span(&keys), .acks = buf_span(&acks)};
        struct buf share = {0};
        struct buf wanted = {0};
        ck_assert(share_prepare(&prepare, &child, &share));
        prepare.keys.len *= bucket == with_key;
        prepare.acks.len *= bucket == with_place;
        if (bucket == with_key || bucket == with_place)
            prepare_write_body(&wanted, &prepare);
        ck_assert(span_equal(buf_span(&share), buf_span(&wanted)));
        prepare.keys = span_of(keys.ptr, keys.len - 1);
        ck_assert(!share_prepare(&prepare, &child, &share));
        buf_release(&share);
        buf_release(&wanted);
    }
    buf_release(&keys);
    buf_release(&places);
    buf_release(&acks);
}
END_TEST

int main(void)
{
    const TTest *const all[] = {each_cut_has_all_parts_or_none,
                                a_prepare_whose_end_is_lost_is_aborted_and_counted,
                                a_prepare_counts_as_a_transaction_where_a_log_is_cut,
                                a_child_gets_only_its_own_keys_and_places};
    return run_tests("unsettled", all, sizeof all / sizeof all[0]);
}
