/* Runs the commands of change.h. Each sends one change_req. `remove` polls the cluster's status
 * until the node is known to hold nothing (leaving.c), and fails if the removal is undone or the
 * local node stops answering. */
#include "supervisor/operator/change.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/address.h"
#include "common/cli/text.h"
#include "common/config_keys.h"
#include "common/json_line.h"
#include "common/limits.h"
#include "common/lines.h"
#include "supervisor/node/control.h"
#include "supervisor/operator/answer_json.h"
#include "supervisor/operator/cluster_status.h"
#include "supervisor/operator/leaving.h"
#include "supervisor/operator/operate.h"

#define POLL_US        200000U
#define PROGRESS_POLLS 25U
/* The wait fails after this many polls without a reply. A restart or reload takes less. */
#define SILENT_POLLS_MAX 50U
#define HOST_LEN         256U
#define PEER_LEN         (HOST_LEN + ADDRESS_TEXT_LEN)

static int turn_on(const struct options *options, uint64_t change, const char *text);
static int run(const struct options *options, enum node_change change);
static void print_start(const struct msg_change_reply *reply);
static void print_start_json(const struct msg_change_reply *reply);
static bool wait_until_empty(struct control_client *client, uint64_t node, bool json);
static void print_unheard(const struct leaving *leaving);
static void print_leaving(const struct leaving *leaving);
static void print_leaving_json(const struct leaving *leaving);

int change_add(const struct options *options)
{
    return run(options, NODE_ADD);
}

int change_remove(const struct options *options)
{
    return run(options, NODE_REMOVE);
}

int change_keep(const struct options *options)
{
    return run(options, NODE_KEEP);
}

int change_autoreplace(const struct options *options)
{
    return turn_on(options, CONTROL_AUTOREPLACE,
                   "replacement is on: after cluster.replace_after_ms, a lost node's replicas are "
                   "rebuilt on other nodes, if there are enough");
}

int change_rebalance(const struct options *options)
{
    return turn_on(options, NODE_REBALANCE,
                   "placement is even from now on: `sierradb cluster status --wait` waits until "
                   "replicas and leaders have moved");
}

static int turn_on(const struct options *options, uint64_t change, const char *text)
{
    struct config config;
    struct control_client *client;
    if (!operate_open(options, &config, &client))
        return EXIT_FAILURE;
    const struct msg request = {.tag = TAG_change_req, .u.change_req.change = change};
    struct msg answer;
    const bool done = control_client_ask(client, &request, &answer);
    if (done && options_get(options, "json") != NULL)
        json_line_print(json_pack("{s:b}", options->words[1], true));
    else if (done)
        puts(text);
    control_client_close(client);
    config_release(&config);
    return done ? EXIT_SUCCESS : EXIT_FAILURE;
}

static int run(const struct options *options, enum node_change change)
{
    uint64_t node = 0;
    if (change != NODE_ADD &&
        (options->words_count != 3 || !config_parse_u64(options->words[2], &node))) {
        fprintf(stderr,
                "sierradb: expected `cluster %s INDEX`; `sierradb cluster status` shows "
                "the nodes\n",
                options->words[1]);
        return 2;
    }
    struct config config;
    struct control_client *client;
    if (!operate_open(options, &config, &client))
        return EXIT_FAILURE;
    struct msg request = {.tag = TAG_change_req, .u.change_req = {.change = change, .node = node}};
    struct msg answer;
    bool done = control_client_ask(client, &request, &answer);
    bool json = options_get(options, "json") != NULL;
    if (done && change == NODE_ADD)
        (json ? print_start_json : print_start)(&answer.u.change_reply);
    else if (done && change == NODE_KEEP && json)
        json_line_print(json_pack("{s:I, s:b}", "node", (json_int_t)node, "kept", true));
    else if (done && change == NODE_KEEP)
        printf("node %lu stays, and holds its share of the replicas\n", node);
    else if (done)
        done = wait_until_empty(client, node, json);
    control_client_close(client);
    config_release(&config);
    return done ? EXIT_SUCCESS : EXIT_FAILURE;
}

/* --- add --- */

/* Writes the address at which another machine reaches this node, and returns its port. */
static uint16_t find_address(const struct msg_change_reply *reply, char address[PEER_LEN])
{
    char host[HOST_LEN] = "";
    (void)snprintf(address, PEER_LEN, "%.*s", (int)reply->address.len,
                   (const char *)reply->address.ptr);
    uint16_t port = strchr(address, ':') != NULL ? address_port(address) : 0;
    if (address_is_any(address) && gethostname(host, sizeof host - 1) == 0)
        (void)snprintf(address, PEER_LEN, "%s:%u", host, port);
    return port;
}

static void print_start(const struct msg_change_reply *reply)
{
    char address[PEER_LEN];
    struct buf words = {0};
    printf("Other nodes can join on port %u. ", find_address(reply, address));
    if (reply->secret_file.len > 0)
        printf("Copy %.*s to the new machine", (int)reply->secret_file.len,
               (const char *)reply->secret_file.ptr);
    else
        printf("Write this node's cluster.secret to a file on the new machine");
    text_put_shell_word(&words, span_str(address), false);
    if (!span_equal(reply->cluster, span_str(config_key_find("cluster", "name")->default_text))) {
        buf_printf(&words, " --cluster-name ");
        text_put_shell_word(&words, reply->cluster, false);
    }
    printf(" (as `secret`, mode 0600), and start there:\n"
           "  sierradb --peers %.*s --cluster-secret-file secret -i %lu\n",
           (int)words.len, (const char *)words.ptr, reply->free_index);
    buf_release(&words);
    if (reply->settings.len > 0)
        printf("A node applies only its own configuration, so set these keys there, too "
               "(-c FILE), and copy the files that they name:\n");
    for (struct span rest = reply->settings; rest.len > 0;) {
        struct span key = lines_take(&rest);
        printf("  %.*s\n", (int)key.len, (const char *)key.ptr);
    }
    printf("For the Debian package, put the options into /etc/sierradb/sierradb.yaml (as "
           "network.peers, cluster.name, cluster.secret_file and node.index), and restart it.\n");
    printf("Set cluster.bootstrap to false on all nodes, this one included, so that none begins a "
           "second store after losing its directory.\n");
    if (reply->node_count < 3)
        printf("With three nodes, any one of them may fail.\n");
}

static void print_start_json(const struct msg_change_reply *reply)
{
    char address[PEER_LEN];
    json_t *settings = json_array();
    json_t *file = reply->secret_file.len > 0 ? json_line_bytes(reply->secret_file) : json_null();
    find_address(reply, address);
    for (struct span rest = reply->settings; rest.len > 0;)
        json_array_append_new(settings, json_line_bytes(lines_take(&rest)));
    json_line_print(json_pack("{s:I, s:o, s:o, s:o, s:o}", "index", (json_int_t)reply->free_index,
                              "peers", json_line_bytes(span_str(address)), "cluster_name",
                              json_line_bytes(reply->cluster), "secret_file", file,
                              "shared_settings", settings));
}

/* --- remove --- */

static void print_moving(const struct msg_cluster_reply *reply)
{
    json_t *status = cluster_json(reply);
    struct buf line = {0};
    cluster_status_print_moving(status, &line);
    if (line.len > 0)
        printf("%.*s", (int)line.len, (char *)line.ptr);
    buf_release(&line);
    json_decref(status);
}

static bool wait_until_empty(struct control_client *client, uint64_t node, bool json)
{
    struct leaving told = {.node = node};
    for (unsigned poll = 1, silent = 0;; poll++, usleep(POLL_US)) {
        struct msg answer;
        struct span why;
        if (!control_client_try(client, &(struct msg){.tag = TAG_cluster_req}, &answer, &why)) {
            if (++silent < SILENT_POLLS_MAX) {
                (void)control_client_redial(client);
                continue;
            }
            fprintf(stderr, "sierradb: %.*s. The move continues: see `sierradb cluster status`\n",
                    (int)why.len, (const char *)why.ptr);
            return false;
        }
        silent = 0;
        const struct msg_cluster_reply *reply = &answer.u.cluster_reply;
        struct leaving now = told;
        leaving_look(&now, reply, (uint64_t)poll * POLL_US / 1000);
        if (now.taken_back) {
            fprintf(stderr, "sierradb: node %lu stays: its removal was undone\n", node);
            return false;
        }
        if (now.unheard != 0 && now.unheard != told.unheard)
            print_unheard(&now);
        if (now.awaits_split && !told.awaits_split)
            fprintf(json ? stderr : stdout,
                    "node %lu: waiting until a split has ended, and the node has deleted its part: "
                    "see `sierradb cluster status`\n",
                    node);
        if (now.empty && !now.alive)
            fprintf(json ? stderr : stdout,
                    "node %lu isn't needed any more. It is unreachable, so its disk still has its "
                    "data, which no erasure reaches: wipe the disk, or start the node once more\n",
                    node);
        if (json) {
            if (now.empty || now.stays != told.stays || now.moves != told.moves)
                print_leaving_json(&now);
        } else if (now.empty && now.alive) {
            printf("node %lu holds nothing any more: it may be stopped\n", node);
        } else if (now.stays != told.stays || now.moves > told.moves) {
            print_leaving(&now);
        } else if (poll % PROGRESS_POLLS == 0) {
            print_moving(reply);
        }
        if (now.empty)
            return true;
        told = now;
        (void)fflush(stdout);
    }
}

static void print_unheard(const struct leaving *leaving)
{
    fprintf(stderr,
            "sierradb: node %lu may still be needed: neither it nor node %lu is reachable. Start "
            "them, or remove both if they are lost for good. The move then continues\n",
            leaving->node, leaving->unheard - 1);
}

static void print_leaving(const struct leaving *leaving)
{
    uint64_t node = leaving->node;
    if (leaving->moves > 0)
        printf("node %lu: %u %s to other nodes\n", node, leaving->moves,
               leaving->moves == 1 ? "replica moves" : "replicas move");
    if (leaving->stays > 0)
        printf("node %lu: no other node can take its %u %s: start a new one (`sierradb cluster "
               "add`). The move continues when there is one\n",
               node, leaving->stays, leaving->stays == 1 ? "replica" : "replicas");
}

static void print_leaving_json(const struct leaving *leaving)
{
    json_line_print(json_pack("{s:I, s:i, s:i, s:b}", "node", (json_int_t)leaving->node,
                              "moving_copies", (int)leaving->moves, "waiting_copies",
                              (int)leaving->stays, "empty", leaving->empty));
}
