/* Links: an nng stream each (proto/stream.h), in the loop by a uv_poll handle. What
 * proto/messages.h calls a frame travels as one message of nng's pair protocol (proto/pair.h). */
#include "proto/link.h"

#include <errno.h>
#include <stdlib.h>

#include "common/assert.h"
#include "common/limits.h"
#include "proto/pair.h"
#include "proto/stream.h"

/* What one turn takes from a link before others get theirs; more where a frame is larger. */
#define READ_BYTES    (256u << 10)
#define REDIAL_MS_MIN 5u
#define REDIAL_MS_MAX 100u
/* Who connects to a listener and says no hello for so long makes room for the next one. */
#define HELLO_MS_MAX 1000u
/* A frame is cut before the message that would make it larger than this, but holds one at least: a
 * large one doesn't hold up those before it. */
#define FRAME_BYTES (4u << 20)
/* Capacity that an empty buffer keeps. */
#define KEEP_BYTES (1u << 20)

struct link {
    uv_loop_t *loop;
    struct link_callbacks callbacks;
    const struct log *log;
    char *path;
    uint64_t own_boot, peer_boot, pause_bytes;
    struct stream_listener *listener; /* NULL: this side dials, or met its peer */
    struct stream *stream;            /* NULL: not connected */
    bool up, over, closing;
    bool broken; /* nothing can be sent any more; what arrived may still be read */
    bool paused; /* frames wait until less is to go out */

    struct pair_reader reader;
    struct buf in;
    size_t in_used;   /* of in: handled */
    struct span rest; /* of the frame being handled, in `in`: messages not yet handled */

    /* Packed once, as they travel: the greeting with the first frame, and the head of every other.
     */
    struct buf hello, head;
    struct buf outbox, urgent;
    size_t outbox_sent;
    /* Of the frame that is going out: its head or the hello, and how much of the outbox. */
    struct span out_head;
    size_t out_body;

    uv_poll_t listen_poll, poll;
    uv_timer_t timer; /* the dialer's next try; a listener's patience with who connected */
    uint64_t redial_ms;
    int poll_events;
    unsigned handles; /* not yet closed */
};

static void pack_heads(struct link *link, const struct link_config *config);
static enum err listen_at(struct link *link);
static void dial(struct link *link);
static void dial_later(struct link *link);
static void on_redial(uv_timer_t *timer);
static void on_acceptable(uv_poll_t *poll, int status, int events);
static void on_silence(uv_timer_t *timer);
static void stop_listening(struct link *link);
static void connected(struct link *link, struct stream *stream);
static void lose(struct link *link);
static void end_link(struct link *link, const char *why);
static void disconnect(struct link *link);
static void disconnected(uv_handle_t *handle);
static void on_poll(uv_poll_t *poll, int status, int events);
static void watch(struct link *link);
static void receive(struct link *link);
static void handle_frames(struct link *link);
static enum err take_frame(struct link *link);
static enum err handle_messages(struct link *link);
static bool must_pause(struct link *link);
static void handle_hello(struct link *link);
static void push(struct link *link);
static size_t unsent(const struct link *link);
static void put_first(struct link *link);
static bool begin_frame(struct link *link);
static size_t frame_len(struct span messages);
static void note_sent(struct link *link, size_t len);
static void handle_closed(uv_handle_t *handle);
static void free_link(struct link *link);

enum err link_open(uv_loop_t *loop, const struct link_config *config,
                   const struct link_callbacks *callbacks, struct link **ret_link)
{
    if (strlen(config->path) > IPC_PATH_LEN_MAX || config->path[0] != '/') {
        log_error(config->log, "link.path_invalid", "path=\"%s\" bytes_max=%u", config->path,
                  IPC_PATH_LEN_MAX);
        return ERR_INVALID;
    }
    struct link *link = calloc(1, sizeof *link);
    ASSERT(link != NULL);
    link->loop = loop;
    link->callbacks = *callbacks;
    link->log = config->log;
    link->own_boot = config->own_boot;
    link->peer_boot = config->peer_boot;
    link->pause_bytes = config->pause_bytes;
    link->path = strdup(config->path);
    ASSERT(link->path != NULL);
    pack_heads(link, config);
    enum err err = config->listen ? listen_at(link) : ERR_OK;
    if (err != ERR_OK) {
        free_link(link);
        return err;
    }
    ASSERT(uv_timer_init(loop, &link->timer) == 0);
    link->timer.data = link;
    link->handles++;
    if (!config->listen)
        dial(link);
    *ret_link = link;
    return ERR_OK;
}

struct buf *link_outbox(struct link *link)
{
    return &link->outbox;
}

struct buf *link_urgent(struct link *link)
{
    return &link->urgent;
}

void link_flush(struct link *link)
{
    if (link->stream == NULL || (link->poll_events & UV_WRITABLE) != 0)
        return;
    push(link);
    watch(link);
}

bool link_flushed(const struct link *link)
{
    return link->out_head.len == 0 && unsent(link) == 0;
}

bool link_is_up(const struct link *link)
{
    return link->up && !link->over;
}

void link_close(struct link *link)
{
    ASSERT(!link->closing);
    link->closing = link->over = true;
    stop_listening(link);
    disconnect(link);
    uv_close((uv_handle_t *)&link->timer, handle_closed);
}

static void pack_heads(struct link *link, const struct link_config *config)
{
    struct frame_head head = {
        .version = PROTO_VERSION, .from_boot = config->own_boot, .to_boot = config->peer_boot};
    struct msg_link_hello hello = {.index = config->own_index,
                                   .version = span_str(SIERRADB_VERSION)};
    buf_append_zeros(&link->head, PAIR_HEAD_BYTES);
    frame_pack_head(&link->head, &head);
    buf_append_span(&link->hello, pair_greeting());
    buf_append_span(&link->hello, buf_span(&link->head));
    msg_pack_link_hello(&link->hello, &hello);
    pair_head(link->hello.ptr + PAIR_GREETING_BYTES,
              link->hello.len - PAIR_GREETING_BYTES - PAIR_HEAD_BYTES);
}

/* --- Meeting: until the first hello either side just tries again --- */

static enum err listen_at(struct link *link)
{
    const char *why;
    enum err err = stream_listen(link->path, &link->listener, &why);
    if (err != ERR_OK) {
        log_error(link->log, "link.open_failed", "path=\"%s\" error=\"%s\"", link->path, why);
        return err;
    }
    ASSERT(uv_poll_init(link->loop, &link->listen_poll, stream_listener_fd(link->listener)) == 0);
    link->listen_poll.data = link;
    link->handles++;
    ASSERT(uv_poll_start(&link->listen_poll, UV_READABLE, on_acceptable) == 0);
    return ERR_OK;
}

static void dial(struct link *link)
{
    struct stream *stream;
    const char *why;
    if (stream_dial(link->path, &stream, &why) == ERR_OK)
        connected(link, stream);
    else
        dial_later(link);
}

static void dial_later(struct link *link)
{
    link->redial_ms =
        link->redial_ms == 0 ? REDIAL_MS_MIN : min_u64(link->redial_ms * 2, REDIAL_MS_MAX);
    uv_timer_start(&link->timer, on_redial, link->redial_ms, 0);
}

static void on_redial(uv_timer_t *timer)
{
    dial(timer->data);
}

static void on_acceptable(uv_poll_t *poll, int status, int events)
{
    (void)events;
    struct link *link = poll->data;
    ASSERT(status == 0);
    struct stream *stream = stream_accept(link->listener);
    if (stream == NULL)
        return; /* it left again */
    uv_poll_stop(&link->listen_poll);
    uv_timer_start(&link->timer, on_silence, HELLO_MS_MAX, 0);
    connected(link, stream);
}

static void on_silence(uv_timer_t *timer)
{
    struct link *link = timer->data;
    receive(link); /* the hello may be there, if this loop was slow */
    if (!link->up)
        disconnect(link);
    watch(link);
}

static void stop_listening(struct link *link)
{
    if (link->listener == NULL)
        return;
    uv_close((uv_handle_t *)&link->listen_poll, handle_closed);
    stream_listener_close(link->listener);
    link->listener = NULL;
}

static void connected(struct link *link, struct stream *stream)
{
    ASSERT(link->stream == NULL && !link->over);
    ASSERT(uv_poll_init(link->loop, &link->poll, stream_fd(stream)) == 0);
    link->poll.data = link;
    link->stream = stream;
    link->handles++;
    link->out_head = buf_span(&link->hello);
    push(link);
    watch(link);
}

/* A connection that ended: where the two had met the link is over, else they try again. */
static void lose(struct link *link)
{
    if (link->up)
        end_link(link, "the other side is gone");
    else
        disconnect(link);
}

static void end_link(struct link *link, const char *why)
{
    if (link->over)
        return;
    link->over = true;
    stop_listening(link);
    disconnect(link);
    log_debug(link->log, "link.down", "path=\"%s\" reason=\"%s\"", link->path, why);
    link->callbacks.on_down(link->callbacks.ctx, link);
}

/* The input stays until the handle is closed: a callback may be looking at it. */
static void disconnect(struct link *link)
{
    if (link->stream == NULL)
        return;
    uv_timer_stop(&link->timer);
    uv_close((uv_handle_t *)&link->poll, disconnected);
    stream_close(link->stream);
    link->stream = NULL;
    link->reader = (struct pair_reader){0};
    link->poll_events = 0;
    link->broken = link->paused = false;
    link->rest = link->out_head = (struct span){0};
    link->out_body = 0;
}

static void disconnected(uv_handle_t *handle)
{
    struct link *link = handle->data;
    buf_clear(&link->in, 0);
    link->in_used = 0;
    if (!link->over && link->listener != NULL)
        ASSERT(uv_poll_start(&link->listen_poll, UV_READABLE, on_acceptable) == 0);
    else if (!link->over)
        dial_later(link);
    handle_closed(handle);
}

static void on_poll(uv_poll_t *poll, int status, int events)
{
    struct link *link = poll->data;
    if (status < 0) { /* the socket has an error, and libuv no longer watches it */
        link->broken = true;
        link->poll_events = 0;
    }
    if ((events & UV_WRITABLE) != 0)
        push(link);
    if (link->paused && link->broken) {
        lose(link); /* the answers to what waits have nowhere to go */
    } else if (link->paused && unsent(link) <= link->pause_bytes) {
        link->paused = false;
        handle_frames(link);
    } else if (!link->paused && ((events & UV_READABLE) != 0 || link->broken)) {
        receive(link);
    }
    watch(link);
}

static void watch(struct link *link)
{
    if (link->stream == NULL)
        return;
    bool blocked = link->out_head.len > 0 || link->out_body > 0;
    /* Only on_poll ends a pause, so it must be called even if the socket has room for all. */
    int events = (blocked || link->paused) && !link->broken ? UV_WRITABLE : 0;
    if (!link->paused || link->broken)
        events |= UV_READABLE;
    ASSERT(events != 0);
    if (events == link->poll_events)
        return;
    link->poll_events = events;
    ASSERT(uv_poll_start(&link->poll, events, on_poll) == 0);
}

/* --- In --- */

static void receive(struct link *link)
{
    uint8_t *to = buf_reserve(&link->in, READ_BYTES);
    ssize_t len = stream_read(link->stream, to, link->in.cap - link->in.len);
    if (len > 0) {
        link->in.len += (size_t)len;
        handle_frames(link);
    } else if (len == 0) {
        lose(link); /* what had arrived before has been handled */
    }
}

/* All frames that are whole, unless they have to wait. */
static void handle_frames(struct link *link)
{
    enum err err = ERR_OK;
    while (err == ERR_OK && link->stream != NULL && !link->paused) {
        if (link->rest.len == 0)
            err = take_frame(link);
        if (err == ERR_OK)
            err = handle_messages(link);
    }
    if (link->stream == NULL || link->paused)
        return;
    if (err != ERR_AGAIN) {
        log_error(link->log, "link.bad_frame", "path=\"%s\" error=%s", link->path, err_name(err));
        lose(link);
        return;
    }
    buf_consume(&link->in, link->in_used);
    link->in_used = 0;
    if (link->in.len == 0)
        buf_clear(&link->in, KEEP_BYTES);
}

/* The next frame's messages; none where it is another incarnation's. ERR_AGAIN: it isn't whole. */
static enum err take_frame(struct link *link)
{
    struct span input = span_of(link->in.ptr + link->in_used, link->in.len - link->in_used);
    struct span messages;
    struct frame_head head;
    enum err err = pair_next(&link->reader, &input, LINK_MESSAGE_BYTES_MAX, &messages);
    link->in_used = link->in.len - input.len;
    if (err == ERR_OK)
        err = frame_unpack_head(&messages, &head);
    if (err != ERR_OK)
        return err;
    if (head.from_boot == link->peer_boot && head.to_boot == link->own_boot)
        link->rest = messages;
    else
        log_warn(link->log, "link.stale_frame",
                 "path=\"%s\" from=%lu to=%lu expected_from=%lu expected_to=%lu", link->path,
                 head.from_boot, head.to_boot, link->peer_boot, link->own_boot);
    return ERR_OK;
}

static enum err handle_messages(struct link *link)
{
    while (link->rest.len > 0 && !must_pause(link)) {
        struct msg msg;
        enum err err = msg_unpack(&link->rest, &msg);
        if (err == ERR_NOTFOUND)
            continue; /* a message of a newer version */
        if (err != ERR_OK)
            return err;
        if (msg.tag == TAG_link_hello)
            handle_hello(link);
        else if (link->up)
            link->callbacks.on_message(link->callbacks.ctx, link, &msg);
        else
            return ERR_INVALID;
    }
    return ERR_OK;
}

static bool must_pause(struct link *link)
{
    if (link->pause_bytes == 0 || unsent(link) <= link->pause_bytes || !link->up)
        return false;
    link_flush(link);
    link->paused = unsent(link) > link->pause_bytes;
    return link->paused;
}

static void handle_hello(struct link *link)
{
    if (link->up)
        return;
    link->up = true;
    uv_timer_stop(&link->timer);
    stop_listening(link);
    log_debug(link->log, "link.up", "path=\"%s\"", link->path);
    link->callbacks.on_up(link->callbacks.ctx, link);
}

/* --- Out --- */

/* As much as the socket takes. That it takes no more because the other side is gone shows where
 * its input ends: on_down never comes from within link_flush. */
static void push(struct link *link)
{
    while (!link->broken && begin_frame(link)) {
        struct span body = span_of(link->outbox.ptr + link->outbox_sent, link->out_body);
        ssize_t len = stream_write(link->stream, link->out_head, body);
        if (len == -EAGAIN)
            return;
        if (len > 0) {
            note_sent(link, (size_t)len);
        } else {
            link->broken = true;
            stream_shut(link->stream);
        }
    }
}

static size_t unsent(const struct link *link)
{
    return link->urgent.len + link->outbox.len - link->outbox_sent;
}

/* Urgent messages to the front of what is unsent, between two frames. */
static void put_first(struct link *link)
{
    struct buf *outbox = &link->outbox, *urgent = &link->urgent;
    size_t waits = outbox->len - link->outbox_sent;
    if (urgent->len == 0)
        return;
    if (link->outbox_sent < urgent->len) {
        buf_reserve(outbox, urgent->len);
        memmove(outbox->ptr + urgent->len, outbox->ptr + link->outbox_sent, waits);
        link->outbox_sent = urgent->len;
        outbox->len = urgent->len + waits;
    }
    link->outbox_sent -= urgent->len;
    memcpy(outbox->ptr + link->outbox_sent, urgent->ptr, urgent->len);
    buf_clear(urgent, KEEP_BYTES);
}

/* False: nothing is to go out. */
static bool begin_frame(struct link *link)
{
    if (link->out_head.len > 0 || link->out_body > 0)
        return true;
    if (!link->up || unsent(link) == 0)
        return false;
    put_first(link);
    link->out_body = frame_len(span_of(link->outbox.ptr + link->outbox_sent, unsent(link)));
    size_t len = link->head.len - PAIR_HEAD_BYTES + link->out_body;
    ASSERT(len <= LINK_MESSAGE_BYTES_MAX);
    pair_head(link->head.ptr, len);
    link->out_head = buf_span(&link->head);
    return true;
}

static size_t frame_len(struct span messages)
{
    struct span rest = messages;
    struct msg msg;
    size_t len = 0;
    if (messages.len <= FRAME_BYTES)
        return messages.len;
    while (rest.len > 0) {
        ASSERT(msg_unpack(&rest, &msg) == ERR_OK);
        if (len > 0 && messages.len - rest.len > FRAME_BYTES)
            break;
        len = messages.len - rest.len;
    }
    return len;
}

static void note_sent(struct link *link, size_t len)
{
    size_t of_head = min_u64(len, link->out_head.len);
    link->out_head.ptr += of_head;
    link->out_head.len -= of_head;
    link->out_body -= len - of_head;
    link->outbox_sent += len - of_head;
    if (unsent(link) == 0) {
        buf_clear(&link->outbox, KEEP_BYTES);
        link->outbox_sent = 0;
    } else if (link->outbox_sent > link->outbox.len / 2) {
        buf_consume(&link->outbox, link->outbox_sent);
        link->outbox_sent = 0;
    }
}

/* --- Closing --- */

static void handle_closed(uv_handle_t *handle)
{
    struct link *link = handle->data;
    if (--link->handles == 0)
        free_link(link);
}

static void free_link(struct link *link)
{
    buf_release(&link->in);
    buf_release(&link->hello);
    buf_release(&link->head);
    buf_release(&link->outbox);
    buf_release(&link->urgent);
    free(link->path);
    free(link);
}
