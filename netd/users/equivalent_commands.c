/* Warns of equivalent commands. Each enabled user with access to keys gets at most one line for
 * each activity in the table below. */
#include "netd/users/equivalent_commands.h"

#define NAMES_MAX 6u

/* The table has no pointers, because a core may have no data that the loader writes to. */
static const struct equivalent_commands {
    char doing[24];
    char denied[NAMES_MAX][12]; /* A user who is denied all of these commands */
    char others[NAMES_MAX][12]; /* should be denied these too. */
    bool by_name;               /* The set counts only if a rule names a denied command. */
} all_sets[] = {
    {"append", {"xadd"}, {"eappend", "emappend"}, true},
    {"append", {"eappend"}, {"xadd", "emappend"}, true},
    /* Reading counts even if no rule names its commands: in Redis, +@pubsub reads no stream. */
    {"read events",
     {"xrange", "xrevrange", "xread"},
     {"eget", "escan", "epscan", "efind", "esub", "epsub"},
     false},
    {"list streams", {"scan"}, {"estreams"}, true},
    {"delete streams", {"del"}, {"unlink"}, true},
    {"delete streams", {"unlink"}, {"del"}, true},
};

static bool is_denied(const struct user *user, const struct acts *acts,
                      const struct equivalent_commands *set);
static unsigned find_open(const struct user *user, const struct acts *acts,
                          const struct equivalent_commands *set);
static void print(const struct user *user, const struct equivalent_commands *set, unsigned open,
                  struct buf *out);

void equivalent_commands_print_warnings(const struct users *users, const struct acts *acts,
                                        struct buf *out)
{
    unsigned lines = 0;
    for (uint32_t i = 0; i < users->count; i++) {
        const struct user *user = users->list[i];
        bool has_keys = user->all_keys || user->pattern_count > 0;
        const char *told = "";
        for (unsigned k = 0; k < sizeof all_sets / sizeof *all_sets && user->on && has_keys; k++) {
            const struct equivalent_commands *set = &all_sets[k];
            unsigned open = is_denied(user, acts, set) ? find_open(user, acts, set) : 0;
            if (open == 0 || strcmp(told, set->doing) == 0)
                continue;
            told = set->doing;
            if (++lines <= EQUIVALENT_COMMANDS_WARNINGS_MAX)
                print(user, set, open, out);
        }
    }
    if (lines > EQUIVALENT_COMMANDS_WARNINGS_MAX)
        buf_printf(out, "%u more warnings of this kind\n",
                   lines - EQUIVALENT_COMMANDS_WARNINGS_MAX);
}

static bool is_denied(const struct user *user, const struct acts *acts,
                      const struct equivalent_commands *set)
{
    bool named = false;
    for (unsigned i = 0; i < NAMES_MAX && set->denied[i][0] != '\0'; i++) {
        unsigned act = acts_find(acts, span_str(set->denied[i]));
        if (user_may(user, act))
            return false;
        named |= user_names(user, act);
    }
    return named || !set->by_name;
}

/* Returns a bit for each of set->others that only a category allows. */
static unsigned find_open(const struct user *user, const struct acts *acts,
                          const struct equivalent_commands *set)
{
    unsigned open = 0;
    for (unsigned i = 0; i < NAMES_MAX && set->others[i][0] != '\0'; i++) {
        unsigned act = acts_find(acts, span_str(set->others[i]));
        open |= (unsigned)(user_may(user, act) && !user_names(user, act)) << i;
    }
    return open;
}

static void print(const struct user *user, const struct equivalent_commands *set, unsigned open,
                  struct buf *out)
{
    buf_printf(out, "user %s may not run ", user->name);
    for (unsigned i = 0; i < NAMES_MAX && set->denied[i][0] != '\0'; i++)
        buf_printf(out, "%s%s", i > 0 ? " or " : "", set->denied[i]);
    buf_printf(out, ", but can still %s: add", set->doing);
    for (unsigned i = 0; i < NAMES_MAX; i++)
        if ((open >> i & 1) != 0)
            buf_printf(out, " -%s", set->others[i]);
    buf_printf(out, " to the line, or the same with + if that is intended\n");
}
