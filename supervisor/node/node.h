/* A running node: the supervisor's loop with its processes, links, signals and the operator's
 * socket. */
#pragma once

#include <limits.h>

#include "common/config.h"
#include "supervisor/node/ports.h"

/* How this process was started, which a reload repeats. */
struct launch {
    char program[PATH_MAX]; /* the path at that time: the file may be replaced later */
    char **argv;
    struct ports kept; /* by the program before a reload, and not yet in use again */
};

/* Locks the data directory, starts everything and runs until it is told to stop. Ends the process:
 * status 0 when it was told to stop, 1 when it can't start (a message went to stderr). */
_Noreturn void node_run(struct config *config, const struct launch *launch);
