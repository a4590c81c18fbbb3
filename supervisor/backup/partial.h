/* Finds the transactions of which the restored logs have only some events. That happens if a log
 * has lost events, or the logs are no consistent cut: one was truncated, or they are of different
 * times. */
#pragma once

#include "bucketd/core/log/log.h"
#include "common/layout.h"

/* A restored log, before its adoption. */
struct partial_log {
    struct layout_path dir;
    struct wal_config wal;
    uint64_t segments;
};

/* A transaction within one key that has lost events. Its others are single events with its id. */
struct partial_broken {
    struct uuid id;
    uint32_t count; /* the events that it had */
};

/* `logs` is an array of struct partial_log, all of which have every entry up to the position
 * `shared`, and `broken` one of struct partial_broken. Adds a warning that lists each partial
 * transaction, and sets *ret_count to their number. A transaction that the node will complete from
 * its prepares isn't listed. Returns false after an I/O error, with a message on stderr. */
bool partial_list(struct span logs, uint64_t shared, struct span broken, struct buf *warnings,
                  uint64_t *ret_count);
