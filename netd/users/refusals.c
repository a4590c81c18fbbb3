/* A table of recent refusals. An entry that had no repetition for a minute is freed. */
#include "netd/users/refusals.h"

static bool is_same(const struct refusal *a, const struct refusal *b)
{
    return a->login == b->login && strcmp(a->address, b->address) == 0 &&
           strcmp(a->user, b->user) == 0;
}

const struct refusal *refusals_add(struct refusals *refusals, const struct refusal *refusal,
                                   uint64_t now_ms)
{
    struct refusal *place = NULL;
    for (unsigned i = 0; i < REFUSALS_MAX; i++) {
        struct refusal *at = &refusals->list[i];
        if (is_same(at, refusal)) {
            at->count++;
            return NULL;
        }
        if (place == NULL && at->address[0] == '\0')
            place = at;
    }
    if (place == NULL) {
        refusals->list[REFUSALS_MAX - 1].count++;
        return NULL;
    }
    *place = *refusal;
    place->since_ms = now_ms;
    place->count = 0;
    return place;
}

bool refusals_due(struct refusals *refusals, uint64_t now_ms, struct refusal *ret_refusal)
{
    for (unsigned i = 0; i < REFUSALS_MAX; i++) {
        struct refusal *at = &refusals->list[i];
        if (at->address[0] == '\0' || now_ms < at->since_ms + REFUSAL_MINUTE_MS)
            continue;
        *ret_refusal = *at;
        at->since_ms = now_ms;
        at->count = 0;
        if (ret_refusal->count > 0)
            return true;
        *at = (struct refusal){0};
    }
    return false;
}
