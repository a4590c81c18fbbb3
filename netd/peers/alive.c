/* Updates what is known of another node when a session with it begins or ends.
 *
 * The beginning takes the node's version, format and identity from its hello; if this node has no
 * generation yet, as after joining, it adopts the peer's. The end drops all queued and
 * half-received items, so that nothing of one session reaches the next. Each change is logged, and
 * reported once through the on_node callback. */
#include "common/assert.h"
#include "netd/peers/internal.h"

void peers_begin_session(struct peer_node *node, const struct msg_peer_hello *hello)
{
    struct peers *peers = node->peers;
    ASSERT(node->session.open && !node->alive);
    node->alive = true;
    node->gone = false;
    node->boot = node->last_boot = node->session.boot;
    node->changed_ms = netd_env_ms(peers->env);
    node->hello_due = node->gossip_due = true;
    buf_clear(&node->refusal, 0);
    node->stats.sessions++;
    detour_on_session(node);
    if (peers->mdns != NULL)
        mdns_set_alive(peers->mdns, node->node, node->detour.through == NULL);
    node->age_ms = hello->age;
    node->listed = hello->listed;
    node->directory = hello->directory;
    node->is_address_checked = false;
    node->announced.len = 0;
    buf_append_span(&node->announced, hello->name);
    struct peer_settings theirs = peer_settings_of(hello);
    if (!peer_settings_have_generation(&peers->own.settings) &&
        peer_settings_have_generation(&theirs)) {
        peers->model = theirs;
        peers->own.settings.generation = theirs.generation;
        peers->own.settings.log_id = theirs.log_id;
    }
    node->knows = theirs.knows;
    peers_take_format(node, theirs.format, 0);
    node->version_len = min_u64(hello->version.len, sizeof node->version);
    if (node->version_len > 0)
        memcpy(node->version, hello->version.ptr, node->version_len);
    log_info(peers->log, "peer.up", "node=%u name=\"%.*s\" boot=%lu version=\"%.*s\"", node->node,
             (int)node->name.len, (char *)node->name.ptr, node->boot, (int)node->version_len,
             node->version);
    peers->callbacks.on_node(peers->callbacks.ctx, node->node, node->boot, true);
}

void peers_end_session(struct peer_node *node, const char *why)
{
    if (!node->session.open)
        return;
    peer_session_end(&node->session, peers_new_nonce(node->peers));
    peers_session_over(node, why);
    node->hello_due = node->connected || node->detour.through != NULL;
}

void peers_session_over(struct peer_node *node, const char *why)
{
    struct peers *peers = node->peers;
    ASSERT(node->alive);
    node->alive = node->has_told = false;
    node->changed_ms = netd_env_ms(peers->env);
    node->gossip_due = node->list_due = false;
    node->holds.len = 0;
    node->rtt_us = node->stamp_us = 0;
    detour_on_session(node);
    if (peers->mdns != NULL)
        mdns_set_alive(peers->mdns, node->node, false);
    node->stats.items_dropped += peer_outbox_clear(&node->outbox);
    node->patient_bytes = 0;
    node->has_backlog = false;
    peer_inbox_clear(&node->inbox);
    log_info(peers->log, "peer.down", "node=%u name=\"%.*s\" boot=%lu reason=\"%s\"", node->node,
             (int)node->name.len, (char *)node->name.ptr, node->boot, why);
    peers->callbacks.on_node(peers->callbacks.ctx, node->node, node->boot, false);
}
