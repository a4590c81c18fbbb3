/* A node's silence is counted only while this node runs and hears a majority, so neither a pause
 * nor a partition of its own makes it replace others. A node is RANK_SILENT from silent_ms_max on,
 * until a session with it begins. */
#include "netd/cluster/ranks.h"

#include "proto/messages.h"

/* If ticks are further apart, this process stood still, and can't tell who was silent. */
#define TICK_MS_MAX 1000U

static bool hears_most(const struct ranks *ranks);
static enum placement_rank rank_of(const struct ranks *ranks, uint32_t node);

void ranks_init(struct ranks *ranks, const struct roster *roster, const struct log *log,
                uint64_t silent_ms_max)
{
    *ranks = (struct ranks){.roster = roster, .log = log, .silent_ms_max = silent_ms_max};
}

void ranks_on_node(struct ranks *ranks, uint32_t node, bool alive)
{
    ranks->silences[node] = (struct silence){.alive = alive, .was_alive = true};
}

void ranks_tick(struct ranks *ranks, uint64_t passed_ms)
{
    uint64_t counted_ms = passed_ms <= TICK_MS_MAX && hears_most(ranks) ? passed_ms : 0;
    for (uint32_t node = 0; node < ranks->roster->count; node++) {
        struct silence *its = &ranks->silences[node];
        if (its->alive || !ranks->roster->entries[node].listed)
            continue;
        its->unheard_ms += passed_ms;
        its->counted_ms += counted_ms;
    }
}

void ranks_pack_silences(const struct ranks *ranks, struct buf *out)
{
    for (uint32_t node = 0; node < ranks->roster->count; node++) {
        struct rec_gossip_silence record = {.node = node, .ms = ranks->silences[node].counted_ms};
        if (record.ms > 0 && !ranks->roster->entries[node].removed)
            rec_pack_gossip_silence(out, &record);
    }
}

/* Counts for nodes that aren't in the list yet are kept too, because a newer list follows the
 * gossip. */
void ranks_take_silences(struct ranks *ranks, struct span records)
{
    struct rec_gossip_silence record;
    while (rec_next_gossip_silence(&records, &record) == ERR_OK) {
        if (record.node >= NODE_COUNT_MAX)
            continue;
        struct silence *its = &ranks->silences[record.node];
        uint64_t ms = its->was_alive ? min_u64(record.ms, its->unheard_ms) : record.ms;
        its->counted_ms = max_u64(its->counted_ms, ms);
    }
}

bool ranks_update(struct ranks *ranks)
{
    bool changed = false;
    for (uint32_t node = 0; node < ranks->roster->count; node++) {
        enum placement_rank rank = rank_of(ranks, node);
        if (rank == ranks->list[node])
            continue;
        if (rank == RANK_SILENT)
            log_warn(ranks->log, "cluster.node_silent",
                     "node=%u for_ms=%lu effect=\"other nodes take its copies, if there are "
                     "enough\"",
                     node, ranks->silences[node].counted_ms);
        ranks->list[node] = rank;
        changed = true;
    }
    return changed;
}

static bool hears_most(const struct ranks *ranks)
{
    uint32_t count = 0;
    uint32_t heard = 0;
    for (uint32_t node = 0; node < ranks->roster->count; node++) {
        const struct roster_entry *entry = &ranks->roster->entries[node];
        bool alive = ranks->silences[node].alive;
        count += entry->listed && (alive || !entry->removed);
        heard += entry->listed && alive;
    }
    return 2 * heard > count;
}

static enum placement_rank rank_of(const struct ranks *ranks, uint32_t node)
{
    const struct roster_entry *entry = &ranks->roster->entries[node];
    const struct silence *its = &ranks->silences[node];
    if (!entry->listed)
        return RANK_NONE;
    if (entry->removed)
        return its->alive ? RANK_REMOVED : RANK_GONE;
    bool silent = ranks->silent_ms_max != 0 && its->counted_ms >= ranks->silent_ms_max;
    return silent ? RANK_SILENT : RANK_WANTED;
}
