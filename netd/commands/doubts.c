/* The warnings for doubtful arguments. */
#include "netd/commands/doubts.h"

static const struct {
    const char *reason, *help;
} texts[] = {
    [DOUBT_SECONDS] = {"a version or sequence looks like a time in seconds",
                       "events are numbered from 0; to read from a time, use $all with the ID "
                       "<milliseconds>-0"},
    [DOUBT_MILLISECONDS] = {"a position looks like a time in milliseconds",
                            "it counts as that of an event from before positions were on; for a "
                            "time, write <milliseconds>-0"},
    [DOUBT_NO_EVENT] = {"an ID names no event, and is ignored",
                        "write IDs as reads return them: version 3 has the ID 3-1"},
    [DOUBT_RESERVED] = {"a stream whose name begins with $ gets no events",
                        "subscribe to $all, $ce-CATEGORY, $et-EVENT or $tag-TAG; for deletions, "
                        "to $all with MATCH $deletions"},
    [DOUBT_PATTERN] = {"a key ends with *, but keys aren't patterns",
                       "read $all with MATCH and the pattern"},
    [DOUBT_EXISTENCE] = {"$ce-, $et- and $tag- keys count as missing, even if they have events",
                         "ask with XRANGE key - + COUNT 1"},
    [DOUBT_UNUSED_START] = {"an entry of FROM MAP names no stream or partition of the subscription",
                            "one without an entry starts at DEFAULT, or with new events"},
};

void doubts_tell(const struct doubts *doubts, const char *command, const struct log *log,
                 uint32_t *told)
{
    const uint32_t bit = 1U << doubts->found;
    if ((*told & bit) == 0)
        log_warn(log, "command.doubtful_argument", "command=%s reason=\"%s\" help=\"%s\"", command,
                 texts[doubts->found].reason, texts[doubts->found].help);
    *told |= bit;
}
