/* Redis Sentinel's protocol, by which client libraries fail over. Each node names itself as the
 * master unless it is cut off or stalled, and the other nodes as sentinels. So a client uses the
 * first of its addresses that can serve it. Nothing is elected or stored. */
#pragma once

#include "netd/services.h"

/* Updates services->contact, and tells clients what follows from it. Once before the first command,
 * then every 100 ms or more often. */
void sentinel_tick(struct services *services, uint64_t now_ms);
/* Where this client reaches a node; its port is 0 if that isn't known. */
struct endpoint sentinel_find_node(const struct client *client, const struct services *services,
                                   uint32_t node);
