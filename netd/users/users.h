/* All users of a node, from the text of network.users_file: lines of `user NAME RULE ...`, as in
 * Redis's ACL file; empty ones and those that begin with # don't count. Pure. */
#pragma once

#include "netd/users/user.h"

#define USERS_MAX       10000u
#define USERS_BYTES_MAX (4u << 20)
#define USERS_DEFAULT   "default"
/* What is said where users_admit_anybody is false. */
#define USERS_ADMIT_NOBODY "no user can log in: none is `on` with a password or nopass"

struct users {
    uint32_t count;
    struct user **list; /* by name; `default` is always there */
};

/* NULL: *error says which line is wrong, and why; there is no password in it. default_password: of
 * the user `default` where no line is about it: then it may do everything; "": then it is off. */
struct users *users_parse(struct span text, const struct acts *acts, const char *default_password,
                          struct buf *error);
/* NULL: nothing. Users whom somebody holds live on. */
void users_free(struct users *users);
/* NULL: there is none. */
struct user *users_find(const struct users *users, struct span name);
/* Some user is on, and has a password or needs none. */
bool users_admit_anybody(const struct users *users);
