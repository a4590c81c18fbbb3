/* Tests the compaction of one sealed segment with compressed transactions. It drops entries that a
 * log truncation has killed (*cut* entries), and empties erased events, but keeps their positions
 * and the log's hash chain. A file in which nothing would change isn't replaced. The tests also
 * cover a segment as version 0.1.0 has sealed it, whose footer says nothing of cuts.
 *
 * A segment is one file of the log. A truncation only appends a record, so the cut entries' bytes
 * stay until the file is rewritten. An *emptied* event has lost its type, tags, metadata and
 * payload, but keeps its version and its position in the global order. `plan` lists the events to
 * empty, and `minds_cuts` makes cut entries a reason to rewrite. wal_leave seals the segment. */
#include "bucketd/core/log/event.h"
#include "bucketd/core/repair/segment_compaction.h"
#include "tests/unit/bucketd/wal_support.h"
#include "tests/unit/run.h"

#define PATH   "segments/0000000000/data.evts"
#define EVENTS 3U

static const char *const dead = "what a deposed leader has stored";

/* Appends three events to stream `s`. `text` is a payload too short to be compressed; NULL gives
 * one that is compressed. */
static void append(struct run *run, uint64_t version, const char *text)
{
    static const uint8_t zeros[500];
    const struct uuid key = {{1}};
    struct wal_event events[EVENTS];
    uint32_t positions[EVENTS];
    for (uint32_t i = 0; i < EVENTS; i++)
        events[i] = (struct wal_event){.event_id = {{(uint8_t)version, (uint8_t)i}},
                                       .version = version + i,
                                       .position = POSITION_FLOOR + version + i,
                                       .stream = span_str("s"),
                                       .name = span_str("Named"),
                                       .tags = span_str("a,bc"),
                                       .metadata = span_str("about"),
                                       .payload = text != NULL ? span_str(text)
                                                               : span_of(zeros, sizeof zeros)};
    while (wal_fits(run->wal, wal_entry_bound(events, EVENTS), ROOM_WAIT) != ERR_OK)
        run_flush(run);
    wal_append_tx(run->wal, 1, &key, &key, events, EVENTS, positions);
}

/* Makes a sealed segment with the versions 0 to 5. */
static struct run *sealed_new(bool with_cut, bool of_old_version)
{
    struct run *run = run_new(1U << 16, 0, NULL);
    struct wal_recovery recovery;
    run->config.compression = run->config.listed = true;
    run->config.replica_count = 1;
    ck_assert_int_eq(run_open(run, &recovery), ERR_OK);
    ck_assert(run_term(run));
    append(run, 0, NULL);
    if (with_cut) {
        append(run, EVENTS, dead);
        run_cut(run, wal_last_idx(run->wal));
    }
    append(run, EVENTS, NULL);
    run_flush(run);
    wal_commit(run->wal, wal_last_idx(run->wal));
    ck_assert_uint_eq(wal_leave(run->wal), 1);
    for (unsigned turn = 0; wal_durable(run->wal).segment == 0; turn++) {
        ck_assert_uint_lt(turn, 10);
        wal_go_on_leaving(run->wal);
        run_flush(run);
    }
    const struct buf *file = mem_disk_bytes(run->mem, PATH);
    struct segment_footer footer;
    memcpy(&footer, file->ptr + file->len - sizeof footer, sizeof footer);
    ck_assert_int_eq(footer.cuts, with_cut ? CUTS_SOME : CUTS_NONE);
    if (of_old_version) {
        const struct format_salt salt = wal_salt(&run->config, 0);
        footer.cuts = CUTS_UNKNOWN;
        footer.crc = wal_crc_struct(wal_salt_base(&salt), footer.data_end, &footer, sizeof footer,
                                    offsetof(struct segment_footer, crc));
        memcpy(file->ptr + footer.data_end, &footer, sizeof footer);
    }
    return run;
}

/* Compacts the segment, and erases this version unless it is UINT64_MAX. Returns whether the file
 * was replaced. */
static bool empty(struct run *run, uint64_t version)
{
    struct segment_compaction compaction = {.config = run->config,
                                            .disk_id = wal_disk_id(run->wal),
                                            .planned = version != UINT64_MAX,
                                            .has_erased = version != UINT64_MAX,
                                            .minds_cuts = true};
    struct index *index = NULL;
    if (compaction.has_erased)
        erasures_add(&compaction.plan, 1, span_str("s"), version);
    while (compaction.state < COMPACTION_WRITTEN)
        ck_assert_int_eq(segment_compaction_piece(&compaction, &run->mem->disk), ERR_OK);
    if (compaction.state == COMPACTION_WRITTEN)
        ck_assert_int_eq(rewrite_exchange(&compaction.rewrite, &index), ERR_OK);
    const bool replaced = index != NULL;
    index_free(index);
    segment_compaction_release(&compaction);
    return replaced;
}

static void on_entry(void *ctx, const struct wal_entry *entry)
{
    struct event_view event;
    struct buf scratch = {0};
    uint32_t position = 0;
    for (uint64_t at = 0; wal_entry_event(entry, &at, &scratch, &event, &position) == ERR_OK;) {
        const bool emptied = (event.more & MORE_EMPTIED) != 0;
        /* An intact event has 5 bytes of metadata, and 500 of payload. */
        ck_assert_uint_eq(event.metadata.len + event.payload.len, emptied ? 0 : 505);
        ck_assert(span_equal(event.tags, span_str(emptied ? "" : "a,bc")));
        ck_assert_uint_eq(event.position, POSITION_FLOOR + event.version);
        ((char *)ctx)[event.version] = emptied ? 'x' : 'e';
    }
    buf_release(&scratch);
}

/* Asserts that the file is intact and has no cut content. `wanted` has an `e` for each event, or an
 * `x` if it is emptied. */
static void check_file(struct run *run, const char *wanted)
{
    char events[2 * EVENTS + 1] = {0};
    const struct format_salt salt = wal_salt(&run->config, 0);
    const struct buf *file = mem_disk_bytes(run->mem, PATH);
    struct wal_scan_result result;
    ck_assert_ptr_null(memmem(file->ptr, file->len, dead, strlen(dead)));
    ck_assert_int_eq(wal_scan_segment(&run->mem->disk, 0, &salt,
                                      &(struct wal_scan){.ctx = events, .on_entry = on_entry},
                                      &result),
                     ERR_OK);
    ck_assert_uint_eq(result.problems, 0);
    ck_assert_uint_eq(result.last_chain, wal_last_chain(run->wal));
    ck_assert_str_eq(events, wanted);
}

START_TEST(entries_that_were_cut_go)
{
    for (unsigned kind = 0; kind < 4; kind++) {
        const bool with_cut = kind % 2 == 1;
        struct run *run = sealed_new(with_cut, kind >= 2);
        ck_assert(empty(run, UINT64_MAX) == with_cut);
        check_file(run, "eeeeee");
        ck_assert(!empty(run, UINT64_MAX));
        run_free(run);
    }
}
END_TEST

START_TEST(the_events_of_transactions_go_one_by_one)
{
    struct run *run = sealed_new(false, true);
    char wanted[] = "eeeeee";
    for (unsigned i = 0; i < 2 * EVENTS; i++) {
        const uint64_t version = (const uint64_t[]){1, 5, 0, 3, 2, 4}[i];
        ck_assert(empty(run, version));
        wanted[version] = 'x';
        check_file(run, wanted);
        ck_assert(!empty(run, version));
    }
    run_free(run);
}
END_TEST

START_TEST(the_footer_spares_reading_a_file_without_cuts_that_matter)
{
    for (unsigned kind = 0; kind < 4; kind++) {
        const bool with_cut = kind % 2 == 1, minds_cuts = kind >= 2;
        struct run *run = sealed_new(with_cut, false);
        struct segment_compaction compaction = {.config = run->config, .minds_cuts = minds_cuts};
        ck_assert_int_eq(segment_compaction_piece(&compaction, &run->mem->disk), ERR_OK);
        ck_assert_int_eq(compaction.state,
                         with_cut && minds_cuts ? COMPACTION_WRITES : COMPACTION_NEEDLESS);
        segment_compaction_release(&compaction);
        run_free(run);
    }
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("segment compaction");
    tcase_add_test(tcase, entries_that_were_cut_go);
    tcase_add_test(tcase, the_events_of_transactions_go_one_by_one);
    tcase_add_test(tcase, the_footer_spares_reading_a_file_without_cuts_that_matter);
    return run_case(tcase);
}
