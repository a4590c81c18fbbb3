/* The commands `sierradb archive …`. Listing, removing and verifying only check their arguments,
 * and run sierradb-archived (operator/tasks.h).
 *
 * `archive restore` restores into a node that runs and is empty:
 * 1. It checks that this node is empty, and that every other node is empty too, or is named in
 *    --lost.
 * 2. `restore` fills a directory inside the node's, DATADIR_INCOMING_DIR.
 * 3. It repeats the check, because a node may have stored an event in the meantime.
 * 4. It renames the directory to DATADIR_RESTORED_DIR, and asks the node to start again on it. If
 *    the node refuses, the rename is undone.
 *
 * The command succeeds only if the node's meta.json then has the restored generation. */
#include "supervisor/backup/archive.h"

#include <stdlib.h>
#include <unistd.h>

#include "common/cli/output.h"
#include "common/config_keys.h"
#include "common/generation.h"
#include "common/layout.h"
#include "supervisor/backup/restore.h"
#include "supervisor/operator/tasks.h"
#include "supervisor/files/restored.h"
#include "supervisor/files/tree.h"
#include "supervisor/node/datadir.h"
#include "supervisor/operator/control_client.h"
#include "supervisor/operator/verify.h"

#define EXIT_USAGE 2
/* Nodes that have just started find each other within this time. */
#define PEERS_MS_MAX  15000U
#define RELOAD_MS_MAX 120000U
#define POLL_MS       100U

static bool ask_node(const struct config *config, bool only_asks, struct member *member);
static bool check_peers(struct control_client *control, const struct member *member);
static bool hand_over(const struct config *config, struct member *member);
static void clean_up(const struct config *config, const struct member *member);

int archive_list_run(const struct options *options)
{
    if (options->words_count > 3) {
        fprintf(stderr, "sierradb: expected one URL at most; see `sierradb archive list --help`\n");
        return EXIT_USAGE;
    }
    return tasks_run_command(options, options->words_count == 3 ? options->words[2] : NULL,
                             (struct msg_archive_task){.task = ARCHIVE_TASK_LIST});
}

int archive_remove_run(const struct options *options)
{
    struct msg_archive_task task = {.task = ARCHIVE_TASK_REMOVE};
    if (options->words_count != 3 || !generation_parse(options->words[2], &task.generation)) {
        fprintf(stderr, "sierradb: expected one generation, as `sierradb archive list` shows it\n");
        return EXIT_USAGE;
    }
    return tasks_run_command(options, NULL, task);
}

int archive_verify_run(const struct options *options)
{
    output_guard(EXIT_USAGE); /* 1 would mean corruption. */
    if (options->words_count != 2 || !tasks_is_archive(options->words[1]))
        return verify_run(options);
    return tasks_run_command(options, options->words[1],
                             (struct msg_archive_task){.task = ARCHIVE_TASK_VERIFY});
}

/* --- archive restore --- */

/* A word may be a generation of the node's own archive. */
static bool choose_source(const struct options *options, struct member *member, char **ret_url)
{
    uint64_t generation;
    const bool is_generation =
        options->words_count == 3 && generation_parse(options->words[2], &generation);
    member->words = options->words + 2;
    member->words_count = options->words_count - 2;
    if (member->words_count > 0 && !is_generation)
        return true;
    if (member->url[0] == '\0') {
        fprintf(stderr, "sierradb: this node has no archive.url: name a URL or a backup\n");
        return false;
    }
    if (asprintf(ret_url, "%s/%s", member->url, is_generation ? options->words[2] : "") < 0)
        return false;
    member->words = ret_url;
    member->words_count = 1;
    return true;
}

static bool parse_lost(const char *list, struct member *member)
{
    member->has_lost = list != NULL;
    for (const char *at = list; at != NULL;) {
        const char *comma = strchrnul(at, ',');
        char word[24];
        uint64_t node;
        const int len = snprintf(word, sizeof word, "%.*s", (int)(comma - at), at);
        if (len >= (int)sizeof word || !config_parse_u64(word, &node) || node >= NODE_COUNT_MAX) {
            fprintf(stderr, "sierradb: expected indexes of nodes after --lost, as 1,2; got '%s'\n",
                    list);
            return false;
        }
        member->lost[node] = true;
        at = *comma == ',' ? comma + 1 : NULL;
    }
    return true;
}

int archive_restore_run(const struct options *options)
{
    struct config config = {0};
    struct member member = {0};
    char *url = NULL;
    int status = EXIT_FAILURE;
    if (!parse_lost(options_get(options, "lost"), &member))
        return EXIT_USAGE;
    if (options_load_config(options, &config) == ERR_OK && ask_node(&config, true, &member) &&
        choose_source(options, &member, &url)) {
        const struct layout_path incoming = layout_path(config.dir, DATADIR_INCOMING_DIR);
        member.dir = incoming.text;
        member.hand_over = hand_over;
        /* An earlier run's download is resumed. restore_member calls hand_over, for steps 3 and 4,
         * once the directory is filled. */
        if (restored_reopen_incoming(config.dir))
            status = restore_member(options, &config, &member);
        else
            fprintf(stderr, "sierradb: another restore works on %s\n", config.dir);
        if (status != EXIT_SUCCESS && member.has_begun)
            clean_up(&config, &member);
    }
    free(url);
    config_release(&config);
    return status;
}

/* Checks that the node and its peers are empty, and fills `member`. Unless only_asks is set, also
 * tells the node to take the restored data. */
static bool ask_node(const struct config *config, bool only_asks, struct member *member)
{
    struct control_client *control;
    struct msg answer;
    struct span refusal;
    if (control_client_open(config, &control) != ERR_OK)
        return false;
    const struct msg question = {.tag = TAG_reload_req, .u.reload_req.only_asks = true};
    const struct msg request = {.tag = TAG_reload_req, .u.reload_req.only_asks = only_asks};
    for (unsigned waited_ms = 0;
         waited_ms < PEERS_MS_MAX && !control_client_try(control, &question, &answer, &refusal) &&
         span_equal(refusal, span_str(ARCHIVE_STILL_STARTING));
         waited_ms += POLL_MS)
        usleep(POLL_MS * 1000);
    const bool is_ready = control_client_ask(control, &question, &answer) &&
                          check_peers(control, member) &&
                          control_client_ask(control, &request, &answer);
    if (is_ready) {
        const struct msg_reload_reply *reply = &answer.u.reload_reply;
        member->node = (uint32_t)reply->node;
        member->node_count = (uint32_t)reply->node_count;
        member->interval_ms = reply->interval_ms;
        member->is_waiting = reply->is_waiting != 0;
        member->bucket_count = (uint32_t)reply->bucket_count;
        member->takes_any_count = reply->takes_any_count != 0;
        member->partition_count = (uint32_t)reply->partition_count;
        (void)snprintf(member->url, sizeof member->url, "%.*s", (int)reply->url.len,
                       (const char *)reply->url.ptr);
    } else {
        fprintf(stderr, "Nothing was restored.\n");
    }
    control_client_close(control);
    return is_ready;
}

/* Returns why some node forbids the restore, or NULL. A node has a `refusal` if it runs, but the
 * two nodes refuse a session, so --lost doesn't excuse it. */
static const char *find_obstacle(const struct msg_cluster_reply *cluster,
                                 const struct member *member, uint64_t *ret_node)
{
    struct rec_report_node node;
    for (struct span nodes = cluster->nodes; rec_next_report_node(&nodes, &node) == ERR_OK;) {
        *ret_node = node.node;
        if (!node.alive && node.refusal.len == 0 && node.node < NODE_COUNT_MAX &&
            member->lost[node.node])
            continue;
        if (!node.self && node.refusal.len > 0)
            return "has other settings, or was restored: see `sierradb cluster status`";
        if (!node.self && !node.alive)
            return "doesn't answer, and may still have data. Start all nodes of network.peers, "
                   "each with that whole list, also one that has replaced another. "
                   "Or name those that are lost for good in --lost";
        if (!node.self && !gossip_note_of(node.note).is_empty)
            return "has data, which may be newer than the backup. Rescue it "
                   "(docs/operate/backup.md#disasters), or start it with an empty data "
                   "directory";
    }
    return NULL;
}

static bool check_peers(struct control_client *control, const struct member *member)
{
    for (unsigned waited_ms = 0;; waited_ms += POLL_MS) {
        struct msg answer;
        struct span refusal;
        uint64_t node = 0;
        if (!control_client_try(control, &(struct msg){.tag = TAG_status_req}, &answer, &refusal)) {
            fprintf(stderr, "sierradb: this node has stopped, or has started again to join a node "
                            "with data: see `sierradb cluster status`\n");
            return false;
        }
        const bool is_answered =
            control_client_try(control, &(struct msg){.tag = TAG_cluster_req}, &answer, &refusal);
        const char *obstacle = is_answered ? find_obstacle(&answer.u.cluster_reply, member, &node)
                                           : "isn't up: see `sierradb status`";
        if (obstacle == NULL)
            return true;
        if (waited_ms >= PEERS_MS_MAX) {
            fprintf(stderr, is_answered ? "sierradb: node %lu " : "sierradb: this node ", node);
            fprintf(stderr, "%s\n", obstacle);
            return false;
        }
        if (waited_ms == 20 * POLL_MS)
            fprintf(stderr, "sierradb: waiting until all nodes say that they are empty\n");
        usleep(POLL_MS * 1000);
    }
}

/* Steps 3 and 4. If root runs the command, tree_give passes the files to the owner of the node's
 * directory. The node's own meta.json has the new generation once it has taken the data. */
static bool hand_over(const struct config *config, struct member *member)
{
    const struct layout_path restored = layout_path(config->dir, DATADIR_RESTORED_DIR);
    const char *incoming = member->dir;
    struct msg_archive_task unused;
    const uint64_t generation = tasks_read_generation(incoming, &unused);
    if (!tree_give(incoming, config->dir) || !ask_node(config, true, member) ||
        !tree_remove(restored.text))
        return false;
    if (rename(incoming, restored.text) != 0) {
        perror(restored.text);
        return false;
    }
    if (!ask_node(config, false, member)) {
        if (rename(restored.text, incoming) != 0)
            (void)tree_remove(restored.text);
        return false;
    }
    for (unsigned waited_ms = 0; waited_ms < RELOAD_MS_MAX && access(restored.text, F_OK) == 0;
         waited_ms += POLL_MS)
        usleep(POLL_MS * 1000);
    const bool is_taken = tasks_read_generation(config->dir, &unused) == generation;
    if (!is_taken)
        fprintf(stderr, "sierradb: the node hasn't taken the restored data: see its log\n");
    return is_taken;
}

/* Whether the node may still accept a restore. A node that doesn't answer counts as such: at its
 * next start it removes the download, unless it waits for a restore
 * (supervisor/files/restored.h). */
static bool may_still_be_restored(const struct config *config)
{
    const struct msg question = {.tag = TAG_reload_req, .u.reload_req.only_asks = true};
    struct control_client *control;
    struct msg answer;
    struct span refusal;
    if (access(layout_path(config->dir, "meta.json").text, F_OK) != 0 ||
        control_client_open(config, &control) != ERR_OK)
        return true;
    const bool may = control_client_try(control, &question, &answer, &refusal);
    control_client_close(control);
    return may;
}

/* Cleans up after a failure. A download must not stay beside a store, because erasures wouldn't
 * reach it. */
static void clean_up(const struct config *config, const struct member *member)
{
    if (member->keeps_download && access(member->dir, F_OK) == 0 && may_still_be_restored(config)) {
        (void)tree_give(member->dir, config->dir); /* The node must be able to remove it. */
        restore_tell_kept(member->dir);
    } else {
        (void)tree_remove(member->dir);
    }
}
