/* How a command is started. */
#include "netd/commands/append.h"

#include "netd/clients/login.h"
#include "netd/commands/commit/commit.h"
#include "netd/commands/exec/exec.h"
#include "netd/commands/lookup.h"
#include "netd/commands/mistakes.h"
#include "netd/commands/order/ordered.h"
#include "netd/commands/policy.h"
#include "netd/resp/resp.h"

/* Commands of a client that hasn't logged in; then it is closed. */
#define STRANGER_COMMANDS_MAX 100u

static bool is_permitted(const struct client *client, const struct command *command);
static bool is_wide(const struct client *client, const struct command *command, uint32_t count);
static void note_denied(struct transaction *transaction, const struct command *command);
static bool is_from_browser(const struct command *command, struct span name);
static int command_proto(const struct client *client, const struct command *command);
static bool run(struct request *request, const struct resp_arg *arguments, uint32_t count,
                bool queued);
static enum handled queue(struct request *request, const struct resp_arg *arguments,
                          struct args args);
static bool is_refused(struct request *request, const struct resp_arg *arguments, uint32_t count);

static command_handler *const handlers[] = {
#define COMMAND(name, handler, arity, class, flags, key, group, summary, syntax, categories,       \
                right, keys)                                                                       \
    handler,
#include "netd/commands/commands.def"
};

static bool is(const struct command *command, const char *name)
{
    return command != NULL && strcmp(command->name, name) == 0;
}

bool command_start(struct services *services, struct client *client,
                   const struct resp_arg *arguments, uint32_t count)
{
    const struct command *command =
        arguments[0].type == RESP_STRING ? command_find(arguments[0].value) : NULL;
    bool permitted = is_permitted(client, command);
    if (client->transaction.unseen == UNSEEN_MULTI) { /* this was meant to be queued */
        client->transaction.unseen = UNSEEN_NONE;
        client->transaction.open = client->transaction.refused = true;
    }
    bool queued =
        client->transaction.open && command != NULL && (command->flags & COMMAND_AT_ONCE) == 0;
    enum command_class class =
        command == NULL || !permitted || queued ? CLASS_LOCAL : command->class;
    if (replies_must_wait(&client->replies, class) &&
        (replies_must_wait_to_decide(&client->replies, class) ||
         !commit_is_deciding(command, arguments, count)))
        return false;
    if (!lookups_have_room(services) && class != CLASS_LOCAL && is_wide(client, command, count)) {
        clients_stall(services->clients, client);
        return false;
    }
    struct request *request = command_request(services, &client->replies, command, class);
    services->stats.commands++;
    client->last_command = command != NULL ? command->name : "unknown";
    if (!client->authenticated && ++client->stranger_commands > STRANGER_COMMANDS_MAX) {
        client->no_more = true;
        permitted = false;
    }
    if (is_from_browser(command, arguments[0].value)) {
        client->no_more = true;
        log_warn(client->clients->log, "client.web_request", "address=%s effect=\"closed\"",
                 client->address);
        request_fail(request, "ERR", span_str("this is not a web server"));
        return true;
    }
    buf_clear(&services->error, 4096);
    if (!permitted)
        login_demand(client, request);
    else if (is_refused(request, arguments, count))
        request_fail(request, "ERR", buf_span(&services->error));
    else if (client->account == NULL || !rights_refuse(request, arguments, count))
        return run(request, arguments, count, queued);
    else
        note_denied(&client->transaction, command);
    if (is(command, "WATCH"))
        watch_refused(client, (struct args){.at = arguments + 1, .left = count - 1});
    return true;
}

struct request *command_request(struct services *services, struct replies *replies,
                                const struct command *command, enum command_class class)
{
    struct request *request = request_new(replies, class, command_proto(replies->client, command));
    request->command = command;
    request->services = services;
    return request;
}

void command_run(struct services *services, struct replies *replies, const struct command *command,
                 const struct resp_arg *arguments, uint32_t count)
{
    buf_clear(&services->error, 4096);
    run(command_request(services, replies, command, command->class), arguments, count, false);
}

enum handled command_help(struct request *request)
{
    const struct command *command = request->command;
    struct buf *out = request_out(request), line = {0};
    buf_printf(&line, "%s %s", command->name, command->syntax);
    resp_array(out, 2);
    resp_simple(out, buf_span(&line));
    resp_simple_str(out, command->summary);
    buf_release(&line);
    return HANDLED_DONE;
}

enum handled command_handle(const struct command *command, struct request *request,
                            struct args *args)
{
    return handlers[command - commands](request, args);
}

/* False: it has to wait, and is withdrawn. */
static bool run(struct request *request, const struct resp_arg *arguments, uint32_t count,
                bool queued)
{
    struct services *services = request->services;
    const struct command *command = request->command;
    struct doubts doubts = {.partition_count = services->config->partition.count};
    struct args args = {
        .at = arguments + 1, .left = count - 1, .error = &services->error, .doubts = &doubts};
    enum handled handled =
        queued ? queue(request, arguments, args) : command_handle(command, request, &args);
    if (doubts.found != DOUBT_NONE && handled != HANDLED_FAILED)
        doubts_tell(&doubts, command->name, services->clients->log, &services->told_of_doubts);
    if (handled == HANDLED_PASSED && (handled = append_check(request)) == HANDLED_PASSED) {
        if (watches_count(&request->replies->client->transaction.watches) > 0)
            mistakes_in_lone_append(request);
        append_send(request, &(const struct append_demands){0}, NULL);
    }
    switch (handled) {
    case HANDLED_DONE:
        request_done(request);
        break;
    case HANDLED_PASSED: /* the append was sent above */
    case HANDLED_LATER:
        break;
    case HANDLED_FAILED:
        request_fail(request, (command->flags & COMMAND_EVENTS) != 0 ? "INVALIDARG" : "ERR",
                     buf_span(&services->error));
        break;
    case HANDLED_TOO_BIG:
        request_fail(request, "MAXSIZE", buf_span(&services->error));
        break;
    case HANDLED_STALL:
        services->stats.commands--;
        request_withdraw(request);
        return false;
    }
    return true;
}

/* Between MULTI and EXEC: checks the command and keeps it. An error refuses the whole transaction.
 */
static enum handled queue(struct request *request, const struct resp_arg *arguments,
                          struct args args)
{
    struct transaction *transaction = &request->replies->client->transaction;
    const struct command *command = request->command;
    const uint32_t count = args.left + 1;
    bool refused = transaction->refused;
    transaction->refused = true; /* until it is kept */
    const bool is_ordered = ordered_is_asked(command, args);
    if ((command->flags & COMMAND_NO_MULTI) != 0 || is_ordered) {
        buf_printf(args.error,
                   "Command not allowed inside a transaction: send %s%s before MULTI or after EXEC",
                   command->name, is_ordered ? " of $all, $ce-, $et- or $tag-" : "");
        request_error(request, "ERR", buf_span(args.error));
        return HANDLED_DONE;
    }
    if (command->class == CLASS_APPEND || (command->flags & COMMAND_CONDITION) != 0) {
        enum handled handled = command_handle(command, request, &args);
        if (handled != HANDLED_PASSED)
            return handled;
    }
    if (!refused)
        transaction_add(transaction, command, arguments, count);
    transaction->has_ids |= request->append.given_id;
    if (policy_check_queued(request, transaction, args.error) != HANDLED_PASSED)
        return HANDLED_TOO_BIG;
    transaction->refused = refused;
    resp_simple_str(request_out(request), "QUEUED");
    return HANDLED_DONE;
}

static bool is_permitted(const struct client *client, const struct command *command)
{
    if (client->authenticated || command == NULL)
        return client->authenticated;
    if (login_is_denied(client))
        return handlers[command - commands] == cmd_auth ||
               handlers[command - commands] == cmd_hello;
    return (command->flags & COMMAND_NO_AUTH) != 0;
}

/* It may ask the buckets about many keys. */
static bool is_wide(const struct client *client, const struct command *command, uint32_t count)
{
    const struct transaction *transaction = &client->transaction;
    if (!is(command, "EXEC"))
        return count > LOOKUPS_NARROW_MAX && command->key != 1 &&
               (command->flags & COMMAND_EVENTS) == 0;
    bool wide = watches_count(&transaction->watches) > LOOKUPS_NARROW_MAX;
    for (const struct queued *at = transaction->first; at != NULL && !wide; at = at->next)
        wide = is_wide(client, at->command, at->count);
    return wide;
}

/* The user lacks the permission. What is pipelined behind such a MULTI must not run one by one,
 * without its guards. The end of the transaction is then denied as well, and ends it anyway. */
static void note_denied(struct transaction *transaction, const struct command *command)
{
    if (is(command, "MULTI") && !transaction->open)
        transaction->unseen = UNSEEN_MULTI;
    else if ((is(command, "EXEC") || is(command, "DISCARD")) && transaction->open)
        transaction_end(transaction);
}

/* A web page can make a browser send requests to this machine, with commands in their bodies. The
 * first line or the Host header, which stand before the body, end the connection. */
static bool is_from_browser(const struct command *command, struct span name)
{
    return command == NULL && (text_is(name, "POST") || text_is(name, "HOST:"));
}

/* The client of the original SierraDB sends no HELLO and reads only RESP3. It is recognised by the
 * name of its library (redis-rs), which it sends on each new connection. */
static int command_proto(const struct client *client, const struct command *command)
{
    bool original = !client->proto_chosen && command != NULL &&
                    (command->flags & COMMAND_EVENTS) != 0 &&
                    strncmp(client->lib_name, "redis-rs", 8) == 0;
    return original ? 3 : client->proto;
}

/* Errors that don't depend on the arguments, in Redis's words: clients compare them. An error
 * within a transaction refuses the whole transaction. */
static bool is_refused(struct request *request, const struct resp_arg *arguments, uint32_t count)
{
    const struct command *command = request->command;
    struct buf *error = &request->services->error;
    char name[32];
    struct transaction *transaction = &request->replies->client->transaction;
    if (command == NULL)
        command_print_unknown(error, arguments, count);
    else if ((command->flags & COMMAND_EVENTS) == 0 &&
             (command->arity < 0 ? count < (uint32_t)-command->arity
                                 : count != (uint32_t)command->arity))
        buf_printf(error, "wrong number of arguments for '%s' command",
                   command_lower_name(command, name));
    else
        return false;
    transaction->refused = transaction->open;
    return true;
}
