/* Records and logs why other nodes have no session with this one. There are three cases:
 *
 * - A node's hello shows a release or settings that don't fit, or a machine claims another node's
 *   index. The explanation is kept with the node, and logged when it changes, or again after
 *   PEER_WARNING_MS.
 * - A connection can't prove to be of this cluster. It is logged at a limited rate.
 * - A member has been silent for PEER_ABSENT_MS. */
#include "common/assert.h"
#include "common/generation.h"
#include "common/placement.h"
#include "netd/peers/internal.h"

/* --- Other settings --- */

void peers_has_data(struct peers *peers)
{
    peers->own.settings.has_data = true;
}

void peers_set_parent_generation(struct peers *peers, uint64_t generation)
{
    peers->own.settings.parent_generation = generation + 1;
}

uint64_t peers_generation(const struct peers *peers)
{
    const struct peer_settings *own = &peers->own.settings;
    return peer_settings_have_generation(own) ? own->generation : GENERATION_NONE;
}

/* Keeps the explanation, and takes ownership of `text`. */
static void keep_refusal(struct peer_node *node, struct buf text, bool refuses_us,
                         const char *event)
{
    uint64_t now_ms = netd_env_ms(node->peers->env);
    bool logged = span_equal(buf_span(&text), buf_span(&node->refusal)) &&
                  now_ms - node->refusal_logged_ms < PEER_WARNING_MS;
    buf_release(&node->refusal);
    node->refusal = text;
    node->refuses_us = refuses_us;
    node->refused_ms = now_ms;
    if (logged)
        return;
    node->refusal_logged_ms = now_ms;
    log_event(node->peers->log, refuses_us ? LOG_ERROR : LOG_WARN, event,
              "node=%u explanation=\"%.*s\"", node->node, (int)text.len, (char *)text.ptr);
}

void peers_take_refusal(struct peer_node *node, const struct msg_peer_hello *hello)
{
    const struct peer_settings *own = &node->peers->own.settings;
    struct peer_settings theirs = peer_settings_of(hello);
    struct buf text = {0};
    peer_settings_explain(own, &theirs, node->node, hello->version, &text);
    keep_refusal(node, text, peer_settings_own_wrong(own, &theirs),
                 theirs.is_too_old ? "peer.too_old" : "peer.other_settings");
    node->is_too_old = theirs.is_too_old;
    if (!theirs.is_too_old && node->peers->callbacks.on_refused != NULL)
        node->peers->callbacks.on_refused(node->peers->callbacks.ctx, hello);
}

void peers_get_others_data(const struct peers *peers, struct rec_netd_state *state)
{
    bool is_begun[BUCKET_COUNT_MAX] = {false};
    state->has_generation = peer_settings_have_generation(&peers->model);
    state->generation = peers->model.generation;
    state->log_id = peers->model.log_id;
    state->bucket_count = peers->model.bucket_count;
    state->peers_have_logs = false;
    for (uint32_t i = 0; i < peers->node_count; i++) {
        const struct peer_node *node = &peers->nodes[i];
        /* A peer's list must be stored first, because it keeps this node from beginning a log. */
        const bool counts = node->alive && (node->list == 0 || peers->roster->count > 0);
        for (unsigned k = 0; k < node->bucket_count && counts; k++) {
            const struct rec_gossip_bucket *heard = &node->buckets[k];
            if (heard->last_idx >= LOG_BEGUN_IDX && heard->bucket < BUCKET_COUNT_MAX)
                state->peers_have_logs = is_begun[heard->bucket] = true;
        }
    }
    /* Without a list, this node would begin each of its buckets that has no log elsewhere. */
    if (peers->roster->count > 0 || peers->config->cluster.bootstrap)
        return;
    uint32_t own[BUCKET_COUNT_MAX];
    for (unsigned i = placement_own(peers->config, own); i-- > 0;)
        state->peers_have_logs &= is_begun[own[i]];
}

void peers_print_others_data(const struct peers *peers, struct buf *out)
{
    struct rec_netd_state state;
    peers_get_others_data(peers, &state);
    char id[UUID_TEXT_LEN];
    buf_printf(out, "peers_have_logs %d\n", state.peers_have_logs);
    if (!state.has_generation)
        return;
    uuid_format(&state.log_id, id);
    buf_printf(out, "peer_generation %s\npeer_log_id %.*s\n",
               generation_name(state.generation).text, (int)sizeof id, id);
}

void peers_take_rival(struct peer_node *node, const char *ip)
{
    struct buf text = {0};
    buf_printf(&text,
               "a machine at %s says that it is node %u, but hasn't got that node's data "
               "directory: stop it. Keep its own until all buckets take appends, as a rescue may "
               "need it. With an empty one it can join with the index %u, or replace that node "
               "with `--bootstrap false` and `--peers` with the address of one running node",
               ip, node->node, node->peers->node_count);
    keep_refusal(node, text, false, "peer.index_taken");
    node->is_too_old = false;
}

/* Whether the refusal is current. The node says hello several times a second as long as it runs
 * with those settings. */
bool peers_is_refused(const struct peer_node *node)
{
    const struct peers *peers = node->peers;
    return node->refusal.len > 0 &&
           netd_env_ms(peers->env) - node->refused_ms <= peers->config->heartbeat.timeout_ms;
}

/* --- Strangers --- */

void peers_count_refusal(struct peers *peers, const char *address, const struct peer_node *node,
                         enum peer_refusal refusal, bool ordinary)
{
    uint64_t quiet;
    peers->refused[refusal]++;
    if (peer_warnings_due(&peers->warnings, address, refusal, max_u64(netd_env_ms(peers->env), 1),
                          &quiet))
        log_event(peers->log, ordinary ? LOG_INFO : LOG_WARN, "peer.refused",
                  "source=%s reason=%s said_node=%d quiet=%lu", address, peer_refusal_name(refusal),
                  node != NULL ? (int)node->node : -1, quiet);
}

/* Release 0.1.0 has no TLS. It opens a connection with a hello in the clear: a length, a frame's
 * head, and a message with its version. Nothing proves that hello, so it isn't unpacked, and only
 * explains why a member is missing. Returns whether the bytes are one. */
static bool refuse_first_release(struct peers *peers, struct span bytes)
{
    static const char packed[] = "\2450.1.0"; /* msgpack's string of five bytes */
    if (bytes.len < sizeof(uint32_t) + PEER_HEAD_BYTES ||
        memmem(bytes.ptr, bytes.len, packed, strlen(packed)) == NULL)
        return false;
    const struct peer_head head = peer_frame_peek(bytes.ptr + sizeof(uint32_t));
    if (!uuid_equal(&head.cluster_id, &peers->own.cluster_id) ||
        head.from_node >= peers->node_count)
        return false;
    struct peer_node *node = &peers->nodes[head.from_node];
    if (node->peers == NULL || node->connected || node->alive)
        return false;
    peers_take_refusal(node, &(struct msg_peer_hello){.version = span_str(packed + 1)});
    return true;
}

void peers_on_denied(void *ctx, const char *address, uint32_t node, enum peer_refusal refusal,
                     struct span bytes)
{
    struct peers *peers = ctx;
    uint64_t quiet;
    if (refuse_first_release(peers, bytes))
        peers->refused[PEER_REFUSED_SETTINGS]++;
    else if (node == PEER_NOBODY)
        peers_count_refusal(peers, address, NULL, refusal, false);
    else if (peer_warnings_due(&peers->warnings, address, refusal,
                               max_u64(netd_env_ms(peers->env), 1), &quiet))
        log_warn(peers->log, "peer.unproven",
                 "node=%u address=%s explanation=\"who answers there has another cluster.secret, "
                 "cluster.name or node.index, or is no node\" quiet=%lu",
                 node, address, quiet);
}

/* --- Absent nodes --- */

bool peers_is_absent(const struct peer_node *node, uint64_t now_ms)
{
    return node->peers != NULL && !node->alive && now_ms - node->changed_ms >= PEER_ABSENT_MS;
}

/* Logs all absent nodes in one line, such as "peer.absent count=3 nodes=4,7-8". */
void peers_mention_absent(struct peers *peers, uint64_t now_ms)
{
    struct buf nodes = {0};
    uint32_t count = 0;
    for (uint32_t i = 0; i < peers->node_count; i++) {
        uint32_t first = i;
        while (i < peers->node_count && !peers->nodes[i].removed &&
               peers_is_absent(&peers->nodes[i], now_ms))
            i++;
        if (i == first)
            continue;
        buf_printf(&nodes, i - first > 1 ? "%s%u-%u" : "%s%u", count > 0 ? "," : "", first, i - 1);
        count += i - first;
    }
    if (count > 0) {
        peers->absent_ms = now_ms;
        log_warn(peers->log, "peer.absent", "count=%u nodes=%.*s", count, (int)nodes.len,
                 (char *)nodes.ptr);
    }
    buf_release(&nodes);
}
