/* Handles XGROUP, XACK and XNACK.
 *
 * A command isn't atomic across buckets, but repeating a bucket's part changes nothing. So if one
 * bucket fails, the error tells the client to send the command again.
 *
 * A bucket's count is 1 if it has created or destroyed the group, or added the consumer. For the
 * other commands it is the number of pending events concerned. */
#include "netd/commands/append.h"
#include "netd/commands/args/group_config.h"
#include "netd/commands/groups/work.h"

#define BUSY_TEXT "Consumer Group name already exists"

static group_starter start_group, start_at, start_ack, start_nack;
static group_step on_looked_up, on_created, on_configured, on_changed, on_acknowledged,
    on_given_back;
static bool has_come(const struct group_work *work, struct buf *error);
static bool has_one_filter(struct group_work *work);
static void add_word(void *ctx, struct span word);
static bool is_complete(struct group_work *work);

enum handled cmd_xgroup(struct request *request, struct args *args)
{
    return group_start(request, args, start_group);
}

enum handled cmd_xack(struct request *request, struct args *args)
{
    return group_start(request, args, start_ack);
}

enum handled cmd_xnack(struct request *request, struct args *args)
{
    return group_start(request, args, start_nack);
}

/* --- XGROUP --- */

static enum handled start_group(struct group_work *work, struct args *args)
{
    enum { CONFIG = GROUP_DROP_CONSUMER + 1, HELP };
    static const struct subcommand subcommands[] = {[GROUP_CREATE] = {"CREATE", 3, UINT32_MAX},
                                                    [GROUP_MOVE] = {"SETID", 3, 5},
                                                    [GROUP_DESTROY] = {"DESTROY", 2, 2},
                                                    [GROUP_ADD_CONSUMER] = {"CREATECONSUMER", 3, 3},
                                                    [GROUP_DROP_CONSUMER] = {"DELCONSUMER", 3, 3},
                                                    [CONFIG] = {"CONFIG", 2, UINT32_MAX},
                                                    [HELP] = {"HELP", 0, 0},
                                                    {0}};
    struct msg_group_req *req = &work->req;
    int op = args_subcommand(args, "xgroup", subcommands);
    if (op == HELP)
        return command_help(work->request);
    req->op = op == CONFIG ? GROUP_CONFIGURE : (uint64_t)op;
    if (op < 0 || !group_take_names(work, args) ||
        (op == CONFIG && !args_group_settings(args, &work->key, req, &work->packed)) ||
        (op == GROUP_ADD_CONSUMER && !args_consumer(args, &req->consumer)) ||
        (op == GROUP_DROP_CONSUMER && !args_holder(args, &req->consumer)))
        return HANDLED_FAILED;
    if (op <= GROUP_MOVE)
        return start_at(work, args);
    group_ask(work, op == CONFIG ? on_configured : on_changed);
    return HANDLED_LATER;
}

/* Starts CREATE or SETID. As in Redis, a group that exists is BUSYGROUP with any well-formed id,
 * because connectors create theirs at each start, with the last id that they got from it. So if the
 * id is no valid start, the buckets are asked whether the group exists before the error is
 * chosen. */
static enum handled start_at(struct group_work *work, struct args *args)
{
    struct msg_group_req *req = &work->req;
    struct args id = *args;
    const bool may_be_busy = req->op == GROUP_CREATE && args_is_entry_id(args);
    args->at++;
    args->left--;
    if (!args_group_options(args, &work->key, req, &work->packed))
        return HANDLED_FAILED;
    const bool is_valid = args_group_start(&id, &work->key, req);
    const bool has_position = is_valid && (req->flags & GROUP_AFTER_POSITION) != 0;
    /* A stored position may be ahead of the time, if the clock was set back. */
    if (has_position && !router_clock_is_set(work->request->services->router)) {
        clients_stall(work->request->services->clients, work->request->replies->client);
        return HANDLED_STALL;
    }
    if (is_valid && (!has_position || has_come(work, args->error))) {
        group_ask(work, req->op == GROUP_CREATE ? on_created : on_changed);
        return HANDLED_LATER;
    }
    if (!may_be_busy)
        return HANDLED_FAILED;
    buf_append_span(&work->entries, buf_span(args->error));
    *req = (struct msg_group_req){
        .op = GROUP_LIST, .key = req->key, .group = req->group, .token = req->token};
    group_ask(work, on_looked_up);
    return HANDLED_LATER;
}

/* Replies BUSYGROUP if the group exists, and otherwise with the id's error, kept in
 * work->entries. */
static void on_looked_up(struct group_work *work)
{
    uint64_t outcome = GROUP_DONE;
    if (!group_outcome(work, &outcome))
        ; /* the error is written */
    else if (outcome == GROUP_DONE)
        request_error(work->request, "BUSYGROUP", span_str(BUSY_TEXT));
    else
        request_error(work->request, "ERR", buf_span(&work->entries));
    group_end(work);
}

/* Whether the group's start isn't in the future; otherwise writes the error. A position that
 * another node has shown may lie a little ahead of what this one knows, and is tolerated. A whole
 * millisecond is taken for a time that the user has chosen, and isn't. */
static bool has_come(const struct group_work *work, struct buf *error)
{
    const struct services *services = work->request->services;
    const uint64_t position = work->req.number;
    const uint64_t now_ms = max_u64(max_u64(services_wall_ms(services), services_time_ms(services)),
                                    router_clock(services->router)->position / POSITIONS_PER_MS);
    const uint64_t ahead = position % POSITIONS_PER_MS != 0 ? 2 * POSITION_BOUND_AHEAD_QUIET : 0;
    if (position <= (now_ms * POSITIONS_PER_MS) + ahead)
        return true;
    buf_printf(error,
               "%lu is a time in the future (it is %lu now): a group begins at $ at the latest",
               position / POSITIONS_PER_MS, now_ms);
    return false;
}

static void on_created(struct group_work *work)
{
    struct request *request = work->request;
    if (!is_complete(work) || !group_succeeded(work))
        ; /* the error is written */
    else if (group_sum(work) == 0)
        request_error(request, "BUSYGROUP", span_str(BUSY_TEXT));
    else
        resp_simple_str(request_out(request), "OK");
    group_end(work);
}

static void on_configured(struct group_work *work)
{
    struct request *request = work->request;
    struct rec_group_config config;
    if (!is_complete(work) || !group_succeeded(work) || !has_one_filter(work)) {
        group_end(work);
        return;
    }
    (void)group_config_read(group_answer(work, 0)->found, &config);
    filter_each_word(config.filter, add_word, work);
    struct buf *out = request_out(request);
    resp_map(out, request->proto, 6);
    resp_named_number(out, "lease", config.lease_ms);
    resp_named_number(out, "max-deliveries", config.deliveries_max);
    resp_named_number(out, "backoff-first", config.backoff_first_ms);
    resp_named_number(out, "backoff-max", config.backoff_max_ms);
    resp_bulk_str(out, "filter");
    resp_array(out, work->entry_count);
    buf_append_span(out, buf_span(&work->entries));
    resp_bulk_str(out, "order");
    if (work->key.kind == KEY_STREAM)
        resp_bulk_str(out, "none");
    else
        resp_bulk_str(out, config.by_stream ? "stream" : "key");
    group_end(work);
}

/* Returns false, and writes the error, if a change of the filter has missed a bucket. A worker that
 * trusted the first bucket's filter would then lack events of the others. */
static bool has_one_filter(struct group_work *work)
{
    struct rec_group_config expected, found;
    (void)group_config_read(group_answer(work, 0)->found, &expected);
    for (uint32_t i = 1; i < work->request->lookup_count; i++) {
        (void)group_config_read(group_answer(work, i)->found, &found);
        if (!span_equal(found.filter, expected.filter)) {
            request_error(work->request, "ERR",
                          span_str("the group's new filter hasn't reached all buckets: repeat "
                                   "XGROUP CONFIG with the filter"));
            return false;
        }
    }
    return true;
}

static void add_word(void *ctx, struct span word)
{
    struct group_work *work = ctx;
    resp_bulk(&work->entries, word);
    work->entry_count++;
}

static void on_changed(struct group_work *work)
{
    struct request *request = work->request;
    uint64_t op = work->req.op, outcome;
    if (!is_complete(work) || !group_outcome(work, &outcome))
        ; /* the error is written */
    else if (outcome != GROUP_DONE && !(op == GROUP_DESTROY && outcome == GROUP_NO_GROUP))
        group_refuse(work, outcome);
    else if (op == GROUP_MOVE)
        resp_simple_str(request_out(request), "OK");
    else if (op == GROUP_DESTROY)
        resp_number(request_out(request), group_sum(work) > 0);
    else if (op == GROUP_ADD_CONSUMER)
        resp_number(request_out(request), group_sum(work) == request->lookup_count);
    else
        resp_number(request_out(request), (int64_t)group_sum(work));
    group_end(work);
}

static bool is_complete(struct group_work *work)
{
    struct request *request = work->request;
    struct buf *text = &request->services->error;
    for (uint32_t i = 0; request->lookup_count > 1 && i < request->lookup_count; i++) {
        struct msg answer = request->lookups[i].answer;
        if (answer.tag != TAG_fail_reply)
            continue;
        buf_clear(text, 4096);
        buf_append_span(text, answer.u.fail_reply.text);
        buf_printf(text, " (bucket %u). Other buckets may have done their part: send it again", i);
        answer.u.fail_reply.text = buf_span(text);
        request_error_reply(request, &answer);
        return false;
    }
    return true;
}

/* --- XACK, XNACK --- */

static enum handled start_ack(struct group_work *work, struct args *args)
{
    work->req.op = GROUP_ACK;
    if (!group_take_names(work, args) || !group_take_tickets(work, args) ||
        !args_places(args, &work->key, &work->places))
        return HANDLED_FAILED;
    group_ask_places(work, on_acknowledged);
    return HANDLED_LATER;
}

/* Where there is no group, nothing is pending. */
static void on_acknowledged(struct group_work *work)
{
    uint64_t outcome;
    if (group_outcome(work, &outcome))
        resp_number(request_out(work->request), (int64_t)group_sum(work));
    group_end(work);
}

static enum handled start_nack(struct group_work *work, struct args *args)
{
    work->req.op = GROUP_NACK;
    struct args ids;
    if (!group_take_names(work, args) || !args_nack(args, &work->req, &ids))
        return HANDLED_FAILED;
    if (!group_take_tickets(work, &ids) || !args_places(&ids, &work->key, &work->places))
        return HANDLED_FAILED;
    group_ask_places(work, on_given_back);
    return HANDLED_LATER;
}

static void on_given_back(struct group_work *work)
{
    if (group_succeeded(work))
        resp_number(request_out(work->request), (int64_t)group_sum(work));
    group_end(work);
}
