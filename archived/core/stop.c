/* A stopping node waits for the archive (stop.h) in these steps:
 *
 * 1. It checks whether each bucket keeps a quorum without the stopping nodes. If not, the store
 *    goes out of service with this stop (ends_store), and the supervisor makes netd take no further
 *    commands.
 * 2. It takes a cut. That position is its target, and is gossiped. All leaders then take cuts at
 *    once, while this node still votes.
 * 3. It waits until the leaders report the target for all buckets.
 * 4. If the store ends, and the node's own logs have later events by then, it goes back to step 2.
 *
 * Invariant: the reported cut is one that the leaders have reported. The supervisor calls the stop
 * complete by that cut alone (archive_stop_is_complete), however the stop has ended. */
#include "archived/core/stop.h"

#include "common/assert.h"

/* Other nodes may go on taking appends, and then no target is the last. */
#define TARGETS_MAX 3U

/* The voters of one bucket. */
struct voters {
    unsigned all, alive, staying;
    bool leader_ships; /* Also true if the bucket has no leader, or its note hasn't arrived. */
};

static void look_at_cluster(struct stop *stop, const struct stop_facts *facts);
static struct voters count_voters(const struct msg_cluster_reply *cluster, uint32_t bucket);
static uint64_t last_known_position(const struct msg_cluster_reply *cluster, uint32_t bucket);

void stop_on_position(struct stop *stop, uint64_t position)
{
    ASSERT(stop->phase == STOP_CUTTING);
    stop->status.position = max_u64(stop->status.position, position);
    stop->targets += position != 0;
}

void stop_on_cycle(struct stop *stop, const struct stop_facts *facts)
{
    const struct rec_archive_stop *status = &stop->status;
    ASSERT(stop->phase != STOP_NOT_ASKED && stop->phase != STOP_OVER);
    if (facts->cluster != NULL)
        look_at_cluster(stop, facts);
    const bool is_hopeless = status->obstacle != STOP_OBSTACLE_NONE;
    const bool has_target = status->position != 0 && status->cut >= status->position;
    if (stop->phase == STOP_LOOKING || (status->position == 0 && !is_hopeless))
        stop->phase = STOP_CUTTING;
    else if (stop->phase == STOP_CUTTING)
        stop->phase = STOP_SHIPPING;
    if (stop->phase != STOP_SHIPPING || !facts->has_own_entries || !(has_target || is_hopeless))
        return;
    const bool goes_on = !is_hopeless && stop->targets < TARGETS_MAX &&
                         !archive_stop_is_complete(status, facts->last_position);
    stop->phase = goes_on ? STOP_CUTTING : STOP_OVER;
}

static void look_at_cluster(struct stop *stop, const struct stop_facts *facts)
{
    struct rec_archive_stop *status = &stop->status;
    status->cut = UINT64_MAX;
    status->obstacle = STOP_OBSTACLE_NONE;
    for (uint32_t i = 0; i < facts->bucket_count; i++) {
        const struct voters voters = count_voters(facts->cluster, i);
        struct rec_shipped_bucket shipped = {0};
        if (!archive_find_bucket(facts->cluster, i, &shipped) || shipped.state == ARCHIVE_STARTING)
            shipped.position = last_known_position(facts->cluster, i);
        status->cut = min_u64(status->cut, shipped.position);
        status->ends_store |= 2 * voters.staying <= voters.all;
        if (2 * voters.alive <= voters.all)
            status->obstacle = STOP_OBSTACLE_QUORUM;
        else if (!voters.leader_ships || shipped.state >= ARCHIVE_BLOCKED)
            status->obstacle = STOP_OBSTACLE_LEADER;
    }
    if (archive_is_split(facts->cluster)) {
        status->cut = 0;
        status->obstacle = STOP_OBSTACLE_LEADER;
    }
}

static struct rec_report_node find_node(const struct msg_cluster_reply *cluster, uint64_t number)
{
    struct rec_report_node node;
    for (struct span nodes = cluster->nodes; rec_next_report_node(&nodes, &node) == ERR_OK;) {
        if (node.node == number)
            return node;
    }
    return (struct rec_report_node){0};
}

static struct voters count_voters(const struct msg_cluster_reply *cluster, uint32_t bucket)
{
    struct voters voters = {.leader_ships = true};
    struct rec_report_replica replica;
    for (struct span list = cluster->replicas;
         rec_next_report_replica(&list, &replica) == ERR_OK;) {
        if (replica.bucket != bucket || replica.voteless != 0)
            continue;
        const struct rec_report_node node = find_node(cluster, replica.node);
        const struct rec_gossip_note note = gossip_note_of(node.note);
        voters.all++;
        voters.alive += node.alive;
        voters.staying += node.alive && node.node != cluster->node && note.stop.len == 0;
        voters.leader_ships &= !replica.leads || node.note.len == 0 || note.archives;
    }
    return voters;
}

/* Returns the bucket's cut by the last notes of all nodes, even of those that are gone. It is used
 * when no leader reports. */
static uint64_t last_known_position(const struct msg_cluster_reply *cluster, uint32_t bucket)
{
    struct rec_report_node node;
    struct rec_shipped_bucket shipped;
    uint64_t position = 0;
    for (struct span nodes = cluster->nodes; rec_next_report_node(&nodes, &node) == ERR_OK;) {
        struct rec_gossip_note note = gossip_note_of(node.note);
        position = max_u64(position, archive_stop_of(note.stop).cut);
        while (rec_next_shipped_bucket(&note.buckets, &shipped) == ERR_OK) {
            if (shipped.bucket == bucket)
                position = max_u64(position, shipped.position);
        }
    }
    return position;
}
