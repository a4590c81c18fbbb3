/* Placement with zones: its exact results, what it costs, and when zones don't count. */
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

/* zones: as in zone_vectors.def; '.': a node without a zone. */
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

/* placed: as in zone_vectors.def. */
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

/* Six and seven nodes with 8 buckets, as 0.2.0 places them once it has a list. */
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

/* netd serves nobody meanwhile. The time is a goal, as in tests/support/timing.py. */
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
    ck_assert_uint_eq(hash, 3447522886U); /* from the same source as the vectors */
    printf("goal %s: placing 256 buckets on 100 nodes: %.1f ms, at most %g ms\n",
           took_ms <= GOAL_MS ? "met" : "missed", took_ms, GOAL_MS);
    (void)fflush(stdout);
    const char *factor = getenv("SIERRADB_TEST_GOAL_FACTOR");
    ck_assert(factor == NULL || took_ms <= GOAL_MS * strtod(factor, NULL));
    nodes_free(nodes);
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
    return run_case(tcase);
}
