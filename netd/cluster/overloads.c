/* Decides which kinds of overload this node reports. A kind begins when the oldest work in its
 * queue has waited for WAIT_MS_MAX, and ends LINGER_MS after that was last so. */
#include "netd/cluster/overloads.h"

#define WAIT_MS_MAX 1000U
/* An overload is reported this much longer than it lasts, so that it doesn't flicker. */
#define LINGER_MS 2000U

static const struct {
    const char *name, *text;
} kinds[OVERLOAD_KINDS] = {
    [OVERLOAD_READS] = {"reads", "reads wait for a CPU, a disk, or a link from another node"},
    [OVERLOAD_APPENDS] = {"appends", "appends wait for their buckets"},
    [OVERLOAD_KEYS] = {"keys", "transactions wait for a key that many of them need"},
    [OVERLOAD_LINK] = {"link", "it has more to send to another node than the link carries"},
};

void overloads_update(struct overloads *overloads, const uint64_t waits_ms[static OVERLOAD_KINDS],
                      uint64_t now_ms)
{
    overloads->bits = 0;
    for (unsigned kind = 0; kind < OVERLOAD_KINDS; kind++) {
        if (waits_ms[kind] >= WAIT_MS_MAX)
            overloads->until_ms[kind] = now_ms + LINGER_MS;
        overloads->bits |= (uint64_t)(now_ms < overloads->until_ms[kind]) << kind;
    }
}

void overloads_print(const struct overloads *overloads, struct buf *out)
{
    for (unsigned kind = 0; kind < OVERLOAD_KINDS; kind++)
        buf_printf(out, "overloaded_%s %lu\n", kinds[kind].name, overloads->bits >> kind & 1);
}

const char *overload_text(enum overload overload)
{
    return kinds[overload].text;
}
