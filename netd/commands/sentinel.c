/* Handles SENTINEL and ROLE, and sends the messages on Sentinel's channels when
 * netd/cluster/contact.c says so.
 *
 * The nodes' addresses are chosen for each client, by how it has connected. */
#include "netd/commands/sentinel.h"

#include <arpa/inet.h>
#include <stdio.h>

#include "common/address.h"
#include "common/json_quote.h"
#include "netd/commands/command.h"
#include "netd/commands/pubsub.h"

#define NUMBER_TEXT_LEN    sizeof "4294967295"
#define NAME_SHOWN_LEN_MAX 100U

struct asker {
    const struct client *client;
    char dialled_ip[INET6_ADDRSTRLEN]; /* where its connection has arrived */
    struct endpoint master;            /* the node's port for clients */
    struct endpoint sentinel;          /* the node's port that the client is connected to */
};

/* Another node, as a sentinel of one client. */
struct other {
    struct endpoint at;
    bool is_alive;
};

static void invite(const struct services *services);
static void publish_changes(struct services *services, uint64_t now_ms);
static void publish_node(const struct services *services, uint32_t node, const char *channel);
static void dismiss(struct clients *clients);
static bool would_be_misled(const struct client *client);
static bool is_stack_exchange(const struct client *client);
static bool take_master(struct request *request, struct args *args, bool *ret_is_known);
static void warn_of_name(struct request *request, struct span name);
static void write_address(struct request *request, bool is_known);
static void write_master(struct request *request);
static void write_sentinels(struct request *request);
static enum handled write_replicas(struct request *request);
static void write_fields(struct request *request, const char *const fields[][2], size_t count);
static enum handled refuse_master(struct request *request);
static struct asker asker_of(const struct client *client);
static uint32_t count_others(const struct services *services, const struct asker *asker);
static uint32_t nodes_end(const struct services *services);
static bool find_other(const struct services *services, const struct asker *asker, uint32_t node,
                       struct other *ret_other);

void sentinel_tick(struct services *services, uint64_t now_ms)
{
    struct census census = cluster_census(services->cluster);
    uint64_t patience_ms = services->config->replication.stale_after_ms;
    enum contact_action action = contact_update(&services->contact, &census, now_ms, patience_ms);
    if (action == CONTACT_INVITE)
        invite(services);
    publish_changes(services, now_ms);
    if (action == CONTACT_DISMISS)
        dismiss(services->clients);
}

struct endpoint sentinel_find_node(const struct client *client, const struct services *services,
                                   uint32_t node)
{
    const struct asker asker = asker_of(client);
    struct other other = {0};
    if (node == services->config->node.index)
        return asker.master;
    (void)find_other(services, &asker, node, &other);
    return other.at;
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
    bool wants_sentinels = !wants_address && !wants_master && args_take_word(args, "SENTINELS");
    if (!wants_address && !wants_master && !wants_sentinels && !args_take_word(args, "REPLICAS") &&
        !args_take_word(args, "SLAVES")) {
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
    else if (wants_sentinels)
        write_sentinels(request);
    else
        return write_replicas(request);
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

/* Jedis asks for the master once, and then goes wherever this channel last pointed. The message
 * names the old master and the new one; libraries read only the latter. */
static void invite(const struct services *services)
{
    struct buf text = {0};
    for (struct client *client = services->clients->first; client != NULL; client = client->next) {
        if (client->channels.count == 0)
            continue;
        const struct endpoint here = asker_of(client).master;
        text.len = 0;
        buf_printf(&text, "%s %s %u %s %u", services->config->cluster.name, here.host, here.port,
                   here.host, here.port);
        pubsub_publish(client, PUBSUB_SWITCH_MASTER, buf_span(&text));
    }
    buf_release(&text);
}

/* Publishes which nodes have joined, were lost or are back. node-redis and Lettuce then ask for the
 * master again, and update their sentinels. */
static void publish_changes(struct services *services, uint64_t now_ms)
{
    static const char *const channels[] = {
        [CONTACT_NEWS_JOINED] = PUBSUB_NODE_NEW,
        [CONTACT_NEWS_LOST] = PUBSUB_NODE_DOWN,
        [CONTACT_NEWS_BACK] = PUBSUB_NODE_UP,
    };
    struct peer_info info;
    for (uint32_t node = 0; node < nodes_end(services); node++) {
        if (!peers_get_node(cluster_peers(services->cluster), node, &info))
            continue;
        const enum contact_news news =
            contact_take_news(&services->contact, node, info.alive && info.has_told, now_ms);
        if (news != CONTACT_NEWS_NONE)
            publish_node(services, node, channels[news]);
    }
}

static void publish_node(const struct services *services, uint32_t node, const char *channel)
{
    struct buf text = {0};
    struct other other;
    for (struct client *client = services->clients->first; client != NULL; client = client->next) {
        if (client->channels.count == 0)
            continue;
        const struct asker asker = asker_of(client);
        if (!find_other(services, &asker, node, &other))
            continue;
        text.len = 0;
        buf_printf(&text, "sentinel node-%u %s %u @ %s %s %u", node, other.at.host, other.at.port,
                   services->config->cluster.name, asker.master.host, asker.master.port);
        pubsub_publish(client, channel, buf_span(&text));
    }
    buf_release(&text);
}

/* Closes the connections that wait for events, and all those of StackExchange.Redis, which asks for
 * the master again only when it loses a connection. */
static void dismiss(struct clients *clients)
{
    const uint64_t waiting = clients_dismiss_waiting(clients);
    if (waiting > 0)
        log_warn(clients->log, "clients.dismissed",
                 "clients=%lu reason=\"this node is cut off from the majority, so blocked reads "
                 "and subscriptions get no events here\"",
                 waiting);
    for (struct client *client = clients->first; client != NULL; client = client->next) {
        if (!client->closing && is_stack_exchange(client))
            client_dismiss(client);
    }
}

/* StackExchange.Redis sends SENTINEL MASTERS on each connection, also in standalone mode. Any
 * answer makes it take the node for a sentinel, unless its user may also run INFO. */
static bool would_be_misled(const struct client *client)
{
    return !client->at_sentinel_port && is_stack_exchange(client);
}

static bool is_stack_exchange(const struct client *client)
{
    return strncmp(client->lib_name, "SE.Redis", 8) == 0;
}

/* Takes the master's name, which is the last argument. */
static bool take_master(struct request *request, struct args *args, bool *ret_is_known)
{
    struct span name;
    if (!args_text(args, "the master's name (cluster.name)", &name) || !args_end(args))
        return false;
    *ret_is_known = span_equal(name, span_str(request->services->config->cluster.name));
    /* StackExchange.Redis mistakes the first word of a +sentinel message for the name. */
    if (!*ret_is_known && !span_equal(name, span_str("sentinel")))
        warn_of_name(request, name);
    return true;
}

/* Logs a wrong master's name once, because libraries only report that they have found no master, as
 * they do when all nodes are down. */
static void warn_of_name(struct request *request, struct span name)
{
    struct services *services = request->services;
    struct buf quoted = {0};
    if (services->contact.was_misnamed)
        return;
    services->contact.was_misnamed = true;
    json_text_quote_any(span_of(name.ptr, min_u64(name.len, NAME_SHOWN_LEN_MAX)), &quoted);
    log_warn(services->clients->log, "sentinel.unknown_master",
             "client=%s asked=%.*s name=\"%s\" reason=\"a client in Sentinel mode finds no master "
             "by that name: give it the name in cluster.name. This is logged once\"",
             request->replies->client->address, (int)quoted.len, (const char *)quoted.ptr,
             services->config->cluster.name);
    buf_release(&quoted);
}

static void write_address(struct request *request, bool is_known)
{
    struct buf *out = request_out(request);
    char port[NUMBER_TEXT_LEN];
    if (!is_known || !contact_serves(&request->services->contact)) {
        resp_null_array(out, request->proto);
        return;
    }
    const struct endpoint here = asker_of(request->replies->client).master;
    snprintf(port, sizeof port, "%u", here.port);
    resp_array(out, 2);
    resp_bulk_str(out, here.host);
    resp_bulk_str(out, port);
}

static void write_master(struct request *request)
{
    const struct services *services = request->services;
    const struct asker asker = asker_of(request->replies->client);
    char port[NUMBER_TEXT_LEN];
    char others[NUMBER_TEXT_LEN];
    snprintf(port, sizeof port, "%u", asker.master.port);
    snprintf(others, sizeof others, "%u", count_others(services, &asker));
    const char *const fields[][2] = {
        {"name", services->config->cluster.name},
        {"ip", asker.master.host},
        {"port", port},
        {"flags", contact_serves(&services->contact) ? "master" : "s_down,master"},
        {"num-slaves", "0"},
        {"num-other-sentinels", others},
    };
    write_fields(request, fields, sizeof fields / sizeof *fields);
}

static void write_sentinels(struct request *request)
{
    const struct services *services = request->services;
    const struct asker asker = asker_of(request->replies->client);
    struct other other;
    char name[sizeof "node-" + NUMBER_TEXT_LEN];
    char port[NUMBER_TEXT_LEN];
    resp_array(request_out(request), count_others(services, &asker));
    for (uint32_t node = 0; node < nodes_end(services); node++) {
        if (!find_other(services, &asker, node, &other))
            continue;
        snprintf(name, sizeof name, "node-%u", node);
        snprintf(port, sizeof port, "%u", other.at.port);
        const char *const fields[][2] = {
            {"name", name},
            {"ip", other.at.host},
            {"port", port},
            {"flags", other.is_alive ? "sentinel" : "s_down,sentinel,disconnected"},
        };
        write_fields(request, fields, sizeof fields / sizeof *fields);
    }
}

/* Replies to SENTINEL REPLICAS, with an error if this node can't serve. node-redis keeps to the
 * first sentinel that answers all its questions, even if that one calls the master down. Of those
 * questions, this is the one whose answer no client needs. */
static enum handled write_replicas(struct request *request)
{
    if (request->services->contact.is_cut_off)
        return command_refuse(request, "READONLY",
                              "this node is cut off from the majority: ask another one");
    if (request->services->contact.is_stalled)
        return command_refuse(request, "READONLY", "this node's disk is stalled: ask another one");
    resp_array(request_out(request), 0);
    return HANDLED_DONE;
}

static void write_fields(struct request *request, const char *const fields[][2], size_t count)
{
    struct buf *out = request_out(request);
    resp_map(out, request->proto, count);
    for (size_t i = 0; i < count; i++) {
        resp_bulk_str(out, fields[i][0]);
        resp_bulk_str(out, fields[i][1]);
    }
}

/* The error begins with Redis's words, which clients compare. */
static enum handled refuse_master(struct request *request)
{
    buf_printf(&request->services->error,
               "No such master with that name: expected '%s' (cluster.name)",
               request->services->config->cluster.name);
    return HANDLED_FAILED;
}

/* Works out the addresses for this client. Unless network.announced_address is set, this node is at
 * the IP by which the client has reached it. */
static struct asker asker_of(const struct client *client)
{
    const struct config *config = client->clients->config;
    const struct endpoints own = endpoints_of_config(config);
    struct asker asker = {
        .client = client,
        .master = own.client,
        .sentinel = client->at_sentinel_port ? own.sentinel : own.client,
    };
    struct sockaddr_storage dialled = {0};
    if (!client->clients->io->get_dialled(client, &dialled))
        return asker;
    const struct span ip = address_ip((const struct sockaddr *)&dialled);
    inet_ntop(ip.len == sizeof(struct in_addr) ? AF_INET : AF_INET6, ip.ptr, asker.dialled_ip,
              sizeof asker.dialled_ip);
    if (own.is_announced)
        return asker;
    asker.sentinel = endpoint_of(span_str(asker.dialled_ip), asker.sentinel.port);
    /* The sentinel port may listen on IPs that the clients' port doesn't. */
    if (!client->at_sentinel_port || address_is_any(config->network.client_address))
        asker.master = endpoint_of(span_str(asker.dialled_ip), own.client.port);
    return asker;
}

static uint32_t count_others(const struct services *services, const struct asker *asker)
{
    struct other other;
    uint32_t count = 0;
    for (uint32_t node = 0; node < nodes_end(services); node++)
        count += find_other(services, asker, node, &other);
    return count;
}

static uint32_t nodes_end(const struct services *services)
{
    const struct peers *peers = cluster_peers(services->cluster);
    return peers != NULL ? peers_count(peers) : 0;
}

/* Finds where the client can reach another node. Returns false if the node is removed, has told no
 * usable address, or has this node's own, as where all announce one load balancer. */
static bool find_other(const struct services *services, const struct asker *asker, uint32_t node,
                       struct other *ret_other)
{
    struct peer_info info;
    if (!peers_get_node(cluster_peers(services->cluster), node, &info) || info.removed)
        return false;
    const struct endpoints *its = info.endpoints;
    struct endpoint at = asker->client->at_sentinel_port ? its->sentinel : its->client;
    if (!its->is_announced)
        at = endpoint_for_client(&at, info.last_ip, asker->dialled_ip);
    if (at.port == 0 || endpoint_equal(&at, &asker->sentinel))
        return false;
    *ret_other = (struct other){.at = at, .is_alive = info.alive};
    return true;
}
