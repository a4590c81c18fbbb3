/* Tests the placement of replicas with zones, and *even* placement, which gives all nodes the same
 * shares of replicas and leaders within one. All versions must compute the same placement, so the
 * tests pin exact results. They also bound the CPU time, and show that zones count only once every
 * node has one. A node's *rank* says whether it is wanted, silent (long unreachable), or
 * removed.
 *
 * A bucket is a replicated shard, and the *roster* is the cluster's membership list.
 * placement_of_roster takes the ranks, the roster, the number of replicas and that of buckets. A
 * node is wanted unless a test says otherwise, and RANK_GONE is a removed one that is unreachable.
 * The rows of `vectors` come from an independent implementation. */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "common/placement.h"
#include "tests/unit/run.h"

#define GOAL_MS 50.0

static const struct {
    const char *zones, *placed;
} vectors[] = {
#define VECTOR(zones, placed) {zones, placed},
#include "tests/unit/common/zone_vectors.def"
#undef VECTOR
};

struct nodes {
    struct roster roster;
    enum placement_rank ranks[NODE_COUNT_MAX];
    struct placement placed[BUCKET_COUNT_MAX];
};

/* `zones` has a letter for each node's zone, in capitals if the node is preferred as a leader. '.'
 * is a node without a zone, and '-' is no node. */
static struct nodes *nodes_new(const char *zones)
{
    struct nodes *nodes = calloc(1, sizeof *nodes);
    ck_assert_ptr_nonnull(nodes);
    for (uint32_t node = 0; zones[node] != '\0'; node++) {
        struct roster_entry entry = {.preferred = isupper(zones[node]) != 0};
        if (isalpha(zones[node]))
            entry.zone[0] = (char)tolower(zones[node]);
        if (zones[node] == '-')
            nodes->ranks[node] = RANK_NONE;
        else
            roster_change(&nodes->roster, node, entry);
    }
    return nodes;
}

static void nodes_free(struct nodes *nodes)
{
    roster_release(&nodes->roster);
    free(nodes);
}

/* `placed` has a word for each bucket, with a letter for each replica's node (a is node 0), the
 * leader first. */
static void check_placed(struct nodes *nodes, const char *placed)
{
    const uint32_t copies = (uint32_t)strcspn(placed, " ");
    const uint32_t buckets = (uint32_t)(strlen(placed) + 1) / (copies + 1);
    struct buf text = {0};
    placement_of_roster(nodes->ranks, &nodes->roster, copies, buckets, nodes->placed);
    for (uint32_t bucket = 0; bucket < buckets; bucket++) {
        for (uint32_t i = 0; i < nodes->placed[bucket].count; i++)
            buf_printf(&text, "%c", 'a' + (int)nodes->placed[bucket].nodes[i]);
        buf_printf(&text, " ");
    }
    ck_assert_uint_gt(text.len, 0);
    text.ptr[text.len - 1] = '\0';
    ck_assert_str_eq((char *)text.ptr, placed);
    buf_release(&text);
}

START_TEST(all_versions_place_alike)
{
    for (size_t i = 0; i < sizeof vectors / sizeof *vectors; i++) {
        struct nodes *nodes = nodes_new(vectors[i].zones);
        check_placed(nodes, vectors[i].placed);
        nodes_free(nodes);
    }
}
END_TEST

/* The placements of 8 buckets on six and seven nodes, as 0.2.0 computes them from a membership
 * list. */
#define SIX_AS_EVER   "ebd deb cdf bfa adc eba fed aef"
#define SEVEN_AS_EVER "ebd deb cgd gbf adc bge fed aef"

static const struct {
    const char *zones, *placed;
} unzoned[] = {
    {"......", SIX_AS_EVER},
    {"xyZxy.", SIX_AS_EVER},
    {".......", SEVEN_AS_EVER},
    {".yzxyzx", SEVEN_AS_EVER},
};

/* placement_holds tells the placement at the cluster's bootstrap, which ignores zones. */
START_TEST(nothing_moves_until_all_nodes_have_a_zone)
{
    struct nodes *nodes = nodes_new(unzoned[_i].zones);
    check_placed(nodes, unzoned[_i].placed);
    for (uint32_t bucket = 0; bucket < 8; bucket++) {
        for (uint32_t node = 0; node < nodes->roster.count; node++)
            ck_assert(placement_has(&nodes->placed[bucket], node) ==
                      placement_holds(bucket, nodes->roster.count, 3, node));
    }
    nodes_free(nodes);
}
END_TEST

START_TEST(a_removed_node_needs_no_zone_but_a_silent_one_does)
{
    struct nodes *nodes = nodes_new("xyzxyz.");
    nodes->ranks[6] = RANK_SILENT;
    check_placed(nodes, SIX_AS_EVER);
    nodes->ranks[6] = RANK_GONE;
    nodes->roster.entries[6].removed = true;
    check_placed(nodes, "bca dbf cde fba dcb eac efd aef");
    nodes_free(nodes);
}
END_TEST

START_TEST(with_too_few_nodes_a_silent_one_keeps_its_replicas)
{
    struct nodes *nodes = nodes_new("Xyz");
    nodes->ranks[0] = RANK_SILENT;
    check_placed(nodes, "bca cba cba bca");
    nodes_free(nodes);
}
END_TEST

static double cpu_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (double)now.tv_sec * 1e3 + (double)now.tv_nsec / 1e6;
}

/* netd, the process that serves clients, serves nobody while it computes a placement. The time is a
 * goal, as in tests/support/timing.py: it fails the test only if SIERRADB_TEST_GOAL_FACTOR is
 * set. */
START_TEST(a_large_cluster_is_placed_quickly)
{
    char zones[101] = {0};
    for (uint32_t node = 0; node < 100; node++)
        zones[node] = "xyz"[node % 3];
    struct nodes *nodes = nodes_new(zones);
    const double begin_ms = cpu_ms();
    placement_of_roster(nodes->ranks, &nodes->roster, 3, 256, nodes->placed);
    const double took_ms = cpu_ms() - begin_ms;
    uint32_t hash = 0;
    for (uint32_t i = 0; i < 256 * 3; i++)
        hash = hash * 31 + nodes->placed[i / 3].nodes[i % 3];
    ck_assert_uint_eq(hash, 3447522886U); /* computed by the independent implementation */
    printf("goal %s: placing 256 buckets on 100 nodes: %.1f ms, at most %g ms\n",
           took_ms <= GOAL_MS ? "met" : "missed", took_ms, GOAL_MS);
    (void)fflush(stdout);
    const char *factor = getenv("SIERRADB_TEST_GOAL_FACTOR");
    ck_assert(factor == NULL || took_ms <= GOAL_MS * strtod(factor, NULL));
    nodes_free(nodes);
}
END_TEST

/* --- Even lists --- */

#define LIVES      300U
#define LIFE_STEPS 24U
#define FEW_NODES  40U

static uint32_t below(uint64_t *state, uint32_t bound)
{
    *state = *state * 6364136223846793005ULL + 1442695040888963407ULL;
    return (uint32_t)(*state >> 33U) % bound;
}

static struct nodes *nodes_new_even(uint32_t count)
{
    struct nodes *nodes = nodes_new("");
    nodes->roster.is_even = true;
    for (uint32_t node = 0; node < count; node++)
        roster_change(&nodes->roster, node, (struct roster_entry){0});
    return nodes;
}

/* Returns whether each bucket has its replicas on different wanted nodes, whose shares differ by
 * one at most. */
static bool places_evenly(struct nodes *nodes, uint32_t copies, uint32_t buckets)
{
    struct placement_share shares[NODE_COUNT_MAX] = {0};
    uint32_t wanted = 0;
    bool is_even = true;
    placement_of_roster(nodes->ranks, &nodes->roster, copies, buckets, nodes->placed);
    for (uint32_t node = 0; node < nodes->roster.count; node++) {
        wanted += nodes->ranks[node] == RANK_WANTED;
        for (uint32_t bucket = 0; bucket < buckets; bucket++) {
            shares[node].holds += placement_has(&nodes->placed[bucket], node);
            shares[node].leads += nodes->placed[bucket].nodes[0] == node;
        }
    }
    ck_assert_uint_ge(wanted, copies);
    uint32_t replicas = 0;
    for (uint32_t node = 0; node < nodes->roster.count; node++) {
        if (nodes->ranks[node] != RANK_WANTED)
            continue;
        replicas += shares[node].holds;
        is_even &= shares[node].holds - buckets * copies / wanted <= 1 &&
                   shares[node].leads - buckets / wanted <= 1;
    }
    return is_even && replicas == buckets * copies;
}

START_TEST(a_new_cluster_of_any_size_is_even)
{
    for (uint32_t count = 3; count <= (test_is_quick() ? 24 : 128); count++) {
        struct nodes *nodes = nodes_new_even(count);
        for (uint32_t buckets = 1; buckets <= 256; buckets += buckets < 8 ? 1 : buckets) {
            for (uint32_t copies = 3; copies <= min_u64(count, buckets <= 32 ? 7 : 3); copies++) {
                if (!places_evenly(nodes, copies, buckets))
                    ck_abort_msg("%u nodes, %u buckets, %u replicas", count, buckets, copies);
            }
        }
        nodes_free(nodes);
    }
}
END_TEST

/* A node joins with any index, perhaps with a zone, or is removed, taken back or silent. At least
 * `copies` nodes stay wanted. A *life* is one random history of such changes. */
static void change_any(struct nodes *nodes, uint32_t copies, uint64_t *random)
{
    static const enum placement_rank leaves[] = {RANK_REMOVED, RANK_SILENT, RANK_GONE};
    const uint32_t node = 1 + below(random, FEW_NODES - 1); /* node 0 stays, and has no zone */
    struct roster_entry entry = {0};
    uint32_t wanted = 0;
    for (uint32_t i = 0; i < FEW_NODES; i++) {
        if (roster_find(&nodes->roster, i) == NULL)
            nodes->ranks[i] = RANK_NONE;
        wanted += nodes->ranks[i] == RANK_WANTED;
    }
    const bool stays = nodes->ranks[node] != RANK_WANTED || wanted == copies;
    nodes->ranks[node] = stays ? RANK_WANTED : leaves[below(random, 3)];
    entry.removed = !stays && nodes->ranks[node] != RANK_SILENT;
    if (below(random, 4) == 0)
        roster_set_zone(&entry, span_str(below(random, 2) == 0 ? "x" : "y"), below(random, 2) == 0);
    roster_change(&nodes->roster, node, entry);
}

START_TEST(a_cluster_stays_even_through_any_joins_and_removals)
{
    for (uint64_t life = 1; life <= LIVES; life += test_stride()) {
        uint64_t random = life;
        const uint32_t copies = below(&random, 4) == 0 ? 5 : 3;
        const uint32_t buckets = 1 + below(&random, 64);
        struct nodes *nodes = nodes_new_even(copies + below(&random, 20));
        for (uint32_t step = 0; step < LIFE_STEPS; step++) {
            change_any(nodes, copies, &random);
            if (!places_evenly(nodes, copies, buckets))
                ck_abort_msg("life %lu, step %u", life, step);
        }
        nodes_free(nodes);
    }
}
END_TEST

/* The flag is_even may change who leads, but moves no replica, and keeps leaders in their zone. */
START_TEST(real_zones_take_over_when_all_nodes_have_one)
{
    for (size_t i = 0; i < sizeof vectors / sizeof *vectors; i++) {
        struct nodes *zoned = nodes_new(vectors[i].zones);
        struct nodes *even = nodes_new(vectors[i].zones);
        even->roster.is_even = true;
        placement_of_roster(zoned->ranks, &zoned->roster, 3, 32, zoned->placed);
        placement_of_roster(even->ranks, &even->roster, 3, 32, even->placed);
        for (uint32_t bucket = 0; bucket < 32; bucket++) {
            const struct roster_entry *entries = zoned->roster.entries;
            const struct placement *before = &zoned->placed[bucket];
            for (uint32_t k = 0; k < 3; k++)
                ck_assert(placement_has(&even->placed[bucket], before->nodes[k]));
            ck_assert(entries[even->placed[bucket].nodes[0]].preferred ==
                      entries[before->nodes[0]].preferred);
        }
        nodes_free(zoned);
        nodes_free(even);
    }
}
END_TEST

/* Nodes of later versions must agree with this hash of the placements. */
START_TEST(all_versions_place_an_even_list_alike)
{
    uint32_t hash = 0;
    for (uint32_t count = 3; count <= 24; count++) {
        struct nodes *nodes = nodes_new_even(count);
        placement_of_roster(nodes->ranks, &nodes->roster, 3, 32, nodes->placed);
        for (uint32_t i = 0; i < 32 * 3; i++)
            hash = hash * 31 + nodes->placed[i / 3].nodes[i % 3];
        nodes_free(nodes);
    }
    ck_assert_uint_eq(hash, 1132426359U);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("zones");
    tcase_set_timeout(tcase, 300);
    tcase_add_test(tcase, all_versions_place_alike);
    tcase_add_loop_test(tcase, nothing_moves_until_all_nodes_have_a_zone, 0,
                        sizeof unzoned / sizeof *unzoned);
    tcase_add_test(tcase, a_removed_node_needs_no_zone_but_a_silent_one_does);
    tcase_add_test(tcase, with_too_few_nodes_a_silent_one_keeps_its_replicas);
    tcase_add_test(tcase, a_large_cluster_is_placed_quickly);
    tcase_add_test(tcase, a_new_cluster_of_any_size_is_even);
    tcase_add_test(tcase, a_cluster_stays_even_through_any_joins_and_removals);
    tcase_add_test(tcase, real_zones_take_over_when_all_nodes_have_one);
    tcase_add_test(tcase, all_versions_place_an_even_list_alike);
    return run_case(tcase);
}
