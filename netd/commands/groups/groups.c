/* XGROUP, XACK, XNACK. Each bucket does its own part, and doing it twice changes nothing. */
#include "common/data_format.h"
#include "netd/commands/append.h"
#include "netd/commands/groups/work.h"

static group_starter start_group, start_ack, start_nack;
static group_step on_created, on_changed, on_acknowledged, on_given_back;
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
    enum { HELP = GROUP_DROP_CONSUMER + 1 };
    static const struct subcommand subcommands[] = {[GROUP_CREATE] = {"CREATE", 3, 6},
                                                    [GROUP_MOVE] = {"SETID", 3, 5},
                                                    [GROUP_DESTROY] = {"DESTROY", 2, 2},
                                                    [GROUP_ADD_CONSUMER] = {"CREATECONSUMER", 3, 3},
                                                    [GROUP_DROP_CONSUMER] = {"DELCONSUMER", 3, 3},
                                                    [HELP] = {"HELP", 0, 0},
                                                    {0}};
    struct request *request = work->request;
    struct msg_group_req *req = &work->req;
    int op = args_subcommand(args, "xgroup", subcommands);
    if (op == HELP)
        return command_help(request);
    req->op = (uint64_t)op;
    if (op < 0 || !group_take_names(work, args) ||
        (op <= GROUP_MOVE && !args_group_start(args, &work->key, req)) ||
        (op == GROUP_ADD_CONSUMER && !args_consumer(args, &req->consumer)) ||
        (op == GROUP_DROP_CONSUMER && !args_holder(args, &req->consumer)))
        return HANDLED_FAILED;
    enum handled handled = op == GROUP_CREATE
                               ? append_check_format(request, group_format(&work->key))
                           : group_nodes_know(work) ? HANDLED_LATER
                                                    : HANDLED_DONE;
    if (handled == HANDLED_LATER)
        group_ask(work, op == GROUP_CREATE ? on_created : on_changed);
    return handled;
}

static void on_created(struct group_work *work)
{
    struct request *request = work->request;
    if (!is_complete(work) || !group_succeeded(work))
        ; /* the error is written */
    else if (group_sum(work) == 0)
        request_error(request, "BUSYGROUP", span_str("Consumer Group name already exists"));
    else
        resp_simple_str(request_out(request), "OK");
    group_end(work);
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

/* False, and an error is written: one of several buckets has failed. */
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
    if (!group_take_names(work, args) || !args_places(args, &work->key, &work->places))
        return HANDLED_FAILED;
    if (!group_nodes_know(work))
        return HANDLED_DONE;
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
    if (!group_take_names(work, args) || !args_nack(args, &work->req.number) ||
        !args_places(args, &work->key, &work->places))
        return HANDLED_FAILED;
    if (!group_nodes_know(work))
        return HANDLED_DONE;
    group_ask_places(work, on_given_back);
    return HANDLED_LATER;
}

static void on_given_back(struct group_work *work)
{
    if (group_succeeded(work))
        resp_number(request_out(work->request), (int64_t)group_sum(work));
    group_end(work);
}
