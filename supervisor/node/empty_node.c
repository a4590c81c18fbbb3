/* Decides what a node without data does, in the supervisor.
 *
 * - An empty node must not bootstrap a new store where the old one was lost. So with archive.url it
 *   is *unborn*: it has no meta.json and runs no bucket, until the archive proves to be empty, or
 *   another node has logs. empty_node_turn then saves meta.json, and reloads the node if its
 *   processes have already started. It returns whether they may start.
 * - A node without events follows a peer that was restored: it writes a meta.json with that peer's
 *   generation (the store's identity since the restore), and reloads.
 * - `sierradb archive restore` asks whether the node is empty, and then lets it reload. It may add
 *   a *roll call*, in which the node asks who runs at the former members' addresses.
 *
 * To *reload* is to kill the node's processes and execute the supervisor again. node->children[0]
 * is netd, and the others are buckets. */
#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/generation.h"
#include "common/layout.h"
#include "supervisor/node/internal.h"
#include "supervisor/node/password.h"
#include "supervisor/node/roll_call.h"

/* The start waits this long for the storage's first answer. Clients wait in the port's backlog
 * meanwhile. */
#define FIRST_ANSWER_MS_MAX 3000U

static bool has_download(const struct node *node);
static bool save_meta(struct node *node);
static void follow(struct node *node, const struct rec_netd_state *peers);
static void answer_as_empty(struct node *node, const struct msg_reload_req *request,
                            struct buf *answer);
static void find_hindrances(const struct config *config, struct buf *out);

bool empty_node_turn(struct node *node, uint64_t now_ms)
{
    const struct archive_report *archive = &node->archive;
    const bool peers_have_logs = node->children[0].stats.netd.peers_have_logs;
    if (!node->meta->is_unborn || node->stop_ms != 0)
        return node->stop_ms == 0;
    /* archived may be waiting for the storage, so its silence doesn't count as a hang. */
    helper_on_report(node->helpers[HELPER_ARCHIVE]);
    if ((archive->prefix == ARCHIVE_PREFIX_EMPTY || peers_have_logs) &&
        (node->is_started || !has_download(node)) && now_ms >= node->meta_save_ms &&
        save_meta(node)) {
        node->meta->is_unborn = node->is_started;
        if (node->is_started)
            life_reload(node, peers_have_logs ? "another node has logs" : "the archive is empty");
        return true;
    }
    const bool is_answered = archive->prefix != ARCHIVE_PREFIX_UNKNOWN || archive->error.len > 0;
    if (!node->is_started && !is_answered && now_ms - node->started_ms < FIRST_ANSWER_MS_MAX)
        return false;
    if (!node->is_started)
        log_warn(&node->log, "node.waiting", "reason=\"%s\"", empty_node_waits_for(node));
    return true;
}

/* Whether an interrupted `archive restore` has left its download. Only a start with meta.json
 * removes that, so such a node is born by a reload. */
static bool has_download(const struct node *node)
{
    return access(layout_path(node->config->dir, DATADIR_INCOMING_DIR).text, F_OK) == 0;
}

static bool save_meta(struct node *node)
{
    struct buf error = {0};
    const bool is_saved = meta_save(node->meta, &error) == ERR_OK;
    if (!is_saved) {
        log_warn(&node->log, "meta.not_saved", "error=\"%.*s\"", (int)error.len - 1,
                 (char *)error.ptr);
        node->meta_save_ms = node_now_ms() + FIRST_ANSWER_MS_MAX;
    }
    buf_release(&error);
    return is_saved;
}

const char *empty_node_waits_for(const struct node *node)
{
    if (node->archive.advice.len > 0)
        return (const char *)node->archive.advice.ptr;
    return node->archive.prefix == ARCHIVE_PREFIX_USED
               ? "this node is empty, but its archive isn't. It waits for a node with data, or for "
                 "`sierradb archive restore`. A new store needs a new archive.url"
               : "this node is empty, and begins no new store until it can list its archive";
}

/* --- Restored nodes --- */

/* A generation is a store's identity since its last restore, and GENERATION_INITIAL that of one
 * that was never restored. `directory` is 0 unless this node has its own id in a membership list,
 * as after joining. */
void empty_node_on_peers(struct node *node)
{
    const struct rec_netd_state *peers = &node->children[0].stats.netd;
    if (node->meta->generation != GENERATION_INITIAL || node->stop_ms != 0 ||
        !peers->has_generation)
        return;
    if (!meta_has_generation(node->meta))
        meta_set_generation(node->meta, peers->generation);
    else if (node->meta->directory == 0 && archive_is_empty(node) && node->config->node.count > 1)
        follow(node, peers);
}

static void follow(struct node *node, const struct rec_netd_state *peers)
{
    const struct layout_path dir = layout_path(node->config->dir, DATADIR_RESTORED_DIR);
    struct buf error = {0};
    if (mkdir(dir.text, 0700) != 0 && errno != EEXIST)
        buf_printf(&error, "%s: %s\n", dir.text, strerror(errno));
    else if (access(layout_path(dir.text, "meta.json").text, F_OK) == 0 ||
             meta_create_follower(node->config, dir.text, peers, &error) == ERR_OK)
        life_reload(node, "another node was restored");
    if (error.len > 0)
        log_warn(&node->log, "meta.not_saved", "error=\"%.*s\"", (int)error.len - 1,
                 (char *)error.ptr);
    buf_release(&error);
}

static bool knows_all_buckets(const struct node *node)
{
    for (unsigned i = 1; i < node->supervisor.count; i++) {
        if (!node->supervisor.children[i].released && node->children[i].stats.text.len == 0)
            return false;
    }
    return true;
}

void empty_node_answer_reload(struct node *node, const struct msg_reload_req *request,
                              struct buf *answer)
{
    const struct config *config = node->config;
    if (!knows_all_buckets(node)) {
        control_refuse(answer, ARCHIVE_STILL_STARTING);
    } else if (!archive_is_empty(node)) {
        control_refuse(answer, "this node has events. Only a store that has lost all its data is "
                               "restored in place; for a second one, use `sierradb restore`");
    } else if (node->meta->directory != 0 || node->meta->generation != GENERATION_INITIAL ||
               (config->node.count == 1 && node->meta->listed)) {
        control_refuse(answer,
                       "this node has joined other nodes, which may have data: see `sierradb "
                       "cluster status`. Only if that is lost, start all nodes of "
                       "network.peers with empty data directories");
    } else {
        answer_as_empty(node, request, answer);
    }
}

static void answer_as_empty(struct node *node, const struct msg_reload_req *request,
                            struct buf *answer)
{
    const struct config *config = node->config;
    struct buf hindrance = {0};
    struct msg_reload_reply reply = {.node = config->node.index,
                                     .bucket_count = config->bucket.count,
                                     .partition_count = config->partition.count,
                                     .url = span_str(config->archive.url),
                                     .node_count = config->node.count,
                                     .interval_ms = config->archive.interval_ms,
                                     .is_waiting = node->meta->is_unborn};
    const bool is_single = config->node.count == 1;
    /* The operator may have copied the secret into the directory since the start. */
    if (request->roll_call != 0 && is_single)
        (void)!password_prepare_secret(node->config, false, &hindrance);
    if (request->roll_call != 0 && !roll_call_poll(node, request, &reply.presences)) {
        control_refuse(answer, ARCHIVE_STILL_ASKING);
    } else {
        if (request->roll_call != 0 && is_single)
            find_hindrances(config, &hindrance);
        reply.hindrance = buf_span(&hindrance);
        msg_pack_reload_reply(answer, &reply);
        if (!request->only_asks)
            life_reload(node, "a restore is ready");
    }
    buf_release(&hindrance);
}

/* Adds a line for each setting with which a node that has a list can't start. */
static void find_hindrances(const struct config *config, struct buf *out)
{
    if (!config->network.cluster_enabled)
        buf_printf(out, "network.cluster_enabled is false: start this node without that\n");
    if (config->bucket.ids_count > 0)
        buf_printf(out, "bucket.ids is set: start this node without that\n");
    if (out->len == 0 && ports_try_cluster(config, out) != ERR_OK)
        buf_printf(out, "Start this node with another network.cluster_address.\n");
}
