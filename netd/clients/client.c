/* One client. */
#include "netd/clients/client.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/assert.h"
#include "common/limits.h"
#include "netd/clients/clients.h"
#include "netd/users/user.h"

#define READ_BYTES (64u << 10)
/* Requests of one connection that may wait for answers. */
#define PENDING_MAX 4096u
#define READS_MAX   256u
/* Of a client that hasn't logged in. */
#define STRANGER_INPUT_BYTES  (16u << 10)
#define STRANGER_OUTPUT_BYTES (64u << 10)
/* Unread output above which a subscriber's pushes wait, and below which they go on. */
#define PUSH_BYTES_MAX    (1u << 20)
#define PUSH_BYTES_RESUME (256u << 10)
#define OUT_KEEP_BYTES    (64u << 10)
/* What each client may leave unread, however much the others do. */
#define SHARE_BYTES_MIN (64u << 10)
#define TRIM_AFTER_MS   1000u
/* A client that takes nothing of its answers for so long doesn't delay a stop. */
#define UNREAD_MS 1000u
/* TCP doesn't tell a close from a half-close. But a client half-closes right behind its last
 * command, and closes when it has waited for too long. */
#define HALF_CLOSE_MS 200u

static void on_done(struct replies *replies, bool moved);
static void hold(struct client *client);
static void count_unread(struct client *client);
static void watch(struct client *client);
static bool may_start(const struct client *client);
static bool may_read(const struct client *client);
static uint64_t unsent(const struct client *client);
static bool is_answered(const struct client *client);
static void refuse(struct client *client, const char *error, bool close_after);
static void demand_tls(struct client *client);

struct client *client_new(struct clients *clients, void *connection, int fd, const char *address)
{
    struct client *client = calloc(1, sizeof *client);
    ASSERT(client != NULL);
    client->clients = clients;
    client->replies.client = client;
    client->replies.pool = &clients->requests;
    client->replies.on_done = on_done;
    client->connection = connection;
    client->fd = fd;
    client->id = ++clients->next_id;
    client->since_ms = client->last_ms = netd_env_ms(clients->env);
    client_reset_proto(client);
    client->linearizable = clients->config->network.linearizable_reads;
    client->last_command = "";
    client->input_done = true;
    /* A few answers show what is usual here. */
    client->replies.read_bytes = clients->config->append.max_event_bytes;
    snprintf(client->address, sizeof client->address, "%s", address);
    client->reader = resp_reader_new(&(struct resp_limits){0});
    client->next = clients->first;
    if (clients->first != NULL)
        clients->first->prev = client;
    clients->first = client;
    clients->count++;
    clients->stats.connections++;
    watch(client);
    return client;
}

void client_close(struct client *client)
{
    client->closing = true;
    client_end_trial(client);
    strangers_remove(&client->clients->strangers, &client->stranger);
    client_mark(client, false);
}

void client_end_trial(struct client *client)
{
    if (client->on_trial)
        TAILQ_REMOVE(&client->clients->trials, client, by_trial);
    client->on_trial = false;
}

void client_mark(struct client *client, bool wake)
{
    client->wake |= wake;
    if (client->is_dirty)
        return;
    client->is_dirty = true;
    client->dirty_next = client->clients->dirty;
    client->clients->dirty = client;
}

void client_process(struct client *client)
{
    client->wake = false;
    while (may_start(client)) {
        const char *error = NULL;
        if (client->held_args == NULL) {
            enum err err =
                resp_reader_next(client->reader, &client->held_args, &client->held_count, &error);
            if (err != ERR_OK || client->held_count == 0)
                client->held_args = NULL;
            client->input_done = err == ERR_AGAIN;
            if (err == ERR_AGAIN)
                break;
            if (err != ERR_OK) {
                refuse(client, error, err == ERR_PROTOCOL);
                continue;
            }
            if (client->held_args == NULL)
                continue;
        }
        const struct resp_arg *args = client->held_args;
        struct clients *clients = client->clients;
        if (client->wants_tls)
            demand_tls(client);
        else if (!clients->start(clients->services, client, args, client->held_count))
            break;
        client->held_args = NULL;
    }
    hold(client);
    count_unread(client);
    watch(client);
}

bool client_get_output(struct client *client, struct sending *ret_sending)
{
    if (client->closing || unsent(client) == 0)
        return false;
    if (client->transaction.unseen != UNSEEN_NONE && is_answered(client))
        client->transaction.unseen = UNSEEN_NONE;
    *ret_sending = (struct sending){
        .client = client,
        .bytes = span_of(client->replies.out.ptr + client->out_sent, unsent(client))};
    return true;
}

void client_on_sent(struct client *client, const struct sending *sending)
{
    client->write_blocked = sending->error == EAGAIN;
    if (sending->error != 0 && !client->write_blocked)
        client_close(client);
    if (sending->sent == 0)
        return;
    client->clients->stats.bytes_out += sending->sent;
    client->out_sent += sending->sent;
    client->sent_ms = netd_env_ms(client->clients->env);
}

void client_go_on(struct client *client)
{
    if (client->out_sent == client->replies.out.len) {
        client->out_sent = 0;
        buf_clear(&client->replies.out, OUT_KEEP_BYTES);
        client->reads_as_former &= client->replies.first != NULL;
        if (client->no_more && client->replies.first == NULL)
            client_close(client);
    } else if (client->out_sent > client->replies.out.len / 2) {
        buf_consume(&client->replies.out, client->out_sent);
        client->out_sent = 0;
    }
    if (client->is_dismissed && client_is_quiet(client))
        client_close(client);
    count_unread(client);
    bool room = unsent(client) <= client_share(client, PUSH_BYTES_RESUME);
    if (room)
        replies_resume(&client->replies);
    if (client->push_blocked && !client->replies.open && room) {
        client->push_blocked = false;
        for (struct subscription *s = client->subscriptions; s != NULL; s = s->next)
            subscription_resume(s);
    }
    /* The output may have been what kept further requests waiting. */
    if (!client->closing && !client->input_done && may_start(client) && client->held_args == NULL)
        client_mark(client, true);
    watch(client);
}

void client_reap(struct client *client)
{
    struct clients *clients = client->clients;
    ASSERT(client->closing);
    hold(client);
    count_unread(client);
    replies_abandon(&client->replies);
    client_end_subscriptions(client);
    if (client->is_stalled)
        for (struct client **at = &clients->stalled; *at != NULL; at = &(*at)->stalled_next)
            if (*at == client) {
                *at = client->stalled_next;
                break;
            }
    if (client->prev != NULL)
        client->prev->next = client->next;
    else
        clients->first = client->next;
    if (client->next != NULL)
        client->next->prev = client->prev;
    clients->count--;
    clients->io->close(client);
}

void client_free(struct client *client)
{
    resp_reader_free(client->reader);
    session_release(&client->session);
    transaction_end(&client->transaction);
    free(client->chain);
    buf_release(&client->replies.out);
    user_release(client->account);
    free(client);
}

bool client_is_quiet(const struct client *client)
{
    const struct request *first = client->replies.first;
    if (client->write_blocked && netd_env_ms(client->clients->env) >= client->sent_ms + UNREAD_MS)
        return true;
    return (first == NULL || first->asleep) &&
           (unsent(client) == 0 || client->subscriptions != NULL);
}

bool client_has_reads(const struct client *client)
{
    return client->replies.blocked > 0 || client->replies.in_flight[CLASS_READ] > 0;
}

void client_dismiss(struct client *client)
{
    client->is_dismissed = client->no_more = true;
    client_mark(client, false);
}

void client_trim(struct client *client, uint64_t now_ms)
{
    if (client->is_trimmed || client->closing || now_ms < client->last_ms + TRIM_AFTER_MS ||
        client->replies.first != NULL || client->held_args != NULL || !client->input_done ||
        unsent(client) > 0)
        return;
    client->is_trimmed = true;
    resp_reader_trim(client->reader);
    buf_release(&client->replies.out);
}

/* Commands that are whole wait for the server, not for the client: their time begins anew. */
void client_give_up(struct client *client)
{
    if (client->held_args == NULL && client->input_done) {
        resp_reader_give_up(client->reader, "TRYAGAIN nothing was stored: the rest of this command "
                                            "didn't arrive, while others waited for its memory");
        if (client->transaction.open)
            transaction_give_up(&client->transaction);
    }
    hold(client);
}

/* What it has sent and what isn't carried out yet takes memory. */
static void hold(struct client *client)
{
    uint64_t bytes =
        client->closing ? 0 : resp_reader_held(client->reader) + client->transaction.bytes;
    arrivals_hold(&client->clients->arrivals, &client->arrival, bytes,
                  netd_env_ms(client->clients->env));
}

static void on_done(struct replies *replies, bool moved)
{
    struct client *client = replies->client;
    bool wake = !client->input_done || client->held_args != NULL;
    if (moved || wake)
        client_mark(client, wake);
}

void client_set_limits(struct client *client)
{
    const struct clients *clients = client->clients;
    /* A stranger may not make us hold more than a login needs. */
    struct resp_limits limits = {
        .bulk_bytes_max = STRANGER_INPUT_BYTES,
        .arguments_max = 10,
        .inline_bytes_max = STRANGER_INPUT_BYTES,
        .request_bytes_max = STRANGER_INPUT_BYTES,
    };
    if (client->authenticated)
        limits = (struct resp_limits){
            /* An event that is too large only for this node's small segments is read all the same:
             * the command refuses it and can say why. */
            .bulk_bytes_max =
                max_u64(clients->config->append.max_event_bytes, EVENT_BYTES_DEFAULT) +
                RESP_BULK_SLACK,
            .arguments_max = RESP_ARGUMENTS_MAX,
            .inline_bytes_max = RESP_INLINE_BYTES_MAX,
            .request_bytes_max = 2 * max_u64(clients->config->append.max_transaction_bytes,
                                             TRANSACTION_BYTES_DEFAULT) +
                                 (32 << 20),
            .skip_bytes_max = RESP_SKIP_BYTES_MAX,
            .bulk_key = "append.max_event_bytes",
            .request_key = "append.max_transaction_bytes",
        };
    resp_reader_set_limits(client->reader, &limits);
}

void client_set_proto(struct client *client, int proto)
{
    client->proto = proto;
    for (struct subscription *s = client->subscriptions; s != NULL; s = s->next)
        subscription_set_proto(s, proto);
}

void client_reset_proto(struct client *client)
{
    const char *protocol = client->clients->config->network.default_protocol;
    client->proto_chosen = protocol[0] != 'a';
    client_set_proto(client, protocol[0] == '3' ? 3 : 2);
}

/* A single node has nothing to miss. */
enum consistency client_consistency(const struct client *client)
{
    if (!config_has_others(client->clients->config))
        return CONSISTENCY_ANY;
    return client->linearizable ? CONSISTENCY_LINEARIZABLE : CONSISTENCY_NODE;
}

void client_end_subscription(struct client *client, struct subscription *subscription)
{
    for (struct subscription **at = &client->subscriptions; *at != NULL; at = &(*at)->next)
        if (*at == subscription) {
            *at = subscription->next;
            client->subscription_count--;
            struct request *request = subscription->request;
            if (request != NULL) {
                request->subscription = NULL;
                if (!request->done)
                    request_fail(request, "NOTFOUND",
                                 span_str("the subscription ended before it began"));
            }
            subscription_free(subscription);
            return;
        }
    ASSERT(false);
}

void client_end_subscriptions(struct client *client)
{
    while (client->subscriptions != NULL)
        client_end_subscription(client, client->subscriptions);
    channels_release(&client->channels);
}

struct buf *client_push_room(struct client *client)
{
    if (client->closing)
        return NULL;
    if (client->replies.open || !client_has_room(client)) {
        client->push_blocked = true;
        return NULL;
    }
    client->is_trimmed = false;
    client_mark(client, false);
    return &client->replies.out;
}

void client_break_reply(struct client *client)
{
    log_warn(client->clients->log, "client.reply_broken",
             "address=%s error=\"stored events can't be read\" effect=\"closed\"", client->address);
    client_close(client);
}

bool client_has_room(const struct client *client)
{
    return unsent(client) < client_share(client, PUSH_BYTES_MAX);
}

/* Shares shrink to nothing as all of them together come near four times the limit of one client.
 * But the least share is always there, and so is one answer, however large it is. */
uint64_t client_share(const struct client *client, uint64_t wanted)
{
    const struct clients *clients = client->clients;
    uint64_t part = clients->config->network.output_buffer_bytes / 256; /* 1/1024 of that */
    uint64_t left = 1024 - min_u64(1024, clients->unread / part);
    return max_u64(wanted * left / 1024, min_u64(wanted, SHARE_BYTES_MIN));
}

/* Requests that wait behind the first one take memory, however short their replies are. */
static uint64_t reply_bytes(const struct replies *replies)
{
    const uint64_t behind = replies->pending - (replies->pending > 0);
    return replies->out.len + replies->waiting_bytes + behind * sizeof(struct request);
}

static void count_unread(struct client *client)
{
    struct clients *clients = client->clients;
    uint64_t unread = client->closing ? 0 : reply_bytes(&client->replies);
    clients->unread += unread - client->unread;
    client->unread = unread;
}

bool client_on_events(struct client *client, int events)
{
    if (client->closing)
        return false;
    if ((events & CLIENT_DISCONNECT) != 0) {
        client_close(client);
        return false;
    }
    if ((events & CLIENT_WRITABLE) != 0)
        client_mark(client, false);
    if ((events & CLIENT_READABLE) == 0)
        return false;
    if (may_read(client) && arrivals_admit(&client->clients->arrivals, &client->arrival))
        return true;
    /* No input is wanted now. The poll is stopped only when input shows, so that a short wait costs
     * no system call. */
    client->input_waited = true;
    client->events &= ~CLIENT_READABLE;
    client->clients->io->watch(client);
    return false;
}

uint8_t *client_input_room(struct client *client, size_t least, size_t *ret_room)
{
    bool plenty = client->authenticated && !arrivals_are_full(&client->clients->arrivals);
    return resp_reader_room(client->reader, plenty ? READ_BYTES : least, ret_room);
}

void client_on_input(struct client *client, size_t len)
{
    const uint64_t now_ms = netd_env_ms(client->clients->env);
    const bool comes_late = !client->input_waited && now_ms >= client->last_ms + HALF_CLOSE_MS;
    client->input_waited = false;
    client->last_ms = now_ms;
    client->replies.read_ns = netd_env_ns(client->clients->env);
    client->is_trimmed = false;
    if (len == 0 && client->replies.blocked > 0) {
        client_close(client); /* nobody waits for the event any more */
        return;
    }
    if (len == 0) {
        /* Half a close: what was asked is answered, subscriptions end. */
        client->end_of_input = client->no_more = client->input_done = true;
        client_end_subscriptions(client);
        client->has_left = comes_late;
        if (client->has_left && client->clients->reads_queue)
            replies_drop_reads(&client->replies);
        client_mark(client, false);
        return;
    }
    client->clients->stats.bytes_in += len;
    resp_reader_fed(client->reader, len);
    client->input_done = false;
    client_process(client);
    if (client_count_input(client, len))
        client_close(client);
}

bool client_count_input(struct client *client, uint64_t bytes)
{
    client->stranger_bytes += client->authenticated ? 0 : bytes;
    return client->stranger_bytes > STRANGER_INPUT_BYTES && !client->authenticated;
}

/* Polls the socket for what is needed. Only this function begins to poll for input. */
static void watch(struct client *client)
{
    int events = client->events;
    if (client->closing)
        return;
    if (may_read(client))
        events |= CLIENT_READABLE;
    if (client->end_of_input)
        events &= ~CLIENT_READABLE;
    /* Where further commands are held, its input isn't read: its end must be noticed all the same.
     */
    const bool holds = client->held_args != NULL || (!client->input_done && !client->no_more);
    if (client->replies.blocked > 0 && holds)
        events |= CLIENT_DISCONNECT;
    else
        events &= ~CLIENT_DISCONNECT;
    if (client->write_blocked)
        events |= CLIENT_WRITABLE;
    else
        events &= ~CLIENT_WRITABLE;
    if (events == client->events)
        return;
    client->events = events;
    client->clients->io->watch(client);
}

/* Bytes that were sent count as long as they are in the buffer: they use memory. */
static bool may_start(const struct client *client)
{
    uint64_t most = client->clients->config->network.output_buffer_bytes;
    most = client->authenticated ? client_share(client, most) : STRANGER_OUTPUT_BYTES;
    return !client->closing && !client->no_more && !client->clients->stopping &&
           !client->stranger.waits && client->replies.pending < PENDING_MAX &&
           client->replies.in_flight[CLASS_READ] < READS_MAX &&
           reply_bytes(&client->replies) +
                   client->replies.in_flight[CLASS_READ] * client->replies.read_bytes <
               most;
}

/* Reads only when the reader is empty: this bounds its memory, and nothing is left over at the end
 * of the input. */
static bool may_read(const struct client *client)
{
    return client->held_args == NULL && client->input_done && !client->arrival.waits &&
           may_start(client);
}

static uint64_t unsent(const struct client *client)
{
    return client->replies.out.len - client->out_sent;
}

/* The output answers all that the client has sent. What it sends next may depend on that. */
static bool is_answered(const struct client *client)
{
    return client->replies.first == NULL && client->held_args == NULL &&
           resp_reader_buffered(client->reader) == 0 && !client->clients->io->has_input(client);
}

static void refuse(struct client *client, const char *error, bool close_after)
{
    struct request *request = request_new(&client->replies, CLASS_LOCAL, client->proto);
    struct buf *out = request_out(request);
    buf_append(out, "-", 1);
    buf_append(out, error, strlen(error));
    buf_append(out, "\r\n", 2);
    replies_count_error(&client->clients->requests, "ERR");
    client->no_more |= close_after;
    client->transaction.refused = client->transaction.open;
    /* Its streams are unknown, so any next transaction may rely on it. */
    client->transaction.unguarded |= resp_reader_has_skipped(client->reader, "WATCH");
    request_done(request);
}

static void demand_tls(struct client *client)
{
    struct request *request = request_new(&client->replies, CLASS_LOCAL, client->proto);
    request_fail(request, err_code(ERR_DENIED),
                 span_str("this node requires TLS (network.tls_only)"));
}
