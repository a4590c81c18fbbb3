/* Tests the advice (*notes*) that `sierradb cluster status` gives if the number of buckets fits
 * that of the nodes poorly, or if replicas or leaders are spread unevenly. A bucket is a Raft group
 * with one log, and holds whole partitions. From three nodes on, each should lead one, and more
 * than four for each node are many. The advice is the next power of two that fits, at most eight
 * times the present count and no more than the partitions. Each row has a cluster's numbers and the
 * exact text, which is empty if there is no advice. */
#include "netd/cluster/size_notes.h"

#include "tests/unit/run.h"

static const struct {
    uint32_t nodes, buckets, partitions;
    const char *note;
} cases[] = {
    {1, 64, 256, ""},
    {2, 1, 32, ""},
    {3, 4, 32, ""},
    {4, 4, 32, ""},
    {4, 16, 32, ""},
    {24, 64, 256, ""},
    {5, 4, 32,
     "5 nodes have only 4 buckets to lead: `sierradb cluster buckets 8` spreads the appends over "
     "all of them"},
    {24, 1, 32,
     "24 nodes have only 1 bucket to lead: `sierradb cluster buckets 8` spreads the appends over "
     "more of them"},
    {48, 16, 40,
     "48 nodes have only 16 buckets to lead: `sierradb cluster buckets 32` spreads the appends "
     "over more of them"},
    {48, 32, 32, "48 nodes have only 32 buckets to lead, and partition.count allows no more"},
    {3, 64, 256,
     "64 buckets are many for 3 nodes: each syncs its own log, so 4 would take more appends. They "
     "suit a cluster that will grow to 32 nodes or more"},
};

START_TEST(only_a_poor_fit_gets_a_note)
{
    const struct cluster_view view = {.nodes_shown = cases[_i].nodes,
                                      .bucket_count = cases[_i].buckets};
    struct buf notes = {0};
    struct rec_report_problem note = {0};
    size_notes_pack(&view, cases[_i].partitions, &notes);
    struct span list = buf_span(&notes);
    ck_assert((rec_next_report_problem(&list, &note) == ERR_OK) == (cases[_i].note[0] != '\0'));
    ck_assert(span_equal(note.text, span_str(cases[_i].note)) && list.len == 0);
    buf_release(&notes);
}
END_TEST

#define REBALANCE ": `sierradb cluster rebalance` makes that even"

static const struct {
    uint32_t nodes, buckets, factor;
    bool balances_leaders;
    const char *note;
} shares[] = {
    {1, 4, 1, true, ""},
    {2, 16, 2, true, ""},
    {3, 1, 3, true, ""},
    {3, 32, 3, false, ""},
    {3, 32, 3, true, "nodes lead between 9 and 13 buckets" REBALANCE},
    {6, 32, 3, true, "nodes hold between 12 and 22 replicas" REBALANCE},
    {6, 32, 1, true,
     "nodes hold between 1 and 9 replicas" REBALANCE ", and gives each bucket 3 replicas"},
};

/* The shares are those of the default placement, and are uneven if two nodes differ by more than
 * one. The second call adds nothing, because the membership list asks for an even placement. */
START_TEST(uneven_shares_get_a_note_until_the_list_is_even)
{
    struct cluster_view view;
    struct buf notes = {0};
    struct rec_report_problem note = {0};
    view_init(&view, shares[_i].nodes, shares[_i].buckets, shares[_i].factor);
    for (uint32_t node = 0; node < view.node_count; node++)
        view.nodes[node].alive = true;
    view_finish(&view);
    size_notes_pack_uneven(&view, shares[_i].balances_leaders, &notes);
    view.roster = &(struct roster){.is_even = true};
    size_notes_pack_uneven(&view, true, &notes);
    struct span list = buf_span(&notes);
    ck_assert((rec_next_report_problem(&list, &note) == ERR_OK) == (shares[_i].note[0] != '\0'));
    ck_assert_msg(span_equal(note.text, span_str(shares[_i].note)) && list.len == 0, "%.*s",
                  (int)note.text.len, (const char *)note.text.ptr);
    view_release(&view);
    buf_release(&notes);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("size_notes");
    tcase_add_loop_test(tcase, only_a_poor_fit_gets_a_note, 0, sizeof cases / sizeof *cases);
    tcase_add_loop_test(tcase, uneven_shares_get_a_note_until_the_list_is_even, 0,
                        sizeof shares / sizeof *shares);
    return run_case(tcase);
}
