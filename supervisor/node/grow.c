/* The supervisor's part when the cluster changes; netd decides (netd/cluster/moves.c).
 *
 * - For `cluster add`, it opens a healthy single node to others, by storing a first membership
 *   list.
 * - It stores each newer list in meta.json, and retries if the disk refuses.
 * - It starts a bucket's process when a leader asks this node to hold a replica, and forgets the
 *   bucket when the replica is released.
 *
 * netd learns of a raised data format from here only after meta.json has it. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/assert.h"
#include "common/layout.h"
#include "common/placement.h"
#include "proto/roster_records.h"
#include "supervisor/node/internal.h"
#include "supervisor/node/password.h"

#define META_RETRY_MS 1000

static bool may_open(const struct node *node, struct buf *error);
static enum err save_first_list(struct node *node, struct buf *error);
static void claim_index(struct node *node);
static void on_roster(struct node *node);
static void save_meta(struct node *node, uint64_t now_ms);
static void restart_alone(struct node *node, uint64_t now_ms);

/* All buckets on this disk run if there is a list, wanted or not; the others' leaders will ask for
 * them. */
unsigned grow_find_buckets(struct node *node, uint32_t *ret_buckets)
{
    const struct config *config = node->config;
    if (!node->meta->listed) {
        node->sharers = placement_own(config, ret_buckets);
        return node->sharers;
    }
    unsigned count = 0;
    for (uint32_t bucket = 0; bucket < config->bucket.count; bucket++) {
        if (access(layout_bucket(config->dir, bucket).text, F_OK) == 0 ||
            meta_had_log(node->meta, bucket))
            ret_buckets[count++] = bucket;
    }
    node->sharers = (unsigned)max_u64(count, placement_own_count(config, &node->meta->roster));
    return count;
}

/* Warns only of nodes without any replica: one that just follows still adds fault tolerance. */
void grow_log_placement(const struct node *node)
{
    const struct config *c = node->config;
    struct placement_share *shares = calloc(c->node.count, sizeof *shares);
    ASSERT(shares != NULL);
    placement_count(c->bucket.count, c->node.count, c->replication.factor, shares);
    unsigned spare = 0, idle = 0;
    for (uint32_t i = 0; i < c->node.count; i++) {
        spare += shares[i].holds == 0;
        idle += shares[i].leads == 0;
    }
    bool few = spare > 0;
    const struct placement_share *own = &shares[c->node.index];
    log_event(&node->log, few ? LOG_WARN : LOG_INFO, few ? "placement.few_buckets" : "placement",
              "nodes=%u buckets=%u replicas=%u holds=%u leads=%u nodes_without_bucket=%u "
              "nodes_without_lead=%u%s",
              c->node.count, c->bucket.count, c->replication.factor, own->holds, own->leads, spare,
              idle, few ? " reason=\"more nodes than bucket.count can use\"" : "");
    free(shares);
}

/* --- A single node opens --- */

/* A node that is open already tells netd again, which may have found the port taken. */
enum err grow_open(struct node *node, struct buf *error)
{
    struct config *config = node->config;
    if (!node->meta->listed &&
        (!may_open(node, error) || ports_try_cluster(config, error) != ERR_OK ||
         password_prepare_secret(config, true, error) != ERR_OK ||
         save_first_list(node, error) != ERR_OK))
        return ERR_CONFIG;
    struct buf *out = link_outbox(node->children[0].link);
    roster_pack_message(&node->meta->roster, 0, out);
    msg_pack_cluster_open(out,
                          &(struct msg_cluster_open){.secret = span_str(config->cluster.secret)});
    return ERR_OK;
}

/* Whether all buckets are healthy. A bucket can't pass on what it can't read, and to vote, its log
 * must name its disk. */
static bool may_open(const struct node *node, struct buf *error)
{
    const struct config *config = node->config;
    if (node->meta->is_unborn)
        buf_printf(error, "%s\n", empty_node_waits_for(node));
    else if (!config->network.cluster_enabled)
        buf_printf(error, "network.cluster_enabled is false: start this node without that\n");
    else if (config->bucket.ids_count > 0)
        buf_printf(error, "bucket.ids is set: start this node without that\n");
    for (unsigned i = 1; i < node->supervisor.count && error->len == 0; i++) {
        const struct rec_bucketd_state *state = &node->children[i].stats.bucket;
        uint32_t bucket = node->supervisor.children[i].index;
        if (state->is_damaged || state->is_holed)
            buf_printf(error, "bucket %u is corrupt: restore a backup first\n", bucket);
        else if (state->is_disk_full)
            buf_printf(error, "the disk is full for bucket %u: free disk space first\n", bucket);
        else if (node->supervisor.children[i].state != CHILD_UP ||
                 !meta_had_log(node->meta, bucket))
            buf_printf(error, "bucket %u isn't up: see `sierradb status`\n", bucket);
    }
    return error->len == 0;
}

static enum err save_first_list(struct node *node, struct buf *error)
{
    struct meta *meta = node->meta;
    roster_add_birth(&meta->roster, node->config, true);
    meta_on_roster(meta);
    if (meta_save(meta, error) != ERR_OK) {
        roster_release(&meta->roster);
        meta_on_roster(meta);
        return ERR_IO;
    }
    on_roster(node);
    log_info(&node->log, "cluster.opened", "address=%s", node->config->network.cluster_address);
    return ERR_OK;
}

/* --- Lists and copies --- */

void grow_on_message(struct node *node, const struct msg *msg)
{
    struct meta *meta = node->meta;
    if (msg->tag == TAG_nodes) {
        if (!roster_take_records(&meta->roster, msg->u.nodes.nodes))
            return;
        claim_index(node);
        meta_on_roster(meta);
        on_roster(node);
        save_meta(node, node_now_ms()); /* must precede the reply to the operator */
    } else if (meta->listed && msg->u.hold.bucket < meta->bucket_count) {
        unsigned child =
            supervisor_hold(&node->supervisor, (uint32_t)msg->u.hold.bucket, node_now_ms());
        if (child == 0)
            return;
        node->children[child].comes = true;
        log_info(&node->log, "copy.comes", "bucket=%lu", msg->u.hold.bucket);
    }
}

/* Puts a random number for this node's directory into the list. A node that was bootstrapped with
 * the only replicas of its buckets would begin them anew on an empty disk, and depose the nodes
 * that hold them now. With that number in the list, those refuse it. */
static void claim_index(struct node *node)
{
    struct meta *meta = node->meta;
    const struct roster_entry *own = roster_find(&meta->roster, meta->node_index);
    if (meta->node_count == 1 || meta->replication_factor > 1 || meta->directory != 0 ||
        own == NULL || own->directory != 0)
        return;
    /* A node with such a number knows its generation only if meta.json names it. */
    meta_set_generation(meta, meta->generation);
    struct roster_entry entry = *own;
    entry.directory = meta->directory = join_new_directory();
    roster_change(&meta->roster, meta->node_index, entry);
    node->claim_untold = true;
}

static void on_roster(struct node *node)
{
    node->config->listed = roster_size(&node->meta->roster);
    node->sharers = placement_own_count(node->config, &node->meta->roster);
    if (node->supervisor.stopping == STOP_NONE)
        node->supervisor.config.buckets_stop_first = true;
}

/* meta.json changes first, because a bucket that it names and that has no directory counts as
 * lost. */
void grow_on_released(struct node *node, uint32_t bucket)
{
    const struct layout_path path = layout_bucket(node->config->dir, bucket);
    meta_drop_log(node->meta, bucket);
    save_meta(node, node_now_ms());
    if (node->meta->unsaved || rmdir(path.text) == 0)
        log_info(&node->log, "copy.gone", "bucket=%u", bucket);
    else
        log_warn(&node->log, "copy.not_removed", "path=\"%s\" error=\"%s\"", path.text,
                 strerror(errno));
}

/* --- Turns --- */

void grow_turn(struct node *node, uint64_t now_ms)
{
    if (node->meta->unsaved && now_ms >= node->meta_save_ms)
        save_meta(node, now_ms);
    if (node->meta->listed)
        restart_alone(node, now_ms);
}

void grow_tell_format(const struct node_child *netd)
{
    if (netd->link_up)
        msg_pack_format_raised(link_outbox(netd->link),
                               &(struct msg_format_raised){.format = netd->node->meta->format});
}

static void save_meta(struct node *node, uint64_t now_ms)
{
    struct buf error = {0};
    if (node->meta->is_unborn)
        return;
    if (meta_save(node->meta, &error) != ERR_OK) {
        log_warn(&node->log, "meta.not_saved", "error=\"%.*s\"", (int)error.len - 1,
                 (char *)error.ptr); /* The error's newline is left out. */
        node->meta_save_ms = now_ms + META_RETRY_MS;
    } else {
        grow_tell_format(&node->children[0]);
        if (node->claim_untold && node->children[0].link_up)
            roster_pack_message(&node->meta->roster, node->meta->directory,
                                link_outbox(node->children[0].link));
        node->claim_untold &= !node->children[0].link_up;
    }
    buf_release(&error);
}

/* Restarts the buckets that still run as those of a single node, one at a time, so that each is
 * back soon. Requests wait meanwhile. */
static void restart_alone(struct node *node, uint64_t now_ms)
{
    unsigned next = 0;
    for (unsigned i = node->supervisor.count; i-- > 1;) {
        enum child_state state = node->supervisor.children[i].state;
        if (state == CHILD_STOPPING || state == CHILD_STARTING)
            return;
        if (state == CHILD_UP && node->children[i].alone)
            next = i;
    }
    if (next != 0)
        supervisor_restart(&node->supervisor, next, now_ms);
}
