/* Asks a node's supervisor for the status, through the control socket or with --connect through
 * netd, turns the reply into JSON, and prints that as it is or as tables. It adds notes on consumer
 * groups with parked events (dead letters).
 *
 * With --wait it asks repeatedly, each time on a new connection, because the node may start or
 * restart meanwhile. The exit status is then 0 if the cluster has settled (status_wait.c),
 * EXIT_TIMED_OUT if it still replies but hasn't, and otherwise 1. */
#include "supervisor/operator/status_run.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/censor.h"
#include "common/cli/terminal.h"
#include "common/clock.h"
#include "proto/client/commands.h"
#include "supervisor/files/aside.h"
#include "supervisor/operator/answer_json.h"
#include "supervisor/operator/cluster_status.h"
#include "supervisor/operator/connection.h"
#include "supervisor/operator/operate.h"
#include "supervisor/operator/parked_notes.h"
#include "supervisor/operator/remote.h"
#include "supervisor/operator/status.h"
#include "supervisor/operator/status_wait.h"

/* The timeout for asking about consumer groups, whose note isn't worth a longer wait. */
#define GROUPS_MS_MAX 1000

#define EXIT_USAGE     2
#define EXIT_TIMED_OUT 3

#define POLL_MS 200U
/* How often a wait says why it goes on. */
#define NOTICE_MS 10000U
/* A reply may take the time that is left, within these bounds. */
#define REPLY_MS_MIN 2000U
#define REPLY_MS_MAX 10000U

/* The node to ask. A local node's supervisor is asked directly, because netd may be down. */
struct target {
    struct control_client *control; /* NULL: it is asked through `remote` */
    struct config config;
    struct connection remote;
};

enum outcome { OUTCOME_SETTLED, OUTCOME_UNSETTLED, OUTCOME_NO_REPLY, OUTCOME_FAILED };

struct wait {
    struct target target;
    const char *address; /* the value of --connect, or NULL for this machine */
    json_t *cluster;     /* the last status; NULL: the node has never replied */
    struct buf reason;   /* why the last poll didn't end the wait */
};

static int run(const struct options *options, bool of_cluster);
static int run_wait(const struct options *options, uint64_t timeout_ms);
static enum outcome poll_until_settled(struct wait *wait, uint64_t timeout_ms);
static enum outcome poll_once(struct wait *wait, unsigned reply_ms_max);
static enum err reconnect(struct wait *wait, unsigned reply_ms_max);
static int conclude(struct wait *wait, enum outcome outcome, bool as_json);
static void print_reason(const struct wait *wait, const char *prefix);
static bool ask(struct target *target, bool of_cluster, struct msg *ret_answer,
                struct span *ret_refusal);
static json_t *describe(struct target *target, const struct msg *answer, bool as_json);
static bool may_be_stuck(const json_t *status);
static void add_ways_out(struct target *target, json_t *status);
static void add_processes(struct target *target, json_t *cluster);
static void add_all_parked(struct resp_client *client, json_t *cluster);
static void print(const json_t *status, bool of_cluster, bool as_json);

int status_run(const struct options *options)
{
    return run(options, false);
}

int status_run_cluster(const struct options *options)
{
    uint64_t timeout_ms;
    if (!status_wait_parse_timeout(options, &timeout_ms))
        return EXIT_USAGE;
    return options_get(options, "wait") != NULL ? run_wait(options, timeout_ms)
                                                : run(options, true);
}

static int run(const struct options *options, bool of_cluster)
{
    const bool is_remote = options_get(options, "connect") != NULL;
    const bool as_json = options_get(options, "json") != NULL;
    struct target target = {0};
    struct msg answer;
    struct span refusal;
    if (!(is_remote ? connection_open(options, &target.remote)
                    : operate_open(options, &target.config, &target.control)))
        return EXIT_FAILURE;
    const bool is_answered = ask(&target, of_cluster, &answer, &refusal);
    if (is_answered) {
        json_t *status = describe(&target, &answer, as_json);
        print(status, of_cluster, as_json);
        json_decref(status);
    } else {
        fprintf(stderr, "sierradb: %.*s\n", (int)refusal.len, (const char *)refusal.ptr);
    }
    if (is_remote) {
        connection_close(&target.remote);
    } else {
        control_client_close(target.control);
        config_release(&target.config);
    }
    return is_answered ? EXIT_SUCCESS : EXIT_FAILURE;
}

static int run_wait(const struct options *options, uint64_t timeout_ms)
{
    struct wait wait = {.target.remote = {.options = options, .client.fd = -1},
                        .address = options_get(options, "connect")};
    struct target *target = &wait.target;
    const bool as_json = options_get(options, "json") != NULL;
    int status = EXIT_FAILURE;
    if (wait.address != NULL ? remote_find_password(options, &target->remote.config)
                             : options_load_config(options, &target->config) == ERR_OK)
        status = conclude(&wait, poll_until_settled(&wait, timeout_ms), as_json);
    if (target->control != NULL)
        control_client_close(target->control);
    if (wait.address != NULL)
        connection_close(&target->remote);
    else
        config_release(&target->config);
    json_decref(wait.cluster);
    buf_release(&wait.reason);
    return status;
}

static enum outcome poll_until_settled(struct wait *wait, uint64_t timeout_ms)
{
    const uint64_t begun_ms = clock_monotonic_ms();
    uint64_t notice_ms = NOTICE_MS;
    uint64_t left_ms = timeout_ms > 0 ? timeout_ms : REPLY_MS_MAX;
    uint64_t unsettled_ms = 0;
    for (;;) {
        const enum outcome outcome =
            poll_once(wait, (unsigned)min_u64(max_u64(left_ms, REPLY_MS_MIN), REPLY_MS_MAX));
        const uint64_t waited_ms = clock_monotonic_ms() - begun_ms;
        if (outcome != OUTCOME_SETTLED)
            unsettled_ms = waited_ms;
        const bool is_over = outcome == OUTCOME_SETTLED &&
                             !status_wait_lingers(wait->cluster, waited_ms - unsettled_ms);
        if (is_over || outcome == OUTCOME_FAILED || waited_ms >= timeout_ms)
            return outcome;
        if (waited_ms >= notice_ms) {
            print_reason(wait, "waiting: ");
            notice_ms = waited_ms + NOTICE_MS;
        }
        left_ms = timeout_ms - waited_ms;
        usleep((unsigned)min_u64(left_ms, POLL_MS) * 1000);
    }
}

static enum outcome poll_once(struct wait *wait, unsigned reply_ms_max)
{
    struct msg answer;
    struct span refusal;
    wait->reason.len = 0;
    const enum err err = reconnect(wait, reply_ms_max);
    if (err != ERR_OK)
        return err == ERR_AGAIN ? OUTCOME_NO_REPLY : OUTCOME_FAILED;
    if (!ask(&wait->target, true, &answer, &refusal)) {
        buf_append_span(&wait->reason, refusal);
        return wait->target.remote.is_denied ? OUTCOME_FAILED : OUTCOME_NO_REPLY;
    }
    json_decref(wait->cluster);
    wait->cluster = cluster_json(&answer.u.cluster_reply);
    const char *reason = status_wait_reason(wait->cluster);
    if (reason == NULL)
        return OUTCOME_SETTLED;
    buf_printf(&wait->reason, "%s", reason);
    return OUTCOME_UNSETTLED;
}

/* Connects anew. ERR_AGAIN means that the node may still start. An error leaves wait->reason empty
 * if it was printed. */
static enum err reconnect(struct wait *wait, unsigned reply_ms_max)
{
    struct target *target = &wait->target;
    if (wait->address != NULL) {
        target->remote.step_ms_max = reply_ms_max;
        const enum err err = connection_probe(&target->remote, &wait->reason);
        return err == ERR_DOWN ? ERR_AGAIN : err;
    }
    if (target->control != NULL)
        control_client_close(target->control);
    target->control = NULL;
    const enum err err = control_client_probe(&target->config, reply_ms_max, &target->control);
    if (err == ERR_AGAIN)
        buf_printf(&wait->reason,
                   "no node runs on %s. See its log, or name another with --dir or --config",
                   target->config.dir);
    return err;
}

static int conclude(struct wait *wait, enum outcome outcome, bool as_json)
{
    const bool is_current = outcome == OUTCOME_SETTLED || outcome == OUTCOME_UNSETTLED;
    if (is_current && !as_json)
        add_processes(&wait->target, wait->cluster);
    if (wait->cluster != NULL)
        print(wait->cluster, true, as_json);
    (void)fflush(stdout);
    if (outcome == OUTCOME_SETTLED)
        return EXIT_SUCCESS;
    if (wait->cluster != NULL && !is_current)
        fprintf(stderr, "sierradb: this status is outdated: the node has stopped replying\n");
    print_reason(wait, outcome == OUTCOME_FAILED ? "" : "timed out: ");
    return is_current ? EXIT_TIMED_OUT : EXIT_FAILURE;
}

static void print_reason(const struct wait *wait, const char *prefix)
{
    const bool is_remote = wait->address != NULL;
    if (wait->reason.len > 0)
        fprintf(stderr, "sierradb: %s%s%s%.*s\n", is_remote ? censor_value(wait->address).text : "",
                is_remote ? ": " : "", prefix, (int)wait->reason.len,
                (const char *)wait->reason.ptr);
}

static bool ask(struct target *target, bool of_cluster, struct msg *ret_answer,
                struct span *ret_refusal)
{
    const struct msg question = {.tag = of_cluster ? TAG_cluster_req : TAG_status_req};
    return target->control != NULL
               ? control_client_try(target->control, &question, ret_answer, ret_refusal)
               : connection_inquire(&target->remote, of_cluster, ret_answer, ret_refusal);
}

static json_t *describe(struct target *target, const struct msg *answer, bool as_json)
{
    if (answer->tag == TAG_cluster_reply) {
        json_t *cluster = cluster_json(&answer->u.cluster_reply);
        if (!as_json)
            add_processes(target, cluster);
        return cluster;
    }
    json_t *status = status_json(&answer->u.status_reply);
    if (target->control != NULL)
        aside_add(status);
    parked_notes_set_own(status, &answer->u.status_reply);
    if (may_be_stuck(status))
        add_ways_out(target, status);
    return status;
}

/* Tells whether a replica here knows no leader or isn't ready, and netd can be asked why. */
static bool may_be_stuck(const json_t *status)
{
    const json_t *processes = json_object_get(status, "processes");
    bool is_troubled = false;
    for (size_t i = 0; i < json_array_size(processes); i++) {
        const json_t *process = json_array_get(processes, i);
        const bool is_ready = json_is_true(json_object_get(process, "ready"));
        if (!is_ready && strcmp(json_string_value(json_object_get(process, "kind")), "netd") == 0)
            return false;
        if (json_object_get(process, "role") != NULL)
            is_troubled |= !is_ready || !json_is_integer(json_object_get(process, "leader"));
    }
    return is_troubled;
}

/* Only the view of the whole cluster shows that a bucket waits for the operator. */
static void add_ways_out(struct target *target, json_t *status)
{
    struct msg answer;
    struct span refusal;
    if (!ask(target, true, &answer, &refusal))
        return;
    json_t *cluster = cluster_json(&answer.u.cluster_reply);
    const json_t *problems = json_object_get(cluster, "problems");
    for (size_t i = 0; i < json_array_size(problems); i++) {
        json_t *problem = json_array_get(problems, i);
        const char *text = json_string_value(problem);
        if (strstr(text, PROBLEM_NO_ELECTION) != NULL || strstr(text, PROBLEM_NO_REPAIR) != NULL)
            json_array_append(json_object_get(status, "problems"), problem);
    }
    json_decref(cluster);
}

/* Adds what the notes on this node's buckets need, since the nodes don't gossip about groups. */
static void add_processes(struct target *target, json_t *cluster)
{
    struct msg answer;
    struct span refusal;
    struct resp_client client;
    if (!ask(target, false, &answer, &refusal))
        return;
    const struct msg_status_reply *reply = &answer.u.status_reply;
    json_t *own = status_json(reply);
    json_object_set(cluster, "processes", json_object_get(own, "processes"));
    json_decref(own);
    parked_notes_set_own(cluster, reply);
    const char *state = json_string_value(json_object_get(cluster, "state"));
    if (reply->node_count <= 1 || strcmp(state, "unavailable") == 0)
        return;
    if (target->control == NULL) {
        resp_client_limit(&target->remote.client, GROUPS_MS_MAX);
        add_all_parked(&target->remote.client, cluster);
    } else if (connection_peek(&target->config, reply->client_address, GROUPS_MS_MAX, &client)) {
        add_all_parked(&client, cluster);
        resp_client_close(&client);
    }
}

/* INFO asks every bucket's leader, so it also finds the groups that other nodes lead. */
static void add_all_parked(struct resp_client *client, json_t *cluster)
{
    struct span reply;
    struct resp_item section;
    if (client_ask(client, (struct span[]){span_str("INFO"), span_str("groups")}, 2, &reply) &&
        resp_item_next(&reply, &section) == ERR_OK && section.type != '-')
        parked_notes_set_all(cluster, section.text);
}

static void print(const json_t *status, bool of_cluster, bool as_json)
{
    struct buf table = {0};
    if (as_json) {
        json_dumpf(status, stdout, JSON_INDENT(2));
        buf_printf(&table, "\n");
    } else if (of_cluster) {
        cluster_status_print(status, terminal_columns(STDOUT_FILENO), &table);
    } else {
        status_print(status, terminal_columns(STDOUT_FILENO), &table);
    }
    fwrite(table.ptr, 1, table.len, stdout);
    buf_release(&table);
}
