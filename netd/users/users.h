/* All users of a node, from the text of network.users_file: lines of `user NAME RULE ...`, as in
 * Redis's ACL file; empty ones and those that begin with # don't count. Pure. */
#pragma once

#include "netd/users/user.h"

#define USERS_MAX       10000u
#define USERS_BYTES_MAX (4u << 20)
#define USERS_DEFAULT   "default"
/* The message for when users_admit_anybody is false. */
#define USERS_ADMIT_NOBODY "no user can log in: none is `on` with a password or nopass"

struct users {
    uint32_t count;
    struct user **list; /* sorted by name; always includes `default` */
};

/* Returns NULL if a line is wrong. *error then says which and why, without any password. If no line
 * defines the user `default`, it may do everything with default_password, or is disabled if that is
 * "". */
struct users *users_parse(struct span text, const struct acts *acts, const char *default_password,
                          struct buf *error);
/* Accepts NULL. Users that are still referenced live on. */
void users_free(struct users *users);
/* Returns NULL if there is no such user. */
struct user *users_find(const struct users *users, struct span name);
/* Whether some user is enabled, and has a password or needs none. */
bool users_admit_anybody(const struct users *users);
