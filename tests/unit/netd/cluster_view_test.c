/* The cluster in words: who leads, who lags, what is wrong. */
#include <stdio.h>
#include <stdlib.h>

#include "netd/cluster/view.h"
#include "tests/unit/run.h"

#define NODES   3u
#define BUCKETS 2u

static struct cluster_view view;
static char text[8192];

static void setup(void)
{
    view_init(&view, NODES, BUCKETS, 3);
    for (uint32_t i = 0; i < NODES; i++) {
        view.nodes[i].alive = true;
        view.nodes[i].boot = 100 + i;
        view.nodes[i].name = span_str(i == 0 ? "a:1" : i == 1 ? "b:1" : "c:1");
    }
}

static void teardown(void)
{
    view_release(&view);
}

static void hear(uint64_t bucket, uint64_t node, enum view_role role, uint64_t term,
                 uint64_t leader, uint64_t commit_idx)
{
    view_hear(&view, node,
              &(struct rec_gossip_bucket){.bucket = bucket,
                                          .state = BUCKET_UP,
                                          .role = role,
                                          .term = term,
                                          .leader = leader,
                                          .commit_idx = commit_idx,
                                          .last_idx = commit_idx,
                                          .ready = true});
}

/* Node 1 leads all. */
static void hear_all(void)
{
    for (uint32_t bucket = 0; bucket < BUCKETS; bucket++) {
        for (uint32_t node = 0; node < NODES; node++)
            hear(bucket, node, node == 1 ? VIEW_LEADER : VIEW_FOLLOWER, 5, 2, 70);
    }
}

/* All problems, a line each. */
static const char *finish(void)
{
    view_finish(&view);
    size_t len = 0;
    struct span list = buf_span(&view.problems);
    struct rec_report_problem problem;
    text[0] = '\0';
    while (rec_next_report_problem(&list, &problem) == ERR_OK) {
        ck_assert_uint_lt(len + problem.text.len + 2, sizeof text);
        memcpy(text + len, problem.text.ptr, problem.text.len);
        len += problem.text.len;
        text[len++] = '\n';
        text[len] = '\0';
    }
    return text;
}

static uint64_t leader_of(uint32_t bucket)
{
    uint32_t leader = view.buckets[bucket].leader;
    return leader == VIEW_NONE ? UINT64_MAX : view.replicas[leader].node;
}

START_TEST(nothing_is_wrong)
{
    hear_all();
    ck_assert_str_eq(finish(), "");
    ck_assert_int_eq(view.state, VIEW_OK);
    ck_assert_uint_eq(view.nodes_alive, 3);
    ck_assert_uint_eq(view.buckets_led, 2);
    ck_assert_uint_eq(leader_of(0), 1);
    ck_assert_uint_eq(view.nodes[1].leads, 2);
    ck_assert_uint_eq(view.nodes[0].leads, 0);
    ck_assert_uint_eq(view.nodes[2].replicas, 2);
    ck_assert(view_replica(&view, 1, 1)->leads);
    ck_assert(!view_replica(&view, 1, 0)->leads);
}
END_TEST

START_TEST(nothing_was_heard_yet)
{
    for (uint32_t i = 1; i < NODES; i++) {
        view.nodes[i].alive = false;
        view.nodes[i].boot = 0;
    }
    ck_assert_str_eq(finish(), "node 1 (b:1) was never seen\n"
                               "node 2 (c:1) was never seen\n"
                               "bucket 0 takes no appends: 0 of its 3 replicas can vote, 2 are "
                               "needed (node 1: unreachable, node 2: unreachable, node 0: not seen "
                               "yet); start the unreachable nodes\n"
                               "bucket 0: its process on node 0 is not seen yet\n"
                               "bucket 1 takes no appends: 0 of its 3 replicas can vote, 2 are "
                               "needed (node 1: unreachable, node 0: not seen yet, node 2: "
                               "unreachable); start the unreachable nodes\n"
                               "bucket 1: its process on node 0 is not seen yet\n");
    ck_assert_int_eq(view.state, VIEW_UNAVAILABLE);
    ck_assert_uint_eq(view.buckets_led, 0);
}
END_TEST

START_TEST(a_node_that_is_away_costs_no_bucket_its_quorum)
{
    hear_all(); /* what it said last is remembered, and counts no more */
    view.nodes[2].alive = false;
    view.nodes[2].since_ms = 12345;
    ck_assert_str_eq(finish(), "node 2 (c:1) is unreachable for 12.3 s\n");
    ck_assert_int_eq(view.state, VIEW_DEGRADED);
    ck_assert_uint_eq(leader_of(0), 1);
}
END_TEST

START_TEST(a_leader_that_is_away_leads_nothing)
{
    hear_all();
    view.nodes[1].alive = false;
    ck_assert_str_eq(finish(), "node 1 (b:1) is unreachable for 0.0 s\n"
                               "bucket 0 takes no appends: its replicas are electing a leader "
                               "(node 1: unreachable)\n"
                               "bucket 1 takes no appends: its replicas are electing a leader "
                               "(node 1: unreachable)\n");
    ck_assert_int_eq(view.state, VIEW_UNAVAILABLE);
    ck_assert_uint_eq(leader_of(1), UINT64_MAX);
}
END_TEST

START_TEST(the_highest_term_tells_who_leads)
{
    hear_all();
    hear(0, 2, VIEW_LEADER, 6, 3, 71);   /* node 1 hasn't heard of its end */
    hear(1, 0, VIEW_FOLLOWER, 7, 3, 70); /* node 2 leads, its own word is older */
    finish();
    ck_assert_uint_eq(leader_of(0), 2);
    ck_assert_uint_eq(view.buckets[0].term, 6);
    ck_assert_uint_eq(leader_of(1), 2);
    ck_assert_uint_eq(view_replica(&view, 0, 1)->lag, 1);
}
END_TEST

START_TEST(an_election_under_way_has_no_leader)
{
    hear_all();
    hear(0, 0, VIEW_CANDIDATE, 6, 0, 70);
    ck_assert_str_eq(finish(), "bucket 0 takes no appends: its replicas are electing a leader\n");
    ck_assert_uint_eq(view.buckets_led, 1);
}
END_TEST

START_TEST(faults_of_nodes_are_named_and_own_ones_explained)
{
    struct faults own = {0};
    faults_add(&own, FAULT_LOCKED_OUT, span_str("users:\nline 2"));
    hear_all();
    view.own_faults = &own;
    view.nodes[0].self = true;
    view.nodes[0].faults = own.bits;
    view.nodes[2].faults = 1U << FAULT_NO_CONNECTIONS | 1U << 30; /* of a later version */
    ck_assert_str_eq(finish(), "node 0 (a:1): nobody can log in: users: line 2\n"
                               "node 2 (c:1): new connections are refused: `sierradb status` there "
                               "says why\n");
    ck_assert_int_eq(view.state, VIEW_DEGRADED);
    ck_assert_uint_eq(view.reasons[REASON_NODE_FAULT], 2);
}
END_TEST

/* Node 1 leads, and only a fenced leader stops its buckets. */
START_TEST(fenced_nodes_share_one_line)
{
    hear_all();
    view.nodes[_i].faults = view.nodes[2].faults = 1U << FAULT_FENCED;
    char expected[200];
    snprintf(expected, sizeof expected,
             "a split has stopped appends and reads on node %d and 1 more, and is stuck: check the "
             "other problems, the disks, and `sierradb status` there\n",
             _i);
    ck_assert_str_eq(finish(), expected);
    ck_assert_int_eq(view.state, _i == 1 ? VIEW_UNAVAILABLE : VIEW_DEGRADED);
}
END_TEST

START_TEST(a_listed_node_that_was_not_heard_is_unreachable)
{
    hear_all();
    view.nodes[2] = (struct rec_report_node){.node = 2, .listed = 1, .since_ms = 2500};
    ck_assert_str_eq(finish(), "node 2 is unreachable for at least 2.5 s\n");
}
END_TEST

START_TEST(replicas_with_troubles)
{
    hear_all();
    struct rec_gossip_bucket heard = {
        .bucket = 0, .state = BUCKET_UP, .term = 5, .leader = 2, .commit_idx = 50};
    view_hear(&view, 0, &heard); /* not ready */
    heard.bucket = 1;
    heard.ready = heard.damaged = true;
    view_hear(&view, 0, &heard);
    view_hear(&view, 2, &(struct rec_gossip_bucket){.bucket = 1, .state = BUCKET_DOWN});
    heard = (struct rec_gossip_bucket){.bucket = 1, .state = BUCKET_UP, .commit_idx = 70};
    heard.ready = heard.full = true;
    view_hear(&view, 1, &heard);
    view.nodes[2].health = NODE_STOPPING;
    ck_assert_str_eq(finish(), "node 1 (b:1): the disk is full for 1 of its 2 buckets\n"
                               "node 2 (c:1) is stopping\n"
                               "bucket 0: the replica on node 0 isn't in sync (20 entries behind)\n"
                               "bucket 1: the log on node 0 is corrupt and awaits repair\n"
                               "bucket 1: its process on node 2 is down\n");
    ck_assert_int_eq(view.state, VIEW_DEGRADED);
    ck_assert_uint_eq(view_replica(&view, 0, 0)->lag, 20);
    struct buf reasons = {0};
    view_print_reasons(&view, &reasons);
    buf_append_zeros(&reasons, 1);
    ck_assert_str_eq((char *)reasons.ptr,
                     "problem_node_away 1\nproblem_no_leader 0\nproblem_replica_behind 1\n"
                     "problem_process_down 1\nproblem_log_damaged 1\nproblem_disk_full 1\n"
                     "problem_users_differ 0\nproblem_rules_differ 0\nproblem_node_fault 0\n"
                     "problem_link_down 0\nproblem_stalled 0\n");
    buf_release(&reasons);
}
END_TEST

/* 0: a node that doesn't tell, such as an older one. */
START_TEST(nodes_with_other_users_than_most_are_named)
{
    static const struct {
        uint64_t users[NODES];
        const char *names;
    } cases[] = {
        {{7, 7, 7}, ""},  {{0, 0, 7}, ""},  {{7, 7, 8}, "2"},  {{7, 8, 7}, "1"},
        {{8, 7, 7}, "0"}, {{0, 7, 8}, "2"}, {{7, 8, 9}, "01"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        teardown();
        setup();
        hear_all();
        for (uint32_t node = 0; node < NODES; node++)
            view.nodes[node].users = cases[i].users[node];
        finish();
        char names[NODES + 1] = "";
        for (const char *at = text; (at = strstr(at, "node ")) != NULL; at = strchr(at, '\n'))
            strncat(names, at + strlen("node "), 1);
        ck_assert_str_eq(names, cases[i].names);
        ck_assert_uint_eq(view.reasons[REASON_USERS_DIFFER], strlen(names));
    }
}
END_TEST

START_TEST(a_replica_far_behind_is_told_although_it_answers_reads)
{
    hear_all();
    hear(0, 1, VIEW_LEADER, 5, 2, 100070);
    ck_assert_str_eq(finish(), "");
    hear(0, 1, VIEW_LEADER, 5, 2, 100071);
    ck_assert_str_eq(finish(),
                     "bucket 0: the replica on node 2 isn't in sync (100001 entries behind)\n"
                     "bucket 0: the replica on node 0 isn't in sync (100001 entries behind)\n");
    ck_assert_uint_eq(view.reasons[REASON_REPLICA_BEHIND], 2);
}
END_TEST

/* What is left of each bucket, and what would help. */
START_TEST(a_missing_quorum_is_explained)
{
    hear_all();
    view.nodes[0].alive = view.nodes[1].alive = false;
    view.nodes[1].refusal = span_str("this node refuses node 1: for a reason");
    struct rec_gossip_bucket empty = {
        .bucket = 1, .state = BUCKET_UP, .term = 5, .commit_idx = 1, .last_idx = 1, .ready = true};
    view_hear(&view, 2, &empty);
    ck_assert_str_eq(finish(),
                     "node 0 (a:1) is unreachable for 0.0 s\n"
                     "this node refuses node 1: for a reason\n"
                     "bucket 0 takes no appends: 1 of its 3 replicas can vote, 2 are needed "
                     "(node 1: refused, node 0: unreachable); start the unreachable nodes\n"
                     "bucket 1 takes no appends: 0 of its 3 replicas can vote, 2 are needed "
                     "(node 1: refused, node 0: unreachable, node 2: lost its log); start the "
                     "unreachable nodes\n");
    ck_assert_int_eq(view.state, VIEW_UNAVAILABLE);
}
END_TEST

START_TEST(a_first_leader_needs_all)
{
    hear_all();
    for (uint32_t node = 0; node < NODES; node++)
        hear(0, node, VIEW_FOLLOWER, 0, 0, 1);
    view_replica(&view, 0, 2)->last_idx = 0;
    view.nodes[2].alive = false;
    ck_assert_str_eq(finish(), "node 2 (c:1) is unreachable for 0.0 s\n"
                               "bucket 0 takes no appends yet: its first leader needs all 3 "
                               "replicas (node 2: unreachable); start the unreachable nodes\n");
}
END_TEST

START_TEST(a_quorum_of_lost_logs_is_explained)
{
    hear_all();
    hear(0, 0, VIEW_FOLLOWER, 1, 0, 1);
    hear(0, 1, VIEW_FOLLOWER, 1, 0, 1);
    ck_assert_str_eq(finish(),
                     "bucket 0 takes no appends: 1 of its 3 replicas can vote, 2 are needed "
                     "(node 1: lost its log, node 0: lost its log); it can't elect a leader by "
                     "itself: put back the data of a node that lost it, or rescue the store: stop "
                     "all nodes, run `sierradb backup --offline` on each that has data, and "
                     "`sierradb restore` all these backups together (\"Disasters\" in the "
                     "manual)\n");
}
END_TEST

/* A letter is a replica of a bucket without a leader. I: intact; B: intact, but behind; C: corrupt
 * end; L: lost end; N: repaired under a new disk id; E: emptied; P: a learner that hasn't heard of
 * its promotion; S: starting; U: unreachable. */
static const struct {
    const char *replicas, *expected;
    bool needs_rescue;
} outlooks[] = {
    {"IIL", "its replicas are electing a leader", false},
    {"IPP", "its replicas are electing a leader", false},
    {"ICC", "its replicas are electing a leader", false},
    {"ILS", "1 of its 3 replicas can vote, 2 are needed", false},
    {"ILU", "by itself: start the unreachable nodes\n", false},
    {"BCU", "unreachable); start the unreachable nodes\n", false},
    {"ILL", "1 of its 3 replicas can vote, 2 are needed", true},
    {"ILE", "1 of its 3 replicas can vote, 2 are needed", true},
    {"IEE", "1 of its 3 replicas can vote, 2 are needed", true},
    {"INN", "1 of its 3 replicas can vote, 2 are needed", true},
    {"LLU", "0 of its 3 replicas can vote, 2 are needed", true},
    {"LLL", "0 of its 3 replicas can vote, 2 are needed", true},
    {"CCC", "until a corrupt replica is repaired", true},
    {"BCL", "until a corrupt replica is repaired", true},
};

START_TEST(a_rescue_is_advised_only_if_no_election_can_succeed)
{
    for (uint32_t node = 0; node < NODES; node++) {
        const char kind = outlooks[_i].replicas[node];
        hear(1, node, VIEW_FOLLOWER, 5, 1, 70);
        hear(0, node, VIEW_FOLLOWER, 5, 0, kind == 'E' ? 0 : strchr("BLP", kind) ? 60 : 70);
        struct rec_report_replica *r = view_replica(&view, 0, node);
        r->voters = kind == 'P' ? 1 : NODES;
        r->voteless = strchr("ENP", kind) != NULL;
        r->damaged = strchr("CL", kind) != NULL;
        r->handicap = kind == 'C'   ? HANDICAP_CORRUPT_END
                      : kind == 'L' ? HANDICAP_LOST_END
                      : kind == 'N' ? HANDICAP_NEW_DISK
                                    : HANDICAP_NONE;
        r->state = kind == 'S' ? BUCKET_STARTING : BUCKET_UP;
        view.nodes[node].alive = kind != 'U';
    }
    ck_assert_msg(strstr(finish(), outlooks[_i].expected) != NULL, "%s", text);
    ck_assert_msg((strstr(text, "rescue") != NULL) == outlooks[_i].needs_rescue, "%s", text);
}
END_TEST

START_TEST(a_leader_repairs_lost_ends_without_advice)
{
    hear_all();
    for (uint32_t node = 0; node < NODES; node += 2) {
        view_replica(&view, 0, node)->damaged = true;
        view_replica(&view, 0, node)->handicap = HANDICAP_LOST_END;
    }
    ck_assert_str_eq(finish(), "bucket 0: the log on node 2 is corrupt and awaits repair\n"
                               "bucket 0: the log on node 0 is corrupt and awaits repair\n");
}
END_TEST

/* The leader is in term 5, and its log ends with entry 70, with which that term began. */
static const struct {
    uint64_t term, last_idx;
    bool is_behind;
} followers[] = {{5, 70, false}, {5, 69, false}, {4, 60, false}, {5, 68, true}};

START_TEST(a_corrupt_leader_is_given_up_only_for_followers_that_lack_its_events)
{
    hear_all();
    view_replica(&view, 0, 1)->damaged = true;
    for (uint32_t node = 0; node < NODES; node += 2) {
        hear(0, node, VIEW_FOLLOWER, followers[_i].term, 2, followers[_i].last_idx);
        view_replica(&view, 0, node)->ready = false;
    }
    ck_assert_msg(strstr(finish(), "if that lasts, rescue the store") != NULL, "%s", text);
    ck_assert_msg((strstr(text, "move buckets") != NULL) == followers[_i].is_behind, "%s", text);
}
END_TEST

START_TEST(a_node_alone_that_lost_data)
{
    teardown();
    view_init(&view, 1, 2, 1);
    view.nodes[0].alive = true;
    hear(0, 0, VIEW_LEADER, 1, 1, 70);
    hear(1, 0, VIEW_FOLLOWER, 1, 0, 70);
    view_replica(&view, 0, 0)->damaged = view_replica(&view, 1, 0)->damaged = true;
    ck_assert_str_eq(finish(),
                     "bucket 0: a part of its log is lost, reads of it fail\n"
                     "bucket 1 takes no appends: the end of its log is lost; restore a backup\n"
                     "bucket 1: a part of its log is lost, reads of it fail\n");
}
END_TEST

/* Gossip of a node that doesn't know its place, or of one of another configuration. */
START_TEST(words_about_what_is_not_there_are_passed_over)
{
    hear_all();
    hear(BUCKETS, 0, VIEW_LEADER, 9, 1, 70);
    hear(0, NODES, VIEW_LEADER, 9, 4, 70);
    hear(1, 0, VIEW_FOLLOWER, 9, 77, 70); /* led by a node that isn't one */
    ck_assert_str_eq(finish(), "bucket 1 takes no appends: its replicas are electing a leader\n");
    ck_assert_str_eq(view_role_name(77), "unknown");
    ck_assert_str_eq(view_health_name(77), "unknown");
    ck_assert_str_eq(view_process_name(BUCKET_DOWN), "down");
}
END_TEST

START_TEST(many_problems_are_counted)
{
    teardown();
    view_init(&view, 3, 64, 3);
    view.nodes[0].alive = true;
    finish();
    ck_assert_uint_eq(view.problem_count, 2 + 2 * 64);
    ck_assert_ptr_nonnull(strstr(text, "and 80 more problems\n"));
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("cluster_view");
    tcase_add_checked_fixture(tcase, setup, teardown);
    tcase_add_test(tcase, nothing_is_wrong);
    tcase_add_test(tcase, nothing_was_heard_yet);
    tcase_add_test(tcase, a_node_that_is_away_costs_no_bucket_its_quorum);
    tcase_add_test(tcase, a_leader_that_is_away_leads_nothing);
    tcase_add_test(tcase, the_highest_term_tells_who_leads);
    tcase_add_test(tcase, an_election_under_way_has_no_leader);
    tcase_add_test(tcase, faults_of_nodes_are_named_and_own_ones_explained);
    tcase_add_loop_test(tcase, fenced_nodes_share_one_line, 0, 2);
    tcase_add_test(tcase, a_listed_node_that_was_not_heard_is_unreachable);
    tcase_add_test(tcase, replicas_with_troubles);
    tcase_add_test(tcase, nodes_with_other_users_than_most_are_named);
    tcase_add_test(tcase, a_replica_far_behind_is_told_although_it_answers_reads);
    tcase_add_test(tcase, a_missing_quorum_is_explained);
    tcase_add_test(tcase, a_first_leader_needs_all);
    tcase_add_test(tcase, a_quorum_of_lost_logs_is_explained);
    tcase_add_loop_test(tcase, a_rescue_is_advised_only_if_no_election_can_succeed, 0,
                        sizeof outlooks / sizeof *outlooks);
    tcase_add_test(tcase, a_leader_repairs_lost_ends_without_advice);
    tcase_add_loop_test(tcase, a_corrupt_leader_is_given_up_only_for_followers_that_lack_its_events,
                        0, sizeof followers / sizeof *followers);
    tcase_add_test(tcase, a_node_alone_that_lost_data);
    tcase_add_test(tcase, words_about_what_is_not_there_are_passed_over);
    tcase_add_test(tcase, many_problems_are_counted);
    return run_case(tcase);
}
