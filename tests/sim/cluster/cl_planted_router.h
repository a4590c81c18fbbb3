/* Plants bugs in the state of a real router (netd/routing/fresh.h), to show that the cluster
 * simulator notices stale reads. Both functions change nothing unless `config` names such a bug. */
#pragma once

#include "bucketd/core/bucket.h"
#include "netd/routing/router.h"

void plant_in_new_router(const struct bucket_config *config, struct router *router);
/* Call this right after the read was submitted. */
void plant_in_read(const struct bucket_config *config, struct router *router, struct call *call);
