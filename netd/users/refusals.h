/* Limits the logging of refused logins and commands to one line a minute for each user, address and
 * kind. The first refusal is logged at once, and its repetitions later, as a count. Pure. */
#pragma once

#include "common/bytes.h"

/* The table has this many different refusals. Further ones are counted in its last entry. */
#define REFUSALS_MAX      256u
#define REFUSAL_MINUTE_MS 60000u

struct refusal {
    char user[64], address[64]; /* An empty address marks a free entry. */
    bool login;                 /* the kind: a login, or else a command */
    char what[64];              /* the first refused command; empty for a login */
    uint64_t since_ms, count;   /* when the entry was last logged, and the repetitions since */
};

struct refusals {
    struct refusal list[REFUSALS_MAX];
};

/* Returns the refusal if it is to be logged now, or NULL if it was only counted. */
const struct refusal *refusals_add(struct refusals *refusals, const struct refusal *refusal,
                                   uint64_t now_ms);
/* Returns a refusal that has been repeated since it was logged a minute ago, or false if there is
 * none. Log it, and call again. */
bool refusals_due(struct refusals *refusals, uint64_t now_ms, struct refusal *ret_refusal);
