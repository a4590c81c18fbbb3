/* Chooses the way to a node, and carries frames through a third one. */
#include "netd/peers/detour.h"

#include "netd/peers/internal.h"

/* A way gets so long to open a session. A connection that can be made is usually there by then. */
#define TRY_MS 1000U
/* On their way through the third node at most. Raft's heartbeats wait behind them. */
#define WINDOW_BYTES  (512U << 10)
#define CONFIRM_BYTES (WINDOW_BYTES / 8)
/* A link that fails again so soon is left alone for twice as long as before. */
#define RELAPSE_MS  30000U
#define STAY_MS_MIN 2000U
#define STAY_MS_MAX 32000U

static void take_way(struct peer_node *node, struct peer_node *through);
static struct peer_node *find_third(const struct peer_node *node);
static void post(struct peer_node *neighbour, const struct msg_detour *detour);

/* Detours have no detours. An older program would take their parts for those of other items. */
bool detour_is_neighbour(const struct peer_node *node)
{
    return node->has_told && node->knows_detours && node->detour.through == NULL &&
           node->session.tls;
}

static bool leads_to(const struct peer_node *third, const struct peer_node *node)
{
    return detour_is_neighbour(third) && node_set_has(&third->neighbours, node->node);
}

/* --- frames out --- */

bool way_is_ready(const struct peer_node *node)
{
    const struct detour *detour = &node->detour;
    if (detour->through == NULL)
        return peer_wire_ready(node->peers->wire, node->node);
    return detour->sent - detour->confirmed < WINDOW_BYTES;
}

bool way_is_tls(const struct peer_node *node)
{
    return node->detour.through != NULL || peer_wire_is_tls(node->peers->wire, node->node);
}

uint8_t *way_room(struct peer_node *node, size_t len)
{
    if (node->detour.through == NULL)
        return peer_wire_room(node->peers->wire, node->node, len);
    return buf_reserve(&node->peers->detour_frame, len);
}

void way_send(struct peer_node *node, size_t len, bool later)
{
    struct peers *peers = node->peers;
    struct detour *detour = &node->detour;
    if (detour->through == NULL) {
        peer_wire_send(peers->wire, node->node, len, later);
        return;
    }
    detour->sent += len;
    post(detour->through, &(struct msg_detour){.from = peers->own.node,
                                               .to = node->node,
                                               .sent = detour->sent,
                                               .frame = span_of(peers->detour_frame.ptr, len)});
}

/* A frame that is dropped here leaves a gap, which ends its session. */
static void post(struct peer_node *neighbour, const struct msg_detour *detour)
{
    struct buf *packed = &neighbour->peers->detour_message;
    if (!detour_is_neighbour(neighbour))
        return;
    packed->len = 0;
    msg_pack_detour(packed, detour);
    (void)peer_outbox_put(&neighbour->outbox, RELAY_DETOUR, 0, buf_span(packed));
}

/* --- frames in --- */

bool detour_take(struct peer_node *neighbour, const struct msg_detour *detour)
{
    struct peers *peers = neighbour->peers;
    if (detour->from >= peers->node_count || detour->to >= peers->node_count ||
        !neighbour->session.tls)
        return false;
    if (detour->to != peers->own.node) {
        if (detour->from == neighbour->node)
            post(&peers->nodes[detour->to], detour);
        return false;
    }
    struct peer_node *node = &peers->nodes[detour->from];
    struct detour *own = &node->detour;
    if (node->peers == NULL || node == neighbour)
        return false;
    if (detour->received <= own->sent)
        own->confirmed = max_u64(own->confirmed, detour->received);
    if (detour->frame.len == 0)
        return false;
    /* The difference is huge if the sender is a new process. */
    if (detour->sent - own->told_received >= CONFIRM_BYTES) {
        own->told_received = detour->sent;
        post(neighbour, &(struct msg_detour){
                            .from = detour->to, .to = detour->from, .received = detour->sent});
    }
    return true;
}

/* --- which way --- */

void detour_follow(struct peer_node *node, struct peer_node *through)
{
    const bool was_direct = node->detour.through == NULL;
    if (through != NULL ? !leads_to(through, node) : !node->connected)
        return;
    take_way(node, through);
    if (node->alive && was_direct && through != NULL)
        detour_on_session(node); /* for this one, which would otherwise never go back */
}

static void take_way(struct peer_node *node, struct peer_node *through)
{
    struct detour *detour = &node->detour;
    detour->through = through;
    detour->through_session = through != NULL ? through->stats.sessions : 0;
    detour->confirmed = detour->sent;
    detour->try_ms = netd_env_ms(node->peers->env) + TRY_MS;
}

void detour_on_session(struct peer_node *node)
{
    struct peers *peers = node->peers;
    struct detour *detour = &node->detour;
    const uint64_t now_ms = netd_env_ms(peers->env);
    detour->is_dialled = detour->has_dialled = false;
    detour->confirmed = detour->sent;
    detour->try_ms = now_ms + TRY_MS;
    if (!node->alive || detour->through == NULL)
        return;
    const bool relapses = detour->returned_ms != 0 && now_ms < detour->returned_ms + RELAPSE_MS;
    detour->stay_ms =
        relapses ? min_u64(max_u64(2 * detour->stay_ms, STAY_MS_MIN), STAY_MS_MAX) : 0;
    /* Only a new connection shows that the link works again. */
    peer_wire_redial(peers->wire, node->node);
    log_warn(peers->log, "peer.detour",
             "node=%u through=%u explanation=\"the link to it doesn't work: check the network\"",
             node->node, detour->through->node);
}

void detour_on_connection(struct peer_node *node)
{
    node->detour.is_dialled = node->connected;
    if (!node->alive && node->connected)
        take_way(node, NULL);
    node->gossip_due |= node->alive && node->detour.through != NULL;
}

const char *detour_tick(struct peer_node *node, uint64_t now_ms)
{
    struct detour *detour = &node->detour;
    const struct peer_node *through = detour->through;
    if (through != NULL &&
        (!leads_to(through, node) || through->stats.sessions != detour->through_session)) {
        take_way(node, find_third(node));
        return "the detour to it is lost";
    }
    if (node->alive) {
        if (through == NULL || !detour->is_dialled || !detour->has_dialled ||
            now_ms < node->changed_ms + detour->stay_ms)
            return NULL;
        detour->returned_ms = now_ms;
        take_way(node, NULL);
        return "the link to it works again";
    }
    struct peer_node *third = find_third(node);
    if (third == NULL) {
        take_way(node, NULL);
    } else if (now_ms >= detour->try_ms) {
        if (through == NULL || !node->connected)
            detour->tried = third->node;
        take_way(node, through != NULL && node->connected ? NULL : third);
        node->hello_due = true;
    }
    return NULL;
}

/* Each in turn. NULL: none says that it reaches the node. */
static struct peer_node *find_third(const struct peer_node *node)
{
    const struct peers *peers = node->peers;
    for (uint32_t i = 1; i <= peers->node_count; i++) {
        struct peer_node *third = &peers->nodes[(node->detour.tried + i) % peers->node_count];
        if (third != node && leads_to(third, node))
            return third;
    }
    return NULL;
}
