/* Before `sierradb archive restore` replaces a store, the empty node asks who runs at the addresses
 * of that store's members. A netd is started for that alone (netd/peers/roll_call.h), because only
 * netd gets the cluster's secret and talks to the network. */
#pragma once

#include "supervisor/node/internal.h"

/* Starts the roll call that the request names, unless it has begun. Returns false while it runs, or
 * while another one does. Otherwise *ret_presences are valid until the next call. */
bool roll_call_poll(struct node *node, const struct msg_reload_req *request,
                    struct span *ret_presences);
/* Before anything else runs. ERR_CONFIG: this empty node would begin a store of its own, although
 * its only peer is a member of a cluster. */
enum err roll_call_check_peer(struct node *node, struct buf *error) MUST_CHECK;
