/* Some commands do what another command does, or show more than their keys. Without the checks in
 * this file, a user could use them to get around a rule, or around deletion.streams. A check first
 * asks what is cheap, and parses the arguments only if the user lacks something that they may
 * need. */
#include "netd/commands/needs.h"

#include "common/assert.h"
#include "common/retention.h"
#include "netd/commands/args/commit.h"
#include "netd/commands/args/order.h"

struct asking {
    const struct user *user;
    const struct command *command;
    struct args *args;
    uint32_t partition_count;
    struct buf *denied;
};

typedef enum permission needs_check(const struct asking *asking);
static needs_check needs_eappend, needs_ecommit, needs_escan, needs_eerase, needs_xdel, needs_xtrim,
    needs_eschedules, needs_ecluster, needs_estatus;

static const struct {
    const char *command;
    needs_check *check;
} checks[] = {
#define NEEDS(command, check, text) {command, check},
#include "netd/commands/commands.def"
};

static enum permission ask_trim(const struct asking *asking, struct span deletable);
static enum permission ask_deleted_keys(const struct asking *asking, struct span deletable);
static enum permission ask_deletable(const struct asking *asking, struct span deletable,
                                     const struct key *key);
static enum permission ask_status(const struct asking *asking, const char *word);
static enum permission demand_command(const struct asking *asking, const char *other);
static enum permission demand_all(const struct asking *asking, const char *why);
static enum permission refuse(const struct asking *asking, const char *why);
static bool has_word(const struct args *args, const char *word);

enum permission needs_ask(const struct user *user, const struct command *command, struct args *args,
                          uint32_t partition_count, struct buf *denied)
{
    needs_check *check = NULL;
    for (size_t i = 0; i < sizeof checks / sizeof *checks && check == NULL; i++) {
        if (strcmp(checks[i].command, command->name) == 0)
            check = checks[i].check;
    }
    ASSERT(check != NULL);
    return check(&(struct asking){user, command, args, partition_count, denied});
}

enum permission needs_ask_deletion(const struct user *user, const struct command *command,
                                   struct args *args, const struct config *config,
                                   struct buf *denied)
{
    const struct asking asking = {user, command, args, config->partition.count, denied};
    const struct span deletable = span_str(config->deletion.streams);
    if (strcmp(command->name, "XADD") == 0)
        return ask_trim(&asking, deletable);
    const bool persists = strcmp(command->name, "XCFGSET") == 0 && args->left == 2 &&
                          text_is(args->at[1].value, "PERSIST");
    if (strcmp(command->group, "deletion") != 0 || persists)
        return PERMITTED;
    return ask_deleted_keys(&asking, deletable);
}

bool needs_may_run(const struct user *user, const char *command)
{
    return user_may(user, (unsigned)(command_find(span_str(command)) - commands));
}

void needs_print_undeletable(struct span stream, struct buf *out)
{
    buf_append_span(out, stream);
    buf_printf(out, " matches none of deletion.streams");
}

void needs_print_untrimmable(struct buf *out)
{
    buf_printf(out, "this user has no permissions to run the 'xtrim' command, which MAXLEN and "
                    "MINID need");
}

void needs_print_other_command(const struct command *command, const char *other, struct buf *out)
{
    char name[32];
    buf_printf(out, "this user has no permissions to run the '%s' command, which %s needs",
               command_lower_name(command_find(span_str(other)), name), command->name);
}

/* --- Deletions --- */

/* Checks XADD's trim. An approximate one (~) is never refused: the append is stored without it. */
static enum permission ask_trim(const struct asking *asking, struct span deletable)
{
    struct xadd_args xadd;
    struct buf entry = {0};
    const bool is_parsed = args_xadd(asking->args, asking->partition_count, &entry, &xadd);
    buf_release(&entry);
    if (!is_parsed || !xadd.trim.given || xadd.trim.approximate)
        return PERMITTED;
    const enum permission permission = ask_deletable(
        asking, deletable, &(struct key){.kind = KEY_STREAM, .name = xadd.event.stream});
    if (permission != PERMITTED || needs_may_run(asking->user, "XTRIM"))
        return permission;
    needs_print_untrimmable(asking->denied);
    return NO_OTHER_ACCESS;
}

static enum permission ask_deleted_keys(const struct asking *asking, struct span deletable)
{
    struct args *args = asking->args;
    enum permission permission = PERMITTED;
    struct key key;
    if (asking->command->key > 0)
        args->left = 1;
    while (permission == PERMITTED && args->left > 0 &&
           args_key(args, asking->partition_count, &key))
        permission = ask_deletable(asking, deletable, &key);
    return permission;
}

static enum permission ask_deletable(const struct asking *asking, struct span deletable,
                                     const struct key *key)
{
    if (key->kind != KEY_STREAM || retention_allows(deletable, key->name))
        return PERMITTED;
    needs_print_undeletable(key->name, asking->denied);
    return NO_OTHER_ACCESS;
}

/* --- The rows --- */

static enum permission needs_eappend(const struct asking *asking)
{
    struct append_args event;
    if (!has_word(asking->args, "COMMAND_HASH") ||
        user_may_pattern(asking->user, span_str("*"), KEY_WRITE))
        return PERMITTED;
    if (!args_append(asking->args, &event))
        return NOT_PARSED;
    return event.command.is_copy
               ? refuse(asking, "COMMAND_HASH needs the permission to write all streams")
               : PERMITTED;
}

/* Demands the commands that ECOMMIT's clauses stand for, because a category such as +@all must not
 * give back what the user's other rules deny. A rule that names ECOMMIT allows all clauses. */
static enum permission needs_ecommit(const struct asking *asking)
{
    const struct user *user = asking->user;
    const bool may_append = needs_may_run(user, "XADD") || needs_may_run(user, "EAPPEND");
    if (user_names(user, (unsigned)(asking->command - commands)) ||
        (may_append && needs_may_run(user, "XACK") && needs_may_run(user, "EUNLESS")))
        return PERMITTED;
    struct commit_parser parser = {.partition_count = asking->partition_count};
    struct commit_clause clause;
    bool has[CLAUSE_EVENT + 1] = {0};
    bool is_parsed = args_commit_head(asking->args, &parser);
    while (is_parsed && asking->args->left > 0) {
        is_parsed = args_commit_clause(asking->args, &parser, &clause);
        if (is_parsed)
            has[clause.kind] = true;
    }
    buf_release(&parser.filter);
    if (!is_parsed)
        return NOT_PARSED;
    if (has[CLAUSE_EVENT] && !may_append)
        return demand_command(asking, "XADD");
    if (has[CLAUSE_ACK] && !needs_may_run(user, "XACK"))
        return demand_command(asking, "XACK");
    return has[CLAUSE_UNLESS] ? demand_command(asking, "EUNLESS") : PERMITTED;
}

/* Checks ESCAN's option DELETIONS. An erased event has lost its type and tags, so $et- and $tag-
 * show the deletions of all streams. */
static enum permission needs_escan(const struct asking *asking)
{
    struct args *args = asking->args;
    if (!args_is_ordered_key(args) || !has_word(args, "DELETIONS") ||
        user_may_pattern(asking->user, span_str("$deletions-*"), KEY_READ))
        return PERMITTED;
    struct scan_args options = {.is_ordered = true};
    struct order_range range;
    struct key key;
    const bool is_parsed = args_ordered_key(args, &key) && args_position_range(args, &range) &&
                           args_scan_options(args, false, &options);
    buf_release(&options.filter);
    if (!is_parsed)
        return NOT_PARSED;
    if (!options.projecting.wants_deletions || key_is_category(&key))
        return PERMITTED;
    return demand_all(asking, "DELETIONS on this key shows those of all streams: it needs the "
                              "permission to read $deletions-* or $all");
}

static enum permission needs_eerase(const struct asking *asking)
{
    const struct args *args = asking->args;
    const bool is_whole = args->left > 1 && text_is(args->at[1].value, "THROUGH");
    return demand_command(asking, is_whole ? "DEL" : "XDEL");
}

/* Users who may write but not XDEL must not erase by another command. */
static enum permission needs_xdel(const struct asking *asking)
{
    return demand_command(asking, "XDEL");
}

static enum permission needs_xtrim(const struct asking *asking)
{
    return demand_command(asking, "XTRIM");
}

static enum permission needs_eschedules(const struct asking *asking)
{
    return demand_all(asking, "ESCHEDULES needs the permission to read $all");
}

/* The console sends this form before it shows a user the node's status. */
static enum permission needs_ecluster(const struct asking *asking)
{
    return ask_status(asking, "CONSOLE");
}

static enum permission needs_estatus(const struct asking *asking)
{
    return ask_status(asking, "NODE");
}

/* --- Helpers --- */

static enum permission ask_status(const struct asking *asking, const char *word)
{
    if (!args_take_word(asking->args, word))
        return PERMITTED;
    return demand_all(asking, "a node's status names the streams of all groups: this user needs "
                              "the permission to read $all");
}

static enum permission demand_command(const struct asking *asking, const char *other)
{
    if (needs_may_run(asking->user, other))
        return PERMITTED;
    buf_printf(asking->denied, "%s", other);
    return NO_OTHER_COMMAND;
}

static enum permission demand_all(const struct asking *asking, const char *why)
{
    return user_may_key(asking->user, span_str("$all"), KEY_READ) ? PERMITTED : refuse(asking, why);
}

static enum permission refuse(const struct asking *asking, const char *why)
{
    buf_printf(asking->denied, "%s", why);
    return NO_OTHER_ACCESS;
}

static bool has_word(const struct args *args, const char *word)
{
    for (uint32_t i = 0; i < args->left; i++) {
        if (text_is(args->at[i].value, word))
            return true;
    }
    return false;
}
