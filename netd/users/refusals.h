/* Which refused logins and commands are logged: of each user, address and kind one a minute, with
 * the number of all. Pure. */
#pragma once

#include "common/bytes.h"

/* Different ones in a minute; further ones count for the last of them. */
#define REFUSALS_MAX      256u
#define REFUSAL_MINUTE_MS 60000u

struct refusal {
    char user[64], address[64]; /* address: "" in a free place */
    bool login;
    char what[64]; /* the first one's command, or why */
    uint64_t since_ms, count;
};

struct refusals {
    struct refusal list[REFUSALS_MAX];
};

/* NULL: it is only counted; else log it now. */
const struct refusal *refusals_add(struct refusals *refusals, const struct refusal *refusal,
                                   uint64_t now_ms);
/* One that has come again since it was logged, a minute ago: log it, and ask again. False: none. */
bool refusals_due(struct refusals *refusals, uint64_t now_ms, struct refusal *ret_refusal);
