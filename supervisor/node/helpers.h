/* The helper processes: webd, which serves the web console, and archived, which ships to the
 * archive. No other process waits for a helper, and the node is ready without it. */
#pragma once

#include "supervisor/node/ports.h"
#include "supervisor/node/process.h"

/* HELPER_STAGED_ARCHIVE runs only during a split, between helper_begin and helper_close. */
enum helper_kind { HELPER_WEB, HELPER_ARCHIVE, HELPER_STAGED_ARCHIVE };
#define HELPER_KINDS 3u

struct helper;

/* Starts it. One with an address inherits a socket that listens there, from `kept` or a new one;
 * where the port is taken, it starts as soon as that is free. spec: all but program, boot, opens
 * and input_fd; config and what spec points to must live as long as the node. NULL: the
 * configuration doesn't want it, or its program is missing, as a warning says. All functions below
 * take NULL. */
struct helper *helper_open(uv_loop_t *loop, enum helper_kind kind, const struct config *config,
                           const struct process_spec *spec, struct ports *kept,
                           const struct log *log);
/* Starts one that is closed and has ended, with a message behind its configuration. */
void helper_begin(struct helper *helper, const struct config *config, struct span attached);
/* Makes it report at once. One that has only just started misses this, and reports anyway. */
void helper_wake(struct helper *helper);
/* Asks it to finish its work and exit. One that waits for its restart is started for that. */
void helper_finish(struct helper *helper);
/* Its port, if it has one, outlasts the reload that follows. */
void helper_keep_port(const struct helper *helper);
/* Ends it, and doesn't start it again. It may be closed already. */
void helper_close(struct helper *helper);
/* After helper_close: nobody holds its port any more, so that the next node gets it. */
bool helper_has_ended(const struct helper *helper);

/* One without an address reports every few seconds. */
void helper_on_report(struct helper *helper);
/* Once a second: where it leaves connections waiting, or owes a report, and does nothing, it hangs,
 * and is replaced. */
void helper_look(struct helper *helper);

struct helper_state {
    const char *name;
    int pid;     /* 0: it is about to be started again */
    bool silent; /* it has owed something for long */
    uint64_t started_ms;
    unsigned restarts;
};
/* False: there is none, or not yet. */
bool helper_state(const struct helper *helper, struct helper_state *ret_state);
