/* Any tree of restores, against a model that knows which store has written each event. */
#include "proto/lineage.h"

#include "tests/sim/prng.h"
#include "tests/unit/run.h"

#define STORES    8U
#define POSITIONS 12U

/* Its clock is so wrong that it uses the positions of lost events again. */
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

int main(void)
{
    TCase *tcase = tcase_create("lineage");
    tcase_add_test(tcase, a_checkpoint_is_valid_exactly_where_its_events_are);
    return run_case(tcase);
}
