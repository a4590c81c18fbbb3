/* What the supervisor knows of the node: for the console, for Prometheus, and for health checks. */
#pragma once

#include <jansson.h>
#include <microhttpd.h>
#include <pthread.h>

#include "common/config.h"

/* All who look share one answer for so long. */
#define WATCH_MS 500u

struct watch {
    pthread_mutex_t lock;
    json_t *answer; /* NULL: none yet */
    uint64_t asked_ms;
};

/* {"login": whether one is needed, "status": `sierradb status --json`, "cluster":
 * `sierradb cluster status --json`}; instead of either of these {"error": why}. */
enum MHD_Result health_watch(struct MHD_Connection *connection, const struct config *config,
                             struct watch *watch, bool with_status);
/* For Prometheus. */
enum MHD_Result health_metrics(struct MHD_Connection *connection, const struct config *config);
/* The path of one of the next three. */
bool health_is_check(const char *url);
/* 200 where the supervisor answers, and netd answers a PING. */
enum MHD_Result health_live(struct MHD_Connection *connection, const struct config *config);
/* 200, or 503 and what the node waits for. */
enum MHD_Result health_ready(struct MHD_Connection *connection, const struct config *config);
/* For load balancers: 503 where the node is cut off or stalled, or serves no clients. */
enum MHD_Result health_writable(struct MHD_Connection *connection, const struct config *config);
