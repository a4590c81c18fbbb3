/* Carries out an operator's request for a reload, which comes as SIGUSR2 or from `sierradb reload`.
 *
 * A reload kills the node's processes, so it begins only after a *trial*: the installed program
 * runs with the node's own arguments and --check-config, which every version knows. The variables
 * of launch.h in its environment ask newer versions for the checks of supervisor/check_reload.c.
 * The node serves meanwhile. If the trial fails, the node goes on as it was, and shows the reason
 * until the next request.
 *
 * A request that comes during a trial gets another one afterwards, because files may have changed
 * in between. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "common/address.h"
#include "common/assert.h"
#include "common/lines.h"
#include "supervisor/node/internal.h"

#define REFUSAL_BYTES_MAX 600U

static void begin_trial(struct node *node, uint64_t now_ms);
static int spawn_trial(struct node *node);
static void on_trial_exit(uv_process_t *trial, int64_t status, int signal_number);
static void take_errors(struct span output, struct buf *why);
static void conclude(struct node *node);
static void free_handle(uv_handle_t *handle);

void reload_ask(struct node *node)
{
    node->reload.is_wanted = true;
}

bool reload_answer(struct node *node, uint64_t token, struct buf *answer)
{
    if (node->reloads) /* The exec closes the connection, and the command asks again. */
        return false;
    if (node->stop_ms != 0 || node->reload.token != 0) {
        control_refuse(answer, node->stop_ms != 0 ? "the node is stopping"
                                                  : "another reload is being checked");
        return true;
    }
    node->reload.token = token;
    reload_ask(node);
    return false;
}

uint64_t reload_turn(struct node *node, uint64_t now_ms)
{
    struct reload *reload = &node->reload;
    if (reload->trial == NULL && reload->is_wanted && node->stop_ms == 0)
        begin_trial(node, now_ms);
    if (reload->trial == NULL)
        return UINT64_MAX;
    if (now_ms < reload->until_ms && node->stop_ms == 0)
        return reload->until_ms;
    reload->is_wanted |= node->stop_ms != 0; /* A restart passes the request on. */
    (void)uv_process_kill(reload->trial, SIGKILL);
    return UINT64_MAX;
}

void reload_pack_note(const struct node *node, struct buf *notes)
{
    if (node->reload.refusal.len > 0)
        rec_pack_report_problem(
            notes, &(struct rec_report_problem){.text = buf_span(&node->reload.refusal)});
}

static void begin_trial(struct node *node, uint64_t now_ms)
{
    struct reload *reload = &node->reload;
    reload->is_wanted = false;
    reload->until_ms = now_ms + CONTROL_TRIAL_MS_MAX;
    reload->refusal.len = 0;
    reload->program = node->launch.installed;
    if (access(reload->program, F_OK) != 0) {
        log_warn(&node->log, "node.program_unusable",
                 "program=\"%s\" error=\"%s\" effect=\"the running version starts again\"",
                 reload->program, strerror(errno));
        reload->program = LAUNCH_RUNNING_PROGRAM;
    }
    reload->output_fd = memfd_create("sierradb-trial", MFD_CLOEXEC);
    const int error = reload->output_fd < 0 ? -errno : spawn_trial(node);
    if (error == 0)
        return;
    buf_printf(&reload->refusal, "%s: %s", reload->program, uv_strerror(error));
    conclude(node);
}

/* Returns 0, or libuv's error. */
static int spawn_trial(struct node *node)
{
    const struct config *config = node->config;
    struct reload *reload = &node->reload;
    const char *sentinel = config->network.sentinel_address;
    const bool has_peers = config_has_others(config) || node->joins;
    char option[] = "--check-config";
    char dir[PATH_MAX + 16];
    char run_dir[PATH_MAX + 32];
    char ports[64];
    (void)snprintf(dir, sizeof dir, RELOAD_DIR "=%s", config->dir);
    (void)snprintf(run_dir, sizeof run_dir, RELOAD_RUN_DIR "=%s", config->run_dir);
    (void)snprintf(ports, sizeof ports, RELOAD_PORTS "=,%u,%u,%u,%u,",
                   address_port(config->network.client_address),
                   sentinel[0] != '\0' ? address_port(sentinel) : 0,
                   has_peers ? address_port(config->network.cluster_address) : 0,
                   helper_state(node->helpers[HELPER_WEB], &(struct helper_state){0})
                       ? address_port(config->http.address)
                       : 0);
    struct buf args = {0};
    struct buf env = {0};
    BUF_PUSH(char *, &args, node->launch.argv[0]);
    BUF_PUSH(char *, &args, option);
    for (char **arg = node->launch.argv; *arg != NULL; arg++)
        BUF_PUSH(char *, &args, arg[1]);
    BUF_PUSH(char *, &env, dir);
    BUF_PUSH(char *, &env, run_dir);
    BUF_PUSH(char *, &env, ports);
    for (char **variable = environ; *variable != NULL; variable++)
        BUF_PUSH(char *, &env, *variable);
    BUF_PUSH(char *, &env, NULL);
    const uv_stdio_container_t output = {.flags = UV_INHERIT_FD, .data.fd = reload->output_fd};
    uv_stdio_container_t stdio[] = {[STDOUT_FILENO] = output, [STDERR_FILENO] = output};
    const uv_process_options_t options = {.file = reload->program,
                                          .args = BUF_ITEMS(char *, &args),
                                          .env = BUF_ITEMS(char *, &env),
                                          .exit_cb = on_trial_exit,
                                          .stdio = stdio,
                                          .stdio_count = sizeof stdio / sizeof *stdio};
    reload->trial = calloc(1, sizeof *reload->trial);
    ASSERT(reload->trial != NULL);
    reload->trial->data = node;
    const int error = uv_spawn(&node->loop, reload->trial, &options);
    buf_release(&args);
    buf_release(&env);
    return error;
}

static void on_trial_exit(uv_process_t *trial, int64_t status, int signal_number)
{
    struct node *node = trial->data;
    struct reload *reload = &node->reload;
    struct buf output = {0};
    process_read_result(reload->output_fd, &output);
    /* The status isn't enough: a file that is still empty runs as a script, and succeeds. */
    const bool has_passed =
        status == 0 && signal_number == 0 && output.len > 0 &&
        memmem(output.ptr, output.len, RELOAD_VALID, strlen(RELOAD_VALID)) != NULL;
    if (status != 0)
        take_errors(buf_span(&output), &reload->refusal);
    if (signal_number != 0 && node_now_ms() >= reload->until_ms)
        buf_printf(&reload->refusal, "`%s --check-config` didn't end within %u s", reload->program,
                   CONTROL_TRIAL_MS_MAX / 1000);
    else if (!has_passed && reload->refusal.len == 0)
        buf_printf(&reload->refusal, "`%s --check-config` failed without a message",
                   reload->program);
    buf_release(&output);
    conclude(node);
}

/* Joins the lines that aren't warnings into one that fits a log field. */
static void take_errors(struct span output, struct buf *why)
{
    static const char name[] = "sierradb: ";
    static const char warning[] = "sierradb: warning: ";
    while (output.len > 0) {
        const struct span line = lines_take(&output);
        if (line.len >= strlen(warning) && memcmp(line.ptr, warning, strlen(warning)) == 0)
            continue;
        const bool has_name = line.len >= strlen(name) && memcmp(line.ptr, name, strlen(name)) == 0;
        if (why->len > 0 && why->len < REFUSAL_BYTES_MAX)
            buf_printf(why, " ");
        for (size_t i = has_name ? strlen(name) : 0; i < line.len && why->len < REFUSAL_BYTES_MAX;
             i++)
            buf_printf(why, "%c", line.ptr[i] == '"' ? '\'' : line.ptr[i]);
    }
}

/* Ends a trial, which has passed if reload->refusal is empty. */
static void conclude(struct node *node)
{
    struct reload *reload = &node->reload;
    struct buf text = {0};
    struct buf answer = {0};
    if (reload->trial != NULL)
        uv_close((uv_handle_t *)reload->trial, free_handle);
    reload->trial = NULL;
    close(reload->output_fd);
    if (reload->is_wanted || node->stop_ms != 0) {
        reload->is_wanted = true;
        return;
    }
    if (reload->refusal.len == 0 && !datadir_is_at(node->datadir, node->config->dir))
        buf_printf(&reload->refusal, "%s or its lock was moved or replaced: put it back",
                   node->config->dir);
    if (reload->refusal.len > 0) {
        log_error(&node->log, "node.reload_refused",
                  "reason=\"%.*s\" effect=\"the node goes on as it was\"", (int)reload->refusal.len,
                  (const char *)reload->refusal.ptr);
        buf_printf(&text, "node %u refused to reload, and keeps its programs and settings: %.*s",
                   node->config->node.index, (int)reload->refusal.len,
                   (const char *)reload->refusal.ptr);
        msg_pack_refusal(&answer, &(struct msg_refusal){.text = buf_span(&text)});
    } else {
        msg_pack_restart_reply(&answer, &(struct msg_restart_reply){.old_boot = node->boot});
        reload->has_passed = true;
        life_reload(node, "SIGUSR2");
    }
    buf_release(&reload->refusal);
    reload->refusal = text;
    if (reload->token != 0)
        control_answer(node->control, reload->token, buf_span(&answer));
    reload->token = 0;
    buf_release(&answer);
}

static void free_handle(uv_handle_t *handle)
{
    free(handle);
}
