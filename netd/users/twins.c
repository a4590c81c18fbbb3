/* Which commands stand in for which, and the words of the warning. */
#include "netd/users/twins.h"

#define NAMES_MAX 6u

/* No pointers: a core has no data that the loader writes to. */
static const struct twins {
    char doing[24];
    char denied[NAMES_MAX][12]; /* if all of these are, */
    char others[NAMES_MAX][12]; /* these should be, too */
    bool by_name;               /* only if a rule names one of the denied */
} all_twins[] = {
    {"append", {"xadd"}, {"eappend", "emappend"}, true},
    {"append", {"eappend"}, {"xadd", "emappend"}, true},
    /* Also by category: in Redis, +@pubsub reads no stream. */
    {"read events",
     {"xrange", "xrevrange", "xread"},
     {"eget", "escan", "epscan", "efind", "esub", "epsub"},
     false},
    {"list streams", {"scan"}, {"estreams"}, true},
    {"delete streams", {"del"}, {"unlink"}, true},
    {"delete streams", {"unlink"}, {"del"}, true},
};

static bool is_denied(const struct user *user, const struct acts *acts, const struct twins *twins);
static unsigned find_open(const struct user *user, const struct acts *acts,
                          const struct twins *twins);
static void print(const struct user *user, const struct twins *twins, unsigned open,
                  struct buf *out);

void twins_print_warnings(const struct users *users, const struct acts *acts, struct buf *out)
{
    unsigned lines = 0;
    for (uint32_t i = 0; i < users->count; i++) {
        const struct user *user = users->list[i];
        bool has_keys = user->all_keys || user->pattern_count > 0;
        const char *told = "";
        for (unsigned k = 0; k < sizeof all_twins / sizeof *all_twins && user->on && has_keys;
             k++) {
            const struct twins *twins = &all_twins[k];
            unsigned open = is_denied(user, acts, twins) ? find_open(user, acts, twins) : 0;
            if (open == 0 || strcmp(told, twins->doing) == 0)
                continue;
            told = twins->doing;
            if (++lines <= TWINS_LINES_MAX)
                print(user, twins, open, out);
        }
    }
    if (lines > TWINS_LINES_MAX)
        buf_printf(out, "%u more warnings of this kind\n", lines - TWINS_LINES_MAX);
}

static bool is_denied(const struct user *user, const struct acts *acts, const struct twins *twins)
{
    bool named = false;
    for (unsigned i = 0; i < NAMES_MAX && twins->denied[i][0] != '\0'; i++) {
        unsigned act = acts_find(acts, span_str(twins->denied[i]));
        if (user_may(user, act))
            return false;
        named |= user_names(user, act);
    }
    return named || !twins->by_name;
}

/* A bit for each of twins->others that only a category allows. */
static unsigned find_open(const struct user *user, const struct acts *acts,
                          const struct twins *twins)
{
    unsigned open = 0;
    for (unsigned i = 0; i < NAMES_MAX && twins->others[i][0] != '\0'; i++) {
        unsigned act = acts_find(acts, span_str(twins->others[i]));
        open |= (unsigned)(user_may(user, act) && !user_names(user, act)) << i;
    }
    return open;
}

static void print(const struct user *user, const struct twins *twins, unsigned open,
                  struct buf *out)
{
    buf_printf(out, "user %s may not run ", user->name);
    for (unsigned i = 0; i < NAMES_MAX && twins->denied[i][0] != '\0'; i++)
        buf_printf(out, "%s%s", i > 0 ? " or " : "", twins->denied[i]);
    buf_printf(out, ", but can still %s: add", twins->doing);
    for (unsigned i = 0; i < NAMES_MAX; i++)
        if ((open >> i & 1) != 0)
            buf_printf(out, " -%s", twins->others[i]);
    buf_printf(out, " to the line, or the same with + if that is intended\n");
}
