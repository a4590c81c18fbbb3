/* Bugs planted in the state of a router (netd/routing/fresh.h). */
#pragma once

#include "bucketd/core/bucket.h"
#include "netd/routing/router.h"

void plant_in_new_router(const struct bucket_config *config, struct router *router);
/* The read was just submitted. */
void plant_in_read(const struct bucket_config *config, struct router *router, struct call *call);
