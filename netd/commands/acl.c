/* Handles ACL, which here only inspects users: WHOAMI, CAT, USERS, LIST and DRYRUN. Users are
 * defined in network.users_file alone, so the subcommands that would change them are refused with
 * that advice. DRYRUN calls the same checks as a real command, and runs nothing. */
#include "netd/clients/accounts.h"
#include "netd/commands/command.h"
#include "netd/commands/needs.h"

enum acl { ACL_WHOAMI, ACL_CAT, ACL_USERS, ACL_LIST, ACL_DRYRUN, ACL_HELP, ACL_SETUSER };

static enum handled list_users(struct request *request, bool whole);
static enum handled list_categories(struct request *request, struct args *args);
static enum handled try_command(struct request *request, struct args *args);
static enum permission ask(const struct config *config, const struct user *user,
                           const struct command *command, struct args args, struct buf *denied);
static void print_reason(const struct command *command, enum permission permission,
                         struct span denied, struct buf *out);
static enum handled refuse_change(struct request *request);

enum handled cmd_acl(struct request *request, struct args *args)
{
    static const struct subcommand subcommands[] = {[ACL_WHOAMI] = {"WHOAMI", 0, 0},
                                                    [ACL_CAT] = {"CAT", 0, 1},
                                                    [ACL_USERS] = {"USERS", 0, 0},
                                                    [ACL_LIST] = {"LIST", 0, 0},
                                                    [ACL_DRYRUN] = {"DRYRUN", 2, UINT32_MAX},
                                                    [ACL_HELP] = {"HELP", 0, 0},
                                                    [ACL_SETUSER] = {"SETUSER", 0, UINT32_MAX},
                                                    {"DELUSER", 0, UINT32_MAX},
                                                    {"LOAD", 0, UINT32_MAX},
                                                    {"SAVE", 0, UINT32_MAX},
                                                    {0}};
    int what = args_subcommand(args, "acl", subcommands);
    if (what < 0)
        return HANDLED_FAILED;
    switch (what) {
    case ACL_WHOAMI:
        resp_bulk_str(request_out(request), request->replies->client->user);
        return HANDLED_DONE;
    case ACL_CAT:
        return list_categories(request, args);
    case ACL_USERS:
    case ACL_LIST:
        return list_users(request, what == ACL_LIST);
    case ACL_DRYRUN:
        return try_command(request, args);
    case ACL_HELP:
        return command_help(request);
    default:
        return refuse_change(request);
    }
}

static enum handled list_users(struct request *request, bool whole)
{
    const struct users *users = request->services->clients->accounts.users;
    struct buf *out = request_out(request), line = {0};
    resp_array(out, users->count);
    for (uint32_t i = 0; i < users->count; i++) {
        line.len = 0;
        if (whole)
            user_print(users->list[i], &line);
        else
            buf_printf(&line, "%s", users->list[i]->name);
        resp_bulk(out, buf_span(&line));
    }
    buf_release(&line);
    return HANDLED_DONE;
}

static enum handled list_categories(struct request *request, struct args *args)
{
    struct buf *out = request_out(request);
    if (args->left == 0) {
        resp_array(out, CATEGORY_COUNT);
        for (unsigned i = 0; i < CATEGORY_COUNT; i++)
            resp_bulk_str(out, category_name(i));
        return HANDLED_DONE;
    }
    unsigned category = category_find(args->at->value), count = 0;
    if (category == 0) {
        buf_printf(args->error, "Unknown category ");
        text_quote(args->error, args->at->value);
        return HANDLED_FAILED;
    }
    for (unsigned i = 0; i < command_acts.count; i++)
        count += (command_acts.list[i].categories & category) != 0;
    resp_array(out, count);
    for (unsigned i = 0; i < command_acts.count; i++) {
        char name[ACT_NAME_LEN];
        if ((command_acts.list[i].categories & category) != 0)
            resp_bulk_str(out, act_name(&command_acts.list[i], name));
    }
    return HANDLED_DONE;
}

/* Handles ACL DRYRUN user command [argument ...]. As in Redis 7.0, a missing permission is reported
 * as a string, not as an error. */
static enum handled try_command(struct request *request, struct args *args)
{
    const struct user *user =
        users_find(request->services->clients->accounts.users, args->at->value);
    const struct resp_arg *arguments = args->at + 1;
    uint32_t count = args->left - 1;
    const struct command *command = command_find(arguments->value);
    char name[32];
    if (user == NULL || command == NULL) {
        buf_printf(args->error, user == NULL ? "User " : "Command ");
        text_quote(args->error, user == NULL ? args->at->value : arguments->value);
        buf_printf(args->error, " not found");
        return HANDLED_FAILED;
    }
    if (command->arity < 0 ? count < (uint32_t)-command->arity : count != (uint32_t)command->arity)
        return args_wrong_number(args, command_lower_name(command, name)), HANDLED_FAILED;
    struct buf denied = {0}, text = {0};
    enum permission permission = ask(request->services->config, user, command,
                                     (struct args){.at = arguments, .left = count}, &denied);
    if (permission == PERMITTED)
        resp_simple_str(request_out(request), "OK");
    else if (permission == NOT_PARSED)
        buf_append_span(args->error, buf_span(&denied));
    else {
        print_reason(command, permission, buf_span(&denied), &text);
        resp_bulk(request_out(request), buf_span(&text));
    }
    buf_release(&denied);
    buf_release(&text);
    return permission == NOT_PARSED ? HANDLED_FAILED : HANDLED_DONE;
}

/* `args` begin with the command's name. */
static enum permission ask(const struct config *config, const struct user *user,
                           const struct command *command, struct args args, struct buf *denied)
{
    enum permission permission =
        rights_ask(user, command, args.at, args.left, config->partition.count, denied);
    if (permission != PERMITTED)
        return permission;
    struct buf ignored = {0};
    args = (struct args){.at = args.at + 1, .left = args.left - 1, .error = &ignored};
    denied->len = 0;
    permission = needs_ask_deletion(user, command, &args, config, denied);
    buf_release(&ignored);
    return permission;
}

/* Where Redis has the same rule, the words are those of Redis. */
static void print_reason(const struct command *command, enum permission permission,
                         struct span denied, struct buf *out)
{
    if (permission == NO_OTHER_COMMAND) {
        needs_print_other_command(command, command_find(denied)->name, out);
    } else if (permission == NO_OTHER_ACCESS) {
        buf_append_span(out, denied);
    } else {
        buf_printf(out, "This user has no permissions to %s the '",
                   permission == NO_KEY ? "access" : "run");
        buf_append_span(out, denied);
        buf_printf(out, "' %s", permission == NO_KEY ? "key" : "command");
    }
}

static enum handled refuse_change(struct request *request)
{
    const char *file = request->services->config->network.users_file;
    struct buf text = {0};
    if (file[0] == '\0')
        buf_printf(&text, "users are kept in a file on each node: name it in network.users_file");
    else
        buf_printf(&text,
                   "users are kept in %s on each node; a change there takes effect within a second",
                   file);
    request_error(request, "ERR", buf_span(&text));
    buf_release(&text);
    return HANDLED_DONE;
}
