/* Builds this node's gossip, and its picture of the whole cluster.
 *
 * The gossip has the node's health and the state of each local replica. The view (view.h) combines
 * the same facts with the last gossip of every other node. It is built anew for each use, and asks
 * nobody, so it is available during a partition but may be stale. The report for `sierradb cluster
 * status`, the metrics and the census for failover all derive from it. */
#include "common/crc32c.h"
#include "common/retention.h"
#include "netd/cluster/internal.h"
#include "netd/cluster/size_notes.h"
#include "netd/cluster/strain_notes.h"
#include "netd/cluster/zone_notes.h"

#define GOSSIP_KEEP_BYTES 65536U
/* A new measurement of speed counts for a quarter. */
#define SPEED_SHARE 4U

static struct rec_gossip_bucket describe(const struct cluster *cluster, uint32_t bucket);
static enum node_health health_of(const struct cluster *cluster);
static void place_in_view(const struct cluster *cluster, struct cluster_view *view);
static void view_links(const struct cluster *cluster, struct cluster_view *view);
static void view_self(const struct cluster *cluster, struct rec_report_node *node);
static void view_peer(const struct cluster *cluster, const struct peer_info *info,
                      struct rec_report_node *node);
static void view_clocks(const struct cluster *cluster, struct cluster_view *view);

void report_gossip(struct cluster *cluster)
{
    buf_clear(&cluster->gossip, GOSSIP_KEEP_BYTES);
    for (uint32_t i = 0; i < cluster->bucket_count; i++) {
        struct rec_gossip_bucket bucket = describe(cluster, i);
        if (cluster->locals[i].placed)
            rec_pack_gossip_bucket(&cluster->gossip, &bucket);
    }
    struct buf silences = {0};
    ranks_pack_silences(&cluster->moves.ranks, &silences);
    peers_set_silences(cluster->peers, buf_span(&silences));
    buf_release(&silences);
    peers_set_note(cluster->peers, buf_span(&cluster->note));
    peers_set_gossip(cluster->peers, health_of(cluster), cluster->load, buf_span(&cluster->gossip),
                     cluster->gossip_now);
    cluster->gossip_changed = cluster->gossip_now = false;
}

void cluster_set_note(struct cluster *cluster, const struct msg_node_note *note)
{
    cluster->note.len = 0;
    buf_append_span(&cluster->note, note->note);
    cluster->gossip_changed = true;
    cluster->gossip_now |= note->is_urgent;
}

uint64_t cluster_take_wanted_cut(struct cluster *cluster)
{
    const uint64_t position = cluster->wanted_cut;
    cluster->wanted_cut = 0;
    return position;
}

/* Describes a local replica for the gossip. Without a connected process, it has no role or log.
 * `leader` is a node's index plus 1, or 0 for none. */
static struct rec_gossip_bucket describe(const struct cluster *cluster, uint32_t bucket)
{
    const struct local_bucket *local = &cluster->locals[bucket];
    struct rec_gossip_bucket out = {.bucket = bucket,
                                    .state = local->state,
                                    .voteless = local->voteless,
                                    .stall = local->stall};
    if (local->state == BUCKET_UP && !local->linked)
        out.state = BUCKET_STARTING;
    if (local->linked && local->known) {
        out.erased_idx = local->last.erased_idx;
        out.erasing_ms = local->last.erasing_ms;
        out.divided_idx = local->last.divided_idx;
        out.heritage_idx = local->last.heritage_idx;
        out.merge_lag = local->last.merge_lag;
        out.age_delay_s = local->last.age_delay_s;
        out.bytes = local->last.bytes;
    }
    /* The only replica leads, unless the end of its log is lost. */
    bool lost_end = cluster->config.config->replication.factor == 1 &&
                    !cluster_is_listed(cluster) && local->known && local->last.damaged &&
                    !local->last.settled;
    if (cluster->peers == NULL && local->linked) {
        out.role = lost_end ? VIEW_FOLLOWER : VIEW_LEADER;
        out.leader = lost_end ? 0 : cluster->self + 1;
        out.damaged = local->known && local->last.damaged;
        out.full = local->known && local->last.full;
        out.ready = true;
    } else if (local->linked && local->known) {
        out.role = lost_end ? VIEW_FOLLOWER : local->last.role;
        out.term = local->last.term;
        out.leader = lost_end ? 0 : local->last.leader;
        out.commit_idx = local->last.commit_idx;
        out.last_idx = local->last.last_idx;
        out.ready = local->last.ready;
        out.damaged = local->last.damaged;
        out.full = local->last.full;
        out.rivalry = local->last.rivalry;
        out.handicap = local->last.handicap;
        out.voters = local->last.voters;
    }
    return out;
}

static enum node_health health_of(const struct cluster *cluster)
{
    if (cluster->stopping)
        return NODE_STOPPING;
    if (cluster->config.faults->bits != 0 || cluster->stalled > 0)
        return NODE_DEGRADED;
    for (uint32_t i = 0; i < cluster->bucket_count; i++) {
        const struct local_bucket *local = &cluster->locals[i];
        if (local->placed && (!local->linked || (local->known && local->last.damaged)))
            return NODE_DEGRADED;
    }
    return NODE_HEALTHY;
}

uint64_t report_hash_rules(const struct config *config)
{
    struct retention_rules rules;
    struct span word;
    struct buf text = {0};
    (void)retention_parse(span_str(config->deletion.rules), &rules, &word);
    buf_printf(&text, "%u", rules.count);
    for (uint32_t i = 0; i < rules.count; i++) {
        const struct retention_rule *rule = &rules.list[i];
        buf_printf(&text, " %.*s=%lu,%lu", (int)rule->pattern.len, (const char *)rule->pattern.ptr,
                   rule->count, rule->age_ms);
    }
    uint64_t hash = (uint64_t)crc32c(0, text.ptr, text.len) + 1;
    buf_release(&text);
    return hash;
}

/* --- What is known --- */

void cluster_get_view(struct cluster *cluster, struct cluster_view *ret_view)
{
    const struct config *c = cluster->config.config;
    if (cluster_is_listed(cluster))
        place_in_view(cluster, ret_view);
    else
        view_init(ret_view, c->node.count, cluster->bucket_count, c->replication.factor);
    for (uint32_t i = 0; i < ret_view->node_count; i++) {
        struct peer_info info;
        if (i == cluster->self)
            view_self(cluster, &ret_view->nodes[i]);
        if (cluster->peers != NULL && peers_get_node(cluster->peers, i, &info)) {
            view_peer(cluster, &info, &ret_view->nodes[i]);
            for (unsigned k = 0; k < info.bucket_count; k++)
                view_hear(ret_view, i, &info.buckets[k]);
        }
        ret_view->nodes[i].holds_unknown |= split_may_have_copies(cluster, i);
        ret_view->nodes[i].has_split_copies =
            cluster->split.words != NULL && cluster->split.words[i].said.has_copies;
    }
    for (uint32_t i = 0; i < cluster->bucket_count; i++) {
        struct rec_gossip_bucket bucket = describe(cluster, i);
        if (cluster->locals[i].placed)
            view_hear(ret_view, cluster->self, &bucket);
    }
    if (cluster->peers != NULL)
        view_links(cluster, ret_view);
    ret_view->voters_min = c->replication.factor >= LISTED_COPIES_MIN ? c->replication.factor : 0;
    ret_view->began_alone = c->replication.factor == 1;
    ret_view->own_faults = cluster->config.faults;
    view_finish(ret_view);
}

static void place_in_view(const struct cluster *cluster, struct cluster_view *view)
{
    view_init_listed(view, &cluster->roster, cluster->bucket_count);
    for (uint32_t i = 0; i < cluster->bucket_count; i++) {
        const struct holders *holders = &cluster->moves.holders[i];
        view_add_bucket(view, i, &cluster->moves.wanted[i]);
        if (cluster->locals[i].placed)
            view_add_holder(view, i, cluster->self);
        for (uint32_t k = 0; k < holders->count; k++)
            view_add_holder(view, i, holders->list[k].node);
    }
}

static void view_links(const struct cluster *cluster, struct cluster_view *view)
{
    const struct peers *peers = cluster->peers;
    for (uint32_t from = 0; from < view->node_count; from++) {
        for (uint32_t to = from + 1; to < view->node_count; to++) {
            const struct view_link link = {
                from, to, peers_is_detoured(peers, from, to) || peers_is_detoured(peers, to, from)};
            if (link.is_detoured || peers_is_unstable(peers, from, to) ||
                peers_is_unstable(peers, to, from))
                BUF_PUSH(struct view_link, &view->links_down, link);
        }
    }
}

struct census cluster_census(struct cluster *cluster)
{
    struct census census = {.nodes = 1, .nodes_alive = 1};
    if (cluster->peers != NULL) {
        struct peers_totals totals;
        peers_get_totals(cluster->peers, &totals);
        census = (struct census){.nodes = peers_count(cluster->peers),
                                 .nodes_alive = (uint32_t)totals.alive + 1,
                                 .losses = totals.stats.sessions - totals.alive};
    }
    if (!census_is_cut_off(&census) && cluster->stalled == 0)
        return census;
    /* Only the view knows the leaders, and leaves out the nodes that were removed. */
    struct cluster_view view;
    cluster_get_view(cluster, &view);
    census.nodes = view.nodes_shown;
    census.buckets_led = view.buckets_led;
    census.is_stalled = cluster->stalled > 0 && view_is_stalled(&view);
    view_release(&view);
    return census;
}

void report_measure_speed(struct cluster *cluster, uint64_t now_ms)
{
    struct speed *speed = &cluster->speed;
    struct cluster_view view;
    if (!cluster_is_listed(cluster))
        return;
    cluster_get_view(cluster, &view);
    uint64_t left = view.moving.bytes - view.moving.bytes_done;
    if (left == 0) {
        speed->bytes_per_s = 0;
    } else if (left <= speed->bytes_left) {
        uint64_t last = (speed->bytes_left - left) * 1000 / (now_ms - speed->measured_ms);
        uint64_t before = speed->bytes_per_s != 0 ? speed->bytes_per_s : last;
        speed->bytes_per_s = (before * (SPEED_SHARE - 1) + last) / SPEED_SHARE;
    }
    speed->bytes_left = left;
    speed->measured_ms = now_ms;
    view_release(&view);
}

static void view_self(const struct cluster *cluster, struct rec_report_node *node)
{
    const struct config *c = cluster->config.config;
    node->self = node->alive = true;
    node->name = span_str(c->network.client_address);
    if (cluster->peers == NULL) {
        node->zone = span_str(c->node.zone);
    } else {
        struct peers_totals totals;
        peers_get_totals(cluster->peers, &totals);
        node->bytes_in = totals.stats.bytes_in;
        node->bytes_out = totals.stats.bytes_out;
        node->items_dropped = totals.stats.items_dropped;
        const struct roster_entry *own = roster_find(&cluster->roster, cluster->self);
        node->name = own != NULL && cluster->self_name.len == 0 ? span_str(own->address)
                                                                : buf_span(&cluster->self_name);
        node->address = span_str(c->network.cluster_address);
    }
    node->version = span_str(SIERRADB_VERSION);
    node->boot = cluster->config.boot;
    node->age_ms = cluster->config.age_ms;
    node->since_ms = netd_env_ms(cluster->config.env) - cluster->started_ms;
    node->health = health_of(cluster);
    node->load = cluster->load;
    node->users = cluster->users;
    node->note = buf_span(&cluster->note);
    node->rules = cluster->rules;
    node->faults = cluster->config.faults->bits;
    node->overloads = cluster->config.overloads->bits;
}

static void view_peer(const struct cluster *cluster, const struct peer_info *info,
                      struct rec_report_node *node)
{
    uint64_t now = netd_env_ms(cluster->config.env);
    node->name = info->name;
    node->address = info->address;
    node->found = info->found;
    node->refusal = info->refusal;
    node->version = info->version;
    node->alive = info->alive;
    node->boot = info->boot;
    node->age_ms = info->age_ms;
    node->since_ms = now - max_u64(info->changed_ms, cluster->started_ms);
    node->silent_ms = info->heard_ms == 0 ? node->since_ms : now - info->heard_ms;
    node->rtt_us = info->rtt_us;
    node->health = info->health;
    node->load = info->load;
    node->users = info->users;
    node->note = info->note;
    node->rules = info->rules;
    node->faults = info->has_told ? info->faults : 0;
    node->overloads = info->has_told ? info->overloads : 0;
    /* A node may come back with other files than it told of. With a list it may have any bucket,
     * also one that others have taken over. */
    node->holds_unknown =
        info->alive ? !info->has_told : cluster_is_listed(cluster) && node->removed == 0;
    node->bytes_in = info->stats.bytes_in;
    node->bytes_out = info->stats.bytes_out;
    node->items_dropped = info->stats.items_dropped;
}

static void view_clocks(const struct cluster *cluster, struct cluster_view *view)
{
    struct node_clock *clock = router_clock(cluster->config.router);
    struct clock_reading now = cluster_read_clocks(cluster);
    for (uint32_t i = 0; i < view->node_count; i++) {
        int64_t skew_ms = node_clock_skew_ns(clock, i, now) / 1000000;
        view->nodes[i].clock_ahead_ms = skew_ms > 0 ? (uint64_t)skew_ms : 0;
        view->nodes[i].clock_behind_ms = skew_ms < 0 ? (uint64_t)-skew_ms : 0;
    }
}

void cluster_get_report(struct cluster *cluster, struct msg_report_reply *ret_report)
{
    struct cluster_view view;
    cluster_get_view(cluster, &view);
    view_clocks(cluster, &view);
    buf_clear(&cluster->report_nodes, 0);
    buf_clear(&cluster->report_replicas, 0);
    buf_clear(&cluster->report_problems, 0);
    buf_clear(&cluster->report_moving, 0);
    buf_clear(&cluster->report_notes, 0);
    strain_notes_pack(&view, &cluster->report_notes);
    zone_notes_pack(&view, cluster->config.config, buf_span(&cluster->zone_wait),
                    &cluster->report_notes);
    const struct span split = rounds_report(cluster, &cluster->report_notes);
    rounds_note_generation(&view, &cluster->report_notes);
    if (cluster->split.staged == NULL)
        size_notes_pack(&view, cluster->config.config->partition.count, &cluster->report_notes);
    const bool balances = cluster->config.config->cluster.balance_leaders;
    const bool is_forming = cluster_awaits_even_list(cluster);
    if (!is_forming && cluster->split.staged == NULL)
        size_notes_pack_uneven(&view, balances, &cluster->report_notes);
    for (uint32_t i = 0; i < view.node_count; i++) {
        if (view_shows(&view, i))
            rec_pack_report_node(&cluster->report_nodes, &view.nodes[i]);
    }
    if (cluster->speed.bytes_per_s != 0)
        view.moving.left_ms =
            (view.moving.bytes - view.moving.bytes_done) * 1000 / cluster->speed.bytes_per_s;
    if (view.moving.copies > 0)
        rec_pack_report_moving(&cluster->report_moving, &view.moving);
    for (uint32_t i = 0; i < view.replica_count; i++)
        rec_pack_report_replica(&cluster->report_replicas, &view.replicas[i]);
    buf_append_span(&cluster->report_problems, buf_span(&view.problems));
    /* The cluster will still change by itself if a new store has yet to spread its replicas evenly,
     * or a leadership has yet to be balanced. A new leader is heard of before its first commit, and
     * until that the first membership change is refused, which a script may ask for next. */
    const bool is_beginning = cluster->peers != NULL && !cluster_is_listed(cluster) &&
                              view_find_new_log(&view) != VIEW_NONE;
    const bool settles = is_forming || is_beginning || (balances && view_awaits_leader(&view));
    *ret_report = (struct msg_report_reply){.nodes = buf_span(&cluster->report_nodes),
                                            .replicas = buf_span(&cluster->report_replicas),
                                            .problems = buf_span(&cluster->report_problems),
                                            .state = view.state,
                                            .node_count = view.nodes_shown,
                                            .copies = view.copies,
                                            .moving = buf_span(&cluster->report_moving),
                                            .notes = buf_span(&cluster->report_notes),
                                            .split = split,
                                            .settles = settles};
    view_release(&view);
}

/* Prints "refused node 0 refuses this node: ..." for the first node that refuses this one. A node
 * that was upgraded alone has no session at all, and names a peer whose release is too old. */
static void print_refusal(const struct cluster *cluster, struct buf *out)
{
    struct peer_info info;
    struct peers_totals totals;
    peers_get_totals(cluster->peers, &totals);
    for (uint32_t i = 0; i < peers_count(cluster->peers); i++) {
        if (!peers_get_node(cluster->peers, i, &info) ||
            !(info.refuses_us || (info.is_too_old && totals.alive == 0)))
            continue;
        buf_printf(out, "refused %.*s\n", (int)info.refusal.len, (const char *)info.refusal.ptr);
        return;
    }
}

void cluster_print_stats(struct cluster *cluster, struct buf *out)
{
    const struct cluster_stats *stats = &cluster->stats;
    if (cluster->peers != NULL) {
        buf_printf(out,
                   "relays_in %lu\nrelays_out %lu\nrelays_dropped %lu\nremote_links_broken %lu\n",
                   stats->relays_in, stats->relays_out, stats->relays_dropped, stats->links_broken);
        peers_print_stats(cluster->peers, out);
        print_refusal(cluster, out);
        peers_print_others_data(cluster->peers, out);
    }
    struct cluster_view view;
    cluster_get_view(cluster, &view);
    for (uint32_t i = 0; i < view.replica_count; i++) {
        const struct rec_report_replica *r = &view.replicas[i];
        if (r->node == cluster->self && view.buckets[r->bucket].leader != VIEW_NONE)
            buf_printf(out, "bucket_%lu_lag %lu\n", r->bucket, r->lag);
    }
    buf_printf(out, "others_age_delay_s %lu\n", strain_notes_others_delay_s(&view, cluster->self));
    view_print_reasons(&view, out);
    view_release(&view);
}
