/* The other nodes: items, ticks, connections, and the frames that arrive. */
#include "netd/peers/peers.h"

#include <stdlib.h>

#include "common/assert.h"
#include "common/config_keys.h"
#include "common/generation.h"
#include "netd/peers/internal.h"

/* Without a session, hellos go out so often. */
#define HELLO_MS 250u
/* Hellos that the other side's may ask for between two ticks: somebody may play recordings. */
#define ANSWERS_MAX 5u
/* Ticks that far apart: this process stood still, not the others. */
#define STALL_MS 1000u
/* Where nobody listens so long after a session's end, nobody is about to: a netd that is started
 * again listens after some 10 ms. */
#define GONE_MS 250u
/* And to nodes that are absent (internal.h). */
#define ABSENT_HELLO_MS 1000u

/* How a frame has come. */
struct origin {
    struct peer_source *source; /* NULL: on a detour ... */
    struct peer_node *through;  /* ... through this node */
    uint32_t proven;            /* the sender, by TLS on each hop */
};

static bool on_frame(void *ctx, struct peer_source *source, struct span frame);
static bool take_frame(struct peers *peers, struct origin origin, struct span frame);
static enum peer_refusal on_hello(struct peer_node *node, struct origin origin,
                                  const struct peer_head *head, struct span body);
static enum peer_refusal on_messages(struct peer_node *node, struct origin origin,
                                     struct span body);
static enum peer_refusal on_item(struct peer_node *node, struct origin origin,
                                 const struct msg_item *item);
static void on_detour(struct peer_node *neighbour, struct span bytes);
static bool refuse(struct peers *peers, struct origin origin, struct peer_node *node,
                   enum peer_refusal refusal);
static void believe(struct peer_node *node, struct peer_source *source);
static void on_source_lost(void *ctx, struct peer_source *source);
static void on_connected(void *ctx, uint32_t node);
static void on_disconnected(void *ctx, uint32_t node);
static void on_refused(void *ctx, uint32_t node);
static void on_ready(void *ctx, uint32_t node);
static unsigned give_hints(void *ctx, uint32_t node, struct sockaddr_storage *to, unsigned max);
static void judge_connection(struct peer_node *node);
static void tick_node(struct peer_node *node, uint64_t now_ms);
static void free_nodes(struct peers *peers);

enum err peers_new(struct netd_env *env, const struct peers_config *config,
                   const struct peers_callbacks *callbacks, struct peers **ret_peers)
{
    const struct config *c = config->config;
    static const struct roster none;
    struct peers *peers = calloc(1, sizeof *peers);
    ASSERT(peers != NULL);
    *peers = (struct peers){
        .env = env,
        .config = c,
        .log = config->log,
        .callbacks = *callbacks,
        .own = {.cluster_id = config->cluster_id,
                .node = c->node.index,
                .boot = config->boot,
                .age_ms = config->age_ms,
                .version = span_str(SIERRADB_VERSION),
                .settings = peer_settings_own(c, config->has_data, config->format),
                .directory = config->directory},
        .sends = config->format,
        .endpoints = endpoints_of_config(c),
        .roster = config->roster != NULL ? config->roster : &none,
        .ticked_ms = netd_env_ms(env),
    };
    if (config->generation != GENERATION_NONE) {
        peers->own.settings.generation = config->generation;
        peers->own.settings.log_id = config->log_id;
    }
    peers->nodes = calloc(NODE_COUNT_MAX, sizeof *peers->nodes); /* untouched pages cost nothing */
    ASSERT(peers->nodes != NULL);
    enum err err = peer_wire_new(env, c, config->log,
                                 &(struct peer_wire_callbacks){
                                     .ctx = peers,
                                     .on_frame = on_frame,
                                     .on_denied = peers_on_denied,
                                     .on_found = peers_on_found,
                                     .on_source_lost = on_source_lost,
                                     .on_connected = on_connected,
                                     .on_disconnected = on_disconnected,
                                     .on_refused = on_refused,
                                     .on_ready = on_ready,
                                     .hints = c->network.mdns ? give_hints : NULL,
                                 },
                                 &peers->wire);
    if (err != ERR_OK) {
        free_nodes(peers);
        return err;
    }
    if (c->network.mdns)
        peers->mdns = mdns_new(env, c, config->log, &config->cluster_id);
    peers_take_nodes(peers);
    *ret_peers = peers;
    return ERR_OK;
}

void peers_on_roster(struct peers *peers)
{
    for (uint32_t i = 0; i < peers->node_count; i++) {
        struct peer_node *node = &peers->nodes[i];
        if (node->alive && peers_is_displaced(peers, i, node->listed, node->directory))
            peers_end_session(node, "another machine has its index now");
        node->list_due = node->alive;
    }
    peers_take_nodes(peers);
}

void peers_close(struct peers *peers)
{
    peer_wire_close(peers->wire);
    if (peers->mdns != NULL)
        mdns_close(peers->mdns);
    free_nodes(peers);
}

void peers_leave(struct peers *peers)
{
    if (peers->mdns != NULL)
        mdns_goodbye(peers->mdns);
}

static void free_nodes(struct peers *peers)
{
    for (uint32_t i = 0; i < peers->node_count; i++) {
        struct peer_node *node = &peers->nodes[i];
        buf_release(&node->name);
        config_release_peers(&node->named);
        buf_release(&node->announced);
        buf_release(&node->holds);
        buf_release(&node->refusal);
        buf_release(&node->note);
        buf_release(&node->activity);
        peer_outbox_release(&node->outbox);
        peer_inbox_release(&node->inbox);
        free(node->buckets);
    }
    free(peers->nodes);
    buf_release(&peers->own_name);
    buf_release(&peers->seeds);
    buf_release(&peers->scratch);
    buf_release(&peers->body);
    buf_release(&peers->detour_scratch);
    buf_release(&peers->detour_frame);
    buf_release(&peers->detour_message);
    buf_release(&peers->buckets);
    buf_release(&peers->split);
    buf_release(&peers->silences);
    buf_release(&peers->note);
    buf_release(&peers->activity);
    free(peers);
}

/* --- Items and turns --- */

bool peers_send(struct peers *peers, uint32_t node, uint32_t bucket, enum relay_kind kind,
                uint64_t boot, struct span bytes)
{
    ASSERT(node < NODE_COUNT_MAX && node != peers->own.node);
    struct peer_node *to = &peers->nodes[node];
    bool patient = kind == RELAY_TICK && peer_outbox_bytes(&to->outbox) == to->patient_bytes;
    if (to->alive && (boot == 0 || boot == to->boot) &&
        peer_outbox_put(&to->outbox, kind, bucket, bytes)) {
        if (patient)
            to->patient_bytes = peer_outbox_bytes(&to->outbox);
        return true;
    }
    to->stats.items_dropped++;
    return false;
}

void peers_hurry(struct peers *peers)
{
    for (uint32_t i = 0; i < peers->node_count; i++)
        peers->nodes[i].patient_bytes = 0;
}

static bool has_something_due(const struct peer_node *node)
{
    return node->hello_due || node->gossip_due || node->list_due || node->holds.len > 0 ||
           peer_outbox_bytes(&node->outbox) > node->patient_bytes;
}

void peers_flush(struct peers *peers)
{
    for (uint32_t i = 0; i < peers->node_count; i++) {
        if (has_something_due(&peers->nodes[i]))
            peers_push(&peers->nodes[i]);
    }
}

void peers_set_format(struct peers *peers, uint64_t format)
{
    peers->own.settings.format = format;
    for (uint32_t i = 0; i < peers->node_count; i++) {
        struct peer_node *node = &peers->nodes[i];
        if (node->alive && node->knows < format)
            peers_end_session(node, "its program doesn't know this node's data");
        node->gossip_due = node->alive;
    }
}

void peers_tick(struct peers *peers)
{
    uint64_t now_ms = netd_env_ms(peers->env), gap_ms = now_ms - peers->ticked_ms;
    peers->ticked_ms = now_ms;
    if (peers->mdns != NULL)
        mdns_tick(peers->mdns);
    peer_wire_tick(peers->wire);
    peers_ask_seeds(peers);
    for (uint32_t i = 0; i < peers->node_count; i++) {
        struct peer_node *node = &peers->nodes[i];
        if (node->peers == NULL)
            continue;
        if (gap_ms > STALL_MS && node->heard_ms != 0)
            node->heard_ms = min_u64(node->heard_ms + gap_ms, now_ms);
        tick_node(node, now_ms);
    }
    if (now_ms - peers->absent_ms >= PEER_ABSENT_MS)
        peers_mention_absent(peers, now_ms);
    peers_flush(peers);
}

static void tick_node(struct peer_node *node, uint64_t now_ms)
{
    const struct config *config = node->peers->config;
    node->answers_left = ANSWERS_MAX;
    judge_connection(node);
    if (node->alive && now_ms - node->heard_ms > config->heartbeat.timeout_ms)
        peers_end_session(node, "unheard");
    const char *why = detour_tick(node, now_ms);
    if (why != NULL)
        peers_end_session(node, why);
    const bool is_direct = node->detour.through == NULL;
    node_set_put(&node->peers->neighbours, node->node, detour_is_neighbour(node));
    node_set_put(&node->peers->detoured, node->node, node->alive && !is_direct);
    node_set_put(&node->peers->unstable, node->node, detour_is_unstable(node));
    if (node->alive) {
        if (now_ms - node->gossip_ms >= node->heartbeat_ms)
            node->gossip_due = true;
        return;
    }
    uint64_t pause_ms = peers_is_absent(node, now_ms) ? ABSENT_HELLO_MS : HELLO_MS;
    if ((node->connected || !is_direct) && now_ms - node->hello_ms >= pause_ms)
        node->hello_due = true;
}

/* With multicast DNS anybody may have named the address. */
static void judge_connection(struct peer_node *node)
{
    struct peers *peers = node->peers;
    const struct sockaddr *proven =
        peer_wire_judge(peers->wire, node->node, node->alive && node->detour.through == NULL);
    if (peers->mdns != NULL && proven != NULL)
        mdns_prove(peers->mdns, node->node, proven);
}

/* --- Connections --- */

static void on_ready(void *ctx, uint32_t node)
{
    struct peers *peers = ctx;
    peers_push(&peers->nodes[node]);
}

static void on_connected(void *ctx, uint32_t node)
{
    struct peers *peers = ctx;
    struct peer_node *to = &peers->nodes[node];
    to->connected = true;
    detour_on_connection(to);
    if (to->detour.through != NULL)
        return;
    to->hello_due = true;
    peers_push(to);
}

static unsigned give_hints(void *ctx, uint32_t node, struct sockaddr_storage *to, unsigned max)
{
    const struct peers *peers = ctx;
    return mdns_addresses(peers->mdns, node, to, max);
}

static void on_disconnected(void *ctx, uint32_t node)
{
    struct peers *peers = ctx;
    struct peer_node *to = &peers->nodes[node];
    to->connected = false;
    detour_on_connection(to);
    if (to->detour.through == NULL)
        peers_end_session(to, "connection lost");
}

static void on_refused(void *ctx, uint32_t number)
{
    struct peers *peers = ctx;
    struct peer_node *node = &peers->nodes[number];
    bool waited = netd_env_ms(peers->env) - node->changed_ms >= GONE_MS;
    if (node->alive || node->gone || node->stats.sessions == 0 || !waited)
        return;
    node->gone = true;
    log_info(peers->log, "peer.gone", "node=%u name=\"%.*s\"", node->node, (int)node->name.len,
             (char *)node->name.ptr);
    if (peers->callbacks.on_gone != NULL)
        peers->callbacks.on_gone(peers->callbacks.ctx, number);
}

static void on_source_lost(void *ctx, struct peer_source *source)
{
    struct peers *peers = ctx;
    for (uint32_t i = 0; i < peers->node_count; i++) {
        struct peer_node *node = &peers->nodes[i];
        if (node->source != source)
            continue;
        node->source = NULL;
        peers_end_session(node, "it closed its connection");
    }
}

/* --- Frames in --- */

static bool on_frame(void *ctx, struct peer_source *source, struct span frame)
{
    if (peer_source_joins(source))
        return peers_on_join(ctx, source, frame);
    return take_frame(ctx, (struct origin){.source = source, .proven = peer_source_node(source)},
                      frame);
}

static bool take_frame(struct peers *peers, struct origin origin, struct span frame)
{
    struct buf *scratch = peers_scratch(peers, origin.source);
    struct peer_node *node = NULL;
    struct peer_head head;
    struct span body;
    enum peer_refusal refusal = PEER_REFUSED_LENGTH;
    if (frame.len > 0)
        refusal = peer_session_sender(&peers->own, NODE_COUNT_MAX, frame, &head);
    if (refusal == PEER_OK && origin.proven != head.from_node)
        refusal = PEER_REFUSED_FROM_NODE;
    if (refusal == PEER_OK && origin.source != NULL) {
        struct peer_node *sender = &peers->nodes[head.from_node];
        if ((head.flags & PEER_PROBE) != 0)
            detour_on_probe(sender, origin.source, &head);
        if ((head.flags & PEER_PROBE) != 0 || detour_avoids(sender, head.from_boot))
            return true;
    }
    if (refusal == PEER_OK && (head.flags & PEER_PROBE) != 0)
        refusal = PEER_REFUSED_BODY;
    if (refusal == PEER_OK)
        refusal = peers_screen(peers, origin.source, &head, frame);
    if (refusal == PEER_OK) {
        node = &peers->nodes[head.from_node];
        refusal = peer_session_open(&node->session, &head, frame, scratch, &body);
    }
    if (refusal == PEER_OK) {
        node->stats.frames_in++;
        node->stats.bytes_in += frame.len;
        refusal = (head.flags & PEER_HELLO) != 0 ? on_hello(node, origin, &head, body)
                                                 : on_messages(node, origin, body);
    }
    return refusal == PEER_OK || refuse(peers, origin, node, refusal);
}

static enum peer_refusal on_hello(struct peer_node *node, struct origin origin,
                                  const struct peer_head *head, struct span body)
{
    struct peer_hello_result result;
    struct msg_peer_hello hello;
    struct peer_source *source = origin.source;
    enum peer_refusal refusal = peer_session_on_hello(
        &node->session, head, body, peers_new_nonce(node->peers), &result, &hello);
    if (refusal == PEER_REFUSED_SETTINGS)
        peers_take_refusal(node, &hello);
    if (refusal != PEER_OK)
        return refusal;
    if (result.ended)
        peers_session_over(node, node->session.boot == node->boot ? "it lost the session"
                                                            : "it was started again");
    /* That end may have been one too many for the direct way, so no session begins on it. */
    if (source != NULL && detour_avoids(node, head->from_boot)) {
        peer_session_end(&node->session, peers_new_nonce(node->peers));
        peers_push(node);
        return PEER_OK;
    }
    /* Proved to be no recording, by its echo or by its number in the session. */
    if (node->session.open && node->session.boot == head->from_boot)
        believe(node, source);
    if (!node->alive || hello.want)
        detour_follow(node, origin.through);
    if (result.opened)
        peers_begin_session(node, &hello);
    else if (result.answer && node->answers_left > 0) {
        node->answers_left--;
        node->hello_due = true;
        if (!node->connected)
            peer_wire_hurry(node->peers->wire, node->node);
    }
    peers_push(node);
    return PEER_OK;
}

static enum peer_refusal on_messages(struct peer_node *node, struct origin origin,
                                     struct span body)
{
    believe(node, origin.source);
    struct msg msg;
    enum peer_refusal refusal = PEER_OK;
    while (body.len > 0 && refusal == PEER_OK && node->alive) {
        enum err err = msg_unpack(&body, &msg);
        if (err == ERR_NOTFOUND)
            continue; /* of a newer version */
        if (err != ERR_OK) {
            refusal = PEER_REFUSED_BODY;
        } else if (msg.tag == TAG_item) {
            refusal = on_item(node, origin, &msg.u.item);
        } else if (msg.tag == TAG_gossip) {
            if (peers_take_gossip(node, &msg.u.gossip) != ERR_OK)
                refusal = PEER_REFUSED_BODY;
            else if (node->peers->callbacks.on_gossip != NULL)
                node->peers->callbacks.on_gossip(node->peers->callbacks.ctx, node->node,
                                                 &msg.u.gossip);
            peers_check_address(node);
        } else if ((msg.tag == TAG_nodes || msg.tag == TAG_hold) &&
                   node->peers->callbacks.on_growth != NULL) {
            node->peers->callbacks.on_growth(node->peers->callbacks.ctx, &msg);
        } else {
            refusal = PEER_REFUSED_BODY;
        }
    }
    return refusal;
}

static enum peer_refusal on_item(struct peer_node *node, struct origin origin,
                                 const struct msg_item *item)
{
    const struct peers *peers = node->peers;
    bool whole;
    struct span bytes;
    if (node->sends > peers->own.settings.format) {
        peers_end_session(node, "this node's directory must note first that it gets newer data");
        return PEER_REFUSED_SESSION;
    }
    /* Staged replicas have addresses above the buckets (netd/cluster/split_staged.c). */
    const uint64_t end =
        relay_is_of_replicas(item->kind) ? UINT32_MAX : peers->config->bucket.count;
    if (item->bucket >= end || peer_inbox_put(&node->inbox, item, &whole, &bytes) != ERR_OK)
        return PEER_REFUSED_BODY;
    if (!whole && item->kind == RELAY_REPLY && peers->callbacks.on_reply_part != NULL)
        peers->callbacks.on_reply_part(peers->callbacks.ctx, node->node, (uint32_t)item->bucket);
    if (whole && item->kind == RELAY_DETOUR && origin.through == NULL)
        on_detour(node, bytes);
    /* Kinds of a newer version mean nothing here. */
    if (!whole || item->kind < RELAY_PEER || item->kind > RELAY_ENTRIES)
        return PEER_OK;
    node->stats.items_in++;
    peers->callbacks.on_item(peers->callbacks.ctx, node->node, node->boot, (uint32_t)item->bucket,
                             (enum relay_kind)item->kind, bytes);
    return PEER_OK;
}

static void on_detour(struct peer_node *neighbour, struct span bytes)
{
    struct msg msg;
    if (msg_unpack(&bytes, &msg) != ERR_OK || msg.tag != TAG_detour ||
        !detour_take(neighbour, &msg.u.detour))
        return;
    (void)take_frame(neighbour->peers,
                     (struct origin){.through = neighbour, .proven = (uint32_t)msg.u.detour.from},
                     msg.u.detour.frame);
}

/* True: the connection may go on. */
static bool refuse(struct peers *peers, struct origin origin, struct peer_node *node,
                   enum peer_refusal refusal)
{
    /* Frames that arrive after a session's end are normal; other refusals are a mistake or an
     * attack. */
    bool ordinary = refusal == PEER_REFUSED_TO_BOOT || refusal == PEER_REFUSED_REPLAY ||
                    refusal == PEER_REFUSED_SESSION || refusal == PEER_REFUSED_GAP;
    if (node != NULL)
        node->stats.refused++;
    if (refusal == PEER_REFUSED_SETTINGS) {
        peers->refused[refusal]++;
        return true; /* both sides go on to tell each other; the log has it */
    }
    const char *address = origin.source != NULL ? peer_source_address(origin.source) : "detour";
    peers_count_refusal(peers, address, node, refusal, ordinary);
    if (node != NULL && (refusal == PEER_REFUSED_GAP || refusal == PEER_REFUSED_BODY ||
                         refusal == PEER_REFUSED_LZ4))
        peers_end_session(node, peer_refusal_name(refusal));
    return ordinary;
}

static void believe(struct peer_node *node, struct peer_source *source)
{
    node->heard_ms = netd_env_ms(node->peers->env);
    node->source = source;
    if (source != NULL)
        peer_source_believe(source);
}
