/* Runs the helper processes: webd, which serves the web console, and archived, which uploads to the
 * archive. No request waits for a helper, and the node is ready without it. A helper that exits or
 * hangs is restarted with a backoff, until it is closed or told to finish. */
#pragma once

#include "supervisor/node/launch.h"

/* HELPER_STAGED_ARCHIVE runs only during a split, between helper_begin and helper_close. */
enum helper_kind { HELPER_WEB, HELPER_ARCHIVE, HELPER_STAGED_ARCHIVE };
#define HELPER_KINDS 3u

struct helper;

/* Creates a helper and starts it, except that HELPER_STAGED_ARCHIVE begins closed. webd inherits a
 * listening socket, a kept or a new one; if its port is taken, it starts once that is free.
 * `spec` needs no program, boot, opens or input_fd. `config` and what `spec` points to must live as
 * long as the node.
 *
 * Returns NULL if the helper isn't configured, or if its program is missing, which is logged. All
 * functions below accept NULL. */
struct helper *helper_open(uv_loop_t *loop, enum helper_kind kind, const struct config *config,
                           const struct process_spec *spec, struct launch *launch,
                           const struct log *log);
/* Starts an archived that is closed and has exited. It gets the packed message `attached` after its
 * configuration. Returns false, and leaves it closed, if descriptors or memory are short. */
[[nodiscard]] bool helper_begin(struct helper *helper, const struct config *config,
                                struct span attached);
/* Signals archived to report at once. If it has only just started, it misses the signal, but
 * reports anyway. */
void helper_wake(struct helper *helper);
/* Lets the helper finish its work and exit: wakes it, or starts it if it is waiting for a restart.
 * A crash no longer restarts it. */
void helper_finish(struct helper *helper);
/* Keeps the helper's listening socket, if it has one, open across the coming reload. */
void helper_keep_port(const struct helper *helper);
/* Kills the helper's process, and stops restarting it. The helper may be closed already. */
void helper_close(struct helper *helper);
/* Whether no process of the helper runs. After helper_close, this means that it has released its
 * port for the next node. */
bool helper_has_ended(const struct helper *helper);

/* Notes a report from archived, which must send one every few seconds. */
void helper_on_report(struct helper *helper);
/* Kills the helper if it hangs: it stays idle (patience.h) although connections wait to be
 * accepted, or its report is overdue. Call it once a second. */
void helper_look(struct helper *helper);

struct helper_state {
    const char *name;
    int pid;     /* 0: it is about to be started again */
    bool silent; /* connections or a report have been outstanding for PATIENCE_SILENT_MS */
    uint64_t started_ms;
    unsigned restarts;
};
/* Returns false if the helper is NULL, is closed, or still waits for its port. */
bool helper_state(const struct helper *helper, struct helper_state *ret_state);
