/* Answers the operator's requests that come over the control socket, or through netd. */
#include "common/config_keys.h"
#include "supervisor/node/internal.h"

#define REPORT_MS_MAX 5000u
/* In place of a token of the control socket: netd has asked for the cluster's status. */
#define TOKEN_OF_NETD UINT64_MAX
/* The same for the node itself, which needs no answer. */
#define TOKEN_OF_OWN_REPORT   (UINT64_MAX - 1)
#define TOKEN_OF_OWN_POSITION (UINT64_MAX - 2)

static void answer_netd(struct node *node, bool of_cluster, struct span answer);
static void restart(struct node *node, const struct msg_restart_req *request, struct buf *answer);
static void repair(struct node *node, const struct msg_repair_req *request, struct buf *answer);
static bool ask_report(struct node *node, uint64_t token, struct buf *answer);
static bool ask_position(struct node *node, uint64_t token, struct buf *answer);
static bool ask_change(struct node *node, struct msg_change_req request, uint64_t token,
                       struct buf *answer);

bool requests_answer(void *ctx, const struct msg *request, uint64_t token, struct buf *answer)
{
    struct node *node = ctx;
    const bool needs_cluster = request->tag == TAG_cluster_req || request->tag == TAG_change_req ||
                               request->tag == TAG_reload_req;
    static const char no_restore[] =
        CONTROL_WAITS_TO_JOIN ". Restore on a node that the cluster began with. Each of those "
                              "needs all of them in network.peers";
    if (needs_cluster && node->joins) {
        control_refuse(answer, request->tag == TAG_reload_req ? no_restore : CONTROL_WAITS_TO_JOIN);
        return true;
    }
    if (request->tag == TAG_cluster_req)
        return ask_report(node, token, answer);
    if (request->tag == TAG_change_req)
        return ask_change(node, request->u.change_req, token, answer);
    if (request->tag == TAG_position_req)
        return ask_position(node, token, answer);
    if (request->tag == TAG_restart_req &&
        span_equal(request->u.restart_req.kind, span_str("reload")))
        return reload_answer(node, token, answer);
    const bool is_archived = request->tag == TAG_archive_req;
    if (is_archived && request->u.archive_req.next_generation != 0) {
        archive_next_answer(node, &request->u.archive_req, answer);
        for (unsigned i = node->supervisor.count;
             i < node->supervisor.end && request->u.archive_req.wants_points; i++)
            gather_ask_child(node, i); /* for the next request */
        return true;
    }
    if (is_archived) {
        archive_on_report(node, &request->u.archive_req);
        note_tell(node);
        requests_refresh_archive(node);
    }
    if (request->tag == TAG_metrics_req || (is_archived && request->u.archive_req.wants_points)) {
        if (gather_begin(node, token, is_archived))
            return false;
        if (is_archived)
            archive_answer(node, UINT64_MAX, answer); /* without points: it asks again */
        else
            control_refuse(answer, "too many concurrent requests");
        return true;
    }
    if (is_archived) {
        msg_pack_archive_reply(answer, &(struct msg_archive_reply){0});
    } else if (request->tag == TAG_reload_req) {
        empty_node_answer_reload(node, &request->u.reload_req, answer);
    } else if (request->tag == TAG_status_req) {
        node->looked_ms = node_now_ms();
        report_status(node, answer);
    } else if (request->tag == TAG_restart_req) {
        restart(node, &request->u.restart_req, answer);
    } else if (request->tag == TAG_repair_req) {
        repair(node, &request->u.repair_req, answer);
    } else if (request->tag == TAG_stop_req) {
        static const struct msg_stop_reply reply;
        log_info(&node->log, "node.stopping", "by=operator");
        life_stop(node, node_now_ms());
        msg_pack_stop_reply(answer, &reply);
    } else {
        control_refuse(answer, "expected a request");
    }
    return true;
}

void requests_on_inquiry(struct node *node, const struct msg_inquiry_req *inquiry)
{
    const struct msg request = {.tag = inquiry->of_cluster ? TAG_cluster_req : TAG_status_req};
    struct buf answer = {0};
    if (requests_answer(node, &request, TOKEN_OF_NETD, &answer))
        answer_netd(node, inquiry->of_cluster, buf_span(&answer));
    buf_release(&answer);
}

static void answer_netd(struct node *node, bool of_cluster, struct span answer)
{
    struct node_child *netd = &node->children[0];
    if (netd->link != NULL && netd->link_up)
        msg_pack_inquiry_reply(
            link_outbox(netd->link),
            &(struct msg_inquiry_reply){.of_cluster = of_cluster, .answer = answer});
}

static void restart(struct node *node, const struct msg_restart_req *request, struct buf *answer)
{
    bool netd = span_equal(request->kind, span_str("netd"));
    bool bucket = span_equal(request->kind, span_str("bucket"));
    struct supervisor *s = &node->supervisor;
    for (unsigned i = 0; i < s->count; i++) {
        const struct supervised *c = &s->children[i];
        if (c->kind == CHILD_NETD ? !netd : !bucket || c->index != request->index || c->released)
            continue;
        char name[24];
        supervised_name(c, name);
        log_info(&node->log, "process.restart_asked", "process=%s", name);
        msg_pack_restart_reply(answer, &(struct msg_restart_reply){.old_boot = c->boot});
        supervisor_restart(s, i, node_now_ms());
        return;
    }
    control_refuse(answer, "this node runs no such process");
}

static void repair(struct node *node, const struct msg_repair_req *request, struct buf *answer)
{
    static const struct msg_repair_reply reply;
    for (unsigned i = 0; i < node->supervisor.count; i++) {
        const struct supervised *c = &node->supervisor.children[i];
        struct node_child *child = &node->children[i];
        if (c->kind != CHILD_BUCKETD || c->index != request->bucket || !child->link_up)
            continue;
        msg_pack_damage_found(link_outbox(child->link),
                              &(struct msg_damage_found){.segment = request->segment});
        msg_pack_repair_reply(answer, &reply);
        return;
    }
    control_refuse(answer, "this node doesn't run that bucket now");
}

/* --- The cluster, as netd knows it --- */

/* Returns the req_id to ask netd with. 0: `answer` says why it can't be asked. */
static uint64_t await_netd(struct node *node, uint64_t token, uint64_t wait_ms, struct buf *answer)
{
    struct node_child *netd = &node->children[0];
    struct awaited_report *awaited = NULL;
    for (unsigned i = 0; i < REPORTS_MAX; i++) {
        if (node->reports[i].token == 0)
            awaited = &node->reports[i];
    }
    if (netd->link == NULL || !netd->link_up) {
        control_refuse(answer, "netd isn't up");
        return 0;
    }
    if (awaited == NULL) {
        control_refuse(answer, "too many concurrent requests");
        return 0;
    }
    *awaited = (struct awaited_report){
        .token = token, .req_id = ++node->report_req_id, .until_ms = node_now_ms() + wait_ms};
    return awaited->req_id;
}

static void deliver(struct node *node, uint64_t token, const struct buf *answer)
{
    if (token == TOKEN_OF_NETD)
        answer_netd(node, true, buf_span(answer));
    else if (token != TOKEN_OF_OWN_REPORT && token != TOKEN_OF_OWN_POSITION)
        control_answer(node->control, token, buf_span(answer));
}

/* Releases the answer. */
static void answer_awaited(struct node *node, uint64_t req_id, struct buf *answer)
{
    for (unsigned i = 0; i < REPORTS_MAX; i++) {
        uint64_t token = node->reports[i].token;
        if (token == 0 || node->reports[i].req_id != req_id)
            continue;
        node->reports[i].token = 0;
        deliver(node, token, answer);
    }
    buf_release(answer);
}

/* False: netd was asked. */
static bool ask_report(struct node *node, uint64_t token, struct buf *answer)
{
    note_tell(node);
    node->archive_health.cluster_asked_ms = node_now_ms();
    struct msg_report_req request = {.req_id = await_netd(node, token, REPORT_MS_MAX, answer)};
    if (request.req_id != 0)
        msg_pack_report_req(link_outbox(node->children[0].link), &request);
    return request.req_id == 0;
}

static bool ask_position(struct node *node, uint64_t token, struct buf *answer)
{
    node->archive_health.position_asked_ms = node_now_ms();
    struct msg_position_req request = {.req_id = await_netd(node, token, REPORT_MS_MAX, answer)};
    if (request.req_id == 0)
        return true;
    /* netd answers only its last request, whose position also serves those who asked before. */
    for (unsigned i = 0; i < REPORTS_MAX; i++) {
        if (node->reports[i].req_id == node->position_req_id)
            node->reports[i].req_id = request.req_id;
    }
    node->position_req_id = request.req_id;
    msg_pack_position_req(link_outbox(node->children[0].link), &request);
    return false;
}

static bool is_awaited(const struct node *node, uint64_t token)
{
    for (unsigned i = 0; i < REPORTS_MAX; i++) {
        if (node->reports[i].token == token)
            return true;
    }
    return false;
}

/* One of each kind at a time, so that a silent netd leaves the other places to operators. */
void requests_refresh_archive(struct node *node)
{
    struct buf refusal = {0};
    if (archive_wants_position(node) && !is_awaited(node, TOKEN_OF_OWN_POSITION))
        (void)ask_position(node, TOKEN_OF_OWN_POSITION, &refusal);
    if ((archive_wants_cluster(node) || splitter_wants_report(node->splitter)) &&
        !is_awaited(node, TOKEN_OF_OWN_REPORT))
        (void)ask_report(node, TOKEN_OF_OWN_REPORT, &refusal);
    buf_release(&refusal);
}

void requests_on_position(struct node *node, const struct msg_position_reply *position)
{
    struct buf answer = {0};
    for (unsigned i = 0; i < REPORTS_MAX; i++) {
        const struct awaited_report *awaited = &node->reports[i];
        if (awaited->token != 0 && awaited->req_id == position->req_id)
            recovery_point_on_position(&node->archive_health.point, position->position,
                                       (int64_t)(awaited->until_ms - REPORT_MS_MAX));
    }
    msg_pack_position_reply(&answer, position);
    answer_awaited(node, position->req_id, &answer);
}

static void refuse_with(struct buf *answer, struct span text)
{
    msg_pack_refusal(answer, &(struct msg_refusal){.text = text});
}

/* Lost nodes are replaced once there is a membership list. False: there is none yet. */
static bool answer_autoreplace(const struct node *node, struct buf *answer)
{
    static const struct msg_change_reply reply;
    if (node->config->cluster.replace_after_ms == 0)
        control_refuse(answer, "cluster.replace_after_ms is 0, so no node is ever replaced: "
                               "restart the nodes without that setting first");
    else if (node->meta->listed)
        msg_pack_change_reply(answer, &reply);
    return answer->len > 0;
}

/* False: netd was asked. */
static bool ask_change(struct node *node, struct msg_change_req request, uint64_t token,
                       struct buf *answer)
{
    struct buf error = {0};
    if (request.change == CONTROL_AUTOREPLACE) {
        if (answer_autoreplace(node, answer))
            return true;
        /* Keeping a member creates the list, and changes nobody's membership. */
        request = (struct msg_change_req){.change = NODE_KEEP, .node = node->config->node.index};
    }
    if (request.change == NODE_BUCKETS)
        note_tell(node); /* netd checks the free disk space that the note names. */
    const uint64_t wait_ms = request.change >= NODE_BUCKETS ? CONTROL_SPLIT_MS_MAX : REPORT_MS_MAX;
    bool opens = request.change == NODE_ADD && node->config->node.count == 1;
    if (request.change > NODE_CANCEL_BUCKETS)
        control_refuse(answer, "expected a change that this version knows");
    else if (request.change >= NODE_REBALANCE && node->meta->is_unborn)
        refuse_with(answer, span_str(empty_node_waits_for(node)));
    else if (request.change == NODE_REBALANCE && !config_has_others(node->config))
        msg_pack_change_reply(answer, &(struct msg_change_reply){0}); /* nothing can move */
    else if (opens && node->children[0].link_up && grow_open(node, &error) != ERR_OK)
        refuse_with(answer, span_of(error.ptr, error.len - 1)); /* without its newline */
    else if ((request.req_id = await_netd(node, token, wait_ms, answer)) != 0)
        msg_pack_change_req(link_outbox(node->children[0].link), &request);
    buf_release(&error);
    return answer->len > 0;
}

/* What a node's own configuration decides, although clients expect it of the whole cluster. */
static void list_shared_settings(const struct config *config, struct buf *out)
{
    static const char *const beginnings[] = {"archive.",
                                             "append.",
                                             "cluster.leader_zone",
                                             "deletion.",
                                             "groups.",
                                             "network.linearizable_reads",
                                             "network.make_password",
                                             "network.password",
                                             "network.sentinel_address",
                                             "network.tls_",
                                             "network.users_",
                                             "node.zone"};
    struct buf name = {0};
    for (unsigned i = 0; i < config_key_count; i++) {
        const struct config_key *key = &config_keys[i];
        if (config_where_of(config, key->section, key->name) == NULL)
            continue;
        name.len = 0;
        config_key_print(key, &name);
        buf_append_zeros(&name, 1);
        for (unsigned j = 0; j < sizeof beginnings / sizeof *beginnings; j++) {
            if (strncmp((char *)name.ptr, beginnings[j], strlen(beginnings[j])) == 0)
                buf_printf(out, "%s\n", (char *)name.ptr);
        }
    }
    buf_release(&name);
}

/* netd has sent its list before. */
void requests_on_change(struct node *node, const struct msg_change_reply *change)
{
    const struct config *config = node->config;
    struct buf answer = {0}, file = {0}, settings = {0};
    struct msg_change_reply reply = *change;
    if (config->cluster.secret_file[0] != '\0')
        buf_printf(&file, "%s", config->cluster.secret_file);
    else if (config_where_of(config, "cluster", "secret") == NULL)
        buf_printf(&file, "%s/" CONFIG_SECRET_FILE, config->dir);
    reply.cluster = span_str(config->cluster.name);
    reply.secret_file = buf_span(&file);
    list_shared_settings(config, &settings);
    reply.settings = buf_span(&settings);
    if (change->refusal.len > 0)
        refuse_with(&answer, change->refusal);
    else
        msg_pack_change_reply(&answer, &reply);
    answer_awaited(node, change->req_id, &answer);
    buf_release(&file);
    buf_release(&settings);
}

void requests_on_report(struct node *node, const struct msg_report_reply *report)
{
    const struct config *config = node->config;
    struct msg_cluster_reply reply = {.state = report->state,
                                      .cluster = span_str(config->cluster.name),
                                      .cluster_id = node->meta->cluster_id,
                                      .node = config->node.index,
                                      .node_count = report->node_count,
                                      .replication_factor = report->copies,
                                      .partition_count = config->partition.count,
                                      .nodes = report->nodes,
                                      .replicas = report->replicas,
                                      .problems = report->problems,
                                      .moving = report->moving,
                                      .settles = report->settles,
                                      .split = report->split};
    struct buf answer = {0}, problems = {0}, note = {0}, notes = {0};
    buf_append_span(&notes, report->notes);
    empty_node_pack_note(node, &notes);
    reload_pack_note(node, &notes);
    report_pack_rival(node, false, &notes);
    reply.notes = buf_span(&notes);
    archive_on_cluster(node, &reply);
    splitter_on_report(node->splitter, report, node_now_ms());
    note_pack(node, &note);
    reply.own_note = buf_span(&note);
    if (report_hidden_faults(node, &problems) > 0)
        reply.state = max_u64(reply.state, VIEW_DEGRADED);
    buf_append_span(&problems, report->problems);
    reply.problems = buf_span(&problems);
    msg_pack_cluster_reply(&answer, &reply);
    answer_awaited(node, report->req_id, &answer);
    buf_release(&notes);
    buf_release(&problems);
    buf_release(&note);
}

void requests_expire(struct node *node, uint64_t now_ms)
{
    for (unsigned i = 0; i < REPORTS_MAX; i++) {
        struct awaited_report *awaited = &node->reports[i];
        if (awaited->token == 0 || now_ms < awaited->until_ms)
            continue;
        struct buf answer = {0};
        control_refuse(&answer, "netd doesn't answer");
        deliver(node, awaited->token, &answer);
        buf_release(&answer);
        awaited->token = 0;
    }
}
