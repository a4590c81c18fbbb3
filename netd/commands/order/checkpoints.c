/* Checks and writes the checkpoints of ordered reads, so that a projection notices when the store
 * no longer has the events that it has processed.
 *
 * A checkpoint (proto/lineage.h) is refused with the last shared position if it belongs to a
 * history that a restore has cut off, or if the store has never reached it. A *bare* position, with
 * the history 0, may be any time, and needn't have been reached.
 *
 * A rollback of the data directory leaves no trace in the lineage. It shows as a checkpoint beyond
 * the store's end or, on a single node, within the *gap* between its last event before its start
 * and its first one since. Both are learned from the positions of the buckets' last events, the
 * `heads`. */
#include "netd/commands/order/checkpoints.h"

#include <stdio.h>

#include "common/generation.h"
#include "proto/groups.h"

static uint64_t last_reached(const struct services *services, uint64_t position);
static void refuse(struct request *request, uint64_t shared, const char *reason);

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
                        .flags = services->was_never_restored ? GROUP_NEVER_RESTORED : 0,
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

bool checkpoints_need_heads(const struct request *request, struct reader_checkpoint checkpoint)
{
    return promises_need_heads(request->services->order.promises) ||
           (checkpoint.history != 0 &&
            last_reached(request->services, checkpoint.position) < checkpoint.position);
}

bool checkpoints_accept(struct request *request, struct reader_checkpoint checkpoint)
{
    const uint64_t shared = lineage_shared(buf_span(&request->services->lineage), checkpoint);
    if (shared < checkpoint.position)
        refuse(request, shared, "it was restored or replaced");
    return shared == checkpoint.position;
}

bool checkpoints_accept_position(struct request *request, struct reader_checkpoint checkpoint)
{
    const uint64_t shared = last_reached(request->services, checkpoint.position);
    if (checkpoint.history == 0 || shared == checkpoint.position)
        return true;
    refuse(request, shared, "it has lost later events, as by a rollback of its data directory");
    return false;
}

/* A position that the next read would refuse stays bare, with the history 0. While the gap is out
 * of date, a position that the client hasn't given belongs to an event that has ended the gap, and
 * so is valid. */
void checkpoints_write(const struct request *request, struct buf *out, uint64_t position,
                       bool is_given)
{
    const struct services *services = request->services;
    const bool is_bare = last_reached(services, position) < position &&
                         (is_given || !promises_need_heads(services->order.promises));
    const uint64_t history =
        is_bare ? 0 : lineage_checkpoint(buf_span(&services->lineage), position).history;
    char text[40];
    (void)snprintf(text, sizeof text, "%lu@%lx", position, history);
    resp_text(out, request->proto, span_str("checkpoint"));
    resp_bulk_str(out, text);
}

/* A restore to a point in time also keeps the checkpoints between its last event and that point. */
static uint64_t last_reached(const struct services *services, uint64_t position)
{
    if (position <= lineage_restored(buf_span(&services->lineage)))
        return position;
    return promises_last_reached(services->order.promises, position);
}

/* Writes the error. Clients parse the number that follows its code. */
static void refuse(struct request *request, uint64_t shared, const char *reason)
{
    struct buf *text = &request->services->error;
    text->len = 0;
    buf_printf(text,
               "%lu is the last position that this store shares with the checkpoint: %s. Rebuild "
               "the read model from %s",
               shared, reason, shared > 0 ? "a state at or before that position" : "the start");
    request_error(request, err_code(ERR_RESTORED), buf_span(text));
}
