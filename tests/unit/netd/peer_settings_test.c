/* Tests which settings two nodes must share to connect: the numbers that decide where an event
 * lies, a data format that both know, and the store's *generation*, which a restore changes. The
 * tests also pin the messages that tell the operator which node to fix. `knows` is the newest
 * format that a node can read, and `format` is that of its data. Of two nodes that differ, the one
 * without data (`has_data`) is the one to fix. A `log_id` of zero means that a node has no
 * generation yet. */
#include "netd/peers/settings.h"

#include "common/assert.h"
#include "common/data_format.h"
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

/* A program that knows only format 1 is "deaf": too old to be told why it is refused. */
START_TEST(an_old_program_is_told_what_to_do)
{
    struct peer_settings old = usual, first = usual;
    old.knows = old.format = 1;
    ck_assert(peer_settings_own_wrong(&old, &usual) && !peer_settings_own_wrong(&usual, &old));
    ck_assert(peer_settings_deaf(&usual, &old));
    check_explained(&usual, &old,
                    "this node refuses node 1, which runs 9.1.0: the cluster's data has format 2; "
                    "upgrade that node to 0.2.0 or newer");
    check_explained(&old, &usual,
                    "node 1 refuses this node, which runs " SIERRADB_VERSION
                    ": the cluster's data has format 2; upgrade this node to 9.1.0");
    /* The two nodes work together until something newer is stored. */
    first.format = 1;
    ck_assert(peer_settings_agree(&first, &old) && !peer_settings_deaf(&first, &old));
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
    split.knows = split.format = DATA_FORMAT_SPLIT;
    split.log_id = (struct uuid){{1}};
    split.generation = 9;
    split.parent_generation = 8 + 1;
    return split;
}

#define MISSED                                                                                     \
    ": the one with fewer has missed the start of a split, or is another store. Once its data "    \
    "isn't needed, empty its directory, and start it as `sierradb cluster add` says on the other " \
    "one"

/* The start of a split raises the data format of all nodes that run. */
START_TEST(a_node_that_has_missed_the_start_of_a_split_must_join_anew)
{
    const struct peer_settings split = split_store();
    struct peer_settings late = usual;
    late.knows = split.knows;
    late.log_id = split.log_id;
    late.generation = 8;
    check_explained(&late, &split, "this node has 4 buckets and node 1 has 16" MISSED);
    check_explained(&split, &late, "this node has 16 buckets and node 1 has 4" MISSED);
    late.format = DATA_FORMAT_SPLIT;
    check_explained(&late, &split,
                    "this node has 4 buckets and node 1 has 16: the one with fewer is about to "
                    "switch");
    late.generation = 7; /* The node has missed two switches. */
    check_explained(&late, &split, "this node has 4 buckets and node 1 has 16" MISSED);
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
    tcase_add_test(tcase, a_restored_store_is_another_one);
    tcase_add_test(tcase, a_node_that_has_missed_the_start_of_a_split_must_join_anew);
    return run_case(tcase);
}
