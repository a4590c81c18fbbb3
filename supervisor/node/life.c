/* Stops or reloads a node, in the supervisor. A stop first gives archived half of
 * supervisor.stop_timeout_ms to complete the archive (stop_due_ms). Then the processes and the
 * helpers (archived, webd) stop, and the supervisor exits. A stop during a reload cancels the new
 * start.
 *
 * A restart or a reload (launch.h) waits for nothing: it kills the processes, which is as safe as
 * any crash, and executes a program in the same process. */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "supervisor/node/internal.h"
#include "supervisor/node/notify.h"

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
    node->reloads = node->launch.was_ready = false;
    if (is_first && archived != NULL && !node->meta->is_unborn) {
        helper_finish(archived);
        /* The processes have their own time afterwards. Both together stay below the grace periods
         * in deploy/. */
        node->stop_due_ms = now_ms + (node->config->supervisor.stop_timeout_ms / 2);
        return;
    }
    if (node->stop_due_ms != 0) /* The first request hasn't reached the processes yet. */
        supervisor_stop(&node->supervisor, now_ms);
    node->stop_due_ms = 0;
    if (!is_reloading)
        stop_processes(node, now_ms);
}

void life_reload(struct node *node, const char *reason)
{
    char state[64];
    if (node->stop_ms != 0 || node->supervisor.gave_up)
        return;
    log_info(&node->log, "node.reloading", "reason=\"%s\"", reason);
    node->stop_ms = node_now_ms();
    node->reloads = true;
    live_files_look(&node->live_files, node->config, node->launch.copies);
    supervisor_kill_all(&node->supervisor, node->stop_ms);
    for (unsigned i = 0; i < node->ports.count; i++)
        ports_keep(node->ports.fds[i]);
    for (unsigned i = 0; i < HELPER_KINDS; i++)
        helper_keep_port(node->helpers[i]);
    snprintf(state, sizeof state, "RELOADING=1\nMONOTONIC_USEC=%lu", uv_hrtime() / 1000);
    notify_manager(&node->log, state);
}

void life_hold_signals(bool holds)
{
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGTERM);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGHUP);
    sigaddset(&signals, SIGUSR2);
    sigprocmask(holds ? SIG_BLOCK : SIG_UNBLOCK, &signals, NULL);
}

/* The process id stays, so a container or a service manager goes on watching this node. */
static _Noreturn void start_again(struct node *node, uint64_t now_ms)
{
    const char *program = node->reload.has_passed ? node->reload.program : NULL;
    log_info(&node->log, "node.starting_again", "program=\"%s\" stop_ms=%lu",
             program != NULL ? program : LAUNCH_RUNNING_PROGRAM, now_ms - node->stop_ms);
    if (program != NULL) {
        execv(program, node->launch.argv);
        log_warn(&node->log, "node.program_unusable",
                 "program=\"%s\" error=\"%s\" effect=\"the running version starts again\"", program,
                 strerror(errno));
    } else if (node->reload.is_wanted || node->reload.trial != NULL) {
        (void)raise(SIGUSR2); /* The signal stays pending across the exec. */
    }
    launch_restart(&node->launch, node->config);
    log_error(&node->log, "node.not_reloaded", "error=\"%s\"", strerror(errno));
    _exit(EXIT_FAILURE);
}

static _Noreturn void end(struct node *node, uint64_t now_ms)
{
    if (node->reloads)
        start_again(node, now_ms);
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
    if (node->supervisor.stopping != STOP_DONE || !(helpers_ended || is_late))
        return UINT64_MAX;
    /* A signal that is held back outlasts the exec. One that was caught before is seen only in the
     * loop's next iteration, so that must come first. */
    if (node->reloads && node->held_ms == 0) {
        life_hold_signals(true);
        node->held_ms = now_ms;
    }
    if (now_ms == node->held_ms)
        return now_ms + 1;
    end(node, now_ms);
}
