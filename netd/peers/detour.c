/* A detour leads through a *neighbour* that gossips that it reaches the node. The receiver confirms
 * bytes, and the sender pauses while WINDOW_BYTES are unconfirmed.
 *
 * 1. Without a session, hellos try the direct way and the neighbours in turn, TRY_MS each.
 * 2. After BREAKS_TO_AVOID broken direct sessions in a row, a detour is tried first.
 * 3. If the link fails again soon after a detour has ended, the next detour lasts longer. */
#include "netd/peers/detour.h"

#include "netd/peers/internal.h"

/* A way has this long to open a session. A connection that can be made is usually there by then. */
#define TRY_MS 1000U
/* The window limits the bytes in flight through the third node, since Raft's heartbeats wait behind
 * them. */
#define WINDOW_BYTES  (512U << 10)
#define CONFIRM_BYTES (WINDOW_BYTES / 8)
/* A link that fails again so soon is left alone for twice as long as before. */
#define RELAPSE_MS  30000U
#define STAY_MS_MIN 2000U
#define STAY_MS_MAX 32000U
/* The direct way is avoided for a while after the first number of breaks. After the second, it is
 * reported if it is in use nevertheless. */
#define BREAKS_TO_AVOID  2U
#define BREAKS_TO_REPORT 3U
#define AVOID_MS         (2 * TRY_MS)
#define RENEWALS_MAX     2U
/* Several packets, also with jumbo frames. A small frame goes first, because a new connection may
 * send no large one. */
#define PROBE_BYTES  (32U << 10)
#define PROBE_FRAMES 2U
#define PROBE_MS_MIN 5000U

static void take_way(struct peer_node *node, struct peer_node *through);
static void try_direct(struct peer_node *node);
static void on_session_end(struct peer_node *node, uint64_t now_ms);
static void probe(struct peer_node *node, uint64_t now_ms);
static struct peer_node *find_third(const struct peer_node *node);
static void post(struct peer_node *neighbour, const struct msg_detour *detour);

/* Detours have no detours. */
bool detour_is_neighbour(const struct peer_node *node)
{
    return node->has_told && node->detour.through == NULL;
}

static bool leads_to(const struct peer_node *third, const struct peer_node *node)
{
    return detour_is_neighbour(third) && node_set_has(&third->neighbours, node->node);
}

/* Returns the time within which a probe arrives, unless its connection is lost. */
static uint64_t probe_ms(const struct peer_node *node)
{
    return max_u64(node->peers->config->heartbeat.timeout_ms, PROBE_MS_MIN);
}

/* Whether the last direct session is too recent to have shown that it lasts. */
static bool is_young(const struct peer_node *node, uint64_t now_ms)
{
    return node->detour.direct_ms != 0 && now_ms < node->detour.direct_ms + 2 * probe_ms(node);
}

bool detour_is_unstable(const struct peer_node *node)
{
    return node->detour.breaks >= BREAKS_TO_REPORT && is_young(node, netd_env_ms(node->peers->env));
}

bool detour_avoids(const struct peer_node *node, uint64_t boot)
{
    const struct detour *detour = &node->detour;
    return detour->through != NULL && boot == detour->boot &&
           netd_env_ms(node->peers->env) < detour->avoid_ms;
}

/* --- frames out --- */

bool way_is_ready(const struct peer_node *node)
{
    const struct detour *detour = &node->detour;
    if (detour->through == NULL)
        return peer_wire_ready(node->peers->wire, node->node);
    return detour->sent - detour->confirmed < WINDOW_BYTES;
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
    if (detour->from >= peers->node_count || detour->to >= peers->node_count)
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
    if (through != NULL)
        take_way(node, through);
    else
        try_direct(node);
    if (node->alive && was_direct && through != NULL)
        detour_on_session(node); /* a session that moves to a detour must be able to return */
}

static void take_way(struct peer_node *node, struct peer_node *through)
{
    struct detour *detour = &node->detour;
    detour->through = through;
    detour->through_session = through != NULL ? through->stats.sessions : 0;
    detour->confirmed = detour->sent;
    detour->try_ms = netd_env_ms(node->peers->env) + TRY_MS;
    detour->renewals = 0;
}

/* Switches to the direct way, or gives it more time after a sign of life. That time is limited,
 * because connections and hellos may be all that passes. */
static void try_direct(struct peer_node *node)
{
    struct detour *detour = &node->detour;
    if (detour->through != NULL)
        take_way(node, NULL);
    else if (detour->renewals++ < RENEWALS_MAX)
        detour->try_ms = netd_env_ms(node->peers->env) + TRY_MS;
}

void detour_on_session(struct peer_node *node)
{
    struct peers *peers = node->peers;
    struct detour *detour = &node->detour;
    const uint64_t now_ms = netd_env_ms(peers->env);
    detour->confirmed = detour->sent;
    detour->try_ms = now_ms + TRY_MS;
    detour->avoid_ms = detour->renewals = detour->probes.frames = 0;
    detour->probes.heard = PROBE_NONE;
    if (detour->boot != node->session.boot)
        detour->direct_ms = detour->breaks = 0;
    detour->boot = node->session.boot;
    if (!node->alive)
        on_session_end(node, now_ms);
    detour->is_dialled = detour->is_proven = detour->has_proven = false;
    detour->direct_ms = node->alive && detour->through == NULL ? now_ms : 0;
    if (detour->direct_ms != 0 && detour->breaks == BREAKS_TO_REPORT)
        log_warn(peers->log, "peer.unstable",
                 "node=%u explanation=\"connections to it keep breaking: check the network and its "
                 "MTU\"",
                 node->node);
    if (!node->alive || detour->through == NULL)
        return;
    const bool relapses = detour->returned_ms != 0 && now_ms < detour->returned_ms + RELAPSE_MS;
    detour->stay_ms =
        relapses ? min_u64(max_u64(2 * detour->stay_ms, STAY_MS_MIN), STAY_MS_MAX) : 0;
    /* Only a new connection shows that the link works again. */
    peer_wire_redial(peers->wire, node->node);
    log_warn(peers->log, "peer.detour",
             "node=%u through=%u explanation=\"the link to it doesn't work: check the network "
             "and its MTU\"",
             node->node, detour->through->node);
}

static void on_session_end(struct peer_node *node, uint64_t now_ms)
{
    struct detour *detour = &node->detour;
    if (detour->direct_ms == 0) {
        detour->breaks = detour->is_proven ? detour->breaks > 0 : detour->breaks;
        return;
    }
    /* A node ends sessions by itself until it has recorded the other one's data format. */
    if (node->sends > node->peers->own.settings.format || node->format < node->peers->sends)
        return;
    detour->breaks = is_young(node, now_ms) ? detour->breaks + 1 : 1;
    struct peer_node *third = detour->breaks >= BREAKS_TO_AVOID ? find_third(node) : NULL;
    if (third == NULL)
        return;
    take_way(node, third);
    detour->tried = third->node;
    detour->try_ms = detour->avoid_ms = now_ms + AVOID_MS;
    node->hello_due = true;
}

void detour_on_connection(struct peer_node *node)
{
    node->detour.is_dialled = node->connected;
    node->detour.is_proven = false;
    node->detour.probes.frames = 0;
    if (!node->alive && node->connected && !detour_avoids(node, node->detour.boot))
        try_direct(node);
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
        probe(node, now_ms);
        if (through == NULL || !detour->is_proven || !detour->has_proven ||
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

/* --- probes --- */

static void send_probe(struct peer_node *node, uint64_t now_ms)
{
    static const uint8_t filler[PROBE_BYTES];
    struct peer_wire *wire = node->peers->wire;
    struct probes *probes = &node->detour.probes;
    while (probes->frames < PROBE_FRAMES && peer_wire_ready(wire, node->node)) {
        const struct span body =
            span_of(filler, ++probes->frames == PROBE_FRAMES ? PROBE_BYTES : 1);
        uint8_t *room = peer_wire_room(wire, node->node, peer_frame_bytes_max(body.len));
        probes->number = max_u64(probes->number, PROBE_NONE) + 1;
        probes->sent_ms = now_ms;
        peer_wire_send(wire, node->node,
                       peer_session_seal_probe(&node->session, probes->number, body, room), false);
    }
}

/* Sends or judges the probe of the direct link. A direct session is probed only if a third node
 * could take over: otherwise small messages that pass are better than none. */
static void probe(struct peer_node *node, uint64_t now_ms)
{
    struct detour *detour = &node->detour;
    const struct probes *probes = &detour->probes;
    if (!node->has_told)
        return;
    if (detour->through == NULL) {
        if (probes->frames < PROBE_FRAMES && detour->breaks > 0 && is_young(node, now_ms) &&
            find_third(node) != NULL)
            send_probe(node, now_ms);
        return;
    }
    if (!detour->is_dialled || detour->is_proven)
        return;
    if (probes->frames == PROBE_FRAMES && probes->told == probes->number)
        detour->is_proven = node->gossip_due = true;
    else if (probes->frames > 0 && now_ms >= probes->sent_ms + probe_ms(node))
        peer_wire_redial(node->peers->wire, node->node);
    else
        send_probe(node, now_ms);
}

void detour_on_probe(struct peer_node *node, struct peer_source *source,
                     const struct peer_head *head)
{
    if (!node->alive || head->session != node->session.id_in)
        return;
    peer_source_believe(source);
    node->detour.probes.heard = head->number;
    node->gossip_due = true;
}

/* Returns the next neighbour in turn that says that it reaches the node, or NULL. */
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
