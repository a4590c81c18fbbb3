/* Tests what a scan and a recovery say about a segment that is corrupt, or that contradicts itself
 * though all of its checksums are right. They must tell a torn last write (WAL_TORN), which is
 * truncated, from corruption (WAL_ROT), and name the *hole*: the entries that corruption may hide.
 *
 * A segment has a header, two copies of a checkpoint (the log's state where it begins), batches
 * that each begin with a *mark*, and a footer once it is sealed. small_log_new(replicas) makes
 * three segments, with the entries 1 to 5, 6 to 9 and 10 to 13, in the terms 1 to 3. The last three
 * of each are transactions with a batch each. small_log_flip flips a bit at a segment's offset, and
 * run->positions[idx][0] is the offset of an entry. A *cut* is a record that truncates the log.
 *
 * small_log_batch returns the offset of an entry's batch, and small_log_reopen restarts the log. A
 * *chain* is the hash that links an entry to the one before, and `voted_for` a node's number + 1.
 * wal_fits says whether a record can be appended. A separate file records the newest segment's
 * number, and wal_newest_forget removes it. */
#include <stdio.h>

#include "bucketd/core/log/event.h"
#include "bucketd/core/log/snapshot.h"
#include "tests/unit/bucketd/small_log.h"

struct findings {
    enum err err;
    struct wal_scan_result result;
    uint64_t batches, records;
    enum wal_problem kind; /* the kind of the first problem */
    uint64_t offset;
    char what[160];
};

static void on_problem(void *ctx, enum wal_problem kind, uint64_t offset, const char *what)
{
    struct findings *found = ctx;
    if (found->what[0] != '\0')
        return;
    found->kind = kind;
    found->offset = offset;
    (void)snprintf(found->what, sizeof found->what, "%s", what);
}

static void on_batch(void *ctx, const struct batch_mark *)
{
    ((struct findings *)ctx)->batches++;
}

static void on_record(void *ctx, uint64_t offset, const struct wal_record *)
{
    ck_assert_uint_gt(offset, SMALL_DATA_START);
    ((struct findings *)ctx)->records++;
}

static struct findings scan(struct run *run, uint64_t segment, const struct wal_config *config)
{
    struct findings found = {.kind = WAL_ROT};
    const struct format_salt salt = wal_salt(&run->config, 0);
    const struct wal_scan callbacks = {.ctx = &found,
                                       .on_problem = on_problem,
                                       .on_batch = on_batch,
                                       .on_record = on_record,
                                       .config = config};
    found.err = wal_scan_segment(&run->mem->disk, segment, &salt, &callbacks, &found.result);
    return found;
}

static void expect_problem(struct run *run, uint64_t segment, enum wal_problem kind,
                           uint64_t offset, const char *what)
{
    const struct findings found = scan(run, segment, &run->config);
    ck_assert_str_eq(found.what, what);
    ck_assert_msg(found.kind == kind && found.offset == offset, "%s", what);
}

static uint32_t base_of(const struct run *run, uint64_t segment)
{
    const struct format_salt salt = wal_salt(&run->config, segment);
    return wal_salt_base(&salt);
}

/* A forged batch after the log's last one, with at most one record. `what` is the expected problem.
 * The numbers for its mark are added to the right ones. */
struct forgery {
    const char *what;
    uint64_t number, prev_chain, term, voted_for, commit_idx;
    uint32_t entries, records;
    uint8_t kind;
    uint64_t record_term, value; /* a vote's node, a cut's idx, or an event's sequence */
    uint32_t partition;
    bool is_garbled;
};

static void forge_record(struct run *run, const struct forgery *forgery, struct batch *batch,
                         struct wal_state state)
{
    const uint32_t base = base_of(run, 2);
    if (forgery->kind == RECORD_VOTE) {
        batch_add_vote(batch, base, forgery->record_term, forgery->value);
    } else if (forgery->kind == RECORD_CUT) {
        batch_add_cut(batch, base, forgery->record_term,
                      &(struct wal_point){.idx = forgery->value - 1});
    } else if (forgery->kind == ENTRY_TX) {
        const struct span garbage = span_str("\xff\xff");
        const struct event_place place = {.partition = forgery->partition,
                                          .count = 1,
                                          .sequence = wal_next_seq(run->wal, 1) + forgery->value};
        const struct wal_event event = {.stream = span_str("s"), .payload = span_str("data")};
        batch_add(batch, base,
                  event_write(buf_reserve(&batch->bytes, 2 * EVENT_BYTES_BOUND), &place, &event,
                              forgery->is_garbled ? &garbage : NULL));
    } else if (forgery->kind != 0) {
        struct wal_record record;
        state.term = forgery->record_term;
        batch_add_short(batch, base, &state, forgery->kind, (struct span){0}, &record);
    }
}

static void forge(struct run *run, const struct forgery *forgery)
{
    const struct lsn at = wal_durable(run->wal);
    const struct wal_state state = {.term = 3 + forgery->term,
                                    .voted_for = 1 + forgery->voted_for,
                                    .last_idx = SMALL_LAST_IDX,
                                    .last_term = 3,
                                    .last_chain = wal_last_chain(run->wal) + forgery->prev_chain,
                                    .batch_no = wal_open_batch(run->wal) + forgery->number};
    struct buf *file = small_log_file(run, 2);
    struct batch batch = {0};
    batch_begin(&batch, at, &state);
    forge_record(run, forgery, &batch, state);
    batch.entries += forgery->entries;
    batch.records += forgery->records;
    batch_close(&batch, &state, SMALL_LAST_IDX + forgery->commit_idx);
    batch_move(base_of(run, 2), at.offset, &batch.bytes);
    memset(file->ptr + at.offset, 0, file->len - at.offset);
    memcpy(file->ptr + at.offset, batch.bytes.ptr, batch.bytes.len);
    buf_release(&batch.bytes);
}

/* The log is in term 3, has voted for node 0, and its last batch says that entry 12 is committed.
 * It has every fourth of 32 partitions, from 1 on. */
START_TEST(a_last_batch_that_contradicts_the_log_is_corrupt_and_never_torn)
{
    static const struct forgery forgeries[] = {
        {"batch number", .number = 1},
        {"batch number", .number = UINT64_MAX},
        {"batch doesn't follow the one before", .prev_chain = 1},
        {"batch doesn't follow the one before", .term = 1},
        {"batch doesn't follow the one before", .voted_for = 1},
        {"batch contradicts its records", .entries = 1},
        {"batch contradicts its records", .records = 1},
        {"batch contradicts its records", .commit_idx = 1},
        {"term goes back", .kind = RECORD_VOTE, .record_term = 2},
        {"two votes in one term", .kind = RECORD_VOTE, .record_term = 3, .value = 2},
        {"record", .kind = RECORD_VOTE, .record_term = WAL_NUMBER_MAX + 1},
        {"cut of a committed entry", .kind = RECORD_CUT, .record_term = 3, .value = 12},
        {"cut of a committed entry", .kind = RECORD_CUT, .record_term = 4, .value = 13},
        {"cut of no entry", .kind = RECORD_CUT, .record_term = 3, .value = 14},
        {"entry term", .kind = ENTRY_NOOP, .record_term = 2},
        {"entry term", .kind = ENTRY_NOOP, .record_term = 4},
        {"config body", .kind = ENTRY_CONFIG, .record_term = 3},
        {"entry partition", .kind = ENTRY_TX, .partition = 2},
        {"entry partition", .kind = ENTRY_TX, .partition = 33},
        {"partition sequence", .kind = ENTRY_TX, .partition = 1, .value = 1},
        {"event", .kind = ENTRY_TX, .partition = 1, .is_garbled = true},
    };
    struct run *run = small_log_new(3);
    for (size_t i = 0; i < sizeof forgeries / sizeof *forgeries; i++) {
        forge(run, &forgeries[i]);
        expect_problem(run, 2, WAL_ROT, wal_durable(run->wal).offset, forgeries[i].what);
    }
    forge(run, &(struct forgery){.kind = ENTRY_TX, .partition = 1});
    const struct findings found = scan(run, 2, NULL);
    ck_assert(found.result.problems == 0 && found.batches == 5 && found.records == 6);
    ck_assert(found.result.config_idx == 1 &&
              run_voters_equal(&found.result.voters, wal_voters(run->wal)));
    run_free(run);
}
END_TEST

#define HEADER(field)     0, offsetof(struct segment_header, field)
#define CHECKPOINT(field) 1, offsetof(struct checkpoint, field)
#define FOOTER(field)     2, offsetof(struct segment_footer, field)

/* Each row flips the top bit of one byte, and corrects the CRC. At a field's offset + 5, that makes
 * a number larger than any that the log allows. */
START_TEST(a_header_checkpoint_or_footer_that_cannot_be_right_is_named)
{
    const char *const disagrees = "footer disagrees with the batches",
                      *const no_footer = "no footer, though another segment follows";
    const struct {
        size_t part, at;
        const char *what;
    } flips[] = {
        {HEADER(magic), "segment header"},
        {HEADER(version), "format version: expected 1, found 129"},
        {HEADER(segment), "segment number: expected 1, found 129"},
        {HEADER(node), "node: expected 0, found 128"},
        {HEADER(data_start), "segment header contradicts itself"},
        {CHECKPOINT(magic), "checkpoint"},
        {CHECKPOINT(partitions), "checkpoint"},
        {CHECKPOINT(term) + 5, "checkpoint"},
        {CHECKPOINT(last_idx) + 5, "checkpoint"},
        {CHECKPOINT(batch_no) + 5, "checkpoint"},
        {CHECKPOINT(events) + 5, "checkpoint"},
        {CHECKPOINT(last_term), "checkpoint"},
        {CHECKPOINT(config_idx), "checkpoint"},
        {CHECKPOINT(commit_hint), "checkpoint"},
        {CHECKPOINT(high), "checkpoint"},
        {CHECKPOINT(voters), "checkpoint"},
        {FOOTER(magic), no_footer},
        {FOOTER(data_end), no_footer},
        {FOOTER(batches), disagrees},
        {FOOTER(last_batch), disagrees},
        {FOOTER(entries), disagrees},
        {FOOTER(events), disagrees},
        {FOOTER(first_idx), disagrees},
        {FOOTER(last_idx), disagrees},
        {FOOTER(last_chain), disagrees},
    };
    struct run *run = small_log_new(3);
    const struct wal_scan_result intact = scan(run, 1, NULL).result;
    const struct {
        uint64_t offset, len, crc_at;
    } parts[] = {
        {0, FORMAT_BLOCK, offsetof(struct segment_header, crc)},
        {FORMAT_BLOCK, intact.header.checkpoint_len, offsetof(struct checkpoint, crc)},
        {intact.data_end, sizeof intact.footer, offsetof(struct segment_footer, crc)},
    };
    for (size_t i = 0; i < sizeof flips / sizeof *flips; i++) {
        const uint64_t offset = parts[flips[i].part].offset, crc_at = parts[flips[i].part].crc_at;
        uint8_t *file = small_log_file(run, 1)->ptr, *part = file + offset;
        for (int is_restored = 0; is_restored < 2; is_restored++) {
            part[flips[i].at] ^= 0x80;
            const uint32_t base =
                base_of(run, load_u64(file + offsetof(struct segment_header, segment)));
            store_u32(part + crc_at,
                      wal_crc_struct(base, offset, part, parts[flips[i].part].len, crc_at));
            const struct findings found = scan(run, 1, &run->config);
            ck_assert_str_eq(found.what, is_restored ? "" : flips[i].what);
        }
    }
    small_log_flip(run, 1, 0);
    ck_assert_int_eq(scan(run, 1, NULL).err, ERR_CORRUPT);
    small_log_flip_checkpoints(run, 2);
    const struct findings found = scan(run, 2, NULL);
    ck_assert_str_eq(found.what, "both copies of the checkpoint");
    run_free(run);
}
END_TEST

START_TEST(a_segment_is_not_the_last_because_the_next_cannot_be_opened)
{
    struct run *run = small_log_new(1);
    const size_t size = small_log_file(run, 1)->len - sizeof(struct segment_footer);
    char next[48];
    wal_data_path(2, false, next);
    mem_disk_resize(run->mem, small_log_path(1), size);
    run->mem->unopenable = next;
    expect_problem(run, 1, WAL_ROT, size, "no footer, though another segment follows");
    run_free(run);
}
END_TEST

/* A start agrees only if the file ends with a block, and its length isn't recorded. */
START_TEST(a_file_that_ends_in_a_batch_is_torn_there)
{
    struct run *run = small_log_new(1);
    const uint64_t offset = small_log_batch(run, 13);
    small_log_flip(run, 2, offset + BATCH_MARK_BYTES);
    expect_problem(run, 2, WAL_TORN, offset, "record");
    small_log_file(run, 2)->ptr[offset + BATCH_MARK_BYTES + RECORD_CRC_BYTES] = 0;
    expect_problem(run, 2, WAL_TORN, offset, "record length");
    mem_disk_resize(run->mem, small_log_path(2), offset + BATCH_MARK_BYTES);
    expect_problem(run, 2, WAL_TORN, offset, "batch cut off");
    mem_disk_resize(run->mem, small_log_path(2), offset + 3);
    expect_problem(run, 2, WAL_TORN, offset, "batch mark");
    mem_disk_resize(run->mem, small_log_path(2), align_up(offset + 3, FORMAT_BLOCK));
    run_forget_ends(run, 2);
    const struct wal_recovery recovery = small_log_reopen(run);
    ck_assert(recovery.torn_bytes == 3 && recovery.data_end == offset && recovery.entries == 3 &&
              !recovery.damaged);
    ck_assert(recovery.data_start == SMALL_DATA_START &&
              recovery.events == run_get_state(run).events - wal_events_before(run->wal));
    ck_assert_str_eq(run->mem->last_error, "");
    /* The next term needs no job, but the next segment does. */
    ck_assert(wal_fits(run->wal, WAL_TERM_BOUND, ROOM_MUST) == ERR_OK && !wal_busy(run->wal));
    wal_leave(run->wal);
    ck_assert(run_term(run));
    wal_flush(run->wal);
    ck_assert_uint_eq(run->mem->jobs_count, 2);
    run_flush(run);
    ck_assert_uint_eq(run_check(run), SMALL_LAST_IDX);
    run_free(run);
}
END_TEST

/* A row corrupts the entries `first` to `last`. With several replicas, the hole begins one entry
 * earlier: a corrupt batch may hide a cut of the entry that wasn't known to be committed yet. Only
 * such a replica can be repaired, and it may still record a vote. */
START_TEST(a_start_tells_which_entries_corruption_hides)
{
    const struct {
        uint32_t replicas;
        uint64_t first, last, hole_first, hole_last, commit_idx;
    } cases[] = {
        {1, 11, 11, 11, 11, 13}, {1, 11, 12, 11, 12, 13}, {1, 12, 13, 12, 13, 13},
        {3, 11, 11, 10, 11, 12}, {3, 12, 13, 11, 13, 12},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct run *run = small_log_new(cases[i].replicas);
        const uint64_t end = wal_durable(run->wal).offset, batch = wal_durable_batch(run->wal);
        for (uint64_t idx = cases[i].first; idx <= cases[i].last; idx++)
            small_log_flip(run, 2, run->positions[idx][0]);
        small_log_flip(run, 2, FORMAT_BLOCK); /* a corrupt log's checkpoint isn't rewritten */
        const uint64_t hash = mem_disk_hash(run->mem, "data.evts");
        const struct wal_recovery recovery = small_log_reopen(run);
        ck_assert(recovery.damaged && !recovery.lost_end &&
                  strstr(run->mem->last_error, "wal.damaged") != NULL);
        ck_assert_uint_eq(recovery.damage_offset, small_log_batch(run, cases[i].first));
        ck_assert_uint_eq(recovery.damage_last, small_log_batch(run, min_u64(cases[i].last, 12)));
        ck_assert_uint_eq(recovery.hole_first, cases[i].hole_first);
        ck_assert_uint_eq(recovery.hole_last, cases[i].hole_last);
        ck_assert_uint_eq(wal_commit_idx(run->wal), cases[i].commit_idx);
        ck_assert(wal_last_idx(run->wal) == 13 && wal_last_term(run->wal) == 3 &&
                  wal_durable(run->wal).offset == end && wal_durable_batch(run->wal) == batch);
        ck_assert_int_eq(wal_fits(run->wal, WAL_TERM_BOUND, ROOM_MUST),
                         cases[i].replicas > 1 ? ERR_OK : ERR_CORRUPT);
        ck_assert_uint_eq(mem_disk_hash(run->mem, "data.evts"), hash);
        ck_assert_uint_eq(scan(run, 2, NULL).result.entries, recovery.entries);
        if (cases[i].replicas > 1) {
            wal_append_vote(run->wal, 4, 0);
            wal_flush(run->wal);
            ck_assert_uint_eq(run->mem->jobs_count, 1); /* no next segment is prepared */
        }
        run_free(run);
    }
}
END_TEST

START_TEST(the_last_mark_or_the_footer_tells_the_vote_that_corruption_hides)
{
    for (int is_sealed = 0; is_sealed < 2; is_sealed++) {
        struct run *run = small_log_new(3);
        const uint64_t offset = wal_durable(run->wal).offset;
        wal_append_vote(run->wal, 7, 3);
        wal_append_noop(run->wal);
        run_flush(run);
        ck_assert(run_append(run));
        small_log_commit(run);
        const uint64_t batch = wal_durable_batch(run->wal);
        if (is_sealed) {
            wal_leave(run->wal);
            wal_go_on_leaving(run->wal);
            run_flush(run);
            small_log_remove(run, 3);
            run_forget_ends(run, 2);
        }
        small_log_flip(run, 2, offset);
        small_log_flip(run, 2, is_sealed ? small_log_batch(run, 15) : run->positions[15][0]);
        ck_assert_uint_eq(small_log_reopen(run).hole_last, 15);
        ck_assert(wal_term(run->wal) == 7 && wal_voted_for(run->wal) == 3 &&
                  wal_last_term(run->wal) == 7 && wal_durable_batch(run->wal) == batch);
        ck_assert_int_eq(wal_fits(run->wal, WAL_TERM_BOUND, ROOM_MUST),
                         is_sealed ? ERR_CORRUPT : ERR_OK);
        run_free(run);
    }
}
END_TEST

START_TEST(a_log_without_its_end_has_the_state_of_the_segment_before)
{
    for (int is_missing = 0; is_missing < 2; is_missing++) {
        struct run *run = small_log_new(3);
        const struct checkpoint begin = scan(run, 2, NULL).result.checkpoint;
        ck_assert_uint_eq(wal_events_before(run->wal), begin.events);
        small_log_flip_checkpoints(run, 2);
        small_log_flip(run, 2, SMALL_DATA_START); /* the corrupt first batch may hide a vote */
        if (is_missing)
            small_log_remove(run, 2);
        else
            ck_assert_int_eq(wal_newest_forget(&run->mem->disk), ERR_OK);
        const struct wal_recovery recovery = small_log_reopen(run);
        ck_assert(recovery.lost_end && recovery.damaged && recovery.hole_first == 10 &&
                  recovery.hole_last == UINT64_MAX);
        ck_assert(recovery.data_end == SMALL_DATA_START &&
                  recovery.damage_offset == SMALL_DATA_START);
        ck_assert(wal_durable_idx(run->wal) == 9 && wal_commit_idx(run->wal) == 9 &&
                  wal_durable_batch(run->wal) == begin.batch_no && wal_segment(run->wal) == 2);
        ck_assert(wal_checkpoint_reached(run->wal) == begin.reached &&
                  wal_events_before(run->wal) == begin.events && wal_disk_id(run->wal) != 0);
        for (uint32_t partition = 1; partition < 32; partition += 4)
            ck_assert_uint_eq(wal_checkpoint_seq(run->wal, partition),
                              wal_next_seq(run->wal, partition));
        ck_assert_int_eq(wal_fits(run->wal, WAL_TERM_BOUND, ROOM_MUST), ERR_CORRUPT);
        run_free(run);
    }
}
END_TEST

START_TEST(a_start_rewrites_a_corrupt_header_or_checkpoint_and_says_so)
{
    struct run *run = small_log_new(3);
    const uint64_t hash = mem_disk_hash(run->mem, "data.evts"),
                   reached = wal_checkpoint_reached(run->wal);
    for (unsigned blocks = 1; blocks < 8; blocks++) {
        for (unsigned block = 0; block < 3; block++) {
            if (blocks >> block & 1)
                small_log_flip(run, 2, block * FORMAT_BLOCK);
        }
        if (blocks != 7)
            ck_assert_int_eq(wal_newest_forget(&run->mem->disk),
                             ERR_OK); /* the newest segment's record has the disk's id too */
        ck_assert(!small_log_reopen(run).damaged && wal_checkpoint_reached(run->wal) == reached);
        ck_assert_ptr_nonnull(
            strstr(run->mem->last_error, blocks == 1 ? "header; it is written again"
                                                     : "checkpoint; it is written again"));
        ck_assert_uint_eq(mem_disk_hash(run->mem, "data.evts"), hash);
    }
    run_free(run);
}
END_TEST

START_TEST(a_first_segment_without_its_first_entry_is_corrupt)
{
    for (int is_listed = 0; is_listed < 2; is_listed++) {
        struct run *run = run_new(1, 1, NULL);
        run->config.listed = run->config.had_log = is_listed;
        small_log_reopen(run);
        small_log_flip(run, 0, SMALL_DATA_START);
        const struct wal_recovery recovery = small_log_reopen(run);
        ck_assert(recovery.damaged && recovery.hole_first == 1 && recovery.hole_last == UINT64_MAX);
        ck_assert(recovery.damage_offset == SMALL_DATA_START &&
                  recovery.damage_last == SMALL_DATA_START);
        ck_assert_ptr_nonnull(strstr(run->mem->last_error, "the first entry"));
        run_free(run);
    }
}
END_TEST

static void on_replayed(void *ctx, const struct wal_entry *entry)
{
    *(uint64_t *)ctx = entry->head->idx;
}

static void on_replayed_cut(void *ctx, uint64_t from_idx)
{
    *(uint64_t *)ctx = from_idx - 1;
}

static void expect_replay(struct run *run, uint64_t segment, const struct wal_point *before,
                          enum err err, uint64_t last_idx)
{
    uint64_t idx = 0;
    const struct snapshot_replay replay = {&idx, on_replayed, on_replayed_cut, before};
    struct wal_scan_result result;
    ck_assert_int_eq(snapshot_replay(&run->mem->disk, &run->config, segment, &replay, &result),
                     err);
    ck_assert_uint_eq(idx, last_idx);
}

/* A replay rebuilds derived state from one segment. `before` is the index, term and chain of the
 * entry that must precede it, and `last_idx` the last entry that the replay has shown. */
START_TEST(a_replay_shows_entries_up_to_the_first_missing_one)
{
    struct run *run = small_log_new(1);
    const uint64_t chain = scan(run, 0, NULL).result.last_chain;
    expect_replay(run, 1, &(struct wal_point){5, 1, chain}, ERR_OK, 9);
    expect_replay(run, 1, &(struct wal_point){5, 1, chain + 1}, ERR_INVALID, 9);
    expect_replay(run, 1, &(struct wal_point){4, 1, chain}, ERR_INVALID, 0);
    expect_replay(run, 7, NULL, ERR_NOTFOUND, 0);
    for (uint64_t idx = 7; idx <= 9; idx++) {
        small_log_flip(run, 1, small_log_batch(run, idx));
        expect_replay(run, 1, NULL, ERR_CORRUPT, idx - 1);
        small_log_flip(run, 1, small_log_batch(run, idx));
    }
    small_log_flip(run, 1, SMALL_DATA_START);
    expect_replay(run, 1, NULL, ERR_CORRUPT, 9);
    ck_assert(run_append(run) && run_append(run));
    run_cut(run, 15);
    run_flush(run);
    expect_replay(run, 2, NULL, ERR_OK, 14);
    wal_leave(run->wal);
    wal_go_on_leaving(run->wal);
    run_flush(run);
    expect_replay(run, 3, NULL, ERR_OK, 0);
    small_log_flip(run, 3, SMALL_DATA_START);
    expect_replay(run, 3, NULL, ERR_CORRUPT, 0);
    run_free(run);
}
END_TEST

/* The corrupt batch has the entries 14 and 15. The hole begins with 13, which wasn't known to be
 * committed. The scan still finds the entries 10 to 12, and the 8 after the cut. */
START_TEST(a_cut_into_corruption_leaves_the_entries_after_it_readable)
{
    struct run *run = small_log_new(3);
    for (int i = 0; i < 8; i++) {
        ck_assert(run_append(run));
        if (i != 0)
            run_flush(run);
    }
    const uint64_t offset = small_log_batch(run, 14);
    run_cut(run, 15);
    for (int i = 0; i < 8; i++)
        ck_assert(run_append(run));
    run_flush(run);
    ck_assert_uint_eq(scan(run, 2, NULL).result.events,
                      run_get_state(run).events - wal_events_before(run->wal));
    const uint64_t chain = wal_last_chain(run->wal);
    small_log_flip(run, 2, offset);
    const struct wal_recovery recovery = small_log_reopen(run);
    ck_assert(recovery.hole_first == 13 && recovery.damage_last == offset &&
              recovery.entries == 3 + 8 && wal_last_chain(run->wal) == chain);
    run_free(run);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("wal_scan");
    tcase_set_timeout(tcase, 120);
    tcase_add_test(tcase, a_last_batch_that_contradicts_the_log_is_corrupt_and_never_torn);
    tcase_add_test(tcase, a_header_checkpoint_or_footer_that_cannot_be_right_is_named);
    tcase_add_test(tcase, a_segment_is_not_the_last_because_the_next_cannot_be_opened);
    tcase_add_test(tcase, a_file_that_ends_in_a_batch_is_torn_there);
    tcase_add_test(tcase, a_start_tells_which_entries_corruption_hides);
    tcase_add_test(tcase, the_last_mark_or_the_footer_tells_the_vote_that_corruption_hides);
    tcase_add_test(tcase, a_log_without_its_end_has_the_state_of_the_segment_before);
    tcase_add_test(tcase, a_start_rewrites_a_corrupt_header_or_checkpoint_and_says_so);
    tcase_add_test(tcase, a_first_segment_without_its_first_entry_is_corrupt);
    tcase_add_test(tcase, a_replay_shows_entries_up_to_the_first_missing_one);
    tcase_add_test(tcase, a_cut_into_corruption_leaves_the_entries_after_it_readable);
    return run_case(tcase);
}
