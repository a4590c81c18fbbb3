/* Puts a set of users in force, and logs refused logins and commands. A connection that has lost
 * anything by that takes no further command, so no running command is ever checked a second time.
 * Without network.users_file there is only `default`, with network.password or none. The operator
 * is the node's own user, which no file can lock out. */
#include "netd/clients/accounts.h"

#include <stdio.h>
#include <stdlib.h>
#include <xxhash.h>

#include "common/assert.h"
#include "common/lines.h"
#include "netd/clients/client.h"
#include "netd/clients/clients.h"
#include "netd/users/equivalent_commands.h"

/* The log names this many changed users, and only counts the rest. */
#define CHANGES_MAX 100u

static void log_warnings(const struct clients *clients, const struct users *users);
static bool keeps_login(const struct client *client, const struct user *now);
static void log_changes(const struct log *log, const struct users *before, const struct users *now);
static void end(struct client *client);
static void log_refusal(const struct log *log, const struct refusal *refusal, uint64_t count);

void accounts_init(struct clients *clients)
{
    struct accounts *accounts = &clients->accounts;
    const struct config *config = clients->config;
    struct buf error = {0};
    accounts->in_file = config->network.users_file[0] != '\0';
    if (accounts->in_file) {
        accounts->refusals = calloc(1, sizeof *accounts->refusals);
        ASSERT(accounts->refusals != NULL);
    }
    /* There is no file, or it can't be used. In the second case, only the operator gets in. */
    if (accounts->users == NULL) {
        const char *text = accounts->in_file                     ? "user default off"
                           : config->network.password[0] == '\0' ? "user default on nopass ~* +@all"
                                                                 : "";
        accounts->users =
            users_parse(span_str(text), accounts->acts, config->network.password, &error);
        ASSERT(accounts->users != NULL);
        /* The hash leaves out network.password, which may differ between nodes. */
        accounts->hash = accounts->in_file ? XXH3_64bits(text, strlen(text)) : XXH3_64bits("", 0);
    }
    buf_release(&error);
}

void accounts_tick(struct clients *clients)
{
    struct accounts *accounts = &clients->accounts;
    uint64_t now_ms = netd_env_ms(clients->env);
    struct refusal refusal;
    while (accounts->in_file && refusals_due(accounts->refusals, now_ms, &refusal))
        log_refusal(clients->log, &refusal, refusal.count);
}

static void log_warnings(const struct clients *clients, const struct users *users)
{
    struct buf text = {0};
    equivalent_commands_print_warnings(users, clients->accounts.acts, &text);
    for (struct span rest = buf_span(&text); rest.len > 0;) {
        struct span line = lines_take(&rest);
        log_warn(clients->log, "users.still_allowed", "reason=\"%.*s\"", (int)line.len,
                 (const char *)line.ptr);
    }
    buf_release(&text);
    const struct user *everybody = users_find(users, span_str(USERS_DEFAULT));
    if (everybody->on && everybody->nopass && !clients->config->network.protected)
        log_warn(clients->log, "clients.unprotected",
                 "reason=\"the user default has nopass, and network.protected is false: whoever "
                 "reaches %s has that user's permissions\"",
                 clients->config->network.client_address);
}

void accounts_take_over(struct clients *clients, struct users *users)
{
    struct accounts *accounts = &clients->accounts;
    struct users *before = accounts->users;
    log_warnings(clients, users);
    accounts->users = users;
    uint64_t ended = 0;
    for (struct client *client = clients->first; client != NULL; client = client->next) {
        const bool is_former = client->reads_as_former && client_has_reads(client);
        if ((client->account == NULL && !is_former) || client->closing)
            continue;
        struct user *now = is_former ? NULL : users_find(users, span_str(client->account->name));
        if (!is_former && keeps_login(client, now)) {
            account_set(client, now, client->account_mark);
        } else { /* Even after QUIT, a blocked read keeps a connection and its subscriptions. */
            ended += !client->no_more;
            end(client);
        }
    }
    if (before != NULL)
        log_changes(clients->log, before, users);
    log_info(clients->log, "users.read", "users=%u connections_ended=%lu", users->count, ended);
    users_free(before);
}

/* Without a password, the user default is only for this machine. A login with its former password
 * may come from another one, also through the console. */
static bool keeps_login(const struct client *client, const struct user *now)
{
    return user_keeps(client->account, client->account_mark, now) &&
           !(now->nopass && client->account_mark != 0 &&
             client->clients->config->network.protected && strcmp(now->name, USERS_DEFAULT) == 0);
}

/* Both lists are in the order of names. */
static void log_changes(const struct log *log, const struct users *before, const struct users *now)
{
    uint32_t changes = 0;
    for (uint32_t i = 0, k = 0; i < before->count || k < now->count;) {
        int order = i == before->count ? 1
                    : k == now->count  ? -1
                                       : strcmp(before->list[i]->name, now->list[k]->name);
        const struct user *user = order <= 0 ? before->list[i] : now->list[k];
        bool changed = order != 0 || !user_equal(before->list[i], now->list[k]);
        if (changed && ++changes <= CHANGES_MAX)
            log_info(log, "user.changed", "user=%s change=%s", user->name,
                     order < 0   ? "removed"
                     : order > 0 ? "added"
                                 : "other_rights");
        i += order <= 0;
        k += order >= 0;
    }
    if (changes > CHANGES_MAX)
        log_info(log, "user.changed", "further=%u", changes - CHANGES_MAX);
}

/* Ends a connection at once if it waits for events, and otherwise after its last answer. A queued
 * read begins only when the client has taken the replies before it, which may be much later. */
static void end(struct client *client)
{
    bool follows = client->subscriptions != NULL;
    if (client_has_reads(client) || (follows && client->replies.first == NULL)) {
        client_close(client);
        return;
    }
    client->no_more = true;
    client_end_subscriptions(client);
    client_mark(client, false);
}

enum accounts_state accounts_get_state(const struct accounts *accounts, struct span *ret_why)
{
    *ret_why = buf_span(&accounts->wrong);
    if (accounts->locked_out)
        return ACCOUNTS_LOCKED_OUT;
    return accounts->wrong.len > 0 ? ACCOUNTS_STALE : ACCOUNTS_FINE;
}

void accounts_print_stats(const struct accounts *accounts, struct buf *out)
{
    buf_printf(out, "users_locked_out %d\n", accounts->locked_out);
    if (accounts->wrong.len > 0)
        buf_printf(out, "users_file %.*s\n", (int)accounts->wrong.len,
                   (const char *)accounts->wrong.ptr);
}

void account_set(struct client *client, struct user *user, uint64_t mark)
{
    struct user *before = client->account;
    client->account = user != NULL ? user_hold(user) : NULL;
    client->account_mark = mark;
    if (user != NULL)
        client->user = client->account->name;
    user_release(before);
}

void accounts_refused(const struct client *client, struct span user, const char *command)
{
    const struct clients *clients = client->clients;
    struct refusal refusal = {.login = command == NULL};
    if (clients->accounts.refusals == NULL)
        return;
    const char *port = strrchr(client->address, ':');
    size_t len = port != NULL ? (size_t)(port - client->address) : strlen(client->address);
    snprintf(refusal.address, sizeof refusal.address, "%.*s", (int)len, client->address);
    /* An unknown name isn't logged, because it may be a mistyped password. */
    const struct user *known = users_find(clients->accounts.users, user);
    snprintf(refusal.user, sizeof refusal.user, "%s", known != NULL ? known->name : "?");
    snprintf(refusal.what, sizeof refusal.what, "%s", command != NULL ? command : "");
    const struct refusal *first =
        refusals_add(clients->accounts.refusals, &refusal, netd_env_ms(clients->env));
    if (first != NULL)
        log_refusal(clients->log, first, 1);
}

static void log_refusal(const struct log *log, const struct refusal *refusal, uint64_t count)
{
    if (refusal->login)
        log_warn(log, "login.refused", "user=%s address=%s count=%lu", refusal->user,
                 refusal->address, count);
    else
        log_warn(log, "command.refused", "user=%s address=%s command=%s count=%lu", refusal->user,
                 refusal->address, refusal->what, count);
}
