/* Converts metrics from Prometheus's text format, as metrics_print writes them, to JSON. The module
 * is pure. */
#pragma once

#include "common/buf.h"

/* Appends a line for each value: {"name":"sierradb_ready","type":"gauge","labels":{},"value":1}. */
void metrics_json_print(struct span text, struct buf *out);
