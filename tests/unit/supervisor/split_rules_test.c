/* Tests the supervisor's pure rules of a split, which replaces buckets (parents) by more
 * (children): which plans it stores or switches to, which chore comes next, and how much disk space
 * it needs.
 *
 * All plans split 2 buckets of the generation OWN into 4 of the generation NEXT. A plan with the
 * number 0 is a *bare* switch without nodes, as a node learns it from a peer's hello.
 *
 * A *generation* is the id of a store's set of buckets, which a split or a restore replaces. A
 * split_store is {generation, buckets, partitions}. `judge` says what a node with a stored plan and
 * a store does with a plan that it hears of: ignore it, store it, or switch to its children. */
#include "common/generation.h"
#include "supervisor/node/split_rules.h"
#include "tests/unit/run.h"

#define OWN    UINT64_C(0x1000000)
#define NEXT   UINT64_C(0x2000000)
#define OTHER  UINT64_C(0x3000000)
#define MB     UINT64_C(1000000)
#define NO_DIR GENERATION_NONE

/* Four children with two replicas each: nodes 0 and 1, 1 and 2, 2 and 0, 0 and 1. Each node's
 * number takes two bytes. */
static const uint8_t nodes[] = {0, 0, 1, 0, 1, 0, 2, 0, 2, 0, 0, 0, 0, 0, 1, 0};
static const struct split_store parents = {OWN, 2, 32};
static const struct split_store children = {NEXT, 4, 32};

static struct msg_split_plan plan_of(uint64_t number, enum split_phase phase)
{
    return (struct msg_split_plan){.number = number,
                                   .phase = phase,
                                   .generation = OWN,
                                   .next_generation = NEXT,
                                   .parents = 2,
                                   .children = 4,
                                   .replicas = number > 0 ? 2 : 0,
                                   .nodes = span_of(nodes, number > 0 ? sizeof nodes : 0)};
}

static struct split_state state_of(struct msg_split_plan plan, uint64_t next_generation)
{
    return (struct split_state){
        .plan = plan, .next_generation = next_generation, .parent_generation = GENERATION_NONE};
}

static enum split_verdict judge(struct msg_split_plan stored, struct split_store store,
                                struct msg_split_plan plan)
{
    const struct split_state state = state_of(stored, NO_DIR);
    return split_judge(&state, &store, &plan);
}

START_TEST(only_a_newer_plan_is_stored)
{
    const struct msg_split_plan history[] = {{0},
                                             plan_of(1, SPLIT_OPEN),
                                             plan_of(1, SPLIT_CANCELLED),
                                             plan_of(2, SPLIT_OPEN),
                                             plan_of(2, SPLIT_CANCELLED)};
    for (unsigned stored = 0; stored < 5; stored++) {
        for (unsigned heard = 1; heard < 5; heard++)
            ck_assert_int_eq(judge(history[stored], parents, history[heard]),
                             heard > stored ? VERDICT_STORE : VERDICT_IGNORE);
    }
}
END_TEST

START_TEST(a_switch_from_the_own_generation_is_obeyed_whatever_is_stored)
{
    const struct msg_split_plan stored[] = {
        {0}, plan_of(3, SPLIT_OPEN), plan_of(2, SPLIT_CANCELLED)};
    for (unsigned i = 0; i < 3; i++) {
        ck_assert_int_eq(judge(stored[i], parents, plan_of(3, SPLIT_SWITCHED)), VERDICT_SWITCH);
        ck_assert_int_eq(judge(stored[i], parents, plan_of(0, SPLIT_SWITCHED)), VERDICT_SWITCH);
    }
}
END_TEST

START_TEST(a_plan_of_another_generation_is_void)
{
    const struct split_store restored = {OTHER, 2, 32};
    for (enum split_phase phase = SPLIT_OPEN; phase <= SPLIT_SWITCHED; phase++)
        ck_assert_int_eq(judge((struct msg_split_plan){0}, restored, plan_of(9, phase)),
                         VERDICT_IGNORE);
    ck_assert_int_eq(judge(plan_of(0, SPLIT_SWITCHED), children, plan_of(9, SPLIT_OPEN)),
                     VERDICT_IGNORE);
}
END_TEST

START_TEST(a_node_that_has_the_children_stores_their_plan_and_stays)
{
    const struct msg_split_plan full = plan_of(3, SPLIT_SWITCHED);
    const struct msg_split_plan bare = plan_of(0, SPLIT_SWITCHED);
    ck_assert_int_eq(judge((struct msg_split_plan){0}, children, full), VERDICT_STORE);
    ck_assert_int_eq(judge(bare, children, full), VERDICT_STORE);
    ck_assert_int_eq(judge(full, children, full), VERDICT_IGNORE);
    ck_assert_int_eq(judge(full, children, bare), VERDICT_IGNORE);
}
END_TEST

START_TEST(a_joined_node_without_a_generation_goes_by_its_count)
{
    const struct msg_split_plan none = {0};
    const struct split_store before = {GENERATION_NONE, 2, 32};
    const struct split_store after = {GENERATION_NONE, 4, 32};
    ck_assert_int_eq(judge(none, before, plan_of(1, SPLIT_OPEN)), VERDICT_STORE);
    ck_assert_int_eq(judge(none, before, plan_of(1, SPLIT_SWITCHED)), VERDICT_SWITCH);
    ck_assert_int_eq(judge(none, after, plan_of(1, SPLIT_OPEN)), VERDICT_IGNORE);
    ck_assert_int_eq(judge(none, after, plan_of(1, SPLIT_SWITCHED)), VERDICT_STORE);
}
END_TEST

/* The list of nodes is cut short; 2 partitions can't fill 4 buckets; a store of 8 buckets has
 * neither the parents nor the children. */
START_TEST(a_plan_that_cannot_fit_is_ignored)
{
    const struct msg_split_plan none = {0};
    struct msg_split_plan broken = plan_of(1, SPLIT_SWITCHED);
    broken.nodes.len--;
    ck_assert_int_eq(judge(none, parents, broken), VERDICT_IGNORE);
    ck_assert_int_eq(judge(none, (struct split_store){OWN, 2, 2}, plan_of(1, SPLIT_SWITCHED)),
                     VERDICT_IGNORE);
    ck_assert_int_eq(judge(none, (struct split_store){OWN, 8, 32}, plan_of(1, SPLIT_SWITCHED)),
                     VERDICT_IGNORE);
}
END_TEST

START_TEST(a_node_gets_the_children_that_name_it)
{
    uint32_t own[BUCKET_COUNT_MAX];
    const struct msg_split_plan plan = plan_of(1, SPLIT_OPEN);
    const struct msg_split_plan bare = plan_of(0, SPLIT_SWITCHED);
    ck_assert_uint_eq(split_own_children(&plan, 2, own), 2);
    ck_assert(own[0] == 1 && own[1] == 2);
    ck_assert_uint_eq(split_own_children(&plan, 3, own), 0);
    ck_assert_uint_eq(split_own_children(&bare, 0, own), 0);
}
END_TEST

/* Tries every combination: 3 phases, 3 owners of DIR/next, and 6 flags. DIR/next holds the children
 * that are being built, and DIR/previous the replaced parents. The chores remove either, record in
 * meta.json which plan owns DIR/next, or start the children. `is_saved` says that meta.json is on
 * the disk, and `is_busy` that children run or a removal is under way. */
START_TEST(no_chore_touches_what_is_needed_or_runs_on_what_is_not_saved)
{
    const uint64_t nexts[] = {NO_DIR, NEXT, OTHER};
    for (unsigned i = 0; i < 3 * 3 * 64; i++) {
        const enum split_phase phase = i / 64 % 3;
        struct split_state state = state_of(plan_of(1, phase), nexts[i / 64 / 3]);
        const struct split_facts facts = {.is_saved = (i & 1U) != 0,
                                          .is_busy = (i & 2U) != 0,
                                          .has_failed = (i & 4U) != 0,
                                          .has_children = (i & 8U) != 0,
                                          .children_serve = (i & 16U) != 0};
        state.has_previous = (i & 32U) != 0;
        const enum split_chore chore = split_next_chore(&state, &facts);
        const bool is_open = phase == SPLIT_OPEN;
        const bool may_copy =
            is_open && facts.is_saved && !facts.has_failed && !facts.is_busy && !state.has_previous;
        const bool is_needed = is_open && state.next_generation == NEXT;
        const bool is_stale = state.next_generation != NO_DIR && !is_needed;
        ck_assert_int_eq(chore == CHORE_REMOVE_NEXT, is_stale && !facts.is_busy);
        ck_assert_int_eq(chore == CHORE_REMOVE_PREVIOUS, state.has_previous && facts.is_saved &&
                                                             facts.children_serve &&
                                                             !facts.is_busy && !is_stale);
        ck_assert_int_eq(chore == CHORE_RECORD_NEXT, may_copy && state.next_generation == NO_DIR);
        ck_assert_int_eq(chore == CHORE_START, may_copy && is_needed && facts.has_children);
        ck_assert_int_eq(split_has_leftovers(&state), is_stale || state.has_previous);
    }
}
END_TEST

/* The reserve is a tenth of the disk, and 1 GiB (1,073.7 MB) at most. A split_disk is {free bytes,
 * size}, and the second argument is what the children need. */
START_TEST(the_disk_keeps_a_reserve_for_the_parents)
{
    struct buf why = {0};
    const uint64_t terabyte = 1000000 * MB;
    ck_assert(split_check_disk((struct split_disk){60 * MB, 100 * MB}, 50 * MB, &why));
    ck_assert(split_check_disk((struct split_disk){10 * MB, 100 * MB}, 0, &why));
    ck_assert(split_check_disk((struct split_disk){1074 * MB, terabyte}, 0, &why));
    ck_assert(split_check_disk((struct split_disk){0}, terabyte, &why)); /* an unknown size */
    ck_assert_uint_eq(why.len, 0);
    ck_assert(!split_check_disk((struct split_disk){60 * MB, 100 * MB}, (50 * MB) + 1, &why));
    ck_assert(span_equal(buf_span(&why),
                         span_str("its disk has 60 MB free, but its new buckets need about 51 MB, "
                                  "and 10 MB must remain for appends: free or add disk space")));
    ck_assert(!split_check_disk((struct split_disk){(10 * MB) - 1, 100 * MB}, 0, &why));
    ck_assert(!split_check_disk((struct split_disk){1073 * MB, terabyte}, 0, &why));
    ck_assert(!split_check_disk((struct split_disk){terabyte, terabyte}, UINT64_MAX, &why));
    buf_release(&why);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("split_rules");
    tcase_add_test(tcase, only_a_newer_plan_is_stored);
    tcase_add_test(tcase, a_switch_from_the_own_generation_is_obeyed_whatever_is_stored);
    tcase_add_test(tcase, a_plan_of_another_generation_is_void);
    tcase_add_test(tcase, a_node_that_has_the_children_stores_their_plan_and_stays);
    tcase_add_test(tcase, a_joined_node_without_a_generation_goes_by_its_count);
    tcase_add_test(tcase, a_plan_that_cannot_fit_is_ignored);
    tcase_add_test(tcase, a_node_gets_the_children_that_name_it);
    tcase_add_test(tcase, no_chore_touches_what_is_needed_or_runs_on_what_is_not_saved);
    tcase_add_test(tcase, the_disk_keeps_a_reserve_for_the_parents);
    return run_case(tcase);
}
