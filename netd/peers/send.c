/* Sends the frames for one other node, for as long as its connection or detour takes more.
 *
 * A due hello goes first, because it opens the session, and nothing else is sent without one. Then
 * come the gossip, the membership list and requests to hold buckets, and last the queued items, so
 * that a backlog never delays a heartbeat. A detour's frames become items for the third node, which
 * is therefore served right afterwards. */
#include "netd/peers/internal.h"

/* Frames for one node in one turn of the loop (about 1 MiB), so that other nodes get their turn. */
#define BURST_MAX 12u

static void send_frames(struct peer_node *node)
{
    struct peers *peers = node->peers;
    for (unsigned burst = 1; way_is_ready(node); burst++) {
        struct span body = {0};
        size_t len;
        uint64_t items = 0;
        if (node->hello_due) {
            node->hello_due = false;
            node->hello_ms = netd_env_ms(peers->env);
            len = peer_session_seal_hello(&node->session, way_room(node, PEER_HELLO_BYTES_MAX));
        } else if (!node->alive) {
            return;
        } else {
            if (node->gossip_due) {
                node->gossip_due = false;
                node->gossip_ms = netd_env_ms(peers->env);
                body = peers_make_gossip(peers, node);
            } else if (node->list_due || node->holds.len > 0) {
                body = peers_take_notes(node);
            } else {
                body = peer_outbox_take(&node->outbox, &items);
                node->stats.items_out += items;
                node->patient_bytes = 0;
            }
            node->sent_ms = netd_env_ms(peers->env);
            if (!node->has_backlog)
                node->drained_ms = node->sent_ms;
            node->has_backlog = peer_outbox_bytes(&node->outbox) > 0;
            if (body.len == 0)
                return;
            uint8_t *room = way_room(node, peer_frame_bytes_max(body.len));
            len = peer_session_seal(&node->session, body, room);
        }
        node->stats.frames_out++;
        node->stats.bytes_out += len;
        way_send(node, len, burst == BURST_MAX);
    }
}

void peers_push(struct peer_node *node)
{
    send_frames(node);
    if (node->detour.through != NULL)
        send_frames(node->detour.through);
}
