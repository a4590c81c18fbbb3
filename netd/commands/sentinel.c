/* SENTINEL, ROLE, and the subscriptions to Sentinel's channels. */
#include "netd/commands/sentinel.h"

#include <arpa/inet.h>
#include <stdio.h>

#include "common/address.h"
#include "netd/commands/command.h"

#define SWITCH_CHANNEL "+switch-master"
#define HOST_LEN       256U

/* Where a client is told to connect. */
struct endpoint {
    char host[HOST_LEN]; /* without brackets */
    char port[sizeof "65535"];
};

static void invite(struct services *services);
static bool would_be_misled(const struct client *client);
static bool take_master(struct request *request, struct args *args, bool *ret_is_known);
static void write_address(struct request *request, bool is_known);
static void write_master(struct request *request);
static enum handled refuse_master(struct request *request);
static bool are_sentinel_channels(const struct args *args);
static void confirm(struct request *request, const char *kind, struct span channel, uint32_t count);
static struct endpoint endpoint_for(const struct client *client);
static struct endpoint endpoint_of(const char *address);

void sentinel_tick(struct services *services, uint64_t now_ms)
{
    struct census census = cluster_census(services->cluster);
    uint64_t patience_ms = services->config->replication.stale_after_ms;
    enum contact_action action = contact_update(&services->contact, &census, now_ms, patience_ms);
    if (action == CONTACT_INVITE)
        invite(services);
    uint64_t dismissed = action == CONTACT_DISMISS ? clients_dismiss_waiting(services->clients) : 0;
    if (dismissed > 0)
        log_warn(services->clients->log, "clients.dismissed",
                 "clients=%lu reason=\"this node is cut off from the majority, so blocked reads "
                 "and subscriptions get no events here\"",
                 dismissed);
}

enum handled cmd_sentinel(struct request *request, struct args *args)
{
    bool is_known = false;
    if (would_be_misled(request->replies->client))
        return command_refuse(request, "ERR",
                              "this port is no sentinel: StackExchange.Redis needs that of "
                              "network.sentinel_address");
    if (args_take_word(args, "HELP"))
        return args_end(args) ? command_help(request) : HANDLED_FAILED;
    if (args_take_word(args, "MASTERS")) {
        if (!args_end(args))
            return HANDLED_FAILED;
        resp_array(request_out(request), 1);
        write_master(request);
        return HANDLED_DONE;
    }
    bool wants_address = args_take_word(args, "GET-MASTER-ADDR-BY-NAME");
    bool wants_master = !wants_address && args_take_word(args, "MASTER");
    if (!wants_address && !wants_master && !args_take_word(args, "SENTINELS") &&
        !args_take_word(args, "REPLICAS") && !args_take_word(args, "SLAVES")) {
        args_unexpected(args, "GET-MASTER-ADDR-BY-NAME, MASTER, MASTERS, SENTINELS, REPLICAS or "
                              "SLAVES (every node is a master, and failover is automatic)");
        return HANDLED_FAILED;
    }
    if (!take_master(request, args, &is_known))
        return HANDLED_FAILED;
    if (wants_address)
        write_address(request, is_known);
    else if (!is_known)
        return refuse_master(request);
    else if (wants_master)
        write_master(request);
    else
        resp_array(request_out(request), 0);
    return HANDLED_DONE;
}

enum handled cmd_role(struct request *request, struct args *args)
{
    struct buf *out = request_out(request);
    (void)args;
    if (request->replies->client->at_sentinel_port) {
        resp_array(out, 2);
        resp_bulk_str(out, "sentinel");
        resp_array(out, 1);
        resp_bulk_str(out, request->services->config->cluster.name);
        return HANDLED_DONE;
    }
    resp_array(out, 3);
    resp_bulk_str(out, "master");
    resp_number(out, 0); /* the replication offset */
    resp_array(out, 0);  /* the replicas */
    return HANDLED_DONE;
}

enum handled cmd_subscribe(struct request *request, struct args *args)
{
    struct channels *channels = &request->replies->client->channels;
    if (!are_sentinel_channels(args))
        return HANDLED_FAILED;
    /* A refused command subscribes to nothing, so it is tried on a copy. */
    struct channels trial = {.count = channels->count};
    buf_append_span(&trial.names, buf_span(&channels->names));
    bool fits = true;
    for (uint32_t i = 0; i < args->left && fits; i++)
        fits = channels_add(&trial, args->at[i].value);
    channels_release(&trial);
    if (!fits) {
        buf_printf(args->error, "a connection may subscribe to %u channels of up to %u bytes each",
                   CHANNELS_MAX, CHANNEL_LEN_MAX);
        return HANDLED_FAILED;
    }
    for (uint32_t i = 0; i < args->left; i++) {
        channels_add(channels, args->at[i].value);
        confirm(request, "subscribe", args->at[i].value, channels->count);
    }
    return HANDLED_DONE;
}

enum handled cmd_unsubscribe(struct request *request, struct args *args)
{
    struct channels *channels = &request->replies->client->channels;
    if (!are_sentinel_channels(args))
        return HANDLED_FAILED;
    if (args->left == 0 && channels->count == 0)
        confirm(request, "unsubscribe", (struct span){0}, 0);
    while (args->left == 0 && channels->count > 0) {
        confirm(request, "unsubscribe", channels_first(channels), channels->count - 1);
        channels_remove(channels, channels_first(channels));
    }
    for (uint32_t i = 0; i < args->left; i++) {
        channels_remove(channels, args->at[i].value);
        confirm(request, "unsubscribe", args->at[i].value, channels->count);
    }
    return HANDLED_DONE;
}

/* Jedis asks for the master once, and then goes wherever this channel last pointed. The message
 * names the old master and the new one; libraries read only the latter. */
static void invite(struct services *services)
{
    struct buf text = {0};
    for (struct client *client = services->clients->first; client != NULL; client = client->next) {
        bool listens = channels_have(&client->channels, span_str(SWITCH_CHANNEL));
        struct buf *out = listens ? client_push_room(client) : NULL;
        if (out == NULL)
            continue;
        struct endpoint here = endpoint_for(client);
        text.len = 0;
        buf_printf(&text, "%s %s %s %s %s", services->config->cluster.name, here.host, here.port,
                   here.host, here.port);
        resp_push(out, client->proto, 3);
        resp_bulk_str(out, "message");
        resp_bulk_str(out, SWITCH_CHANNEL);
        resp_bulk(out, buf_span(&text));
    }
    buf_release(&text);
}

/* StackExchange.Redis sends SENTINEL MASTERS on each connection, also in standalone mode. Any
 * answer makes it take the node for a sentinel, unless its user may also run INFO. */
static bool would_be_misled(const struct client *client)
{
    return !client->at_sentinel_port && strncmp(client->lib_name, "SE.Redis", 8) == 0;
}

/* The last argument. */
static bool take_master(struct request *request, struct args *args, bool *ret_is_known)
{
    struct span name;
    if (!args_text(args, "the master's name (cluster.name)", &name) || !args_end(args))
        return false;
    *ret_is_known = span_equal(name, span_str(request->services->config->cluster.name));
    return true;
}

static void write_address(struct request *request, bool is_known)
{
    struct buf *out = request_out(request);
    if (!is_known || request->services->contact.is_cut_off) {
        resp_null_array(out, request->proto);
        return;
    }
    struct endpoint here = endpoint_for(request->replies->client);
    resp_array(out, 2);
    resp_bulk_str(out, here.host);
    resp_bulk_str(out, here.port);
}

static void write_master(struct request *request)
{
    const struct services *services = request->services;
    struct endpoint here = endpoint_for(request->replies->client);
    const char *const fields[][2] = {
        {"name", services->config->cluster.name},
        {"ip", here.host},
        {"port", here.port},
        {"flags", services->contact.is_cut_off ? "s_down,master" : "master"},
        {"num-slaves", "0"},
        {"num-other-sentinels", "0"},
    };
    const size_t count = sizeof fields / sizeof fields[0];
    struct buf *out = request_out(request);
    resp_map(out, request->proto, count);
    for (size_t i = 0; i < count; i++) {
        resp_bulk_str(out, fields[i][0]);
        resp_bulk_str(out, fields[i][1]);
    }
}

/* It begins with Redis's words, which clients compare. */
static enum handled refuse_master(struct request *request)
{
    buf_printf(&request->services->error,
               "No such master with that name: expected '%s' (cluster.name)",
               request->services->config->cluster.name);
    return HANDLED_FAILED;
}

/* Clients must go on learning that there is no Pub/Sub, so other channels get the error of an
 * unknown command. */
static bool are_sentinel_channels(const struct args *args)
{
    for (uint32_t i = 0; i < args->left; i++) {
        const struct resp_arg *channel = &args->at[i];
        if (channel->type != RESP_STRING || channel->value.len == 0 ||
            channel->value.ptr[0] != '+') {
            command_print_unknown(args->error, args->at - 1, args->left + 1);
            return false;
        }
    }
    return true;
}

/* channel: empty if there is none. */
static void confirm(struct request *request, const char *kind, struct span channel, uint32_t count)
{
    struct buf *out = request_out(request);
    resp_push(out, request->proto, 3);
    resp_bulk_str(out, kind);
    if (channel.len > 0)
        resp_bulk(out, channel);
    else
        resp_null(out, request->proto);
    resp_number(out, count);
}

/* Without network.announced_address, it is the IP by which the client has reached this node. */
static struct endpoint endpoint_for(const struct client *client)
{
    const struct config *config = client->clients->config;
    if (config->network.announced_address[0] != '\0')
        return endpoint_of(config->network.announced_address);
    struct endpoint endpoint = endpoint_of(config->network.client_address);
    struct sockaddr_storage own = {0};
    socklen_t len = sizeof own;
    /* The sentinel port may listen on IPs that the clients' port doesn't. */
    if ((client->at_sentinel_port && !address_is_any(config->network.client_address)) ||
        getsockname(client->fd, (struct sockaddr *)&own, &len) != 0)
        return endpoint;
    struct span ip = address_ip((const struct sockaddr *)&own);
    inet_ntop(ip.len == sizeof(struct in_addr) ? AF_INET : AF_INET6, ip.ptr, endpoint.host,
              sizeof endpoint.host);
    return endpoint;
}

/* Of a HOST:PORT that the configuration has accepted. */
static struct endpoint endpoint_of(const char *address)
{
    struct endpoint endpoint;
    int brackets = address[0] == '[';
    int len = (int)(strrchr(address, ':') - address) - (2 * brackets);
    snprintf(endpoint.host, sizeof endpoint.host, "%.*s", len, address + brackets);
    snprintf(endpoint.port, sizeof endpoint.port, "%u", address_port(address));
    return endpoint;
}
