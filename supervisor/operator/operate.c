/* metrics, restart, reload, stop. */
#include "supervisor/operator/operate.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/clock.h"
#include "common/json_line.h"
#include "supervisor/node/control.h"
#include "supervisor/operator/control_client.h"
#include "supervisor/operator/metrics_json.h"

#define RESTART_MS_MAX 60000
#define POLL_MS        20

static bool parse_target(const struct options *options, struct msg_restart_req *ret_target);
static bool wait_restarted(struct control_client *client, const struct msg_restart_req *restarted,
                           uint64_t old_boot, bool json);
static bool wait_reloaded(struct control_client *client, uint64_t old_boot, bool json);

int operate_metrics(const struct options *options)
{
    struct config config;
    struct control_client *client;
    struct msg answer;
    if (!operate_open(options, &config, &client))
        return EXIT_FAILURE;
    bool answered = control_client_ask(client, &(struct msg){.tag = TAG_metrics_req}, &answer);
    struct buf out = {0};
    if (answered && options_get(options, "json") != NULL)
        metrics_json_print(answer.u.metrics_reply.text, &out);
    else if (answered)
        buf_append_span(&out, answer.u.metrics_reply.text);
    if (out.len > 0)
        fwrite(out.ptr, 1, out.len, stdout);
    buf_release(&out);
    control_client_close(client);
    config_release(&config);
    return answered ? EXIT_SUCCESS : EXIT_FAILURE;
}

int operate_restart(const struct options *options)
{
    struct config config;
    struct control_client *client;
    struct msg request = {.tag = TAG_restart_req}, answer;
    if (!parse_target(options, &request.u.restart_req)) {
        fprintf(stderr, "sierradb: expected `restart bucket N` or `restart netd`\n");
        return 2;
    }
    if (!operate_open(options, &config, &client))
        return EXIT_FAILURE;
    bool done = control_client_ask(client, &request, &answer) &&
                wait_restarted(client, &request.u.restart_req, answer.u.restart_reply.old_boot,
                               options_get(options, "json") != NULL);
    control_client_close(client);
    config_release(&config);
    return done ? EXIT_SUCCESS : EXIT_FAILURE;
}

int operate_reload(const struct options *options)
{
    struct config config;
    struct control_client *client;
    const struct msg request = {.tag = TAG_restart_req, .u.restart_req.kind = span_str("reload")};
    struct msg answer;
    if (!operate_open(options, &config, &client))
        return EXIT_FAILURE;
    control_client_set_timeout(client, 2 * CONTROL_TRIAL_MS_MAX);
    struct span why;
    bool has_passed = false;
    /* A restart, as at the switch of a split, closes the connection without an answer. */
    for (const uint64_t until_ms = clock_monotonic_ms() + RESTART_MS_MAX;; usleep(POLL_MS * 1000)) {
        answer = request;
        has_passed = control_client_try(client, &request, &answer, &why);
        if (answer.tag != request.tag || clock_monotonic_ms() >= until_ms)
            break;
        (void)control_client_redial(client);
    }
    if (!has_passed)
        fprintf(stderr, "sierradb: %.*s\n", (int)why.len, (const char *)why.ptr);
    const bool done = has_passed && wait_reloaded(client, answer.u.restart_reply.old_boot,
                                                  options_get(options, "json") != NULL);
    control_client_close(client);
    config_release(&config);
    return done ? EXIT_SUCCESS : EXIT_FAILURE;
}

int operate_stop(const struct options *options)
{
    struct config config;
    struct control_client *client;
    if (!operate_open(options, &config, &client))
        return EXIT_FAILURE;
    struct msg answer;
    struct buf warning = {0};
    const uint64_t timeout_ms = 3 * config.supervisor.stop_timeout_ms + 5000;
    bool done = control_client_ask(client, &(struct msg){.tag = TAG_stop_req}, &answer);
    if (done && !control_client_wait_end(client, timeout_ms, &warning)) {
        fprintf(stderr, "sierradb: the node still runs\n");
        done = false;
    }
    if (warning.len > 0)
        fprintf(stderr, "sierradb: warning: %.*s\n", (int)warning.len, (const char *)warning.ptr);
    if (done && options_get(options, "json") != NULL)
        json_line_print(json_pack("{s:b, s:o*}", "stopped", true, "archive_incomplete",
                                  warning.len > 0 ? json_true() : NULL));
    else if (done)
        puts("stopped");
    buf_release(&warning);
    control_client_close(client);
    config_release(&config);
    return done ? EXIT_SUCCESS : EXIT_FAILURE;
}

bool operate_open(const struct options *options, struct config *ret_config,
                  struct control_client **ret_client)
{
    if (options_load_config(options, ret_config) == ERR_OK &&
        control_client_open(ret_config, ret_client) == ERR_OK)
        return true;
    config_release(ret_config);
    return false;
}

static bool parse_target(const struct options *options, struct msg_restart_req *ret_target)
{
    if (options->words_count == 2 && strcmp(options->words[1], "netd") == 0) {
        *ret_target = (struct msg_restart_req){.kind = span_str("netd")};
        return true;
    }
    if (options->words_count != 3 || strcmp(options->words[1], "bucket") != 0)
        return false;
    char *end;
    unsigned long index = strtoul(options->words[2], &end, 10);
    *ret_target = (struct msg_restart_req){.kind = span_str("bucket"), .index = index};
    return end != options->words[2] && *end == '\0' && index <= 65535;
}

static bool find_process(const struct msg_status_reply *status,
                         const struct msg_restart_req *wanted, struct rec_status_process *ret_found)
{
    struct span list = status->processes;
    while (rec_next_status_process(&list, ret_found) == ERR_OK) {
        if (span_equal(ret_found->kind, wanted->kind) && ret_found->index == wanted->index)
            return true;
    }
    return false;
}

static bool wait_restarted(struct control_client *client, const struct msg_restart_req *restarted,
                           uint64_t old_boot, bool json)
{
    for (unsigned waited_ms = 0; waited_ms < RESTART_MS_MAX; waited_ms += POLL_MS) {
        struct msg answer;
        struct rec_status_process process;
        if (!control_client_ask(client, &(struct msg){.tag = TAG_status_req}, &answer))
            return false;
        bool again =
            find_process(&answer.u.status_reply, restarted, &process) && process.boot != old_boot;
        if (again && span_equal(process.state, span_str("up"))) {
            if (json)
                json_line_print(json_pack("{s:o, s:I}", "name", json_line_bytes(process.name),
                                          "pid", (json_int_t)process.pid));
            else
                printf("%.*s is up again, pid %lu\n", (int)process.name.len,
                       (const char *)process.name.ptr, process.pid);
            return true;
        }
        if (again && span_equal(process.state, span_str("down"))) {
            fprintf(stderr, "sierradb: it doesn't start; see the log\n");
            return false;
        }
        usleep(POLL_MS * 1000);
    }
    fprintf(stderr, "sierradb: it isn't up after %d s; see `sierradb status` and the log\n",
            RESTART_MS_MAX / 1000);
    return false;
}

/* The connection ends with the old supervisor. A node is "starting" until netd is up. */
static bool wait_reloaded(struct control_client *client, uint64_t old_boot, bool json)
{
    for (unsigned waited_ms = 0; waited_ms < RESTART_MS_MAX; waited_ms += POLL_MS) {
        struct msg answer;
        struct span refusal;
        struct rec_status_process supervisor;
        const struct msg_status_reply *status = &answer.u.status_reply;
        if (!control_client_try(client, &(struct msg){.tag = TAG_status_req}, &answer, &refusal)) {
            (void)control_client_redial(client);
        } else if (find_process(status, &(struct msg_restart_req){.kind = span_str("supervisor")},
                                &supervisor) &&
                   supervisor.boot != old_boot &&
                   !span_equal(status->state, span_str("starting"))) {
            if (json)
                json_line_print(json_pack("{s:o}", "version", json_line_bytes(status->version)));
            else
                printf("reloaded, version %.*s\n", (int)status->version.len,
                       (const char *)status->version.ptr);
            return true;
        }
        usleep(POLL_MS * 1000);
    }
    fprintf(stderr, "sierradb: the node isn't up after %d s; see its log\n", RESTART_MS_MAX / 1000);
    return false;
}
