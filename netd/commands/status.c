/* Handles ESTATUS, which passes the supervisor's status reports to the command line of another
 * machine. Only the supervisor knows all that is wrong with a node, so netd's own view wouldn't do.
 *
 * The two kinds of report, NODE and CLUSTER, each have at most one question to the supervisor in
 * flight. Its reply answers all requests that wait by then. */
#include "netd/commands/status.h"

#include "netd/commands/command.h"

static void cancel(struct request *request);

enum handled cmd_estatus(struct request *request, struct args *args)
{
    const bool of_cluster = args_take_word(args, "CLUSTER");
    if (!of_cluster && !args_take_word(args, "NODE")) {
        args_unexpected(args, "NODE or CLUSTER");
        return HANDLED_FAILED;
    }
    if (!args_end(args))
        return HANDLED_FAILED;
    LIST_INSERT_HEAD(&request->services->inquiries[of_cluster].waiting, request, in_inquiry);
    request->cancel = cancel;
    request->read_ns = 0; /* the command counts as neither an append nor a read */
    return HANDLED_LATER;
}

bool status_take_question(struct services *services, struct msg_inquiry_req *ret_question)
{
    for (unsigned of_cluster = 0; of_cluster < 2; of_cluster++) {
        struct inquiry *inquiry = &services->inquiries[of_cluster];
        if (inquiry->is_sent || LIST_EMPTY(&inquiry->waiting))
            continue;
        inquiry->is_sent = true;
        *ret_question = (struct msg_inquiry_req){.of_cluster = of_cluster};
        return true;
    }
    return false;
}

void status_on_reply(struct services *services, const struct msg_inquiry_reply *reply)
{
    struct inquiry *inquiry = &services->inquiries[reply->of_cluster];
    inquiry->is_sent = false;
    while (!LIST_EMPTY(&inquiry->waiting)) {
        struct request *request = LIST_FIRST(&inquiry->waiting);
        LIST_REMOVE(request, in_inquiry);
        request->cancel = NULL;
        resp_bulk(request_out(request), reply->answer);
        request_done(request);
    }
}

static void cancel(struct request *request)
{
    LIST_REMOVE(request, in_inquiry);
}
