/* Tests placement by zones in the cluster simulator. Nodes are given their zone (the configuration
 * key node.zone) one by one, and the real placement decides on which nodes the bucket, a Raft
 * group, is wanted. As in netd, the process that talks to other nodes, each node has its own
 * membership list (roster) and ranks, which say whether a node is wanted or has been silent for too
 * long. Gossip spreads both, and cl_grow.c moves the replicas. No replica may move by zones until
 * all nodes have one. From then on, each bucket must be in three zones while each zone has a wanted
 * node.
 *
 * After the last storm, a phase of random faults, placement settles. Then a whole zone ends, and
 * never comes back. */
#include <stdlib.h>

#include "tests/sim/planted/planted.h"
#include "netd/cluster/ranks.h"
#include "proto/roster_records.h"
#include "tests/sim/cluster/cl_internal.h"

#define ZONES       3U
#define COPIES      3U
#define BUCKETS_MAX 32U /* the most buckets that are placed; only one of them runs */
#define TICK_MS     100U
#define STEP_NS_MAX (120 * SECOND)

struct member {
    char zone[2];
    struct config config; /* the node's settings; node.zone is empty at first */
    struct roster roster;
    struct ranks ranks;
    struct cl_nodes wanted;
};

struct cl_zones {
    struct member members[CL_NODES_MAX];
    char leader_zone[2], no_zone[1];
    uint32_t bucket_count;
    struct log log;
    enum { STEP_STORMS, STEP_SETTLING, STEP_REPLACING, STEP_DONE } step;
    uint64_t since_ns;
};

static void give_key(struct cluster *cluster, uint32_t node);
static void on_tick(void *ctx, uint64_t unused);
static void tick_node(struct cluster *cluster, uint32_t node);
static bool hear(struct cluster *cluster, uint32_t node, uint32_t other);
static void place(struct cluster *cluster, uint32_t node);
static void check_placed(struct cluster *cluster, uint32_t node, const struct placement *placed);
static bool has_settled(struct cluster *cluster, struct buf *why);
static bool all_agree(struct cluster *cluster, struct buf *why);
static void end_zone(struct cluster *cluster);
static uint64_t planted_hash(const struct cluster *cluster, const struct roster *roster);
static void planted_placement(const struct cluster *cluster, const struct member *member,
                              struct placement *ret_placed);

struct cl_zones *cl_zones_new(struct cluster *cluster)
{
    struct cl_zones *zones = calloc(1, sizeof *zones);
    ASSERT(zones != NULL);
    struct prng *prng = cl_prng(cluster, CL_ZONES);
    const uint32_t count = cluster->swarm.nodes;
    const uint32_t first = (uint32_t)prng_below(prng, count);
    const bool never = PLANTED(&cluster->swarm.config, PLANT_SILENT_STAYS_WANTED);
    const uint64_t silent_ms = never ? 0 : prng_range(prng, 500, 20000);
    zones->log.level = LOG_ERROR;
    zones->bucket_count = BUCKETS_MAX >> prng_below(prng, 4);
    zones->leader_zone[0] = prng_chance(prng, 300000) ? 'a' : '\0';
    for (uint32_t i = 0; i < count; i++) {
        const uint32_t node = (first + i) % count;
        struct member *member = &zones->members[node];
        member->zone[0] = (char)('a' + (i < ZONES ? i : prng_below(prng, ZONES)));
        member->config.node.index = node;
        member->config.node.zone = zones->no_zone;
        member->config.cluster.leader_zone = zones->leader_zone;
        ranks_init(&member->ranks, &member->roster, &zones->log, silent_ms);
        ranks_on_node(&member->ranks, node, true);
    }
    sched_after(&cluster->sched, TICK_MS * MS, on_tick, cluster, 0);
    return zones;
}

void cl_zones_free(struct cl_zones *zones)
{
    for (uint32_t i = 0; zones != NULL && i < CL_NODES_MAX; i++)
        roster_release(&zones->members[i].roster);
    free(zones);
}

struct cl_nodes cl_zones_wanted(const struct cl_node *node)
{
    return node->cluster->zones->members[node->index].wanted;
}

void cl_zones_strike(struct cluster *cluster, struct prng *prng)
{
    for (uint64_t times = prng_range(prng, 1, 4); times > 0; times--)
        give_key(cluster, (uint32_t)prng_below(prng, cluster->swarm.nodes));
}

/* Configures the node's zone. Often another node changes that node's entry at the same time, as the
 * command `cluster keep` does, so that two different entries have the same version. */
static void give_key(struct cluster *cluster, uint32_t node)
{
    struct prng *prng = cl_prng(cluster, CL_ZONES);
    struct member *member = &cluster->zones->members[node];
    struct roster *other = &cluster->zones->members[prng_below(prng, cluster->swarm.nodes)].roster;
    trace_line(&cluster->trace, "n%u is started in zone %s", node, member->zone);
    member->config.node.zone = member->zone;
    if (other->count > 0 && prng_chance(prng, 500000))
        roster_change(other, node, other->entries[node]);
}

/* --- what a netd does --- */

static bool runs(const struct cluster *cluster, uint32_t node)
{
    return cl_has_netd(cluster, node) && !cl_grow_is_lost(cluster, node);
}

static void on_tick(void *ctx, uint64_t unused)
{
    struct cluster *cluster = ctx;
    (void)unused;
    if (cluster->over)
        return;
    /* A cluster gets its first list when its logs have begun. */
    for (uint32_t i = 0; i < cluster->swarm.nodes && oracle_fewest_voters(cluster->oracle) > 0;
         i++) {
        if (runs(cluster, i))
            tick_node(cluster, i);
    }
    sched_after(&cluster->sched, TICK_MS * MS, on_tick, cluster, 0);
}

static void tell_zone(const struct cluster *cluster, struct member *member)
{
    const struct config *config = &member->config;
    for (uint32_t i = member->roster.count; i < cluster->swarm.nodes; i++)
        roster_take(&member->roster, i, &(struct roster_entry){.listed = true});
    struct roster_entry entry = member->roster.entries[config->node.index];
    ASSERT(roster_set_zone(&entry, span_str(config->node.zone), config_is_preferred(config)));
    roster_change(&member->roster, config->node.index, entry);
}

static void tick_node(struct cluster *cluster, uint32_t node)
{
    struct member *member = &cluster->zones->members[node];
    bool changed = roster_lacks_zone(&member->roster, &member->config);
    if (changed)
        tell_zone(cluster, member);
    for (uint32_t other = 0; other < cluster->swarm.nodes; other++)
        changed |= other != node && hear(cluster, node, other);
    ranks_tick(&member->ranks, TICK_MS);
    changed |= ranks_update(&member->ranks);
    if (changed)
        place(cluster, node);
}

/* Lets `node` hear the gossip of `other`, perhaps. Returns true if its membership list has
 * changed. */
static bool hear(struct cluster *cluster, uint32_t node, uint32_t other)
{
    struct member *to = &cluster->zones->members[node];
    const struct member *from = &cluster->zones->members[other];
    const bool alive = runs(cluster, other) && !cl_net_is_cut(cluster, node, other) &&
                       !cl_net_is_cut(cluster, other, node);
    if (alive != to->ranks.silences[other].alive)
        ranks_on_node(&to->ranks, other, alive);
    if (!alive ||
        prng_below(cl_prng(cluster, CL_ZONES), cluster->swarm.gossip_ns_max) >= TICK_MS * MS)
        return false;
    struct buf records = {0};
    ranks_pack_silences(&from->ranks, &records);
    ranks_take_silences(&to->ranks, buf_span(&records));
    records.len = 0;
    if (planted_hash(cluster, &from->roster) != planted_hash(cluster, &to->roster))
        roster_pack(&from->roster, &records);
    const bool changed = roster_take_records(&to->roster, buf_span(&records));
    buf_release(&records);
    return changed;
}

static void place(struct cluster *cluster, uint32_t node)
{
    struct member *member = &cluster->zones->members[node];
    struct placement placed[BUCKETS_MAX] = {0};
    planted_placement(cluster, member, placed);
    if (!cluster->options.outside)
        check_placed(cluster, node, placed);
    struct cl_nodes wanted = {.count = COPIES};
    memcpy(wanted.list, placed[cluster->swarm.config.bucket].nodes, COPIES * sizeof *wanted.list);
    if (memcmp(&wanted, &member->wanted, sizeof wanted) == 0)
        return;
    trace_line(&cluster->trace, "n%u wants the bucket on %u, %u and %u", node, wanted.list[0],
               wanted.list[1], wanted.list[2]);
    member->wanted = wanted;
    cl_grow_hear_later(&cluster->nodes[node]);
}

/* --- what must hold --- */

/* placement_wanted is the placement that ignores zones. */
static void check_placed(struct cluster *cluster, uint32_t node, const struct placement *placed)
{
    const struct cl_zones *zones = cluster->zones;
    const struct member *member = &zones->members[node];
    uint32_t sizes[ZONES] = {0};
    bool all_told = true;
    for (uint32_t i = 0; i < cluster->swarm.nodes; i++) {
        all_told &= member->roster.entries[i].zone[0] != '\0';
        sizes[zones->members[i].zone[0] - 'a'] += member->ranks.list[i] == RANK_WANTED;
    }
    struct placement plain[BUCKETS_MAX] = {0};
    placement_wanted(member->ranks.list, cluster->swarm.nodes, COPIES, zones->bucket_count, plain);
    if (!all_told && memcmp(placed, plain, sizeof plain) != 0)
        trace_fail(&cluster->trace, "zones: n%u moves replicas while a node has no zone", node);
    if (!all_told || sizes[0] == 0 || sizes[1] == 0 || sizes[2] == 0)
        return;
    for (uint32_t bucket = 0; bucket < zones->bucket_count; bucket++) {
        bool has[ZONES] = {0};
        for (uint32_t i = 0; i < COPIES; i++)
            has[zones->members[placed[bucket].nodes[i]].zone[0] - 'a'] = true;
        if (!has[0] || !has[1] || !has[2])
            trace_fail(&cluster->trace, "zones: n%u wants bucket %u twice in a zone", node, bucket);
    }
}

bool cl_zones_finish(struct cluster *cluster)
{
    struct cl_zones *zones = cluster->zones;
    struct buf why = {0};
    const unsigned step = zones->step;
    if (step == STEP_STORMS) {
        zones->step = STEP_SETTLING;
    } else if (step == STEP_SETTLING && has_settled(cluster, &why)) {
        end_zone(cluster);
        zones->step = STEP_REPLACING;
    } else if (step == STEP_REPLACING && all_agree(cluster, &why)) {
        zones->step = STEP_DONE;
    }
    if (zones->step != step)
        zones->since_ns = cluster->sched.now_ns;
    if (why.len > 0 && cluster->sched.now_ns - zones->since_ns > STEP_NS_MAX)
        trace_fail(&cluster->trace, "zones: placement doesn't settle: %.*s", (int)why.len,
                   (const char *)why.ptr);
    buf_release(&why);
    return zones->step == STEP_DONE;
}

/* Tells whether all nodes know all zones, and the replicas and votes are where they belong. The
 * nodes that have no zone yet get it here, each when that of the one before is known everywhere. */
static bool has_settled(struct cluster *cluster, struct buf *why)
{
    const struct member *members = cluster->zones->members;
    for (uint32_t i = 0; i < cluster->swarm.nodes * cluster->swarm.nodes; i++) {
        const uint32_t node = i / cluster->swarm.nodes;
        const uint32_t at = i % cluster->swarm.nodes;
        if (members[node].config.node.zone[0] == '\0')
            give_key(cluster, node);
        if (roster_lacks_zone(&members[at].roster, &members[node].config)) {
            buf_printf(why, "n%u doesn't know the zone of n%u", at, node);
            return false;
        }
    }
    if (!all_agree(cluster, why) || !cl_grow_is_done(cluster, why))
        return false;
    for (uint32_t node = 0; node < cluster->swarm.nodes && why->len == 0; node++) {
        if (oracle_is_voter(cluster->oracle, node) != cl_nodes_have(&cluster->wanted, node))
            buf_printf(why, "the vote of n%u is still to change", node);
    }
    return why->len == 0;
}

/* Tells whether all running nodes want the same nodes, and none that is lost. If so, these become
 * cluster->wanted. */
static bool all_agree(struct cluster *cluster, struct buf *why)
{
    const struct cl_nodes *first = NULL;
    for (uint32_t node = 0; node < cluster->swarm.nodes && why->len == 0; node++) {
        const struct member *member = &cluster->zones->members[node];
        if (!runs(cluster, node))
            continue;
        first = first != NULL ? first : &member->wanted;
        if (memcmp(first, &member->wanted, sizeof *first) != 0)
            buf_printf(why, "n%u wants other nodes than the first one does", node);
        for (uint32_t i = 0; i < cluster->swarm.nodes && why->len == 0; i++) {
            if ((member->ranks.list[i] == RANK_WANTED) != runs(cluster, i))
                buf_printf(why, "n%u %s n%u", node, runs(cluster, i) ? "misses" : "wants", i);
        }
    }
    ASSERT(first != NULL);
    if (why->len == 0)
        cluster->wanted = *first;
    return why->len == 0;
}

/* Ends a random zone that leaves a majority of the nodes, since a minority replaces nobody. */
static void end_zone(struct cluster *cluster)
{
    const uint32_t count = cluster->swarm.nodes;
    uint32_t ended = 0;
    do {
        const char zone = (char)('a' + prng_below(cl_prng(cluster, CL_ZONES), ZONES));
        ended = 0;
        for (uint32_t i = 0; i < count; i++)
            ended |= (uint32_t)(cluster->zones->members[i].zone[0] == zone) << i;
    } while (2 * (uint32_t)__builtin_popcount(ended) >= count);
    cluster->grow.lost_zone = ended;
    cluster->totals.zones_lost++;
    for (uint32_t i = 0; i < count; i++) {
        if (cl_grow_is_lost(cluster, i))
            cl_grow_end_for_good(&cluster->nodes[i]);
    }
}

/* --- planted bugs: the product's functions get a spoiled list, or their result is spoiled --- */

/* PLANTED is true in a run with that deliberate bug, which the checks must find. Otherwise this and
 * planted_placement only call the product. */
static uint64_t planted_hash(const struct cluster *cluster, const struct roster *roster)
{
    if (!PLANTED(&cluster->swarm.config, PLANT_ZONE_NOT_HASHED))
        return roster_hash(roster);
    struct roster_entry entries[CL_NODES_MAX];
    for (uint32_t i = 0; i < roster->count; i++) {
        entries[i] = roster->entries[i];
        entries[i].zone[0] = '\0';
    }
    return roster_hash(&(struct roster){.entries = entries, .count = roster->count});
}

static void level_blindly(const struct cluster *cluster, struct placement *placed)
{
    const uint32_t replicas = cluster->zones->bucket_count * COPIES;
    uint32_t holds[CL_NODES_MAX] = {0};
    for (uint32_t i = 0; i < replicas; i++)
        holds[placed[i / COPIES].nodes[i % COPIES]]++;
    for (uint32_t i = 0; i < replicas; i++) {
        uint32_t *node = &placed[i / COPIES].nodes[i % COPIES];
        for (uint32_t to = 0; to < cluster->swarm.nodes; to++) {
            if (holds[to] + 2 > holds[*node] || placement_has(&placed[i / COPIES], to) ||
                !runs(cluster, to))
                continue;
            holds[*node]--;
            holds[to]++;
            *node = to;
        }
    }
}

static void planted_placement(const struct cluster *cluster, const struct member *member,
                              struct placement *ret_placed)
{
    const struct bucket_config *config = &cluster->swarm.config;
    struct roster_entry entries[CL_NODES_MAX];
    const struct roster roster = {.entries = entries, .count = member->roster.count};
    for (uint32_t i = 0; i < roster.count; i++) {
        entries[i] = member->roster.entries[i];
        if (PLANTED(config, PLANT_ZONES_COUNT_EARLY) && entries[i].zone[0] == '\0')
            entries[i].zone[0] = '-';
    }
    placement_of_roster(member->ranks.list, &roster, COPIES, cluster->zones->bucket_count,
                        ret_placed);
    if (PLANTED(config, PLANT_LEVEL_BEYOND_LIMIT) && roster_is_zoned(&roster))
        level_blindly(cluster, ret_placed);
}
