/* GET /api/follow: a subscription as server-sent events. */
#pragma once

#include <jansson.h>
#include <microhttpd.h>

#include "webd/netd.h"

/* command: ESUB or EPSUB. Each message to the browser is an array of events. Takes netd. */
enum MHD_Result follow(struct MHD_Connection *connection, struct resp_client *netd,
                       const json_t *command);
