/* Draws conclusions about the archive and about erasures from the nodes' reports. */
#include "proto/archive.h"

const char *archive_wait_text(uint64_t waits)
{
    switch (waits) {
    case ARCHIVE_WAIT_UNDO:
        return "replaced objects stay for archive.undo_ms";
    case ARCHIVE_WAIT_STORAGE:
        return "the storage keeps deleted objects for archive.storage_keeps_ms";
    case ARCHIVE_WAIT_GENERATION:
        return "the prefix has another generation; see `sierradb archive list`";
    case ARCHIVE_WAIT_VERSIONING:
        return "the storage keeps versions; allow s3:ListBucketVersions, or set "
               "archive.storage_keeps_ms";
    case ARCHIVE_WAIT_EXPIRY:
        return "the storage still has old versions; a lifecycle rule must expire them";
    case ARCHIVE_WAIT_DENIED:
        return "the storage doesn't tell whether it keeps versions; allow s3:GetBucketVersioning, "
               "or set archive.storage_keeps_ms";
    case ARCHIVE_WAIT_DIVERGED:
        return "the archive has objects of another history";
    case ARCHIVE_WAIT_LEADER:
        return "no node ships this bucket";
    case ARCHIVE_WAIT_SHARED:
        return "the nodes use different storages or keys; see `sierradb cluster status`";
    default:
        return "the archive hasn't been checked since the last replica was compacted";
    }
}

bool archive_wait_needs_operator(uint64_t waits)
{
    return waits == ARCHIVE_WAIT_GENERATION || waits == ARCHIVE_WAIT_VERSIONING ||
           waits == ARCHIVE_WAIT_DENIED || waits == ARCHIVE_WAIT_DIVERGED;
}

const char *archive_state_text(uint64_t state)
{
    switch (state) {
    case ARCHIVE_FORKED:
        return "a second store has written to this generation. Stop it, and set a new archive.url";
    case ARCHIVE_BLOCKED:
        return "the archive has another history than this node, so nothing is shipped. Restore "
               "from it, or set another archive.url";
    case ARCHIVE_OTHER_KEY:
        return "the archive was written with another archive.key_file, or none, so nothing is "
               "shipped. Use that key, with any comments that its file had, or set another "
               "archive.url";
    default:
        return NULL;
    }
}

struct rec_archive_checks archive_checks_of(struct span checks)
{
    struct rec_archive_checks read;
    return rec_next_archive_checks(&checks, &read) == ERR_OK ? read
                                                             : (struct rec_archive_checks){0};
}

struct rec_archive_stop archive_stop_of(struct span stop)
{
    struct rec_archive_stop read;
    return rec_next_archive_stop(&stop, &read) == ERR_OK ? read : (struct rec_archive_stop){0};
}

const char *archive_stop_obstacle_text(uint64_t obstacle)
{
    switch (obstacle) {
    case STOP_OBSTACLE_QUORUM:
        return "there is no quorum for a last cut";
    case STOP_OBSTACLE_LEADER:
        return "a bucket's leader doesn't upload to this archive: see `sierradb cluster status`";
    default:
        return NULL;
    }
}

bool archive_stop_is_complete(const struct rec_archive_stop *stop, uint64_t last_position)
{
    const bool others_go_on = stop->position != 0 && !stop->ends_store;
    return stop->cut != 0 && stop->cut >= max_u64(stop->position, others_go_on ? 0 : last_position);
}

bool archive_is_split(const struct msg_cluster_reply *cluster)
{
    struct rec_report_node node;
    for (struct span nodes = cluster->nodes; rec_next_report_node(&nodes, &node) == ERR_OK;) {
        const struct rec_gossip_note note = gossip_note_of(node.note);
        if (node.alive && archive_checks_of(note.checks).is_split && note.buckets.len > 0)
            return true;
    }
    return false;
}

bool archive_is_on(const struct msg_cluster_reply *cluster)
{
    struct rec_report_node node;
    for (struct span nodes = cluster->nodes; rec_next_report_node(&nodes, &node) == ERR_OK;) {
        if (gossip_note_of(node.note).archives && (node.alive || node.removed == 0))
            return true;
    }
    return false;
}

/* The highest term wins, because a former leader's note may be a second old. */
bool archive_find_bucket(const struct msg_cluster_reply *cluster, uint64_t bucket,
                         struct rec_shipped_bucket *ret_bucket)
{
    struct rec_report_node node;
    struct rec_shipped_bucket shipped;
    bool is_found = false;
    for (struct span nodes = cluster->nodes; rec_next_report_node(&nodes, &node) == ERR_OK;) {
        struct span list = gossip_note_of(node.note).buckets;
        while (node.alive && rec_next_shipped_bucket(&list, &shipped) == ERR_OK) {
            if (shipped.bucket != bucket || (is_found && shipped.term < ret_bucket->term))
                continue;
            *ret_bucket = shipped;
            is_found = true;
        }
    }
    return is_found;
}

/* A leader confirms erasures only for its own storage. Any node that sees another one counts, even
 * if it leads nothing now, because either storage may have objects from an earlier term. */
struct rec_shipped_bucket archive_erasures_of(const struct msg_cluster_reply *cluster,
                                              uint64_t bucket)
{
    struct rec_report_node node;
    for (struct span nodes = cluster->nodes; rec_next_report_node(&nodes, &node) == ERR_OK;) {
        if (node.alive && archive_checks_of(gossip_note_of(node.note).checks).is_split)
            return (struct rec_shipped_bucket){.waits = ARCHIVE_WAIT_SHARED};
    }
    struct rec_shipped_bucket shipped = {.erased_idx = archive_is_on(cluster) ? 0 : UINT64_MAX,
                                         .waits = ARCHIVE_WAIT_LEADER};
    (void)archive_find_bucket(cluster, bucket, &shipped);
    return shipped;
}

bool archive_find_peer(const struct msg_cluster_reply *cluster, struct rec_report_node *ret_peer)
{
    struct rec_report_node node;
    uint64_t nearest = 0;
    for (struct span nodes = cluster->nodes; rec_next_report_node(&nodes, &node) == ERR_OK;) {
        const uint64_t distance = node.node - cluster->node; /* lower nodes wrap around */
        if (!node.alive || distance == 0 || (nearest != 0 && distance > nearest) ||
            archive_checks_of(gossip_note_of(node.note).checks).sample.len == 0)
            continue;
        nearest = distance;
        *ret_peer = node;
    }
    return nearest != 0;
}

/* A netd that has just started has no note yet, so nobody knows whether its node has an archive. */
static bool is_note_pending(const struct rec_report_node *node)
{
    return node->alive && node->note.len == 0;
}

/* A replica's report from before it became unreachable is ignored, because it may come back with
 * older files. */
uint64_t erased_idx_on(const struct msg_cluster_reply *cluster, const struct rec_report_node *node,
                       uint64_t bucket)
{
    /* The operator has given this node up, even if no other node can take its replicas yet. */
    if (node->removed != 0 && !node->alive)
        return UINT64_MAX;
    if (node->holds_unknown != 0 || is_note_pending(node))
        return 0;
    struct rec_report_replica replica;
    for (struct span list = cluster->replicas;
         rec_next_report_replica(&list, &replica) == ERR_OK;) {
        if (replica.bucket == bucket && replica.node == node->node)
            return replica.alive ? replica.erased_idx : 0;
    }
    return UINT64_MAX;
}

uint64_t erased_idx_everywhere(const struct msg_cluster_reply *cluster, uint64_t bucket)
{
    struct rec_report_node node;
    uint64_t idx = UINT64_MAX;
    for (struct span nodes = cluster->nodes; rec_next_report_node(&nodes, &node) == ERR_OK;)
        idx = min_u64(idx, erased_idx_on(cluster, &node, bucket));
    return idx == UINT64_MAX ? 0 : idx;
}

/* A replica that is still being filled knows only the erasures that it has received. */
uint64_t inherited_idx(const struct msg_cluster_reply *cluster, uint64_t bucket)
{
    struct rec_report_replica replica;
    uint64_t idx = 0;
    for (struct span list = cluster->replicas;
         rec_next_report_replica(&list, &replica) == ERR_OK;) {
        if (replica.bucket == bucket)
            idx = max_u64(idx, replica.divided_idx);
    }
    return idx;
}

/* An unreachable node's last report counts here. Otherwise any node that is down would hold back
 * the receipts of all buckets, however long ago they were divided. */
bool inherited_wait_for_node(const struct msg_cluster_reply *cluster,
                             const struct rec_report_node *node)
{
    struct rec_report_replica replica;
    for (struct span list = cluster->replicas;
         rec_next_report_replica(&list, &replica) == ERR_OK;) {
        if (replica.node == node->node && replica.erased_idx == 0)
            return node->removed == 0 || node->alive;
    }
    return false;
}

/* The archive's progress rises object by object, and must reach a bucket's heritage_idx. That of
 * any replica will do, and the lowest stays when a new replica comes. */
bool inherited_wait_for_archive(const struct msg_cluster_reply *cluster, uint64_t *ret_waits)
{
    uint64_t wanted[BUCKET_COUNT_MAX] = {0};
    struct rec_report_replica replica;
    for (struct span list = cluster->replicas;
         rec_next_report_replica(&list, &replica) == ERR_OK && replica.bucket < BUCKET_COUNT_MAX;) {
        uint64_t *idx = &wanted[replica.bucket];
        if (replica.heritage_idx != 0 && (*idx == 0 || replica.heritage_idx < *idx))
            *idx = replica.heritage_idx;
    }
    for (uint64_t bucket = 0; bucket < BUCKET_COUNT_MAX; bucket++) {
        if (wanted[bucket] == 0)
            continue;
        const struct rec_shipped_bucket shipped = archive_erasures_of(cluster, bucket);
        if (shipped.erased_idx < wanted[bucket]) {
            *ret_waits = shipped.waits;
            return true;
        }
    }
    return false;
}
