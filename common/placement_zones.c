/* Places the buckets' replicas and leaders evenly on the nodes, and spreads them over zones.
 *
 * Only the *wanted* nodes take part: the members that are neither removed nor silent for too long.
 *
 * 1. Each bucket takes the nodes with the highest scores that fit.
 * 2. Replicas move to nodes that hold at least two fewer, as long as such a move fits.
 * 3. Each bucket gets the leader that leads the fewest buckets, until no choice changes.
 * 4. If the membership list asks for even placement (`is_even`), leadership also moves along chains
 *    of buckets. Where such a list's zones don't count, all nodes are in one zone.
 *
 * Each bucket ends with `copies` different nodes, at most `limit` of them in one zone, and with a
 * preferred leader if any node is preferred. Steps 2 to 4 end, because each change lowers the sum
 * of the squares of the nodes' counts.
 *
 * Nodes of all versions that can read the list must compute the same result, so even the order in
 * which ties are broken must never change. */
#include "common/placement_zones.h"

#include <stdlib.h>

#include "common/assert.h"

#define NOBODY UINT32_MAX

/* The best move of one replica. */
struct move {
    uint32_t to; /* NOBODY if the replica has no move */
    int64_t loss;
};

struct zoning {
    const struct roster *roster;
    uint32_t copies, bucket_count;
    struct placement *buckets;
    uint32_t wanted[NODE_COUNT_MAX], wanted_count;
    uint32_t limit;                 /* the most replicas of one bucket in one zone */
    bool prefers;                   /* some wanted node is preferred */
    uint32_t zones[NODE_COUNT_MAX]; /* names each node's zone by its first wanted node */
    uint32_t holds[NODE_COUNT_MAX], leads[NODE_COUNT_MAX];
    struct move (*moves)[REPLICAS_MAX]; /* indexed by bucket, and by place in its nodes */
};

static void find_zones(struct zoning *z, const enum placement_rank *ranks);
static void fill(struct zoning *z, uint32_t bucket);
static bool fits(const struct zoning *z, uint32_t bucket, uint32_t place, uint32_t node);
static void level(struct zoning *z);
static void find_move(struct zoning *z, uint32_t bucket, uint32_t place);
static void consider(struct zoning *z, uint32_t bucket, uint32_t place, uint32_t to);
static void make_move(struct zoning *z, uint32_t bucket, uint32_t place);
static bool choose_leader(struct zoning *z, uint32_t bucket, uint32_t leader);
static void level_leaders(struct zoning *z);
static bool shed_leadership(struct zoning *z, uint32_t from);
static void pass_along(struct zoning *z, const uint32_t *via, uint32_t from, uint32_t to);

void placement_by_zones(const enum placement_rank *ranks, const struct roster *roster,
                        uint32_t copies, uint32_t bucket_count, struct placement *ret_buckets)
{
    struct zoning z = {
        .roster = roster, .copies = copies, .bucket_count = bucket_count, .buckets = ret_buckets};
    find_zones(&z, ranks);
    for (uint32_t bucket = 0; bucket < bucket_count; bucket++)
        fill(&z, bucket);
    level(&z);
    for (uint32_t bucket = 0; bucket < bucket_count; bucket++)
        choose_leader(&z, bucket, NOBODY);
    for (bool again = true; again;) {
        again = false;
        for (uint32_t bucket = 0; bucket < bucket_count; bucket++)
            again |= choose_leader(&z, bucket, ret_buckets[bucket].nodes[0]);
    }
    if (roster->is_even)
        level_leaders(&z);
}

static bool is_preferred(const struct zoning *z, uint32_t node)
{
    return z->roster->entries[node].preferred;
}

static bool scores_higher(uint32_t bucket, uint32_t a, uint32_t b)
{
    return placement_score(bucket, a) > placement_score(bucket, b);
}

/* Collects the wanted nodes and their zones, and finds the smallest limit per zone that leaves room
 * for all replicas of a bucket. */
static void find_zones(struct zoning *z, const enum placement_rank *ranks)
{
    const bool is_zoned = roster_is_zoned(z->roster);
    uint32_t sizes[NODE_COUNT_MAX] = {0};
    for (uint32_t node = 0; node < z->roster->count; node++) {
        if (ranks[node] != RANK_WANTED)
            continue;
        uint32_t first = 0;
        while (is_zoned && first < z->wanted_count &&
               !roster_share_zone(z->roster, z->wanted[first], node))
            first++;
        z->wanted[z->wanted_count++] = node;
        z->zones[node] = z->wanted[first];
        sizes[first]++;
        z->prefers |= is_zoned && is_preferred(z, node);
    }
    ASSERT(z->wanted_count >= z->copies);
    for (uint32_t room = 0; room < z->copies; z->limit++) {
        for (uint32_t i = 0; i < z->wanted_count; i++)
            room += sizes[i] > z->limit;
    }
}

static void fill(struct zoning *z, uint32_t bucket)
{
    struct placement *has = &z->buckets[bucket];
    for (has->count = 0; has->count < z->copies; has->count++) {
        uint32_t best = NOBODY;
        for (uint32_t i = 0; i < z->wanted_count; i++) {
            uint32_t node = z->wanted[i];
            if ((best == NOBODY || scores_higher(bucket, node, best)) &&
                fits(z, bucket, has->count, node))
                best = node;
        }
        ASSERT(best != NOBODY);
        has->nodes[has->count] = best;
        z->holds[best]++;
    }
}

/* Whether the bucket may have `node` at index `place` of its nodes: it doesn't have the node yet,
 * keeps within the zone's limit, and has a node that may lead. */
static bool fits(const struct zoning *z, uint32_t bucket, uint32_t place, uint32_t node)
{
    const struct placement *has = &z->buckets[bucket];
    bool has_leader = !z->prefers || is_preferred(z, node);
    uint32_t beside = 0;
    for (uint32_t i = 0; i < has->count; i++) {
        if (has->nodes[i] == node)
            return false;
        if (i == place)
            continue;
        has_leader |= is_preferred(z, has->nodes[i]);
        beside += z->zones[has->nodes[i]] == z->zones[node];
    }
    return has_leader && beside < z->limit;
}

/* --- Levelling --- */

/* Step 2. Repeatedly makes the move that loses the least score, among all moves to a node that
 * holds at least two replicas fewer. */
static void level(struct zoning *z)
{
    z->moves = calloc(z->bucket_count, sizeof *z->moves);
    ASSERT(z->moves != NULL);
    for (uint32_t i = 0; i < z->bucket_count * z->copies; i++)
        find_move(z, i / z->copies, i % z->copies);
    for (;;) {
        const struct move *best = NULL;
        uint32_t at = 0;
        for (uint32_t i = 0; i < z->bucket_count * z->copies; i++) {
            const struct move *move = &z->moves[i / z->copies][i % z->copies];
            if (move->to != NOBODY && (best == NULL || move->loss < best->loss)) {
                best = move;
                at = i;
            }
        }
        if (best == NULL)
            break;
        make_move(z, at / z->copies, at % z->copies);
    }
    free(z->moves);
}

static bool holds_two_fewer(const struct zoning *z, uint32_t node, uint32_t than)
{
    return z->holds[node] + 2 <= z->holds[than];
}

static void find_move(struct zoning *z, uint32_t bucket, uint32_t place)
{
    z->moves[bucket][place].to = NOBODY;
    for (uint32_t i = 0; i < z->wanted_count; i++)
        consider(z, bucket, place, z->wanted[i]);
}

static void consider(struct zoning *z, uint32_t bucket, uint32_t place, uint32_t to)
{
    struct move *move = &z->moves[bucket][place];
    uint32_t from = z->buckets[bucket].nodes[place];
    if (!holds_two_fewer(z, to, from) || !fits(z, bucket, place, to))
        return;
    /* The scores are halved, so that their difference fits into 64 signed bits. */
    int64_t loss =
        (int64_t)(placement_score(bucket, from) / 2) - (int64_t)(placement_score(bucket, to) / 2);
    if (move->to == NOBODY || loss < move->loss)
        *move = (struct move){.to = to, .loss = loss};
}

/* Only one bucket and the counts of two nodes change, so most other moves remain the best. */
static void make_move(struct zoning *z, uint32_t bucket, uint32_t place)
{
    const uint32_t from = z->buckets[bucket].nodes[place];
    const uint32_t to = z->moves[bucket][place].to;
    z->buckets[bucket].nodes[place] = to;
    z->holds[from]--;
    z->holds[to]++;
    for (uint32_t other = 0; other < z->bucket_count; other++) {
        for (uint32_t i = 0; i < z->copies; i++) {
            const uint32_t holder = z->buckets[other].nodes[i];
            const uint32_t aim = z->moves[other][i].to;
            if (other == bucket || holder == to ||
                (aim != NOBODY && !holds_two_fewer(z, aim, holder)))
                find_move(z, other, i);
            else
                consider(z, other, i, from);
        }
    }
}

/* --- Leaders --- */

/* Step 3. Puts first the node that leads the fewest buckets, among those that may lead this one,
 * and orders the others by score. `leader` is the leader so far, which wins a tie. Returns whether
 * the leader has changed. */
static bool choose_leader(struct zoning *z, uint32_t bucket, uint32_t leader)
{
    uint32_t *nodes = z->buckets[bucket].nodes;
    for (uint32_t i = 1; i < z->copies; i++) {
        const uint32_t node = nodes[i];
        uint32_t at = i;
        for (; at > 0 && scores_higher(bucket, node, nodes[at - 1]); at--)
            nodes[at] = nodes[at - 1];
        nodes[at] = node;
    }
    if (leader != NOBODY)
        z->leads[leader]--;
    uint32_t best = NOBODY;
    for (uint32_t i = 0; i < z->copies; i++) {
        if ((!z->prefers || is_preferred(z, nodes[i])) &&
            (best == NOBODY || z->leads[nodes[i]] < z->leads[nodes[best]] + (nodes[i] == leader)))
            best = i;
    }
    ASSERT(best != NOBODY);
    const uint32_t chosen = nodes[best];
    memmove(nodes + 1, nodes, best * sizeof *nodes);
    nodes[0] = chosen;
    z->leads[chosen]++;
    return chosen != leader;
}

/* Step 4. A node may share no bucket with those that lead two fewer, so leadership must move along
 * a chain of buckets: an augmenting path. When none is left, no choice of leaders is more even. If
 * all nodes may lead and their counts of replicas differ by one at most, so do their counts of
 * leaders. */
static void level_leaders(struct zoning *z)
{
    for (bool again = true; again;) {
        again = false;
        for (uint32_t i = 0; i < z->wanted_count; i++)
            again |= z->leads[z->wanted[i]] >= 2 && shed_leadership(z, z->wanted[i]);
    }
}

/* Searches for a chain from this node to one that leads two fewer, and uses the first one. */
static bool shed_leadership(struct zoning *z, uint32_t from)
{
    uint32_t via[NODE_COUNT_MAX]; /* the bucket through which the search has reached each node */
    bool is_reached[NODE_COUNT_MAX] = {0};
    is_reached[from] = true;
    for (bool has_grown = true; has_grown;) {
        has_grown = false;
        for (uint32_t bucket = 0; bucket < z->bucket_count; bucket++) {
            const uint32_t *nodes = z->buckets[bucket].nodes;
            for (uint32_t i = 1; i < z->copies && is_reached[nodes[0]]; i++) {
                const uint32_t to = nodes[i];
                if (is_reached[to] || (z->prefers && !is_preferred(z, to)))
                    continue;
                via[to] = bucket;
                is_reached[to] = has_grown = true;
                if (z->leads[to] + 2 <= z->leads[from]) {
                    pass_along(z, via, from, to);
                    return true;
                }
            }
        }
    }
    return false;
}

/* Each node of the chain takes over the bucket through which it was reached. */
static void pass_along(struct zoning *z, const uint32_t *via, uint32_t from, uint32_t to)
{
    z->leads[from]--;
    z->leads[to]++;
    while (to != from) {
        uint32_t *nodes = z->buckets[via[to]].nodes;
        uint32_t at = 1;
        while (nodes[at] != to)
            at++;
        nodes[at] = nodes[0];
        nodes[0] = to;
        to = nodes[at];
    }
}
