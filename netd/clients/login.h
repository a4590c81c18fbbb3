/* Who may use this node. With network.users_file: its users (accounts.h). With network.password:
 * clients that have logged in. Without a password: clients on this machine, which count as logged
 * in. Others get an error that says why, unless network.protected is false. The operator's key
 * (common/operator_key.h) counts as a login on this machine. */
#pragma once

#include <sys/socket.h>

#include "netd/clients/client.h"

/* Connections beyond max_clients that only clients on this machine may use: health checks and
 * operators. */
#define OWN_PLACES 16u
/* Connections beyond those that only the operator may use. Who comes is on trial until he has shown
 * the operator's key. Where all these places are taken, too, the oldest one on trial goes. */
#define OPERATOR_PLACES 16u

/* There is a place for one more on trial. */
bool login_make_trial(struct clients *clients);
/* A new client. */
void login_init(struct client *client, const struct sockaddr_storage *from, bool own_machine,
                bool on_trial);
/* Nobody has logged in on this connection, from now on. */
void login_begin(struct client *client);
/* Who logs in. */
struct identity {
    const char *name;
    struct user *account; /* NULL: may do everything */
    uint64_t mark;        /* of the password (netd/users/user.h) */
};
/* False: the password is wrong, or there is no such user. */
bool login_check(const struct client *client, struct span user, struct span password,
                 struct identity *ret_identity);
void login_done(struct client *client, const struct identity *identity);
/* Answers a wrong password: at once, or after a pause if this address has sent many of them. */
void login_refuse(struct client *client, struct request *request, struct span user);
/* Answers a command that needs a login. */
void login_demand(struct client *client, struct request *request);
/* No password is asked of the user default: this client needs no login; or it is refused, and no
 * login can help it. */
bool login_is_needless(const struct client *client);
bool login_is_denied(const struct client *client);
/* Closes those that have to go (strangers.h). */
void login_make_room(struct clients *clients);
/* Every 100 ms or more often. */
void login_tick(struct clients *clients);
/* A connection is refused at the limit. Client libraries compare the whole text of that refusal, so
 * only the log can name the key. */
void login_note_full(struct clients *clients);
