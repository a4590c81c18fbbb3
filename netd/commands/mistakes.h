/* Finds commands that are valid, and most likely don't guard what their client means them to. Each
 * is a doubt (doubts.h). */
#pragma once

#include "netd/commands/exec/exec.h"

/* Call it when the transaction's appends and conditions are prepared. */
void mistakes_in_transaction(const struct exec *exec);
/* Checks a prepared append outside MULTI, on a connection that watches streams. */
void mistakes_in_lone_append(const struct request *request);
/* Checks a stream's name in EMAPPEND that stands where an option of the event before it could. */
void mistakes_in_next_stream(const struct request *request, struct span stream);
