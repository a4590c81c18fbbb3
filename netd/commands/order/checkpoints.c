/* Fetches the lineage, and words what it says of checkpoints (checkpoints.h). */
#include "netd/commands/order/checkpoints.h"

#include <stdio.h>

#include "common/generation.h"
#include "proto/groups.h"

void checkpoints_ask_lineage(struct request *request,
                             void (*done)(struct call *, const struct msg *))
{
    struct services *services = request->services;
    const uint32_t random = load_u32(services_random(services, sizeof random));
    request->call.done = done;
    request->call.deadline_ms =
        services_now_ms(services) + services->config->network.request_timeout_ms;
    request->call.msg = (struct msg){
        .tag = TAG_group_req,
        .u.group_req = {.op = GROUP_LINEAGE,
                        .key = span_str("$all"),
                        .token = max_u64(random, 1),
                        .number = generation_new(services_time_ms(services) / 1000, random)}};
    router_submit(services->router, LINEAGE_BUCKET, &request->call);
}

bool checkpoints_take_lineage(struct request *request, const struct msg *reply)
{
    struct buf *lineage = &request->services->lineage;
    if (reply->tag == TAG_group_reply && lineage_extend(lineage, reply->u.group_reply.found) &&
        lineage->len > 0)
        return true;
    request_error_reply(request, reply);
    return false;
}

/* Programs read the number behind the code. */
bool checkpoints_accept(struct request *request, struct reader_checkpoint checkpoint)
{
    struct buf *text = &request->services->error;
    const uint64_t shared = lineage_shared(buf_span(&request->services->lineage), checkpoint);
    if (shared == checkpoint.position)
        return true;
    text->len = 0;
    buf_printf(text,
               "%lu is the last position that this store shares with the checkpoint: it was "
               "restored or replaced. Rebuild the read model from %s",
               shared, shared > 0 ? "a state at or before that position" : "the start");
    request_error(request, err_code(ERR_RESTORED), buf_span(text));
    return false;
}

void checkpoints_write(const struct request *request, struct buf *out, uint64_t position)
{
    const struct reader_checkpoint checkpoint =
        lineage_checkpoint(buf_span(&request->services->lineage), position);
    char text[40];
    (void)snprintf(text, sizeof text, "%lu@%lx", checkpoint.position, checkpoint.history);
    resp_text(out, request->proto, span_str("checkpoint"));
    resp_bulk_str(out, text);
}
