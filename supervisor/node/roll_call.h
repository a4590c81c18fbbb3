/* A *roll call* asks who runs at the addresses of a store's members, so that an empty node doesn't
 * start a second store beside a running one. `sierradb archive restore` requests one before it
 * replaces a store, and so may a first start. A netd is started for that alone
 * (netd/peers/roll_call.h), because only netd gets the cluster's secret and talks to the
 * network. */
#pragma once

#include "supervisor/node/internal.h"

/* Starts the roll call that the request names, unless it has begun. Returns false while it runs, or
 * while another one does. Otherwise *ret_presences has the rec_presence records of what was found
 * at the addresses, and is valid until the next call. */
bool roll_call_poll(struct node *node, const struct msg_reload_req *request,
                    struct span *ret_presences);
