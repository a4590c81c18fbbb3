/* The connections that this node makes: names, tries, frames out. */
#include <stdio.h>
#include <sys/socket.h>

#include "common/assert.h"
#include "netd/peers/wire_internal.h"

/* A try to connect. A SYN that is lost is sent again after a second at the earliest: a new try is
 * as quick, and asks the name again. */
#define DIAL_MS      1000u
#define PAUSE_MS_MIN 100u
#define PAUSE_MS_MAX 1000u
/* A node away for so long is tried less often: it dials too, and is answered at once when it does.
 */
#define AWAY_MS       60000u
#define AWAY_PAUSE_MS 5000u
#define RESOLVE_MAX   2u /* lookups at a time: the pool has four threads, and a lookup may hang */
/* After so long what the name meant last is tried meanwhile: without its servers a lookup hangs for
 * 10 s and more, and a network that is whole again shouldn't wait for that. */
#define RESOLVE_MS   500u
#define WARN_MS      60000u
#define WARNINGS_MAX 3u /* of all names in that time: many of them mostly have one cause */
/* A node that was reached may have to find us first, which takes a round of its own. */
#define PATIENCE_MS  30000u
#define LENGTH_BYTES 4u

static void begin_round(struct dial *dial);
static bool wants_look_up(struct dial *dial);
static void look_up(struct dial *dial);
static void on_resolved(uv_getaddrinfo_t *request, int status, struct addrinfo *list);
static void take_addresses(struct dial *dial, const struct addrinfo *list);
static void warn_of_name(struct dial *dial, const char *error);
static void connect_next(struct dial *dial);
static void on_connect(uv_connect_t *request, int status);
static void connected(struct dial *dial);
static void allocate(uv_handle_t *handle, size_t suggested, uv_buf_t *ret_buf);
static void on_read(uv_stream_t *stream, ssize_t len, const uv_buf_t *buf);
static void prove(struct dial *dial, struct span bytes);
static void on_found(struct dial *dial, uint32_t node);
static void on_denied(struct dial *dial, enum peer_refusal refusal);
static void on_written(uv_write_t *request, int status);
static void hang_up(struct dial *dial);
static void on_closed(uv_handle_t *handle);
static bool is_away(const struct dial *dial);
static void enter(struct dial *dial, enum dial_state state);

void dial_init(struct dial *dial, struct peer_wire *wire, uint32_t node, bool is_seed)
{
    *dial = (struct dial){.wire = wire,
                          .node = node,
                          .is_seed = is_seed,
                          .expected = is_seed ? PEER_WHO : node,
                          .connected_ms = uv_now(wire->loop)};
    dial->resolve.data = dial->tcp.data = dial->connect.data = dial->write.data = dial;
}

void peer_wire_dial(struct peer_wire *wire, uint32_t node, const struct config_peer *name)
{
    struct dial *dial = &wire->dials[node];
    if (dial->wire == NULL)
        dial_init(dial, wire, node, false);
    dial->peer = name;
    dial->named_count = dial->heard_count = 0;
    dial->pause_ms = 0;
    wire->node_count = (uint32_t)max_u64(wire->node_count, node + 1);
    /* All nodes may come at once. */
    wire->unproven_max = (unsigned)max_u64(wire->unproven_max, 2 * wire->node_count);
}

void peer_wire_redial(struct peer_wire *wire, uint32_t node)
{
    wire->dials[node].unwanted = wire->dials[node].state == DIAL_CONNECTED;
}

void dial_tick(struct dial *dial, uint64_t now_ms)
{
    if (dial->wire == NULL)
        return;
    switch (dial->state) {
    case DIAL_IDLE:
        if (now_ms - dial->since_ms < dial->pause_ms && !dial->is_retry)
            return;
        if (dial->address_next < dial->address_count && !dial->late)
            connect_next(dial);
        else if (wants_look_up(dial))
            look_up(dial);
        else
            begin_round(dial);
        return;
    case DIAL_CONNECTING:
    case DIAL_PROVING:
        if (now_ms - dial->since_ms >= DIAL_MS) {
            dial->pause_ms = is_away(dial) ? AWAY_PAUSE_MS : 0; /* it has waited long enough */
            hang_up(dial);
        }
        return;
    case DIAL_RESOLVING:
        if (now_ms - dial->since_ms >= RESOLVE_MS)
            begin_round(dial);
        return;
    case DIAL_CONNECTED:
        if (dial->unwanted)
            hang_up(dial);
        return;
    case DIAL_CLOSING:
        return;
    }
}

void peer_wire_hurry(struct peer_wire *wire, uint32_t node)
{
    struct dial *dial = &wire->dials[node];
    dial->pause_ms = 0;
    dial_tick(dial, uv_now(wire->loop));
}

void dial_close(struct dial *dial)
{
    if (dial->looking_up)
        (void)uv_cancel((uv_req_t *)&dial->resolve);
    hang_up(dial);
}

static void enter(struct dial *dial, enum dial_state state)
{
    dial->state = state;
    dial->is_retry &= state == DIAL_IDLE;
    dial->since_ms = uv_now(dial->wire->loop);
}

/* After a try that failed. */
static void pause_longer(struct dial *dial)
{
    dial->pause_ms = min_u64(max_u64(2 * dial->pause_ms, PAUSE_MS_MIN),
                             is_away(dial) ? AWAY_PAUSE_MS : PAUSE_MS_MAX);
}

static bool is_away(const struct dial *dial)
{
    return uv_now(dial->wire->loop) - dial->connected_ms >= AWAY_MS;
}

/* --- Addresses --- */

/* If there is no address, the next tick tries again. */
static void begin_round(struct dial *dial)
{
    addresses_collect(dial);
    dial->late = false;
    dial->expected = dial->is_seed ? PEER_WHO : dial->node;
    if (dial->address_count > 0)
        connect_next(dial);
}

/* Before a round; not where the answer is here already, or under way, or too many are asked. */
static bool wants_look_up(struct dial *dial)
{
    return dial->peer != NULL && !dial->late && !addresses_take_literal(dial) &&
           !dial->looking_up && dial->wire->resolving < RESOLVE_MAX;
}

static void look_up(struct dial *dial)
{
    char port[8];
    snprintf(port, sizeof port, "%u", dial->peer->port);
    struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
    enter(dial, DIAL_RESOLVING);
    int error = uv_getaddrinfo(dial->wire->loop, &dial->resolve, on_resolved, dial->peer->host,
                               port, &hints);
    ASSERT(error == 0);
    dial->looking_up = true;
    dial->wire->resolving++;
    dial->wire->open_handles++;
}

static void on_resolved(uv_getaddrinfo_t *request, int status, struct addrinfo *list)
{
    struct dial *dial = request->data;
    struct peer_wire *wire = dial->wire;
    wire->resolving--;
    dial->looking_up = false;
    if (!wire->closing && status == 0)
        take_addresses(dial, list);
    else if (!wire->closing)
        warn_of_name(dial, uv_strerror(status)); /* its server may be down while the node isn't */
    uv_freeaddrinfo(list);
    if (dial->state == DIAL_RESOLVING) {
        enter(dial, DIAL_IDLE);
        if (!wire->closing)
            begin_round(dial);
        if (dial->state == DIAL_IDLE)
            pause_longer(dial);
    }
    /* Others may have waited for their turn to ask. */
    for (uint32_t node = 0;
         !wire->closing && wire->resolving < RESOLVE_MAX && node < wire->node_count; node++)
        dial_tick(&wire->dials[node], uv_now(wire->loop));
    wire_handle_closed(wire);
}

static void take_addresses(struct dial *dial, const struct addrinfo *list)
{
    dial->named_count = 0;
    for (const struct addrinfo *at = list; at != NULL; at = at->ai_next) {
        if (dial->named_count < PEER_ADDRESSES_MAX && at->ai_addrlen <= sizeof *dial->named)
            memcpy(&dial->named[dial->named_count++], at->ai_addr, at->ai_addrlen);
    }
    /* A connection that holds asks anew when it ends. */
    dial->late = dial->state != DIAL_RESOLVING && dial->state != DIAL_CONNECTED;
    dial->warned_ms = 0;
}

static void warn_of_name(struct dial *dial, const char *error)
{
    struct peer_wire *wire = dial->wire;
    uint64_t now_ms = uv_now(wire->loop);
    if (dial->warned_ms != 0 && now_ms - dial->warned_ms < WARN_MS)
        return;
    dial->warned_ms = now_ms;
    if (now_ms - wire->warnings_since_ms >= WARN_MS) {
        wire->warnings_since_ms = now_ms;
        wire->warnings = 0;
    }
    if (wire->warnings >= WARNINGS_MAX) {
        wire->warnings_quiet++;
        return;
    }
    wire->warnings++;
    log_warn(wire->log, "peer.name_unknown", "node=%u name=\"%s\" error=\"%s\" quiet=%u",
             dial->node, dial->peer->host, error, wire->warnings_quiet);
    wire->warnings_quiet = 0;
}

/* --- Connections --- */

static void connect_next(struct dial *dial)
{
    const struct sockaddr *address =
        (const struct sockaddr *)&dial->addresses[dial->address_next++];
    address_print(address, true, dial->address);
    int error = uv_tcp_init(dial->wire->loop, &dial->tcp);
    ASSERT(error == 0);
    dial->tcp.data = dial;
    dial->wire->open_handles++;
    enter(dial, DIAL_CONNECTING);
    error = uv_tcp_connect(&dial->connect, &dial->tcp, address, on_connect);
    if (error != 0) {
        pause_longer(dial);
        hang_up(dial);
    }
}

static void on_connect(uv_connect_t *request, int status)
{
    struct dial *dial = request->data;
    if (dial->state != DIAL_CONNECTING)
        return; /* given up meanwhile */
    struct peer_wire *wire = dial->wire;
    if (status == 0) {
        wire_tune(wire, &dial->tcp);
        status = uv_read_start((uv_stream_t *)&dial->tcp, allocate, on_read);
    }
    if (status != 0) {
        log_debug(wire->log, "peer.unreachable", "node=%u address=\"%s\" error=\"%s\"", dial->node,
                  dial->address, uv_strerror(status));
        bool named = !dial->is_seed && !addresses_is_hint(dial);
        pause_longer(dial);
        hang_up(dial);
        if (status == UV_ECONNREFUSED && named)
            wire->callbacks.on_refused(wire->callbacks.ctx, dial->node);
        return;
    }
    enter(dial, DIAL_PROVING);
    dial->tls = peer_tls_dial(wire->keys, dial->expected, dial->secret);
    prove(dial, (struct span){0});
}

static void connected(struct dial *dial)
{
    struct peer_wire *wire = dial->wire;
    enter(dial, DIAL_CONNECTED);
    dial->connected_ms = dial->since_ms;
    dial->late = false;
    wire->callbacks.on_connected(wire->callbacks.ctx, dial->node);
}

static void allocate(uv_handle_t *handle, size_t, uv_buf_t *ret_buf)
{
    struct dial *dial = handle->data;
    *ret_buf = uv_buf_init((char *)dial->wire->sealed, sizeof dial->wire->sealed);
}

static void on_read(uv_stream_t *stream, ssize_t len, const uv_buf_t *)
{
    struct dial *dial = stream->data;
    if (len > 0) {
        prove(dial, span_of(dial->wire->sealed, (size_t)len));
    } else if (len < 0) {
        if (dial->state == DIAL_PROVING)
            pause_longer(dial);
        hang_up(dial);
    }
}

/* --- TLS --- */

/* Takes what came back: the other half of the handshake, and the node's index if PEER_WHO has asked
 * for it. After that nothing comes but its end. */
static void prove(struct dial *dial, struct span bytes)
{
    struct buf said = {0}, out = {0};
    enum peer_refusal refusal = peer_tls_take(dial->tls, bytes, &said, &out);
    uv_buf_t answer = uv_buf_init((char *)out.ptr, (unsigned)out.len);
    bool proving = dial->state == DIAL_PROVING;
    /* The first bytes on this way fit the socket. */
    bool sent = out.len == 0 ||
                (proving && uv_try_write((uv_stream_t *)&dial->tcp, &answer, 1) == (int)out.len);
    bool tells = dial->expected == PEER_WHO && said.len == sizeof(uint32_t);
    uint32_t node = tells ? load_u32(said.ptr) : dial->expected;
    bool good = refusal == PEER_OK && sent && (said.len == 0 || tells);
    bool proved = proving && peer_tls_open(dial->tls) && node < NODE_COUNT_MAX;
    buf_release(&said);
    buf_release(&out);
    if (!good && proving) {
        on_denied(dial, refusal);
    } else if (!good) {
        hang_up(dial);
        dial->secret = 0;
    } else if (proved && dial->expected != PEER_WHO) {
        connected(dial);
    } else if (proved) {
        on_found(dial, node);
    }
}

/* A hint isn't reported, because the node would then count as moved. Its own hints lead to it. */
static void on_found(struct dial *dial, uint32_t node)
{
    const struct peer_wire_callbacks *callbacks = &dial->wire->callbacks;
    const bool is_hint = addresses_is_hint(dial);
    char address[ADDRESS_TEXT_LEN];
    memcpy(address, dial->address, sizeof address);
    pause_longer(dial);
    hang_up(dial);
    if (!is_hint)
        callbacks->on_found(callbacks->ctx, node, address);
}

/* The address is tried with each secret, and then asked who is there. Each of these tries follows
 * without a pause. */
static void on_denied(struct dial *dial, enum peer_refusal refusal)
{
    const struct peer_wire *wire = dial->wire;
    const uint32_t expected = dial->expected;
    dial->secret = (dial->secret + 1) % peer_tls_secrets(wire->keys);
    const bool is_unproven = dial->secret == 0 && expected != PEER_WHO;
    if (is_unproven)
        wire->callbacks.on_denied(wire->callbacks.ctx, dial->address, dial->node, refusal,
                                  (struct span){0});
    const bool asks = is_unproven && !addresses_is_in_use(wire, addresses_current(dial));
    pause_longer(dial);
    hang_up(dial);
    if (dial->secret != 0 || asks) {
        dial->expected = asks ? PEER_WHO : expected;
        dial->address_next--;
        dial->is_retry = true;
    }
}

/* --- The right address --- */

const struct sockaddr *peer_wire_judge(struct peer_wire *wire, uint32_t node, bool alive)
{
    struct dial *dial = &wire->dials[node];
    uint64_t now_ms = uv_now(wire->loop);
    if (dial->state != DIAL_CONNECTED || dial->proven)
        return NULL;
    bool hinted = peer_wire_by_hint(wire, node);
    dial->proven = alive;
    if (dial->proven) {
        addresses_on_proven(dial);
        return hinted ? (const struct sockaddr *)addresses_current(dial) : NULL;
    }
    if ((wire->callbacks.hints != NULL || peer_wire_by_heard(wire, node)) &&
        now_ms - dial->since_ms >= PATIENCE_MS) {
        log_debug(wire->log, "peer.doubted", "node=%u address=\"%s\"", node, dial->address);
        hang_up(dial);
    }
    return NULL;
}

/* The connection goes, and with it what was on its way; the next try comes after the pause. */
static void hang_up(struct dial *dial)
{
    if (dial->state != DIAL_CONNECTING && dial->state != DIAL_PROVING &&
        dial->state != DIAL_CONNECTED)
        return;
    struct peer_wire *wire = dial->wire;
    bool was_connected = dial->state == DIAL_CONNECTED;
    if (dial->proven)
        dial->address_next = dial->address_count;
    /* A connection that has lasted is made again at once. One that hasn't is tried less and less
     * often. */
    if (was_connected && uv_now(wire->loop) - dial->since_ms >= PAUSE_MS_MAX)
        dial->pause_ms = 0;
    else if (was_connected)
        pause_longer(dial);
    if (was_connected)
        dial->connected_ms = uv_now(wire->loop);
    dial->proven = dial->unwanted = false;
    dial->expected = dial->is_seed ? PEER_WHO : dial->node;
    enter(dial, DIAL_CLOSING);
    dial->address[0] = '\0';
    uv_close((uv_handle_t *)&dial->tcp, on_closed);
    if (was_connected && !wire->closing)
        wire->callbacks.on_disconnected(wire->callbacks.ctx, dial->node);
}

static void on_closed(uv_handle_t *handle)
{
    struct dial *dial = handle->data;
    dial->writing = false;
    peer_tls_free(dial->tls);
    dial->tls = NULL;
    buf_release(&dial->out);
    buf_release(&dial->sealed);
    enter(dial, DIAL_IDLE);
    wire_handle_closed(dial->wire);
}

/* --- Frames --- */

bool peer_wire_ready(const struct peer_wire *wire, uint32_t node)
{
    const struct dial *dial = &wire->dials[node];
    return dial->state == DIAL_CONNECTED && !dial->writing;
}

uint8_t *peer_wire_room(struct peer_wire *wire, uint32_t node, size_t len)
{
    struct dial *dial = &wire->dials[node];
    ASSERT(peer_wire_ready(wire, node));
    dial->out.len = 0;
    return buf_reserve(&dial->out, LENGTH_BYTES + len) + LENGTH_BYTES;
}

void peer_wire_send(struct peer_wire *wire, uint32_t node, size_t len, bool later)
{
    struct dial *dial = &wire->dials[node];
    ASSERT(peer_wire_ready(wire, node) && LENGTH_BYTES + len <= dial->out.cap);
    store_u32(dial->out.ptr, (uint32_t)len);
    dial->out.len = LENGTH_BYTES + len;
    dial->sealed.len = 0;
    peer_tls_give(dial->tls, buf_span(&dial->out), &dial->sealed);
    uv_buf_t rest = uv_buf_init((char *)dial->sealed.ptr, (unsigned)dial->sealed.len);
    if (!later) {
        int written = uv_try_write((uv_stream_t *)&dial->tcp, &rest, 1);
        if (written > 0) {
            rest.base += written;
            rest.len -= (size_t)written;
        }
        if (rest.len == 0)
            return;
    }
    dial->writing = true;
    /* Errors, also those of uv_try_write, come to on_written. */
    int error = uv_write(&dial->write, (uv_stream_t *)&dial->tcp, &rest, 1, on_written);
    ASSERT(error == 0);
}

static void on_written(uv_write_t *request, int status)
{
    struct dial *dial = request->data;
    if (dial->state != DIAL_CONNECTED)
        return;
    dial->writing = false;
    if (status != 0) {
        hang_up(dial);
        return;
    }
    dial->wire->callbacks.on_ready(dial->wire->callbacks.ctx, dial->node);
}
