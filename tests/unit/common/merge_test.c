/* Tests the k-way merge with random sources: it yields what sorting all items would, and equal keys
 * in the order of their sources' numbers.
 *
 * The caller owns the sources, and the merge holds only each one's current key. merge_first returns
 * the lowest, merge_move_first gives that source its next key, and merge_remove_first ends it. */
#include "common/merge.h"
#include "tests/unit/run.h"

#define SOURCES_MAX 40U
#define ITEMS_MAX   30U

static uint64_t draw(uint64_t *state, uint64_t below)
{
    *state = (*state * 6364136223846793005ULL) + 1442695040888963407ULL;
    return (*state >> 33) % below;
}

START_TEST(is_empty_at_first)
{
    struct merge merge = {0};
    ck_assert_ptr_null(merge_first(&merge));
    merge_release(&merge);
}
END_TEST

START_TEST(yields_every_item_in_order)
{
    for (uint64_t seed = 1; seed <= 100; seed++) {
        uint64_t state = seed;
        uint64_t keys[SOURCES_MAX];
        uint64_t left[SOURCES_MAX];
        uint64_t items = 0;
        struct merge merge = {0};
        for (uint32_t source = (uint32_t)draw(&state, SOURCES_MAX) + 1; source-- > 0;) {
            keys[source] = draw(&state, 20);
            left[source] = 1 + draw(&state, ITEMS_MAX);
            items += left[source];
            merge_add(&merge, source, keys[source]);
        }
        struct merge_entry last = {0};
        bool is_sorted = true;
        for (const struct merge_entry *first; (first = merge_first(&merge)) != NULL; items--) {
            is_sorted &= first->key == keys[first->source] && first->key >= last.key &&
                         (first->key > last.key || first->source >= last.source);
            last = *first;
            keys[last.source] += draw(&state, 4);
            if (--left[last.source] > 0)
                merge_move_first(&merge, keys[last.source]);
            else
                merge_remove_first(&merge);
        }
        ck_assert_msg(is_sorted && items == 0, "seed %lu", seed);
        merge_release(&merge);
    }
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("merge");
    tcase_add_test(tcase, is_empty_at_first);
    tcase_add_test(tcase, yields_every_item_in_order);
    return run_case(tcase);
}
