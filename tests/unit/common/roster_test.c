/* Tests the cluster's membership list (*roster*), and the placement that follows from it. Any node
 * may change its list, and lists are merged by gossip. They must converge, whatever messages are
 * lost, late or repeated. A change of one node's *rank* (wanted, silent, removed or gone) moves
 * only the replicas that it must. The *birth* is the placement at the cluster's bootstrap, and the
 * flag `is_even` selects even placement.
 *
 * A bucket is a replicated shard. placement_wanted(ranks, nodes, factor, buckets, out) places each
 * on at least three nodes, whatever the factor, with the leader first. It takes nodes by rank:
 * wanted, removed, silent (long unreachable), and last gone (removed and unreachable). RANK_NONE is
 * an unused index. placement_holds tells the placement at the birth, which needs no list. */
#include <stdio.h>

#include "common/placement.h"
#include "proto/roster_records.h"
#include "tests/unit/run.h"

#define SEQUENCES 100000U
#define HOLDERS   4U /* nodes that each hold a list */
#define INDEXES   6U
#define STEPS     12U
#define LIVES     2000U
#define BUCKETS   16U
#define NODES_MAX 16U

static uint32_t below(uint64_t *state, uint32_t bound)
{
    *state = *state * 6364136223846793005ULL + 1442695040888963407ULL;
    return (uint32_t)(*state >> 33U) % bound;
}

static struct roster_entry entry_at(const char *address)
{
    struct roster_entry entry = {.listed = true};
    ck_assert(roster_set_address(&entry, span_str(address)));
    return entry;
}

/* Makes a random change: a join, a removal or its undoing, a zone or a new address. Returns the
 * entry's new version. */
static uint64_t change(struct roster *roster, uint32_t node, uint64_t *random)
{
    const struct roster_entry *old = roster_find(roster, node);
    struct roster_entry entry = old != NULL ? *old : (struct roster_entry){0};
    uint32_t what = below(random, 4);
    if (old == NULL || what == 0)
        entry = (struct roster_entry){.directory = 1 + below(random, 3)};
    else if (what == 1)
        entry.removed = below(random, 2) == 0;
    else if (what == 2)
        roster_set_zone(&entry, span_str(below(random, 2) == 0 ? "a" : "b"), below(random, 2) == 0);
    else
        (void)snprintf(entry.address, sizeof entry.address, "db%u:9190", below(random, 3));
    roster_change(roster, node, entry);
    return roster_find(roster, node)->version;
}

/* Plays random changes and gossip. Returns whether all holders' merged lists are equal, and have
 * the highest version of each entry. roster_merge and roster_take_records return whether they have
 * changed the list. */
static bool ends_alike(uint64_t seed)
{
    struct roster lists[HOLDERS] = {0};
    struct buf sent[STEPS] = {0}; /* each may arrive anywhere, late, twice or never */
    uint64_t versions[INDEXES] = {0};
    for (unsigned step = 0; step < STEPS; step++) {
        struct roster *list = &lists[below(&seed, HOLDERS)];
        uint32_t node = below(&seed, INDEXES);
        list->is_even |= list->count > 0 && below(&seed, 4 * STEPS) == 0;
        if (below(&seed, 2) == 0)
            versions[node] = max_u64(versions[node], change(list, node, &seed));
        else
            roster_take_records(list, buf_span(&sent[below(&seed, step + 1)]));
        roster_pack(list, &sent[step]);
    }
    /* Each holder merges all lists, in an order of its own. */
    struct roster merged[HOLDERS] = {0};
    bool alike = true;
    for (unsigned i = 0; i < HOLDERS; i++) {
        for (unsigned k = 0; k < HOLDERS; k++)
            roster_merge(&merged[i], &lists[(i + k) % HOLDERS]);
        alike &= roster_hash(&merged[i]) == roster_hash(&merged[0]);
        /* The hashes differ exactly if a merge changes the list, so they tell who must hear of
         * it. */
        bool differed = roster_hash(&lists[i]) != roster_hash(&merged[i]);
        alike &= differed == roster_merge(&lists[i], &merged[i]);
    }
    for (uint32_t node = 0; node < INDEXES; node++) {
        const struct roster_entry *entry = roster_find(&merged[0], node);
        alike &= (entry != NULL ? entry->version : 0) == versions[node];
    }
    for (unsigned i = 0; i < HOLDERS; i++) {
        roster_release(&lists[i]);
        roster_release(&merged[i]);
    }
    for (unsigned step = 0; step < STEPS; step++)
        buf_release(&sent[step]);
    return alike;
}

START_TEST(random_changes_end_in_one_list)
{
    for (uint64_t seed = 1; seed <= SEQUENCES; seed += test_stride()) {
        if (!ends_alike(seed))
            ck_abort_msg("seed %lu", seed);
    }
}
END_TEST

START_TEST(the_flag_for_even_placement_spreads_and_is_never_cleared)
{
    struct config config = {.node.count = 3, .node.index = 3};
    struct roster older = {0};
    struct roster newer = {0};
    struct buf without = {0};
    struct buf with = {0};
    roster_add_birth(&older, &config, false);
    roster_add_birth(&newer, &config, true);
    ck_assert(!older.is_even && newer.is_even && roster_hash(&older) != roster_hash(&newer));
    roster_pack(&newer, &with);
    ck_assert(roster_take_records(&older, buf_span(&with)) && older.is_even);
    ck_assert(!roster_take_records(&older, buf_span(&with)));
    older.is_even = false;
    roster_change(&older, 3, entry_at("db3:9190"));
    roster_pack(&older, &without);
    ck_assert(roster_take_records(&newer, buf_span(&without)) && newer.is_even);
    roster_release(&older);
    roster_release(&newer);
    buf_release(&without);
    buf_release(&with);
}
END_TEST

/* Each record but the last has one invalid field: a number at its exclusive limit, an address that
 * isn't one HOST:PORT, or a zone that is too long or has other characters than A-Za-z0-9._-. */
START_TEST(what_is_no_entry_is_passed_over)
{
    char too_long[ROSTER_ADDRESS_LEN + 1];
    (void)snprintf(too_long, sizeof too_long, "%0*d:1", (int)ROSTER_ADDRESS_LEN - 2, 0);
    const struct rec_node_entry records[] = {
        {.node = NODE_COUNT_MAX},
        {.version = ROSTER_NUMBER_MAX},
        {.directory = ROSTER_NUMBER_MAX},
        {.address = span_str("no-port")},
        {.address = span_str("a:1,b:1")},
        {.address = span_str("a\n:1")},
        {.address = span_of("a:1\0", 4)},
        {.address = span_str(too_long)},
        {.zone = span_str("eu 1")},
        {.zone = span_of("eu\0", 3)},
        {.zone = span_of(too_long, ROSTER_ZONE_LEN)},
        {.node = 2, .address = span_str("[::1]:9190"), .zone = span_str("eu-1_A.b")},
    };
    struct buf packed = {0};
    struct roster roster = {0};
    for (unsigned i = 0; i < sizeof records / sizeof *records; i++)
        rec_pack_node_entry(&packed, &records[i]);
    ck_assert(roster_take_records(&roster, buf_span(&packed)));
    ck_assert_uint_eq(roster_size(&roster), 1);
    ck_assert_str_eq(roster_find(&roster, 2)->address, "[::1]:9190");
    ck_assert_str_eq(roster_find(&roster, 2)->zone, "eu-1_A.b");
    roster_release(&roster);
    buf_release(&packed);
}
END_TEST

/* A list travels in one frame between nodes, so an address and a zone have a joint limit. The test
 * wants a margin of 1 KiB. */
START_TEST(the_longest_list_fits_a_frame)
{
    char address[ROSTER_ADDRESS_LEN];
    (void)snprintf(address, sizeof address, "a%060d.a%060d.a%060d.aaaaaaa:65535", 0, 0, 0);
    ck_assert_uint_eq(strlen(address), ROSTER_ADDRESS_LEN - 1);
    struct roster_entry entry = entry_at(address);
    const size_t zone_len = ROSTER_TEXTS_LEN_MAX - strlen(address);
    ck_assert(!roster_set_zone(&entry, span_of(address, zone_len + 1), true));
    ck_assert(roster_set_zone(&entry, span_of(address, zone_len), true));
    entry.version = entry.directory = ROSTER_NUMBER_MAX - 1;
    struct roster roster = {0};
    struct buf packed = {0};
    for (uint32_t node = 0; node < NODE_COUNT_MAX; node++)
        roster_take(&roster, node, &entry);
    roster_pack_message(&roster, 0, &packed);
    ck_assert_uint_lt(packed.len + 1024, PEER_BODY_BYTES_MAX);
    roster_release(&roster);
    buf_release(&packed);
}
END_TEST

/* Returns whether one replica has moved if this node gained or lost the bucket, and none
 * otherwise. */
static bool moves_only(uint32_t node, const struct placement *before, const struct placement *after)
{
    unsigned come = 0;
    for (uint32_t i = 0; i < after->count; i++)
        come += !placement_has(before, after->nodes[i]);
    return come == (placement_has(before, node) != placement_has(after, node));
}

/* A *life* is one random history of a cluster: six joins or changes of a rank. */
START_TEST(no_copy_moves_without_need)
{
    for (uint64_t life = 1; life <= LIVES; life++) {
        uint64_t random = life;
        enum placement_rank ranks[NODES_MAX] = {0};
        struct placement before[BUCKETS];
        struct placement after[BUCKETS];
        uint32_t count = 3 + below(&random, 7);
        placement_wanted(ranks, count, 1, BUCKETS, before);
        for (unsigned step = 0; step < 6; step++) {
            uint32_t node = below(&random, count + 1);
            ranks[node] = node == count ? RANK_WANTED : (enum placement_rank)below(&random, 4);
            count += node == count;
            placement_wanted(ranks, count, 1, BUCKETS, after);
            for (uint32_t i = 0; i < BUCKETS; i++) {
                if (after[i].count != 3 || !moves_only(node, &before[i], &after[i]))
                    ck_abort_msg("life %lu, step %u, bucket %u", life, step, i);
                before[i] = after[i];
            }
        }
    }
}
END_TEST

/* docs/operate/cluster.md quotes these numbers. */
static const struct {
    uint32_t buckets, nodes, leads_min, leads_max;
} shares[] = {{4, 3, 1, 2}, {4, 5, 0, 1}, {16, 5, 2, 4}, {16, 10, 1, 2}, {64, 10, 5, 7}};

START_TEST(a_list_keeps_the_copies_of_the_birth_and_shares_out_the_leads)
{
    const enum placement_rank ranks[NODES_MAX] = {0};
    struct placement wanted[64];
    uint32_t leads[NODES_MAX] = {0};
    placement_wanted(ranks, shares[_i].nodes, 3, shares[_i].buckets, wanted);
    for (uint32_t bucket = 0; bucket < shares[_i].buckets; bucket++) {
        leads[wanted[bucket].nodes[0]]++;
        for (uint32_t node = 0; node < shares[_i].nodes; node++)
            ck_assert(placement_has(&wanted[bucket], node) ==
                      placement_holds(bucket, shares[_i].nodes, 3, node));
    }
    for (uint32_t node = 0; node < shares[_i].nodes; node++)
        ck_assert(leads[node] >= shares[_i].leads_min && leads[node] <= shares[_i].leads_max);
}
END_TEST

/* Only two nodes are wanted, so the removed node 2 keeps the third replica of each bucket. */
START_TEST(a_removed_node_keeps_what_nobody_can_take_and_leads_nothing)
{
    const enum placement_rank ranks[] = {RANK_WANTED, RANK_NONE, RANK_REMOVED, RANK_WANTED,
                                         RANK_GONE};
    struct placement wanted[BUCKETS];
    placement_wanted(ranks, 5, 3, BUCKETS, wanted);
    for (uint32_t i = 0; i < BUCKETS; i++)
        ck_assert(wanted[i].count == 3 && wanted[i].nodes[2] == 2);
}
END_TEST

int main(void)
{
    TCase *tcase = tcase_create("roster");
    tcase_set_timeout(tcase, 300);
    SLOW(tcase_add_test(tcase, random_changes_end_in_one_list));
    tcase_add_test(tcase, the_flag_for_even_placement_spreads_and_is_never_cleared);
    tcase_add_test(tcase, what_is_no_entry_is_passed_over);
    tcase_add_test(tcase, the_longest_list_fits_a_frame);
    tcase_add_test(tcase, no_copy_moves_without_need);
    tcase_add_loop_test(tcase, a_list_keeps_the_copies_of_the_birth_and_shares_out_the_leads, 0,
                        sizeof shares / sizeof *shares);
    tcase_add_test(tcase, a_removed_node_keeps_what_nobody_can_take_and_leads_nothing);
    return run_case(tcase);
}
