/* Clients that haven't logged in yet: they cost little, and don't stay.
 *
 * Each has STRANGER_MS to log in. One that hasn't done so after LINGER_MS lingers, and few of those
 * are kept: LINGERERS_OF_ADDRESS_MAX of one address (of an IPv6 network /64), and a tenth of all
 * clients. A storm of logins must fit, so all strangers together may be half of all clients. Beyond
 * each of these limits the oldest goes.
 *
 * Addresses share STRANGER_SLOTS places, by a hash that nobody outside can foresee. So the memory
 * is fixed, and nothing here walks over all clients. Where two addresses share a place, the limits
 * hold for both together.
 *
 * Time counts only while the loop runs smoothly: after a long turn, a login may lie unread in the
 * socket. Pure. */
#pragma once

#include <sys/queue.h>

#include "common/bytes.h"

#define STRANGER_MS              10000u
#define LINGER_MS                1000u
#define LINGERERS_OF_ADDRESS_MAX 64u
#define STRANGER_SLOTS           1024u
/* Wrong passwords of one address in a minute that are refused at once; further ones wait. */
#define WRONG_PASSWORDS_MAX 5u
#define REFUSAL_MS          1000u

/* Embedded in each client. */
struct stranger {
    TAILQ_ENTRY(stranger) by_age, by_slot, by_refusal;
    uint64_t since_ms, refuse_at_ms; /* of strangers->clock_ms */
    uint32_t slot;                   /* of its address */
    bool counted, lingers;
    bool waits; /* for the answer to a wrong password */
};

TAILQ_HEAD(stranger_list, stranger);

struct stranger_slot {
    struct stranger_list lingerers;
    uint32_t count;
    uint32_t wrong; /* passwords in the minute that began at wrong_since_ms */
    uint64_t wrong_since_ms;
};

struct strangers {
    uint64_t count_max, lingerers_max;
    uint64_t count, lingerer_count;
    uint64_t hash_seed;
    uint64_t ticked_ms, clock_ms;
    struct stranger_list fresh, lingerers; /* oldest first; all lingerers are older */
    struct stranger_list refusals;         /* the next one first */
    struct stranger_slot slots[STRANGER_SLOTS];
};

void strangers_init(struct strangers *strangers, uint64_t clients_max, uint64_t hash_seed,
                    uint64_t now_ms);
/* Before anything else is asked of a stranger. machine: of its address, what one machine has to
 * itself. */
void stranger_init(const struct strangers *strangers, struct stranger *stranger,
                   struct span machine);
/* It is to log in, from now on. */
void strangers_add(struct strangers *strangers, struct stranger *stranger);
/* It waits for us, not we for it: its time begins anew. */
void strangers_renew(struct strangers *strangers, struct stranger *stranger);
/* It has logged in. */
void strangers_admit(struct strangers *strangers, struct stranger *stranger);
/* It has gone. */
void strangers_remove(struct strangers *strangers, struct stranger *stranger);
/* Every 100 ms or more often. */
void strangers_tick(struct strangers *strangers, uint64_t now_ms);
/* Who has to go: the caller removes it and asks again. NULL: nobody. After each strangers_add and
 * each tick. */
struct stranger *strangers_surplus(struct strangers *strangers);

/* Why strangers_surplus returned it. */
enum surplus { SURPLUS_OF_ALL, SURPLUS_OF_ADDRESS, SURPLUS_LATE };
#define SURPLUS_COUNT 3u
enum surplus stranger_surplus(const struct strangers *strangers, const struct stranger *stranger);

/* It gave a wrong password. True: the refusal waits until strangers_refusal_due returns it. */
bool strangers_wrong_password(struct strangers *strangers, struct stranger *stranger);
/* One whose refusal has waited long enough; NULL: none. */
struct stranger *strangers_refusal_due(struct strangers *strangers);
