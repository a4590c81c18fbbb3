/* Logins, and clients without one. */
#include "netd/clients/login.h"

#include <stddef.h>

#include "common/address.h"
#include "netd/clients/clients.h"

#define FULL_WARNING_MS 10000u

static bool check_account(const struct client *client, struct span user, struct span password,
                          struct identity *ret_identity);

static struct client *client_of(struct stranger *stranger)
{
    return (struct client *)((char *)stranger - offsetof(struct client, stranger));
}

/* What one machine has to itself: an IPv4 address, or an IPv6 network /64. A view of *from. */
static struct span machine_of(const struct sockaddr_storage *from)
{
    struct span ip = address_ip((const struct sockaddr *)from);
    return span_of(ip.ptr, min_u64(ip.len, 8));
}

/* With its rights; NULL: there is no file of users. */
static struct user *default_user(const struct clients *clients)
{
    return clients->accounts.in_file ? users_find(clients->accounts.users, span_str(USERS_DEFAULT))
                                     : NULL;
}

/* Clients without a password may be served. */
static bool is_near(const struct client *client)
{
    return client->own_machine || !client->clients->config->network.protected;
}

void login_note_full(struct clients *clients)
{
    clients->stats.rejected++;
    if (netd_env_ms(clients->env) < clients->full_warning_at_ms)
        return;
    clients->full_warning_at_ms = netd_env_ms(clients->env) + FULL_WARNING_MS;
    log_warn(clients->log, "clients.full",
             "limit=%lu effect=\"new connections are refused (network.max_clients)\"",
             clients->max);
}

bool login_make_trial(struct clients *clients)
{
    if (clients->count < clients->max + OWN_PLACES + OPERATOR_PLACES)
        return true;
    struct client *oldest = TAILQ_FIRST(&clients->trials);
    if (oldest != NULL)
        client_close(oldest);
    return oldest != NULL;
}

void login_init(struct client *client, const struct sockaddr_storage *from, bool own_machine,
                bool on_trial)
{
    client->own_machine = own_machine;
    client->on_trial = on_trial;
    if (on_trial)
        TAILQ_INSERT_TAIL(&client->clients->trials, client, by_trial);
    stranger_init(&client->clients->strangers, &client->stranger, machine_of(from));
    login_begin(client);
}

void login_begin(struct client *client)
{
    client->authenticated = login_is_needless(client);
    account_set(client, client->authenticated ? default_user(client->clients) : NULL, 0);
    client->user = USERS_DEFAULT;
    if (!client->authenticated && !client->stranger.counted)
        strangers_add(&client->clients->strangers, &client->stranger);
    client_set_limits(client);
}

void login_done(struct client *client, const struct identity *identity)
{
    client_end_trial(client);
    if (identity->account != client->account) {
        client_end_subscriptions(client); /* they have the rights of the one before */
        client->reads_as_former = client_has_reads(client);
    }
    account_set(client, identity->account, identity->mark);
    client->user = identity->name;
    client->authenticated = true;
    client->stranger_commands = 0;
    client->stranger_bytes = 0;
    strangers_admit(&client->clients->strangers, &client->stranger);
    client_set_limits(client);
}

bool login_is_needless(const struct client *client)
{
    const struct clients *clients = client->clients;
    const struct user *user = default_user(clients);
    bool open =
        user != NULL ? user->on && user->nopass : clients->config->network.password[0] == '\0';
    return open && is_near(client) && !client->on_trial;
}

bool login_is_denied(const struct client *client)
{
    return client->clients->config->network.password[0] == '\0' &&
           !client->clients->accounts.in_file && !login_is_needless(client) && !client->on_trial;
}

/* Takes the same time wherever the first difference stands. */
static bool is_right(struct span password, struct span expected)
{
    unsigned difference = (unsigned)(expected.len != password.len);
    for (size_t i = 0; i < password.len && expected.len > 0; i++)
        difference |= (unsigned)(password.ptr[i] ^ expected.ptr[i % expected.len]);
    return difference == 0 && expected.len > 0;
}

bool login_check(const struct client *client, struct span user, struct span password,
                 struct identity *ret_identity)
{
    const struct clients *clients = client->clients;
    *ret_identity = (struct identity){.name = OPERATOR_USER};
    if (span_equal(user, span_str(OPERATOR_USER)))
        return client->own_machine && is_right(password, span_str(clients->operator_key));
    if (client->on_trial)
        return false;
    if (clients->accounts.in_file)
        return check_account(client, user, password, ret_identity);
    ret_identity->name = USERS_DEFAULT;
    return span_equal(user, span_str(USERS_DEFAULT)) &&
           (login_is_needless(client) ||
            is_right(password, span_str(clients->config->network.password)));
}

static bool check_account(const struct client *client, struct span user, struct span password,
                          struct identity *ret_identity)
{
    struct user *account = users_find(client->clients->accounts.users, user);
    if (!user_logs_in(account, password, &ret_identity->mark))
        return false;
    ret_identity->name = account->name;
    ret_identity->account = account;
    /* Without a password the user default is for those who need no login. */
    return ret_identity->mark != 0 || is_near(client) || !span_equal(user, span_str(USERS_DEFAULT));
}

static void refuse_trial(struct client *client, struct request *request)
{
    login_note_full(client->clients);
    client->no_more = true;
    request_fail(request, "ERR", span_str("max number of clients reached"));
}

static void answer_wrong_password(struct request *request)
{
    request_fail(request, "WRONGPASS",
                 span_str("invalid username-password pair or user is disabled."));
}

void login_refuse(struct client *client, struct request *request, struct span user)
{
    accounts_refused(client, user, NULL);
    if (client->on_trial)
        refuse_trial(client, request);
    else if (login_is_denied(client))
        request_fail(request, "ERR",
                     span_str("AUTH called without a password configured: this node serves only "
                              "its own machine until network.password is set"));
    else if (!strangers_wrong_password(&client->clients->strangers, &client->stranger))
        answer_wrong_password(request);
}

void login_demand(struct client *client, struct request *request)
{
    if (client->on_trial)
        refuse_trial(client, request);
    else if (login_is_denied(client))
        request_fail(request, err_code(ERR_DENIED), span_str(err_text(ERR_DENIED)));
    else
        request_fail(request, "NOAUTH", span_str("Authentication required."));
}

void login_make_room(struct clients *clients)
{
    struct stranger *stranger;
    while ((stranger = strangers_surplus(&clients->strangers)) != NULL) {
        clients->stats.surplus[stranger_surplus(&clients->strangers, stranger)]++;
        client_close(client_of(stranger));
    }
}

void login_tick(struct clients *clients)
{
    struct stranger *stranger;
    strangers_tick(&clients->strangers, netd_env_ms(clients->env));
    login_make_room(clients);
    /* Nothing was started behind the login that waits. */
    while ((stranger = strangers_refusal_due(&clients->strangers)) != NULL)
        answer_wrong_password(client_of(stranger)->replies.last);
}
