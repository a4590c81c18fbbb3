/* One user: passwords and rights, made of the words that Redis has for them. Never changed once it
 * is in use, and kept as long as somebody holds it. Pure. */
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
    uint32_t holders;
    char name[USER_NAME_LEN_MAX + 1];
    bool on;
    bool nopass;   /* any password is right */
    bool all_keys; /* patterns don't count */
    bool may_all;  /* all keys and commands: nothing needs to be checked */
    uint64_t acts[ACTS_MAX / 64];
    uint64_t named[ACTS_MAX / 64]; /* the last rule for it had its name, not a category */
    struct buf rules;              /* of commands, as ACL LIST shows them */
    uint32_t password_count, pattern_count;
    uint8_t passwords[USER_PASSWORDS_MAX][PASSWORD_HASH_LEN];
    struct key_pattern patterns[USER_PATTERNS_MAX];
};

/* Off, without passwords and rights; held once. */
struct user *user_new(struct span name);
struct user *user_hold(struct user *user);
/* NULL: nothing. The last one frees it. */
void user_release(struct user *user);

/* One word of a line. False: *error says what is wrong with it, never with a password in it. */
bool user_apply(struct user *user, const struct acts *acts, struct span word, struct buf *error);
/* After the last word. */
void user_finish(struct user *user, const struct acts *acts);

/* Whether the user is on and this is the password. user: NULL takes as long, and is wrong.
 * *ret_mark tells this password from the user's others; 0: it has none. */
bool user_logs_in(const struct user *user, struct span password, uint64_t *ret_mark);
/* Who logged in so as `before` may go on as `now` (NULL: gone): no right is lost, and neither is
 * the password. */
bool user_keeps(const struct user *before, uint64_t mark, const struct user *now);
/* The same passwords and rights. */
bool user_equal(const struct user *a, const struct user *b);

static inline bool user_may(const struct user *user, unsigned act)
{
    return (user->acts[act / 64] >> act % 64 & 1) != 0;
}

static inline bool user_names(const struct user *user, unsigned act)
{
    return (user->named[act / 64] >> act % 64 & 1) != 0;
}

/* rights: enum key_right bits, all of them in one pattern; 0: any is enough. A name that begins
 * with $ stands for events of many streams: it takes a pattern that begins with $, or * alone. */
bool user_may_key(const struct user *user, struct span name, unsigned rights);
/* All keys that this pattern matches, because it is, letter for letter, one of the user's. */
bool user_may_pattern(const struct user *user, struct span pattern, unsigned rights);

/* As a line of the file; passwords are #***. */
void user_print(const struct user *user, struct buf *out);
