/* Connections made to this node: strangers until they prove to be peers. */
#include "netd/peers/wire.h"

#include <netinet/tcp.h>
#include <stdlib.h>
#include <sys/random.h>

#include "common/address.h"
#include "common/assert.h"
#include "netd/peers/wire_internal.h"

#define STRANGER_MS 5000u
#define BACKLOG     1024
/* At most so many are accepted in 1 ms: during a flood the loop must have time for other work. */
#define ACCEPTS_MAX  32u
#define LENGTH_BYTES 4u
/* The same for handshakes of strangers: a recorded hello costs 0.2 ms, because its proof is right.
 */
#define PROVING_MAX 4u
/* So much of a connection's buffer stays when it is empty. */
#define READ_KEEP_BYTES (256u << 10)
/* Bytes that nobody acknowledges for so long mean that the connection is dead. */
#define USER_TIMEOUT_MS_MIN 2000u
/* Half the time for which Linux delays an acknowledgement at least. */
#define BUSY_MS 20u

struct peer_source {
    struct peer_wire *wire;
    TAILQ_ENTRY(peer_source) others; /* of its standing */
    enum standing standing;
    uv_tcp_t tcp;
    uint64_t since_ms; /* of its standing */
    uint64_t read_ms;  /* of the last read */
    bool closing, busy;
    struct peer_tls *tls; /* NULL before the first bytes */
    struct buf in;        /* frames */
    struct buf answer;    /* to a node that joins, as TLS sends it */
    uv_write_t write;
    char address[ADDRESS_TEXT_LEN];
};

static enum err listen_on(struct peer_wire *wire, const char *address);
static void on_connection(uv_stream_t *listener, int status);
static void accept_one(struct peer_wire *wire);
static void accept_more(uv_timer_t *timer);
static void rise(struct peer_source *source, enum standing standing);
static void make_place(struct peer_wire *wire);
static void allocate(uv_handle_t *handle, size_t suggested, uv_buf_t *ret_buf);
static void on_read(uv_stream_t *stream, ssize_t len, const uv_buf_t *buf);
static void delay_acks(struct peer_source *source);
static bool take_sealed(struct peer_source *source, struct span bytes);
static bool take_frames(struct peer_source *source);
static void close_source(struct peer_source *source);
static void source_closed(uv_handle_t *handle);
static void listener_closed(uv_handle_t *handle);

enum err peer_wire_new(struct netd_env *env, const struct config *config, const struct log *log,
                       const struct peer_wire_callbacks *callbacks, struct peer_wire **ret_wire)
{
    uv_loop_t *loop = netd_env_loop(env);
    struct peer_wire *wire = calloc(1, sizeof *wire);
    ASSERT(wire != NULL);
    *wire = (struct peer_wire){
        .loop = loop,
        .log = log,
        .callbacks = *callbacks,
        .keys = peer_tls_keys_new(
            span_str(config->cluster.secret), span_str(config->cluster.old_secret),
            span_str(config->cluster.name), config->node.index, PEER_KEY_BYTES_MAX),
        .user_timeout_ms =
            (unsigned)min_u64(config->heartbeat.timeout_ms,
                              max_u64(USER_TIMEOUT_MS_MIN, 2 * config->heartbeat.interval_ms)),
    };
    for (unsigned i = 0; i <= SOURCE_BELIEVED; i++)
        TAILQ_INIT(&wire->sources[i].list);
    wire->unproven_max = PEER_STRANGERS_MAX;
    ASSERT(getrandom(&wire->hash_seed, sizeof wire->hash_seed, 0) == sizeof wire->hash_seed);
    /* Untouched pages cost nothing. */
    wire->dials = calloc(NODE_COUNT_MAX + config->network.peers.count, sizeof *wire->dials);
    ASSERT(wire->dials != NULL);
    wire->seeds = wire->dials + NODE_COUNT_MAX;
    wire->seed_count = config->network.peers.count;
    int error = uv_tcp_init(loop, &wire->listener);
    ASSERT(error == 0);
    uv_timer_init(loop, &wire->accept_timer);
    wire->listener.data = wire->accept_timer.data = wire;
    wire->open_handles = 2;
    if (listen_on(wire, config->network.cluster_address) != ERR_OK) {
        peer_wire_close(wire);
        return ERR_IO;
    }
    *ret_wire = wire;
    return ERR_OK;
}

static enum err listen_on(struct peer_wire *wire, const char *address)
{
    struct sockaddr_storage at;
    socklen_t len;
    ASSERT(address_parse(address, &at, &len)); /* as config.c did */
    int error = uv_tcp_bind(&wire->listener, (struct sockaddr *)&at, 0);
    if (error == 0)
        error = uv_listen((uv_stream_t *)&wire->listener, BACKLOG, on_connection);
    if (error == 0)
        return ERR_OK;
    log_error(wire->log, "peers.listen_failed", "address=\"%s\" error=\"%s\"", address,
              uv_strerror(error));
    return ERR_IO;
}

void peer_wire_close(struct peer_wire *wire)
{
    ASSERT(!wire->closing);
    wire->closing = true;
    for (unsigned i = 0; i <= SOURCE_BELIEVED; i++) {
        struct peer_source *source;
        while ((source = TAILQ_FIRST(&wire->sources[i].list)) != NULL)
            close_source(source);
    }
    for (uint32_t node = 0; node < wire->node_count; node++)
        dial_close(&wire->dials[node]);
    for (unsigned i = 0; i < wire->seed_count; i++)
        dial_close(&wire->seeds[i]);
    uv_close((uv_handle_t *)&wire->listener, listener_closed);
    uv_close((uv_handle_t *)&wire->accept_timer, listener_closed);
}

static void listener_closed(uv_handle_t *handle)
{
    wire_handle_closed(handle->data);
}

void peer_wire_tick(struct peer_wire *wire)
{
    uint64_t now_ms = uv_now(wire->loop);
    for (unsigned i = 0; i < SOURCE_BELIEVED; i++) {
        struct peer_source *source;
        while ((source = TAILQ_FIRST(&wire->sources[i].list)) != NULL &&
               now_ms - source->since_ms > STRANGER_MS)
            close_source(source);
    }
    for (uint32_t node = 0; node < wire->node_count; node++)
        dial_tick(&wire->dials[node], now_ms);
    for (unsigned i = 0; i < wire->seed_count; i++) {
        if (wire->seeds[i].state != DIAL_IDLE)
            dial_tick(&wire->seeds[i], now_ms);
    }
}

void peer_wire_ask(struct peer_wire *wire, unsigned seed, const struct config_peer *name)
{
    struct dial *dial = &wire->seeds[seed];
    if (dial->wire == NULL)
        dial_init(dial, wire, seed, true);
    dial->peer = name;
    dial_tick(dial, uv_now(wire->loop));
}

void peer_wire_get_stats(const struct peer_wire *wire, struct peer_wire_stats *ret_stats)
{
    *ret_stats = wire->stats;
}

/* --- Accepting --- */

static void on_connection(uv_stream_t *listener, int status)
{
    struct peer_wire *wire = listener->data;
    if (status != 0) {
        log_warn(wire->log, "peers.accept_failed", "error=\"%s\"", uv_strerror(status));
        return;
    }
    uint64_t now_ms = uv_now(wire->loop);
    if (wire->accepting_ms != now_ms)
        wire->accepted = 0;
    wire->accepting_ms = now_ms;
    /* libuv takes no further connection until this one is accepted. */
    if (wire->accepted++ < ACCEPTS_MAX)
        accept_one(wire);
    else
        uv_timer_start(&wire->accept_timer, accept_more, 1, 0);
}

static void accept_more(uv_timer_t *timer)
{
    struct peer_wire *wire = timer->data;
    on_connection((uv_stream_t *)&wire->listener, 0);
}

static void accept_one(struct peer_wire *wire)
{
    struct peer_source *source = calloc(1, sizeof *source);
    ASSERT(source != NULL);
    int error = uv_tcp_init(wire->loop, &source->tcp);
    ASSERT(error == 0);
    source->wire = wire;
    source->tcp.data = source;
    source->since_ms = uv_now(wire->loop);
    TAILQ_INSERT_TAIL(&wire->sources[SOURCE_STRANGER].list, source, others);
    wire->sources[SOURCE_STRANGER].count++;
    wire->stats.connections++;
    wire->open_handles++;
    struct sockaddr_storage address = {0};
    int len = sizeof address;
    error = uv_accept((uv_stream_t *)&wire->listener, (uv_stream_t *)&source->tcp);
    if (error == 0)
        error = uv_tcp_getpeername(&source->tcp, (struct sockaddr *)&address, &len);
    address_print((struct sockaddr *)&address, false, source->address);
    if (error == 0)
        error = uv_read_start((uv_stream_t *)&source->tcp, allocate, on_read);
    if (error != 0)
        close_source(source);
    else if (wire_is_neighbour(wire, (struct sockaddr *)&address))
        rise(source, SOURCE_NEIGHBOUR);
    make_place(wire);
}

/* If there are too many unproven connections, the oldest one closes of the standing that has the
 * most. So a flood of one kind closes only its own connections. */
static void make_place(struct peer_wire *wire)
{
    struct sources *most = &wire->sources[0];
    unsigned count = 0;
    for (unsigned i = 0; i < SOURCE_BELIEVED; i++) {
        count += wire->sources[i].count;
        if (wire->sources[i].count > most->count)
            most = &wire->sources[i];
    }
    if (count > wire->unproven_max)
        close_source(TAILQ_FIRST(&most->list));
}

/* To a higher standing, with new time to prove itself. */
static void rise(struct peer_source *source, enum standing standing)
{
    struct sources *from = &source->wire->sources[source->standing];
    struct sources *to = &source->wire->sources[standing];
    TAILQ_REMOVE(&from->list, source, others);
    from->count--;
    source->standing = standing;
    source->since_ms = uv_now(source->wire->loop);
    TAILQ_INSERT_TAIL(&to->list, source, others);
    to->count++;
}

void peer_source_believe(struct peer_source *source)
{
    if (source->standing == SOURCE_BELIEVED)
        return;
    struct sockaddr_storage address = {0};
    int len = sizeof address;
    rise(source, SOURCE_BELIEVED);
    wire_tune(source->wire, &source->tcp);
    if (uv_tcp_getpeername(&source->tcp, (struct sockaddr *)&address, &len) == 0)
        wire_add_neighbour(source->wire, (struct sockaddr *)&address);
}

uint32_t peer_source_node(const struct peer_source *source)
{
    return peer_tls_node(source->tls);
}

bool peer_source_joins(const struct peer_source *source)
{
    return peer_tls_joins(source->tls);
}

bool peer_source_answer(struct peer_source *source, struct span bytes)
{
    if (source->answer.len > 0)
        return false;
    struct buf plain = {0};
    store_u32(buf_extend(&plain, LENGTH_BYTES), (uint32_t)bytes.len);
    buf_append_span(&plain, bytes);
    peer_tls_give(source->tls, buf_span(&plain), &source->answer);
    buf_release(&plain);
    uv_buf_t sealed = uv_buf_init((char *)source->answer.ptr, (unsigned)source->answer.len);
    return uv_write(&source->write, (uv_stream_t *)&source->tcp, &sealed, 1, NULL) == 0;
}

const char *peer_source_address(const struct peer_source *source)
{
    return source->address;
}

/* --- Reading --- */

static void allocate(uv_handle_t *handle, size_t suggested, uv_buf_t *ret_buf)
{
    (void)suggested;
    struct peer_source *source = handle->data;
    struct peer_wire *wire = source->wire;
    if (wire->proving_ms != uv_now(wire->loop))
        wire->proving = 0;
    wire->proving_ms = uv_now(wire->loop);
    if (source->tls == NULL && source->standing == SOURCE_STRANGER && wire->proving >= PROVING_MAX)
        *ret_buf = uv_buf_init(NULL, 0); /* the next turn tells of it again */
    else
        *ret_buf = uv_buf_init((char *)wire->sealed, sizeof wire->sealed);
}

static void on_read(uv_stream_t *stream, ssize_t len, const uv_buf_t *buf)
{
    struct peer_source *source = stream->data;
    if (len == 0 || len == UV_ENOBUFS)
        return;
    if (len < 0 || !take_sealed(source, span_of(buf->base, (size_t)len)) || !take_frames(source))
        close_source(source);
    else if (source->standing == SOURCE_BELIEVED)
        delay_acks(source);
}

/* Nothing is sent on this connection, so Linux acknowledges each frame with a packet of its own,
 * before the read returns. While frames come quickly, it is told to do that for every second one.
 * It forgets that after a pause. */
static void delay_acks(struct peer_source *source)
{
    uint64_t now_ms = uv_now(source->wire->loop);
    bool busy = now_ms - source->read_ms < BUSY_MS;
    int fd, quick = 0;
    if (busy && !source->busy && uv_fileno((uv_handle_t *)&source->tcp, &fd) == 0)
        (void)setsockopt(fd, IPPROTO_TCP, TCP_QUICKACK, &quick, sizeof quick);
    source->busy = busy;
    source->read_ms = now_ms;
}

static bool take_sealed(struct peer_source *source, struct span bytes)
{
    const struct peer_wire_callbacks *callbacks = &source->wire->callbacks;
    if (source->tls == NULL) {
        source->wire->proving += source->standing == SOURCE_STRANGER;
        source->tls = peer_tls_listen(source->wire->keys);
    }
    struct buf out = {0};
    enum peer_refusal refusal = peer_tls_take(source->tls, bytes, &source->in, &out);
    uv_buf_t answer = uv_buf_init((char *)out.ptr, (unsigned)out.len);
    /* The first bytes on this way fit the socket. */
    bool sent =
        out.len == 0 || uv_try_write((uv_stream_t *)&source->tcp, &answer, 1) == (int)answer.len;
    buf_release(&out);
    if (refusal != PEER_OK)
        callbacks->on_denied(callbacks->ctx, source->address, PEER_NOBODY, refusal, bytes);
    else if (peer_tls_open(source->tls) && source->standing < SOURCE_GREETED)
        rise(source, SOURCE_GREETED);
    return refusal == PEER_OK && sent;
}

/* All whole frames that are there; what is left of the next one moves to the front. */
static bool take_frames(struct peer_source *source)
{
    const struct peer_wire_callbacks *callbacks = &source->wire->callbacks;
    size_t at = 0;
    bool go_on = true;
    while (go_on && source->in.len - at >= LENGTH_BYTES) {
        size_t len = load_u32(source->in.ptr + at);
        size_t max =
            source->standing == SOURCE_BELIEVED ? PEER_FRAME_BYTES_MAX : PEER_HELLO_BYTES_MAX;
        if (len > max || len <= PEER_HEAD_BYTES)
            go_on = callbacks->on_frame(callbacks->ctx, source, (struct span){0}) && false;
        else if (source->in.len - at - LENGTH_BYTES < len)
            break;
        else
            go_on = callbacks->on_frame(callbacks->ctx, source,
                                        span_of(source->in.ptr + at + LENGTH_BYTES, len));
        at += LENGTH_BYTES + len;
        /* A callback that closed the wire has closed this, too. */
        go_on = go_on && !source->closing;
    }
    if (!go_on)
        return false;
    buf_consume(&source->in, at);
    if (source->in.len == 0)
        buf_clear(&source->in, READ_KEEP_BYTES);
    return true;
}

static void close_source(struct peer_source *source)
{
    if (source->closing)
        return;
    struct peer_wire *wire = source->wire;
    source->closing = true;
    wire->stats.connections--;
    wire->stats.strangers += source->standing != SOURCE_BELIEVED &&
                             !(source->tls != NULL && peer_tls_has_told(source->tls));
    wire->sources[source->standing].count--;
    TAILQ_REMOVE(&wire->sources[source->standing].list, source, others);
    if (!wire->closing)
        wire->callbacks.on_source_lost(wire->callbacks.ctx, source);
    uv_close((uv_handle_t *)&source->tcp, source_closed);
}

static void source_closed(uv_handle_t *handle)
{
    struct peer_source *source = handle->data;
    struct peer_wire *wire = source->wire;
    buf_release(&source->in);
    buf_release(&source->answer);
    peer_tls_free(source->tls);
    free(source);
    wire_handle_closed(wire);
}
