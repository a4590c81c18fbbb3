/* Tests a store's *lineage*, the list of *histories* to which each restore adds one. A reader's
 * checkpoint names a position and a history, and lineage_shared tells up to which position this
 * store has the same events. It must never claim too much, and must accept a checkpoint whose
 * events are all there. The first test checks that for random trees of restores, against a model
 * that knows which store has written each event. The others cover a backup that lacks the
 * checkpoint's history.
 *
 * A position is an event's place in the store's global order, about its time in nanoseconds. A
 * history's record has `shared`, the position up to which it has the events of the one before, and
 * `parent`, the id of its backup's history. After a restore, new events lie above `bound`.
 * generation_new makes an id of a time in seconds and a random number. */
#include "proto/lineage.h"

#include "common/generation.h"
#include "tests/sim/prng.h"
#include "tests/unit/run.h"

#define STORES    8U
#define POSITIONS 12U

/* A store of the model. Its clock is so wrong that it uses the positions of lost events again. */
struct store {
    struct buf lineage;
    uint64_t writers[POSITIONS + 1];
};

static void restore(struct store *store, const struct store *source, uint64_t id, uint64_t cut)
{
    ck_assert(lineage_extend(&store->lineage, buf_span(&source->lineage)));
    rec_pack_history(&store->lineage, &(struct rec_history){.id = id, .shared = cut});
    for (uint64_t position = 1; position <= POSITIONS; position++)
        store->writers[position] = position <= cut ? source->writers[position] : id;
}

static void compare(const struct store *read, const struct store *asked)
{
    uint64_t common = 0;
    for (uint64_t position = 1; position <= POSITIONS; position++) {
        const uint64_t shared = lineage_shared(
            buf_span(&asked->lineage), lineage_checkpoint(buf_span(&read->lineage), position));
        common += read->writers[position] == asked->writers[position];
        ck_assert_uint_le(shared, common);
        ck_assert((shared == position) == (common == position));
    }
}

START_TEST(a_checkpoint_is_valid_exactly_where_its_events_are)
{
    for (uint64_t seed = 1; seed <= 30; seed++) {
        struct prng prng = {seed};
        struct store stores[STORES] = {0}; /* a restore of the first is a new store */
        for (uint64_t id = 1; id < STORES; id++) {
            const uint64_t source = prng_below(&prng, id);
            restore(&stores[id], &stores[source], id,
                    source > 0 ? prng_below(&prng, POSITIONS + 1) : 0);
        }
        for (size_t read = 1; read < STORES; read++) {
            for (size_t asked = 1; asked < STORES; asked++)
                compare(&stores[read], &stores[asked]);
        }
        for (size_t i = 0; i < STORES; i++)
            buf_release(&stores[i].lineage);
    }
}
END_TEST

#define BACKUP_S 1800000000U
#define SHARED   (BACKUP_S * UINT64_C(1000000000))

static uint64_t shared_after(const struct rec_history *first, uint64_t position, uint64_t history)
{
    struct buf lineage = {0};
    rec_pack_history(&lineage, first);
    const uint64_t shared =
        lineage_shared(buf_span(&lineage), (struct reader_checkpoint){position, history});
    buf_release(&lineage);
    return shared;
}

/* A store's first history begins only with its first checkpoint, so an earlier backup lacks it. Its
 * id therefore has a fingerprint of the store in place of the time, and a restore records that as
 * its parent. The fingerprint is made of the log's bootstrap id: 17 is this store, 18 another, and
 * 0 gives no id. The last argument of lineage_first_id is the random part. */
START_TEST(a_restore_knows_the_first_history_that_its_backup_lacks)
{
    const struct uuid cluster = uuid_of_cluster(span_str("shop"));
    const uint64_t own = lineage_first_id(&cluster, 17, 5);
    const struct rec_history restored = {.id = generation_new(BACKUP_S + 100, 1),
                                         .parent = lineage_first_id(&cluster, 17, 0),
                                         .shared = SHARED,
                                         .bound = SHARED + 100};
    ck_assert_uint_eq(shared_after(&restored, SHARED - 1, own), SHARED - 1);
    ck_assert_uint_eq(shared_after(&restored, SHARED + 1, own), SHARED);
    ck_assert_uint_eq(shared_after(&restored, SHARED, lineage_first_id(&cluster, 18, 5)), 0);
    ck_assert_uint_eq(shared_after(&restored, SHARED, 1), 0);
    ck_assert_uint_eq(lineage_first_id(&cluster, 0, 5), 0);
    /* A directory that is rolled back to before its first checkpoint begins another history. */
    const struct rec_history anew = {.id = lineage_first_id(&cluster, 17, 6)};
    ck_assert_uint_eq(shared_after(&anew, SHARED, own), 0);
}
END_TEST

/* An id that has a time instead is accepted if it is at most 2 s older than the backup, since
 * positions may be that far ahead of the clocks. A history without a `bound` is no restore, and
 * shares nothing. */
START_TEST(an_id_without_a_fingerprint_must_not_be_older_than_the_backup)
{
    struct rec_history restored = {
        .id = generation_new(BACKUP_S + 100, 1), .shared = SHARED, .bound = SHARED + 100};
    const uint64_t later = generation_new(BACKUP_S + 10, 7);
    ck_assert_uint_eq(shared_after(&restored, SHARED, later), SHARED);
    ck_assert_uint_eq(shared_after(&restored, SHARED + 1, later), SHARED);
    ck_assert_uint_eq(shared_after(&restored, SHARED, generation_new(BACKUP_S - 2, 7)), SHARED);
    ck_assert_uint_eq(shared_after(&restored, SHARED, generation_new(BACKUP_S - 3, 7)), 0);
    ck_assert_uint_eq(shared_after(&(struct rec_history){.id = restored.id}, SHARED, later), 0);
    /* A parent that is newer than the checkpoint's history shows that a truncated backup has lost
     * the record of a restore. Nobody knows what that one dropped, so nothing is shared. */
    restored.parent = generation_new(BACKUP_S + 50, 1);
    ck_assert_uint_eq(shared_after(&restored, SHARED, later), 0);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("lineage");
    tcase_add_test(tcase, a_checkpoint_is_valid_exactly_where_its_events_are);
    tcase_add_test(tcase, a_restore_knows_the_first_history_that_its_backup_lacks);
    tcase_add_test(tcase, an_id_without_a_fingerprint_must_not_be_older_than_the_backup);
    return run_case(tcase);
}
