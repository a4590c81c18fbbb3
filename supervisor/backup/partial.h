/* Transactions over several keys of which the restored logs have only some events. That happens
 * where the logs are no consistent cut: one was truncated, or they are of different times. */
#pragma once

#include "bucketd/core/log/log.h"
#include "common/layout.h"

/* A restored log, before its adoption. */
struct partial_log {
    struct layout_path dir;
    struct wal_config wal;
    uint64_t segments;
};

/* logs: struct partial_log. All of them have every entry up to the position `shared`. Adds a
 * warning that lists each such transaction, and returns their number in *ret_count. A transaction
 * that the node will complete from its prepares isn't one. False: a message went to stderr. */
bool partial_list(struct span logs, uint64_t shared, struct buf *warnings, uint64_t *ret_count);
