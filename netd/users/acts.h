/* An "act" is what a user's rules can allow or deny: a command or a subcommand, with its ACL
 * categories. The table is made from commands.def and given to this folder, which knows no commands
 * itself. The module is pure. */
#pragma once

#include "common/bytes.h"

/* Redis's categories, in its order. */
#define CATEGORIES(X)                                                                              \
    X(KEYSPACE, "keyspace")                                                                        \
    X(READ, "read")                                                                                \
    X(WRITE, "write")                                                                              \
    X(SET, "set")                                                                                  \
    X(SORTEDSET, "sortedset")                                                                      \
    X(LIST, "list")                                                                                \
    X(HASH, "hash")                                                                                \
    X(STRING, "string")                                                                            \
    X(BITMAP, "bitmap")                                                                            \
    X(HYPERLOGLOG, "hyperloglog")                                                                  \
    X(GEO, "geo")                                                                                  \
    X(STREAM, "stream")                                                                            \
    X(PUBSUB, "pubsub")                                                                            \
    X(ADMIN, "admin")                                                                              \
    X(FAST, "fast")                                                                                \
    X(SLOW, "slow")                                                                                \
    X(BLOCKING, "blocking")                                                                        \
    X(DANGEROUS, "dangerous")                                                                      \
    X(CONNECTION, "connection")                                                                    \
    X(TRANSACTION, "transaction")                                                                  \
    X(SCRIPTING, "scripting")

enum category_place {
#define CATEGORY(name, text) PLACE_##name,
    CATEGORIES(CATEGORY)
#undef CATEGORY
        CATEGORY_COUNT
};

enum category {
#define CATEGORY(name, text) IN_##name = 1 << PLACE_##name,
    CATEGORIES(CATEGORY)
#undef CATEGORY
};

#define ACTS_MAX 256u

struct act {
    const char *command; /* the name, in capitals */
    const char *sub;     /* the subcommand; NULL: the command itself */
    unsigned categories; /* enum category bits */
};

/* All commands first, then all subcommands. */
struct acts {
    const struct act *list;
    unsigned count, command_count;
};

/* Returns the command's index, ignoring case, or acts->count if there is none. */
unsigned acts_find(const struct acts *acts, struct span command);
/* Returns the index of this command's subcommand, or `command` itself if it has no such one. */
unsigned acts_find_sub(const struct acts *acts, unsigned command, struct span sub);
/* act_name writes a name in lower case, such as "client|list". */
#define ACT_NAME_LEN 40u
const char *act_name(const struct act *act, char text[static ACT_NAME_LEN]);
/* Returns a category's bit by its name, in any case, or 0 if there is none. */
unsigned category_find(struct span name);
const char *category_name(unsigned place);
