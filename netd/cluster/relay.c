/* Items between nodes, relays to the local buckets, and the turns. */
#include "netd/cluster/relay.h"

#include <stdlib.h>

#include "common/assert.h"
#include "netd/cluster/internal.h"
#include "proto/archive.h"
#include "proto/roster_records.h"

#define TICK_MS 100u
/* A process that owes a message for 5 s is silent. Ticks are counted, since this netd hears nobody
 * while it stands still itself. Heartbeats are owed only if they are far more frequent. */
#define SILENT_TICKS     50u
#define HEARTBEAT_MS_MAX 500u
/* Routine ticks wait so long for those of other buckets, so that they leave together; but at most a
 * small part of the time between two ticks. */
#define PATIENCE_MS   5u
#define PATIENCE_PART 20u
/* While more bytes than this wait for a local process, messages of other replicas to it are
 * dropped: Raft sends them again. Requests are bounded by their senders' credit. */
#define LOCAL_WAITING_BYTES_MAX (64u << 20)
#define SHOWN_KEEP_BYTES        (256u << 10)

static enum err open_peers(struct cluster *cluster);
static void on_growth(void *ctx, const struct msg *msg);
static void on_item(void *ctx, uint32_t node, uint64_t boot, uint32_t bucket, enum relay_kind kind,
                    struct span bytes);
static void on_reply_part(void *ctx, uint32_t node, uint32_t bucket);
static void on_node(void *ctx, uint32_t node, uint64_t boot, bool alive);
static void on_gone(void *ctx, uint32_t node);
static void on_gossip(void *ctx, uint32_t node, const struct msg_gossip *gossip);
static void be_patient(struct cluster *cluster);
static void pass_to_local(struct cluster *cluster, uint32_t bucket, const struct msg_relay *m);
static void pass_to_peer(struct cluster *cluster, uint32_t bucket, const struct msg_relay *m);
static void on_replica_state(struct cluster *cluster, uint32_t bucket,
                             const struct msg_replica_state *m);
static bool is_broken(const struct cluster *cluster, uint32_t bucket, uint32_t node, uint64_t boot);
static void break_link(struct cluster *cluster, uint32_t bucket, uint32_t node, uint64_t boot);
static void tell_broken(struct cluster *cluster);
static void on_requests(struct cluster *cluster, uint32_t bucket, struct msg_relay m);
static void watch_locals(struct cluster *cluster);

enum err cluster_new(const struct cluster_config *config, struct cluster **ret_cluster)
{
    struct cluster *cluster = calloc(1, sizeof *cluster);
    ASSERT(cluster != NULL);
    struct config *c = config->config;
    cluster->config = *config;
    cluster->self = c->node.index;
    cluster->bucket_count = c->bucket.count;
    cluster->started_ms = netd_env_ms(config->env);
    cluster->rules = report_hash_rules(c);
    roster_take_records(&cluster->roster, config->nodes);
    c->listed = roster_size(&cluster->roster);
    ranks_init(&cluster->moves.ranks, &cluster->roster, config->log, c->cluster.replace_after_ms);
    ranks_on_node(&cluster->moves.ranks, cluster->self, true);
    cluster->locals = calloc(c->bucket.count, sizeof *cluster->locals);
    ASSERT(cluster->locals != NULL);
    /* With a list, the supervisor will say which they are. Until then nobody is told that this node
     * holds nothing. */
    for (uint32_t i = 0; i < c->bucket.count; i++) {
        struct local_bucket *local = &cluster->locals[i];
        local->placed = local->held =
            c->listed > 0 ||
            placement_holds(i, c->node.count, c->replication.factor, c->node.index);
    }
    cluster->patience_ms = min_u64(PATIENCE_MS, c->replication.tick_ms / PATIENCE_PART);
    if (config_has_others(c) && open_peers(cluster) != ERR_OK) {
        roster_release(&cluster->roster);
        free(cluster->locals);
        free(cluster);
        return ERR_IO;
    }
    if (cluster->peers != NULL && !config->has_data && !cluster_is_listed(cluster)) {
        cluster->newness = NEWNESS_POSSIBLE;
        peers_set_new(cluster->peers, true);
    }
    if (c->node.count > 1 && c->network.peers.count > 1 && c->node.index < c->network.peers.count)
        config_print_peer(&c->network.peers.list[cluster->self], &cluster->self_name);
    if (cluster_is_listed(cluster))
        moves_on_roster(cluster);
    cluster->gossip_now = true;
    *ret_cluster = cluster;
    return ERR_OK;
}

/* The logs of a node that began alone have a random id. Sessions need one that a new node knows. */
static enum err open_peers(struct cluster *cluster)
{
    const struct cluster_config *config = &cluster->config;
    struct peers_config peers_config = {.config = config->config,
                                        .log = config->log,
                                        .cluster_id =
                                            uuid_of_cluster(span_str(config->config->cluster.name)),
                                        .boot = config->boot,
                                        .age_ms = config->age_ms,
                                        .has_data = config->has_data || cluster_is_listed(cluster),
                                        .format = config->format,
                                        .directory = config->directory,
                                        .generation = config->generation,
                                        .log_id = config->cluster_id,
                                        .roster = &cluster->roster};
    struct peers_callbacks callbacks = {.ctx = cluster,
                                        .on_item = on_item,
                                        .on_reply_part = on_reply_part,
                                        .on_node = on_node,
                                        .on_gone = on_gone,
                                        .on_gossip = on_gossip,
                                        .on_growth = on_growth,
                                        .on_refused = split_on_refused,
                                        .on_join = changes_on_join,
                                        .on_moved = changes_on_moved};
    return peers_new(config->env, &peers_config, &callbacks, &cluster->peers);
}

struct peers *cluster_peers(const struct cluster *cluster)
{
    return cluster->peers;
}

/* --- Other nodes --- */

static void on_item(void *ctx, uint32_t node, uint64_t boot, uint32_t bucket, enum relay_kind kind,
                    struct span bytes)
{
    struct cluster *cluster = ctx;
    if (bucket >= cluster->bucket_count) {
        staged_on_item(
            cluster, bucket,
            &(struct msg_relay){.kind = kind, .node = node, .boot = boot, .bytes = bytes});
        return;
    }
    switch (kind) {
    case RELAY_REQUEST:
        on_requests(cluster, bucket,
                    (struct msg_relay){.kind = kind, .node = node, .boot = boot, .bytes = bytes});
        break;
    case RELAY_PEER:
    case RELAY_NOTICE:
    case RELAY_TICK:
    case RELAY_ENTRIES:
        pass_to_local(
            cluster, bucket,
            &(struct msg_relay){.kind = kind, .node = node, .boot = boot, .bytes = bytes});
        break;
    case RELAY_REPLY:
        router_on_remote(cluster->config.router, node, bucket, bytes);
        break;
    case RELAY_LINK_LOST:
        router_remote_lost(cluster->config.router, node, bucket);
        break;
    case RELAY_DETOUR: /* peers keeps those */
        break;
    }
}

/* Reads that the read cache has don't wake the bucket's process, whichever node they come from. */
static void on_requests(struct cluster *cluster, uint32_t bucket, struct msg_relay m)
{
    struct msg_relay replies = {.kind = RELAY_REPLY, .node = m.node, .boot = m.boot};
    buf_clear(&cluster->shown, SHOWN_KEEP_BYTES);
    buf_clear(&cluster->unshown, SHOWN_KEEP_BYTES);
    m.bytes = router_show_to_node(cluster->config.router, bucket, m.bytes,
                                  netd_env_ns(cluster->config.env), &cluster->shown,
                                  &cluster->unshown);
    replies.bytes = buf_span(&cluster->shown);
    if (m.bytes.len > 0)
        pass_to_local(cluster, bucket, &m);
    if (replies.bytes.len > 0)
        pass_to_peer(cluster, bucket, &replies);
}

static void on_reply_part(void *ctx, uint32_t node, uint32_t bucket)
{
    const struct cluster *cluster = ctx;
    router_on_remote_part(cluster->config.router, node, bucket);
}

static void pass_to_local(struct cluster *cluster, uint32_t bucket, const struct msg_relay *m)
{
    bool bounded = relay_is_of_replicas(m->kind);
    struct buf *out =
        links_outbox(cluster->config.links, bucket, bounded && m->kind != RELAY_ENTRIES);
    if (out != NULL && (!bounded || out->len < LOCAL_WAITING_BYTES_MAX)) {
        size_t before = out->len;
        cluster->stats.relays_in++;
        msg_pack_relay(out, m);
        if (m->kind == RELAY_TICK) {
            links_may_wait(cluster->config.links, bucket, before);
            be_patient(cluster);
        }
        return;
    }
    cluster->stats.relays_dropped++;
    /* Who asks needn't wait in vain. */
    if (m->kind == RELAY_REQUEST)
        break_link(cluster, bucket, (uint32_t)m->node, m->boot);
}

static void be_patient(struct cluster *cluster)
{
    if (cluster->due_ms == 0)
        cluster->due_ms = netd_env_ms(cluster->config.env) + cluster->patience_ms;
}

uint64_t cluster_due_ms(const struct cluster *cluster)
{
    return cluster->due_ms;
}

void cluster_hurry(struct cluster *cluster)
{
    cluster->due_ms = 0;
    peers_hurry(cluster->peers);
    links_hurry(cluster->config.links);
}

static void on_node(void *ctx, uint32_t node, uint64_t boot, bool alive)
{
    struct cluster *cluster = ctx;
    for (uint32_t i = 0; !alive && i < cluster->bucket_count; i++) {
        struct buf *out = links_outbox(cluster->config.links, i, false);
        if (out != NULL)
            msg_pack_relay(
                out, &(struct msg_relay){.kind = RELAY_LINK_LOST, .node = node, .boot = boot});
    }
    if (!alive)
        node_clock_on_silence(router_clock(cluster->config.router), node,
                              cluster_read_clocks(cluster));
    else
        formats_update(cluster->config.formats, netd_env_ms(cluster->config.env));
    router_node_state(cluster->config.router, node, alive);
    ranks_on_node(&cluster->moves.ranks, node, alive);
    cluster->moves.stale = true;
}

/* Acts as if that node's supervisor had reported the end of each process. A process that still
 * lives can't be reached now; it is believed again as soon as a message of it arrives. */
static void on_gone(void *ctx, uint32_t node)
{
    struct cluster *cluster = ctx;
    struct buf notice = {0};
    msg_pack_peer_down(&notice, &(struct msg_peer_down){.node = node, .boot = UINT64_MAX});
    for (uint32_t i = 0; i < cluster->bucket_count; i++) {
        struct buf *out = links_outbox(cluster->config.links, i, false);
        if (out != NULL)
            msg_pack_relay(out, &(struct msg_relay){.kind = RELAY_NOTICE,
                                                    .node = node,
                                                    .bytes = buf_span(&notice)});
    }
    buf_release(&notice);
}

static void on_gossip(void *ctx, uint32_t node, const struct msg_gossip *gossip)
{
    struct cluster *cluster = ctx;
    struct peer_info info;
    if (!peers_get_node(cluster->peers, node, &info))
        return;
    if (gossip->is_new == 0 && cluster->newness == NEWNESS_POSSIBLE) {
        cluster->newness = NEWNESS_NO;
        peers_set_new(cluster->peers, false);
    }
    cluster->moves.stale = true;
    split_on_gossip(cluster, node, gossip->split);
    cluster->wanted_cut =
        max_u64(cluster->wanted_cut, archive_stop_of(gossip_note_of(gossip->note).stop).position);
    if (cluster_is_listed(cluster) && gossip->silences.len > 0)
        moves_on_silences(cluster, gossip->silences);
    struct node_clock *clock = router_clock(cluster->config.router);
    node_clock_learn(clock, gossip->clock);
    node_clock_hear(clock, node, gossip->wall_ns, netd_env_ns(cluster->config.env));
    for (unsigned i = 0; i < info.bucket_count; i++) {
        const struct rec_gossip_bucket *heard = &info.buckets[i];
        const uint32_t bucket = (uint32_t)heard->bucket;
        if (heard->bucket >= cluster->bucket_count || heard->leader > NODE_COUNT_MAX)
            continue;
        router_hint(cluster->config.router, bucket, heard->leader, heard->term);
        router_set_slow(cluster->config.router, node, bucket,
                        heard->stall != STALL_NONE || heard->full || heard->damaged);
        if (heard->role == VIEW_LEADER)
            router_on_leading(cluster->config.router);
        if (heard->role == VIEW_FOLLOWER && heard->leader != 0 && heard->stall < STALL_DISK)
            router_confirm_leader(cluster->config.router, bucket, heard->leader, heard->term);
    }
}

static void on_growth(void *ctx, const struct msg *msg)
{
    struct cluster *cluster = ctx;
    if (msg->tag == TAG_nodes)
        changes_take(cluster, msg->u.nodes.nodes);
    else if (msg->u.hold.bucket < cluster->bucket_count && !cluster->stopping)
        msg_pack_hold(cluster->config.supervisor_outbox(cluster->config.ctx), &msg->u.hold);
}

/* --- The local processes --- */

void cluster_on_local(struct cluster *cluster, uint32_t bucket, bool up)
{
    if (bucket >= cluster->bucket_count) {
        staged_on_local(cluster, bucket);
        return;
    }
    split_on_local(cluster, bucket);
    struct local_bucket *local = &cluster->locals[bucket];
    local->linked = up;
    local->known = false;
    local->silent_ticks = 0;
    cluster->gossip_changed = cluster->gossip_now = true;
    if (cluster_is_listed(cluster))
        moves_on_local(cluster, bucket);
    /* What it was asked by others is lost with it. */
    uint32_t count = !up && cluster->peers != NULL ? peers_count(cluster->peers) : 0;
    for (uint32_t node = 0; node < count; node++) {
        uint64_t boot = peers_boot(cluster->peers, node);
        if (boot != 0)
            break_link(cluster, bucket, node, boot);
    }
}

void cluster_on_local_message(struct cluster *cluster, uint32_t bucket, const struct msg *msg)
{
    if (bucket >= cluster->bucket_count) {
        staged_on_local_message(cluster, bucket, msg);
        if (msg->tag == TAG_split_progress)
            split_update(cluster);
        return;
    }
    cluster->locals[bucket].silent_ticks = 0;
    if (msg->tag == TAG_replica_state)
        on_replica_state(cluster, bucket, &msg->u.replica_state);
    else if (msg->tag == TAG_split_plan || msg->tag == TAG_split_step)
        split_on_committed(cluster, msg);
    else if (msg->tag != TAG_relay)
        router_on_local(cluster->config.router, bucket, msg);
    else if (cluster->peers != NULL && msg->u.relay.node < NODE_COUNT_MAX &&
             msg->u.relay.node != cluster->self)
        pass_to_peer(cluster, bucket, &msg->u.relay);
    else
        log_warn(cluster->config.log, "relay.refused", "bucket=%u node=%lu", bucket,
                 msg->u.relay.node);
}

static void pass_to_peer(struct cluster *cluster, uint32_t bucket, const struct msg_relay *m)
{
    uint32_t node = (uint32_t)m->node;
    bool sent = false;
    if (relay_is_of_replicas(m->kind)) {
        sent = peers_send(cluster->peers, node, bucket, (enum relay_kind)m->kind, 0, m->bytes);
        if (m->kind == RELAY_TICK)
            be_patient(cluster);
    } else if (m->kind == RELAY_REPLY && !is_broken(cluster, bucket, node, m->boot)) {
        sent = peers_send(cluster->peers, node, bucket, RELAY_REPLY, m->boot, m->bytes);
        if (!sent && peers_boot(cluster->peers, node) == m->boot)
            break_link(cluster, bucket, node, m->boot);
    }
    cluster->stats.relays_out += sent;
    cluster->stats.relays_dropped += !sent;
}

static void on_replica_state(struct cluster *cluster, uint32_t bucket,
                             const struct msg_replica_state *m)
{
    struct local_bucket *local = &cluster->locals[bucket];
    const struct msg_replica_state *last = &local->last;
    cluster->gossip_changed = true;
    cluster->gossip_now |= !local->known || m->role != last->role || m->term != last->term ||
                           m->leader != last->leader || m->full != last->full ||
                           m->erased_idx < last->erased_idx || m->erasing_ms != last->erasing_ms ||
                           (cluster_is_listed(cluster) && m->voter != last->voter);
    cluster->moves.stale |= !local->known || m->voter != last->voter;
    local->voteless = !m->voter;
    local->known = true;
    local->last = *m;
    if (m->feeds && cluster_is_listed(cluster))
        moves_on_learner(cluster);
    if (m->commit_idx >= LOG_BEGUN_IDX && cluster->peers != NULL)
        peers_has_data(cluster->peers);
    if (m->leader <= NODE_COUNT_MAX)
        router_hint(cluster->config.router, bucket, m->leader, m->term);
}

bool cluster_send(struct cluster *cluster, uint32_t node, uint32_t bucket, struct span bytes)
{
    return peers_send(cluster->peers, node, bucket, RELAY_REQUEST, 0, bytes);
}

/* --- Links that other nodes have to local processes --- */

static bool is_broken(const struct cluster *cluster, uint32_t bucket, uint32_t node, uint64_t boot)
{
    for (uint32_t i = 0; i < cluster->broken_count; i++) {
        const struct broken_link *b = &cluster->broken[i];
        if (b->bucket == bucket && b->node == node && b->boot == boot)
            return true;
    }
    return false;
}

/* Tells the local process to forget what that node has asked. The node is told as soon as a message
 * can leave. */
static void break_link(struct cluster *cluster, uint32_t bucket, uint32_t node, uint64_t boot)
{
    if (is_broken(cluster, bucket, node, boot))
        return;
    struct buf *out = links_outbox(cluster->config.links, bucket, false);
    if (out != NULL)
        msg_pack_relay(out,
                       &(struct msg_relay){.kind = RELAY_LINK_LOST, .node = node, .boot = boot});
    cluster->stats.links_broken++;
    if (cluster->broken_count == cluster->broken_cap) {
        cluster->broken_cap = cluster->broken_cap == 0 ? 16 : cluster->broken_cap * 2;
        cluster->broken = realloc(cluster->broken, cluster->broken_cap * sizeof *cluster->broken);
        ASSERT(cluster->broken != NULL);
    }
    cluster->broken[cluster->broken_count++] =
        (struct broken_link){.bucket = bucket, .node = node, .boot = boot};
}

static void tell_broken(struct cluster *cluster)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < cluster->broken_count; i++) {
        struct broken_link *b = &cluster->broken[i];
        if (peers_boot(cluster->peers, b->node) == b->boot &&
            !peers_send(cluster->peers, b->node, b->bucket, RELAY_LINK_LOST, b->boot,
                        (struct span){0}))
            cluster->broken[kept++] = *b;
    }
    cluster->broken_count = kept;
}

/* --- The supervisor --- */

void cluster_on_bucket_state(struct cluster *cluster, uint32_t bucket, enum bucket_state state,
                             bool held)
{
    struct local_bucket *local = &cluster->locals[bucket];
    local->state = state;
    local->held = held;
    local->voteless |= !held;
    cluster->gossip_changed = cluster->gossip_now = true;
    if (!cluster_is_listed(cluster) || local->placed == held)
        return;
    local->placed = held;
    moves_on_local(cluster, bucket);
}

void cluster_on_bucket_ended(struct cluster *cluster, uint32_t bucket, uint64_t boot)
{
    const struct config *c = cluster->config.config;
    uint32_t nodes[2 * REPLICAS_MAX], count = 0;
    if (cluster->peers == NULL)
        return;
    if (!cluster_is_listed(cluster))
        count = placement_replicas(bucket, c->node.count, c->replication.factor, nodes);
    for (; cluster_is_listed(cluster) && count < cluster->moves.holders[bucket].count; count++)
        nodes[count] = cluster->moves.holders[bucket].list[count].node;
    struct buf notice = {0};
    msg_pack_peer_down(&notice, &(struct msg_peer_down){.node = cluster->self, .boot = boot});
    for (unsigned i = 0; i < count; i++) {
        if (nodes[i] != cluster->self)
            (void)peers_send(cluster->peers, nodes[i], bucket, RELAY_NOTICE, 0, buf_span(&notice));
    }
    buf_release(&notice);
}

void cluster_on_format(struct cluster *cluster, uint64_t format)
{
    cluster->config.format = max_u64(cluster->config.format, format);
}

void cluster_on_growth(struct cluster *cluster, const struct msg *msg)
{
    struct config *c = cluster->config.config;
    if (msg->tag == TAG_nodes) {
        if (msg->u.nodes.directory != 0 && cluster->peers != NULL)
            peers_set_directory(cluster->peers, msg->u.nodes.directory);
        changes_take(cluster, msg->u.nodes.nodes);
    } else if (msg->tag == TAG_split_stored) {
        split_on_stored(cluster, &msg->u.split_stored);
    } else if (msg->tag == TAG_change_req && (msg->u.change_req.change == NODE_BUCKETS ||
                                              msg->u.change_req.change == NODE_CANCEL_BUCKETS)) {
        split_on_request(cluster, &msg->u.change_req);
    } else if (msg->tag == TAG_change_req) {
        changes_on_request(cluster, &msg->u.change_req);
    } else if (cluster->peers == NULL) {
        free(c->cluster.secret);
        c->cluster.secret =
            strndup((const char *)msg->u.cluster_open.secret.ptr, msg->u.cluster_open.secret.len);
        ASSERT(c->cluster.secret != NULL);
        cluster->gossip_now = open_peers(cluster) == ERR_OK; /* else the operator is told */
    }
}

/* --- Turns --- */

void cluster_tick(struct cluster *cluster, uint64_t commands, uint64_t users)
{
    uint64_t now = netd_env_ms(cluster->config.env);
    if (now < cluster->tick_at_ms)
        return;
    cluster->tick_at_ms = now + TICK_MS;
    watch_locals(cluster);
    split_retry_request(cluster);
    split_tick(cluster, now);
    if (cluster->peers == NULL)
        return;
    if (now >= cluster->load_at_ms) {
        cluster->load_at_ms = now + 1000;
        cluster->load = commands - cluster->commands;
        cluster->commands = commands;
        cluster->gossip_changed = true;
        report_measure_speed(cluster, now);
    }
    changes_place_new_store(cluster);
    changes_tell_zone(cluster, now);
    if (cluster_is_listed(cluster))
        moves_tick(cluster, now);
    cluster->users = users;
    peers_set_hashes(cluster->peers, users, cluster->rules);
    cluster->gossip_changed |= cluster->faults != cluster->config.faults->bits;
    cluster->faults = cluster->config.faults->bits;
    peers_set_faults(cluster->peers, cluster->config.faults->bits, cluster->config.overloads->bits);
    peers_set_clock(cluster->peers, router_clock(cluster->config.router)->position);
    if (cluster->gossip_changed)
        report_gossip(cluster);
    peers_tick(cluster->peers);
}

/* A replica that has others sends them heartbeats, so it is never silent for long. */
static void watch_locals(struct cluster *cluster)
{
    struct router *router = cluster->config.router;
    const bool have_heartbeats = cluster->config.config->replication.tick_ms <= HEARTBEAT_MS_MAX;
    cluster->stalled = 0;
    for (uint32_t i = 0; i < cluster->bucket_count; i++) {
        struct local_bucket *local = &cluster->locals[i];
        const bool is_due = local->linked && ((have_heartbeats && router_has_replicas(router, i)) ||
                                              router_awaits_local(router, i));
        local->silent_ticks = is_due ? local->silent_ticks + 1 : 0;
        enum stall stall =
            local->linked && local->known ? (enum stall)local->last.stall : STALL_NONE;
        if (stall < STALL_DISK && local->silent_ticks >= SILENT_TICKS)
            stall = STALL_SILENT;
        cluster->gossip_now |= stall != local->stall;
        cluster->stalled += stall >= STALL_DISK;
        local->stall = stall;
        /* A full or damaged replica takes no entries, so its subscribers would get none. */
        const bool is_stuck =
            local->linked && local->known && (local->last.full || local->last.damaged);
        router_set_slow(router, cluster->self, i, stall != STALL_NONE || is_stuck);
        if (local->linked && local->known && local->last.role == VIEW_LEADER)
            router_on_leading(router);
        if (local->linked && local->known && local->last.role == VIEW_FOLLOWER &&
            local->last.leader != 0 && stall < STALL_DISK)
            router_confirm_leader(router, i, local->last.leader, local->last.term);
    }
}

void cluster_flush(struct cluster *cluster)
{
    if (cluster->peers == NULL)
        return;
    if (cluster->gossip_now)
        report_gossip(cluster);
    if (cluster->broken_count > 0)
        tell_broken(cluster);
    peers_flush(cluster->peers);
}

void cluster_stop(struct cluster *cluster)
{
    cluster->stopping = true;
    cluster->gossip_now = true;
    if (cluster->peers != NULL)
        peers_leave(cluster->peers);
}

bool cluster_flushed(const struct cluster *cluster)
{
    return cluster->peers == NULL || (!cluster->gossip_now && peers_flushed(cluster->peers));
}
