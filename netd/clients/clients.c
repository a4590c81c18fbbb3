/* All connections: their part of each turn. */
#include "netd/clients/clients.h"

#include <stddef.h>

#include "netd/clients/client.h"
#include "netd/clients/login.h"

#define TRIM_INTERVAL_MS    1000u
#define SENDINGS_KEEP_BYTES 65536u

static void wake_arrivals(struct clients *clients);
static void send_output(struct clients *clients, struct client *dirty);
static void trim(struct clients *clients, uint64_t now_ms);

static struct client *client_of(struct arrival *arrival)
{
    return (struct client *)((char *)arrival - offsetof(struct client, arrival));
}

void clients_init(struct clients *clients, uint64_t hash_seed)
{
    TAILQ_INIT(&clients->trials);
    arrivals_init(&clients->arrivals);
    clients->io->open(clients);
    accounts_init(clients);
    strangers_init(&clients->strangers, clients->max, hash_seed, netd_env_ms(clients->env));
}

struct client *clients_process(struct clients *clients, bool room)
{
    wake_arrivals(clients);
    struct client *dirty = clients->dirty;
    clients->dirty = NULL;
    if (room)
        clients_wake_stalled(clients);
    for (struct client *client = dirty; client != NULL; client = client->dirty_next)
        if (client->wake && !client->closing)
            client_process(client);
    return dirty;
}

void clients_write(struct clients *clients, struct client *dirty)
{
    send_output(clients, dirty);
    for (struct client *client = dirty, *next; client != NULL; client = next) {
        next = client->dirty_next;
        client->is_dirty = false;
        if (!client->closing)
            client_go_on(client);
        /* An answer that came without a bucket may have made it ready since it was processed. */
        if (client->wake && !client->closing)
            client_mark(client, true);
        if (client->closing && !client->is_dirty)
            client_reap(client);
    }
    if (clients->requests.answered.len > 0)
        replies_sent(&clients->requests, netd_env_ns(clients->env));
}

void clients_tick(struct clients *clients)
{
    uint64_t now_ms = netd_env_ms(clients->env);
    accounts_tick(clients);
    login_tick(clients);
    clients->io->tick(clients);
    struct arrival *silent;
    while ((silent = arrivals_silent(&clients->arrivals, now_ms)) != NULL)
        client_give_up(client_of(silent));
    if (now_ms >= clients->trim_at_ms) {
        clients->trim_at_ms = now_ms + TRIM_INTERVAL_MS;
        trim(clients, now_ms);
    }
}

void clients_stall(struct clients *clients, struct client *client)
{
    if (client->is_stalled)
        return;
    client->is_stalled = true;
    client->stalled_next = clients->stalled;
    clients->stalled = client;
}

/* Their sockets are read again. */
static void wake_arrivals(struct clients *clients)
{
    struct arrival *arrival;
    while ((arrival = arrivals_next(&clients->arrivals, netd_env_ms(clients->env))) != NULL)
        client_mark(client_of(arrival), false);
}

void clients_wake_stalled(struct clients *clients)
{
    struct client *client = clients->stalled;
    clients->stalled = NULL;
    for (struct client *next; client != NULL; client = next) {
        next = client->stalled_next;
        client->is_stalled = false;
        client_mark(client, true);
    }
}

static void send_output(struct clients *clients, struct client *dirty)
{
    struct buf *bytes = &clients->sendings;
    for (struct client *client = dirty; client != NULL; client = client->dirty_next) {
        struct sending sending;
        if (client_get_output(client, &sending))
            buf_append(bytes, &sending, sizeof sending);
    }
    struct sending *list = (struct sending *)bytes->ptr;
    size_t count = bytes->len / sizeof *list;
    clients->io->send(clients, list, count);
    for (size_t i = 0; i < count; i++)
        client_on_sent(list[i].client, &list[i]);
    buf_clear(bytes, SENDINGS_KEEP_BYTES);
}

void clients_stop(struct clients *clients)
{
    clients->stopping = true;
    clients->io->stop(clients);
}

bool clients_are_quiet(const struct clients *clients)
{
    for (const struct client *client = clients->first; client != NULL; client = client->next)
        if (!client_is_quiet(client))
            return false;
    return true;
}

uint64_t clients_dismiss_waiting(struct clients *clients)
{
    uint64_t count = 0;
    for (struct client *client = clients->first; client != NULL; client = client->next) {
        if (client->closing || (client->replies.blocked == 0 && client_subscribed(client) == 0))
            continue;
        client_dismiss(client);
        count++;
    }
    return count;
}

void clients_hang_up(struct clients *clients)
{
    for (struct client *client = clients->first; client != NULL; client = client->next)
        clients->io->hang_up(client);
}

/* Idle connections hold no buffers, so that ten thousand of them cost little. */
static void trim(struct clients *clients, uint64_t now_ms)
{
    for (struct client *client = clients->first; client != NULL; client = client->next)
        client_trim(client, now_ms);
}
