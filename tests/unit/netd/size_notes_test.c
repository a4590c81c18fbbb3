/* Tests the advice (*notes*) that `sierradb cluster status` gives if the number of buckets fits
 * poorly, or if replicas or leaders are spread unevenly. A bucket is a Raft group with one log, and
 * holds whole partitions. A busy or large one should be split, up to four buckets or one for each
 * node, and more than four for each node are many. The advice is at most eight times the present
 * count and no more than the partitions. Each row has a cluster's numbers, its condition, and the
 * exact text, which is empty if there is no advice. */
#include "netd/cluster/size_notes.h"

#include "tests/unit/run.h"

enum condition {
    IDLE = 0,
    BUSY = 1,         /* appends wait on the last node */
    OTHER_WAITS = 2,  /* everything else waits there */
    LARGE = 4,        /* the last replica has 64 GiB */
    NEARLY_LARGE = 8, /* it has one byte less */
    SLOW_DISK = 16,   /* on the first node */
    HAS_PROBLEM = 32,
    UNREACHABLE = 64, /* the last node */
};

#define TOO_BUSY     "a bucket is too busy for its appends"
#define SPLIT(count) ": `sierradb cluster buckets " #count "` divides its work"

static const struct {
    uint32_t nodes, buckets, partitions;
    unsigned conditions;
    const char *note;
} cases[] = {
    {1, 1, 32, IDLE, ""},
    {3, 1, 32, IDLE, ""},
    {5, 4, 32, IDLE, ""},
    {1, 64, 256, IDLE, ""},
    {4, 16, 32, IDLE, ""},
    {24, 64, 256, IDLE, ""},
    {1, 1, 32, BUSY, TOO_BUSY SPLIT(4)},
    {3, 2, 32, BUSY, TOO_BUSY SPLIT(4)},
    {5, 4, 32, BUSY, TOO_BUSY SPLIT(8)},
    {24, 1, 32, BUSY, TOO_BUSY SPLIT(8)},
    {48, 16, 40, BUSY, TOO_BUSY SPLIT(32)},
    {48, 32, 32, BUSY, TOO_BUSY ", and partition.count allows no split"},
    {2, 1, 32, BUSY | LARGE, ""},
    {4, 4, 32, BUSY | LARGE, ""},
    {3, 1, 32, OTHER_WAITS | NEARLY_LARGE, ""},
    {3, 1, 32, BUSY | SLOW_DISK, ""},
    {3, 1, 32, BUSY | HAS_PROBLEM, ""},
    {3, 1, 32, BUSY | UNREACHABLE, ""},
    {1, 1, 32, LARGE, "bucket 0 has a log of 64 GiB" SPLIT(4)},
    {5, 4, 32, LARGE | SLOW_DISK, "bucket 3 has a log of 64 GiB" SPLIT(8)},
    {3, 1, 32, BUSY | LARGE, TOO_BUSY SPLIT(4)},
    {3, 64, 256, IDLE,
     "64 buckets are many for 3 nodes: each syncs its own log, so 4 would take more appends. They "
     "suit a cluster that will grow to 32 nodes or more"},
};

static void set_conditions(struct cluster_view *view, unsigned conditions)
{
    struct rec_report_node *last = &view->nodes[view->node_count - 1];
    last->alive = (conditions & UNREACHABLE) == 0;
    last->overloads = (conditions & BUSY) != 0 ? 1U << OVERLOAD_APPENDS : 0;
    if ((conditions & OTHER_WAITS) != 0)
        last->overloads |= ~(1U << OVERLOAD_APPENDS);
    if ((conditions & (LARGE | NEARLY_LARGE)) != 0)
        view->replicas[view->replica_count - 1].bytes = (64ULL << 30) - ((conditions & LARGE) == 0);
    view->stalls[0].counts[STALL_SLOW_DISK] = (conditions & SLOW_DISK) != 0;
    view->problem_count = (conditions & HAS_PROBLEM) != 0;
}

START_TEST(only_a_poor_fit_gets_a_note)
{
    struct cluster_view view;
    struct buf notes = {0};
    struct rec_report_problem note = {0};
    view_init(&view, cases[_i].nodes, cases[_i].buckets, 1);
    view_finish(&view);
    set_conditions(&view, cases[_i].conditions);
    size_notes_pack(&view, cases[_i].partitions, &notes);
    struct span list = buf_span(&notes);
    ck_assert((rec_next_report_problem(&list, &note) == ERR_OK) == (cases[_i].note[0] != '\0'));
    ck_assert(span_equal(note.text, span_str(cases[_i].note)) && list.len == 0);
    view_release(&view);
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
