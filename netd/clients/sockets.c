/* Implements io.h with real TCP sockets. */
#include "netd/clients/sockets.h"

#include <stdio.h>

#include "common/clock.h"
#include "netd/clients/senders.h"
#include "proto/faults.h"

static void look_at_files(struct clients *clients)
{
    tls_server_tick(&sockets_of(clients)->tls, clients->config, clients->log,
                    netd_env_ms(clients->env));
    accounts_file_tick(clients);
}

static void open_all(struct clients *clients)
{
    clients_limit(clients);
    operator_key_read(clients->config->run_dir, clients->operator_key);
    look_at_files(clients);
}

static void tick(struct clients *clients)
{
    look_at_files(clients);
    clients_resume_accept(clients);
}

static void find_certificate_faults(const struct clients *clients, struct faults *faults)
{
    const struct tls_server *tls = &sockets_of(clients)->tls;
    struct span why;
    const enum tls_state state = tls_server_get_state(tls, &why);
    if (state != TLS_FINE)
        faults_add(faults, state == TLS_STALE ? FAULT_CERTIFICATE_STALE : FAULT_NO_CERTIFICATE,
                   why);
    const uint64_t now_s = clock_wall_ms() / 1000;
    if (tls->context == NULL || (tls->begins_s <= now_s && now_s < tls->expires_s))
        return;
    char text[FAULT_WHY_LEN];
    snprintf(text, sizeof text, "renew %s, or correct this machine's clock",
             clients->config->network.tls_cert_file);
    faults_add(faults, FAULT_CERTIFICATE_INVALID, span_str(text));
}

static void find_faults(const struct clients *clients, struct faults *faults)
{
    const struct sockets *sockets = sockets_of(clients);
    struct span why;
    const enum accounts_state users = accounts_get_state(&clients->accounts, &why);
    if (users != ACCOUNTS_FINE)
        faults_add(faults, users == ACCOUNTS_STALE ? FAULT_USERS_STALE : FAULT_LOCKED_OUT, why);
    find_certificate_faults(clients, faults);
    const char *full = NULL;
    if (!sockets->accepting && sockets->accept_warning_at_ms != 0)
        full = "netd can't accept connections: it lacks file descriptors or memory";
    else if (clients->count >= clients->max && clients->max < clients->config->network.max_clients)
        full = "clients use all file descriptors: raise the limit (ulimit -Hn, LimitNOFILE)";
    else if (clients->count >= clients->max)
        full = "network.max_clients is reached: raise it, or close idle connections";
    if (full != NULL)
        faults_add(faults, FAULT_NO_CONNECTIONS, span_str(full));
}

static void send_all(struct clients *clients, struct sending *list, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        list[i].fd = list[i].client->fd;
        list[i].tls = connection_of(list[i].client)->tls;
    }
    senders_send(sockets_of(clients)->senders, list, count);
}

static void close_one(struct client *client)
{
    connection_close(client);
    clients_resume_accept(client->clients);
}

void sockets_init(struct sockets *sockets, uv_loop_t *loop)
{
    *sockets = (struct sockets){.io = {.open = open_all,
                                       .tick = tick,
                                       .stop = clients_stop_listening,
                                       .find_faults = find_faults,
                                       .watch = connection_watch,
                                       .has_input = connection_has_input,
                                       .get_dialled = connection_get_dialled,
                                       .send = send_all,
                                       .hang_up = connection_hang_up,
                                       .close = close_one},
                                .loop = loop};
    for (unsigned i = 0; i < LISTENERS_MAX; i++)
        sockets->listeners[i].fd = -1;
}
