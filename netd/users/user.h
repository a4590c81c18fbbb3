/* One user's passwords and permissions, built from the words of Redis's ACL rules. A user never
 * changes once it is in use, and is reference-counted. The module is pure. */
#pragma once

#include "common/buf.h"
#include "netd/users/acts.h"

#define USER_NAME_LEN_MAX    63u
#define USER_PATTERNS_MAX    64u
#define USER_PATTERN_LEN_MAX 512u
#define USER_PASSWORDS_MAX   16u
#define PASSWORD_HASH_LEN    32u

enum key_right { KEY_READ = 1, KEY_WRITE = 2 };

struct key_pattern {
    struct span text;
    unsigned rights; /* enum key_right bits */
};

struct user {
    uint32_t holders; /* the reference count */
    char name[USER_NAME_LEN_MAX + 1];
    bool on;
    bool nopass;                  /* any password is right */
    bool all_keys;                /* all keys are allowed, whatever the patterns say */
    bool may_all;                 /* all keys and commands: nothing needs to be checked */
    uint64_t acts[ACTS_MAX / 64]; /* a bit for each allowed act */
    /* a bit for each act whose last rule had its name, not a category */
    uint64_t named[ACTS_MAX / 64];
    struct buf rules; /* the rules for commands, as ACL LIST shows them */
    uint32_t password_count, pattern_count;
    uint8_t passwords[USER_PASSWORDS_MAX][PASSWORD_HASH_LEN];
    struct key_pattern patterns[USER_PATTERNS_MAX];
};

/* Returns a disabled user without passwords or permissions, with one reference. */
struct user *user_new(struct span name);
struct user *user_hold(struct user *user);
/* Accepts NULL. The last release frees the user. */
void user_release(struct user *user);

/* Applies one word of a rule. If it returns false, *error says what is wrong, and never quotes a
 * password. */
bool user_apply(struct user *user, const struct acts *acts, struct span word, struct buf *error);
/* Computes may_all. Call it after the last word. */
void user_finish(struct user *user, const struct acts *acts);

/* Whether the user is enabled, and this is its password. A NULL user fails, but takes as long.
 * *ret_mark becomes a fingerprint of the password for user_keeps, or 0 if it matched none. */
bool user_logs_in(const struct user *user, struct span password, uint64_t *ret_mark);
/* Whether a connection that logged in as `before`, with this mark, may go on as `now`: neither a
 * permission nor its password is lost. `now` is NULL if the user is gone. */
bool user_keeps(const struct user *before, uint64_t mark, const struct user *now);
/* Whether both have the same passwords and permissions. */
bool user_equal(const struct user *a, const struct user *b);

static inline bool user_may(const struct user *user, unsigned act)
{
    return (user->acts[act / 64] >> act % 64 & 1) != 0;
}

static inline bool user_names(const struct user *user, unsigned act)
{
    return (user->named[act / 64] >> act % 64 & 1) != 0;
}

/* Whether one pattern gives all these `rights` (enum key_right bits) to the key; with 0, any is
 * enough. A name that begins with $ stands for events of many streams, and needs a pattern that
 * begins with $, or * alone. */
bool user_may_key(const struct user *user, struct span name, unsigned rights);
/* Whether the user may access all keys that this pattern matches, because it is, letter for letter,
 * one of the user's. */
bool user_may_pattern(const struct user *user, struct span pattern, unsigned rights);

/* Prints the user as a line of the file, with #*** for each password. */
void user_print(const struct user *user, struct buf *out);
