/* XINFO STREAM FULL: a stream's first events, and its groups with their consumers and pending
 * events, in one reply. */
#pragma once

#include "netd/commands/command.h"

/* args: key FULL [COUNT n]. */
enum handled stream_report_start(struct request *request, struct args *args);

/* The seven fields that both forms of XINFO STREAM begin with. The stream has had `added` events,
 * and the first `trimmed` of them are gone. */
void stream_report_write_counts(struct buf *out, uint64_t trimmed, uint64_t added);
