/* Redis's Pub/Sub, as far as Sentinel mode needs it: clients subscribe, and only the node
 * publishes. */
#pragma once

#include "netd/clients/client.h"

/* The channels that have messages. */
#define PUBSUB_SWITCH_MASTER "+switch-master"
#define PUBSUB_NODE_NEW      "+sentinel"
#define PUBSUB_NODE_DOWN     "+sdown"
#define PUBSUB_NODE_UP       "-sdown"

/* Pushes the message once for each of the client's channels and patterns that match. A client that
 * has no room for pushes misses it. */
void pubsub_publish(struct client *client, const char *channel, struct span message);
