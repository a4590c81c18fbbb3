/* The grammar of XGROUP CREATE, SETID and CONFIG behind the group's name. Pure, and with the
 * conventions of args.h.
 *
 *   setting  LEASE ms, MAXDELIVERIES n, or BACKOFF first-ms max-ms
 *   filter   a query without its key (query.h) */
#pragma once

#include "netd/commands/args/groups.h"

/* The next three complete a request whose op is set. Its config is packed into `packed`, which is
 * empty. */
bool args_group_start(struct args *id, const struct key *key, struct msg_group_req *req);
/* Parses the options that follow the start. */
bool args_group_options(struct args *args, const struct key *key, struct msg_group_req *req,
                        struct buf *packed);
bool args_group_settings(struct args *args, const struct key *key, struct msg_group_req *req,
                         struct buf *packed);

/* Calls `each` with the words that would make this filter. */
void filter_each_word(struct span filter, void (*each)(void *ctx, struct span word), void *ctx);
