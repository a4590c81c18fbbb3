/* The end of a node: archived completes the archive, the processes stop, and the supervisor exits
 * or starts again. */
#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <unistd.h>

#include "supervisor/node/internal.h"

static void stop_processes(struct node *node, uint64_t now_ms)
{
    archive_stop_ask_last(node);
    supervisor_stop(&node->supervisor, now_ms);
}

void life_stop(struct node *node, uint64_t now_ms)
{
    struct helper *archived = node->helpers[HELPER_ARCHIVE];
    const bool is_first = node->stop_ms == 0;
    const bool is_reloading = node->reloads;
    node->stop_ms = now_ms;
    node->reloads = false;
    if (is_first && archived != NULL && !node->meta->is_unborn) {
        helper_finish(archived);
        /* The processes have their own time afterwards. Both together stay below the grace periods
         * in deploy/. */
        node->stop_due_ms = now_ms + (node->config->supervisor.stop_timeout_ms / 2);
        return;
    }
    if (node->stop_due_ms != 0) /* the first of the two stops is still to be made */
        supervisor_stop(&node->supervisor, now_ms);
    node->stop_due_ms = 0;
    if (!is_reloading)
        stop_processes(node, now_ms);
}

void life_reload(struct node *node, const char *reason)
{
    if (node->stop_ms != 0)
        return;
    log_info(&node->log, "node.reloading", "reason=\"%s\"", reason);
    node->stop_ms = node_now_ms();
    node->reloads = true;
    supervisor_stop(&node->supervisor, node->stop_ms);
}

void life_hold_signals(bool holds)
{
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGTERM);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGHUP);
    sigprocmask(holds ? SIG_BLOCK : SIG_UNBLOCK, &signals, NULL);
}

/* Its process id stays, so a container or a service manager notices nothing. */
static _Noreturn void end(struct node *node, uint64_t now_ms)
{
    if (node->reloads) {
        life_hold_signals(true);
        char *self = realpath("/proc/self/exe", NULL); /* `ps` shows the last part of this path */
        execv(self != NULL ? self : "/proc/self/exe", node->argv);
        log_error(&node->log, "node.not_reloaded", "error=\"%s\"", strerror(errno));
        _exit(EXIT_FAILURE);
    }
    archive_stop_conclude(node);
    log_info(&node->log, "node.stopped", "after_ms=%lu", now_ms - node->started_ms);
    _exit(node->supervisor.gave_up ? EXIT_FAILURE : EXIT_SUCCESS);
}

uint64_t life_turn(struct node *node, uint64_t now_ms)
{
    if (node->stop_due_ms != 0 && now_ms < node->stop_due_ms &&
        !helper_has_ended(node->helpers[HELPER_ARCHIVE]))
        return node->stop_due_ms;
    if (node->stop_due_ms != 0) {
        node->archive_stopping.is_late = now_ms >= node->stop_due_ms;
        node->stop_due_ms = 0;
        stop_processes(node, now_ms);
    }
    if (node->supervisor.stopping == STOP_NONE)
        return UINT64_MAX;
    bool helpers_ended = true;
    ports_close(&node->ports);
    for (unsigned i = 0; i < HELPER_KINDS; i++) {
        helper_close(node->helpers[i]);
        helpers_ended &= helper_has_ended(node->helpers[i]);
    }
    const bool is_late = now_ms - node->stop_ms > node->config->supervisor.stop_timeout_ms;
    if (node->supervisor.stopping == STOP_DONE && (helpers_ended || is_late))
        end(node, now_ms);
    return UINT64_MAX;
}
