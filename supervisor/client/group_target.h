/* The consumer group that a command names, and what all such commands ask about it. */
#pragma once

#include "common/cli/table.h"
#include "common/json_line.h"
#include "supervisor/client/search.h"

#define GROUP_ID_LEN 48U

struct group_target {
    struct search search;
    struct span key, name; /* views into the command line */
};

/* A line of XPENDING. */
struct group_event {
    char id[GROUP_ID_LEN];
    struct span consumer; /* valid until the next request */
    bool is_held;         /* else it is delayed or released, and has no consumer or idle time */
    uint64_t idle_ms, deliveries;
};

/* Takes KEY and GROUP, which from `least` to `most` further words must follow, and connects.
 * Returns 0, or the exit status after a message; search_close follows only after 0. */
int group_target_open(struct group_target *target, const struct options *options, unsigned least,
                      unsigned most);
/* Sends a command. False: there is no reply, or an error, and a message went to stderr. */
bool group_target_ask(struct group_target *target, const struct span words[], size_t count,
                      struct span *ret_reply);
/* The same for what is only nice to know: nothing goes to stderr. */
bool group_target_try(struct group_target *target, const struct span words[], size_t count,
                      struct span *ret_reply);
void group_target_tell_missing(const struct group_target *target);

/* Returns false to end the walk. It must not send requests. */
typedef bool group_event_taker(void *ctx, const struct group_event *event);
/* Goes through the pending or the parked events, by id. False: a message went to stderr. */
bool group_target_walk(struct group_target *target, bool parked, group_event_taker *take,
                       void *ctx);

/* Prints "billing on $ce-order". */
void group_target_print(const struct group_target *target, struct buf *out);
/* Returns an object with the key and the name. */
json_t *group_target_json(const struct group_target *target);
/* Takes the next item off a reply, or returns an empty one at its end. */
struct resp_item group_reply_next(struct span *reply);
/* Takes INFO's section. False: buckets are missing in it, and a message went to stderr. */
bool group_section_check(struct span section);
/* Puts any bytes into a cell of the last row, without control characters. */
void group_put_cell(struct table *table, unsigned column, struct span text);
