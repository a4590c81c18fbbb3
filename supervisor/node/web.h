/* The process webd, which serves the web console: docs/console.md. No other process waits for it,
 * and the node is ready without it. */
#pragma once

#include "supervisor/node/process.h"

struct web;

/* Listens on address and starts webd, which inherits the socket; where the port is taken, as soon
 * as it is free. spec: all but program, boot and input_fd; what it and address point to must live
 * as long as the node. NULL: nobody wants a console, or its program is missing, as a warning says.
 */
struct web *web_open(uv_loop_t *loop, const char *address, const struct process_spec *spec,
                     const struct log *log);
/* Ends it for good. web: may be NULL, or closed already. */
void web_close(struct web *web);
/* After web_close: nobody holds its port any more, so that the next node gets it. */
bool web_has_ended(const struct web *web);

/* Once a second: where it leaves connections waiting and does nothing, it hangs, and is replaced.
 */
void web_look(struct web *web);

struct web_state {
    int pid;     /* 0: it is about to be started again */
    bool silent; /* it leaves connections waiting for long */
    uint64_t started_ms;
    unsigned restarts;
};
/* False: there is none, or not yet. */
bool web_state(const struct web *web, struct web_state *ret_state);
