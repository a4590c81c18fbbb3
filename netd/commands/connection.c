/* What clients say about their connection: HELLO, AUTH, CLIENT, PING, ECHO, QUIT, RESET, SELECT,
 * ECONSISTENCY. */
#include <stdio.h>
#include <stdlib.h>

#include "netd/clients/login.h"
#include "netd/commands/block.h"
#include "netd/commands/lookup.h"

static bool take_message(struct args *args, struct span *ret_message);
static bool set_name(char *to, size_t size, struct span value);
static void hello_reply(struct client *client, struct request *request);
static enum handled client_setinfo(struct client *client, struct request *request,
                                   struct args *args);
static enum handled client_kill(struct client *client, struct request *request, struct args *args);
static enum handled client_list(struct request *request, struct args *args);
static enum handled client_info(struct client *client, struct request *request, struct args *args);
static void print_client(const struct client *client, struct buf *out);
static enum handled client_on_off(struct request *request, struct args *args);
static enum handled client_unblock(struct request *request, struct args *args);

enum handled cmd_ping(struct request *request, struct args *args)
{
    struct buf *out = request_out(request);
    struct span message = span_str("");
    /* In RESP2, a client that listens to channels expects only arrays. */
    bool listens = request->proto == 2 && request->replies->client->channels.count > 0;
    if (args->left == 0 && !listens) {
        resp_simple_str(out, "PONG");
        return HANDLED_DONE;
    }
    if (args->left > 0 && !take_message(args, &message))
        return HANDLED_FAILED;
    if (listens) {
        resp_array(out, 2);
        resp_bulk_str(out, "pong");
    }
    resp_bulk(out, message);
    return HANDLED_DONE;
}

enum handled cmd_echo(struct request *request, struct args *args)
{
    struct span message;
    if (!take_message(args, &message))
        return HANDLED_FAILED;
    resp_bulk(request_out(request), message);
    return HANDLED_DONE;
}

enum handled cmd_quit(struct request *request, struct args *args)
{
    struct client *client = request->replies->client;
    (void)args;
    client->no_more = true;
    resp_simple_str(request_out(request), "OK");
    return HANDLED_DONE;
}

enum handled cmd_reset(struct request *request, struct args *args)
{
    struct client *client = request->replies->client;
    if (!args_end(args))
        return HANDLED_FAILED;
    client_end_subscriptions(client);
    transaction_end(&client->transaction);
    client->name[0] = '\0';
    client_reset_proto(client);
    client->linearizable = request->services->config->network.linearizable_reads;
    login_begin(client);
    resp_simple_str(request_out(request), "RESET");
    return HANDLED_DONE;
}

enum handled cmd_select(struct request *request, struct args *args)
{
    uint64_t index;
    if (!args_u64(args, "number", &index) || !args_end(args))
        return HANDLED_FAILED;
    if (index != 0)
        return command_refuse(request, "ERR", "DB index is out of range: expected 0, the only one");
    resp_simple_str(request_out(request), "OK");
    return HANDLED_DONE;
}

/* It is a barrier, so each read of a pipeline has the level that was set before it. */
enum handled cmd_econsistency(struct request *request, struct args *args)
{
    struct client *client = request->replies->client;
    if (args->left == 0) {
        resp_simple_str(request_out(request), client->linearizable ? "linearizable" : "node");
        return HANDLED_DONE;
    }
    const bool linearizable = args_take_word(args, "LINEARIZABLE");
    if (!linearizable && !args_take_word(args, "NODE"))
        return args_unexpected(args, "NODE or LINEARIZABLE"), HANDLED_FAILED;
    if (!args_end(args))
        return HANDLED_FAILED;
    client->linearizable = linearizable;
    resp_simple_str(request_out(request), "OK");
    return HANDLED_DONE;
}

enum handled cmd_auth(struct request *request, struct args *args)
{
    struct client *client = request->replies->client;
    struct span user = span_str("default"), password;
    bool user_given = args->left == 2;
    if (user_given && !args_text(args, "user", &user))
        return HANDLED_FAILED;
    if (!args_text(args, "password", &password) || !args_end(args))
        return HANDLED_FAILED;
    if (!user_given && login_is_needless(client))
        return command_refuse(
            request, "ERR", /* in Redis's words: clients go on where they find them */
            "AUTH <password> called without any password configured for the default user. Are you "
            "sure your configuration is correct? (network.password: no login is needed)");
    struct identity identity;
    if (!login_check(client, user, password, &identity))
        return login_refuse(client, request, user), HANDLED_LATER;
    login_done(client, &identity);
    resp_simple_str(request_out(request), "OK");
    return HANDLED_DONE;
}

enum handled cmd_hello(struct request *request, struct args *args)
{
    struct client *client = request->replies->client;
    uint64_t proto = (uint64_t)client->proto;
    bool authenticated = client->authenticated;
    struct identity identity = {client->user, client->account, client->account_mark}, given;
    struct span name = {0};
    if (args->left > 0) {
        if (!args_u64(args, "number", &proto))
            return HANDLED_FAILED;
        if (proto != 2 && proto != 3)
            return command_refuse(request, "NOPROTO",
                                  "unsupported protocol version: expected 2 or 3");
    }
    while (args->left > 0) {
        struct span user, password;
        if (args_take_word(args, "AUTH")) {
            if (!args_text(args, "user", &user) || !args_text(args, "password", &password))
                return HANDLED_FAILED;
            if (login_check(client, user, password, &given))
                identity = given;
            else if (client->clients->accounts.in_file || !login_is_needless(client))
                return login_refuse(client, request, user), HANDLED_LATER;
            authenticated = true;
        } else if (args_take_word(args, "SETNAME")) {
            if (!args_text(args, "name", &name))
                return HANDLED_FAILED;
        } else {
            return args_unexpected(args, "AUTH, SETNAME or end of input"), HANDLED_FAILED;
        }
    }
    if (!authenticated && (client->on_trial || login_is_denied(client)))
        return login_demand(client, request), HANDLED_LATER;
    if (!authenticated)
        return command_refuse(
            request, "NOAUTH",
            "HELLO must be called with the client already authenticated, otherwise the "
            "HELLO <proto> AUTH "
            "<user> <pass> option can be used to authenticate the client and select the "
            "RESP protocol "
            "version at the same time");
    if (name.ptr != NULL && !set_name(client->name, sizeof client->name, name))
        return command_refuse(
            request, "ERR", "Client names cannot contain spaces, newlines or special characters.");
    login_done(client, &identity);
    client->proto_chosen = true;
    client_set_proto(client, (int)proto);
    hello_reply(client, request);
    return HANDLED_DONE;
}

enum handled cmd_client(struct request *request, struct args *args)
{
    struct client *client = request->replies->client;
    struct buf *out = request_out(request);
    if (args_take_word(args, "SETINFO"))
        return client_setinfo(client, request, args);
    if (args_take_word(args, "KILL"))
        return client_kill(client, request, args);
    if (args_take_word(args, "LIST"))
        return client_list(request, args);
    if (args_take_word(args, "INFO"))
        return client_info(client, request, args);
    if (args_take_word(args, "UNBLOCK"))
        return client_unblock(request, args);
    if (args_take_word(args, "NO-EVICT") || args_take_word(args, "NO-TOUCH"))
        return client_on_off(request, args);
    if (args_take_word(args, "REPLY"))
        return args_take_word(args, "ON") && args->left == 0
                   ? (resp_simple_str(out, "OK"), HANDLED_DONE)
                   : (args_unexpected(args, "ON"), HANDLED_FAILED);
    if (args_take_word(args, "SETNAME")) {
        struct span name;
        if (!args_text(args, "name", &name) || !args_end(args))
            return HANDLED_FAILED;
        if (!set_name(client->name, sizeof client->name, name))
            return command_refuse(
                request, "ERR",
                "Client names cannot contain spaces, newlines or special characters.");
        resp_simple_str(out, "OK");
    } else if (args_take_word(args, "GETNAME")) {
        if (!args_end(args))
            return HANDLED_FAILED;
        if (client->name[0] == '\0')
            resp_null(out, request->proto);
        else
            resp_bulk_str(out, client->name);
    } else if (args_take_word(args, "ID")) {
        if (!args_end(args))
            return HANDLED_FAILED;
        resp_number(out, (int64_t)client->id);
    } else {
        return args_unexpected(args, "ID, INFO, LIST, GETNAME, SETNAME, SETINFO, KILL, UNBLOCK, "
                                     "NO-EVICT, NO-TOUCH or "
                                     "REPLY"),
               HANDLED_FAILED;
    }
    return HANDLED_DONE;
}

static bool take_message(struct args *args, struct span *ret_message)
{
    if (args->left == 0 || args->at->type == RESP_OTHER || args->at->type == RESP_NULL)
        return args_unexpected(args, "message");
    *ret_message = args->at->value;
    args->at++;
    args->left--;
    return args_end(args);
}

/* False where the value could break a line of CLIENT LIST. Cut at the size of its place. */
static bool set_name(char *to, size_t size, struct span value)
{
    for (size_t i = 0; i < value.len; i++)
        if (value.ptr[i] < '!' || value.ptr[i] > '~')
            return false;
    snprintf(to, size, "%.*s", (int)value.len, value.len > 0 ? (const char *)value.ptr : "");
    return true;
}

/* Clients take `version` and `mode` for those of a Redis. With another version they would use fewer
 * features; with another mode they would expect a Redis Cluster. */
static void hello_reply(struct client *client, struct request *request)
{
    struct services *services = request->services;
    struct buf *out = request_out(request);
    int proto = request->proto = client->proto; /* the answer is in the protocol chosen */
    resp_map(out, proto, 11);
    resp_bulk_str(out, "server");
    resp_bulk_str(out, "sierradb");
    resp_bulk_str(out, "version");
    resp_bulk_str(out, REDIS_VERSION);
    resp_bulk_str(out, "sierradb_version");
    resp_bulk_str(out, SIERRADB_VERSION);
    resp_bulk_str(out, "proto");
    resp_number(out, proto);
    resp_bulk_str(out, "id");
    resp_number(out, (int64_t)client->id);
    resp_bulk_str(out, "mode");
    resp_bulk_str(out, client_mode(client));
    resp_bulk_str(out, "role");
    resp_bulk_str(out, "master");
    resp_bulk_str(out, "modules");
    resp_array(out, 0);
    resp_bulk_str(out, "peer_id");
    resp_bulk_str(out, services->node_id);
    resp_bulk_str(out, "num_partitions");
    resp_number(out, services->config->partition.count);
    resp_bulk_str(out, "positions");
    resp_bulk_str(out, "on");
}

static enum handled client_setinfo(struct client *client, struct request *request,
                                   struct args *args)
{
    struct span value;
    bool is_name = args_take_word(args, "LIB-NAME");
    if (!is_name && !args_take_word(args, "LIB-VER"))
        return args_unexpected(args, "LIB-NAME or LIB-VER"), HANDLED_FAILED;
    if (!args_text(args, "value", &value) || !args_end(args))
        return HANDLED_FAILED;
    if (!set_name(is_name ? client->lib_name : client->lib_version,
                  is_name ? sizeof client->lib_name : sizeof client->lib_version, value))
        return command_refuse(
            request, "ERR",
            "CLIENT SETINFO values cannot contain spaces, newlines or special characters.");
    /* Lettuce keeps to the first sentinel that completes its handshake, whatever that says later.
     * On the clients' port it may be in standalone mode, and want to read here. */
    if (!contact_serves(&request->services->contact) && client->at_sentinel_port &&
        strncmp(client->lib_name, "Lettuce", 7) == 0)
        client_close(client);
    resp_simple_str(request_out(request), "OK");
    return HANDLED_DONE;
}

/* Which clients CLIENT KILL and CLIENT LIST mean. */
struct client_filter {
    uint64_t id;            /* 0: any */
    struct span address;    /* ptr NULL: any */
    struct span user;       /* ptr NULL: any */
    bool none;              /* a type that no client here has */
    bool subscribed, plain; /* TYPE pubsub, TYPE normal */
};

static bool filter_matches(const struct client_filter *filter, const struct client *client)
{
    if (client->closing || filter->none)
        return false;
    if ((filter->subscribed && client_subscribed(client) == 0) ||
        (filter->plain && client_subscribed(client) > 0))
        return false;
    return (filter->id == 0 || client->id == filter->id) &&
           (filter->address.ptr == NULL ||
            span_equal(filter->address, span_str(client->address))) &&
           (filter->user.ptr == NULL || span_equal(filter->user, span_str(client->user)));
}

/* One filter, if the next argument is one: *ret_taken. False: its value is wrong. */
static bool take_filter(struct args *args, struct client_filter *filter, bool *ret_taken)
{
    *ret_taken = true;
    if (args_take_word(args, "ID"))
        return args_u64(args, "number", &filter->id);
    if (args_take_word(args, "ADDR"))
        return args_text(args, "ip:port", &filter->address);
    if (args_take_word(args, "USER")) {
        bool ok = args_text(args, "user", &filter->user);
        filter->none |= filter->user.len == 0;
        return ok;
    }
    *ret_taken = args_take_word(args, "TYPE");
    if (!*ret_taken)
        return true;
    filter->plain = args_take_word(args, "NORMAL");
    filter->subscribed = !filter->plain && args_take_word(args, "PUBSUB");
    if (filter->plain || filter->subscribed)
        return true;
    filter->none = args_take_word(args, "MASTER") || args_take_word(args, "REPLICA") ||
                   args_take_word(args, "SLAVE");
    return filter->none || args_unexpected(args, "normal, pubsub, master or replica");
}

/* CLIENT KILL ip:port, or filters; the latter form answers how many were closed. */
static enum handled client_kill(struct client *client, struct request *request, struct args *args)
{
    struct client_filter filter = {0};
    bool skip_me = true, old_form = args->left == 1;
    const char *expected = "ip:port, ID, ADDR, TYPE, USER or SKIPME";
    if (args->left == 0)
        return args_unexpected(args, expected), HANDLED_FAILED;
    if (old_form && !args_text(args, "ip:port", &filter.address))
        return HANDLED_FAILED;
    while (args->left > 0) {
        bool taken;
        if (!take_filter(args, &filter, &taken))
            return HANDLED_FAILED;
        if (taken)
            continue;
        if (!args_take_word(args, "SKIPME"))
            return args_unexpected(args, expected), HANDLED_FAILED;
        skip_me = args_take_word(args, "YES");
        if (!skip_me && !args_take_word(args, "NO"))
            return args_unexpected(args, "yes or no"), HANDLED_FAILED;
    }
    uint64_t killed = 0;
    for (struct client *other = request->services->clients->first; other != NULL;
         other = other->next) {
        if (!filter_matches(&filter, other) || (other == client && skip_me && !old_form))
            continue;
        killed++;
        if (other == client) {
            client->no_more = true;
        } else {
            client_close(other);
        }
    }
    if (!old_form)
        resp_number(request_out(request), (int64_t)killed);
    else if (killed == 0)
        return command_refuse(request, "ERR", "No such client");
    else
        resp_simple_str(request_out(request), "OK");
    return HANDLED_DONE;
}

static enum handled client_list(struct request *request, struct args *args)
{
    struct client_filter filter = {0};
    while (args->left > 0) {
        bool taken;
        if (!take_filter(args, &filter, &taken))
            return HANDLED_FAILED;
        if (!taken)
            return args_unexpected(args, "ID, ADDR, TYPE, USER or end of input"), HANDLED_FAILED;
    }
    struct buf text = {0};
    for (struct client *other = request->services->clients->first; other != NULL;
         other = other->next) {
        if (filter_matches(&filter, other))
            print_client(other, &text);
    }
    resp_bulk(request_out(request), buf_span(&text));
    buf_release(&text);
    return HANDLED_DONE;
}

static enum handled client_info(struct client *client, struct request *request, struct args *args)
{
    struct buf text = {0};
    if (!args_end(args))
        return HANDLED_FAILED;
    print_client(client, &text);
    resp_bulk(request_out(request), buf_span(&text));
    buf_release(&text);
    return HANDLED_DONE;
}

static void print_client(const struct client *client, struct buf *out)
{
    uint64_t now = netd_env_ms(client->clients->env);
    buf_printf(out,
               "id=%lu addr=%s fd=%d name=%s age=%lu idle=%lu flags=N db=0 sub=%u psub=%u multi=-1 "
               "pending=%u omem=%zu "
               "cmd=%s user=%s lib-name=%s lib-ver=%s resp=%d tls=%d\n",
               client->id, client->address, client->fd, client->name,
               (now - client->since_ms) / 1000, (now - client->last_ms) / 1000,
               client_subscribed(client) - client->channels.pattern_count,
               client->channels.pattern_count, client->replies.pending,
               client->replies.out.len - client->out_sent, client->last_command, client->user,
               client->lib_name, client->lib_version, client->proto, client->is_encrypted);
}

static enum handled client_on_off(struct request *request, struct args *args)
{
    if (!args_take_word(args, "ON") && !args_take_word(args, "OFF"))
        return args_unexpected(args, "on or off"), HANDLED_FAILED;
    if (!args_end(args))
        return HANDLED_FAILED;
    resp_simple_str(request_out(request), "OK");
    return HANDLED_DONE;
}

/* Ends the wait of a client's read, as its time would, or with an error. */
static enum handled client_unblock(struct request *request, struct args *args)
{
    uint64_t id;
    if (!args_u64(args, "a client's id", &id))
        return HANDLED_FAILED;
    bool error = args_take_word(args, "ERROR");
    if (!error && args->left > 0 && !args_take_word(args, "TIMEOUT"))
        return args_unexpected(args, "TIMEOUT or ERROR"), HANDLED_FAILED;
    if (!args_end(args))
        return HANDLED_FAILED;
    const struct client *client = request->services->clients->first;
    while (client != NULL && client->id != id)
        client = client->next;
    struct request *waits = client != NULL ? client->replies.first : NULL;
    while (waits != NULL && !waits->asleep)
        waits = waits->next;
    resp_number(request_out(request), waits != NULL);
    if (waits != NULL && error) {
        waits->cancel(waits);
        request_fail(waits, "UNBLOCKED", span_str("client unblocked via CLIENT UNBLOCK"));
    } else if (waits != NULL) {
        block_expire(waits);
    }
    return HANDLED_DONE;
}
