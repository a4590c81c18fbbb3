/* Whether something that older programs can't read may be stored (common/data_format.h).
 *
 * A command that needs a newer format than the data directory has waits until the supervisor has
 * written that down here, and all nodes that are alive have done so, too. A node that hears of
 * a higher format than its own raises its own, without any command. */
#pragma once

#include "common/buf.h"
#include "netd/peers/peers.h"

struct formats {
    struct peers *peers;  /* NULL on a single node */
    uint64_t own;         /* the data directory's format, as the supervisor has said */
    uint64_t ready;       /* the highest format that may be stored without asking */
    uint64_t needed;      /* the highest format that a command has needed */
    uint64_t asked;       /* the highest format that the supervisor was asked for */
    uint64_t since_ms;    /* when commands began to wait, or 0 */
    uint64_t waited_ms;   /* when a command last had to wait */
    uint64_t wait_ms_max; /* commands are refused after waiting this long */
    bool waits;           /* a command has waited since the last formats_take_news */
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
/* Whether all nodes that were heard since this one started know the format, which is enough for
 * messages that aren't stored. Otherwise *error names a node, and says what to do. */
bool formats_are_known(const struct formats *formats, uint64_t format, struct buf *error);
enum format_known formats_who_knows(const struct formats *formats, uint64_t format);
/* Returns the format that the supervisor must be asked for now, or 0. */
uint64_t formats_take_question(struct formats *formats);
void formats_on_raised(struct formats *formats, uint64_t format);
/* Call it about every 50 ms. */
void formats_tick(struct formats *formats);
/* Returns true if waiting commands should try again. */
bool formats_take_news(struct formats *formats);
