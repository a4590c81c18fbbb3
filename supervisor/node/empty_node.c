/* Gathers the facts about a node without data, and does what first_start.h decides from them.
 *
 * - A node that must wait is *unborn*: it has no meta.json and runs no bucket. When it may
 *   bootstrap, it saves meta.json, and reloads if its processes have already started.
 * - A node follows a peer by leaving that peer's identity in DIR/.restored, and reloading.
 * - `sierradb archive restore` asks whether the node is empty, and then lets it reload. It may add
 *   a roll call (roll_call.h). */
#include <unistd.h>

#include "common/config_keys.h"
#include "common/generation.h"
#include "common/layout.h"
#include "supervisor/node/first_start.h"
#include "supervisor/node/internal.h"
#include "supervisor/node/password.h"
#include "supervisor/node/roll_call.h"

/* The start waits this long for the storage's first answer. Clients wait in the port's backlog
 * meanwhile. */
#define FIRST_ANSWER_MS_MAX 3000U
/* A waiting node asks its only peer at this interval, but leaves the roll call to a restore. */
#define ASK_PEER_MS      1000U
#define RESTORE_QUIET_MS 10000U

static enum err ask_peer(struct node *node, enum presence *ret_presence);
static void refuse(const struct config *config, enum presence peer, struct buf *error);
static bool has_download(const struct node *node);
static bool save_meta(struct node *node);
static enum holding holding_of(const struct node *node);
static void answer_as_empty(struct node *node, const struct msg_reload_req *request,
                            struct buf *answer);
static void find_hindrances(const struct config *config, struct buf *out);

enum err empty_node_open(struct node *node, struct buf *error)
{
    const struct config *config = node->config;
    struct first_start_facts facts = {.holding = HOLDS_NOTHING};
    enum err err = ERR_OK;
    while (first_start_asks_peer(config) && (err = ask_peer(node, &facts.only_peer)) == ERR_AGAIN)
        uv_run(&node->loop, UV_RUN_DEFAULT);
    if (err != ERR_OK) {
        buf_printf(error, "sierradb-netd has failed to ask who runs at network.peers, so this "
                          "node begins no store. Correct what the log says, and start it again\n");
        return err;
    }
    const enum first_start verdict = first_start_decide(config, &facts);
    if (verdict == START_REFUSE) {
        refuse(config, facts.only_peer, error);
        return ERR_CONFIG;
    }
    node->joins = verdict == START_JOIN;
    if (!node->joins && first_start_asks_peer(config) && config->cluster.bootstrap)
        log_info(&node->log, "node.no_peer",
                 "explanation=\"no member answers at network.peers, so that counts as this "
                 "node's own address, and doesn't keep it from beginning a store\"");
    node->meta = meta_new(config);
    node->meta->is_unborn = verdict != START_BOOTSTRAP;
    meta_set_provisional(node->meta, first_start_is_provisional(config));
    return node->meta->is_unborn ? ERR_OK : meta_save(node->meta, error);
}

/* Makes a roll call of the only peer, if one is due. Returns ERR_AGAIN until it has ended, and
 * ERR_IO if it has failed, which doesn't prove that the peer is silent. */
static enum err ask_peer(struct node *node, enum presence *ret_presence)
{
    struct buf address = {0};
    struct buf members = {0};
    struct buf ignored = {0}; /* A member shows as a stranger if there is no secret. */
    struct span presences = {0};
    struct rec_presence presence;
    enum err err = ERR_AGAIN;
    if (node_now_ms() < node->ask_peer_ms)
        return err;
    (void)!password_prepare_secret(node->config, false, &ignored);
    config_print_peer(&node->config->network.peers.list[0], &address);
    rec_pack_node_entry(&members, &(struct rec_node_entry){.address = buf_span(&address)});
    const struct msg_reload_req request = {.roll_call = node->ask_peer_ms + 1,
                                           .members = buf_span(&members)};
    if (roll_call_poll(node, &request, &presences)) {
        err = rec_next_presence(&presences, &presence) == ERR_OK ? ERR_OK : ERR_IO;
        node->ask_peer_ms = node_now_ms() + ASK_PEER_MS;
    }
    if (err == ERR_OK)
        *ret_presence = (enum presence)presence.answer;
    buf_release(&address);
    buf_release(&members);
    buf_release(&ignored);
    return err;
}

static void refuse(const struct config *config, enum presence peer, struct buf *error)
{
    buf_printf(error, peer == PRESENCE_STRANGER
                          ? "a node with another cluster.secret or cluster.name runs at "
                          : "a node of the cluster runs at ");
    config_print_peer(&config->network.peers.list[0], error);
    buf_printf(error,
               ", but with the index 0 and one entry in network.peers, this node would begin a "
               "second store.\n" FIRST_START_REPLACE
               ".\nFor a new node, run `sierradb cluster add` there, and "
               "start this node as that says\n");
}

bool empty_node_turn(struct node *node, uint64_t now_ms)
{
    const struct config *config = node->config;
    const struct archive_report *archive = &node->archive;
    if (!node->meta->is_unborn || node->joins || node->stop_ms != 0)
        return node->stop_ms == 0;
    /* archived may be waiting for the storage, so its silence doesn't count as a hang. */
    helper_on_report(node->helpers[HELPER_ARCHIVE]);
    struct first_start_facts facts = {.holding = HOLDS_NOTHING,
                                      .archive = archive->prefix,
                                      .peers_have_logs =
                                          node->children[0].stats.netd.peers_have_logs};
    if (node->is_started && first_start_asks_peer(config) && !config->cluster.bootstrap)
        (void)ask_peer(node, &facts.only_peer);
    const enum first_start verdict = first_start_decide(config, &facts);
    if (verdict == START_JOIN || verdict == START_REFUSE)
        life_reload(node, "the peer has answered");
    if (verdict == START_BOOTSTRAP && (node->is_started || !has_download(node)) &&
        now_ms >= node->meta_save_ms && save_meta(node)) {
        node->meta->is_unborn = node->is_started;
        if (node->is_started)
            life_reload(node,
                        facts.peers_have_logs ? "another node has logs" : "the archive is empty");
        return true;
    }
    const bool is_answered = config->archive.url[0] == '\0' ||
                             archive->prefix != ARCHIVE_PREFIX_UNKNOWN || archive->error.len > 0;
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
    if (node->joins)
        return CONTROL_WAITS_TO_JOIN;
    if (node->archive.advice.len > 0)
        return (const char *)node->archive.advice.ptr;
    if (node->archive.prefix == ARCHIVE_PREFIX_USED)
        return "this node is empty, but its archive isn't. It waits for a node with data, or for "
               "`sierradb archive restore`. A new store needs a new "
               "archive.url. " FIRST_START_REPLACE;
    return node->config->cluster.bootstrap
               ? "this node is empty, and begins no new store until it can list its archive"
               : "this node is empty, and waits for a node with data. A new store needs one start "
                 "without cluster.bootstrap: false. " FIRST_START_REPLACE;
}

void empty_node_pack_note(const struct node *node, struct buf *notes)
{
    static const char text[] =
        "after losing its directory, node 0 would begin a second store: set cluster.bootstrap to "
        "false there, or archive.url on all nodes";
    const struct config *config = node->config;
    if (config->node.count == 1 && config->node.index == 0 && config->listed > 1 &&
        config->cluster.bootstrap && config->archive.url[0] == '\0')
        rec_pack_report_problem(notes, &(struct rec_report_problem){.text = span_str(text)});
}

/* --- Following --- */

/* A node that has joined learns its generation in its first session. */
void empty_node_on_peers(struct node *node)
{
    const struct rec_netd_state *peers = &node->children[0].stats.netd;
    if (!meta_has_generation(node->meta) && node->stop_ms == 0 && peers->has_generation)
        meta_set_generation(node->meta, peers->generation);
}

/* The next start checks on the disk that no event has come meanwhile (files/restored.c). */
void empty_node_on_refused(struct node *node, const struct msg_peer_hello *hello)
{
    const struct first_start_facts facts = {.holding = holding_of(node), .refused = hello};
    if (node->stop_ms != 0 || first_start_decide(node->config, &facts) != START_FOLLOW)
        return;
    const struct layout_path dir = layout_path(node->config->dir, DATADIR_RESTORED_DIR);
    struct buf error = {0};
    /* An interrupted `archive restore` may have left a store there, which would be a second one. */
    if (datadir_remove(dir.text, &error) == ERR_OK && datadir_make(dir.text, &error) == ERR_OK &&
        meta_create_follower(node->config, dir.text, hello, &error) == ERR_OK)
        life_reload(node, hello->generation == GENERATION_INITIAL || hello->parent_generation != 0
                              ? "another node has the store"
                              : "another node was restored");
    if (error.len > 0)
        log_warn(&node->log, "meta.not_saved", "error=\"%.*s\"", (int)error.len - 1,
                 (char *)error.ptr);
    buf_release(&error);
}

/* `directory` is 0 unless the node has its own id in a list, as after joining. The children of a
 * split may have events where the parents on this node have none. */
static enum holding holding_of(const struct node *node)
{
    const struct meta *meta = node->meta;
    if (meta->is_unborn)
        return HOLDS_NOTHING;
    if (meta->generation != GENERATION_INITIAL || meta->directory != 0 ||
        meta->split.next_generation != GENERATION_NONE || !archive_is_empty(node))
        return HOLDS_DATA;
    return meta->listed || meta_had_logs(meta) ? HOLDS_NO_EVENT : HOLDS_NO_LOG;
}

/* --- Restores --- */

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
    reply.takes_any_count =
        config_where_of(config, "bucket", "count") == NULL && config->bucket.ids_count == 0;
    const bool is_single = config->node.count == 1;
    node->ask_peer_ms = node_now_ms() + RESTORE_QUIET_MS;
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
