/* Tests which settings two nodes must share to connect: the numbers that decide where an event
 * lies, a data format that both know, and the store's *generation*, which a restore changes. The
 * tests also pin the messages that tell the operator which node to fix. `knows` is the newest
 * format that a node can read, and `format` is that of its data. Of two nodes that differ, the one
 * without data (`has_data`) is the one to fix. A `log_id` of zero means that a node has no
 * generation yet. */
#include "netd/peers/settings.h"

#include "common/assert.h"
#include "tests/unit/run.h"

static const struct peer_settings usual = {.node_count = 3,
                                           .bucket_count = 4,
                                           .partition_count = 32,
                                           .replication_factor = 3,
                                           .has_data = true,
                                           .knows = 3,
                                           .format = 2};

static void check_explained(const struct peer_settings *own, const struct peer_settings *theirs,
                            const char *expected)
{
    struct buf text = {0};
    peer_settings_explain(own, theirs, 1, span_str("9.1.0"), &text);
    buf_append_zeros(&text, 1);
    ck_assert_str_eq((char *)text.ptr, expected);
    buf_release(&text);
    ck_assert(!peer_settings_agree(own, theirs));
}

/* Both sides agree on who refuses whom, and each number that differs is shown with both values. */
START_TEST(numbers_that_differ_are_named)
{
    struct peer_settings other = usual;
    other.bucket_count = 8;
    other.replication_factor = 2;
    other.has_data = false;
    check_explained(&usual, &other,
                    "this node refuses node 1: bucket.count is 4 here and 8 there, "
                    "replication.factor is 3 here and 2 there; start that one with the cluster's "
                    "settings and an empty data directory");
    check_explained(&other, &usual,
                    "node 1 refuses this node: bucket.count is 8 here and 4 there, "
                    "replication.factor is 2 here and 3 there; start this one with the cluster's "
                    "settings and an empty data directory");
    other.has_data = true;
    check_explained(&other, &usual,
                    "this node and node 1 refuse each other: bucket.count is 8 here and 4 there, "
                    "replication.factor is 2 here and 3 there; all nodes of a cluster need the "
                    "same");
}
END_TEST

START_TEST(an_old_program_is_told_what_to_do)
{
    struct peer_settings old = usual, first = usual;
    old.knows = old.format = 1;
    ck_assert(peer_settings_own_wrong(&old, &usual) && !peer_settings_own_wrong(&usual, &old));
    check_explained(&usual, &old,
                    "this node refuses node 1, which runs 9.1.0: the cluster's data has format 2; "
                    "upgrade that node to " SIERRADB_VERSION);
    check_explained(&old, &usual,
                    "node 1 refuses this node, which runs " SIERRADB_VERSION
                    ": the cluster's data has format 2; upgrade this node to 9.1.0");
    /* The two nodes work together until something newer is stored. */
    first.format = 1;
    ck_assert(peer_settings_agree(&first, &old));
}
END_TEST

START_TEST(releases_are_compared_by_their_numbers)
{
    static const struct {
        const char *version;
        bool is_too_old;
    } cases[] = {{"0.1.0", true},  {"0.6.0", true},  {"0.6.12", true},  {"", true},
                 {"0.7.0", false}, {"0.7.1", false}, {"0.10.0", false}, {"1.0.0", false}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        const struct msg_peer_hello hello = {.version = span_str(cases[i].version)};
        ck_assert_msg(peer_settings_of(&hello).is_too_old == cases[i].is_too_old, "%s",
                      cases[i].version);
    }
}
END_TEST

/* Only a node that tells no generation fits both. */
START_TEST(a_restored_store_is_another_one)
{
    struct peer_settings old = usual;
    struct peer_settings restored = usual;
    old.log_id = restored.log_id = (struct uuid){{1}};
    restored.generation = 1ULL << 54U;
    ck_assert(peer_settings_agree(&restored, &restored) && peer_settings_agree(&usual, &restored));
    ck_assert(!peer_settings_agree(&old, &restored) && !peer_settings_agree(&restored, &old));
    old.generation = restored.generation + 1;
    ck_assert(!peer_settings_agree(&old, &restored));
}
END_TEST

/* Returns a store of 16 buckets in the generation 9, whose last split began in the generation 8. */
static struct peer_settings split_store(void)
{
    struct peer_settings split = usual;
    split.bucket_count = 16;
    split.log_id = (struct uuid){{1}};
    split.generation = 9;
    split.parent_generation = 8 + 1;
    return split;
}

#define MISSED                                                                                     \
    "has missed the start of a split, or is another store. Once its data isn't needed, empty its " \
    "directory, and start it as `sierradb cluster add` says on the other one"
#define FEWER  ": the one with fewer "
#define SWITCH "is about to switch. If it doesn't, it "

START_TEST(a_node_that_has_missed_the_start_of_a_split_must_join_anew)
{
    const struct peer_settings split = split_store();
    struct peer_settings late = usual;
    late.log_id = split.log_id;
    late.generation = 8;
    check_explained(&late, &split, "this node has 4 buckets and node 1 has 16" FEWER SWITCH MISSED);
    check_explained(&split, &late, "this node has 16 buckets and node 1 has 4" FEWER SWITCH MISSED);
    late.generation = 7; /* The node has missed two switches. */
    check_explained(&late, &split, "this node has 4 buckets and node 1 has 16" FEWER MISSED);
    late.generation = 10; /* The old buckets were restored after the split. */
    check_explained(&late, &split,
                    "this node and node 1 refuse each other: bucket.count is 4 here and 16 there; "
                    "all nodes of a cluster need the same");
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("peer_settings");
    tcase_add_test(tcase, numbers_that_differ_are_named);
    tcase_add_test(tcase, an_old_program_is_told_what_to_do);
    tcase_add_test(tcase, releases_are_compared_by_their_numbers);
    tcase_add_test(tcase, a_restored_store_is_another_one);
    tcase_add_test(tcase, a_node_that_has_missed_the_start_of_a_split_must_join_anew);
    return run_case(tcase);
}
