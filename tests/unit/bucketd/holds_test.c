/* Tests a replica's set of *holds*: the prepared transactions that aren't settled yet, each of
 * which locks its keys. A *part* is a key's events in a prepare. The set must follow a real log, on
 * a disk in memory, through truncations (`cut`), commits, new segments (`roll`), compaction and
 * restarts.
 *
 * The main test takes random steps, and after each compares the set with a model of the log, both
 * for all entries and for the committed ones. Other tests cover corruption, the encoding, and the
 * file `holds`, which lists the prepares that were open at a sealed segment's end.
 *
 * A prepare is the log entry of a two-phase commit's first phase, and a settlement the entry that
 * commits or aborts it. HOLDS_NEWEST is the view by all entries, and HOLDS_COMMITTED that by the
 * committed ones. holds_of_claim searches the first; holds_part_of_ and holds_oldest_part
 * return the index of a committed prepare with events, or 0. wal_leave seals the newest segment. A
 * replica is `lost` while corruption hides which keys are locked. */
#include <stdio.h>

#include "bucketd/core/holds/snapshot.h"
#include "bucketd/core/holds/file.h"
#include "bucketd/core/log/event.h"
#include "bucketd/core/repair/segment_compaction.h"
#include "proto/messages.h"
#include "tests/unit/bucketd/wal_support.h"
#include "tests/unit/run.h"

#define KEYS        12U
#define ENTRIES_MAX 2000U
#define TEXT_LEN    32U

/* An entry of the model. Each prepare locks one key with a part, one without, and an event of a
 * consumer group. All follow from its slot, which has at most one open prepare at a time. */
struct modelled {
    enum entry_kind kind;
    uint32_t slot, number;
};

struct replica {
    struct mem_disk *mem;
    struct wal_config config;
    struct wal *wal;
    struct holds holds;
    struct modelled log[ENTRIES_MAX]; /* indexed by idx */
    uint32_t prepares;
    int64_t told; /* the number of open holds, as the callbacks report it */
    uint64_t random;
};

static uint32_t below(struct replica *replica, uint64_t bound)
{
    replica->random = replica->random * 6364136223846793005U + 1442695040888963407U;
    return (uint32_t)((replica->random >> 33) % bound);
}

static struct uuid id_of(uint8_t kind, uint32_t number)
{
    struct uuid id = {{kind}};
    store_u32(id.bytes + 12, number);
    return id;
}

static struct span text_of(const char *what, uint32_t number, char text[static TEXT_LEN])
{
    return span_of(text, (size_t)snprintf(text, TEXT_LEN, "<%s %u>", what, number));
}

/* --- a log with holds --- */

static void on_begin(void *ctx, uint64_t segment, const struct wal_point *before)
{
    holds_snapshot_load(&((struct replica *)ctx)->holds, segment, before);
}

static void on_entry(void *ctx, const struct wal_entry *entry)
{
    struct replica *replica = ctx;
    holds_on_commit(&replica->holds, entry->commit_idx);
    holds_on_entry(&replica->holds, entry);
}

static void on_cut(void *ctx, uint64_t from_idx)
{
    holds_on_cut(&((struct replica *)ctx)->holds, from_idx);
}

static void on_roll(void *ctx, uint64_t new_segment)
{
    holds_snapshot_on_roll(&((struct replica *)ctx)->holds, new_segment - 1);
}

static void on_held(void *ctx, const struct hold *hold)
{
    struct replica *replica = ctx;
    ck_assert(holds_find(&replica->holds, HOLDS_COMMITTED, &hold->prepare.transaction_id) == hold);
    replica->told++;
}

static void on_freed(void *ctx, const struct hold *hold)
{
    struct replica *replica = ctx;
    ck_assert_ptr_null(holds_find(&replica->holds, HOLDS_COMMITTED, &hold->prepare.transaction_id));
    replica->told--;
}

static void flush(struct replica *replica)
{
    wal_flush(replica->wal);
    mem_disk_settle(replica->mem);
}

static void commit(struct replica *replica, uint64_t idx)
{
    flush(replica);
    holds_on_commit(&replica->holds, idx);
    if (idx > wal_commit_idx(replica->wal))
        wal_commit(replica->wal, idx);
}

static void make_room(struct replica *replica, uint64_t bound)
{
    for (unsigned tries = 0; wal_fits(replica->wal, bound, ROOM_MUST) != ERR_OK; tries++) {
        ck_assert_uint_lt(tries, 10);
        flush(replica);
    }
}

static void start(struct replica *replica)
{
    const struct wal_callbacks callbacks = {.ctx = replica,
                                            .on_begin = on_begin,
                                            .on_entry = on_entry,
                                            .on_cut = on_cut,
                                            .on_roll = on_roll};
    struct holds *holds = &replica->holds;
    struct wal_recovery recovery;
    replica->wal = wal_new(&replica->config, &replica->mem->env, &callbacks);
    holds_init(holds, &replica->mem->env, replica->wal, replica->random);
    holds->callbacks = (struct holds_callbacks){replica, on_held, on_freed};
    ck_assert_int_eq(wal_open(replica->wal, &recovery), ERR_OK);
    holds_on_commit(holds, wal_commit_idx(replica->wal));
    holds_snapshot_open(holds);
    replica->told = 0;
    for (struct hold *hold = NULL; (hold = holds_next(holds, HOLDS_COMMITTED, hold)) != NULL;)
        replica->told++;
    make_room(replica, WAL_TERM_BOUND);
    wal_append_vote(replica->wal, wal_term(replica->wal) + 1, 1);
    replica->log[wal_append_noop(replica->wal)].kind = ENTRY_NOOP;
}

static void stop(struct replica *replica)
{
    flush(replica);
    holds_release(&replica->holds);
    wal_free(replica->wal);
    mem_disk_kill(replica->mem);
}

static void restart(struct replica *replica)
{
    stop(replica);
    start(replica);
}

static struct replica *replica_new(uint64_t seed, bool replicated)
{
    struct replica *replica = calloc(1, sizeof *replica);
    ck_assert_ptr_nonnull(replica);
    replica->mem = mem_disk_new();
    replica->config = run_config(1U << 16);
    replica->config.replica_count = 1;
    replica->config.listed = replicated;
    replica->random = seed;
    start(replica);
    return replica;
}

static void replica_free(struct replica *replica)
{
    stop(replica);
    mem_disk_free(replica->mem);
    free(replica);
}

/* Appends a prepare for this slot, and returns its transaction's number. */
static uint32_t prepare(struct replica *replica, uint32_t slot)
{
    const uint32_t number = ++replica->prepares;
    char stream[TEXT_LEN];
    char payload[TEXT_LEN];
    struct buf events = {0};
    struct buf keys = {0};
    struct buf places = {0};
    struct buf acks = {0};
    rec_pack_new_event(&events,
                       &(struct rec_new_event){.event_id = id_of('e', slot),
                                               .stream = text_of("stream", slot, stream),
                                               .payload = text_of("content", number, payload)});
    rec_pack_prepared_key(&keys, &(struct rec_prepared_key){.partition_key = id_of('p', slot),
                                                            .flags = APPEND_GIVEN_ID,
                                                            .count = 1,
                                                            .events = buf_span(&events)});
    rec_pack_prepared_key(&keys, &(struct rec_prepared_key){.partition_key = id_of('w', slot)});
    place_pack(&places, (struct group_place){.partition = 1, .number = slot});
    rec_pack_group_acks(&acks, &(struct rec_group_acks){.key = span_str("key"),
                                                        .group = span_str("group"),
                                                        .places = buf_span(&places)});
    const struct prepare prepare = {.transaction_id = id_of('t', number),
                                    .commit_event = id_of('c', number),
                                    .position = POSITION_FLOOR + number,
                                    .deadline = number,
                                    .keys = buf_span(&keys),
                                    .acks = buf_span(&acks)};
    struct wal_entry entry;
    make_room(replica, prepare_bound(&prepare));
    const uint64_t idx = wal_append_prepare(replica->wal, &prepare, &entry);
    replica->log[idx] = (struct modelled){ENTRY_PREPARE, slot, number};
    holds_on_entry(&replica->holds, &entry);
    buf_release(&events);
    buf_release(&keys);
    buf_release(&places);
    buf_release(&acks);
    return number;
}

static void settle(struct replica *replica, uint32_t slot, uint32_t number)
{
    const struct settled settled = {id_of('t', number), number % 2 == 0, span_str("changes")};
    struct wal_entry entry;
    make_room(replica, WAL_SETTLED_BOUND + settled.changes.len);
    const uint64_t idx = wal_append_settled(replica->wal, &settled, &entry);
    replica->log[idx] = (struct modelled){ENTRY_SETTLED, slot, number};
    ck_assert(span_equal(wal_entry_changes(&entry), settled.changes));
    holds_on_entry(&replica->holds, &entry);
}

/* Returns the idx of the slot's prepare that is open after entry `idx`, or 0 if none is. */
static uint64_t open_at(const struct replica *replica, uint32_t slot, uint64_t idx)
{
    for (; idx > 0; idx--) {
        const struct modelled *entry = &replica->log[idx];
        if (entry->kind >= ENTRY_PREPARE && entry->slot == slot)
            return entry->kind == ENTRY_PREPARE ? idx : 0;
    }
    return 0;
}

static void toggle(struct replica *replica, uint32_t slot)
{
    const uint64_t idx = open_at(replica, slot, wal_last_idx(replica->wal));
    if (idx == 0)
        prepare(replica, slot);
    else
        settle(replica, slot, replica->log[idx].number);
}

static void roll(struct replica *replica)
{
    commit(replica, wal_last_idx(replica->wal));
    const uint64_t next = wal_leave(replica->wal);
    for (unsigned turn = 0; wal_durable(replica->wal).segment < next; turn++) {
        ck_assert_uint_lt(turn, 10);
        wal_go_on_leaving(replica->wal);
        flush(replica);
    }
}

static const char *path_of(uint64_t segment, const char *name, char path[static 64])
{
    char dir[32];
    ck_assert_int_lt(snprintf(path, 64, "%s/%s", wal_segment_dir(segment, dir), name), 64);
    return path;
}

static struct buf *file_of(struct replica *replica, uint64_t segment, const char *name)
{
    char path[64];
    return mem_disk_bytes(replica->mem, path_of(segment, name, path));
}

static void lose_file(struct replica *replica, uint64_t segment)
{
    char path[64];
    struct disk *disk = &replica->mem->disk;
    const enum err err = disk->ops->unlink(disk, path_of(segment, "holds", path));
    ck_assert(err == ERR_OK || err == ERR_NOTFOUND);
}

static uint8_t *content_in(struct replica *replica, uint64_t segment, uint32_t number)
{
    char text[TEXT_LEN];
    const struct span content = text_of("content", number, text);
    const struct buf *file = file_of(replica, segment, "data.evts");
    return memmem(file->ptr, file->len, content.ptr, content.len);
}

/* Compacts a segment, as a pass with erasures does. Such a pass takes the content out of all
 * prepares but those in `kept`, the open ones. Returns whether the file was replaced. */
static bool compact(struct replica *replica, uint64_t segment)
{
    struct kept_prepare list[ENTRIES_MAX];
    struct segment_compaction compaction = {.config = replica->config,
                                            .segment = segment,
                                            .disk_id = wal_disk_id(replica->wal),
                                            .minds_cuts = true,
                                            .is_only_copy = !replica->config.listed,
                                            .kept.list = list};
    for (const struct hold *hold = TAILQ_FIRST(&replica->holds.all); hold != NULL;
         hold = TAILQ_NEXT(hold, by_age))
        list[compaction.kept.count++] =
            (struct kept_prepare){hold->idx, hold->prepare.transaction_id};
    struct index *index = NULL;
    while (compaction.state < COMPACTION_WRITTEN)
        ck_assert_int_eq(segment_compaction_piece(&compaction, &replica->mem->disk), ERR_OK);
    if (compaction.state == COMPACTION_WRITTEN)
        ck_assert_int_eq(rewrite_exchange(&compaction.rewrite, &index), ERR_OK);
    const bool replaced = index != NULL;
    index_free(index);
    segment_compaction_release(&compaction);
    return replaced;
}

/* --- comparing with the model --- */

static void check_slot(struct replica *replica, uint32_t slot, uint64_t newest, uint64_t committed)
{
    const struct holds *holds = &replica->holds;
    const struct uuid written = id_of('p', slot);
    const struct uuid watched = id_of('w', slot);
    const struct uuid event = id_of('e', slot);
    const struct uuid id = id_of('t', replica->log[newest].number);
    const uint32_t partition = uuid_hash(&written) % replica->config.partition_count;
    char text[TEXT_LEN];
    const struct span stream = text_of("stream", slot, text);
    const struct hold *hold = holds_find(holds, HOLDS_NEWEST, &id);
    ck_assert_uint_eq(hold != NULL ? hold->idx : 0, newest);
    const struct claim claims[] = {
        {.kind = CLAIM_KEY, .id = written},
        {.kind = CLAIM_KEY, .id = watched},
        {.kind = CLAIM_EVENT, .id = event},
        {.kind = CLAIM_STREAM, .name = stream, .place.partition = partition},
        {CLAIM_PLACE, .name = span_str("key"), .group = span_str("group"), .place = {1, slot}},
    };
    const struct claim elsewhere = {CLAIM_STREAM, .name = stream, .place.partition = partition + 1};
    for (size_t i = 0; i < sizeof claims / sizeof *claims; i++)
        ck_assert_ptr_eq(holds_of_claim(holds, &claims[i]), hold);
    ck_assert_ptr_null(holds_of_claim(holds, &elsewhere));
    ck_assert(holds_part_of_key(holds, &written) == committed &&
              holds_part_of_stream(holds, partition, stream) == committed &&
              holds_part_of_key(holds, &watched) == 0);
    if (hold == NULL)
        return;
    const struct span content = text_of("content", replica->log[newest].number, text);
    ck_assert(memmem(hold->prepare.keys.ptr, hold->prepare.keys.len, content.ptr, content.len) &&
              hold->key_count == 2 && hold->has_parts &&
              hold->prepare.deadline == replica->log[newest].number);
}

static void check(struct replica *replica)
{
    const struct holds *holds = &replica->holds;
    uint64_t open = 0;
    uint64_t oldest = UINT64_MAX;
    int64_t visible = 0;
    for (uint32_t slot = 0; slot < KEYS; slot++) {
        const uint64_t newest = open_at(replica, slot, wal_last_idx(replica->wal));
        const uint64_t committed = open_at(replica, slot, wal_commit_idx(replica->wal));
        check_slot(replica, slot, newest, committed);
        open += newest != 0;
        visible += committed != 0;
        oldest = committed != 0 ? min_u64(oldest, committed) : oldest;
    }
    uint64_t bytes = 0;
    /* `room` is the space that the log reserves for the open prepares' settlements. */
    uint64_t room = 0;
    for (struct hold *hold = NULL; (hold = holds_next(holds, HOLDS_NEWEST, hold)) != NULL;) {
        bytes += hold->prepare.keys.len + hold->prepare.acks.len;
        room += prepare_settle_bound(&hold->prepare);
    }
    ck_assert(!holds->lost && holds->bytes == bytes && holds->room == room);
    ck_assert_uint_eq(holds->count, open);
    ck_assert_uint_eq(wal_open_prepares(replica->wal), open);
    ck_assert_int_eq(replica->told, visible);
    ck_assert_uint_eq(holds_oldest_part(holds), visible > 0 ? oldest : 0);
}

static void take_step(struct replica *replica)
{
    struct wal *wal = replica->wal;
    const uint64_t uncommitted = wal_last_idx(wal) - wal_commit_idx(wal);
    const uint32_t dice = below(replica, 100);
    if (dice < 60) { /* some slots are held over many segments */
        toggle(replica, below(replica, 1 + below(replica, KEYS)));
    } else if (dice < 72) {
        commit(replica, wal_commit_idx(wal) + below(replica, uncommitted + 1));
    } else if (dice < 80 && uncommitted > 0) {
        const uint64_t from_idx = wal_last_idx(wal) - below(replica, uncommitted);
        make_room(replica, WAL_CUT_BOUND);
        holds_on_cut(&replica->holds, from_idx);
        wal_append_cut(wal, from_idx, wal_term(wal));
    } else if (dice < 88) {
        roll(replica);
    } else if (dice < 93 && wal_segment(wal) > 0) {
        roll(replica);
        make_room(replica, WAL_TERM_BOUND); /* a batch tells a start what is committed */
        replica->log[wal_append_noop(wal)].kind = ENTRY_NOOP;
        flush(replica);
        compact(replica, below(replica, wal_segment(wal)));
    } else {
        if (dice < 96 && wal_segment(wal) > 0)
            lose_file(replica, wal_segment(wal) - 1);
        restart(replica);
    }
}

START_TEST(holds_are_those_of_the_log)
{
    struct replica *replica = replica_new((uint64_t)_i, true);
    commit(replica, wal_last_idx(replica->wal));
    for (unsigned step = 0; step < 300; step++) {
        take_step(replica);
        check(replica);
    }
    ck_assert_uint_gt(wal_segment(replica->wal), 5);
    replica_free(replica);
}
END_TEST

START_TEST(a_file_is_written_only_for_open_prepares)
{
    struct replica *replica = replica_new(0, false);
    const struct format_salt salt = wal_salt(&replica->config, 1);
    settle(replica, 0, prepare(replica, 0));
    roll(replica);
    ck_assert_ptr_null(file_of(replica, 0, "holds"));
    prepare(replica, 1);
    roll(replica);
    struct buf *file = file_of(replica, 1, "holds");
    ck_assert_uint_eq(file->len, sizeof(struct snapshot_header) + sizeof(struct stored_hold));
    for (size_t at = 0; at < file->len; at += 7) { /* a corrupt file is rebuilt */
        file->ptr[at] ^= 1;
        ck_assert(holds_file_is_damaged(&replica->mem->disk, &salt));
        restart(replica);
        check(replica);
        ck_assert(!holds_file_is_damaged(&replica->mem->disk, &salt));
        file = file_of(replica, 1, "holds");
    }
    replica_free(replica);
}
END_TEST

START_TEST(compaction_empties_only_what_is_settled)
{
    struct replica *replica = replica_new(0, false);
    const uint32_t first = prepare(replica, 0);
    const uint32_t second = prepare(replica, 1);
    settle(replica, 0, first);
    roll(replica);
    ck_assert(compact(replica, 0));
    ck_assert(content_in(replica, 0, first) == NULL && content_in(replica, 0, second) != NULL);
    restart(replica); /* the open prepare has moved in the file */
    check(replica);
    settle(replica, 1, second);
    commit(replica, wal_last_idx(replica->wal));
    ck_assert(compact(replica, 0));
    ck_assert_ptr_null(content_in(replica, 0, second));
    ck_assert(!compact(replica, 0));
    restart(replica);
    check(replica);
    replica_free(replica);
}
END_TEST

/* If the file `holds` exists, the corrupt hold is known by its id. Otherwise the replica only knows
 * that one is missing. */
START_TEST(a_damaged_prepare_is_lost_until_it_is_settled)
{
    const bool has_file = _i == 0;
    struct replica *replica = replica_new(0, false);
    const uint32_t number = prepare(replica, 0);
    const struct uuid id = id_of('t', number);
    roll(replica);
    *content_in(replica, 0, number) ^= 1;
    if (!has_file)
        lose_file(replica, 0);
    restart(replica);
    const struct hold *hold = holds_find(&replica->holds, HOLDS_NEWEST, &id);
    ck_assert(replica->holds.lost && replica->holds.damaged_segment == 0);
    ck_assert_ptr_nonnull(strstr(replica->mem->last_error, "restore a backup"));
    ck_assert(has_file ? hold->unreadable && hold->prepare.deadline == number : hold == NULL);
    ck_assert((file_of(replica, 0, "holds") != NULL) == has_file);
    settle(replica, 0, number);
    commit(replica, wal_last_idx(replica->wal));
    ck_assert(replica->holds.lost != has_file);
    restart(replica);
    check(replica);
    replica_free(replica);
}
END_TEST

START_TEST(damage_before_the_open_prepares_hides_none)
{
    struct replica *replica = replica_new(0, false);
    const uint32_t number = prepare(replica, 0);
    for (uint32_t segment = 0; segment < 4; segment++) {
        toggle(replica, segment);
        toggle(replica, KEYS - 1);
        roll(replica);
    }
    *content_in(replica, 0, number) ^= 1;
    lose_file(replica, 3);
    restart(replica);
    check(replica);
    replica_free(replica);
}
END_TEST

/* --- the bytes --- */

/* An event of a transaction over several keys stores the number of events under all keys. It keeps
 * that and its position when compaction *empties* it, which removes its content. */
START_TEST(a_part_tells_the_events_of_all_parts)
{
    uint8_t bytes[2][2 * EVENT_BYTES_BOUND];
    const struct wal_event event = {.event_id = id_of('e', 1),
                                    .position = _i % 2 == 0 ? POSITION_FLOOR : 0,
                                    .stream = span_str("s"),
                                    .events_in_all = _i < 2 ? 2 : UINT32_MAX};
    const struct event_place place = {.count = 1, .transaction_id = event.event_id};
    struct event_read read;
    struct span record = span_of(bytes[0], event_write(bytes[0], &place, &event, NULL));
    ck_assert(event_read(record, &read) && (read.flags & EVENT_SEVERAL) != 0);
    ck_assert(read.view.more == 0 && !event_has_more(record));
    record = span_of(bytes[1], event_write_emptied(bytes[1], &read, 7));
    ck_assert(event_read(record, &read) && read.view.more == MORE_EMPTIED);
    ck_assert_uint_eq(read.view.events_in_all, event.events_in_all);
    ck_assert_uint_eq(read.view.position, event.position);
}
END_TEST

/* An emptied prepare has lost its keys. It stores its term, here 200, and the log's hash chain,
 * here 77, which can no longer be computed from its bytes. */
START_TEST(an_emptied_prepare_keeps_its_head_and_chain)
{
    const struct prepare whole = {.transaction_id = id_of('t', 1),
                                  .commit_event = id_of('c', 1),
                                  .position = POSITION_MAX,
                                  .deadline = UINT64_MAX,
                                  .allowance_ms = UINT32_MAX,
                                  .events_in_all = 300,
                                  .keys = span_str("keys")};
    struct buf bytes = {0};
    struct wal_point point = {0};
    struct wal_record record;
    struct prepare read;
    prepare_write_emptied(&bytes, &whole, 200, 77);
    ck_assert_ptr_null(wal_record_read(buf_span(&bytes), &point, &record));
    ck_assert(point.term == 200 && point.chain == 77 && record.position == whole.position);
    ck_assert(prepare_read(buf_span(&bytes), &read, NULL) && read.emptied && read.keys.len == 0);
    ck_assert(uuid_equal(&read.transaction_id, &whole.transaction_id) &&
              uuid_equal(&read.commit_event, &whole.commit_event));
    ck_assert(read.deadline == whole.deadline && read.allowance_ms == whole.allowance_ms &&
              read.events_in_all == whole.events_in_all);
    while (--bytes.len > RECORD_CRC_BYTES + 1) { /* truncate, and fix the length */
        bytes.ptr[RECORD_CRC_BYTES]--;
        ck_assert_ptr_nonnull(wal_record_read(buf_span(&bytes), &point, &record));
    }
    buf_release(&bytes);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("holds");
    tcase_set_timeout(tcase, 120);
    tcase_add_loop_test(tcase, holds_are_those_of_the_log, 0, (int)(20 / test_stride()));
    tcase_add_test(tcase, a_file_is_written_only_for_open_prepares);
    tcase_add_test(tcase, compaction_empties_only_what_is_settled);
    tcase_add_loop_test(tcase, a_damaged_prepare_is_lost_until_it_is_settled, 0, 2);
    tcase_add_test(tcase, damage_before_the_open_prepares_hides_none);
    tcase_add_loop_test(tcase, a_part_tells_the_events_of_all_parts, 0, 4);
    tcase_add_test(tcase, an_emptied_prepare_keeps_its_head_and_chain);
    return run_case(tcase);
}
