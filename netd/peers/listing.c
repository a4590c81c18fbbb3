/* Which nodes there are, and where: from the list, the configuration, and what nodes say. */
#include "common/address.h"
#include "common/assert.h"
#include "common/config_keys.h"
#include "netd/peers/internal.h"
#include "proto/roster_records.h"

/* More wait only where the connection takes nothing. */
#define HOLDS_BYTES_MAX 16384U

static struct peer_node *place_of(struct peers *peers, uint32_t index);
static void name_node(struct peer_node *node, const struct roster_entry *entry);
static bool read_message(struct buf *scratch, const struct peer_head *head, struct span frame,
                         struct msg *ret_msg);

struct uuid peers_new_nonce(struct peers *peers)
{
    struct uuid nonce;
    peers->env->ops->random(peers->env, nonce.bytes, sizeof nonce.bytes);
    return nonce;
}

void peers_take_nodes(struct peers *peers)
{
    const struct config *config = peers->config;
    const struct roster *roster = peers->roster;
    uint32_t count = roster->count > 0 ? roster->count : config->node.count;
    for (uint32_t i = 0; i < count; i++) {
        const struct roster_entry *entry = roster_find(roster, i);
        if (i != peers->own.node && (entry != NULL || roster->count == 0))
            name_node(place_of(peers, i), entry);
    }
    peers->node_count = (uint32_t)max_u64(peers->node_count, count);
    peers_set_heartbeats(peers);
    peers->roster_hash = roster_hash(roster);
    const struct roster_entry *own = roster_find(roster, peers->own.node);
    if (own == NULL)
        return;
    peers->own.listed = own->directory == peers->own.directory ? own->version + 1 : 1;
    peers->own.port = address_port(config->network.cluster_address);
}

static struct peer_node *place_of(struct peers *peers, uint32_t index)
{
    struct peer_node *node = &peers->nodes[index];
    if (node->peers != NULL)
        return node;
    node->peers = peers;
    node->node = index;
    node->changed_ms = netd_env_ms(peers->env);
    node->heartbeat_ms = peers->config->heartbeat.interval_ms;
    peer_session_init(&node->session, &peers->own, peers->hello_key, index, peers_new_nonce(peers));
    peers->node_count = (uint32_t)max_u64(peers->node_count, index + 1);
    if (peers->mdns != NULL)
        mdns_add_node(peers->mdns, index);
    peer_wire_dial(peers->wire, index, NULL);
    return node;
}

/* Nodes of the birth know each other by network.peers: the operator may change that. */
static void name_node(struct peer_node *node, const struct roster_entry *entry)
{
    struct peers *peers = node->peers;
    const struct config *config = peers->config;
    const struct config_peers *configured = &config->network.peers;
    bool in_order = !config_joins(config) && configured->count == config->node.count;
    struct buf name = {0};
    if (in_order && node->node < configured->count && (entry == NULL || entry->directory == 0))
        config_print_peer(&configured->list[node->node], &name);
    else if (entry != NULL)
        buf_printf(&name, "%s", entry->address);
    node->removed = entry != NULL && entry->removed;
    if (name.len == 0 || span_equal(buf_span(&name), buf_span(&node->name))) {
        buf_release(&name);
        return;
    }
    buf_release(&node->name);
    config_release_peers(&node->named);
    node->name = name;
    *buf_reserve(&node->name, 1) = '\0';
    struct buf why = {0};
    ASSERT(config_parse_peers((char *)node->name.ptr, &node->named, &why)); /* both have checked */
    peer_wire_dial(peers->wire, node->node, node->named.list);
    if (!node->alive)
        peer_wire_redial(peers->wire, node->node);
}

void peers_set_directory(struct peers *peers, uint64_t directory)
{
    peers->own.directory = directory;
}

bool peers_is_displaced(const struct peers *peers, uint32_t node, uint64_t listed,
                        uint64_t directory)
{
    const struct roster_entry *entry = roster_find(peers->roster, node);
    /* With a later version it has joined by another node, and this list is behind. */
    return entry != NULL && entry->directory != directory && listed <= entry->version + 1;
}

enum peer_refusal peers_screen(struct peers *peers, struct peer_source *source,
                               const struct peer_head *head, struct span frame)
{
    bool known = peers->nodes[head->from_node].peers != NULL;
    struct msg msg;
    if ((head->flags & PEER_HELLO) == 0 ||
        (source != NULL && peer_source_node(source) == PEER_NOBODY) ||
        !read_message(peers_scratch(peers, source), head, frame, &msg) || msg.tag != TAG_peer_hello)
        return known ? PEER_OK : PEER_REFUSED_FROM_NODE;
    const struct msg_peer_hello *hello = &msg.u.peer_hello;
    if (!known && hello->listed == 0)
        return PEER_REFUSED_FROM_NODE;
    /* It has joined while this node was away. Its session will bring the list. */
    struct peer_node *node = place_of(peers, head->from_node);
    if (peers_is_displaced(peers, node->node, hello->listed, hello->directory)) {
        if (source != NULL)
            peers_take_rival(node, peer_source_address(source));
        return PEER_REFUSED_SETTINGS;
    }
    if (source != NULL && hello->port != 0 && hello->port <= UINT16_MAX && !node->connected) {
        char address[ADDRESS_TEXT_LEN];
        address_join(peer_source_address(source), (uint16_t)hello->port, address);
        peer_wire_heard_at(peers->wire, node->node, address);
    }
    return PEER_OK;
}

/* Of a frame that came by TLS. */
static bool read_message(struct buf *scratch, const struct peer_head *head, struct span frame,
                         struct msg *ret_msg)
{
    struct span body;
    return peer_frame_open(frame, head, NULL, scratch, &body) == PEER_OK &&
           msg_unpack(&body, ret_msg) == ERR_OK;
}

/* A name stays: it will mean the new address soon. */
void peers_check_address(struct peer_node *node)
{
    const struct peers *peers = node->peers;
    const struct roster_entry *entry = roster_find(peers->roster, node->node);
    const char *address = peer_wire_address(peers->wire, node->node);
    struct sockaddr_storage parsed;
    socklen_t len;
    if (entry == NULL || entry->directory != node->directory ||
        !peer_wire_by_heard(peers->wire, node->node) || strcmp(entry->address, address) == 0)
        return;
    if (entry->address[0] == '\0' || address_parse(entry->address, &parsed, &len))
        peers->callbacks.on_moved(peers->callbacks.ctx, node->node, address);
}

bool peers_on_join(struct peers *peers, struct peer_source *source, struct span frame)
{
    struct peer_head head;
    struct msg msg;
    if (peers->callbacks.on_join == NULL || peer_frame_head(frame, &head) != PEER_OK ||
        !read_message(peers_scratch(peers, source), &head, frame, &msg) ||
        msg.tag != TAG_join_req || msg.u.join_req.node != peer_source_node(source)) {
        peers_count_refusal(peers, peer_source_address(source), NULL, PEER_REFUSED_BODY, false);
        return false;
    }
    struct buf answer = {0};
    peers->callbacks.on_join(peers->callbacks.ctx, &msg.u.join_req, peer_source_address(source),
                             &answer);
    bool sent = peer_source_answer(source, buf_span(&answer));
    buf_release(&answer);
    return sent;
}

void peers_send_hold(struct peers *peers, uint32_t node, uint32_t bucket)
{
    struct peer_node *to = &peers->nodes[node];
    if (to->alive && to->holds.len < HOLDS_BYTES_MAX)
        msg_pack_hold(&to->holds, &(struct msg_hold){.bucket = bucket});
}

struct span peers_take_notes(struct peer_node *node)
{
    struct buf *body = &node->peers->body;
    body->len = 0;
    if (node->list_due) {
        roster_pack_message(node->peers->roster, 0, body);
        node->list_due = false;
    } else {
        buf_append_span(body, buf_span(&node->holds));
        node->holds.len = 0;
    }
    return buf_span(body);
}
