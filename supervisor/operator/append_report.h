/* Tells which lines of `sierradb append` are stored, and which aren't. */
#pragma once

#include "supervisor/operator/append_batch.h"
#include "supervisor/operator/schedules.h"

/* Prints the batch's error, and the outcome of all lines, to stderr. */
void append_report_failure(const struct append_batch *batch);
/* Adds the result of --json to *out, with or without an error. */
void append_report_json(const struct append_batch *batch, const struct schedules *schedules,
                        struct buf *out);
