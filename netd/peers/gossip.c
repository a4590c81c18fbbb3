/* What nodes tell one another of themselves, and what is known of each. */
#include <stdlib.h>

#include "common/assert.h"
#include "common/placement.h"
#include "netd/peers/internal.h"

/* A round trip above it is a clock that was stopped. */
#define RTT_US_MAX (60u * 1000000u)
/* A new measurement counts for an eighth. */
#define RTT_SHARE 8u
/* A link that takes no frame for so long is down, and not slow. */
#define STUCK_MS 1000u

_Static_assert(PEER_REFUSAL_COUNT <= sizeof((struct peers_totals *)0)->refused / sizeof(uint64_t),
               "every reason has its counter");

static uint64_t now_us(const struct peers *peers)
{
    return netd_env_ns(peers->env) / 1000;
}

/* In a large cluster most nodes have no bucket in common with this one. They hear at once of what
 * changes; for being alive half the heartbeats do, as long as three fit the timeout. */
void peers_set_heartbeats(struct peers *peers)
{
    const struct config *c = peers->config;
    uint64_t interval = c->heartbeat.interval_ms;
    uint64_t others = max_u64(min_u64(2 * interval, c->heartbeat.timeout_ms / 3), interval);
    if (peers->roster->count > 0)
        others = interval; /* any two nodes may get a bucket in common */
    for (uint32_t i = 0; i < peers->node_count; i++)
        peers->nodes[i].heartbeat_ms = others;
    for (uint32_t bucket = 0; bucket < c->bucket.count; bucket++) {
        uint32_t nodes[REPLICAS_MAX];
        unsigned count = placement_replicas(bucket, c->node.count, c->replication.factor, nodes);
        bool shared = false;
        for (unsigned i = 0; i < count; i++)
            shared |= nodes[i] == peers->own.node;
        for (unsigned i = 0; shared && i < count; i++)
            peers->nodes[nodes[i]].heartbeat_ms = interval;
    }
}

void peers_set_gossip(struct peers *peers, enum node_health health, uint64_t load,
                      struct span buckets, bool now)
{
    ASSERT(buckets.len < PEER_BODY_BYTES_MAX / 2);
    peers->health = health;
    peers->load = load;
    peers->buckets.len = 0;
    buf_append_span(&peers->buckets, buckets);
    for (uint32_t node = 0; now && node < peers->node_count; node++)
        peers->nodes[node].gossip_due = peers->nodes[node].alive;
}

void peers_set_note(struct peers *peers, struct span note)
{
    peers->note.len = 0;
    buf_append_span(&peers->note, note);
}

void peers_set_activity(struct peers *peers, struct span activity)
{
    peers->activity.len = 0;
    buf_append_span(&peers->activity, activity);
}

void peers_set_split(struct peers *peers, struct span split)
{
    peers->split.len = 0;
    buf_append_span(&peers->split, split);
}

void peers_set_silences(struct peers *peers, struct span silences)
{
    peers->silences.len = 0;
    buf_append_span(&peers->silences, silences);
}

void peers_set_hashes(struct peers *peers, uint64_t users, uint64_t rules)
{
    peers->rules = rules;
    peers->users = users;
}

void peers_set_faults(struct peers *peers, uint64_t faults, uint64_t overloads)
{
    peers->faults = faults;
    peers->overloads = overloads;
}

void peers_set_new(struct peers *peers, bool is_new)
{
    peers->is_new = is_new;
}

void peers_set_clock(struct peers *peers, uint64_t clock)
{
    peers->clock = clock;
}

struct span peers_make_gossip(struct peers *peers, const struct peer_node *to)
{
    const struct endpoints *own = &peers->endpoints;
    const size_t set_bytes = (peers->node_count + 7) / 8;
    uint64_t now = now_us(peers);
    const bool is_dialled = to->detour.is_proven || to->detour.through == NULL;
    peers->body.len = 0;
    msg_pack_gossip(&peers->body, &(struct msg_gossip){
                                      .age = peers->own.age_ms,
                                      .stamp_us = now,
                                      .echo_stamp_us = to->stamp_us,
                                      .echo_held_us = to->stamp_us != 0 ? now - to->stamp_at_us : 0,
                                      .health = peers->health,
                                      .load = peers->load,
                                      .buckets = buf_span(&peers->buckets),
                                      .format = peers->own.settings.format,
                                      .sends = peers->sends,
                                      .users = peers->users,
                                      .list = peers->roster_hash,
                                      .rules = peers->rules,
                                      .silences = buf_span(&peers->silences),
                                      .faults = peers->faults,
                                      .note = buf_span(&peers->note),
                                      .activity = buf_span(&peers->activity),
                                      .split = buf_span(&peers->split),
                                      .wall_ns = netd_env_wall_ns(peers->env),
                                      .clock = peers->clock,
                                      .client_host = span_str(own->client.host),
                                      .client_port = own->client.port,
                                      .sentinel_host = span_str(own->sentinel.host),
                                      .sentinel_port = own->sentinel.port,
                                      .announced = own->is_announced,
                                      .neighbours = span_of(peers->neighbours.bits, set_bytes),
                                      .detoured = span_of(peers->detoured.bits, set_bytes),
                                      .overloads = peers->overloads,
                                      .dialled = is_dialled,
                                      .probe = to->detour.probes.heard,
                                      .unstable = span_of(peers->unstable.bits, set_bytes),
                                      .is_new = peers->is_new,
                                  });
    return buf_span(&peers->body);
}

static void measure_rtt(struct peer_node *node, const struct msg_gossip *gossip)
{
    uint64_t now = now_us(node->peers);
    node->stamp_us = gossip->stamp_us;
    node->stamp_at_us = now;
    uint64_t since = now - gossip->echo_stamp_us;
    if (gossip->echo_stamp_us == 0 || gossip->echo_stamp_us > now || since < gossip->echo_held_us)
        return;
    uint64_t rtt = since - gossip->echo_held_us;
    if (rtt > RTT_US_MAX)
        return;
    rtt = max_u64(rtt, 1);
    node->rtt_us = node->rtt_us == 0
                       ? rtt
                       : (node->rtt_us * (RTT_SHARE - 1) + rtt + RTT_SHARE / 2) / RTT_SHARE;
}

static void take_endpoints(struct peer_node *node, const struct msg_gossip *gossip)
{
    const struct endpoint dialled =
        endpoint_parse(peer_wire_address(node->peers->wire, node->node));
    if (dialled.port != 0)
        node->dialled = dialled;
    node->endpoints = (struct endpoints){
        .client = endpoint_of(gossip->client_host, gossip->client_port),
        .sentinel = endpoint_of(gossip->sentinel_host, gossip->sentinel_port),
        .is_announced = gossip->announced != 0,
    };
}

static struct node_set node_set_of(struct span bits)
{
    struct node_set set = {0};
    if (bits.len > 0)
        memcpy(set.bits, bits.ptr, min_u64(bits.len, sizeof set.bits));
    return set;
}

enum err peers_take_gossip(struct peer_node *node, const struct msg_gossip *gossip)
{
    uint32_t count = 0, buckets = node->peers->config->bucket.count;
    struct span rest = gossip->buckets;
    struct rec_gossip_bucket record;
    enum err err;
    while ((err = rec_next_gossip_bucket(&rest, &record)) == ERR_OK) {
        if (record.bucket >= buckets || count == buckets)
            return ERR_CORRUPT;
        if (count == 0 && node->buckets == NULL)
            node->buckets = calloc(buckets, sizeof *node->buckets);
        ASSERT(node->buckets != NULL);
        node->buckets[count++] = record;
    }
    node->bucket_count = count;
    if (err != ERR_NOTFOUND)
        return ERR_CORRUPT;
    node->age_ms = gossip->age;
    node->health = gossip->health;
    node->load = gossip->load;
    node->users = gossip->users;
    node->note.len = 0;
    buf_append_span(&node->note, gossip->note);
    node->activity.len = 0;
    buf_append_span(&node->activity, gossip->activity);
    node->rules = gossip->rules;
    node->faults = gossip->faults;
    node->overloads = gossip->overloads;
    node->list = gossip->list;
    node->neighbours = node_set_of(gossip->neighbours);
    node->detoured = node_set_of(gossip->detoured);
    node->unstable = node_set_of(gossip->unstable);
    node->detour.has_proven = gossip->dialled != 0;
    node->detour.probes.told = gossip->probe;
    node->has_told = true;
    node->list_due |= node->peers->roster_hash != 0 && gossip->list != node->peers->roster_hash;
    peers_take_format(node, gossip->format, gossip->sends);
    take_endpoints(node, gossip);
    measure_rtt(node, gossip);
    return ERR_OK;
}

void peers_forget_bucket(struct peers *peers, uint32_t node, uint32_t bucket)
{
    struct peer_node *of = &peers->nodes[node];
    for (unsigned i = 0; i < of->bucket_count; i++) {
        if (of->buckets[i].bucket == bucket)
            of->buckets[i] = of->buckets[--of->bucket_count];
    }
}

/* --- Data formats --- */

void peers_take_format(struct peer_node *node, uint64_t format, uint64_t sends)
{
    struct peers *peers = node->peers;
    node->format = format;
    node->sends = sends;
    peers->format_heard = max_u64(peers->format_heard, format);
    /* Others learn it from this node before they get anything that came from that one. */
    peers_send_format(peers, sends);
}

void peers_send_format(struct peers *peers, uint64_t format)
{
    if (format <= peers->sends)
        return;
    peers->sends = format;
    for (uint32_t i = 0; i < peers->node_count; i++)
        peers->nodes[i].gossip_due = peers->nodes[i].alive;
}

uint64_t peers_format_heard(const struct peers *peers)
{
    return peers->format_heard;
}

/* --- What is known --- */

uint32_t peers_count(const struct peers *peers)
{
    return peers->node_count;
}

uint64_t peers_boot(const struct peers *peers, uint32_t node)
{
    ASSERT(node < NODE_COUNT_MAX);
    return peers->nodes[node].alive ? peers->nodes[node].boot : 0;
}

bool peers_is_detoured(const struct peers *peers, uint32_t from, uint32_t to)
{
    const struct peer_node *node = &peers->nodes[from];
    if (from == peers->own.node)
        return peers->nodes[to].alive && peers->nodes[to].detour.through != NULL;
    return node->has_told && node_set_has(&node->detoured, to);
}

bool peers_is_unstable(const struct peers *peers, uint32_t from, uint32_t to)
{
    const struct peer_node *node = &peers->nodes[from];
    if (from == peers->own.node)
        return node_set_has(&peers->unstable, to);
    return node->has_told && node_set_has(&node->unstable, to);
}

uint64_t peers_backlog_ms(const struct peers *peers)
{
    uint64_t longest_ms = 0;
    for (uint32_t i = 0; i < peers->node_count; i++) {
        const struct peer_node *node = &peers->nodes[i];
        if (node->has_backlog && peers->ticked_ms < node->sent_ms + STUCK_MS)
            longest_ms = max_u64(longest_ms, node->sent_ms - node->drained_ms);
    }
    return longest_ms;
}

bool peers_flushed(const struct peers *peers)
{
    for (uint32_t i = 0; i < peers->node_count; i++) {
        const struct peer_node *node = &peers->nodes[i];
        if (node->alive &&
            (peer_outbox_bytes(&node->outbox) > 0 || !way_is_ready(node)))
            return false;
    }
    return true;
}

bool peers_get_node(const struct peers *peers, uint32_t node, struct peer_info *ret_info)
{
    if (node >= peers->node_count || peers->nodes[node].peers == NULL)
        return false;
    const struct peer_node *at = &peers->nodes[node];
    const char *address = peer_wire_address(peers->wire, node);
    const char *found = peer_wire_by_hint(peers->wire, node) ? "mdns" : "peers";
    *ret_info = (struct peer_info){
        .name = buf_span(&at->name),
        .address = span_str(address),
        .found = span_str(address[0] != '\0' ? found : ""),
        .version = span_of(at->version, at->version_len),
        .refusal = peers_is_refused(at) ? buf_span(&at->refusal) : span_of("", 0),
        .refuses_us = peers_is_refused(at) && at->refuses_us,
        .is_too_old = peers_is_refused(at) && at->is_too_old,
        .alive = at->alive,
        .boot = at->last_boot,
        .age_ms = at->age_ms,
        .changed_ms = at->changed_ms,
        .heard_ms = at->heard_ms,
        .rtt_us = at->rtt_us,
        .queued_bytes = peer_outbox_bytes(&at->outbox),
        .knows = at->knows,
        .format = at->format,
        .users = at->users,
        .note = buf_span(&at->note),
        .activity = buf_span(&at->activity),
        .rules = at->rules,
        .faults = at->faults,
        .overloads = at->overloads,
        .list = at->list,
        .removed = at->removed,
        .has_told = at->has_told,
        .directory = at->directory,
        .stats = at->stats,
        .health = at->health,
        .load = at->load,
        .endpoints = &at->endpoints,
        .last_ip = at->dialled.host,
        .buckets = at->buckets,
        .bucket_count = at->bucket_count,
    };
    return true;
}

void peers_get_totals(const struct peers *peers, struct peers_totals *ret_totals)
{
    struct peer_wire_stats wire;
    peer_wire_get_stats(peers->wire, &wire);
    struct peers_totals totals = {.strangers = wire.strangers, .connections = wire.connections};
    _Static_assert(sizeof totals.refused == sizeof peers->refused, "one for each peer_refusal");
    memcpy(totals.refused, peers->refused, sizeof peers->refused);
    for (uint32_t node = 0; node < peers->node_count; node++) {
        const struct peer_stats *from = &peers->nodes[node].stats;
        totals.alive += peers->nodes[node].alive;
        totals.stats.sessions += from->sessions;
        totals.stats.frames_in += from->frames_in;
        totals.stats.frames_out += from->frames_out;
        totals.stats.bytes_in += from->bytes_in;
        totals.stats.bytes_out += from->bytes_out;
        totals.stats.items_in += from->items_in;
        totals.stats.items_out += from->items_out;
        totals.stats.items_dropped += from->items_dropped;
        totals.stats.refused += from->refused;
    }
    *ret_totals = totals;
}

void peers_print_stats(const struct peers *peers, struct buf *out)
{
    struct peers_totals totals;
    peers_get_totals(peers, &totals);
    const struct peer_stats *stats = &totals.stats;
    buf_printf(out,
               "peers_alive %lu\npeer_sessions %lu\npeer_frames_in %lu\npeer_frames_out %lu\n"
               "peer_bytes_in %lu\npeer_bytes_out %lu\npeer_items_in %lu\npeer_items_out %lu\n"
               "peer_items_dropped %lu\npeer_connections %lu\npeer_strangers %lu\n",
               totals.alive, stats->sessions, stats->frames_in, stats->frames_out, stats->bytes_in,
               stats->bytes_out, stats->items_in, stats->items_out, stats->items_dropped,
               totals.connections, totals.strangers);
    for (unsigned i = PEER_OK + 1; i < PEER_REFUSAL_COUNT; i++)
        buf_printf(out, "peer_refused_%s %lu\n", peer_refusal_name((enum peer_refusal)i),
                   totals.refused[i]);
    struct peer_info info;
    for (uint32_t i = 0; i < peers->node_count; i++) {
        if (peers_get_node(peers, i, &info) && (info.alive || !peers->nodes[i].removed))
            buf_printf(out,
                       "peer_%u_up %d\npeer_%u_rtt_us %lu\n"
                       "peer_%u_bytes_in %lu\npeer_%u_bytes_out %lu\n",
                       i, info.alive, i, info.rtt_us, i, info.stats.bytes_in, i,
                       info.stats.bytes_out);
    }
    if (peers->mdns != NULL)
        mdns_print_stats(peers->mdns, out);
}
