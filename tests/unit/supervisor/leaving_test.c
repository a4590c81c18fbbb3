/* Tests when `sierradb cluster remove` says that a node holds no replica any more, from successive
 * reports on the cluster. A live node is empty once it is known to have none. An unreachable one
 * must also stay so for LEAVING_AWAY_MS, with all replicas known and none moving. `unheard` is the
 * index plus 1 of a node whose replicas are still unknown after that time. */
#include "supervisor/operator/leaving.h"
#include "tests/unit/run.h"

#define GOES 2U

/* A report's facts about node GOES, and about one replica, which is on node 0 unless it says
 * otherwise. `holds_unknown` means that the node may have replicas that the report lacks, and
 * `known` that the replica's state was heard. COPY_GOES and COPY_COMES mark one that is moving. */
struct told {
    struct rec_report_node node;
    struct rec_report_replica copy;
    bool moving;
};

static void look(struct leaving *leaving, struct told told, uint64_t now_ms)
{
    struct buf nodes = {0};
    struct buf replicas = {0};
    told.node.node = GOES;
    told.node.removed = 1;
    if (told.node.alive || told.copy.node == GOES) /* otherwise the report omits the node */
        rec_pack_report_node(&nodes, &told.node);
    rec_pack_report_replica(&replicas, &told.copy);
    leaving_look(leaving,
                 &(struct msg_cluster_reply){.nodes = buf_span(&nodes),
                                             .replicas = buf_span(&replicas),
                                             .moving = span_str(told.moving ? "some" : "")},
                 now_ms);
    buf_release(&nodes);
    buf_release(&replicas);
}

static const struct {
    struct told told;
    bool empty_at_once, empty_later;
    uint64_t unheard;
} cases[] = {
    {{{.alive = true}, {.known = true}, false}, true, true, 0},
    {{{.alive = true}, {.known = false}, true}, true, true, 0},
    {{{.alive = true}, {.node = GOES, .change = COPY_GOES}, false}, false, false, 0},
    {{{.alive = true}, {.node = GOES, .change = COPY_STAYS}, false}, false, false, 0},
    /* The node's session has begun, and its gossip is on the way. */
    {{{.alive = true, .holds_unknown = 1}, {.known = true}, false}, false, false, 0},
    {{{.alive = false}, {.known = true}, false}, false, true, 0},
    {{{.alive = false}, {.node = GOES, .known = true, .change = COPY_GOES}, false},
     false,
     false,
     0},
    {{{.alive = false}, {.change = COPY_COMES}, true}, false, false, 0},
    /* The reporting node has heard nobody since its start. */
    {{{.alive = false}, {.node = 1, .known = false}, false}, false, false, 2},
};

START_TEST(a_node_is_empty_only_where_that_is_known)
{
    struct leaving leaving = {.node = GOES};
    look(&leaving, cases[_i].told, LEAVING_AWAY_MS);
    ck_assert_int_eq(leaving.empty, cases[_i].empty_at_once);
    ck_assert_uint_eq(leaving.unheard, 0);
    look(&leaving, cases[_i].told, 2 * (uint64_t)LEAVING_AWAY_MS);
    ck_assert_int_eq(leaving.empty, cases[_i].empty_later);
    ck_assert_uint_eq(leaving.unheard, cases[_i].unheard);
}
END_TEST

START_TEST(a_node_whose_netd_starts_again_is_waited_for)
{
    const struct told away = {.copy.known = true};
    const struct told back = {.node.alive = true, .copy = {.node = GOES, .change = COPY_GOES}};
    struct leaving leaving = {.node = GOES};
    look(&leaving, away, 0);
    look(&leaving, back, 1);
    ck_assert_uint_eq(leaving.moves, 1);
    look(&leaving, away, 2);
    look(&leaving, away, LEAVING_AWAY_MS + 1);
    ck_assert(!leaving.empty);
    look(&leaving, away, LEAVING_AWAY_MS + 2);
    ck_assert(leaving.empty);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("leaving");
    tcase_add_loop_test(tcase, a_node_is_empty_only_where_that_is_known, 0,
                        sizeof cases / sizeof *cases);
    tcase_add_test(tcase, a_node_whose_netd_starts_again_is_waited_for);
    return run_case(tcase);
}
