/* Tests the advice (*notes*) that `sierradb cluster status` gives on zones, for one bucket (Raft
 * group): which nodes keep zones from counting, and the loss of which zone would cost the quorum,
 * because it has at least half of the voters. The notes are those of node 0, which is configured
 * with zone a. cluster.leader_zone names the zone that should lead. */
#include "netd/cluster/zone_notes.h"
#include "tests/unit/run.h"

/* `zones` has a letter for each node, or '.' for none. `copies` has each node's replica: 'v' a
 * voter, 'l' a learner, 'g' a voter that is being removed, '.' none. `wait` is why this node can't
 * announce its zone yet. Each of the expected `notes` ends with '|'. */
static const struct {
    const char *zones, *copies, *leader_zone, *wait, *notes;
} cases[] = {
    {"....", "vvv.", "", "", ""},
    {"abca", "vvv.", "", "", ""},
    {"aaaa", "vvv.", "", "", ""},
    {"abc.", "vvv.", "", "",
     "node 3 has no zone: placement ignores zones until all have node.zone|"},
    {"a..........", "vvv........", "", "",
     "nodes 1, 2, 3, 4, 5, 6, 7, 8 and 2 more have no zone: placement ignores zones until all have "
     "node.zone|"},
    {"abab", "vvv.", "", "",
     "1 of 1 buckets would lose the quorum if zone a fails: it takes three zones to survive the "
     "loss of any one|"},
    {"abab", "vvvg", "", "",
     "1 of 1 buckets would lose the quorum if zone a or b fails: it takes three zones to survive "
     "the loss of any one|"},
    {"abca", "vvlg", "", "",
     "1 of 1 buckets would lose the quorum if zone a fails: replicas are still moving|"},
    {"abca", "gvvl", "", "", ""},
    {"abca", "vvv.", "a", "", ""},
    {"abca", "vvv.", "d", "",
     "cluster.leader_zone has no effect: no node has d as both its node.zone and its "
     "cluster.leader_zone|"},
    {"....", "vvv.", "a", "why", "node 0 can't announce its zone a yet: why|"},
};

static void add_copies(struct cluster_view *view, const char *copies)
{
    struct placement wanted = {0};
    for (uint32_t node = 0; copies[node] != '\0'; node++) {
        if (copies[node] == 'v' || copies[node] == 'l')
            wanted.nodes[wanted.count++] = node;
    }
    view_add_bucket(view, 0, &wanted);
    for (uint32_t node = 0; copies[node] != '\0'; node++) {
        view->nodes[node].alive = true;
        view->nodes[node].boot = 1;
        if (copies[node] == '.')
            continue;
        view_add_holder(view, 0, node);
        view_hear(view, node,
                  &(struct rec_gossip_bucket){.state = BUCKET_UP, .voteless = copies[node] == 'l'});
    }
}

START_TEST(notes_say_what_a_zone_would_cost)
{
    struct roster roster = {0};
    for (uint32_t node = 0; cases[_i].zones[node] != '\0'; node++) {
        const char zone = cases[_i].zones[node];
        struct roster_entry entry = {.preferred = zone == cases[_i].leader_zone[0]};
        if (zone != '.')
            entry.zone[0] = zone;
        roster_change(&roster, node, entry);
    }
    struct cluster_view view;
    view_init_listed(&view, &roster, 1);
    add_copies(&view, cases[_i].copies);
    view_finish(&view);
    char own[] = "a";
    char leader_zone[] = {cases[_i].leader_zone[0], '\0'};
    const struct config config = {.node = {.count = 3, .zone = own},
                                  .cluster.leader_zone = leader_zone};
    struct buf notes = {0};
    struct buf text = {0};
    zone_notes_pack(&view, &config, span_str(cases[_i].wait), &notes);
    struct rec_report_problem note;
    for (struct span list = buf_span(&notes); rec_next_report_problem(&list, &note) == ERR_OK;)
        buf_printf(&text, "%.*s|", (int)note.text.len, (const char *)note.text.ptr);
    buf_append_zeros(&text, 1);
    ck_assert_str_eq((char *)text.ptr, cases[_i].notes);
    buf_release(&text);
    buf_release(&notes);
    view_release(&view);
    roster_release(&roster);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("zone_notes");
    tcase_add_loop_test(tcase, notes_say_what_a_zone_would_cost, 0, sizeof cases / sizeof *cases);
    return run_case(tcase);
}
