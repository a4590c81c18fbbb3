/* The users that clients log in as, and what happens when network.users_file changes. A connection
 * ends if its user has lost a right, or the password that it logged in with. All other connections
 * go on, with their new rights. */
#pragma once

#include "netd/users/refusals.h"
#include "netd/users/users.h"

struct client;
struct clients;

struct accounts {
    const struct acts *acts; /* set by the caller of clients_init */
    struct users *users;     /* only `default` if there is no file */
    bool in_file;            /* network.users_file is set */
    uint64_t hash;           /* the hash of the file's text, which nodes compare */
    struct refusals *refusals;
    struct buf wrong; /* why the file is wrong; empty if it is fine */
    bool locked_out;  /* None of the users in force can log in. */
};

enum accounts_state {
    ACCOUNTS_FINE,
    ACCOUNTS_STALE,      /* the file is wrong, and the last good one is in force */
    ACCOUNTS_LOCKED_OUT, /* nobody but the operator can log in */
};

/* Call it after the file was read for the first time, if there is one. */
void accounts_init(struct clients *clients);
/* Puts these users in force, and takes ownership of them. */
void accounts_take_over(struct clients *clients, struct users *users);
/* Logs the counts of repeated refusals. Call it at least every 100 ms. */
void accounts_tick(struct clients *clients);
/* *ret_why: a sentence that names the file, valid until the next tick; empty if all is fine. */
enum accounts_state accounts_get_state(const struct accounts *accounts, struct span *ret_why);
/* Prints `users_locked_out` 0 or 1, and `users_file` with what is wrong with it, if anything. */
void accounts_print_stats(const struct accounts *accounts, struct buf *out);

/* Sets the connection's user. NULL means that it has none, or that its user may do everything. */
void account_set(struct client *client, struct user *user, uint64_t mark);
/* Logs that this user was refused a command, or the login if `command` is NULL. */
void accounts_refused(const struct client *client, struct span user, const char *command);
