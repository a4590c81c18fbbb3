/* Keeps track of which nodes there are and where to dial them, from the membership list, the
 * configuration, and what nodes say of themselves.
 *
 * Each node is dialled by one name. The other entries of network.peers are seeds, which are asked
 * who they are while a member is missing. One seed reunites a cluster whose addresses have all
 * changed: the hellos tell it where the other nodes are, and it spreads that in the list.
 *
 * A hello tells the sender's directory, its addresses, and in `listed` the version of its own entry
 * plus 1. A node is *displaced* if the list has another directory under its index, and its hello is
 * then refused. */
#include "common/address.h"
#include "common/assert.h"
#include "common/config_keys.h"
#include "netd/peers/internal.h"
#include "proto/roster_records.h"

/* The limit on queued requests to hold a bucket, reached only if the connection takes nothing. */
#define HOLDS_BYTES_MAX 16384U

static struct peer_node *place_of(struct peers *peers, uint32_t index);
static void name_node(struct peer_node *node, const struct roster_entry *entry);
static bool names_all_nodes(const struct config *config);
static void find_seeds(struct peers *peers);
static void describe_self(struct peers *peers, const struct roster_entry *own);
static bool is_host_name(const char *address);
static void take_addresses(struct peer_node *node, const struct peer_source *source,
                           const struct msg_peer_hello *hello);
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
        /* A node that network.peers names may have moved, and only the list knows. */
        if (i != peers->own.node && entry != NULL && entry->version > 0)
            peer_wire_heard_at(peers->wire, i, entry->address);
    }
    peers->node_count = (uint32_t)max_u64(peers->node_count, count);
    peers_set_heartbeats(peers);
    peers->roster_hash = roster_hash(roster);
    find_seeds(peers);
    const struct roster_entry *own = roster_find(roster, peers->own.node);
    if (own != NULL)
        describe_self(peers, own);
}

/* Returns the state of the node with this index, and creates it at the first use. */
static struct peer_node *place_of(struct peers *peers, uint32_t index)
{
    struct peer_node *node = &peers->nodes[index];
    if (node->peers != NULL)
        return node;
    node->peers = peers;
    node->node = index;
    node->changed_ms = netd_env_ms(peers->env);
    node->heartbeat_ms = peers->config->heartbeat.interval_ms;
    peer_session_init(&node->session, &peers->own, index, peers_new_nonce(peers));
    peers->node_count = (uint32_t)max_u64(peers->node_count, index + 1);
    if (peers->mdns != NULL)
        mdns_add_node(peers->mdns, index);
    peer_wire_dial(peers->wire, index, NULL);
    return node;
}

/* Sets the name by which the node is dialled. Bootstrapped nodes know each other by network.peers,
 * so that the operator can change the addresses. */
static void name_node(struct peer_node *node, const struct roster_entry *entry)
{
    struct peers *peers = node->peers;
    const struct config *config = peers->config;
    struct buf name = {0};
    if (names_all_nodes(config) && node->node < config->node.count &&
        (entry == NULL || entry->directory == 0))
        config_print_peer(&config->network.peers.list[node->node], &name);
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
    /* The configuration and the list have both checked the address. */
    ASSERT(config_parse_peers((char *)node->name.ptr, &node->named, &why));
    peer_wire_dial(peers->wire, node->node, node->named.list);
    if (!node->alive)
        peer_wire_redial(peers->wire, node->node);
}

/* Whether network.peers has all bootstrapped nodes, in the order of their indexes. */
static bool names_all_nodes(const struct config *config)
{
    return !config_joins(config) && config->node.count > 1 &&
           config->network.peers.count == config->node.count;
}

static void find_seeds(struct peers *peers)
{
    const struct config *config = peers->config;
    struct buf name = {0};
    peers->seeds.len = 0;
    for (unsigned seed = 0; seed < config->network.peers.count; seed++) {
        bool is_known = names_all_nodes(config) && seed == peers->own.node;
        name.len = 0;
        config_print_peer(&config->network.peers.list[seed], &name);
        for (uint32_t i = 0; i < peers->node_count && !is_known; i++)
            is_known = span_equal(buf_span(&name), buf_span(&peers->nodes[i].name));
        if (!is_known)
            BUF_PUSH(unsigned, &peers->seeds, seed);
    }
    buf_release(&name);
}

static void describe_self(struct peers *peers, const struct roster_entry *own)
{
    const struct config *config = peers->config;
    const char *address = config->network.cluster_address;
    struct buf *name = &peers->own_name;
    peers->own.listed = own->directory == peers->own.directory ? own->version + 1 : 1;
    peers->own.port = address_port(address);
    peers->own.address = span_str(address_is_any(address) ? "" : address);
    if (!names_all_nodes(config) || name->len > 0)
        return;
    config_print_peer(&config->network.peers.list[peers->own.node], name);
    *buf_reserve(name, 1) = '\0';
    if (name->len < ROSTER_ADDRESS_LEN && is_host_name((char *)name->ptr))
        peers->own.name = buf_span(name);
}

static bool is_host_name(const char *address)
{
    struct sockaddr_storage parsed;
    socklen_t len;
    return address[0] != '\0' && !address_parse(address, &parsed, &len);
}

void peers_ask_seeds(struct peers *peers)
{
    bool misses = false;
    for (uint32_t i = 0; i < peers->node_count && peers->seeds.len > 0 && !misses; i++) {
        const struct peer_node *node = &peers->nodes[i];
        misses = node->peers != NULL && !node->removed && !node->connected;
    }
    const unsigned *seeds = (const unsigned *)peers->seeds.ptr;
    for (size_t i = 0; misses && i < peers->seeds.len / sizeof *seeds; i++)
        peer_wire_ask(peers->wire, seeds[i], &peers->config->network.peers.list[seeds[i]]);
}

void peers_on_found(void *ctx, uint32_t index, const char *address)
{
    struct peers *peers = ctx;
    /* An unknown node has joined while this one was away. Only a list has such nodes. */
    if (index == peers->own.node ||
        (peers->nodes[index].peers == NULL && peers->roster->count == 0))
        return;
    if (place_of(peers, index)->connected)
        return;
    log_debug(peers->log, "peer.found", "node=%u address=%s", index, address);
    peer_wire_heard_at(peers->wire, index, address);
    peer_wire_hurry(peers->wire, index);
}

void peers_set_directory(struct peers *peers, uint64_t directory)
{
    peers->own.directory = directory;
}

bool peers_is_displaced(const struct peers *peers, uint32_t node, uint64_t listed,
                        uint64_t directory)
{
    const struct roster_entry *entry = roster_find(peers->roster, node);
    /* A node with a later version has joined through another node, and this list is behind. */
    return entry != NULL && entry->directory != directory && listed <= entry->version + 1;
}

enum peer_refusal peers_screen(struct peers *peers, struct peer_source *source,
                               const struct peer_head *head, struct span frame)
{
    bool known = peers->nodes[head->from_node].peers != NULL;
    struct msg msg;
    if ((head->flags & PEER_HELLO) == 0 ||
        !read_message(peers_scratch(peers, source), head, frame, &msg) || msg.tag != TAG_peer_hello)
        return known ? PEER_OK : PEER_REFUSED_FROM_NODE;
    const struct msg_peer_hello *hello = &msg.u.peer_hello;
    if (!known && hello->listed == 0)
        return PEER_REFUSED_FROM_NODE;
    /* An unknown node has joined while this one was unreachable. Its session will bring the
     * list. */
    struct peer_node *node = place_of(peers, head->from_node);
    if (peers_is_displaced(peers, node->node, hello->listed, hello->directory)) {
        if (source != NULL)
            peers_take_rival(node, peer_source_address(source));
        return PEER_REFUSED_SETTINGS;
    }
    if (source != NULL && !node->connected)
        take_addresses(node, source, hello);
    return PEER_OK;
}

/* Notes both the IP that a hello came from and the address that it names. A machine with several
 * IPs may listen on another one than it dials from. Behind NAT, only the latter may be
 * reachable. */
static void take_addresses(struct peer_node *node, const struct peer_source *source,
                           const struct msg_peer_hello *hello)
{
    const struct roster_entry *entry = roster_find(node->peers->roster, node->node);
    if (node->peers->mdns != NULL && entry != NULL && entry->address[0] == '\0')
        return; /* multicast DNS finds this node, so the list needs no address for it */
    char address[ADDRESS_TEXT_LEN];
    if (hello->port != 0 && hello->port <= UINT16_MAX) {
        address_join(peer_source_address(source), (uint16_t)hello->port, address);
        peer_wire_heard_at(node->peers->wire, node->node, address);
    }
    if (hello->address.len > 0 && hello->address.len < sizeof address) {
        memcpy(address, hello->address.ptr, hello->address.len);
        address[hello->address.len] = '\0';
        peer_wire_heard_at(node->peers->wire, node->node, address);
    }
}

/* Unpacks the first message of a frame. */
static bool read_message(struct buf *scratch, const struct peer_head *head, struct span frame,
                         struct msg *ret_msg)
{
    struct span body;
    return peer_frame_open(frame, head, scratch, &body) == PEER_OK &&
           msg_unpack(&body, ret_msg) == ERR_OK;
}

/* Reports a node as moved if it was reached at another address than the list has. The check waits
 * until both nodes have the same list, because a new version of a stale entry could undo a removal.
 * A host name is replaced only by another name: DNS may just be late. */
void peers_check_address(struct peer_node *node)
{
    const struct peers *peers = node->peers;
    if (node->is_address_checked || !node->has_told || node->list != peers->roster_hash)
        return;
    node->is_address_checked = true;
    const struct roster_entry *entry = roster_find(peers->roster, node->node);
    if (entry == NULL || entry->directory != node->directory ||
        !peer_wire_by_heard(peers->wire, node->node))
        return;
    const char *address = peer_wire_address(peers->wire, node->node);
    if (node->announced.len > 0) {
        *buf_reserve(&node->announced, 1) = '\0';
        address = (char *)node->announced.ptr;
    } else if (is_host_name(entry->address)) {
        return;
    }
    if (strcmp(entry->address, address) != 0)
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
