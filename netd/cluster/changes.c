/* Makes all changes of the membership list: for a node that joins or moves, an operator's command,
 * this node's zone, the bootstrap of a new store, and another node's list.
 *
 * No consensus is needed. A change gives one node's entry a new version, and `publish` passes the
 * list to the supervisor, which stores it, and to the other nodes, which merge it entry by entry. A
 * cluster has no list until its first change, which may_change allows only when all logs have
 * begun. A node changes its own entry only after another node has confirmed its list, so that it
 * can't undo what happened while it was unreachable.
 *
 * Functions explain a refusal in `why`, so an empty `why` mostly means success. */
#include "common/address.h"
#include "common/generation.h"
#include "netd/cluster/internal.h"
#include "proto/gossip_note.h"
#include "proto/roster_records.h"

/* A start takes a few seconds, and the zone is expected to wait that long. */
#define ZONE_QUIET_MS 10000U

static void publish(struct cluster *cluster);
static bool may_change(struct cluster *cluster, uint64_t but_node, struct buf *why);
static void begin_list(struct cluster *cluster);
static bool record_zone(struct cluster *cluster, struct buf *why);
static bool has_newest_list(const struct cluster *cluster, struct buf *why);
static bool all_have_told(const struct cluster *cluster);
static void make_even(struct cluster *cluster, struct buf *why);
static void set_removed(struct cluster *cluster, uint64_t node, bool removed, struct buf *why);
static bool fits(const struct cluster *cluster, const struct msg_join_req *request,
                 struct buf *why);
static bool read_entry(const struct msg_join_req *request, const char *ip,
                       struct roster_entry *ret_entry);
static void complete_addresses(struct cluster *cluster, struct span reached);

static uint32_t free_index(const struct cluster *cluster)
{
    return (uint32_t)max_u64(cluster->roster.count, cluster->config.config->node.count);
}

static struct buf *to_supervisor(const struct cluster *cluster)
{
    return cluster->config.supervisor_outbox(cluster->config.ctx);
}

void changes_take(struct cluster *cluster, struct span records)
{
    if (roster_take_records(&cluster->roster, records))
        publish(cluster);
}

static void publish(struct cluster *cluster)
{
    cluster->config.config->listed = roster_size(&cluster->roster);
    roster_pack_message(&cluster->roster, 0, to_supervisor(cluster));
    if (cluster->peers != NULL)
        peers_on_roster(cluster->peers);
    moves_on_roster(cluster);
    cluster->gossip_changed = cluster->gossip_now = true;
}

/* --- The first change --- */

/* Whether the list may be changed or begun. No bucket of a node with a list begins a new log, so
 * all nodes must have been heard, and all logs begun. An unreachable `but_node` is exempt, because
 * it is being replaced or removed. */
static bool may_change(struct cluster *cluster, uint64_t but_node, struct buf *why)
{
    if (cluster_is_listed(cluster))
        return true;
    struct peer_info info;
    for (uint32_t node = 0; node < peers_count(cluster->peers) && why->len == 0; node++) {
        if (!peers_get_node(cluster->peers, node, &info) || (node == but_node && !info.alive))
            continue;
        if (info.boot == 0)
            buf_printf(why,
                       "node %u hasn't been reachable since node %u was started: start it, or use "
                       "`sierradb cluster remove %u`",
                       node, cluster->self, node);
    }
    struct cluster_view view;
    cluster_get_view(cluster, &view);
    const uint32_t bucket = view_find_new_log(&view);
    if (why->len == 0 && bucket != VIEW_NONE)
        buf_printf(why, "bucket %u hasn't had its first leader yet", bucket);
    view_release(&view);
    return why->len == 0;
}

static void begin_list(struct cluster *cluster)
{
    if (!cluster_is_listed(cluster))
        roster_add_birth(&cluster->roster, cluster->config.config, true);
}

/* An even list would move the parents of the split that this one is for. */
bool changes_begin_list(struct cluster *cluster, struct buf *why)
{
    if (!cluster_is_listed(cluster) && may_change(cluster, NODE_COUNT_MAX, why)) {
        roster_add_birth(&cluster->roster, cluster->config.config, false);
        publish(cluster);
    }
    return cluster_is_listed(cluster);
}

/* --- This node's zone --- */

void changes_tell_zone(struct cluster *cluster, uint64_t now_ms)
{
    const struct config *config = cluster->config.config;
    struct buf *why = &cluster->zone_wait;
    why->len = 0;
    if (cluster->stopping || !roster_lacks_zone(&cluster->roster, config))
        return;
    if (record_zone(cluster, why)) {
        log_info(cluster->config.log, "cluster.zone_set", "zone=%s preferred=%d", config->node.zone,
                 config_is_preferred(config));
    } else if (why->len > 0 && !cluster->zone_wait_logged &&
               now_ms - cluster->started_ms >= ZONE_QUIET_MS) {
        cluster->zone_wait_logged = true;
        log_warn(cluster->config.log, "cluster.zone_waits", "zone=%s reason=\"%.*s\"",
                 config->node.zone, (int)why->len, (char *)why->ptr);
    }
}

static bool record_zone(struct cluster *cluster, struct buf *why)
{
    const struct config *config = cluster->config.config;
    if (!may_change(cluster, NODE_COUNT_MAX, why) || !has_newest_list(cluster, why))
        return false;
    begin_list(cluster);
    struct roster_entry entry = cluster->roster.entries[cluster->self];
    bool fits = roster_set_zone(&entry, span_str(config->node.zone), config_is_preferred(config));
    if (fits)
        roster_change(&cluster->roster, cluster->self, entry);
    else
        buf_printf(why, "address and zone have over %u characters together: shorten one",
                   ROSTER_TEXTS_LEN_MAX);
    if (fits || config->listed == 0)
        publish(cluster);
    return fits;
}

/* Whether another node has the same list, or all others are removed. While this node was
 * unreachable, the operator may have kept or replaced it, and a new version of its old entry could
 * undo that. */
static bool has_newest_list(const struct cluster *cluster, struct buf *why)
{
    const uint64_t hash = roster_hash(&cluster->roster);
    bool alone = true;
    bool confirmed = false;
    struct peer_info info;
    for (uint32_t node = 0; node < peers_count(cluster->peers); node++) {
        if (!peers_get_node(cluster->peers, node, &info))
            continue;
        alone &= info.removed;
        confirmed |= info.has_told && info.list == hash;
    }
    if (!alone && !confirmed)
        buf_printf(why, "no other node has confirmed its membership list yet");
    return alone || confirmed;
}

/* --- Even placement ---
 *
 * A new store gets an even list by itself. A node that starts with an empty disk gossips that the
 * store may be new, until it hears a node that doesn't say so. If it hears all nodes say so, the
 * store is new, whatever clients have stored meanwhile. A node that has replaced one of an existing
 * store doesn't say so once it has met the others, so even replacing all nodes in turn moves
 * nothing. */

void changes_place_new_store(struct cluster *cluster)
{
    if (cluster->newness == NEWNESS_POSSIBLE && !cluster->config.is_unborn &&
        all_have_told(cluster))
        cluster->newness = NEWNESS_CERTAIN;
    if (cluster->newness != NEWNESS_CERTAIN || cluster->stopping)
        return;
    struct buf why = {0};
    if (cluster_awaits_even_list(cluster) && has_newest_list(cluster, &why))
        make_even(cluster, &why);
    buf_release(&why);
}

static bool all_have_told(const struct cluster *cluster)
{
    struct peer_info info;
    for (uint32_t node = 0; node < peers_count(cluster->peers); node++) {
        if (peers_get_node(cluster->peers, node, &info) && !(info.alive && info.has_told))
            return false;
    }
    return true;
}

static void make_even(struct cluster *cluster, struct buf *why)
{
    if (cluster->roster.is_even || !may_change(cluster, NODE_COUNT_MAX, why))
        return;
    begin_list(cluster);
    cluster->roster.is_even = true;
    log_info(cluster->config.log, "cluster.made_even", "nodes=%u", roster_size(&cluster->roster));
    publish(cluster);
}

/* --- The operator --- */

void changes_on_request(struct cluster *cluster, const struct msg_change_req *request)
{
    const struct config *config = cluster->config.config;
    struct buf why = {0};
    if (cluster->peers == NULL && cluster_is_listed(cluster))
        buf_printf(&why, "netd can't listen on %s: see its log", config->network.cluster_address);
    else if (cluster->peers == NULL)
        buf_printf(&why, "this is a single node: `sierradb cluster add` lets others join");
    else if (request->change == NODE_REBALANCE)
        make_even(cluster, &why);
    else if (request->change != NODE_ADD)
        set_removed(cluster, request->node, request->change == NODE_REMOVE, &why);
    else if (may_change(cluster, NODE_COUNT_MAX, &why) && free_index(cluster) == NODE_COUNT_MAX)
        buf_printf(&why, "all indexes are in use: reuse that of a removed node");
    const struct roster_entry *own = roster_find(&cluster->roster, cluster->self);
    struct msg_change_reply reply = {
        .req_id = request->req_id,
        .refusal = buf_span(&why),
        .free_index = free_index(cluster),
        .node_count = own != NULL ? 0 : config->node.count,
        .address = own != NULL ? span_str(own->address) : buf_span(&cluster->self_name),
    };
    for (uint32_t node = 0; node < cluster->roster.count; node++)
        reply.node_count +=
            cluster->roster.entries[node].listed && !cluster->roster.entries[node].removed;
    /* Only other nodes correct the list's address after a move. */
    if (reply.address.len == 0 || (config->listed == 1 && config->network.peers.count == 0))
        reply.address = span_str(config->network.cluster_address);
    msg_pack_change_reply(to_supervisor(cluster), &reply);
    buf_release(&why);
}

/* Marks a node as removed or as kept. The entry gets a new version even if it says so already, so
 * that it wins against a contrary command that is still on its way. */
static void set_removed(struct cluster *cluster, uint64_t node, bool removed, struct buf *why)
{
    if (cluster_is_listed(cluster) ? roster_find(&cluster->roster, node) == NULL
                                   : node >= cluster->config.config->node.count) {
        buf_printf(why, "there is no node %lu: `sierradb cluster status` shows all", node);
        return;
    }
    if (!removed && roster_is_zoned(&cluster->roster) &&
        cluster->roster.entries[node].zone[0] == '\0') {
        buf_printf(why, "all other nodes have a zone: first restart node %lu with node.zone", node);
        return;
    }
    if (!may_change(cluster, removed ? node : NODE_COUNT_MAX, why))
        return;
    begin_list(cluster);
    struct roster_entry entry = cluster->roster.entries[node];
    entry.removed = removed;
    roster_change(&cluster->roster, (uint32_t)node, entry);
    log_info(cluster->config.log, removed ? "cluster.node_removed" : "cluster.node_kept",
             "node=%lu", node);
    publish(cluster);
}

/* --- Nodes that join --- */

/* Replies to a node that asks to join. `directory` is the id of its data directory, or 0 if it only
 * asks who is here. A reply with `again` tells it to ask again later. Every reply has the
 * `bucket_count`, by which join_probe tells a member from a node that waits to join. */
void changes_on_join(void *ctx, const struct msg_join_req *request, const char *ip,
                     struct buf *answer)
{
    struct cluster *cluster = ctx;
    const struct config *config = cluster->config.config;
    struct buf why = {0};
    struct buf nodes = {0};
    struct roster_entry entry = {0};
    struct msg_join_reply reply = {.again = request->directory == 0,
                                   .bucket_count = config->bucket.count};
    if (reply.again)
        buf_printf(&why, "it only asks who is here");
    else if (!read_entry(request, ip, &entry))
        buf_printf(&why, "its request can't be read");
    else if (fits(cluster, request, &why))
        reply.again = !may_change(cluster, request->node, &why);
    if (why.len == 0) {
        begin_list(cluster);
        roster_change(&cluster->roster, (uint32_t)request->node, entry);
        complete_addresses(cluster, request->reached);
        log_info(cluster->config.log, "cluster.node_joins", "node=%lu address=%s", request->node,
                 entry.address);
        publish(cluster);
        roster_pack(&cluster->roster, &nodes);
        reply = (struct msg_join_reply){
            .nodes = buf_span(&nodes),
            .cluster_id = cluster->config.cluster_id,
            .format = cluster->config.format,
            .node_count = config->node.count,
            .bucket_count = config->bucket.count,
            .partition_count = config->partition.count,
            .replication_factor = config->replication.factor,
        };
    } else if (!reply.again) {
        log_warn(cluster->config.log, "cluster.join_refused", "node=%lu source=%s reason=\"%.*s\"",
                 request->node, ip, (int)why.len, (char *)why.ptr);
    }
    reply.refusal = buf_span(&why);
    reply.empty_node = gossip_note_of(buf_span(&cluster->note)).is_empty ? cluster->self + 1 : 0;
    msg_pack_join_reply(answer, &reply);
    buf_release(&why);
    buf_release(&nodes);
}

static bool read_entry(const struct msg_join_req *request, const char *ip,
                       struct roster_entry *ret_entry)
{
    struct roster_entry entry = {.directory = request->directory};
    if (request->node >= NODE_COUNT_MAX || entry.directory == 0 ||
        entry.directory >= ROSTER_NUMBER_MAX || request->address.len == 0 ||
        !roster_set_address(&entry, request->address))
        return false;
    if (address_is_any(entry.address))
        address_join(ip, address_port(entry.address), entry.address);
    if (!roster_set_zone(&entry, request->zone, request->preferred != 0))
        return false;
    *ret_entry = entry;
    return true;
}

/* Whether the new node's settings, version, zone and index suit the cluster. A refusal here is
 * final, whereas the node asks again after one of may_change. */
static bool fits(const struct cluster *cluster, const struct msg_join_req *request, struct buf *why)
{
    const struct config *config = cluster->config.config;
    /* Settings with the bucket count from before a split keep working, also after a restore. */
    const bool is_outgrown = cluster_generation(cluster) != GENERATION_INITIAL &&
                             request->bucket_count < config->bucket.count;
    const struct {
        const char *name;
        uint64_t given, here;
    } numbers[] = {
        {"node.count", request->node_count, config->node.count},
        {"bucket.count", is_outgrown ? 0 : request->bucket_count, config->bucket.count},
        {"partition.count", request->partition_count, config->partition.count},
        {"replication.factor", request->replication_factor, config->replication.factor},
    };
    for (unsigned i = 0; i < sizeof numbers / sizeof *numbers && why->len == 0; i++) {
        if (numbers[i].given != 0 && numbers[i].given != numbers[i].here)
            buf_printf(why,
                       "%s is %lu in the new node's configuration, but the cluster began with "
                       "%lu: leave the key out",
                       numbers[i].name, numbers[i].given, numbers[i].here);
    }
    struct peer_info info = {.address = span_str(config->network.cluster_address), .alive = true};
    bool taken = request->node == cluster->self ||
                 (peers_get_node(cluster->peers, (uint32_t)request->node, &info) && info.alive);
    if (why->len == 0 && request->knows < cluster->config.format)
        buf_printf(why, "the cluster's data has format %lu: upgrade the new node to %s",
                   cluster->config.format, SIERRADB_VERSION);
    if (why->len == 0 && request->zone.len == 0 && roster_is_zoned(&cluster->roster))
        buf_printf(why, "all nodes of the cluster have a zone: set node.zone on the new node");
    if (why->len == 0 && taken)
        buf_printf(why, "node %lu runs at %.*s: give the new node the index %u", request->node,
                   (int)info.address.len, (const char *)info.address.ptr, free_index(cluster));
    return why->len == 0;
}

/* Fills in the addresses that the list lacks, because the new node must find all others. A single
 * node doesn't know its own name, and nodes that found each other by multicast DNS have none. */
static void complete_addresses(struct cluster *cluster, struct span reached)
{
    for (uint32_t node = 0; node < cluster->roster.count; node++) {
        struct roster_entry entry = cluster->roster.entries[node];
        struct peer_info info = {.address = reached};
        bool known =
            node == cluster->self || (peers_get_node(cluster->peers, node, &info) && info.alive);
        if (entry.listed && entry.address[0] == '\0' && known && info.address.len > 0 &&
            roster_set_address(&entry, info.address))
            roster_change(&cluster->roster, node, entry);
    }
}

void changes_on_moved(void *ctx, uint32_t node, const char *address)
{
    struct cluster *cluster = ctx;
    struct roster_entry entry = cluster->roster.entries[node];
    if (!roster_set_address(&entry, span_str(address)))
        return;
    roster_change(&cluster->roster, node, entry);
    log_info(cluster->config.log, "cluster.node_moved", "node=%u address=%s", node, address);
    publish(cluster);
}
