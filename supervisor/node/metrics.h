/* Prints the figures of common/metrics.def as Prometheus reads them: text format 0.0.4. Pure. */
#pragma once

#include "common/buf.h"

/* As in metrics.def. */
enum metrics_source {
    METRICS_NODE,
    METRICS_PROCESS,
    METRICS_NETD,
    METRICS_BUCKET,
    METRICS_ARCHIVE,
    METRICS_GROUPS, /* no teller has it: metrics_print adds up what the buckets tell */
};

/* Lines of "name value\n". */
struct metrics_teller {
    enum metrics_source source;
    char label[24]; /* of a process or bucket */
    struct buf text;
};

void metrics_print(const struct metrics_teller *tellers, unsigned count, struct buf *out);
