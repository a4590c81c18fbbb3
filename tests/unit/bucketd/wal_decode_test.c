/* Tests that the decoders of the log's records accept each field up to its limit, and nothing
 * beyond. The tests build records, entry headers (*heads*) and batch headers (*marks*) in memory. A
 * record is a CRC, a length, a kind and its fields. An entry's *chain* is the hash that links it to
 * the one before; an *emptied* entry has lost its content in a compaction, and stores its chain.
 *
 * record_of's number is the record's first field, usually its term; WAL_NUMBER_MAX bounds terms,
 * indexes and sequences. A *position* is an event's place in the global order, from POSITION_FLOOR
 * to POSITION_MAX. A *bound* is an entry that reserves positions, and may also be POSITION_OLD_END,
 * the number before the first. A *prepare* and its *settlement* are the two phases of a transaction
 * over several keys. wal_record_read returns NULL for a valid record, and doesn't check the CRC. */
#include <xxhash.h>

#include "bucketd/core/log/batch.h"
#include "bucketd/core/log/deletion.h"
#include "bucketd/core/log/event.h"
#include "bucketd/core/log/prepare.h"
#include "bucketd/core/log/uncommitted.h"
#include "common/event_tags.h"
#include "common/varint.h"
#include "tests/unit/run.h"

static uint8_t bytes[2 * EVENT_TAGS_BYTES_MAX + 1024];

static bool is_record(struct span record)
{
    return wal_record_read(record, &(struct wal_point){0}, &(struct wal_record){0}) == NULL;
}

/* Builds a record whose fields begin with this number. It is valid until the next call. */
static struct span record_of(uint8_t kind, uint64_t number, struct span rest)
{
    uint8_t *at = varint_put(bytes + RECORD_CRC_BYTES, 1 + varint_len(number) + rest.len);
    *at++ = kind;
    at = mempcpy(varint_put(at, number), rest.ptr, rest.len);
    return span_of(bytes, (size_t)(at - bytes));
}

/* Asserts that the record is valid with exactly these fields, but not shorter or a byte longer. */
static void expect_exact_length(uint8_t kind, uint64_t number, struct span rest)
{
    uint8_t padded[128] = {0};
    memcpy(padded, rest.ptr, rest.len);
    for (size_t len = 0; len <= rest.len + 1; len++)
        ck_assert(is_record(record_of(kind, number, span_of(padded, len))) == (len == rest.len));
    for (struct span record = record_of(kind, number, rest); record.len-- > 0;)
        ck_assert(!is_record(record));
}

START_TEST(short_records_have_exactly_their_fields)
{
    const uint64_t bounds[] = {POSITION_OLD_END - 1, POSITION_OLD_END, POSITION_MAX,
                               POSITION_MAX + 1};
    /* A cut truncates the log. It has the first dead index, its own term, and the index, term and
     * chain of the last kept entry, which must be the one just before. */
    const struct span cut_after_4 = span_str("\2\4\1-chain--");
    expect_exact_length(ENTRY_NOOP, WAL_NUMBER_MAX, span_str(""));
    expect_exact_length(RECORD_VOTE, 1, span_str("\1"));
    expect_exact_length(RECORD_CUT, 5, cut_after_4);
    ck_assert(!is_record(record_of(RECORD_CUT, 4, cut_after_4)));
    ck_assert(!is_record(record_of(0x7f, 1, span_str(""))));
    for (size_t i = 0; i < sizeof bounds / sizeof *bounds; i++)
        ck_assert(is_record(record_of(ENTRY_BOUND, 1, span_of(&bounds[i], 8))) ==
                  (i == 1 || i == 2));
    /* A settlement has an id of 16 bytes, and 0 or 1 for an abort or a commit. */
    ck_assert(is_record(record_of(ENTRY_SETTLED, 1, span_str("-transaction id-\1"))));
    ck_assert(!is_record(record_of(ENTRY_SETTLED, 1, span_str("-transaction id-\2"))));
    ck_assert(!is_record(record_of(ENTRY_SETTLED, 1, span_str("-transaction id-"))));
    ck_assert(!settled_read(record_of(ENTRY_GROUP, 1, span_str("-transaction id-\1")),
                            &(struct settled){0}));
    char dir[32];
    ck_assert_str_eq(wal_segment_dir(123456789012, dir), "segments/123456789012");
}
END_TEST

START_TEST(a_prepare_has_a_valid_position_and_keeps_its_chain_when_emptied)
{
    const uint64_t positions[] = {POSITION_FLOOR - 1, POSITION_FLOOR, POSITION_MAX,
                                  POSITION_MAX + 1};
    for (size_t i = 0; i < sizeof positions / sizeof *positions; i++) {
        const bool is_valid = i == 1 || i == 2;
        const struct prepare prepare = {.position = positions[i],
                                        .keys = span_str("keys"),
                                        .acks = span_str("acks"),
                                        .allowance_ms = UINT32_MAX,
                                        .events_in_all = UINT32_MAX};
        struct wal_point point = {0};
        struct buf out = {0};
        prepare_write_body(&out, &prepare);
        if (is_valid)
            expect_exact_length(ENTRY_PREPARE, 1, buf_span(&out));
        out.len = 0;
        prepare_write_emptied(&out, &prepare, 1, 77);
        ck_assert((wal_record_read(buf_span(&out), &point, &(struct wal_record){0}) == NULL) ==
                  is_valid);
        ck_assert(!is_valid || point.chain == 77);
        buf_release(&out);
    }
}
END_TEST

/* An event may trim its stream from `first_before` to `first`, at most up to and including itself.
 * With `chain` it is emptied, and may have no content. `is_packed` makes its data compressed, and
 * `text` is malformed as a list of deletions or extensions. */
START_TEST(an_event_that_no_writer_makes_is_refused)
{
    static const uint8_t zeros[EVENT_TAGS_BYTES_MAX + 1];
    const uint64_t chain = 1;
    const struct span text = span_str("\xff");
    const struct {
        bool is_valid, is_packed;
        struct wal_event event;
        struct event_place place;
    } cases[] = {
        {true, .event.position = POSITION_FLOOR},
        {false, .event.position = POSITION_FLOOR - 1},
        {true, .event.position = POSITION_MAX},
        {false, .event.position = POSITION_MAX + 1},
        {true, .event = {.version = 4, .first_before = 5, .first = 5}},
        {false, .event = {.version = 4, .first = 6}},
        {false, .event = {.version = 4, .first_before = 3, .first = 2}},
        {true, .event.events_in_all = UINT32_MAX},
        {false, .event.events_in_all = UINT32_MAX + 1ULL},
        {true, .event.tags = {zeros, EVENT_TAGS_BYTES_MAX}},
        {false, .event.tags = {zeros, EVENT_TAGS_BYTES_MAX + 1}},
        {true, .event.stream = {zeros, STREAM_ID_LEN_MAX}},
        {false, .event.deletes = text},
        {false, .event.extensions = text},
        {true, .place.chain = &chain},
        {false, .place.chain = &chain, .event.name = text},
        {false, .place.chain = &chain, .event.payload = text},
        {false, .place.chain = &chain, .event.tags = text},
        {false, .is_packed = true},
        {true, .is_packed = true, .event.payload.len = EVENT_BYTES_MAX},
        {false, .is_packed = true, .event.payload.len = EVENT_BYTES_MAX + 1},
        {true, .place = {.term = WAL_NUMBER_MAX, .sequence = WAL_NUMBER_MAX}},
        {false, .place.term = WAL_NUMBER_MAX + 1},
        {false, .place.sequence = WAL_NUMBER_MAX + 1},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct event_place place = cases[i].place;
        place.count = 1;
        const size_t len =
            event_write(bytes, &place, &cases[i].event, cases[i].is_packed ? &text : NULL);
        ck_assert_msg(is_record(span_of(bytes, len)) == cases[i].is_valid, "case %zu", i);
        ck_assert(!event_read(span_of(bytes, len - 1), &(struct event_read){0}));
    }
    ck_assert(!event_read(span_of(bytes, RECORD_CRC_BYTES - 1), &(struct event_read){0}));
    ck_assert(!is_record(record_of(ENTRY_TX, 0, span_str("short"))));
}
END_TEST

START_TEST(an_event_keeps_nothing_of_the_one_that_was_read_before)
{
    for (unsigned bits = 0; bits < 40; bits++) {
        const uint64_t ms = 1800000000000;
        const struct wal_event event = {.timestamp_ms = ms,
                                        .position = ms * POSITIONS_PER_MS + (1ULL << bits)};
        struct event_read read;
        memset(&read, 0xff, sizeof read);
        ck_assert(event_read(
            span_of(bytes, event_write(bytes, &(struct event_place){.count = 1}, &event, NULL)),
            &read));
        ck_assert(read.view.position == event.position && uuid_is_nil(&read.view.partition_key) &&
                  uuid_is_nil(&read.view.transaction_id));
        ck_assert_uint_eq(read.view.more | read.view.events_in_all | read.view.first |
                              read.view.tags.len | read.term | read.index,
                          0);
    }
}
END_TEST

START_TEST(the_events_of_a_transaction_belong_together)
{
    const struct event_place seconds[] = {
        {.index = 1, .count = 2, .sequence = 1},
        {.index = 0, .count = 2, .sequence = 1},
        {.index = 1, .count = 3, .sequence = 1},
        {.index = 1, .count = 2, .sequence = 2},
        {.index = 1, .count = 2, .sequence = 1, .partition = 1},
    };
    const struct wal_event event = {0};
    const size_t first = event_write(bytes, &(struct event_place){.count = 2}, &event, NULL);
    ck_assert(!is_record(span_of(bytes, first)));
    for (size_t i = 0; i < sizeof seconds / sizeof *seconds; i++)
        ck_assert(is_record(span_of(bytes, first + event_write(bytes + first, &seconds[i], &event,
                                                               NULL))) == (i == 0));
}
END_TEST

/* Returns ERR_OK if a replica of bucket 0, of 2 buckets and 4 partitions, would append this entry
 * after one of last_term. `surplus` zeros are added to it. */
static enum err follows(struct span record, uint64_t last_term, size_t surplus)
{
    const struct wal_group_id group = {.bucket_count = 2, .partition_count = 4};
    struct wal_record read;
    struct wal_voters voters;
    struct buf entry = {0};
    ck_assert_ptr_null(wal_record_read(record, &(struct wal_point){0}, &read));
    buf_append(&entry, &read.entry, sizeof read.entry);
    buf_append_span(&entry, record);
    buf_append_zeros(&entry, surplus);
    const enum err err = wal_entry_follows(&group, &(struct wal_state){.last_term = last_term},
                                           buf_span(&entry), &read, &voters);
    buf_release(&entry);
    return err;
}

/* Bucket 0 has the even partitions below 4. A configuration entry must name this group and bucket,
 * and 1 to REPLICAS_MAX voters. */
START_TEST(an_entry_of_another_bucket_or_an_earlier_term_does_not_follow)
{
    for (uint32_t partition = 2; partition <= 4; partition++) {
        const struct event_place place = {.term = 1, .partition = partition, .count = 1};
        const struct span record =
            span_of(bytes, event_write(bytes, &place, &(struct wal_event){0}, NULL));
        ck_assert_int_eq(follows(record, 1, 0), partition == 2 ? ERR_OK : ERR_CORRUPT);
        ck_assert(follows(record, 2, 0) == ERR_CORRUPT && follows(record, 1, 1) == ERR_CORRUPT);
    }
    const struct config_body own = {
        .voters = REPLICAS_MAX, .bucket_count = 2, .partition_count = 4};
    struct config_body bodies[] = {own, own, own, own, own, own, own};
    bodies[1].voters = 0;
    bodies[2].voters++;
    bodies[3].group_id.bytes[0]++;
    bodies[4].bucket++;
    bodies[5].bucket_count++;
    bodies[6].partition_count++;
    for (size_t i = 0; i < sizeof bodies / sizeof *bodies; i++) {
        uint8_t body[256] = {0};
        const size_t len = sizeof own + bodies[i].voters * sizeof(struct config_voter);
        memcpy(body, &bodies[i], sizeof own);
        ck_assert_int_eq(follows(record_of(ENTRY_CONFIG, 1, span_of(body, len)), 1, 0),
                         i == 0 ? ERR_OK : ERR_CORRUPT);
        ck_assert_int_eq(follows(record_of(ENTRY_CONFIG, 1, span_of(body, len - 1)), 1, 0),
                         ERR_CORRUPT);
    }
}
END_TEST

START_TEST(heads_and_marks_hold_no_number_that_could_overflow)
{
    const uint64_t max = WAL_NUMBER_MAX;
    const uint32_t len = sizeof(struct entry_head) + 1;
    const struct {
        struct entry_head head;
        enum err err;
    } heads[] = {
        {{.kind = ENTRY_NOOP, .len = len, .idx = max, .term = max}, ERR_OK},
        {{.kind = ENTRY_NOOP, .len = len - 1}, ERR_CORRUPT},
        {{.kind = ENTRY_NOOP, .len = len + 1}, ERR_TRUNCATED},
        {{.kind = ENTRY_NOOP, .len = len, .idx = max + 1}, ERR_CORRUPT},
        {{.kind = ENTRY_NOOP, .len = len, .term = max + 1}, ERR_CORRUPT},
    };
    for (size_t i = 0; i < sizeof heads / sizeof *heads; i++) {
        struct entry_head head;
        ck_assert_int_eq(wal_peek_entry(span_of(&heads[i], len), &head), heads[i].err);
        ck_assert_int_eq(wal_peek_entry(span_of(&heads[i], len - 2), &head), ERR_TRUNCATED);
    }
    const struct wal_state states[] = {
        {.batch_no = max, .last_idx = max, .term = max, .last_term = max},
        {.batch_no = max + 1},
        {.last_idx = max + 1},
        {.term = max + 1},
        {.last_term = 1},
    };
    for (size_t i = 0; i < sizeof states / sizeof *states; i++) {
        struct batch batch = {0};
        batch_begin(&batch, (struct lsn){0}, &states[i]);
        batch_close(&batch, &states[i], 0);
        batch_move(0, 0, &batch.bytes);
        ck_assert(batch_read_mark(0, 0, batch.bytes.ptr, &(struct batch_mark){0}) == (i == 0));
        buf_release(&batch.bytes);
    }
}
END_TEST

/* A deletion names a stream that has had an event. It may move the stream's start forward from
 * `first_before` to `first`, at most to the `next` version. It erases the single `versions`, and
 * all below `erased_below`, which is at most `first`. `taken` has the next version that it erases,
 * from 4, 5, 6 and so on. */
START_TEST(a_deletion_stays_within_its_stream)
{
    const uint64_t versions[] = {7, 9, 10}, taken[] = {4, 7, 7, 7, 9, 9, 10, UINT64_MAX};
    const struct deletion valid = {.stream = span_str("s"),
                                   .partition_key = {{3}},
                                   .next = 5,
                                   .first_before = 5,
                                   .first = 5,
                                   .erased_below = 5,
                                   .versions = span_of(versions, sizeof versions)};
    struct deletion cases[] = {valid, valid, valid, valid, valid, {.stream = valid.stream}}, read;
    cases[1].stream.len = 0;
    cases[2].next--;
    cases[3].first_before++;
    cases[4].erased_below++;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct buf out = {0};
        deletion_write(&out, &cases[i]);
        struct span list = buf_span(&out), shorter = span_of(out.ptr, out.len - 1);
        ck_assert(!deletion_next(&shorter, &read) && deletion_next(&list, &read) == (i == 0));
        ck_assert(i > 0 || uuid_equal(&read.partition_key, &valid.partition_key));
        buf_release(&out);
    }
    for (size_t i = 0; i < sizeof taken / sizeof *taken; i++)
        ck_assert_uint_eq(deletion_next_taken(&valid, 4 + i), taken[i]);
    ck_assert(!deletion_takes(&valid, UINT64_MAX));
}
END_TEST

START_TEST(uncommitted_items_leave_in_order_unless_they_are_cut)
{
    struct uncommitted queue = {0};
    struct uncommitted_item item;
    for (uint64_t idx = 1; idx <= 6; idx++)
        uncommitted_push(
            &queue, &(struct uncommitted_item){idx, span_str("head"), span_of(&idx, sizeof idx)});
    for (uint64_t idx = 1; idx <= 4; idx++) {
        ck_assert(uncommitted_take(&queue, idx, &item) && item.idx == idx &&
                  load_u64(item.body.ptr) == idx);
        ck_assert(!uncommitted_take(&queue, idx, &item));
        uncommitted_cut(&queue, 5);
    }
    ck_assert(uncommitted_is_empty(&queue));
    uncommitted_release(&queue);
}
END_TEST

/* The record is an empty entry of term 7. Its bytes after the CRC are hashed, with the previous
 * chain plus the term as the seed. */
START_TEST(the_chain_is_the_hash_that_the_format_defines)
{
    struct wal_point point = {.chain = 100};
    ck_assert_ptr_null(wal_record_read(span_str("crc-\2\1\7"), &point, &(struct wal_record){0}));
    ck_assert_uint_eq(point.chain, XXH3_64bits_withSeed("\2\1\7", 3, 100 + 7));
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("wal_decode");
    tcase_set_timeout(tcase, 120);
    tcase_add_test(tcase, short_records_have_exactly_their_fields);
    tcase_add_test(tcase, a_prepare_has_a_valid_position_and_keeps_its_chain_when_emptied);
    tcase_add_test(tcase, an_event_that_no_writer_makes_is_refused);
    tcase_add_test(tcase, an_event_keeps_nothing_of_the_one_that_was_read_before);
    tcase_add_test(tcase, the_events_of_a_transaction_belong_together);
    tcase_add_test(tcase, an_entry_of_another_bucket_or_an_earlier_term_does_not_follow);
    tcase_add_test(tcase, heads_and_marks_hold_no_number_that_could_overflow);
    tcase_add_test(tcase, a_deletion_stays_within_its_stream);
    tcase_add_test(tcase, uncommitted_items_leave_in_order_unless_they_are_cut);
    tcase_add_test(tcase, the_chain_is_the_hash_that_the_format_defines);
    return run_case(tcase);
}
