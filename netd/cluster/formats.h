/* Whether something that older programs can't read may be stored (common/data_format.h).
 *
 * A command that needs a newer format than the data directory has waits until the supervisor has
 * written that down here, and all nodes that are alive have done so, too. A node that hears of
 * a higher format than its own raises its own, without any command. */
#pragma once

#include "common/buf.h"
#include "netd/peers/peers.h"

struct formats {
    struct peers *peers;  /* NULL: a single node */
    uint64_t own;         /* of the data directory, as the supervisor has said */
    uint64_t ready;       /* may be stored without asking anybody */
    uint64_t needed;      /* by commands */
    uint64_t asked;       /* of the supervisor */
    uint64_t since_ms;    /* so long commands have been waiting; 0: none has */
    uint64_t waited_ms;   /* the last one did then */
    uint64_t wait_ms_max; /* then they are refused */
    bool waits;           /* a command does, since the last formats_take_news */
    bool news;
};

enum format_answer {
    FORMAT_READY,
    FORMAT_WAIT,   /* try again after formats_take_news */
    FORMAT_REFUSED /* *error says why, and what to do */
};

enum format_known {
    KNOWN_BY_ALL,
    KNOWN_BY_THOSE_HEARD, /* some node hasn't been heard since this one was started */
    KNOWN_NOT_BY_ALL,
};

void formats_init(struct formats *formats, struct peers *peers, uint64_t own, uint64_t wait_ms_max);
enum format_answer formats_ask(struct formats *formats, uint64_t format, uint64_t now_ms,
                               struct buf *error);
/* For messages between nodes, of which nothing is stored: no node that was heard since this one was
 * started knows less. False: *error says which does, and what to do. */
bool formats_are_known(const struct formats *formats, uint64_t format, struct buf *error);
enum format_known formats_who_knows(const struct formats *formats, uint64_t format);
/* What the supervisor is to be asked for now; 0: nothing. */
uint64_t formats_take_question(struct formats *formats);
void formats_on_raised(struct formats *formats, uint64_t format);
/* Every 50 ms or so. */
void formats_tick(struct formats *formats);
/* Commands that wait should try again. */
bool formats_take_news(struct formats *formats);
