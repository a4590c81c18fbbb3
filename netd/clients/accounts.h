/* Who clients are, with network.users_file: takes over what has changed in the file. A
 * connection whose user has lost a right, or the password that it logged in with, ends; all others
 * go on, with their new rights. */
#pragma once

#include "netd/users/refusals.h"
#include "netd/users/users.h"

struct client;
struct clients;

struct accounts {
    const struct acts *acts; /* set by the caller of clients_init */
    struct users *users;     /* without a file: `default` alone */
    bool in_file;            /* network.users_file is set */
    uint64_t hash;           /* of the text that they are made of: nodes compare it */
    struct refusals *refusals;
    struct buf wrong; /* with the file; empty: nothing */
    bool locked_out;  /* none of the users in force can log in */
};

enum accounts_state {
    ACCOUNTS_FINE,
    ACCOUNTS_STALE,      /* the file is wrong, and the last good one is in force */
    ACCOUNTS_LOCKED_OUT, /* nobody but the operator can log in */
};

/* After the file was read for the first time, if there is one. */
void accounts_init(struct clients *clients);
/* These users, which it takes, are in force from now on. */
void accounts_take_over(struct clients *clients, struct users *users);
/* Every 100 ms or more often. */
void accounts_tick(struct clients *clients);
/* *ret_why: a sentence that names the file, valid until the next tick; empty if all is fine. */
enum accounts_state accounts_get_state(const struct accounts *accounts, struct span *ret_why);
/* Prints `users_locked_out` 0 or 1, and `users_file` with what is wrong with it, if anything. */
void accounts_print_stats(const struct accounts *accounts, struct buf *out);

/* This connection is this user's from now on. NULL: nobody's, or its user may do everything. */
void account_set(struct client *client, struct user *user, uint64_t mark);
/* Logs that this user was refused a command, or (NULL) the login. */
void accounts_refused(const struct client *client, struct span user, const char *command);
