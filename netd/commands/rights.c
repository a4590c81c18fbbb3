/* Decides whether a user may run a command with these arguments. ACL DRYRUN uses the same code.
 *
 * 1. The user's rules must allow the command, or its subcommand.
 * 2. The user must have the command's kind of access to each of its keys. A *finder* gets the keys
 *    with the parser that the command itself uses, so the two can't disagree.
 * 3. Some commands need more (needs.c).
 *
 * Arguments that a finder can't parse are refused as well. A refusal inside MULTI fails the whole
 * transaction. A client without an account has all permissions.
 *
 * A command without a finder has its keys at a fixed index among its arguments, `command->key`; a
 * negative index means all arguments from there on. */
#include "common/operator_key.h"
#include "common/retention.h"
#include "netd/clients/accounts.h"
#include "netd/commands/args/commit.h"
#include "netd/commands/args/order.h"
#include "netd/commands/args/query.h"
#include "netd/commands/command.h"
#include "netd/commands/needs.h"
#include "proto/filter.h"

struct keys {
    const struct user *user;
    unsigned right;
    uint32_t partition_count;
    struct buf *name; /* the name of the key that was checked last */
    bool denied;      /* the user lacks the permission for it */
};

/* Checks each key of a command. Returns false if the arguments are wrong. */
typedef bool keys_finder(struct args *args, struct keys *keys);
static keys_finder keys_emappend, keys_xread, keys_partition, keys_epscan, keys_esub, keys_epsub,
    keys_xreadgroup, keys_query, keys_commit;

static keys_finder *const finders[] = {
#define COMMAND(name, handler, arity, class, flags, key, group, summary, syntax, categories,       \
                right, keys)                                                                       \
    keys,
#include "netd/commands/commands.def"
};

static void rights_refuse_command(struct request *request, const char *command);
static enum permission ask_keys(const struct user *user, const struct command *command,
                                struct args args, uint32_t partition_count, struct buf *denied);
static bool keys_at_place(struct args *args, struct keys *keys, int place);
static void ask_key(struct keys *keys, const struct key *key);

enum permission rights_ask(const struct user *user, const struct command *command,
                           const struct resp_arg *arguments, uint32_t count,
                           uint32_t partition_count, struct buf *denied)
{
    unsigned number = (unsigned)(command - commands), act = number;
    if (user->may_all || (command->flags & COMMAND_NO_AUTH) != 0)
        return PERMITTED;
    if (count > 1)
        act = acts_find_sub(&command_acts, number, arguments[1].value);
    if (!user_may(user, act)) {
        char name[ACT_NAME_LEN];
        buf_printf(denied, "%s", act_name(&command_acts.list[act], name));
        return NO_COMMAND;
    }
    struct buf error = {0};
    struct args args = {.at = arguments + 1, .left = count - 1, .error = &error};
    enum permission permission =
        user->all_keys ? PERMITTED : ask_keys(user, command, args, partition_count, denied);
    if (permission == PERMITTED && (command->flags & COMMAND_NEEDS_MORE) != 0) {
        denied->len = 0;
        permission = needs_ask(user, command, &args, partition_count, denied);
    }
    if (permission == NOT_PARSED) {
        denied->len = 0;
        buf_append_span(denied, buf_span(&error));
    }
    buf_release(&error);
    return permission;
}

bool rights_refuse(struct request *request, const struct resp_arg *arguments, uint32_t count)
{
    struct client *client = request->replies->client;
    const struct command *command = request->command;
    struct buf *denied = &request->services->error, text = {0};
    uint32_t partitions = request->services->config->partition.count;
    enum permission permission =
        rights_ask(client->account, command, arguments, count, partitions, denied);
    if (permission == PERMITTED) {
        buf_clear(denied, 4096);
        return false;
    }
    client->transaction.refused = client->transaction.open;
    if (permission == NOT_PARSED) {
        request_fail(request, (command->flags & COMMAND_EVENTS) != 0 ? "INVALIDARG" : "ERR",
                     buf_span(denied));
        return true;
    }
    if (permission == NO_OTHER_COMMAND) {
        rights_refuse_command(request, command_find(buf_span(denied))->name);
        return true;
    }
    if (permission == NO_OTHER_ACCESS)
        buf_append_span(&text, buf_span(denied));
    else if (permission == NO_COMMAND)
        buf_printf(&text, "this user has no permissions to run the '%.*s' command",
                   (int)denied->len, (const char *)denied->ptr);
    else if (finders[command - commands] == keys_query)
        buf_printf(&text,
                   "this user has no permissions to read all that the query may match: it needs "
                   "the key %.*s, or MATCH patterns that are among the user's own",
                   (int)denied->len, (const char *)denied->ptr);
    else
        buf_printf(&text, "this user has no permissions to access one of the keys used as "
                          "arguments");
    accounts_refused(client, span_str(client->user), command->name);
    request_fail(request, "NOPERM", buf_span(&text));
    buf_release(&text);
    return true;
}

bool rights_show(const struct request *request, struct span stream, unsigned rights)
{
    const struct user *user = request->replies->client->account;
    return user == NULL || user_may_key(user, stream, rights);
}

bool rights_cover_all(const struct request *request, unsigned rights)
{
    const struct user *user = request->replies->client->account;
    return user == NULL || user_may_pattern(user, span_str("*"), rights);
}

bool rights_may_delete(const struct request *request, struct span stream)
{
    return retention_allows(span_str(request->services->config->deletion.streams), stream) ||
           strcmp(request->replies->client->user, OPERATOR_USER) == 0;
}

bool rights_may_trim(const struct request *request, struct span stream)
{
    const struct user *user = request->replies->client->account;
    return rights_may_delete(request, stream) &&
           (user == NULL || user->may_all || needs_may_run(user, "XTRIM"));
}

enum handled rights_refuse_deletion(struct request *request, struct span stream)
{
    struct client *client = request->replies->client;
    struct buf *text = &request->services->error;
    if (rights_may_delete(request, stream)) {
        needs_print_untrimmable(text);
        accounts_refused(client, span_str(client->user), "XTRIM");
    } else {
        needs_print_undeletable(stream, text);
    }
    request_error(request, "NOPERM", buf_span(text));
    return HANDLED_DONE;
}

/* Refuses a request that does the work of another command, which the user may not run. The log
 * names that other command. */
static void rights_refuse_command(struct request *request, const char *command)
{
    struct client *client = request->replies->client;
    struct buf text = {0};
    needs_print_other_command(request->command, command, &text);
    accounts_refused(client, span_str(client->user), command);
    request_fail(request, "NOPERM", buf_span(&text));
    buf_release(&text);
}

/* --- keys --- */

static enum permission ask_keys(const struct user *user, const struct command *command,
                                struct args args, uint32_t partition_count, struct buf *denied)
{
    keys_finder *finder = finders[command - commands];
    struct keys keys = {
        .user = user, .right = command->right, .partition_count = partition_count, .name = denied};
    bool parsed = finder != NULL ? finder(&args, &keys) : keys_at_place(&args, &keys, command->key);
    return !parsed ? NOT_PARSED : keys.denied ? NO_KEY : PERMITTED;
}

static bool keys_at_place(struct args *args, struct keys *keys, int place)
{
    uint32_t first = (uint32_t)(place < 0 ? -place : place);
    if (place == 0 || args->left < first)
        return true;
    args->at += first - 1;
    args->left = place < 0 ? args->left - (first - 1) : 1;
    while (args->left > 0 && !keys->denied) {
        struct key key;
        if (!args_key(args, keys->partition_count, &key))
            return false;
        ask_key(keys, &key);
    }
    return true;
}

static void ask_key(struct keys *keys, const struct key *key)
{
    keys->name->len = 0;
    key_print_name(key, keys->name);
    keys->denied = !user_may_key(keys->user, buf_span(keys->name), keys->right);
}

static void ask_stream(struct keys *keys, struct span name)
{
    ask_key(keys, &(struct key){.kind = KEY_STREAM, .name = name});
}

static void ask_partition(struct keys *keys, uint32_t partition)
{
    ask_key(keys, &(struct key){.kind = KEY_PARTITION, .partition = partition});
}

/* A user who may not read a partition may still read it through a filter, if each of the filter's
 * patterns is literally one that the user may read, and so all streams that they match. */
static void ask_filter(struct keys *keys, const struct buf *filter)
{
    struct span list = buf_span(filter);
    struct rec_filter_word word;
    uint32_t patterns = 0, permitted = 0;
    while (rec_next_filter_word(&list, &word) == ERR_OK) {
        const bool is_pattern = word.kind == FILTER_PLAIN && !word.is_name;
        patterns += is_pattern;
        permitted += is_pattern && user_may_pattern(keys->user, word.text, keys->right);
    }
    keys->denied = patterns == 0 || permitted < patterns;
}

static bool keys_emappend(struct args *args, struct keys *keys)
{
    struct uuid partition_key;
    struct append_args event;
    if (!args_take_tag(args, &partition_key) && !args_uuid(args, "partition key", &partition_key))
        return false;
    do {
        if (!args_multi_event(args, &event))
            return false;
        ask_stream(keys, event.stream);
    } while (args->left > 0 && !keys->denied);
    return true;
}

static bool keys_xread(struct args *args, struct keys *keys)
{
    struct xread_args xread;
    if (!args_xread(args, &xread))
        return false;
    for (uint32_t left = args->left / 2; left > 0 && !keys->denied; left--) {
        struct key key;
        if (args_is_ordered_key(args) ? !args_ordered_key(args, &key)
                                      : !args_readable_key(args, keys->partition_count, &key))
            return false;
        ask_key(keys, &key);
    }
    return true;
}

static bool keys_xreadgroup(struct args *args, struct keys *keys)
{
    struct xread_args xread;
    if (!args_xreadgroup(args, &xread))
        return false;
    args->left /= 2;
    return keys_at_place(args, keys, -1);
}

static bool keys_partition(struct args *args, struct keys *keys)
{
    uint32_t partition;
    if (!args_partition(args, keys->partition_count, &partition))
        return false;
    ask_partition(keys, partition);
    return true;
}

static bool keys_epscan(struct args *args, struct keys *keys)
{
    struct scan_args scan = {0};
    if (!keys_partition(args, keys))
        return false;
    if (!keys->denied)
        return true;
    bool parsed =
        args_range(args, "sequence", &scan.range) && args_scan_options(args, false, &scan);
    if (parsed)
        ask_filter(keys, &scan.filter);
    buf_release(&scan.filter);
    return parsed;
}

/* Checks EQUERY, and EUNLESS, whose arguments are a subset. A query is refused, never narrowed to
 * what the user may read: a decision would miss events. */
static bool keys_query(struct args *args, struct keys *keys)
{
    struct equery_args equery = {0};
    const bool parsed = args_equery(args, keys->partition_count, &equery);
    if (parsed)
        ask_partition(keys, equery.query.partition);
    if (keys->denied)
        ask_filter(keys, &equery.query.filter);
    buf_release(&equery.query.filter);
    return parsed;
}

/* Checks one clause of ECOMMIT, which needs the keys that its counterpart in MULTI needs: EVENT and
 * ACK write, UNLESS reads like a query, and for a guard on a stream any permission (0) will do. A
 * user who may read a partition may guard its streams, which a query has shown. */
static void ask_clause(struct keys *keys, const struct commit_clause *clause,
                       const struct buf *filter)
{
    const bool writes = clause->kind == CLAUSE_EVENT || clause->kind == CLAUSE_ACK;
    keys->right = writes ? KEY_WRITE : clause->kind == CLAUSE_UNLESS ? KEY_READ : 0;
    ask_key(keys, &clause->key);
    keys->right = KEY_READ;
    if (keys->denied && clause->kind == CLAUSE_UNLESS)
        ask_filter(keys, filter);
    else if (keys->denied && clause->kind == CLAUSE_INTACT)
        ask_partition(keys, clause->key.partition);
}

static bool keys_commit(struct args *args, struct keys *keys)
{
    struct commit_parser parser = {.partition_count = keys->partition_count};
    struct commit_clause clause;
    bool parsed = args_commit_head(args, &parser);
    if (parsed && parser.command_id.len > 0)
        ask_key(keys, &parser.scope);
    while (parsed && args->left > 0 && !keys->denied) {
        parsed = args_commit_clause(args, &parser, &clause);
        if (parsed)
            ask_clause(keys, &clause, &parser.filter);
    }
    buf_release(&parser.filter);
    return parsed;
}

static bool keys_esub(struct args *args, struct keys *keys)
{
    struct subscribe_args subscribe;
    bool parsed = args_esub(args, &subscribe);
    if (parsed && subscribe.count == 0)
        ask_key(keys, &subscribe.key);
    for (uint32_t i = 0; parsed && i < subscribe.count && !keys->denied; i++)
        ask_stream(keys, subscribe.streams[i].stream);
    subscribe_args_release(&subscribe);
    return parsed;
}

static bool keys_epsub(struct args *args, struct keys *keys)
{
    struct subscribe_args subscribe;
    bool parsed = args_epsub(args, keys->partition_count, &subscribe);
    for (uint32_t i = 0; parsed && i < subscribe.count && !keys->denied; i++)
        ask_partition(keys, subscribe.partitions[i].partition);
    if (keys->denied)
        ask_filter(keys, &subscribe.filter);
    subscribe_args_release(&subscribe);
    return parsed;
}
