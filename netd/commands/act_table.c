/* Expands commands.def into the table of acts (netd/users/acts.h). */
#include "netd/commands/act_table.h"

enum {
    COMMAND_COUNT = 0
#define COMMAND(name, handler, arity, class, flags, key, group, summary, syntax, categories,       \
                right, keys)                                                                       \
    +1 /* NOLINT(bugprone-macro-parentheses) */
#include "netd/commands/commands.def"
};

static const struct act acts[] = {
#define COMMAND(name, handler, arity, class, flags, key, group, summary, syntax, categories,       \
                right, keys)                                                                       \
    {name, NULL, categories},
#include "netd/commands/commands.def"
#define SUBCOMMAND(command, name, categories) {command, name, categories},
#include "netd/commands/commands.def"
};
_Static_assert(sizeof acts / sizeof acts[0] <= ACTS_MAX, "a user has a bit for each");

const struct acts command_acts = {
    .list = acts, .count = sizeof acts / sizeof acts[0], .command_count = COMMAND_COUNT};
