/* Asks a node's supervisor for a status, adds the notes, and prints it. */
#include "supervisor/operator/status_run.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/cli/terminal.h"
#include "proto/client/commands.h"
#include "supervisor/files/aside.h"
#include "supervisor/operator/answer_json.h"
#include "supervisor/operator/cluster_status.h"
#include "supervisor/operator/connection.h"
#include "supervisor/operator/operate.h"
#include "supervisor/operator/parked_notes.h"
#include "supervisor/operator/status.h"

/* A note isn't worth a longer wait. */
#define GROUPS_MS_MAX 1000

/* On its own machine the supervisor is asked directly, because netd may be down. */
struct target {
    struct control_client *control; /* NULL: it is asked through `remote` */
    struct config config;
    struct connection remote;
};

static int run(const struct options *options, bool of_cluster);
static bool ask(struct target *target, bool of_cluster, struct msg *ret_answer,
                struct span *ret_refusal);
static json_t *describe(struct target *target, const struct msg *answer, bool as_json);
static void add_processes(struct target *target, json_t *cluster);
static void add_all_parked(struct resp_client *client, json_t *cluster);
static void print(const json_t *status, bool of_cluster, bool as_json);

int status_run(const struct options *options)
{
    return run(options, false);
}

int status_run_cluster(const struct options *options)
{
    return run(options, true);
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
    return status;
}

/* For notes on the buckets that this node leads: the nodes don't tell each other of groups. */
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
