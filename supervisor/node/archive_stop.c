/* The supervisor's part in stopping a node that has an archive. The process archived does the last
 * uploads, and reports its progress here (archived/core/stop.c has that algorithm).
 *
 * A stopping node wants the archive to reach a consistent cut after its last event. The supervisor
 * passes on the position that other stopping nodes wait for, and stops netd's intake if the whole
 * store is ending. It asks each bucket for its last position just before it stops it. In the end it
 * reports the archive as complete only if the cut covers them all; a bucket that hasn't answered
 * counts as not covered. */
#include "supervisor/node/internal.h"

/* A stopping node repeats its target with each gossip. */
#define WANTED_MS 3000U

static void explain(const struct node *node, struct buf *text);

void archive_stop_on_report(struct node *node, const struct msg_archive_req *report)
{
    struct archive_stopping *stopping = &node->archive_stopping;
    struct node_child *netd = &node->children[0];
    const bool had_ended_store = stopping->status.ends_store;
    static const struct msg_stop_intake stop_intake;
    if (report->stop.len == 0)
        return;
    stopping->status = archive_stop_of(report->stop);
    if (stopping->status.ends_store && !had_ended_store && netd->link_up)
        msg_pack_stop_intake(link_outbox(netd->link), &stop_intake);
}

void archive_stop_on_wanted(struct node *node, uint64_t position)
{
    struct archive_stopping *stopping = &node->archive_stopping;
    if (position > archive_stop_wanted(node))
        helper_wake(node->helpers[HELPER_ARCHIVE]);
    stopping->wanted_position = max_u64(archive_stop_wanted(node), position);
    stopping->wanted_until_ms = node_now_ms() + WANTED_MS;
}

uint64_t archive_stop_wanted(const struct node *node)
{
    const struct archive_stopping *stopping = &node->archive_stopping;
    return node_now_ms() < stopping->wanted_until_ms ? stopping->wanted_position : 0;
}

bool archive_stop_is_asked(const struct node *node)
{
    return node->stop_ms != 0 && !node->reloads;
}

uint64_t archive_last_position(const struct node *node, uint64_t req_id)
{
    uint64_t position = 0;
    for (unsigned i = 1; i < node->supervisor.count; i++) {
        const struct child_stats *stats = &node->children[i].stats;
        if (!node->supervisor.children[i].released)
            position = max_u64(position,
                               stats->answered_id >= req_id ? stats->bucket.reached : UINT64_MAX);
    }
    return position;
}

/* A bucket reads this request just before the one to stop, after which it takes no append. */
void archive_stop_ask_last(struct node *node)
{
    const struct msg_stats_req request = {.req_id = ++node->stats_req_id};
    node->archive_stopping.last_req_id = request.req_id;
    for (unsigned i = 1; i < node->supervisor.count; i++) {
        struct node_child *child = &node->children[i];
        child->final_position = node->supervisor.children[i].released ? 0 : UINT64_MAX;
        if (child->link_up && node->supervisor.children[i].state == CHILD_UP)
            msg_pack_stats_req(link_outbox(child->link), &request);
    }
}

/* Keeps a bucket's last position, because the counters of a process are forgotten when it exits. A
 * bucket whose events have no positions counts as 1. */
void archive_stop_on_stats(const struct node *node, struct node_child *child)
{
    const struct rec_bucketd_state *state = &child->stats.bucket;
    if (child->stats.answered_id >= node->archive_stopping.last_req_id)
        child->final_position = max_u64(state->reached, state->events > 0);
}

/* Returns the highest final position of the buckets: 0 if the node has no event, and UINT64_MAX if
 * they were never asked. */
static uint64_t final_position(const struct node *node)
{
    uint64_t position = node->archive_stopping.last_req_id != 0 ? 0 : UINT64_MAX;
    for (unsigned i = 1; i < node->supervisor.count; i++)
        position = max_u64(position, node->children[i].final_position);
    return position;
}

void archive_stop_conclude(struct node *node)
{
    const struct archive_stopping *stopping = &node->archive_stopping;
    const uint64_t last_position = final_position(node);
    struct buf text = {0};
    struct buf notice = {0};
    if (node->config->archive.url[0] == '\0' || node->meta->is_unborn)
        return;
    if (archive_stop_is_complete(&stopping->status, last_position)) {
        log_info(&node->log, "archive.complete", "position=%lu", stopping->status.cut);
        return;
    }
    if (last_position == 0)
        return;
    explain(node, &text);
    log_warn(&node->log, "archive.incomplete", "position=%lu reason=\"%.*s\"", stopping->status.cut,
             (int)text.len, (const char *)text.ptr);
    msg_pack_archive_incomplete(&notice, &(struct msg_archive_incomplete){.text = buf_span(&text)});
    control_tell_all(node->control, buf_span(&notice));
    buf_release(&text);
    buf_release(&notice);
}

static void explain(const struct node *node, struct buf *text)
{
    const struct rec_archive_stop *status = &node->archive_stopping.status;
    const char *obstacle = archive_stop_obstacle_text(status->obstacle);
    buf_printf(text, "a restore from the archive may lack the last events: ");
    if (node->archive.error.len > 0)
        buf_append_span(text, buf_span(&node->archive.error));
    else if (obstacle != NULL)
        buf_printf(text, "%s", obstacle);
    else if (final_position(node) == UINT64_MAX)
        buf_printf(text, "the process of a bucket didn't run, or didn't answer");
    else if (status->position != 0 && status->cut >= status->position)
        buf_printf(text, "appends went on during the stop");
    else if (node->archive_stopping.is_late)
        buf_printf(text, "their upload took more than half of supervisor.stop_timeout_ms");
    else
        buf_printf(text, "sierradb-archived didn't finish: see the log");
    const bool has_successors = status->position != 0 && !status->ends_store;
    buf_printf(text, ". %s",
               has_successors ? "The other nodes have them, and go on uploading"
                              : "Keep this data directory: the next start uploads them");
}
